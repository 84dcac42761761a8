#!/usr/bin/env python3
"""Times hashes, `snapshot status`, `snapshot restore` and defragmentation in genuine etcd and in swift-etcd, beside their floors.

Both work on the same snapshot, which is in the system's cache. A compaction drops a quarter of it before the running
member is hashed and defragmented. Their hashes must agree. Python's standard library only.
"""

import argparse
import ctypes
import hashlib
import json
import mmap
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import calls
import genuine
import load
import page
from steady import Puts, quantile

REPETITIONS = 3
# Puts a second beside the defragmentation, and for how many seconds they are timed without it.
RATE, QUIET_SECONDS = 1000, 8
MEGABYTES, VALUE = 800, 10_000
# What a record takes in the file besides its value, roughly.
OVERHEAD = 250
CHUNK = 1 << 20
# A put is sent in one frame of HTTP/2.
LARGEST_VALUE = 16_000


@dataclass(frozen=True)
class Row:
    """Lower is better. `etcd` is None if its release has no such command."""

    name: str
    unit: str
    etcd: float | None
    ours: float
    floor: float | None
    floor_name: str


@dataclass(frozen=True)
class Times:
    """What one implementation took, in seconds."""

    hash_kv: float
    hash: float
    offline_hash: float | None
    status: float
    restore: float
    defragment: float
    # What is left after the compaction.
    gigabytes: float
    quiet: list[float]
    beside: list[float]
    refused: int
    # Of `snapshot status`, and of the restored and compacted store.
    hashes: tuple[str, int]


def run(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, env={**os.environ, "ETCDCTL_API": "3"}, check=False)
    if result.returncode:
        sys.exit(f"{' '.join(map(str, command))}: {result.stderr}")
    return result.stdout


def seconds(work: Callable[[], object], before: Callable[[], object] = lambda: None) -> float:
    """The median of a few runs."""
    times = []
    for _ in range(REPETITIONS):
        before()
        start = time.monotonic()
        work()
        times.append(time.monotonic() - start)
    return statistics.median(times)


def remove(path: Path) -> None:
    """Also waits until the disk has freed it, which would slow what is timed next."""
    shutil.rmtree(path, ignore_errors=True)
    os.sync()


@contextmanager
def member(binary: str, directory: Path, ports: str, *flags: str) -> Iterator[load.Server]:
    first, last = map(int, ports.split("-"))
    port = load.free_port(first, last)
    url, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{load.free_port(port + 1, last)}"
    server = load.Server(binary, [
        binary, "--data-dir", str(directory / "data"), "--listen-client-urls", url, "--advertise-client-urls", url,
        "--listen-peer-urls", peer, "--quota-backend-bytes", str(1 << 40), *flags,
    ], directory, port)
    try:
        server.wait_healthy()
        yield server
    finally:
        server.stop()


def ask(server: load.Server, path: str, **body: object) -> dict:
    answer = server.ask("POST", f"/v3/{path}", body, timeout=3600)
    if "error" in answer or "code" in answer:
        sys.exit(f"{server.name}: {path}: {json.dumps(answer)}")
    return answer


def hash_of(server: load.Server, method: str, request: bytes = b"") -> int:
    """By gRPC, since etcd's releases differ in their JSON routes."""
    found = []

    def caller() -> calls.Caller:
        found.append(calls.integer((yield f"/etcdserverpb.Maintenance/{method}", request), 2))

    with closing(calls.Client(server.port)) as client:
        client.run(caller())
    return found[0]


def make_snapshot(ours: str, snapshot: Path, ports: str, megabytes: int, value: int) -> None:
    """The keys are written in scattered order, and a third of them twice."""
    records = megabytes * 1_000_000 // (value + OVERHEAD)
    keys, folder = records * 3 // 4, snapshot.with_name("fill")
    etcdctl = Path(ours).with_name("etcdctl")
    # etcd refuses the snapshot of a later cluster version than its own.
    with member(ours, folder, ports, "--unsafe-no-fsync", "--max-cluster-version", "3.5") as server:
        puts = Puts(server.port, 1e9, os.urandom(value))
        puts.run(lambda number, _: number >= records, lambda number: b"/registry/fill/%08d" % (number * 7919 % keys))
        puts.close()
        if puts.refused:
            sys.exit(f"{ours} refused {puts.refused} puts of the fill")
        run(etcdctl, "--endpoints", server.url, "snapshot", "save", snapshot)
    remove(folder)


