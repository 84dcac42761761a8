"""The clients of a day: what they store beforehand, and what they call."""

import asyncio
import collections
import random
import time
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

from days.day import MEGABYTE, Day
from days.rpc import Channel
from days.tally import Tally
from days.watcher import Watcher
from days.wire import field, fields

SMALL_VALUE = bytes(200)
LISTED_KEYS = 300
CONTENDERS_FOR_A_LOCK = 50
RENEWED_TTL, ABANDONED_TTL = 6, 4
# Between the calls of a lone client, and before a broken stream of renewals is opened again, as by etcd's client.
PAUSE = 0.5
# etcd's default.
MAXIMUM_TXN_OPERATIONS = 128


def put(key: str, value: bytes = b"", lease: int = 0) -> bytes:
    return field(1, key) + field(2, value) + field(3, lease)


def prefix(name: str) -> bytes:
    return field(1, f"{name}/") + field(2, f"{name}0")


def lock(contender: int) -> bytes:
    """The transaction of etcd's concurrency.Mutex: creates the contender's key, and asks for the oldest."""
    name = f"lock-{contender // CONTENDERS_FOR_A_LOCK}"
    key = f"{name}/{contender}"
    is_new = field(2, 1) + field(3, key) + field(5, 0)
    oldest = field(1, prefix(name) + field(3, 1) + field(5, 1) + field(6, 2))
    success, failure = (field(2, put(key)), oldest), (field(1, field(1, key)), oldest)
    return field(1, is_new) + b"".join([*(field(2, one) for one in success), *(field(3, one) for one in failure)])


LARGE_PUT = put("large", bytes(MEGABYTE))
# The method of each kind of call, and its request for a caller's number.
CALLS = {
    "put": ("KV/Put", lambda caller: put(f"small/{caller % 4}", SMALL_VALUE)),
    "get": ("KV/Range", lambda caller: field(1, f"small/{caller % 4}")),
    "list": ("KV/Range", lambda caller: prefix("listed")),
    "lock": ("KV/Txn", lock),
    "watched put": ("KV/Put", lambda caller: put("watched", bytes(2000))),
    "large put": ("KV/Put", lambda caller: LARGE_PUT),
}


@dataclass
class Endpoint:
    """The connections to one member."""

    # "leader" or "followers".
    place: str
    lone: Channel
    shared: list[Channel]


