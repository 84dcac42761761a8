"""An ext4 file system whose reads a test slows down, while its writes stay fast.

It lies on a loop device, whose image is a FUSE file system of one file. So page cache and page faults are the real ones.
"""

import contextlib
import ctypes
import errno
import os
import stat
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

IMAGE_BYTES = 256 << 20
# Of linux/fuse.h.
GETATTR, OPEN, READ, WRITE, RELEASE, INIT, INTERRUPT = 3, 14, 15, 16, 18, 26, 36
ASYNC_READ, BIG_WRITES, ASYNC_DIO = 1, 1 << 5, 1 << 15
HEADER_BYTES, TRANSFER_HEADER_BYTES, MAXIMUM_WRITE = 40, 40, 128 << 10
PROCESS_MADVISE, MADV_PAGEOUT = 440, 21

_libc = ctypes.CDLL(None, use_errno=True)


class SlowReads:
    """Serves the image."""

    def __init__(self, device: int, image: int) -> None:
        # Since `slow_down`.
        self.reads = 0
        self._device, self._image = device, image
        self._first = self._each = 0.0

    def slow_down(self, first: float, each: float) -> None:
        """Reads take turns. The next one takes `first` seconds, and later ones `each`."""
        self.reads, self._first, self._each = 0, first, each

    def serve(self) -> None:
        with ThreadPoolExecutor(1) as reader, contextlib.suppress(OSError):
            # It fails when the file system is unmounted.
            while request := os.read(self._device, 2 * MAXIMUM_WRITE):
                kind, number = struct.unpack_from("4xIQ", request)
                if kind == READ:
                    reader.submit(self._read, number, *struct.unpack_from("8xQI", request, HEADER_BYTES))
                elif kind != INTERRUPT:
                    self._respond(number, self._response(kind, request[HEADER_BYTES:]))

    def _read(self, number: int, offset: int, count: int) -> None:
        self.reads += 1
        time.sleep(self._first if self.reads == 1 else self._each)
        self._respond(number, os.pread(self._image, count, offset))

    def _response(self, kind: int, body: bytes) -> bytes | None:
        """None for what is not implemented, which for a sync means success."""
        if kind == INIT:
            return struct.pack("4I2HI40x", 7, 31, 0, ASYNC_READ | BIG_WRITES | ASYNC_DIO, 4096, 4096, MAXIMUM_WRITE)
        if kind == GETATTR:
            return struct.pack("Q8xQQ44xII20x", 3600, 1, IMAGE_BYTES, stat.S_IFREG | 0o600, 1)
        if kind == WRITE:
            return struct.pack("I4x", os.pwrite(self._image, body[TRANSFER_HEADER_BYTES:], struct.unpack_from("8xQ", body)[0]))
        return {OPEN: bytes(16), RELEASE: b""}.get(kind)

    def _respond(self, number: int, body: bytes | None) -> None:
        header = struct.pack("IiQ", 16 + len(body or b""), -errno.ENOSYS if body is None else 0, number)
        os.write(self._device, header + (body or b""))


def _run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def is_available() -> bool:
    return os.geteuid() == 0 and os.path.exists("/dev/fuse") and os.path.exists("/dev/loop-control")


@contextlib.contextmanager
def mounted(path: Path) -> Iterator[SlowReads]:
    """Mounts an empty one at `path`, with two files of its own beside it."""
    image, served = path.with_suffix(".image"), path.with_suffix(".served")
    path.mkdir()
    served.touch()
    with contextlib.ExitStack() as stack:
        file = stack.enter_context(open(image, "w+b"))
        file.truncate(IMAGE_BYTES)
        _run("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0", image)
        device = stack.enter_context(open("/dev/fuse", "r+b", buffering=0)).fileno()
        options = f"fd={device},rootmode={stat.S_IFREG:o},user_id=0,group_id=0"
        if _libc.mount(b"slow", bytes(served), b"fuse", ctypes.c_ulong(0), options.encode()) != 0:
            raise OSError(ctypes.get_errno(), "mount")
        disk = SlowReads(device, file.fileno())
        server = threading.Thread(target=disk.serve, daemon=True)
        server.start()
        stack.callback(server.join, 30)
        stack.callback(_run, "umount", "--lazy", served)
        # Direct, so that the image has no cache of its own and writes overtake reads.
        loop = _run("losetup", "--find", "--show", "--direct-io=on", served)
        try:
            _run("mount", "-o", "no_prefetch_block_bitmaps", loop, path)
        finally:
            # It takes effect when the file system is unmounted.
            _run("losetup", "--detach", loop)
        stack.callback(_run, "umount", path)
        stack.callback(disk.slow_down, 0, 0)
        yield disk


def uncache(pid: int, file: Path) -> None:
    """Takes a file out of the page cache, also where that process has mapped it."""
    with open(file, "rb") as opened, open(os.pidfd_open(pid), "rb", buffering=0) as process:
        os.fsync(opened.fileno())
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            if line.endswith(str(file)):
                start, end = (int(address, 16) for address in line.split()[0].split("-"))
                span = struct.pack("PN", start, end - start)
                if _libc.syscall(PROCESS_MADVISE, process.fileno(), span, ctypes.c_size_t(1), MADV_PAGEOUT, 0) == -1:
                    raise OSError(ctypes.get_errno(), "process_madvise")
        os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
