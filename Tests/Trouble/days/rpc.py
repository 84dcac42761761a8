"""A gRPC client that leaves the processor to the servers, even with thousands of calls at once.

Like Go's, it opens as many streams as the server allows, sends a frame of each in turn within the server's windows, and resets a
stream at its deadline.
"""

import asyncio
import collections
import ssl
import struct
from collections.abc import Callable
from functools import cache, lru_cache
from typing import Any
from urllib.parse import unquote

from days.wire import decode_headers, encode_headers

# Seconds. Above etcd's own request timeout of 7, so that the server's answer is what counts.
TIMEOUT = 10
PORT, PROXY_PORT = 2379, 23790

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
HEADER_TABLE_SIZE, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 1, 3, 4
CANCEL = 8
FIRST_WINDOW, FRAME_BYTES = 65535, 16384
# As far as Go's windows grow. No stream here receives as much.
OWN_WINDOW = 16 << 20
# The length and the type share the first word.
FRAME_HEADER = struct.Struct(">IBI")


class Failed(Exception):
    """A call without a response; the text says why."""


@lru_cache(maxsize=16)
def _framed(message: bytes) -> bytes:
    """Cached, so that the callers of one large request share its bytes."""
    return struct.pack(">BI", 0, len(message)) + message


class Stream:
    def __init__(self, connection: "Connection", headers: bytes, is_unary: bool) -> None:
        self.connection, self.headers, self.is_unary = connection, headers, is_unary
        # 0 until it is opened.
        self.id = 0
        # What the server has added to its initial window, less what was sent.
        self.credit = 0
        self.unsent = memoryview(b"")
        self.received = bytearray()
        self.response: asyncio.Future[bytes] | None = None
        self.ending: str | None = None
        # Gets the messages that nobody waits for.
        self.unasked: Callable[[bytes], None] = lambda message: None

    async def ask(self, request: bytes) -> bytes:
        """Sends a message and waits for the next response."""
        if self.ending is not None:
            raise Failed(self.ending)
        loop = asyncio.get_running_loop()
        self.unsent, self.response = memoryview(_framed(request)), loop.create_future()
        self.connection.submit(self)
        deadline = loop.call_later(TIMEOUT, self.connection.cancel, self)
        try:
            return await self.response
        finally:
            deadline.cancel()

    def deliver(self) -> None:
        while len(self.received) >= (end := 5 + int.from_bytes(self.received[1:5], "big")):
            message = bytes(self.received[5:end])
            del self.received[:end]
            if self.response and not self.response.done():
                self.response.set_result(message)
            else:
                self.unasked(message)

    def end(self, reason: str) -> None:
        self.ending = reason
        if self.response and not self.response.done():
            self.response.set_exception(Failed(reason))