class Callers:
    def __init__(self, day: Day, endpoints: list[Endpoint]) -> None:
        self.tallies: dict[str, Tally] = collections.defaultdict(Tally)
        self._day, self._endpoints = day, endpoints
        self._loaded = [one for one in endpoints if one.place != "leader" or not day.spares_leader]
        self._tasks: set[asyncio.Task[Any]] = set()
        self._end: asyncio.Future[None] = asyncio.Future()
        self._watchers = [(place, Watcher(channel)) for place, channel in map(self._route, range(day.watchers))]

    async def prepare(self) -> None:
        day, channel = self._day, self._endpoints[0].lone
        # Hundreds of TLS handshakes may outlast a call's deadline on a busy machine.
        for may_fail in (True, True, False):
            await asyncio.gather(*(
                one.call("KV/Range", field(1, "small/0")) for endpoint in self._endpoints for one in endpoint.shared),
                return_exceptions=may_fail)
        await asyncio.gather(*(watcher.create("watched") for _, watcher in self._watchers))
        for _ in range(day.history):
            await channel.call("KV/Put", put("history", bytes(MEGABYTE)))
        await channel.call("KV/Put", put("history"))
        puts = [put(f"listed/{number}") for number in range(LISTED_KEYS if "list" in day.crowd_calls else 0)]
        if "lock" in day.crowd_calls:
            puts += [put(f"lock-{number}/holder") for number in range(day.crowd // CONTENDERS_FOR_A_LOCK)]
        leases = range(1, 1 + day.leases + day.leases // 10)
        await asyncio.gather(*(
            channel.call("Lease/LeaseGrant", field(1, RENEWED_TTL if lease <= day.leases else ABANDONED_TTL) + field(2, lease))
            for lease in leases))
        puts += [put(f"{'renewed' if lease <= day.leases else 'abandoned'}/{lease}", lease=lease) for lease in leases]
        for first in range(0, len(puts), MAXIMUM_TXN_OPERATIONS):
            await channel.call("KV/Txn", b"".join(field(2, field(2, one)) for one in puts[first:first + MAXIMUM_TXN_OPERATIONS]))

    def start(self) -> None:
        day = self._day
        for endpoint in self._endpoints:
            for kind in ("put", "get"):
                self._spawn(self._repeat(kind, f"lone {kind}", endpoint.place, endpoint.lone, PAUSE))
        for caller in range(day.busy_callers * len(self._loaded)):
            self._spawn(self._repeat("put", "put", *self._route(caller), pause=0))
        for lease in range(1, day.leases + 1):
            self._spawn(self._renew(lease))
        if day.rate:
            self._spawn(self._trickle("put", day.rate))
            self._spawn(self._trickle("get", day.rate / 2))
        if day.watchers:
            self._spawn(self._put_watched())
        self._spawn(self._crowd())
        self._spawn(self._large_puts())

    async def stop(self) -> None:
        """Waits for the calls in flight."""
        self._end.set_result(None)
        await asyncio.gather(*self._tasks)

    async def leases_left(self, name: str) -> int:
        """Of the "renewed" or the "abandoned", on the member that knows most. It needs no quorum."""
        request = prefix(name) + field(7, 1) + field(9, 1)
        responses = await asyncio.gather(*(endpoint.lone.call("KV/Range", request) for endpoint in self._endpoints))
        return min(fields(response).get(4, 0) for response in responses)

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        self._tasks.add(asyncio.create_task(work))

    async def _pause(self, seconds: float) -> None:
        if seconds:
            await asyncio.wait([self._end], timeout=seconds)

    def _route(self, caller: int) -> tuple[str, Channel]:
        turn, member = divmod(caller, len(self._loaded))
        endpoint = self._loaded[member]
        return endpoint.place, endpoint.shared[turn % len(endpoint.shared)]

    def _call(self, kind: str, name: str, place: str, channel: Channel, caller: int = 0) -> Coroutine[Any, Any, bytes | None]:
        method, request = CALLS[kind]
        return self.tallies[f"{name} at {place}"].count(channel.call(method, request(caller)))

    async def _repeat(self, kind: str, name: str, place: str, channel: Channel, pause: float) -> None:
        while not self._end.done():
            await self._call(kind, name, place, channel)
            await asyncio.sleep(pause)

    async def _trickle(self, kind: str, rate: float) -> None:
        dice, due = random.Random(kind), time.monotonic()
        while not self._end.done():
            caller = dice.randrange(1 << 20)
            self._spawn(self._call(kind, kind, *self._route(caller), caller))
            due += dice.expovariate(rate)
            if (wait := due - time.monotonic()) > 0:
                await asyncio.sleep(wait)

    async def _put_watched(self) -> None:
        while not self._end.done():
            if response := await self._call("watched put", "watched put", *self._route(0)):
                revision = fields(fields(response)[1])[3]
                await asyncio.gather(*(
                    self.tallies[f"event at {place}"].count(watcher.reach(revision)) for place, watcher in self._watchers))
            await asyncio.sleep(PAUSE)

    async def _crowd(self) -> None:
        day = self._day
        await asyncio.sleep(day.crowd_at if day.crowd else 0)
        for caller in range(day.crowd):
            kind = day.crowd_calls[caller // len(self._loaded) % len(day.crowd_calls)]
            self._spawn(self._call(kind, f"crowd's {kind}", *self._route(caller), caller))
            # Responses are read meanwhile.
            if caller % 500 == 499:
                await asyncio.sleep(0)

    async def _large_puts(self) -> None:
        day = self._day
        await asyncio.sleep(day.large_puts_at if day.large_puts else 0)
        for number in range(day.large_puts):
            self._spawn(self._call("large put", "large put", *self._route(number * len(self._loaded))))

    async def _renew(self, lease: int) -> None:
        """Every third of the TTL, as etcd's client does."""
        place, channel = self._route(lease)
        stream = channel.stream("Lease/LeaseKeepAlive")
        await self._pause(RENEWED_TTL / 3 * lease / self._day.leases)
        while not self._end.done():
            if stream.ending is not None or not stream.connection.takes_calls:
                stream = channel.stream("Lease/LeaseKeepAlive")
            response = await self.tallies[f"renewal at {place}"].count(stream.ask(field(1, lease)))
            if response is not None and not fields(response).get(3):
                return
            await self._pause(PAUSE if response is None else RENEWED_TTL / 3)
