"""The keys that make the store large, and exactly what they should be."""

import itertools
from collections.abc import Callable
from typing import Any

from members import BLOCK, Cluster

from harness.api import Failure

PREFIX, END = b"large/", b"large0"
# Counts the changes. It makes each of them safe to repeat, so that none has an unknown outcome.
COUNTER = b"large-changes"


class Ballast:
    """Blocks of keys, each written by one transaction. The oldest are overwritten and deleted for good, and new ones follow."""

    def __init__(self, cluster: Cluster, insist: Callable[[str, Callable[[], Any]], Any]):
        self.cluster = cluster
        self.insist = insist
        # The value of all keys of each block that exists, the oldest block first.
        self.blocks: dict[int, bytes] = {}
        self.changes = 0
        # The store's revision at the last change, or later.
        self.revision = 1
        self._numbers = itertools.count()
        self._members = itertools.cycle(cluster.members)

    @staticmethod
    def _keys(block: int) -> list[bytes]:
        return [b"%b%06d/%04d" % (PREFIX, block, number) for number in range(BLOCK)]

    def _change(self, operations: list[dict[str, Any]]) -> None:
        is_next = {"key": COUNTER, "target": "VERSION", "result": "EQUAL", "version": self.changes}
        counted = [*operations, {"request_put": {"key": COUNTER}}]

        def attempt() -> Any:
            answer = next(self._members).call("KV.Txn", timeout=10.0, compare=[is_next], success=counted)
            return None if isinstance(answer, Failure) else answer

        # If the comparison fails, an earlier attempt has got through.
        self.revision = self.insist("a change of the large store", attempt).header.revision
        self.changes += 1

    def _write(self, block: int) -> None:
        value = b"%d" % self.changes
        self._change([{"request_put": {"key": key, "value": value}} for key in self._keys(block)])
        self.blocks[block] = value

    def grow(self, blocks: int) -> None:
        for _ in range(blocks):
            self._write(next(self._numbers))

    def overwrite(self, blocks: int) -> None:
        """Gives a compaction something to drop."""
        for block in list(self.blocks)[:blocks]:
            self._write(block)

    def replace(self, blocks: int) -> None:
        """Deletes the oldest blocks, and adds as many."""
        for block in list(self.blocks)[:blocks]:
            self.grow(1)
            keys = self._keys(block)
            self._change([{"request_delete_range": {"key": keys[0], "range_end": keys[-1] + b"\0"}}])
            del self.blocks[block]

    @property
    def count(self) -> int:
        return len(self.blocks) * BLOCK

    def expected(self) -> dict[bytes, bytes]:
        return {key: value for block, value in self.blocks.items() for key in self._keys(block)}
