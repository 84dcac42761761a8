"""Watchers that count their events, and the thousand that are attached while updates are measured."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import calls
from load import bool_field, bytes_field

WATCHERS, CONNECTIONS, ON_A_STREAM = 1_000, 10, 10
# So many of them get every event.
BUSY = 3

Result = TypeVar("Result")


def request(key: bytes, previous: bool = False) -> bytes:
    """Watches the key, or all below it if it ends in a slash."""
    end = bytes_field(2, calls.end_of(key)) if key.endswith(b"/") else b""
    return bytes_field(1, bytes_field(1, key) + end + (bool_field(6) if previous else b""))


class Stream:
    """Watchers on one stream."""

    def __init__(self, connection: calls.Connection, requests: list[bytes]) -> None:
        self.uncreated, self.events = len(requests), 0
        connection.call(calls.WATCH, requests, self.count)

    def count(self, response: memoryview) -> None:
        for field, _, _ in calls.fields(response):
            if field == 11:
                self.events += 1
            elif field == 3:
                self.uncreated -= 1
            elif field == 4:
                raise ConnectionError(f"the member canceled a watch: {bytes(response)!r}")


class Audience:
    """A few watchers of `prefix`, one with previous values as an API server's, and the rest on other keys and prefixes."""

    def __init__(self, port: int, prefix: bytes) -> None:
        self.client = calls.Client(port, CONNECTIONS)
        connections = self.client.connections
        self.busy = [Stream(connections[number], [request(prefix, previous=number == 0)]) for number in range(BUSY)]
        # They sort before and after `prefix`.
        self.others = [
            b"%s/%04d%s" % (b"apps" if number % 4 < 2 else b"nodes", number, b"/" * (number % 2))
            for number in range(WATCHERS - BUSY)]
        self.quiet = [
            Stream(connections[number % CONNECTIONS], [request(key) for key in self.others[first:first + ON_A_STREAM]])
            for number, first in enumerate(range(0, len(self.others), ON_A_STREAM))]
        self.client.run_until(lambda: not any(stream.uncreated for stream in self.busy + self.quiet))

    def attend(self, events: int, work: Callable[[], Result]) -> tuple[Result, float]:
        """Does the work, which must make so many events. Also returns the seconds from the first event to the last."""
        before = self.busy[0].events
        first = last = None
        with ThreadPoolExecutor(1) as pool:
            working = pool.submit(work)
            while not working.done() and last is None:
                self.client.turn(0.05)
                if first is None and any(stream.events > before for stream in self.busy):
                    first = time.monotonic()
                if all(stream.events >= before + events for stream in self.busy):
                    last = time.monotonic()
            result = working.result()
        first = first or time.monotonic()
        self.client.run_until(lambda: all(stream.events >= before + events for stream in self.busy))
        if (counts := [stream.events - before for stream in self.busy]) != [events] * BUSY:
            raise RuntimeError(f"the watchers got {counts} events of {events}")
        return result, (last or time.monotonic()) - first

    def check_the_others(self) -> None:
        """They have had no event so far, and get one each when their keys are written."""
        if early := sum(stream.events for stream in self.quiet):
            raise RuntimeError(f"watchers of other keys got {early} events")
        self.client.run(calls.putting([(key, b"") for key in self.others]))
        self.client.run_until(lambda: sum(stream.events for stream in self.quiet) >= len(self.others))

    def close(self) -> None:
        self.client.close()
