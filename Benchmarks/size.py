"""Whether a large store is as fast as a small one: ours alone, with values of 15 kB, under the pattern of Kubernetes."""

import argparse
import math
import os
import random
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import audience
import calls
import cluster
import floors
import page
from load import bytes_field, number_field
from meter import Meter
from steady import quantile

VALUE = random.Random(0).randbytes(15_000)
PREFIX = b"/registry/pods/"
SMALL_GIGABYTES = 2
CALLERS, CONNECTIONS = 32, 4
# Keys of a namespace, of a page of its list, and of a transaction that fills the store.
NAMESPACE, PAGE, BATCH = 1_000, 100, 50
# In seconds. Kubernetes compacts every five minutes, but at a hundredth of this rate.
WARM_UP, MEASURED, COMPACTION_INTERVAL, LIST_INTERVAL = 20, 60, 5, 1
# What the disk needs for each byte of a value, and besides: for half a minute of the WAL, which is purged only so often, and for
# the pages that are not used again while a compaction's hash reads the store.
OVERHEAD, RESERVE = 1.15, 16e9
# With fewer bytes free, or after so many seconds, the store is taken as it is. So few free bytes end a run, too.
LEAST_FREE, LONGEST_FILL = 3e9, 240
# The seconds within which the member purges its WAL, and the most files that it then keeps.
PURGE, KEPT_FILES = 35, 10


def key(number: int) -> bytes:
    return b"%s%05d/%03d" % (PREFIX, *divmod(number, NAMESPACE))


class Store:
    """The member's keys, and the callers that work on them. Every response is checked."""

    def __init__(self, member: cluster.Member, scale: float) -> None:
        self.port, self.folder, self.scale = member.port, member.directory / "data/member", scale
        # When the callers stop.
        self.end = 0.0
        # The revision of each key's last change.
        self.revisions: list[int] = []
        self.newest = self.compacted = self.updates = 0
        self.is_compacting = False
        self.times: dict[str, list[float]] = {}

    def has_room(self) -> bool:
        return shutil.disk_usage(self.folder).free > LEAST_FREE * self.scale

    def grow(self, gigabytes: float) -> float:
        """Returns the GB that it has reached."""
        deadline = time.monotonic() + LONGEST_FILL

        def batches() -> Iterator[int]:
            while (first := len(self.revisions)) * len(VALUE) < gigabytes * 1e9:
                if time.monotonic() > deadline or not self.has_room():
                    return
                self.revisions += [0] * NAMESPACE
                yield from range(first, first + NAMESPACE, BATCH)

        def fill(firsts: Iterator[int]) -> calls.Caller:
            for first in firsts:
                response = yield calls.TXN, calls.puts((key(number), VALUE) for number in range(first, first + BATCH))
                self.revisions[first:first + BATCH] = [calls.revision(response)] * BATCH

        shared = batches()
        with closing(calls.Client(self.port, CONNECTIONS)) as client:
            client.run(*(fill(shared) for _ in range(2 * CONNECTIONS)))
        self.newest = max(self.revisions)
        # Removing the WAL of the fill would disturb the measurement.
        deadline = time.monotonic() + PURGE
        while len(os.listdir(self.folder / "wal")) > KEPT_FILES and time.monotonic() < deadline:
            time.sleep(0.5)
        os.sync()
        return min(gigabytes, len(self.revisions) * len(VALUE) / 1e9)

    def timed(self, name: str, began: float) -> None:
        self.times.setdefault(name, []).append(time.monotonic() - began)

    def work(self, caller: int) -> calls.Caller:
        """Updates and gets in turn. Each caller has its own keys, all over the store, so no update may fail."""
        choices = random.Random(f"{caller} {self.newest}")
        while (began := time.monotonic()) < self.end:
            number = choices.randrange(caller, len(self.revisions), CALLERS)
            response = yield calls.TXN, calls.update(key(number), VALUE, self.revisions[number])
            self.timed("update", began)
            if not calls.integer(response, 2):
                raise RuntimeError(f"{key(number)!r} has lost its revision {self.revisions[number]}")
            self.revisions[number] = calls.revision(response)
            self.newest, self.updates = max(self.newest, self.revisions[number]), self.updates + 1

            began, number = time.monotonic(), choices.randrange(caller, len(self.revisions), CALLERS)
            response = yield calls.RANGE, bytes_field(1, key(number))
            self.timed("get", began)
            found = [(calls.integer(pair, 3), bytes(calls.parts(pair, 5)[0])) for pair in calls.parts(response, 2)]
            if found != [(self.revisions[number], VALUE)]:
                raise RuntimeError(f"{key(number)!r} is not what revision {self.revisions[number]} wrote")

    def list_namespace(self) -> calls.Caller:
        first = random.randrange(0, len(self.revisions), NAMESPACE)
        for number in range(first, first + NAMESPACE, PAGE):
            began, rest = time.monotonic(), bytes_field(1, key(number)) + bytes_field(2, key(first + NAMESPACE))
            response = yield calls.RANGE, rest + number_field(3, PAGE)
            self.timed("page", began)
            keys = [bytes(calls.parts(pair, 1)[0]) for pair in calls.parts(response, 2)]
            if keys != [key(each) for each in range(number, number + PAGE)]:
                raise RuntimeError(f"the page from {key(number)!r} has other keys")

    def compact(self, revision: int) -> calls.Caller:
        if revision > self.compacted:
            self.compacted, self.is_compacting = revision, True
            yield calls.COMPACT, number_field(1, revision)
            self.is_compacting = False

    def run(self, seconds: float) -> float:
        """Returns how long it took. `times` has the latencies."""
        if not self.has_room():
            sys.exit(f"the disk of {self.folder} is nearly full: ask for fewer --gigabytes")
        self.times, self.updates = {}, 0
        with closing(calls.Client(self.port, CONNECTIONS)) as client:
            watch = audience.Stream(client.connections[0], [audience.request(PREFIX, previous=True)])
            client.run_until(lambda: not watch.uncreated)
            began = time.monotonic()
            self.end = began + seconds
            for caller in range(CALLERS):
                client.start(self.work(caller))
            # As the API server does, each compaction goes up to the revision at the one before. It never overtakes the watch.
            next_list = next_compaction = began
            revision = watched_from = self.newest
            while (now := time.monotonic()) < self.end:
                if now >= next_list:
                    if not self.has_room():
                        self.end = now
                    client.start(self.list_namespace())
                    next_list = now + LIST_INTERVAL
                if now >= next_compaction and not self.is_compacting and watched_from + watch.events >= revision:
                    client.start(self.compact(revision))
                    next_compaction, revision = now + COMPACTION_INTERVAL * self.scale, self.newest
                client.turn(0.05)
            client.run_until(lambda: not client.running and watch.events >= self.updates)
            if watch.events != self.updates:
                raise RuntimeError(f"the watch got {watch.events} events of {self.updates}")
            return time.monotonic() - began


