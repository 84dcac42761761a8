#!/usr/bin/env python3
"""Rewrites Scripts/hot-functions.txt with the functions that most gets, puts and updates call. Needs valgrind and h2load.

The linker places those that have a section of their own side by side. Scattered, they cost small requests about a twentieth of
their rate. A name that is out of date does no harm.
"""

import argparse
import re
import subprocess
import tempfile
import time
from collections import Counter
from pathlib import Path

import load
import rates

REQUESTS = 5_000
# A function is hot if a fifth of the requests of one kind call it.
LEAST_CALLS = REQUESTS // 5


def send(port: int, request: rates.Request, folder: Path) -> bool:
    body = folder / "body"
    body.write_bytes(request.message)
    output = subprocess.run([
        "h2load", "-n", str(REQUESTS), "-c", "100", "-d", body, "-H", "content-type: application/grpc",
        f"http://127.0.0.1:{port}/etcdserverpb.KV/{request.method}"], capture_output=True, text=True).stdout
    return f"{REQUESTS} succeeded" in output


def called(profile: str) -> set[str]:
    calls: Counter[str] = Counter()
    # A quote and a number mark recursion.
    for name, count in re.findall(r"^cfn=([\w$]+)(?:'\d+)?\ncalls=(\d+)", profile, re.MULTILINE):
        calls[name] += int(count)
    return {name for name, count in calls.items() if count >= LEAST_CALLS and not name.startswith("0x")}


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    port = load.free_port(23900, 23999)
    url, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{load.free_port(port + 1, 23999)}"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        member = subprocess.Popen([
            "valgrind", "--tool=callgrind", "--demangle=no", "--compress-strings=no", "--fair-sched=yes",
            f"--callgrind-out-file={folder}/calls", load.REPOSITORY / ".build/release/etcd", "--data-dir", folder / "data",
            "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer], stderr=subprocess.DEVNULL)
        try:
            while not send(port, rates.PUT, folder):
                if member.poll() is not None:
                    raise SystemExit("the member has ended: build it with `make build`")
                time.sleep(0.5)
            subprocess.run(["callgrind_control", "--zero", str(member.pid)], check=True, capture_output=True)
            for request in (rates.READ, rates.PUT, rates.UPDATE):
                if not send(port, request, folder):
                    raise SystemExit(f"the member did not serve: {request.name}")
            subprocess.run(["callgrind_control", "--dump", str(member.pid)], check=True, capture_output=True)
        finally:
            member.kill()
            member.wait()
        names = called((folder / "calls.1").read_text())
    (load.REPOSITORY / "Scripts/hot-functions.txt").write_text("".join(f".text.{name}\n" for name in sorted(names)))


if __name__ == "__main__":
    main()