class Connection(asyncio.Protocol):
    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        self.takes_calls = True
        self._transport: Any = None
        self._input, self._output = bytearray(), bytearray(PREFACE)
        self._open: dict[int, Stream] = {}
        self._unopened: collections.deque[Stream] = collections.deque()
        self._sending: collections.deque[Stream] = collections.deque()
        # Those with something to send and no window for it.
        self._stalled: dict[int, Stream] = {}
        self._next_id = 1
        # No stream opens before the server's settings are known.
        self._settings = {MAX_CONCURRENT_STREAMS: 0}
        self._credit, self._unacknowledged = FIRST_WINDOW, 0
        self._is_writable = self._will_flush = False
        self._frame(SETTINGS, 0, 0, struct.pack(">HIHI", HEADER_TABLE_SIZE, 0, INITIAL_WINDOW_SIZE, OWN_WINDOW))
        self._frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", OWN_WINDOW))
        self._connecting = asyncio.create_task(self._connect(host, port, tls))

    def submit(self, stream: Stream) -> None:
        (self._sending if stream.id else self._unopened).append(stream)
        self._flush_soon()

    def cancel(self, stream: Stream) -> None:
        if stream.id in self._open:
            self._frame(RST_STREAM, 0, stream.id, struct.pack(">I", CANCEL))
            self._flush_soon()
        self._close(stream, "the client's deadline has passed")

    def _close(self, stream: Stream, reason: str) -> None:
        self._open.pop(stream.id, None)
        self._stalled.pop(stream.id, None)
        stream.end(reason)

    # ---- The socket

    async def _connect(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        try:
            self._transport, _ = await asyncio.get_running_loop().create_connection(lambda: self, host, port, ssl=tls)
            self.resume_writing()
        except OSError as error:
            self.connection_lost(error)

    def connection_lost(self, exc: Exception | None) -> None:
        self.takes_calls = self._is_writable = False
        for stream in [*self._open.values(), *self._unopened]:
            self._close(stream, f"the connection is lost: {exc}")

    def pause_writing(self) -> None:
        self._is_writable = False

    def resume_writing(self) -> None:
        self._is_writable = True
        self._flush_soon()

    # ---- Sending

    def _frame(self, kind: int, flags: int, stream: int, payload: bytes | memoryview) -> None:
        self._output += FRAME_HEADER.pack(len(payload) << 8 | kind, flags, stream)
        self._output += payload

    def _flush_soon(self) -> None:
        if not self._will_flush:
            self._will_flush = True
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        self._will_flush = False
        if not self._is_writable:
            return
        while self._unopened and len(self._open) < self._settings[MAX_CONCURRENT_STREAMS]:
            if (stream := self._unopened.popleft()).ending is None:
                stream.id, self._next_id = self._next_id, self._next_id + 2
                self._open[stream.id] = stream
                self._frame(HEADERS, END_HEADERS, stream.id, stream.headers)
                self._sending.append(stream)
        while self._sending and self._credit > 0:
            if (stream := self._sending.popleft()).ending is None:
                self._send_frame_of(stream)
            if len(self._output) > 16 * FRAME_BYTES:
                # Other connections have their turn.
                self._flush_soon()
                break
        if self._output:
            output, self._output = self._output, bytearray()
            self._transport.write(output)

    def _send_frame_of(self, stream: Stream) -> None:
        count = min(FRAME_BYTES, len(stream.unsent), self._credit, self._settings[INITIAL_WINDOW_SIZE] + stream.credit)
        if count <= 0:
            self._stalled[stream.id] = stream
            return
        chunk, stream.unsent = stream.unsent[:count], stream.unsent[count:]
        self._frame(DATA, END_STREAM if stream.is_unary and not stream.unsent else 0, stream.id, chunk)
        self._credit -= count
        stream.credit -= count
        if stream.unsent:
            self._sending.append(stream)

    # ---- Receiving

    def data_received(self, data: bytes) -> None:
        self._input += data
        at = 0
        while at + FRAME_HEADER.size <= len(self._input):
            word, flags, identifier = FRAME_HEADER.unpack_from(self._input, at)
            start = at + FRAME_HEADER.size
            if (end := start + (word >> 8)) > len(self._input):
                break
            kind, payload, at = word & 255, bytes(self._input[start:end]), end
            if kind == DATA:
                self._unacknowledged += len(payload)
            if identifier == 0:
                self._receive_own(kind, flags, payload)
            elif stream := self._open.get(identifier):
                self._receive(stream, kind, flags, payload)
        del self._input[:at]
        if self._unacknowledged > OWN_WINDOW // 4:
            self._frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", self._unacknowledged))
            self._unacknowledged = 0
        if self._output or self._sending or self._unopened:
            self._flush_soon()

    def _receive_own(self, kind: int, flags: int, payload: bytes) -> None:
        if kind == WINDOW_UPDATE:
            self._credit += int.from_bytes(payload, "big")
        elif kind == PING and not flags & ACK:
            self._frame(PING, ACK, 0, payload)
        elif kind == SETTINGS and not flags & ACK:
            if INITIAL_WINDOW_SIZE not in self._settings:
                self._settings = {MAX_CONCURRENT_STREAMS: 1 << 31, INITIAL_WINDOW_SIZE: FIRST_WINDOW}
            self._settings.update(struct.iter_unpack(">HI", payload))
            self._frame(SETTINGS, ACK, 0, b"")
            self._sending.extend(self._stalled.values())
            self._stalled.clear()
        elif kind == GOAWAY:
            self.takes_calls = False

    def _receive(self, stream: Stream, kind: int, flags: int, payload: bytes) -> None:
        if kind == DATA:
            stream.received += payload
            if not stream.is_unary:
                stream.deliver()
        elif kind == HEADERS and flags & END_STREAM:
            trailers = decode_headers(payload)
            if trailers.get("grpc-status") == "0":
                stream.deliver()
            self._close(stream, unquote(trailers.get("grpc-message", "no response")))
        elif kind == RST_STREAM:
            self._close(stream, f"the stream was reset with code {int.from_bytes(payload, 'big')}")
        elif kind == WINDOW_UPDATE:
            stream.credit += int.from_bytes(payload, "big")
            if self._stalled.pop(stream.id, None):
                self._sending.append(stream)


@cache
def _headers(method: str, is_unary: bool, is_secure: bool, token: str) -> bytes:
    headers = {
        ":method": "POST", ":scheme": "https" if is_secure else "http", ":path": f"/etcdserverpb.{method}", ":authority": "etcd",
        "content-type": "application/grpc", "te": "trailers", "grpc-timeout": f"{TIMEOUT}S" if is_unary else "", "token": token}
    return encode_headers({name: value for name, value in headers.items() if value})


class Channel:
    """One connection to a member, which the next call makes again if it is lost. Methods are named as "KV/Put"."""

    def __init__(self, host: str, tls: ssl.SSLContext | None, token: str = "", port: int = PORT) -> None:
        self._host, self._port, self._tls, self.token = host, port, tls, token
        self._connection = Connection(host, port, tls)

    def stream(self, method: str, is_unary: bool = False) -> Stream:
        if not self._connection.takes_calls:
            self._connection = Connection(self._host, self._port, self._tls)
        return Stream(self._connection, _headers(method, is_unary, self._tls is not None, self.token), is_unary)

    async def call(self, method: str, request: bytes = b"") -> bytes:
        return await self.stream(method, is_unary=True).ask(request)
