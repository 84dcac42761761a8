"""What a request may allocate on its way through a member, and how many system calls it may take, in all threads together.

The figures are counts, which hardly differ from run to run, and not times. Calls that come together share what a turn of a
thread allocates, so a lone one takes more, and most on a busy machine, where its turns are divided differently. Lower a budget
when you have saved something; to raise one needs a reason.
"""

import json
import re
import subprocess
from collections import Counter as Tally
from collections.abc import Callable
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest

from harness import settings
from harness.api import Client
from harness.ports import free_port

COUNTER = settings.REPOSITORY / ".build/release/count-allocations"

# Requests, callers and connections: allocations for each.
BUDGETS = {
    ("put", 1, 1): 64,
    ("put", 100, 10): 20,
    ("range", 1, 1): 13,
    ("range", 100, 10): 12,
}

# Of a lone caller, by the request and the bytes of its value: allocations, and how many times the value's size is allocated.
# Three are for the message, the log's entry and the stored key-value. The rest is a message that grows as its frames arrive, and
# what every request takes.
WRITE_BUDGETS = {
    ("update", 2_000): (67, 7.5),
    ("update", 20_000): (67, 5),
    ("put", 100_000): (74, 4.9),
    ("put", 1_000_000): (99, 5.5),
}

# System calls for such requests.
CALL_BUDGETS = {
    ("update", 2_000): 20,
    ("put", 1_000_000): 75,
}

# Of these rounds the lowest counts: some have a commit, or a look at the leases.
ROUNDS, CALLS_IN_A_ROUND = 8, 10


class Counter:
    """A member that counts the allocations of its threads."""

    def __init__(self, directory: Path, under: tuple = ()):
        self.address = f"127.0.0.1:{free_port()}"
        self.endpoint = f"http://{self.address}"
        self.process = subprocess.Popen(
            [*under, COUNTER, directory / "data", self.endpoint], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout.readline() == "serves\n"

    def read(self, what: int = 0) -> dict[str, int]:
        """The allocations of each thread so far; with 1, their bytes."""
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return {thread: figures[what] for thread, figures in json.loads(self.process.stdout.readline()).items()}

    def total(self, what: int) -> int:
        """The same for the member's own threads together. Another one makes these reports."""
        return sum(figure for thread, figure in self.read(what).items() if thread.startswith(("NIO-", "TP-", "etcd-")))

    def close(self) -> None:
        self.process.stdin.close()
        self.process.wait(timeout=30)

    def benchmark(self, operation: str, callers: int, connections: int, calls: int) -> None:
        arguments = ["a key"] if operation == "range" else ["--val-size", "256"]
        subprocess.run(
            [settings.ETCDCTL_UNDER_TEST, "--endpoints", self.endpoint, "benchmark", operation, *arguments, "--total", str(calls),
             "--clients", str(callers), "--conns", str(connections)], check=True, capture_output=True)


@pytest.fixture(scope="module")
def counter(tmp_path_factory):
    counter = Counter(tmp_path_factory.mktemp("allocations"))
    yield counter
    counter.close()


@pytest.mark.parametrize("operation, callers, connections", BUDGETS, ids=lambda part: str(part))
def test_requests_stay_within_their_budget(counter, operation, callers, connections):
    calls = 2_000 if callers == 1 else 40_000
    # The first calls fill what is used again.
    counter.benchmark(operation, callers, connections, calls // 4)
    before = counter.read()
    counter.benchmark(operation, callers, connections, calls)
    after = counter.read()
    # A thread that ends meanwhile takes its whole count from its name to "ended".
    stages = {thread: round((after.get(thread, 0) - before.get(thread, 0)) / calls, 2) for thread in after | before}
    used = sum(stages.values())
    print(f"{operation} by {callers}: {used:.2f} allocations, {stages}")
    assert used <= BUDGETS[operation, callers, connections], stages


def writer(client: Client, operation: str, size: int) -> Callable[[int], None]:
    """Makes so many writes, one after the other. An update is that of Kubernetes."""
    put = {"key": b"/registry/pods/default/a-pod", "value": b"v" * size}
    revision = client.call("KV.Put", **put).header.revision

    def write(count: int) -> None:
        nonlocal revision
        for _ in range(count):
            if operation == "put":
                response = client.call("KV.Put", **put)
            else:
                response = client.call(
                    "KV.Txn", compare=[{"key": put["key"], "target": "MOD", "mod_revision": revision}],
                    success=[{"request_put": put}], failure=[{"request_range": {"key": put["key"]}}])
            revision += 1
            assert response.header.revision == revision

    return write


@pytest.mark.parametrize("operation, size", WRITE_BUDGETS)
def test_values_are_not_copied_without_need(tmp_path, operation, size):
    with closing(Counter(tmp_path)) as counter, closing(Client(counter.address)) as client:
        write = writer(client, operation, size)
        totals = []
        for _ in range(ROUNDS + 1):
            write(CALLS_IN_A_ROUND)
            totals.append([counter.total(what) for what in (0, 1)])
    allocations, allocated = (
        min(after[what] - before[what] for before, after in pairwise(totals)) / CALLS_IN_A_ROUND for what in (0, 1))
    print(f"{operation} of {size}: {allocations:.1f} allocations, of {allocated / size:.2f} times the value")
    assert allocations <= WRITE_BUDGETS[operation, size][0]
    assert allocated / size <= WRITE_BUDGETS[operation, size][1]


@pytest.mark.parametrize("operation, size", CALL_BUDGETS)
def test_system_calls_stay_within_their_budget(tmp_path, operation, size):
    trace = tmp_path / "trace"
    strace = ("strace", "-f", "-s", "0", "-o", trace)
    with closing(Counter(tmp_path, under=strace)) as counter, closing(Client(counter.address)) as client:
        write = writer(client, operation, size)
        ends = []
        for _ in range(ROUNDS + 1):
            write(CALLS_IN_A_ROUND)
            ends.append(trace.stat().st_size)
    text = trace.read_text()
    rounds = [Tally(re.findall(r"^\d+ +(\w+)\(", text[start:end], re.M)) for start, end in pairwise(ends)]
    names = min(rounds, key=Tally.total)
    print(f"{operation} of {size}: {names.total() / CALLS_IN_A_ROUND:.1f} system calls; in a round {names}")
    assert names["fdatasync"] >= CALLS_IN_A_ROUND
    assert names.total() / CALLS_IN_A_ROUND <= CALL_BUDGETS[operation, size], names
