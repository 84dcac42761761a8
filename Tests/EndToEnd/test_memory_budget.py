"""One number bounds what clients can make a member hold, and clients that hold memory cost healthy ones nothing."""

import contextlib
import json
import os
import re
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import metrics, settings
from harness.api import Client, Failure, api
from harness.cluster import OURS, Cluster
from harness.member import Member
from harness.waiting import wait_until
from test_crowds import at_once, outcomes
from test_disk_trouble import Mount

sys.path.insert(0, str(settings.REPOSITORY / "Benchmarks"))

from attacks import DATA, END_HEADERS, HEADERS, PREFACE, RANGE, SETTINGS, WATCH, connect, frame, head, request  # noqa: E402

pytestmark = pytest.mark.ours_only

LIMITS = (settings.REPOSITORY / "docs/reference/limits.md").read_text()
MEGABYTE = bytes(1_000_000)


def by_label(member: Member, name: str) -> dict[str, float]:
    samples = metrics.scrape(f"http://{member.endpoint}")[f"swift_etcd_{name}"].samples
    return {labels[0][1]: value for (_, labels), value in samples.items()}


def watchers(member: Member) -> float:
    return metrics.scrape(f"http://{member.endpoint}")["etcd_debugging_mvcc_watcher_total"].value()


def framed(message) -> bytes:
    body = message.SerializeToString()
    return b"\0" + len(body).to_bytes(4, "big") + body


def frozen_client(member: Member, frames: bytes) -> socket.socket:
    """It sends these frames, and reads nothing."""
    connection = connect(member.port)
    connection.sendall(PREFACE + frame(SETTINGS, 0, 0) + frames)
    return connection


def frozen_watcher(member: Member, key: bytes) -> socket.socket:
    create = framed(api().messages.WatchRequest(create_request={"key": key}))
    return frozen_client(member, frame(HEADERS, END_HEADERS, 1, head(WATCH)) + frame(DATA, 0, 1, create))


def test_the_budget_and_every_rule_show_from_the_start(member_with):
    member = member_with(None, f"--memory-budget-bytes={64 << 20}").start()
    parts = by_label(member, "memory_budget_bytes")
    assert sum(parts.values()) == 64 << 20
    assert by_label(member, "memory_used_bytes").keys() == parts.keys()
    table = LIMITS.split("| Rule | When | Then |")[1].split("\n\n")[0]
    assert by_label(member, "load_rule_applications_total").keys() == set(re.findall(r"^\| `(.+?)`", table, re.M))
    assert re.search(rf'"memory-budget-bytes":"?{64 << 20}\b', member.log())


@pytest.mark.soak
@pytest.mark.parametrize("is_ours", (True, False))
def test_frozen_watchers_cost_one_that_pauses_no_events(member_with, is_ours):
    flags = (f"--memory-budget-bytes={512 << 20}", "--warning-unary-request-duration=1ns")
    member = (member_with(None, *flags) if is_ours else member_with(settings.GENUINE)).start()
    writer, reader = Client(member.endpoint), Client(member.endpoint)
    with contextlib.ExitStack() as connections:
        for number in range(4):
            connections.enter_context(frozen_watcher(member, b"frozen/%d" % number))
        wait_until(lambda: watchers(member) == 4, "the frozen watchers")
        puts = [{"key": b"frozen/%d" % (number % 4), "value": MEGABYTE} for number in range(48)]
        assert outcomes(at_once(writer, "KV.Put", puts)) == {"OK": 48}
        if is_ours:
            wait_until(lambda: by_label(member, "memory_used_bytes")["events"] >= 24 << 20, "their events to fill the memory")
        responses = reader.method("Watch.Watch")(iter([api().messages.WatchRequest(create_request={"key": b"k"})]), timeout=60)
        assert next(responses).created
        revisions = [writer.call("KV.Put", key=b"k", value=MEGABYTE).header.revision for _ in range(20)]
        writer.call("KV.Compact", revision=revisions[-1])
        if is_ours:
            wait_until(lambda: by_label(member, "load_rule_applications_total")["stalled-watcher"], "a frozen one to be evicted")
        seen = []
        while len(seen) < len(revisions):
            response = next(responses)
            assert not response.canceled
            seen += [event.kv.mod_revision for event in response.events]
        assert seen == revisions
    if is_ours:
        wait_until(lambda: by_label(member, "memory_used_bytes")["events"] == 0, "the memory to be free")
        lines = [json.loads(line) for line in member.log().splitlines() if "load-rules" in line]
        assert any("lagging-watcher" in line["load-rules"].split(",") for line in lines)
    writer.close()
    reader.close()


