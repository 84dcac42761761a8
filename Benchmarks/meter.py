"""What processes use, seen from outside: processor time, wake-ups and memory. Python's standard library only."""

import re
import threading
import time
from pathlib import Path


def status(path: Path, name: str) -> int:
    """A number in the `status` of a process or thread; zero when that has ended."""
    try:
        found = re.search(rf"^{name}:\s+(\d+)", (path / "status").read_text(), re.M)
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return int(found[1]) if found else 0


class Meter:
    """Counts within `with`, for all the processes together.

    A wake-up is a voluntary context switch of any thread. Private memory is `RssAnon`: it leaves out the mapped database.
    """

    def __init__(self, *pids: int) -> None:
        self.pids = pids
        self.seconds = self.private_mebibytes = self.resident_mebibytes = 0.0
        self.wakeups = 0
        # Threads that end keep their last count here.
        self.switches: dict[Path, int] = {}
        self.done = threading.Event()
        self.sampler = threading.Thread(target=self.sample)

    def __enter__(self) -> "Meter":
        self.wakeups, self.seconds = -self.count_switches(), -self.clock()
        self.sampler.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.done.set()
        self.sampler.join()
        if failure is None:
            self.seconds += self.clock()
            self.wakeups += self.count_switches()
            self.resident_mebibytes = self.mebibytes("VmHWM")

    def clock(self) -> float:
        # The clock that clock_getcpuclockid(3) gives. /proc counts only in steps of 10 ms.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def mebibytes(self, name: str) -> float:
        return sum(status(Path(f"/proc/{pid}"), name) for pid in self.pids) / 1024

    def count_switches(self) -> int:
        for pid in self.pids:
            for thread in Path(f"/proc/{pid}/task").glob("*"):
                self.switches[thread] = max(self.switches.get(thread, 0), status(thread, "voluntary_ctxt_switches"))
        return sum(self.switches.values())

    def sample(self) -> None:
        samples, is_last = 0, False
        while not is_last:
            is_last = self.done.wait(0.025)
            self.private_mebibytes = max(self.private_mebibytes, self.mebibytes("RssAnon"))
            samples += 1
            if samples % 40 == 0:
                self.count_switches()
