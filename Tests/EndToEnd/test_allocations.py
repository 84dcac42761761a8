"""What a request may allocate on its way through a member, in all threads together.

The figures are counts, which hardly differ from run to run, and not times. Calls that come together share what a turn of a
thread allocates, so a lone one takes more, and most on a busy machine, where its turns are divided differently. Lower a budget
when you have saved something; to raise one needs a reason.
"""

import json
import subprocess
from pathlib import Path

import pytest

from harness import settings
from harness.ports import free_port

COUNTER = settings.REPOSITORY / ".build/release/count-allocations"

# Requests, callers and connections: allocations for each.
BUDGETS = {
    ("put", 1, 1): 55,
    ("put", 100, 10): 19,
    ("range", 1, 1): 13,
    ("range", 100, 10): 12,
}


class Counter:
    """A member that counts the allocations of its threads."""

    def __init__(self, directory: Path):
        self.endpoint = f"http://127.0.0.1:{free_port()}"
        self.process = subprocess.Popen(
            [COUNTER, directory / "data", self.endpoint], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout.readline() == "serves\n"

    def read(self) -> dict[str, int]:
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return {thread: count for thread, (count, _) in json.loads(self.process.stdout.readline()).items()}

    def benchmark(self, operation: str, callers: int, connections: int, calls: int) -> None:
        arguments = ["a key"] if operation == "range" else ["--val-size", "256"]
        subprocess.run(
            [settings.ETCDCTL_UNDER_TEST, "--endpoints", self.endpoint, "benchmark", operation, *arguments, "--total", str(calls),
             "--clients", str(callers), "--conns", str(connections)], check=True, capture_output=True)


@pytest.fixture(scope="module")
def counter(tmp_path_factory):
    counter = Counter(tmp_path_factory.mktemp("allocations"))
    yield counter
    counter.process.stdin.close()
    counter.process.wait(timeout=30)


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
