"""The parts of the report that h2load measures: one request repeated, on both servers in turn, beside its floor."""

import argparse
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path

import calls
import cluster
import floors
import genuine
import load
import page
from audience import WATCHERS, Audience
from cluster import BASE, KEY, OURS, VALUE
from load import bytes_field
from meter import Meter

# The most bytes that the members of one kind are sent in a run: etcd keeps them all in memory.
MOST_BYTES = 400_000_000
FILL_BATCH = 2_000
# No run reaches this quota.
FLAGS = ["--quota-backend-bytes", str(8 << 30), "--max-txn-ops", str(FILL_BATCH)]
# The size of a response that has only a header.
HEADER = 32
LONE = load.Shape(1, 1)


@dataclass(frozen=True)
class Request:
    name: str
    method: str
    message: bytes
    # The least size of a response with success; zero for a write, which is checked by the revision.
    response_bytes: int = 0
    # What KEY holds before the load.
    value: bytes = VALUE


def put(size: int, name: str) -> Request:
    return Request(name, "Put", load.put_request(KEY, random.Random(size).randbytes(size)))


def update(size: int, name: str) -> Request:
    return Request(name, "Txn", load.grpc_message(calls.update(KEY, random.Random(size).randbytes(size), None)))


PUT, LARGE_PUT = put(len(VALUE), "put"), put(100_000, "put 100 kB")
UPDATE, LARGE_UPDATE = update(2_000, "update 2 kB"), update(20_000, "update 20 kB")
READ = Request("read", "Range", load.range_request(KEY, serializable=False), len(VALUE))
LARGE_READ = Request("read 100 kB", "Range", READ.message, 100_000, b"v" * 100_000)
HUNDRED_KEYS = load.grpc_message(bytes_field(1, b"fill/") + bytes_field(2, b"fill/00000100"))
LIST = Request("list 100 keys", "Range", HUNDRED_KEYS, 100 * 128)
PAGE = Request("list 100 of 10,000 keys", "Range", genuine.LIST, 100 * 128)


@dataclass(frozen=True)
class Case:
    request: Request
    # Connections × requests at a time on each.
    shape: str
    members: int = 1
    tls: bool = False
    watched: bool = False

    def __str__(self) -> str:
        remarks = {f"{self.members} members": self.members > 1, "TLS": self.tls, f"{WATCHERS:,} watchers": self.watched}
        return ", ".join([self.request.name, self.shape, *(remark for remark, holds in remarks.items() if holds)])


PARTS = {
    "updates": [Case(request, "10×10", watched=watched) for request in (UPDATE, LARGE_UPDATE) for watched in (False, True)],
    "requests": [
        Case(PUT, "10×10"), Case(PUT, "100×1"), Case(READ, "1×1"), Case(READ, "10×10"), Case(READ, "100×1"),
        Case(LARGE_READ, "10×1"), Case(LIST, "10×10"), Case(PAGE, "10×10")],
    "large": [*(Case(LARGE_PUT, shape) for shape in ("10×1", "100×1", "1000×1")), Case(put(1_000_000, "put 1 MB"), "10×1")],
    "lone": [Case(PUT, "1×1"), Case(UPDATE, "1×1"), Case(PUT, "1×1", 3), Case(PUT, "1×1", 3, tls=True)],
    "cluster": [
        *(Case(request, "10×10", 3, tls=True) for request in (PUT, UPDATE, READ)), Case(LARGE_PUT, "10×1", 3, tls=True)],
}


@dataclass(frozen=True)
class Run:
    """Times in milliseconds. Processor time, in microseconds, and wake-ups are for each request."""

    rate: float
    p50: float
    p99: float
    processor: float
    wakeups: float
    mebibytes: float