class Overload:
    """Clients of every kind that hold memory, beside healthy ones. Each kind has threads that work until `ended` is set."""

    # The clients that read nothing are replaced this often, in seconds, since the member may have disconnected them.
    WAVE = 15
    FLOODED_KEYS = 16
    LISTED_KEYS = 8

    def __init__(self) -> None:
        self.ended = threading.Event()
        self.peak_private: Counter = Counter()
        self.peak_used: dict[str, Counter] = {}
        self.flood_outcomes: list[Counter] = []
        self.healthy_seconds: dict[str, list[float]] = {}
        self.healthy_failures: list[str] = []

    def flood(self, member: Member) -> None:
        puts = [{"key": b"flood/%d" % (number % self.FLOODED_KEYS), "value": MEGABYTE} for number in range(32)]
        with contextlib.closing(Client(member.endpoint)) as client:
            while not self.ended.is_set():
                calls = at_once(client, "KV.Put", puts)
                while not all(call.done() for call in calls) and not self.ended.wait(0.05):
                    pass
                for call in calls:
                    call.cancel()
                self.flood_outcomes.append(outcomes(calls))

    def read_nothing(self, member: Member) -> None:
        listing = framed(api().messages.RangeRequest(key=b"listed/", range_end=b"listed0", serializable=True))
        lists = b"".join(request(stream, RANGE, listing) for stream in range(1, 64, 2))
        while not self.ended.is_set():
            with contextlib.ExitStack() as connections:
                for number in range(self.FLOODED_KEYS):
                    connections.enter_context(frozen_client(member, lists))
                    connections.enter_context(frozen_watcher(member, b"flood/%d" % number))
                self.ended.wait(self.WAVE)

    def compact(self, member: Member) -> None:
        """Keeps the flood's history below the quota."""
        with contextlib.closing(Client(member.endpoint)) as client:
            while not self.ended.wait(1):
                response = client.call("KV.Range", key=b"none", serializable=True)
                if not isinstance(response, Failure):
                    client.call("KV.Compact", revision=response.header.revision)

    def be_healthy(self, member: Member) -> None:
        key = f"healthy/{member.name}".encode()
        with contextlib.closing(Client(member.endpoint)) as client:
            watch = client.watch()
            watch.created(key=key)

            def next_event():
                response = watch.next()
                return response if isinstance(response, Failure) or response.events else Failure("no event", str(response))

            while not self.ended.wait(0.1):
                if self._timed(member, "put", lambda: client.call("KV.Put", key=key)):
                    self._timed(member, "event", next_event)
                self._timed(member, "get", lambda: client.call("KV.Range", key=key))
                self._timed(member, "list", lambda: client.call("KV.Range", key=b"listed/0", range_end=b"listed/2"))
            watch.close()

    def _timed(self, member: Member, kind: str, call: Callable) -> bool:
        began = time.monotonic()
        response = call()
        self.healthy_seconds.setdefault(kind, []).append(time.monotonic() - began)
        if isinstance(response, Failure):
            self.healthy_failures.append(f"{kind} at {member.name}: {response}")
        return not isinstance(response, Failure)

    def measure(self, member: Member) -> None:
        used = self.peak_used[member.name] = Counter()
        while not self.ended.wait(0.25):
            self.peak_private[member.name] = max(self.peak_private[member.name], member.status_file("RssAnon") >> 10)
            used |= Counter({part: int(count) >> 20 for part, count in by_label(member, "memory_used_bytes").items()})

    def report(self, cluster: Cluster) -> None:
        for member in cluster.members:
            rules = {rule: int(times) for rule, times in by_label(member, "load_rule_applications_total").items() if times}
            print(
                f"{member.name}: at most {self.peak_private[member.name]} MiB private,",
                f"of the parts {dict(self.peak_used[member.name])}; rules {rules}",
            )
        for kind, seconds in self.healthy_seconds.items():
            print(f"healthy {kind}: {len(seconds)} calls, the longest took {max(seconds):.2f} s")
        print(f"healthy calls that failed: {len(self.healthy_failures)}; flood: {dict(sum(self.flood_outcomes, Counter()))}")


@pytest.fixture
def stallable(directory) -> Iterator[tuple[Cluster, Mount]]:
    """Three members with a budget of 256 MiB. The last follows, and has its `db`, but not its WAL, on a disk of its own."""
    if os.geteuid() != 0:
        pytest.skip("only root mounts file systems")
    with contextlib.ExitStack() as stack:
        disk = stack.enter_context(contextlib.closing(Mount(directory / "disk").image(directory / "disk.image", 8192)))
        cluster = Cluster(directory / "cluster", [OURS] * 3, memory_budget_bytes=256 << 20)
        stack.callback(cluster.close)
        # A process that waits for a frozen disk cannot end.
        stack.callback(disk.thaw)
        cluster.members[2].data_dir = disk.path / "data"
        cluster.members[2].options["wal-dir"] = str(directory / "wal")
        cluster.start().move_leader(cluster.members[0])
        yield cluster, disk


@pytest.mark.soak
@pytest.mark.xdist_group("frozen disks")
def test_every_kind_of_overload_at_once_stays_within_the_budget(stallable):
    cluster, disk = stallable
    leader, overload = cluster.members[0], Overload()
    for number in range(Overload.LISTED_KEYS):
        leader.ask("KV.Put", key=b"listed/%d" % number, value=MEGABYTE)
    cluster.wait_applied(cluster.revision())
    disk.freeze()
    jobs = [(overload.compact, leader), *((overload.be_healthy, member) for member in cluster.members[:2])]
    for member in cluster.members:
        jobs += [(overload.measure, member), (overload.read_nothing, member), *[(overload.flood, member)] * 3]
    with ThreadPoolExecutor(len(jobs)) as pool:
        threads = [pool.submit(*job) for job in jobs]
        for thread in threads:
            # Only one that has failed ends early.
            thread.add_done_callback(lambda _: overload.ended.set())
        try:
            overload.ended.wait(float(os.environ.get("ETCD_OVERLOAD_SECONDS", "600")))
        finally:
            overload.ended.set()
    disk.thaw()
    overload.report(cluster)
    for thread in threads:
        thread.result()

    allowance = int(re.search(r"an allowance of (\d+) MiB", LIMITS)[1])
    assert max(overload.peak_private.values()) <= 256 + allowance
    assert not overload.healthy_failures
    assert sum(overload.flood_outcomes, Counter())["OK"], "the flood is served, too"
    assert all(overload.peak_used[leader.name][part] for part in ("requests", "responses", "events")), "the load has arrived"

    def is_free(member: Member) -> bool:
        return not any(by_label(member, "memory_used_bytes").values())

    for member in cluster.members:
        wait_until(lambda: is_free(member), f"the memory of {member} to be free", timeout=120)
    cluster.wait_applied(cluster.revision())