def defragment(server: load.Server) -> tuple[float, list[float], list[float], int]:
    """How long it took, the times of puts without it and beside it, and how many failed."""
    puts = Puts(server.port, RATE, b"v" * 256)
    puts.run(lambda _, passed: passed > 1)
    quiet = puts.run(lambda _, passed: passed > QUIET_SECONDS)
    took: list[float] = []

    def work() -> None:
        start = time.monotonic()
        ask(server, "maintenance/defragment")
        took.append(time.monotonic() - start)

    thread = threading.Thread(target=work)
    thread.start()
    beside = puts.run(lambda _, __: not thread.is_alive())
    puts.close()
    if not took:
        sys.exit(f"{server.name}: the defragmentation failed")
    return took[0], quiet, beside, puts.refused


def times(binary: str, snapshot: Path, ports: str) -> Times:
    # Until 3.4, etcdctl has the commands of etcdutl.
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := Path(binary).with_name(name)).exists())
    folder = snapshot.with_name("member")
    status = seconds(lambda: run(tool, "snapshot", "status", snapshot))
    has_hash = tool.name == "etcdutl" and "hashkv" in run(tool, "--help")
    offline_hash = None
    if has_hash:
        # etcd's opens the file for writing.
        folder.mkdir()
        spare = shutil.copyfile(snapshot, folder / "spare.db")
        os.sync()
        offline_hash = seconds(lambda: run(tool, "hashkv", spare))
    restore = seconds(lambda: run(tool, "snapshot", "restore", snapshot, "--data-dir", folder / "data"), lambda: remove(folder))
    with member(binary, folder, ports) as server:
        revision = int(ask(server, "maintenance/status")["header"]["revision"])
        ask(server, "kv/compaction", revision=revision, physical=True)
        # The hash of the compacted revision itself is remembered, not computed.
        ask(server, "kv/put", key="aw==")
        hash_kv = seconds(lambda: hash_of(server, "HashKV"))
        whole_hash = seconds(lambda: hash_of(server, "Hash"))
        hashes = run(tool, "snapshot", "status", snapshot).split(",")[0], hash_of(server, "HashKV")
        os.sync()
        took, quiet, beside, refused = defragment(server)
        if hash_of(server, "HashKV", load.number_field(1, revision + 1)) != hashes[1]:
            sys.exit(f"{binary}: the defragmentation has changed the hash")
        copied = int(ask(server, "maintenance/status")["dbSizeInUse"])
    remove(folder)
    return Times(hash_kv, whole_hash, offline_hash, status, restore, took, copied / 1e9, quiet, beside, refused, hashes)


def scan_seconds(path: Path) -> float:
    """Of one core's pass over the mapped file. read(2) would be no floor: it copies, which takes longer than hashing."""
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapped:
        start, compare = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapped))), ctypes.CDLL(None).memcmp
        return seconds(lambda: compare(start, start, ctypes.c_size_t(len(mapped))))


def read(path: Path, take: Callable[[memoryview], object]) -> None:
    buffer = memoryview(bytearray(CHUNK))
    with open(path, "rb", buffering=0) as file:
        while count := file.readinto(buffer):
            take(buffer[:count])


def copy(path: Path, folder: Path) -> None:
    """The disk writes each chunk while the next is copied."""
    folder.mkdir()
    with open(folder / "copy", "wb", buffering=0) as file:
        def write(chunk: memoryview) -> None:
            file.write(chunk)
            # Linux starts to write these pages, and keeps them since they are dirty.
            os.posix_fadvise(file.fileno(), file.tell() - len(chunk), len(chunk), os.POSIX_FADV_DONTNEED)

        read(path, write)
        os.fdatasync(file.fileno())


