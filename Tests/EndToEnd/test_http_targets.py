"""Bytes outside ASCII in a request's target, as curl and shell scripts send them."""

import http.client
import json
import random
import socket

import pytest

from harness import settings

FORM = "Host: a\r\nContent-Type: application/x-www-form-urlencoded\r\n"
# It looks like a request, and must stay as it is.
VALUE = "é\r\n\r\nGET /é HTTP/1.1\r\n\r\nü"
BODY = f"value={VALUE}"
SIZE = len(BODY.encode())

# A request, and the key and value in its response.
EXCHANGES = [
    (f"PUT /v2/keys/é/🦊?value=grün HTTP/1.1\r\n{FORM}\r\n", "/é/🦊", "grün"),
    (f"PUT /v2/keys/ä HTTP/1.1\r\n{FORM}User-Agent: é\r\ncontent-LENGTH:  {SIZE}\r\n\r\n{BODY}", "/ä", VALUE),
    (f"GET /v2/keys/%C3%A9/🦊 HTTP/1.1\r\n{FORM}Content-Length: 0\r\n\r\n", "/é/🦊", "grün"),
    (f"PUT /v2/keys/ö HTTP/1.1\r\n{FORM}Transfer-Encoding: chunked\r\n\r\n{SIZE:X}\r\n{BODY}\r\n2\r\nß\r\n0\r\nA: b\r\n\r\n",
     "/ö", VALUE + "ß"),
    (f"GET /v2/keys/ä HTTP/1.1\r\n{FORM}\r\n", "/ä", VALUE),
]
# Framing that is allowed, but seldom seen. Each is the last on its connection.
UNUSUAL = [
    (f"PUT /v2/keys/ü HTTP/1.1\r\n{FORM}{fields}\r\n\r\n{body}", "/ü", VALUE) for fields, body in [
        (f"Content-Length: {SIZE} ", BODY),
        (f"Content-Length: {SIZE:040}", BODY),
        (f"Content-Length: {SIZE}\r\nConnection: Upgrade\r\nUpgrade: other", BODY),
        ("Transfer-Encoding: chunked", f"{SIZE:x};a=b\r\n{BODY}\r\n0\r\n\r\n"),
    ]]


@pytest.mark.parametrize("binary", (settings.GENUINE, settings.UNDER_TEST), ids=("genuine", "ours"))
def test_utf8_in_targets_is_taken_and_bodies_stay_as_they_are(member_with, binary):
    member = member_with(binary, "--enable-v2").start()
    for seed, last in enumerate(UNUSUAL * 2):
        draw, exchanges = random.Random(seed), [*EXCHANGES, last]
        with socket.create_connection(("127.0.0.1", member.port), timeout=60) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # All requests at once, or in chunks that end anywhere.
            rest = "".join(request for request, _, _ in exchanges).encode()
            while rest:
                count = draw.randint(1, 9) if seed % 2 else len(rest)
                connection.sendall(rest[:count])
                rest = rest[count:]
            responses = connection.makefile("rb")
            for request, key, value in exchanges:
                assert responses.readline().split()[1] in (b"200", b"201"), request
                fields = http.client.parse_headers(responses)
                node = json.loads(responses.read(int(fields["Content-Length"])))["node"]
                assert (node["key"], node["value"]) == (key, value), request
