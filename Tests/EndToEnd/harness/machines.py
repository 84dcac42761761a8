"""Debian machines in namespaces, each with a network address, where commands are typed as in a manual."""

import fcntl
import os
import subprocess
from pathlib import Path

from . import settings

RELEASE = "bookworm"
CLEAN = settings.REPOSITORY / ".build/clean-debian"
# Ends a process with the one that started it, whatever becomes of that.
WITH_US = ["setpriv", "--pdeathsig", "KILL"]
# What every machine is expected to have.
PACKAGES = "ca-certificates,curl,openssl"


def missing() -> str | None:
    """Why there can be no machines here, or None."""
    if os.geteuid() != 0:
        return "not root: no machines can be made"
    probe = subprocess.run(["unshare", "--net", "ip", "link", "add", "probe", "type", "bridge"], capture_output=True, check=False)
    return f"no networks can be made: {probe.stderr.decode().strip()}" if probe.returncode else None


def clean_system() -> Path:
    """A Debian as it comes from its mirror, made once."""
    if not (CLEAN / "etc/debian_version").exists() or not (CLEAN / ".complete").exists():
        subprocess.run(["rm", "-rf", CLEAN], check=True)
        command = ["debootstrap", "--variant=minbase", f"--include={PACKAGES}", RELEASE, str(CLEAN)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr
        for file in Path("/etc/apt/apt.conf.d").glob("*"):
            # How this machine reaches its mirror.
            if "Acquire" in file.read_text(errors="replace"):
                (CLEAN / "etc/apt/apt.conf.d" / file.name).write_text(file.read_text(errors="replace"))
        (CLEAN / "etc/resolv.conf").write_text(Path("/etc/resolv.conf").read_text())
        (CLEAN / ".complete").touch()
    return CLEAN


def packages() -> list[Path]:
    """The files that `make package` makes, of the release build that is there."""
    folder = settings.REPOSITORY / "dist"
    built = max(path.stat().st_mtime for path in (settings.REPOSITORY / ".build/release").glob("etcd*") if path.is_file())
    sums = folder / "SHA256SUMS"
    # Tests in several processes may ask at once.
    with open(settings.REPOSITORY / ".build/package.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not sums.exists() or sums.stat().st_mtime < built:
            subprocess.run([settings.REPOSITORY / "Scripts/package"], check=True, stdout=subprocess.DEVNULL)
    # `make release` leaves another architecture's files beside them.
    foreign = "amd64" if os.uname().machine == "aarch64" else "arm64"
    return [path for path in folder.iterdir() if foreign not in path.name]


class Machine:
    """One of them. `lower` is what it begins as."""

    def __init__(self, name: str, lower: Path | str, upper: Path, has_own_network: bool = True):
        self.name = name
        self.upper = upper
        upper.mkdir(parents=True)
        wire = upper.parent / "wire"
        wire.mkdir(exist_ok=True)
        script = Path(__file__).with_name("machine.py")
        self.process = subprocess.Popen(
            [*WITH_US, "unshare", *(["--net"] if has_own_network else []), "--mount", "--uts", "--pid", "--fork", "--kill-child",
             "/usr/bin/python3", str(script), name, str(lower), str(upper), str(wire)],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        )
        assert self.process.stdout.readline() == b"ready\n", f"{name} does not start"
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text()
        self.pid = int(children.split()[0])

    def run(self, commands: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """Types commands in a shell of root's, who has just logged in."""
        environment = {
            "HOME": "/root", "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "TERM": "dumb", "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive",
        }
        enter = ["nsenter", "--target", str(self.pid), "--net", "--mount", "--uts", "--pid", "--root", "--wd"]
        return subprocess.run(
            [*enter, "bash", "-c", commands],
            env=environment, capture_output=True, text=True, timeout=timeout, check=False,
        )

    def type(self, commands: str) -> str:
        done = self.run(commands)
        assert done.returncode == 0, f"{self.name}: {commands}\n[{done.returncode}]\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done.stdout

    def connect(self, network: "Network", address: str) -> None:
        """A cable to the others."""
        network.plug(self.name, self.pid, address)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Network:
    """A switch between machines."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        command = "ip link add switch type bridge && ip link set switch up && echo ready && exec sleep infinity"
        self.process = subprocess.Popen([*WITH_US, "unshare", "--net", "sh", "-c", command], stdout=subprocess.PIPE)
        assert self.process.stdout.readline() == b"ready\n"

    def plug(self, name: str, pid: int, address: str) -> None:
        """Gives the network namespace of a process an address here."""
        port = f"port{len(self.addresses)}"
        self.addresses[name] = address
        ip = ["nsenter", f"--net=/proc/{self.process.pid}/ns/net", "ip"]
        subprocess.run([*ip, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", str(pid)], check=True)
        subprocess.run([*ip, "link", "set", port, "master", "switch", "up"], check=True)
        own = ["nsenter", f"--net=/proc/{pid}/ns/net", "ip"]
        subprocess.run([*own, "address", "add", f"{address}/24", "dev", "eth0"], check=True)
        subprocess.run([*own, "link", "set", "eth0", "up"], check=True)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
