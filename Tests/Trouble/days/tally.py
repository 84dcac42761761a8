"""What the callers of one kind have seen."""

import collections
import time
from collections.abc import Awaitable

from days.result import Calls
from days.rpc import Failed


class Tally:
    def __init__(self) -> None:
        self._latencies: list[float] = []
        self._failures: collections.Counter[str] = collections.Counter()
        self._in_flight = 0
        self._last_success = self._longest_gap = 0.0
        self._waiting_since: float | None = None

    async def count(self, call: Awaitable[bytes]) -> bytes | None:
        """The call's response, or None if it fails."""
        began = time.monotonic()
        self._waiting_since = self._waiting_since or began
        self._in_flight += 1
        try:
            response = await call
        except Failed as failure:
            self._failures[str(failure)] += 1
            response = None
        self._in_flight -= 1
        now = time.monotonic()
        self._longest_gap = max(self._longest_gap, now - self._waiting_since)
        if response is not None:
            self._latencies.append(now - began)
            self._last_success = self._waiting_since = now
        # After a failure the gap lasts, unless another call has succeeded meanwhile.
        if self._in_flight == 0 and self._last_success >= began:
            self._waiting_since = None
        return response

    def calls(self) -> Calls:
        ordered = sorted(self._latencies) or [0]
        return Calls(
            served=len(self._latencies), failures=dict(self._failures), longest_gap=round(self._longest_gap, 3),
            median=round(ordered[len(ordered) // 2], 4), percentile_99=round(ordered[len(ordered) * 99 // 100], 4))