def read_floor(database: Path) -> float:
    """The mean seconds that reading a value's worth from anywhere in the file takes, with the page cache as it is."""
    times = []
    with database.open("rb", buffering=0) as file:
        length = os.fstat(file.fileno()).st_size
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for _ in range(2_000):
            offset, began = random.randrange(length), time.perf_counter()
            os.pread(file.fileno(), len(VALUE), offset)
            times.append(time.perf_counter() - began)
    return statistics.mean(times)


def measure(store: Store, member: cluster.Member, scale: float) -> dict[str, float]:
    assert member.server
    store.run(WARM_UP * scale)
    with Meter(member.server.process.pid) as meter:
        began = time.thread_time()
        seconds = store.run(MEASURED * scale)
        busy = time.thread_time() - began
    database = store.folder / "snap/db"
    # Its last compaction would slow the floors.
    member.server.process.send_signal(signal.SIGSTOP)
    os.sync()
    least = {
        "floor: a sync of 15 kB, µs": 1e6 * min(floors.commit(member.directory, len(VALUE)).median for _ in range(3)),
        "floor: a read of 15 kB anywhere in the file, µs": 1e6 * read_floor(database),
        "floor: the disk's writes, MB/s": max(floors.bandwidth(member.directory, int(400e6 * scale)) for _ in range(3)) / 1e6,
    }
    member.server.process.send_signal(signal.SIGCONT)
    return {
        "the file, GB": database.stat().st_size / 1e9,
        "measured for, s": seconds,
        "updates and gets per s": 2 * store.updates / seconds,
        **{f"p99 of {name}s, ms": 1e3 * quantile(store.times[name], 0.99) for name in ("update", "get", "page")},
        "processor for each request, µs": 1e6 * meter.seconds / sum(map(len, store.times.values())),
        "memory, MiB": meter.private_mebibytes,
        "the client's share of a core, %": 100 * busy / seconds,
        **least,
    }


def report(options: argparse.Namespace) -> str:
    first, last = map(int, options.ports.split("-"))
    options.flags = ["--quota-backend-bytes", str(1 << 40), "--snapshot-count", "10000", *options.flags]
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.directory, prefix="bench-")))
        room = math.floor((shutil.disk_usage(folder).free - RESERVE * options.scale) / OVERHEAD / 1e9)
        sizes = SMALL_GIGABYTES * options.scale, min(options.gigabytes * options.scale, room)
        if sizes[1] <= sizes[0]:
            sys.exit(f"nothing to compare: the large store would have {sizes[1]:g} GB, and {folder} has room for {room} GB")
        members = cluster.Cluster(cluster.OURS, options.ours, folder, first, last, options)
        stack.callback(members.kill)
        store, results = Store(members.members[0], options.scale), []
        headings = ["Values of 15 kB"]
        for gigabytes in sizes:
            print(f"filling to {gigabytes:g} GB, and measuring …", file=sys.stderr, flush=True)
            headings.append(f"{store.grow(gigabytes):.3g} GB")
            results.append(measure(store, members.members[0], options.scale))
            print(*(f"  {name}: {page.figure(value)}" for name, value in results[-1].items()), sep="\n", file=sys.stderr)
    small, large = results
    return page.table([
        [*headings, "ratio"],
        *([name, page.figure(small[name]), page.figure(large[name]), f"{large[name] / small[name]:.2f}"] for name in small)])