@dataclass
class Result:
    case: Case
    runs: dict[str, list[Run]] = field(default_factory=lambda: {BASE: [], OURS: []})
    # What each repetition found of the floor, by name.
    floors: list[dict[str, float]] = field(default_factory=list)

    def median(self, kind: str, value: str) -> float:
        return statistics.median(getattr(run, value) for run in self.runs[kind])

    def floor(self, name: str) -> float:
        return statistics.median(floor[name] for floor in self.floors)

    def best(self, name: str) -> float:
        """A disturbed measurement of the machine must not flatter the server."""
        return max(floor[name] for floor in self.floors)

    def pair(self, value: str, form: str) -> str:
        return " / ".join(format(self.median(kind, value), form) for kind in (BASE, OURS))

    def rates(self) -> list[str]:
        theirs, ours = self.median(BASE, "rate"), self.median(OURS, "rate")
        return [str(self.case), f"{theirs:,.0f}", f"{ours:,.0f}", f"{ours / theirs:.2f}"]

    def highest_rate(self) -> tuple[float, str]:
        """The lowest of the rates that no server can pass, and what sets it."""
        limits = [(self.best("HTTP/2 rate"), "HTTP/2")]
        if "commit" in self.floors[0]:
            shape = load.Shape.parse(self.case.shape)
            limits.append((shape.connections * shape.streams / (self.floor("round trip") + self.floor("commit")) * 1e3, "sync"))
        if "bandwidth" in self.floors[0]:
            # Each member writes a value twice: to its WAL and to its database.
            limits.append((self.best("bandwidth") / (2 * self.case.members * len(self.case.request.message)), "disk"))
        return min(limits)


