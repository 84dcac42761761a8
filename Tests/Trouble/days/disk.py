"""A slow disk that is the same for every server, however it is linked.

A seccomp filter parks each fsync and fdatasync until a process of ours answers it, in the kernel's place: nothing is synced,
so the machine's own disk adds no noise. It needs Linux 5.19.
"""

import contextlib
import ctypes
import fcntl
import heapq
import multiprocessing
import os
import select
import socket
import struct
import time

# The numbers of seccomp, fsync and fdatasync.
SYSTEM_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}
SET_MODE_FILTER, NEW_LISTENER, WAIT_KILLABLE_RECV = 1, 8, 32
NOTIF_RECV, NOTIF_SEND, NOTIFICATION_BYTES = 0xC0502100, 0xC0182101, 80
# Of classic BPF: three instructions, and two results.
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000


class SlowDisk:
    """The disk of one member. A sync ends `sync` seconds after its start, and not before `stalled_until` (`time.monotonic`)."""

    def __init__(self) -> None:
        self.sync = multiprocessing.RawValue(ctypes.c_double)
        self.stalled_until = multiprocessing.RawValue(ctypes.c_double)
        self._members_end, self._own_end = socket.socketpair()
        multiprocessing.get_context("fork").Process(target=self._serve, daemon=True).start()

    def attach(self) -> None:
        """Gives this disk to the calling process, and to the program that it becomes."""
        seccomp, fsync, fdatasync = SYSTEM_CALLS[os.uname().machine]
        program = [
            (LOAD, 0, 0, 0), (JUMP_IF_EQUAL, 2, 0, fsync), (JUMP_IF_EQUAL, 1, 0, fdatasync),
            (RETURN, 0, 0, ALLOW), (RETURN, 0, 0, NOTIFY)]
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
        listener = ctypes.CDLL(None, use_errno=True).syscall(
            seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, struct.pack("HP", len(program), ctypes.addressof(code)))
        if listener < 0:
            raise OSError(ctypes.get_errno(), "seccomp")
        socket.send_fds(self._members_end, [b"."], [listener])

    def _serve(self) -> None:
        (listener,) = socket.recv_fds(self._own_end, 1, 1)[1]
        hang_up = select.poll()
        hang_up.register(listener, 0)
        parked: list[tuple[float, int]] = []
        while not hang_up.poll(0):
            # Both requests fail for a sync that a signal has interrupted.
            if select.select([listener], [], [], max(0, parked[0][0] - time.monotonic()) if parked else None)[0]:
                notification = bytearray(NOTIFICATION_BYTES)
                with contextlib.suppress(FileNotFoundError):
                    fcntl.ioctl(listener, NOTIF_RECV, notification)
                    due = max(time.monotonic() + self.sync.value, self.stalled_until.value)
                    heapq.heappush(parked, (due, struct.unpack_from("Q", notification)[0]))
            while parked and parked[0][0] <= time.monotonic():
                with contextlib.suppress(FileNotFoundError):
                    fcntl.ioctl(listener, NOTIF_SEND, struct.pack("QqiI", heapq.heappop(parked)[1], 0, 0, 0))