def measure(etcd: str, ours: str, ports: str, directory: Path, megabytes: int, value: int) -> list[Row]:
    """`etcd` and `ours` are servers with their tools beside them. `directory` needs room for four times `megabytes`."""
    snapshot, copies = directory / "snapshot.db", directory / "copies"
    make_snapshot(ours, snapshot, ports, megabytes, value)
    reading = scan_seconds(snapshot)
    digest = seconds(lambda: read(snapshot, hashlib.sha256().update))
    copying = seconds(lambda: copy(snapshot, copies), lambda: remove(copies))
    remove(copies)
    theirs, own = (times(binary, snapshot, ports) for binary in (etcd, ours))
    if theirs.hashes != own.hashes:
        sys.exit(f"the hashes of the snapshot and of the restored store differ: etcd has {theirs.hashes}, ours {own.hashes}")
    # The same for both, or a looser file would count as faster.
    gigabytes, left = snapshot.stat().st_size / 1e9, min(theirs.gigabytes, own.gigabytes)
    snapshot.unlink()
    cached, synced, quiet = "a pass over the bytes in memory", "copying and syncing them", "ours without a defragmentation"
    return [
        Row("HashKV", "s", theirs.hash_kv, own.hash_kv, reading * left / gigabytes, cached),
        Row("Hash", "s", theirs.hash, own.hash, reading * left / gigabytes, cached),
        Row("etcdutl hashkv", "s", theirs.offline_hash, own.offline_hash or 0, reading, cached),
        Row("snapshot status", "s", theirs.status, own.status, reading, cached),
        Row("snapshot restore", "s", theirs.restore, own.restore, *max((copying, synced), (digest, "their SHA-256"))),
        Row(f"defragmentation beside {RATE:,} puts a second, for each GB", "s", theirs.defragment / left,
            own.defragment / left, copying / gigabytes, synced),
        Row("in use after it", "MB", 1e3 * theirs.gigabytes, 1e3 * own.gigabytes, None, ""),
        Row("p99 of those puts", "ms", 1e3 * quantile(theirs.beside, 0.99), 1e3 * quantile(own.beside, 0.99),
            1e3 * quantile(own.quiet, 0.99), quiet),
        Row("longest of those puts", "ms", 1e3 * max(theirs.beside), 1e3 * max(own.beside), 1e3 * max(own.quiet), quiet),
        Row("failed puts", "", theirs.refused, own.refused, None, ""),
    ]


def report(options: argparse.Namespace, value: int = VALUE) -> str:
    """The table in Markdown, for a store of `options.scale` times the usual size."""
    megabytes = max(1, round(MEGABYTES * options.scale))
    etcd, ours = os.path.abspath(options.etcd), os.path.abspath(options.ours)
    with tempfile.TemporaryDirectory(prefix="chores-", dir=options.directory) as folder:
        rows = measure(etcd, ours, options.ports, Path(folder).resolve(), megabytes, value)
    lines = [[f"{megabytes:,} MB of {value / 1000:g} kB values", "etcd", "ours", "ratio", "floor", "the floor is"]]
    for row in rows:
        theirs, own, floor = (
            "" if number is None else f"{number:.3g} {row.unit}" if number < 100 else f"{number:,.0f} {row.unit}"
            for number in (row.etcd, row.ours, row.floor))
        ratio = f"{row.ours / row.etcd:.2g}" if row.etcd else ""
        lines.append([row.name, theirs.strip(), own.strip(), ratio, floor, row.floor_name])
    return page.table(lines)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--etcd", help=genuine.HELP)
    parser.add_argument("--ours", default=os.environ.get("ETCD_UNDER_TEST", str(load.REPOSITORY / ".build/release/etcd")))
    parser.add_argument("--megabytes", type=int, default=MEGABYTES, help="of the store; the disk needs four times as much")
    parser.add_argument("--value", type=int, default=VALUE, help="bytes of each value")
    parser.add_argument("--ports", default="23900-23999", help="where to look for free ports")
    parser.add_argument("--directory", help="where data directories go (default: a temporary folder)")
    options = parser.parse_args()
    if options.value > LARGEST_VALUE:
        parser.error(f"--value is at most {LARGEST_VALUE}; Benchmarks/large has larger values")
    return options


def main() -> None:
    options = arguments()
    genuine.choose(options)
    options.scale = options.megabytes / MEGABYTES
    print(report(options, options.value))


if __name__ == "__main__":
    main()