def make_certificate(folder: Path) -> Path:
    """A certificate for 127.0.0.1 that is its own CA, with its key beside it."""
    path = folder / "certificate.pem"
    subprocess.run([
        "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench",
        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", path.with_suffix(".key"), "-out", path],
        check=True, capture_output=True)
    return path


def run(members: cluster.Cluster, case: Case, count: int, body: Path, audience: Audience | None) -> Run:
    """One run through the leader. h2load takes a refused call for a success, so the effect is checked."""
    request, leader, before = case.request, members.leader(), members.revision()
    server = leader.server
    assert server

    def send() -> load.Sample:
        path = f"/etcdserverpb.KV/{request.method}"
        sample = load.run_h2load(server, path, body, load.Shape.parse(case.shape), count, body.parent)
        written, received = members.revision() - before, sample.data_per_request
        if written != (0 if request.response_bytes else count) or received < request.response_bytes:
            sys.exit(f"{members.kind} did not serve {case}: {written} revisions of {count} requests, {received:.0f} bytes each")
        return sample

    with Meter(*(server.process.pid for server in members.servers())) as meter:
        sample, delivery = audience.attend(count, send) if audience else (send(), 0)
    if members.leader() is not leader:
        sys.exit(f"{members.kind}'s leader changed under load: the run says nothing")
    return Run(
        count / max(count / sample.rate, delivery), sample.p50 / 1e3, sample.p99 / 1e3, meter.seconds / count * 1e6,
        meter.wakeups / count, meter.private_mebibytes)


def measure_floor(case: Case, bare: load.Server, count: int, body: Path) -> dict[str, float]:
    """Times in milliseconds."""
    size, folder, shape = len(case.request.message), body.parent, load.Shape.parse(case.shape)
    loaded = load.run_h2load(bare, "/response", body, shape, count, folder, grpc=False)
    found = {"HTTP/2 rate": loaded.rate}
    if case.request.response_bytes:
        return found
    os.sync()
    few = min(count, 300, 1 + 10_000_000 // size)
    lone = loaded if shape == LONE else load.run_h2load(bare, "/response", body, LONE, few, folder, grpc=False)
    found |= {"round trip": lone.p50 / 1e3, "commit": floors.commit(folder, size, case.members, few).median * 1e3}
    if size > len(PUT.message) and shape != LONE:
        found["bandwidth"] = floors.bandwidth(folder, min(2 * case.members * size * count, MOST_BYTES // 2), case.members)
    return found


def measure(case: Case, options: argparse.Namespace) -> Result:
    print(f"measuring {case} …", file=sys.stderr, flush=True)
    request, shape, result = case.request, load.Shape.parse(case.shape), Result(case)
    # What the disk still has to write or to take back would slow this case.
    os.sync()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.directory, prefix="bench-")))
        body = folder / "body"
        body.write_bytes(request.message)
        certificate = make_certificate(folder) if case.tls else None
        pair = cluster.clusters(folder, argparse.Namespace(
            **vars(options) | {"members": case.members, "flags": FLAGS + options.flags, "certificate": certificate}))
        for members in pair:
            stack.callback(members.kill)
        port = load.free_port(pair[-1].next_port, int(options.ports.split("-")[1]))
        bare = floors.bare_server(folder / "bare", port, request.response_bytes + HEADER, certificate)
        stack.callback(bare.stop)
        audiences: dict[str, Audience] = {}
        for members in pair:
            fill(members, request.value)
            if case.watched:
                audiences[members.kind] = stack.enter_context(closing(Audience(members.leader().port, b"bench/")))

        callers = shape.connections * shape.streams
        most = max(callers, int(options.scale * MOST_BYTES) // (len(request.message) * case.members))
        few = max(callers, min(most // 8, int(options.scale * max(300, 30 * callers))))
        # These runs also warm up.
        trial = [run(members, case, few, body, audiences.get(members.kind)).rate for members in pair]
        count = max(few, min(int(min(trial) * options.seconds * options.scale), most))
        for repetition in range(options.repetitions):
            result.floors.append(measure_floor(case, bare, count, body))
            for members in pair[::-1 if repetition % 2 else 1]:
                result.runs[members.kind].append(run(members, case, count, body, audiences.get(members.kind)))
        for audience in audiences.values():
            audience.check_the_others()
    return result


def fill(members: cluster.Cluster, value: bytes) -> None:
    for first in range(0, genuine.KEYS, FILL_BATCH):
        puts = "".join(f"put fill/{number:08} {'f' * 128}\n" for number in range(first, first + FILL_BATCH))
        members.control("txn", stdin=f"\n{puts}\n\n")
    members.control("put", KEY.decode(), stdin=value.decode())


def rates_table(results: list[Result]) -> str:
    rows = [["Request", "etcd, per s", "ours", "ratio", "floor", "reached", "p99, ms", "processor, µs", "memory, MiB"]]
    for result in results:
        limit, reason = result.highest_rate()
        rows.append([
            *result.rates(), f"{limit:,.0f} ({reason})", f"{100 * result.median(OURS, 'rate') / limit:.0f} %",
            result.pair("p99", ",.1f"), result.pair("processor", ",.0f"), result.pair("mebibytes", ",.0f")])
    disk = [result.best("bandwidth") / 1e6 for result in results if "bandwidth" in result.floors[0]]
    return page.table(rows) + (f"\n\nThe disk wrote {statistics.median(disk):,.0f} MB/s." if disk else "")


def lone_table(results: list[Result]) -> str:
    rows = [[
        "Request", "etcd, per s", "ours", "ratio", "p50, ms", "floor: HTTP/2 + sync, ms", "ours above it", "p99, ms",
        "processor, µs", "wake-ups"]]
    for result in results:
        trip, commit = result.floor("round trip"), result.floor("commit")
        rows.append([
            *result.rates(), result.pair("p50", ".2f"), f"{trip:.2f} + {commit:.2f}",
            f"{100 * (result.median(OURS, 'p50') / (trip + commit) - 1):.0f} %", result.pair("p99", ".2f"),
            result.pair("processor", ",.0f"), result.pair("wakeups", ".1f")])
    return page.table(rows)


def cases(part: str, options: argparse.Namespace) -> list[Case]:
    return [case for case in PARTS[part] if re.search(options.rows, str(case))]


def report(part: str, options: argparse.Namespace) -> str:
    load.need("h2load", floors.NGHTTPD, "openssl")
    table = lone_table if part == "lone" else rates_table
    results = []
    for case in cases(part, options):
        results.append(measure(case, options))
        # So that it can be read even if a later case fails.
        print(table(results[-1:]).splitlines()[2], file=sys.stderr, flush=True)
    return table(results)
