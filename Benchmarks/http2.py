"""gRPC over one HTTP/2 connection, with frames made by hand. Python's standard library only.

A `Connection` sends puts without waiting, so that a write is timed to the moment of its answer: what a failover measurement
needs. Answers are told by their DATA frames (a refused call has none), and the window for them is left at what the protocol
starts with, which some thousand small answers do not use up. `stream` reads what one call streams.
"""

import select
import socket
import time
from collections import deque
from collections.abc import Iterator

import load

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0x0, 0x1, 0x3, 0x4, 0x6, 0x7, 0x8
ACK, END_STREAM, END_HEADERS = 0x1, 0x1, 0x4


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload


def literal(name: bytes, value: bytes) -> bytes:
    """A header field in HPACK's plainest form: a literal without indexing, name and value as they are."""
    assert len(name) < 127 and len(value) < 127
    return b"\x00" + bytes([len(name)]) + name + bytes([len(value)]) + value


def request_headers(port: int, path: bytes) -> bytes:
    return b"".join(literal(name, value) for name, value in (
        (b":method", b"POST"), (b":scheme", b"http"), (b":path", path),
        (b":authority", b"127.0.0.1:%d" % port), (b"content-type", b"application/grpc"), (b"te", b"trailers"),
    ))


PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
WIDEST = 2**31 - 1


def stream(port: int, path: str, message: bytes) -> Iterator[bytes]:
    """What the member streams to a call that is left open, as it comes; with windows that no answer fills."""
    window = (4).to_bytes(2, "big") + WIDEST.to_bytes(4, "big")
    with socket.create_connection(("127.0.0.1", port), 60) as connection, connection.makefile("rb", 1 << 18) as frames:
        connection.sendall(
            PREFACE + frame(SETTINGS, 0, 0, window) + frame(WINDOW_UPDATE, 0, 0, (WIDEST - 65_535).to_bytes(4, "big"))
            + frame(HEADERS, END_HEADERS, 1, request_headers(port, path.encode())) + frame(DATA, 0, 1, message))
        while len(head := frames.read(9)) == 9:
            payload = frames.read(int.from_bytes(head[:3], "big"))
            kind, flags = head[3], head[4]
            if kind == DATA:
                yield payload
            elif kind == SETTINGS and not flags & ACK:
                connection.sendall(frame(SETTINGS, ACK, 0))
            elif kind == PING and not flags & ACK:
                connection.sendall(frame(PING, ACK, 0, payload))
            elif kind in (GOAWAY, RST_STREAM) or kind == HEADERS and flags & END_STREAM:
                raise ConnectionError(f"the member ended the call: {payload!r}")
    raise ConnectionError("the member closed the connection")


class Connection:
    """A connection to one member."""

    def __init__(self, port: int):
        self.socket = socket.create_connection(("127.0.0.1", port), 5)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.headers = request_headers(port, b"/etcdserverpb.KV/Put")
        self.next_stream = 1
        self.received = b""
        # When each request was sent that has no answer so far.
        self.sent: dict[int, float] = {}
        # The bytes that the member has room for, and the requests that wait for more.
        self.window = 65_535
        self.unsent: deque[tuple[int, bytes]] = deque()
        self.socket.sendall(PREFACE + frame(SETTINGS, 0, 0))

    def put(self, key: bytes, value: bytes) -> None:
        stream, self.next_stream = self.next_stream, self.next_stream + 2
        self.sent[stream] = time.monotonic()
        self.unsent.append((stream, load.put_request(key, value)))
        self.send_what_fits()

    def send_what_fits(self) -> None:
        while self.unsent and len(self.unsent[0][1]) <= self.window:
            stream, message = self.unsent.popleft()
            self.window -= len(message)
            self.socket.sendall(frame(HEADERS, END_HEADERS, stream, self.headers) + frame(DATA, END_STREAM, stream, message))

    def receive(self, timeout: float) -> list[float]:
        """When the requests were sent that have been answered with success within `timeout` seconds."""
        if not select.select([self.socket], [], [], timeout)[0]:
            return []
        chunk = self.socket.recv(65536)
        if not chunk:
            raise ConnectionError("the member closed the connection")
        self.received += chunk
        answered = []
        while len(self.received) >= 9:
            length = int.from_bytes(self.received[:3], "big")
            if len(self.received) < 9 + length:
                break
            kind, flags = self.received[3], self.received[4]
            stream = int.from_bytes(self.received[5:9], "big") & 0x7FFFFFFF
            payload, self.received = self.received[9:9 + length], self.received[9 + length:]
            if kind == DATA and length and stream in self.sent:
                answered.append(self.sent.pop(stream))
            elif kind == RST_STREAM or (kind == HEADERS and flags & END_STREAM):
                self.sent.pop(stream, None)
            elif kind == SETTINGS and not flags & ACK:
                self.socket.sendall(frame(SETTINGS, ACK, 0))
            elif kind == PING and not flags & ACK:
                self.socket.sendall(frame(PING, ACK, 0, payload))
            elif kind == WINDOW_UPDATE and stream == 0:
                self.window += int.from_bytes(payload, "big")
                self.send_what_fits()
            elif kind == GOAWAY:
                raise ConnectionError(f"the member goes away: {payload!r}")
        return answered

    def close(self) -> None:
        self.socket.close()
