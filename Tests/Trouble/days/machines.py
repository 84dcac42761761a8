"""The members of a day, each on a machine of its own: a network namespace and a slow disk. Flags are etcd's defaults."""

import ssl
import subprocess
from pathlib import Path

import namespaces
from network import Network

from days.day import Day
from days.disk import SlowDisk
from days.rpc import PORT, PROXY_PORT
from harness.member import clean_environment

# Large packets keep the switch cheap.
MTU = 65535


class Machine:
    def __init__(self, name: str, namespace: namespaces.Namespace, scheme: str) -> None:
        self.name, self.namespace = name, namespace
        self.client_url = f"{scheme}://{namespace.client_address}:{PORT}"
        self.peer_url = f"{scheme}://{namespace.peer_address}:{PORT + 1}"
        self.disk = SlowDisk()

    def start(self, binary: str, flags: list[str], data: Path, logs: Path) -> None:
        def move_in() -> None:
            namespaces.enter(self.namespace.file)
            self.disk.attach()

        with open(logs / f"{self.name}.log", "wb") as log:
            self.process = subprocess.Popen([
                binary, "--name", self.name, "--data-dir", str(data / self.name),
                "--listen-client-urls", self.client_url, "--advertise-client-urls", self.client_url,
                "--listen-peer-urls", self.peer_url, "--initial-advertise-peer-urls", self.peer_url, *flags,
            ], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=clean_environment(), preexec_fn=move_in)

    def start_proxy(self, binary: str, logs: Path) -> None:
        address = f"{self.namespace.client_address}:{PROXY_PORT}"
        with open(logs / f"{self.name}-proxy.log", "wb") as log:
            self.proxy = subprocess.Popen([
                binary, "grpc-proxy", "start", "--endpoints", self.client_url,
                "--listen-addr", address, "--advertise-client-url", address,
            ], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=clean_environment(),
                preexec_fn=lambda: namespaces.enter(self.namespace.file))


class Machines:
    """They start with fast disks and links."""

    def __init__(self, day: Day, binary: str, data: Path, logs: Path) -> None:
        made = namespaces.make(day.members, MTU)
        self.network = Network(made, seed=0)
        self._closed_port = day.closed_port
        self._set_links()
        self.all = [Machine(f"m{number}", one, "https" if day.tls else "http") for number, one in enumerate(made, 1)]
        self.tls: ssl.SSLContext | None = None
        flags = ["--initial-cluster", ",".join(f"{machine.name}={machine.peer_url}" for machine in self.all)]
        if day.tls:
            flags += self._secure(data)
        for machine in self.all:
            machine.start(binary, flags, data, logs)
            if day.proxy:
                machine.start_proxy(binary, logs)

    def _secure(self, directory: Path) -> list[str]:
        # Not at the top: days without TLS need only Python's standard library.
        from harness.certificates import Authority

        authority = Authority(directory)
        hosts = [host for one in self.all for host in (one.namespace.client_address, one.namespace.peer_address)]
        issued = authority.issue("member", tuple(hosts))
        self.tls = ssl.create_default_context(cafile=authority.cert_file)
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.set_alpn_protocols(["h2"])
        return [
            "--cert-file", issued.cert_file, "--key-file", issued.key_file, "--peer-cert-file", issued.cert_file,
            "--peer-key-file", issued.key_file, "--peer-trusted-ca-file", authority.cert_file, "--peer-client-cert-auth"]

    def slow_down(self, day: Day, leader: Machine) -> None:
        for machine in self.all:
            machine.disk.sync.value = day.sync
        followers = [machine for machine in self.all if machine is not leader]
        for slow in {"": [], "leader": [leader], "follower": followers[:1], "quorum": followers}[day.slow_disk]:
            slow.disk.sync.value += day.slower_by
        self._set_links(delay=day.round_trip / 2, rate=day.bandwidth)

    def _set_links(self, **rule: float) -> None:
        """The port that may be closed is the first member's."""
        self.network.apply({link: rule | {"closed": self._closed_port and link[1] == 1} for link in self.network.links()})

    def heal(self) -> None:
        for machine in self.all:
            machine.disk.sync.value = 0
        self._set_links()

    def stall(self, until: float) -> None:
        for machine in self.all:
            machine.disk.stalled_until.value = until

    def signal(self, number: int) -> None:
        for machine in self.all:
            machine.process.send_signal(number)

    def kill(self, machine: Machine) -> None:
        self.all.remove(machine)
        machine.process.kill()

    def check_running(self) -> None:
        for machine in self.all:
            if (code := machine.process.poll()) is not None:
                raise RuntimeError(f"{machine.name} has ended with {code}")
