"""Puts through the leader of three members that are 10 ms and 50 ms apart (round trip), beside etcd and the floor.

Everything runs in a network namespace of its own. The members' packets pass a TUN device and are delayed one by one, so TCP sees
the distance and its windows count. Packets have up to 64 KiB, which keeps the relay cheap, and also shortens TCP's slow start.
"""

import argparse
import collections
import contextlib
import fcntl
import json
import multiprocessing
import os
import re
import select
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

import load
import page

ROUND_TRIPS = (10, 50)
# Members listen at NEAR and are reached at FAR.
NEAR, FAR = "10.77.0.1", "10.77.0.2"
LARGEST_PACKET = 65535
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
NAMESPACE = ["unshare", "--map-root-user", "--net"]
# Of each measurement. The first third warms up: TCP's windows take many round trips to open.
SECONDS, FEWEST_SECONDS = 2.7, 0.6


@dataclass(frozen=True)
class Case:
    name: str
    value_bytes: int
    connections: int = 1
    streams: int = 1

    @property
    def callers(self) -> int:
        return self.connections * self.streams


CASES = (
    Case("lone put of 256 B", 256),
    Case("1,000 callers, 256 B", 256, 10, 100),
    Case("lone put of 100 kB", 100_000),
    Case("100 callers, 100 kB", 100_000, 10, 10),
)


@dataclass(frozen=True)
class Row:
    """A lone put's median latency in "ms", or the rate of many callers in "puts/s"."""

    milliseconds: int
    case: str
    unit: str
    etcd: float
    ours: float
    floor: float


class Unavailable(Exception):
    """This machine gives no network namespace with a TUN device."""


def report(options: argparse.Namespace) -> str:
    """The table in Markdown."""
    try:
        found = rows(options.etcd, options.ours, Path(options.directory or tempfile.gettempdir()), options.scale)
    except Unavailable as reason:
        return f"Not measured: this needs a network namespace with a TUN device ({reason})."
    return page.table([["puts", "round trip", "etcd", "ours", "floor"]] + [
        [row.case, f"{row.milliseconds} ms",
         *(f"{figure:.1f} ms" if row.unit == "ms" else f"{figure:,.0f}/s" for figure in (row.etcd, row.ours, row.floor))]
        for row in found
    ])


def rows(etcd: str, ours: str, directory: Path, scale: float = 1) -> list[Row]:
    """Measures both executables, with their data in `directory`. At scale 1 it takes about a minute."""
    load.need("h2load", "unshare", "ip")
    trial = subprocess.run([*NAMESPACE, "ip", "tuntap", "add", "mode", "tun"], capture_output=True, text=True, check=False)
    if trial.returncode != 0:
        raise Unavailable(trial.stderr.strip())
    paths = [f"--etcd={os.path.abspath(etcd)}", f"--ours={os.path.abspath(ours)}", f"--directory={directory}", f"--scale={scale}"]
    done = subprocess.run([*NAMESPACE, sys.executable, __file__, "--inside", *paths], stdout=subprocess.PIPE, check=True)
    return [Row(**row) for row in json.loads(done.stdout)]


# ---- The network


def reflect(tun: int, delay: float) -> None:
    """Returns each packet after `delay` seconds with its two addresses exchanged, which leaves its checksums right."""
    waiting: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        if select.select([tun], [], [], max(0.0, waiting[0][0] - time.monotonic()) if waiting else None)[0]:
            waiting.append((time.monotonic() + delay, os.read(tun, LARGEST_PACKET)))
        while waiting and waiting[0][0] <= time.monotonic():
            packet = memoryview(waiting.popleft()[1])
            if packet[0] >> 4 == 4:
                os.writev(tun, [packet[:12], packet[16:20], packet[12:16], packet[20:]])


@contextlib.contextmanager
def network(milliseconds: int) -> Iterator[None]:
    tun = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH", b"far", IFF_TUN | IFF_NO_PI))
    # The queue is long enough to lose nothing while the relay waits for a core.
    for command in ("link set lo up", f"address add {NEAR}/24 dev far", f"link set far mtu {LARGEST_PACKET} txqueuelen 20000 up"):
        subprocess.run(["ip", *command.split()], check=True)
    relay = multiprocessing.get_context("fork").Process(target=reflect, args=(tun, milliseconds / 2000), daemon=True)
    relay.start()
    try:
        yield
    finally:
        relay.kill()
        relay.join()
        os.close(tun)


# ---- The floor


def floor(case: Case, seconds: float, directory: Path) -> float:
    """A bare TCP connection through the relay, whose far end appends what arrives to a file, syncs it and acknowledges it."""
    with socket.create_server((NEAR, 0)) as listener, socket.create_connection((FAR, listener.getsockname()[1])) as near:
        near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if case.callers * case.value_bytes > 1 << 20:
            widen(near)
        follower = threading.Thread(target=follow, args=(listener.accept()[0], case.value_bytes, directory))
        follower.start()
        start = time.monotonic() + (seconds / 3 if case.callers > 1 else 0)
        latencies, puts, free = [], 0, case.callers
        while (sent := time.monotonic()) < start + seconds / 3:
            near.sendall(bytes(free * case.value_bytes))
            free = len(near.recv(case.callers))
            if sent >= start:
                latencies.append(time.monotonic() - sent)
                puts += free
        near.shutdown(socket.SHUT_WR)
        follower.join()
    return 1000 * statistics.median(latencies) if case.callers == 1 else puts / sum(latencies)


