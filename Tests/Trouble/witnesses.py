"""Clients that know every byte that a member may send: a writer, and readers and watchers of each member."""

import bisect
import hashlib
import itertools
import random
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

import grpc

from harness.api import Failure, api
from harness.cluster import ClusterMember

PREFIX, END = b"key/", b"key0"
# Its version counts the changes, which makes each of them safe to repeat.
COUNTER = b"changes"
# The keys of one transaction while the store is filled: below etcd's limit of 128 operations.
BATCH = 120
# The revisions that compactions leave, and how often they come.
KEPT_REVISIONS = 200
CALL_TIMEOUT = 0.5
# How long writes may fail: two members are always well.
LONGEST_OUTAGE = 30.0


class Record(NamedTuple):
    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int = 0

    @staticmethod
    def of(pair: Any) -> "Record":
        return Record(pair.key, pair.value, pair.create_revision, pair.mod_revision, pair.version, pair.lease)


class History:
    """The store at every revision. There is one writer, which enters each change before it sends it."""

    def __init__(self, keys: int) -> None:
        self.keys = [b"%b%07d" % (PREFIX, number) for number in range(keys)]
        # A deletion is a record of version 0, as in an event.
        self.records: dict[bytes, list[Record]] = {key: [] for key in self.keys}
        self.changes: dict[int, list[Record]] = {}
        self.planned = self.acknowledged = 1

    def at(self, key: bytes, revision: int) -> Record | None:
        records = self.records[key]
        place = bisect.bisect_right(records, revision, key=lambda record: record.mod_revision)
        return records[place - 1] if place and records[place - 1].version else None

    def plan(self, sizes: dict[bytes, int | None]) -> list[Record]:
        """The next revision, which puts values of these sizes, and deletes the keys without one if they exist."""
        revision, change = self.planned + 1, []
        for key, size in sizes.items():
            before = self.at(key, self.planned)
            if size is not None:
                value = hashlib.shake_128(b"%b %d" % (key, revision)).digest(size)
                created, version = (before.create_revision, before.version) if before else (revision, 0)
                change.append(Record(key, value, created, revision, version + 1))
            elif before:
                change.append(Record(key, b"", 0, revision, 0))
        for record in change:
            self.records[record.key].append(record)
        self.changes[revision], self.planned = change, revision
        return change


def difference(found: list[Record], expected: list[Record]) -> str:
    for one, other in itertools.zip_longest(found, expected):
        if one is None or other is None:
            return f"lacks {other.key!r}" if one is None else f"has {one.key!r} too many"
        if one != other:
            return f"differs in {', '.join(name for name, a, b in zip(Record._fields, one, other) if a != b)} of {other.key!r}"
    return ""


