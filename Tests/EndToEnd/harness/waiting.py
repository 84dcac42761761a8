"""Waiting for a condition instead of for a time."""

import contextlib
import os
import signal
import time
from pathlib import Path
from typing import Callable, TypeVar

Value = TypeVar("Value")

# Short enough not to slow a test down, long enough not to take a core from the server.
POLL_INTERVAL = 0.01
# A long wait is for a timer, and its probes would take the processor from other tests.
LONGEST_POLL_INTERVAL = 0.05


def wait_until(probe: Callable[[], Value], what: str, timeout: float = 60.0, interval: float | None = None) -> Value:
    """Calls `probe` until it returns something true and returns that. Fails with `what` after `timeout` seconds."""
    began = time.monotonic()
    while True:
        value = probe()
        if value:
            return value
        waited = time.monotonic() - began
        if waited > timeout:
            raise TimeoutError(f"after {timeout:.0f} s still waiting for {what}")
        time.sleep(min(max(POLL_INTERVAL, waited / 20), LONGEST_POLL_INTERVAL) if interval is None else interval)


def thread_files(pid: int, name: str) -> list[str]:
    """The file `name` of each thread in /proc, without the threads that end meanwhile."""
    texts = []
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            texts.append((task / name).read_text())
    return texts


def halt(pid: int) -> None:
    """Stops a process (SIGSTOP) and returns when none of its threads runs any more, which takes a while on a busy machine."""
    os.kill(pid, signal.SIGSTOP)

    def stands(task: Path) -> bool:
        try:
            # The state stands behind the name, which may hold anything but is in brackets.
            return (task / "stat").read_text().rpartition(")")[2].split()[0] in "TtZX"
        except FileNotFoundError:
            return True

    wait_until(lambda: all(map(stands, Path(f"/proc/{pid}/task").iterdir())), f"process {pid} to stand still", interval=0.001)
