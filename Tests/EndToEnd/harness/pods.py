"""Pods without a container engine: their commands run in namespaces, on the unpacked root of an image."""

import contextlib
import ctypes
import gzip
import http.client
import io
import json
import os
import re
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .machines import WITH_US, Network


@dataclass
class Image:
    name: str
    root: Path
    configuration: dict

    @staticmethod
    def unpack(archive: Path, root: Path) -> "Image":
        with tarfile.open(archive) as files:
            def blob(reference: dict) -> bytes:
                return files.extractfile(f"blobs/{reference['digest'].replace(':', '/')}").read()

            [listed] = json.load(files.extractfile("index.json"))["manifests"]
            manifest = json.loads(blob(listed))
            with tarfile.open(fileobj=io.BytesIO(gzip.decompress(blob(manifest["layers"][0])))) as layer:
                layer.extractall(root)
            return Image(listed["annotations"]["io.containerd.image.name"], root, json.loads(blob(manifest["config"]))["config"])


def install(program: Path | str, root: Path) -> None:
    """Puts a program of this machine into another root, with its libraries."""
    linked = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    places = {library: library for library in re.findall(r"(/\S+) \(0x", linked)}
    for source, place in (places | {program: f"/usr/local/bin/{Path(program).name}"}).items():
        target = root / place.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)


class Host:
    """An address in a network, from which nothing else can be reached: a node's, or a pod's."""

    def __init__(self, network: Network):
        command = "ip link set lo up && echo ready && exec sleep infinity"
        self.process = subprocess.Popen([*WITH_US, "unshare", "--net", "sh", "-c", command], stdout=subprocess.PIPE)
        assert self.process.stdout.readline() == b"ready\n"
        self.address = f"10.0.0.{len(network.addresses) + 1}"
        network.plug(self.address, self.process.pid, self.address)
        self.enter = [*WITH_US, "nsenter", f"--net=/proc/{self.process.pid}/ns/net"]

    def run(self, *command: str | Path, check: bool = True, **variables: str) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([*self.enter, *command], env={"PATH": os.environ["PATH"], **variables}, capture_output=True,
                              text=True, timeout=180, check=False)
        assert done.returncode == 0 or not check, f"{command}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done

    @contextlib.contextmanager
    def inside(self) -> Iterator[None]:
        """Sockets that this thread opens meanwhile are the host's."""
        setns = ctypes.CDLL(None).setns
        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self.process.pid}/ns/net") as other:
            assert setns(other.fileno(), 0) == 0
            try:
                yield
            finally:
                assert setns(own.fileno(), 0) == 0

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Container:
    """The one container of a pod's `spec`. `mounts` says what is at its paths; `command` runs in the place of its own."""

    def __init__(self, spec: dict, image: Image, host: Host, mounts: dict[str, Path], log: Path,
                 variables: dict[str, str] | None = None, command: list[str] | None = None):
        [self.spec] = spec["containers"]
        self.host, self.log = host, log
        scratch = log.with_suffix(".root")
        scratch.mkdir(exist_ok=True)
        wanted = {
            "image": image.root, "scratch": scratch, "mounts": mounts, "command": command or self.spec["command"],
            "variables": dict(pair.split("=", 1) for pair in image.configuration["Env"]) | (variables or {}),
            "folder": image.configuration["WorkingDir"], "user": spec.get("securityContext", {}).get("runAsUser", 0),
            "read_only": self.spec.get("securityContext", {}).get("readOnlyRootFilesystem", False),
        }
        with open(log, "ab") as output:
            self.process = subprocess.Popen(
                [*host.enter, "unshare", "--mount", "--pid", "--fork", "--kill-child", "/usr/bin/python3", "-I",
                 Path(__file__).with_name("container.py"), json.dumps(wanted, default=str)],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def passes(self, probe: str) -> bool:
        wanted = self.spec[probe]["httpGet"]
        named = {port["name"]: port["containerPort"] for port in self.spec.get("ports", [])}
        port = named.get(wanted["port"], wanted["port"])
        connection = http.client.HTTPConnection(wanted.get("host", self.host.address), port, timeout=1)
        try:
            with self.host.inside():
                connection.request("GET", wanted["path"])
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Fails where a kubelet's grace period would run out."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int([*children.read_text().split(), self.process.pid][0]), number)
        self.process.wait(30)
