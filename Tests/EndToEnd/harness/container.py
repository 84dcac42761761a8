"""The first process of a container, in new mount and PID namespaces: makes its root, and becomes its command. See pods.py."""

import ctypes
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

PR_SET_PDEATHSIG = 1


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)


def main(wanted: dict) -> None:
    scratch = Path(wanted["scratch"])
    mount("-t", "tmpfs", "tmpfs", scratch)
    root, changes, work = (scratch / name for name in ("root", "changes", "work"))
    for folder in (root, changes, work):
        folder.mkdir()
    mount("-t", "overlay", "overlay", "-o", f"lowerdir={wanted['image']},upperdir={changes},workdir={work}", root)
    (root / "proc").mkdir()
    mount("-t", "proc", "proc", root / "proc")
    for place, source in ({f"/dev/{name}": f"/dev/{name}" for name in ("null", "urandom")} | wanted["mounts"]).items():
        target = root / place.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if os.path.isdir(source):
            target.mkdir(exist_ok=True)
        else:
            target.touch()
        mount("--bind", source, target)
    if wanted["read_only"]:
        mount("-o", "remount,bind,ro", root)
    os.chroot(root)
    os.chdir(wanted["folder"])
    os.setgroups([])
    os.setgid(wanted["user"])
    os.setuid(wanted["user"])
    # A change of the user has cleared it.
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    os.execvpe(wanted["command"][0], wanted["command"], wanted["variables"])


if __name__ == "__main__":
    # Imported by `execvpe`, when Python's own files are out of reach.
    import warnings  # noqa: F401

    main(json.loads(sys.argv[1]))