def widen(connection: socket.socket) -> None:
    """Asks for the largest send buffer, if that is more than Linux would give unasked."""
    with socket.socket() as spare:
        spare.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16 << 20)
        granted = spare.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)
    if granted > int(Path("/proc/sys/net/ipv4/tcp_wmem").read_text().split()[-1]):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16 << 20)


def follow(connection: socket.socket, value_bytes: int, directory: Path) -> None:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    buffer, held = memoryview(bytearray(8 << 20)), 0
    with connection, tempfile.TemporaryFile(dir=directory, buffering=0) as log:
        # Blocks that exist are synced without the file's metadata.
        log.write(buffer)
        os.fsync(log.fileno())
        while count := connection.recv_into(buffer[held:]):
            values, rest = divmod(held + count, value_bytes)
            if values:
                os.pwrite(log.fileno(), buffer[:values * value_bytes], 0)
                os.fdatasync(log.fileno())
                connection.sendall(bytes(values))
            held = rest


# ---- The members


@contextlib.contextmanager
def cluster(binary: str, directory: Path) -> Iterator[load.Server]:
    """Three fresh members; gives the leader."""
    peers = {f"infra{number}": 2380 + 10 * number for number in range(3)}
    initial = ",".join(f"{name}=http://{FAR}:{port}" for name, port in peers.items())
    servers: list[load.Server] = []
    with tempfile.TemporaryDirectory(dir=directory, prefix="distance-") as folder:
        try:
            for name, port in peers.items():
                client = f"http://127.0.0.1:{port - 1}"
                servers.append(load.Server(name, [
                    binary, "--name", name, "--data-dir", "data", "--listen-client-urls", client,
                    "--advertise-client-urls", client, "--listen-peer-urls", f"http://{NEAR}:{port}",
                    "--initial-advertise-peer-urls", f"http://{FAR}:{port}", "--initial-cluster", initial,
                    "--snapshot-count", "100000",
                ], Path(folder) / name, port - 1))
            for server in servers:
                server.wait_healthy()
            yield next(server for server in servers if (told := status(server))["leader"] == told["header"]["member_id"])
        finally:
            for server in servers:
                server.process.kill()
                server.process.wait()


def status(server: load.Server) -> dict:
    return server.ask("POST", "/v3/maintenance/status", {})


def measure(case: Case, leader: load.Server, seconds: float, directory: Path) -> float:
    warm_up, duration = (seconds / 3, seconds * 2 / 3) if case.callers > 1 else (0.1, seconds / 2)
    with tempfile.TemporaryDirectory(dir=directory) as folder:
        body, times = Path(folder) / "body", Path(folder) / "times"
        body.write_bytes(load.put_request(b"bench/00", os.urandom(case.value_bytes)))
        before = status(leader)
        output = subprocess.run([
            "h2load", "-c", str(case.connections), "-m", str(case.streams), "-d", str(body), f"--log-file={times}",
            f"--warm-up-time={warm_up * 1000:.0f}ms", f"--duration={duration * 1000:.0f}ms",
            "-H", "content-type: application/grpc", "-H", "te: trailers", f"{leader.url}/etcdserverpb.KV/Put",
        ], capture_output=True, text=True, check=True).stdout
        latencies = [int(line.split("\t")[2]) for line in times.read_text().splitlines()]
    after = status(leader)
    puts = int(re.findall(r"(\d+) succeeded", output)[0])
    # A refused call has the HTTP status 200, too.
    if int(after["header"]["revision"]) - int(before["header"]["revision"]) < puts or after["raftTerm"] != before["raftTerm"]:
        sys.exit(f"{case.name}: puts were refused, or the leader changed:\n{output}")
    return statistics.median(latencies) / 1000 if case.callers == 1 else puts / duration


def measure_all(etcd: str, ours: str, seconds: float, directory: Path) -> Iterator[Row]:
    for milliseconds in ROUND_TRIPS:
        with network(milliseconds):
            columns = []
            for binary in (etcd, ours):
                with cluster(binary, directory) as leader:
                    columns.append([measure(case, leader, seconds, directory) for case in CASES])
            # The better of two, so that a disturbed floor does not flatter the members.
            columns.append([
                (min if case.callers == 1 else max)(floor(case, seconds, directory) for _ in range(2)) for case in CASES])
        for case, *figures in zip(CASES, *columns):
            yield Row(milliseconds, case.name, "ms" if case.callers == 1 else "puts/s", *figures)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", default="/usr/bin/etcd")
    parser.add_argument("--ours", default=str(Path(__file__).resolve().parents[1] / ".build/release/etcd"))
    parser.add_argument("--directory", type=Path, default=Path(tempfile.gettempdir()), help="where the members keep their data")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the duration of each measurement")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        found = measure_all(options.etcd, options.ours, max(FEWEST_SECONDS, SECONDS * options.scale), options.directory)
        print(json.dumps([asdict(row) for row in found]))
    else:
        print(report(options))


if __name__ == "__main__":
    main()
