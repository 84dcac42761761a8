"""What the machine allows any server: bare HTTP/2, a synced write on one member or on a quorum, and the disk's bandwidth.

As a program it is a follower of `commit`. Python's standard library only.
"""

import os
import random
import resource
import select
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import load

NGHTTPD = "/usr/sbin/nghttpd"
# Up to this size the WAL's batches overwrite zeros, which spares their sync the file system's metadata.
SMALL_BATCH = 64 << 10


def bare_server(folder: Path, port: int, response_bytes: int, certificate: Path | None = None) -> load.Server:
    """nghttpd, which takes whatever is posted to /response, with wide windows, and responds with so many bytes."""
    served = folder / "served"
    served.mkdir(parents=True, exist_ok=True)
    (served / "response").write_bytes(b"r" * response_bytes)
    tls = [str(certificate.with_suffix(".key")), str(certificate)] if certificate else ["--no-tls"]
    command = [NGHTTPD, "-a", "127.0.0.1", "-n", "1", "-w", "24", "-W", "24", "-d", str(served), str(port), *tls]
    server = load.Server("nghttpd", command, folder, port, "https" if certificate else "http")
    server.wait_port()
    return server


class Log:
    """A file that is written as the WAL is, with room for `count` entries of `size` bytes."""

    def __init__(self, folder: Path, size: int, count: int) -> None:
        self.file = tempfile.TemporaryFile(dir=folder, buffering=0)
        os.posix_fallocate(self.file.fileno(), 0, size * count)
        if size <= SMALL_BATCH:
            for _ in range(0, size * count, 8192):
                self.file.write(bytes(8192))
        os.fsync(self.file.fileno())
        self.file.seek(0)

    def append(self, entries: bytes) -> None:
        self.file.write(entries)
        os.fdatasync(self.file.fileno())

    def close(self) -> None:
        self.file.close()


@dataclass(frozen=True)
class Cost:
    """Of one operation: how long it takes and its processor time, in seconds, and its wake-ups."""

    median: float
    mean: float
    processor: float
    wakeups: float


def commit(folder: Path, size: int, members: int = 1, count: int = 200, pause: float = 0) -> Cost:
    """One entry at a time, until the leader and a quorum have synced it. Processor time and wake-ups are the leader's.

    The leader sends the entry to its followers over loopback, then writes it. They are processes that share its disk.
    """
    entry, times = random.randbytes(size), []
    with ExitStack() as stack:
        log = stack.enter_context(closing(Log(folder, size, count)))
        # How many bytes each follower has synced.
        synced = {start_follower(stack, folder, size, count): 0 for _ in range(members - 1)}
        before, began = resource.getrusage(resource.RUSAGE_THREAD), time.thread_time()
        for number in range(1, count + 1):
            if pause:
                time.sleep(pause)
            start = time.perf_counter()
            for follower in synced:
                follower.sendall(entry)
            log.append(entry)
            while sum(done >= number * size for done in synced.values()) < members // 2:
                for follower in select.select(list(synced), [], [])[0]:
                    synced[follower] = int.from_bytes(acknowledgements(follower)[-8:])
            times.append(time.perf_counter() - start)
        processor, after = time.thread_time() - began, resource.getrusage(resource.RUSAGE_THREAD)
        for follower, done in synced.items():
            while done < count * size:
                done = int.from_bytes(acknowledgements(follower)[-8:])
    wakeups = (after.ru_nvcsw - before.ru_nvcsw) / count
    return Cost(statistics.median(times), statistics.mean(times), processor / count, wakeups)


def acknowledgements(follower: socket.socket) -> bytes:
    if received := follower.recv(1 << 16):
        return received
    raise ConnectionError("a follower of the floor has ended")


def start_follower(stack: ExitStack, folder: Path, size: int, count: int) -> socket.socket:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        near = socket.create_connection(listener.getsockname())
        far = listener.accept()[0]
    with far:
        for end in (near, far):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stack.enter_context(subprocess.Popen([sys.executable, __file__, str(folder), str(size), str(count)], stdin=far.fileno()))
    # It is closed first, which ends the follower.
    stack.enter_context(near)
    acknowledgements(near)
    return near


def follow(folder: Path, size: int, count: int) -> None:
    with closing(Log(folder, size, count)) as log, socket.socket(fileno=0) as leader:
        synced = 0
        leader.sendall(synced.to_bytes(8))
        while entries := leader.recv(max(size, SMALL_BATCH)):
            if torn := -len(entries) % size:
                entries += leader.recv(torn, socket.MSG_WAITALL)
            log.append(entries)
            synced += len(entries)
            leader.sendall(synced.to_bytes(8))


def bandwidth(folder: Path, size: int, members: int = 1) -> float:
    """Bytes a second that go to new files, with a sync after every 4 MiB. A member writes with two threads: WAL and backend."""
    batch, writers = random.randbytes(4 << 20), 2 * members
    count = max(1, size // len(batch) // writers)

    def write(log: Log) -> None:
        for _ in range(count):
            log.append(batch)

    with ExitStack() as stack, ThreadPoolExecutor(writers) as pool:
        logs = [stack.enter_context(closing(Log(folder, len(batch), count))) for _ in range(writers)]
        start = time.perf_counter()
        list(pool.map(write, logs))
        took = time.perf_counter() - start
    # The disk gets the blocks back now, and not during the next measurement.
    os.sync()
    return writers * count * len(batch) / took


if __name__ == "__main__":
    follow(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
