"""What stands between clients and a cluster: `etcd gateway` and `etcd grpc-proxy`."""

import http.client
import socket
import subprocess
from pathlib import Path

from . import settings
from .member import clean_environment
from .ports import free_port
from .waiting import wait_until

# What each says when clients can connect.
READY = {"gateway": "ready to proxy", "grpc-proxy": "started gRPC proxy"}


class Proxy:
    """A gateway or a proxy that serves, with the parts of a member that tests use."""

    is_foreign = False

    def __init__(
        self, kind: str, endpoints: list[str], directory: Path, *flags: str, port: int = 0, binary: str = settings.UNDER_TEST,
        is_started: bool = True,
    ):
        self.port = port or free_port()
        self.endpoint = f"127.0.0.1:{self.port}"
        self.directory = directory / f"{kind}-{self.port}"
        self.directory.mkdir(parents=True)
        self.log_path = self.directory / "log.txt"
        self.etcdctl = settings.ETCDCTL
        self.command = [binary, kind, "start", f"--listen-addr={self.endpoint}", f"--endpoints={','.join(endpoints)}", *flags]
        self.kind = kind
        self.process: subprocess.Popen | None = None
        if is_started:
            self.start()

    def launch(self) -> None:
        with open(self.log_path, "ab") as output:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=self.directory, env=clean_environment())

    def start(self) -> "Proxy":
        self.launch()

        def serves() -> bool:
            assert self.process is not None and self.process.poll() is None, self.log()
            return READY[self.kind] in self.log()

        wait_until(serves, f"the {self.kind} to serve", 20)
        return self

    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), 20)

    def get(self, path: str, port: int | None = None) -> tuple[int, str]:
        """Status and body of a page."""
        connection = http.client.HTTPConnection("127.0.0.1", port or self.port, timeout=20)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def endpoints(self) -> list[str]:
        """As of a cluster with one address."""
        return [self.endpoint]

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    close = kill
