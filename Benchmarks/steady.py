"""Puts at a steady rate while something else goes on in the member. Python's standard library only.

A put's time counts from when it was due, so that one which waits for another to be answered is not told too short.
"""

import selectors
import time
from collections.abc import Callable

import http2

CONNECTIONS = 10
# What may be unanswered on a connection: more would overrun the window that Go's server opens.
UNANSWERED = 100


class Connection(http2.Connection):
    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.socket.sendall(http2.frame(http2.WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))


class Puts:
    """Puts at a steady rate, on connections of their own."""

    def __init__(self, port: int, rate: float, value: bytes) -> None:
        self.rate, self.value = rate, value
        # When each put of the last run was answered, in the order of its times.
        self.ends: list[float] = []
        # How many puts of all runs were answered with an error.
        self.refused = 0
        self.connections = [Connection(port) for _ in range(CONNECTIONS)]
        self.selector = selectors.DefaultSelector()
        for connection in self.connections:
            self.selector.register(connection.socket, selectors.EVENT_READ, connection)

    def run(
        self, until: Callable[[int, float], bool], key: Callable[[int], bytes] = lambda number: b"load/%06d" % (number % 10_000)
    ) -> list[float]:
        """The times of all puts that were due until `until(number, seconds)` was true."""
        times: list[float] = []
        self.ends = []
        start = time.monotonic()
        number = 0
        due: dict[tuple[int, int], float] = {}
        over = False
        while not over or due:
            now = time.monotonic()
            over = over or until(number, now - start)
            while not over and start + number / self.rate <= now:
                index = number % CONNECTIONS
                connection = self.connections[index]
                if len(connection.sent) >= UNANSWERED:
                    break
                due[(index, connection.next_stream)] = start + number / self.rate
                connection.put(key(number), self.value)
                number += 1
            wait = 1.0 if over else max(0.0, min(0.01, start + number / self.rate - time.monotonic()))
            for event, _ in self.selector.select(wait):
                connection = event.data
                index = self.connections.index(connection)
                before = set(connection.sent)
                succeeded = len(connection.receive(0))
                self.refused += len(before) - len(connection.sent) - succeeded
                now = time.monotonic()
                for stream in before - set(connection.sent):
                    times.append(now - due.pop((index, stream)))
                    self.ends.append(now)
        return times

    def close(self) -> None:
        for connection in self.connections:
            connection.close()


def quantile(times: list[float], share: float) -> float:
    return sorted(times)[int(len(times) * share)]