class Witnesses:
    """The threads of the load. What they see that cannot be is in `violations`."""

    def __init__(self, members: list[ClusterMember], keys: int, rate: float, seed: int) -> None:
        self.members, self.rate, self.seed = members, rate, seed
        self.history = History(keys)
        self.violations: list[str] = []
        self.reads = self.events = 0
        self.longest_write = 0.0
        self._writing = itertools.cycle(members)
        self._over = threading.Event()
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        choice, keys = random.Random(self.seed), self.history.keys
        for first in range(0, len(keys), BATCH):
            self._change({key: self._size(choice) for key in keys[first:first + BATCH]})
        self._repeat(self._write, self.members[0])
        for member in self.members:
            self._repeat(self._read, member)
            self._repeat(self._watch, member)

    def stop(self) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()

    def _repeat(self, action: Callable[[ClusterMember, random.Random], None], member: ClusterMember) -> None:
        choice = random.Random(f"{self.seed} {len(self._threads)}")

        def run() -> None:
            try:
                while not self._over.wait(1 / self.rate):
                    action(member, choice)
            except Exception as error:
                self.violations.append(f"a client has ended: {error!r}")

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def _size(self, choice: random.Random) -> int:
        """Some values span pages, unless there are so many keys that they would make the store slow to check."""
        return 16 if len(self.history.keys) > 10_000 else choice.choices((16, 200, 1000, 9000), (8, 8, 3, 1))[0]

    def _write(self, member: ClusterMember, choice: random.Random) -> None:
        # Half of the keys are never written again, so that no write covers an injury up.
        keys = choice.sample(self.history.keys[::2], 3)
        self._change({key: None if choice.random() < 0.1 else self._size(choice) for key in keys})
        if self.history.acknowledged % KEPT_REVISIONS == 0:
            choice.choice(self.members).call("KV.Compact", timeout=CALL_TIMEOUT, revision=self.oldest())

    def oldest(self) -> int:
        return max(2, self.history.acknowledged - KEPT_REVISIONS)

    def _change(self, sizes: dict[bytes, int | None]) -> None:
        history, began = self.history, time.monotonic()
        operations = [
            {"request_put": {"key": one.key, "value": one.value}} if one.version else {"request_delete_range": {"key": one.key}}
            for one in history.plan(sizes)] + [{"request_put": {"key": COUNTER}}]
        is_next = {"key": COUNTER, "target": "VERSION", "result": "EQUAL", "version": history.planned - 2}
        for attempt in itertools.count():
            member = next(self._writing)
            answer = member.call("KV.Txn", timeout=CALL_TIMEOUT * (1 + attempt // 3), compare=[is_next], success=operations)
            if not isinstance(answer, Failure):
                break
            if self._over.wait(0.01):
                return
            if time.monotonic() - began > LONGEST_OUTAGE:
                raise TimeoutError(f"no write for {LONGEST_OUTAGE:.0f} s: {answer}")
        # If the comparison fails, an earlier attempt must have got through.
        if answer.header.revision != history.planned or not (answer.succeeded or attempt):
            self.violations.append(
                f"wrong answer: {member} takes write {history.planned} at revision {answer.header.revision}: {answer.succeeded}")
        history.acknowledged = history.planned
        self.longest_write = max(self.longest_write, time.monotonic() - began)

    def _read(self, member: ClusterMember, choice: random.Random) -> None:
        revision = choice.randint(self.oldest(), self.history.acknowledged) if choice.random() < 0.2 else 0
        self.read(member, choice.randrange(len(self.history.keys)), choice.choice((1, 1, 30)), choice.random() < 0.5, revision)

    def read(
        self, member: ClusterMember, first: int, count: int, serializable: bool = False, revision: int = 0,
        timeout: float = CALL_TIMEOUT,
    ) -> bool:
        """Reads and checks `count` keys. Whether the member responded, rightly or not."""
        history = self.history
        keys, acknowledged = history.keys[first:first + count], history.acknowledged
        answer = member.call(
            "KV.Range", timeout=timeout, key=keys[0], range_end=keys[-1] + b"\0" if count > 1 else b"",
            serializable=serializable, revision=revision)
        if isinstance(answer, Failure):
            return False
        self.reads += 1
        shown = revision or answer.header.revision
        expected = [record for key in keys if (record := history.at(key, shown))]
        what = f"a {'serializable' if serializable else 'linearizable'} read of {member} at revision {shown}"
        if not serializable and answer.header.revision < acknowledged:
            self.violations.append(f"lost write: {what} lacks the acknowledged revision {acknowledged}")
        elif shown > history.planned:
            self.violations.append(f"wrong answer: {what}, which nobody has written")
        elif wrong := difference([Record.of(pair) for pair in answer.kvs], expected):
            self.violations.append(f"wrong answer: {what} {wrong}")
        elif answer.count != len(expected):
            self.violations.append(f"wrong answer: {what} counts {answer.count} keys of {len(expected)}")
        return True

    def _watch(self, member: ClusterMember, choice: random.Random) -> None:
        """Watches for a second, beginning in the past, which comes from the file."""
        history = self.history
        # Not at the revision of a compaction, whose deletions etcd 3.4 drops, and not while the store was filled.
        start = max(history.acknowledged - choice.randrange(KEPT_REVISIONS // 4), len(history.keys) // BATCH + 3)
        request = api().messages.WatchRequest(create_request={"key": PREFIX, "range_end": END, "start_revision": start})
        try:
            for response in member.client.method("Watch.Watch")(iter([request]), timeout=1.0):
                if not response.events:
                    continue
                found = [Record.of(event.kv) for event in response.events]
                last = min(found[-1].mod_revision, history.planned)
                expected = [record for revision in range(start, last + 1) for record in history.changes[revision]]
                if wrong := difference(found, expected):
                    self.violations.append(f"wrong answer: a watch of {member} from revision {start} {wrong}")
                    return
                start = last + 1
                self.events += len(found)
        except grpc.RpcError:
            pass
