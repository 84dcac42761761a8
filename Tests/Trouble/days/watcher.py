"""A watcher of one key, on a stream of its own."""

import asyncio

from days.rpc import TIMEOUT, Channel, Failed
from days.wire import field, fields


class Watcher:
    def __init__(self, channel: Channel) -> None:
        self._stream = channel.stream("Watch/Watch")
        self._stream.unasked = self._receive
        self._revision = 0
        self._changed = asyncio.Event()

    async def create(self, key: str) -> None:
        await self._stream.ask(field(1, field(1, key)))

    async def reach(self, revision: int) -> bytes:
        """Waits for the event of that revision."""
        try:
            async with asyncio.timeout(TIMEOUT):
                while self._revision < revision:
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError:
            raise Failed(self._stream.ending or "no event") from None
        return b""

    def _receive(self, response: bytes) -> None:
        if last_event := fields(response).get(11):
            self._revision = fields(fields(last_event)[2])[3]
            self._changed.set()
