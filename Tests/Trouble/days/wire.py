"""Protocol buffers and HTTP/2 headers, as far as the callers need them."""

import ctypes
from functools import cache
from typing import Any


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | str | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def fields(message: bytes) -> dict[int, Any]:
    """The last value of each field, by its number. etcd's messages have only varints and fields with a length."""
    found: dict[int, Any] = {}
    at = 0

    def number() -> int:
        nonlocal at
        at += 1
        byte = message[at - 1]
        return byte if byte < 128 else byte & 127 | number() << 7

    while at < len(message):
        tag, value = number(), number()
        if tag & 7 == 2:
            found[tag >> 3], at = message[at:at + value], at + value
        else:
            found[tag >> 3] = value
    return found


def encode_headers(headers: dict[str, str]) -> bytes:
    """As literals that enter no table. Each name and value must be shorter than 127 bytes."""
    return b"".join(b"\0%c%b%c%b" % (len(name), name.encode(), len(value), value.encode()) for name, value in headers.items())


class _Header(ctypes.Structure):
    _fields_ = [
        ("name", ctypes.c_void_p), ("value", ctypes.c_void_p), ("name_length", ctypes.c_size_t),
        ("value_length", ctypes.c_size_t), ("flags", ctypes.c_uint8)]


@cache
def decode_headers(block: bytes) -> dict[str, str]:
    """The block must refer to no dynamic table. Then a server sends only a few different ones, and each is decoded once."""
    final, emitted = 1, 2
    library, inflater = ctypes.CDLL("libnghttp2.so.14"), ctypes.c_void_p()
    library.nghttp2_hd_inflate_new(ctypes.byref(inflater))
    headers, header, state = {}, _Header(), ctypes.c_int()
    while not state.value & final:
        used = library.nghttp2_hd_inflate_hd2(
            inflater, ctypes.byref(header), ctypes.byref(state), block, ctypes.c_size_t(len(block)), 1)
        if used < 0:
            raise ValueError(f"headers that cannot be decoded: {block!r}")
        block = block[used:]
        if state.value & emitted:
            name = ctypes.string_at(header.name, header.name_length).decode()
            headers[name] = ctypes.string_at(header.value, header.value_length).decode()
    library.nghttp2_hd_inflate_del(inflater)
    return headers
