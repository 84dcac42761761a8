"""A member of a large store leaves its key index beside the database for the next start. Nothing depends on it."""

import ctypes
import mmap
import os
from contextlib import closing

import pytest

from harness import settings
from harness.api import Client
from harness.member import Member
from harness.waiting import wait_until

KEYS = 120_000
BATCH = 10_000


def fill(member: Member, first: int, count: int, value: bytes = b"v") -> None:
    with closing(Client(member.endpoint)) as client:
        for start in range(first, first + count, BATCH):
            puts = [{"request_put": {"key": b"k%08d" % number, "value": value}} for number in range(start, start + BATCH)]
            assert client.call("KV.Txn", success=puts).succeeded


def state(member: Member) -> tuple:
    with closing(Client(member.endpoint)) as client:
        count = client.call("KV.Range", key=b"\0", range_end=b"\0", count_only=True).count
        return count, client.call("Maintenance.HashKV").hash, list(client.call("KV.Range", key=b"k00000007").kvs)


@pytest.fixture
def member(tmp_path):
    member = Member(settings.UNDER_TEST, tmp_path, flags=("--max-txn-ops", str(BATCH), "--max-request-bytes", str(8 << 20)))
    yield member
    member.close()


def test_a_large_store_leaves_its_index_and_takes_it_back(member):
    index = member.data_dir / "member/index"
    member.start()
    fill(member, 0, KEYS)
    before = state(member)
    member.stop()
    assert index.exists()
    member.start()
    assert not index.exists(), "the first commit makes it worthless"
    assert state(member) == before
    member.kill()
    assert not index.exists()
    member.start()
    assert state(member) == before


def test_an_index_of_an_earlier_state_does_not_count(member, tmp_path):
    index = member.data_dir / "member/index"
    member.start()
    fill(member, 0, KEYS)
    member.stop()
    saved = index.read_bytes()
    genuine = Member(settings.GENUINE, tmp_path, flags=("--max-txn-ops", str(BATCH), "--max-request-bytes", str(8 << 20)))
    genuine.start()
    assert "unexpected" not in genuine.log() and "invalid" not in genuine.log()
    fill(genuine, KEYS, BATCH)
    after = state(genuine)
    genuine.close()
    assert index.read_bytes() == saved, "other servers leave it alone"
    member.start()
    assert state(member) == after


def test_deleted_keys_stay_deleted_after_a_stop_during_a_compaction(tmp_path):
    """The compaction is so slow that the stop falls into it."""
    flags = ("--max-txn-ops", str(BATCH), "--max-request-bytes", str(8 << 20))
    slow = Member(settings.UNDER_TEST, tmp_path, flags=(*flags, "--compaction-sleep-interval", "1h"))
    with closing(slow):
        slow.start()
        fill(slow, 0, BATCH, value=b"old")
        fill(slow, 0, KEYS)
        with closing(Client(slow.endpoint)) as client:
            client.call("KV.Compact", revision=client.call("KV.Put", key=b"tick").header.revision)
        state(slow)
        slow.stop()
    with closing(Member(settings.UNDER_TEST, tmp_path, flags=flags)) as member:
        member.start()
        with closing(Client(member.endpoint)) as client:
            assert client.call("KV.DeleteRange", key=b"k", range_end=b"l").deleted == KEYS
            client.call("KV.Compact", revision=client.call("KV.Put", key=b"tick").header.revision, physical=True)
        member.stop()
        member.start()
        assert state(member)[0] == 1


def is_cached(file) -> bool:
    with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        pages = ctypes.create_string_buffer(len(mapping) // mmap.PAGESIZE)
        start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapping)))
        assert ctypes.CDLL(None).mincore(start, ctypes.c_size_t(len(mapping)), pages) == 0
    return all(page & 1 for page in pages.raw)


def test_after_a_reboot_the_database_is_read_before_clients_ask_for_it(member):
    member.start()
    # So large that the start needs nothing of the file.
    fill(member, 0, KEYS, value=b"v" * 600)
    member.stop()
    with open(member.data_dir / "member/snap/db", "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        member.start()
        wait_until(lambda: is_cached(file), "the database to be in the system's cache")
