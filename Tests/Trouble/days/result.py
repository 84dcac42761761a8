"""What one cluster made of a day. Times are in seconds."""

from dataclasses import dataclass
from typing import Any

# Half an election timeout. If the callers were kept from running for longer, the members may have been, too.
TOLERATED_LAG = 0.5


@dataclass
class Calls:
    served: int
    # By their reason.
    failures: dict[str, int]
    # The longest time in which callers waited and none was served.
    longest_gap: float
    median: float
    percentile_99: float

    @property
    def failed(self) -> int:
        return sum(self.failures.values())


@dataclass
class Result:
    # By kind and place, such as "put at followers". The leader is the one that the day began with.
    calls: dict[str, Calls]
    # By how much the term has risen.
    elections: int
    lost_leases: int
    # Abandoned ones that have outlived the day.
    kept_leases: int
    # The longest that a timer of the callers was late.
    lag: float
    # Of the whole run: members, callers, disks and links.
    processor: float = 0

    @classmethod
    def from_json(cls, values: dict[str, Any]) -> "Result":
        calls = {kind: Calls(**one) for kind, one in values.pop("calls").items()}
        return cls(calls, **values)

    @property
    def served(self) -> int:
        return sum(calls.served for calls in self.calls.values())

    @property
    def failed(self) -> int:
        return sum(calls.failed for calls in self.calls.values())

    @property
    def longest_gap(self) -> float:
        return max(calls.longest_gap for calls in self.calls.values())

    @property
    def is_disturbed(self) -> bool:
        """Whether the machine was the limit, not the servers."""
        return self.lag > TOLERATED_LAG

    def __str__(self) -> str:
        return (
            f"{self.failed}/{self.failed + self.served} failed, {self.elections} elections, "
            f"{self.lost_leases} lost, {self.kept_leases} kept, gap {self.longest_gap:.1f} s"
            + (" (disturbed)" if self.is_disturbed else ""))
