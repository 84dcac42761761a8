"""Costs follow what has changed, not the size of the store. They are counted in bytes, at one and at ten times the size."""

import contextlib
import os
import random
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import slow_reads
from harness.cluster import GO, OURS
from harness.waiting import thread_files, wait_until
from test_repair import database, reconnect
from test_storage import SlowReader, resident_anonymous

pytestmark = [pytest.mark.ours_only, pytest.mark.soak]

VALUE = 5_000


def write(member, keys, size=VALUE) -> None:
    keys = list(keys)
    for start in range(0, len(keys), 100):
        puts = [{"request_put": {"key": b"k%06d" % key, "value": os.urandom(size)}} for key in keys[start : start + 100]]
        member.ask("KV.Txn", success=puts)


def counted(member, field: str) -> int:
    fields = dict(line.split(": ") for line in Path(f"/proc/{member.process.pid}/io").read_text().splitlines())
    return int(fields[field])


def mapped(member) -> int:
    """The bytes of `db` that the process has touched."""
    parts = Path(f"/proc/{member.process.pid}/smaps").read_text().split(f"{database(member)}\n")[1:]
    assert parts
    return sum(int(part.split("Rss:")[1].split()[0]) << 10 for part in parts)


def major_faults(member, thread: str) -> int:
    """Of the oldest thread with that name: one that it starts has it too, for a moment."""
    named = [stat.rsplit(")", 1)[1].split() for stat in thread_files(member.process.pid, "stat") if f"({thread})" in stat]
    return int(min(named, key=lambda fields: int(fields[19]))[9])


def compact(member) -> int:
    revision = member.put("last").header.revision
    member.ask("KV.Compact", revision=revision, physical=True)
    # Answered once the compaction's hash is done.
    member.ask("Maintenance.HashKV", revision=revision)
    return member.ask("Maintenance.Status").dbSize


@pytest.mark.parametrize("keys", [2_000, 20_000])
def test_a_compaction_reads_and_writes_what_it_drops(cluster_with, keys):
    (member,) = cluster_with(OURS).members
    write(member, range(keys))
    write(member, range(0, 200, 2))
    member.ask("KV.Compact", revision=2, physical=True)
    written, read = counted(member, "wchar"), mapped(member)
    compact(member)
    assert counted(member, "wchar") - written < 4 * 100 * VALUE
    assert mapped(member) - read < 4 << 20
    assert keys < 20_000 or mapped(member) < keys * VALUE / 2


@pytest.mark.parametrize("sizes", [(5_000, 5_000), (20, 30_000), (100, 100)], ids=str)
def test_a_compaction_of_every_second_change_hardly_grows_the_file(cluster_with, sizes):
    (member,) = cluster_with(OURS).members
    count = 2 * (12_000_000 // (sum(sizes) + 200))
    for start in range(0, count, 50):
        puts = [{"request_put": {"key": b"k%06d" % key, "value": bytes(sizes[key % 2])}} for key in range(start, start + 50)]
        member.ask("KV.Txn", success=puts)
    write(member, range(0, count, 2), size=1)
    member.ask("KV.Compact", revision=2, physical=True)
    before = member.ask("Maintenance.Status").dbSize
    assert compact(member) < 1.15 * before


@pytest.mark.parametrize(("method", "later"), [
    ("KV/Range", 0), ("KV/Range", 1), ("KV/RangeStream", 0), ("KV/RangeStream", 1), ("Maintenance/Snapshot", 1)])
def test_a_compaction_ends_beside_a_stalled_reader(cluster_with, method, later):
    """It is at the reader's revision, or a `later` one."""
    (member,) = cluster_with(OURS).members
    write(member, range(5_000))
    write(member, range(0, 5_000, 2))
    member.ask("KV.Compact", revision=2, physical=True)
    before = member.ask("Maintenance.Status").dbSize
    with contextlib.closing(SlowReader(member, f"/etcdserverpb.{method}".encode())) as reader:
        wait_until(lambda: len(reader.socket.recv(2_000, socket.MSG_PEEK)) == 2_000, "the response to begin")
        member.ask("KV.Compact", revision=member.put("k004999").header.revision - 1 + later, physical=True)
        after = member.ask("Maintenance.Status").dbSize
        assert after < 1.2 * before or method == "Maintenance/Snapshot"
        assert reader.read_all() > 5_000 * VALUE


def test_a_compaction_waits_for_a_snapshot_rather_than_fill_the_quota(cluster_with):
    (member,) = cluster_with(OURS, quota_backend_bytes=24 << 20, backend_batch_interval="5ms").members
    write(member, range(16_000), size=900)
    write(member, range(0, 16_000, 4), size=1)
    with ThreadPoolExecutor(1) as pool, contextlib.closing(SlowReader(member, b"/etcdserverpb.Maintenance/Snapshot")) as reader:
        wait_until(lambda: len(reader.socket.recv(2_000, socket.MSG_PEEK)) == 2_000, "the response to begin")
        room = (24 << 20) - member.ask("Maintenance.Status").dbSizeInUse
        compaction = pool.submit(compact, member)
        wait_until(lambda: member.ask("Maintenance.Status").dbSizeInUse > (24 << 20) - room * 2 / 3, "pages to move")
        for _ in range(100):
            member.put("meanwhile")
            # It is answered after a commit.
            member.ask("Maintenance.Hash")
        assert not compaction.done()
        assert reader.read_all() > 16_000 * 900
        assert compaction.result() < 24 << 20
    assert not member.ask("Maintenance.Alarm").alarms


@pytest.mark.parametrize("method", ["KV/Range", "KV/RangeStream"])
def test_a_stalled_reader_gets_more_than_a_stream_may_queue_although_its_revision_is_compacted(cluster_with, method):
    (member,) = cluster_with(OURS).members
    write(member, range(8_000), size=10_000)
    with contextlib.closing(SlowReader(member, f"/etcdserverpb.{method}".encode())) as reader:
        wait_until(lambda: len(reader.socket.recv(2_000, socket.MSG_PEEK)) == 2_000, "the response to begin")
        write(member, range(0, 8_000, 8), size=1)
        compact(member)
        assert reader.read_all() > 8_000 * 10_000


def test_writes_after_a_compaction_wait_for_stalled_readers_rather_than_fill_the_quota(cluster_with):
    (member,) = cluster_with(OURS, quota_backend_bytes=92 << 20).members
    write(member, range(3_300), size=12_000)
    with contextlib.ExitStack() as stack:
        for _ in range(6):
            reader = stack.enter_context(contextlib.closing(SlowReader(member)))
            wait_until(lambda reader=reader: len(reader.socket.recv(2_000, socket.MSG_PEEK)) == 2_000, "the response to begin")
        for _ in range(3):
            write(member, range(3_300), size=12_000)
            assert compact(member) < 92 << 20
        assert reader.read_all() > 3_300 * 12_000


def test_unread_sorted_lists_hold_no_memory_for_keys_beyond_their_limit(cluster_with):
    (member,) = cluster_with(OURS, unsafe_no_fsync=True).members
    write(member, range(100_000), size=1)
    for key in range(10):
        member.put(f"z{key}", "x" * 1_000_000)
    before = resident_anonymous(member)
    with contextlib.ExitStack() as stack:
        for _ in range(40):
            # The last ten, in descending order.
            reader = stack.enter_context(contextlib.closing(SlowReader(member, fields=b"\x18\x0a\x28\x02")))
            wait_until(lambda reader=reader: len(reader.socket.recv(2_000, socket.MSG_PEEK)) == 2_000, "the response to begin")
        # Sorting takes 48 bytes for each key.
        assert resident_anonymous(member) - before < 40 * 48 * 100_000


def test_hashes_beside_a_compaction_are_right_and_keep_no_pages(cluster_with):
    (member,) = cluster_with(OURS, backend_batch_interval="5ms", unsafe_no_fsync=True).members
    write(member, range(5_000))
    write(member, range(0, 5_000, 2))
    member.ask("KV.Compact", revision=2, physical=True)
    revision = member.put("last").header.revision
    size, before = member.ask("Maintenance.Status").dbSize, member.ask("Maintenance.HashKV").hash
    with ThreadPoolExecutor(60) as pool:
        calls = [pool.submit(member.ask, "Maintenance.HashKV") for _ in range(60)]
        calls[0].result()
        member.ask("KV.Compact", revision=revision - 1, physical=True)
    right = {2: before, revision - 1: member.ask("Maintenance.HashKV").hash}
    assert all(call.result().hash == right[call.result().compact_revision] for call in calls)
    assert member.ask("Maintenance.Status").dbSize < 1.2 * size


def test_a_compaction_just_under_the_quota_raises_no_alarm(cluster_with):
    (member,) = cluster_with(OURS).members
    write(member, range(30_000), size=550)
    write(member, range(0, 30_000, 2), size=550)
    member.ask("KV.Compact", revision=2, physical=True)
    member.options["quota-backend-bytes"] = int(member.ask("Maintenance.Status").dbSize / 0.98)
    member.stop()
    member.start()
    compact(member)
    member.put("after")
    assert not member.ask("Maintenance.Alarm").alarms


UNEQUAL = {
    "medium": [random.Random(seed).randrange(5_000, 70_000) for seed in range(1_500)],
    "large": [random.Random(seed).randrange(100_000, 1_400_000) for seed in range(100)],
    "growing": list(range(100_000, 1_400_000, 13_000)),
}


@pytest.mark.parametrize("sizes", UNEQUAL)
@pytest.mark.parametrize(("writer", "room"), [(OURS, 2 << 20), (GO, 12 << 20)])
def test_kept_values_of_unequal_sizes_take_no_compaction_over_the_quota(cluster_with, writer, room, sizes):
    """Some of their leaves also hold garbage, and the others keep the freed pages apart. Those of etcd have megabytes."""
    (member,) = cluster_with(writer).members
    for number, size in enumerate(UNEQUAL[sizes]):
        member.put(f"small{number if number % 2 else 0}")
        member.ask("KV.Put", key=b"large%d" % number, value=bytes(size))
    member.ask("KV.Compact", revision=2, physical=True)
    member.options["quota-backend-bytes"] = member.ask("Maintenance.Status").dbSize + room
    member.stop()
    member.kind = OURS
    member.start()
    assert compact(member) < member.options["quota-backend-bytes"]


def test_the_responses_to_racing_writes_take_no_memory_for_their_lists(cluster_with):
    (member,) = cluster_with(OURS).members
    write(member, range(3_000))
    member.ask("KV.Compact", revision=2, physical=True)
    everything = {"key": b"k", "range_end": b"l"}

    def write_and_list(number):
        put = {"request_put": {"key": b"k%06d" % number, "value": b"new"}}
        response = member.ask("KV.Txn", success=[put, {"request_range": everything}])
        pairs = response.responses[1].response_range.kvs
        assert len(pairs) == 3_000
        assert max(pair.mod_revision for pair in pairs) == pairs[number].mod_revision == response.header.revision
        return resident_anonymous(member)

    before = resident_anonymous(member)
    with ThreadPoolExecutor(30) as pool:
        assert max(pool.map(write_and_list, range(30))) - before < 10 * 3_000 * VALUE
    deleted = member.ask("KV.DeleteRange", **everything, prev_kv=True)
    assert [len(pair.value) for pair in deleted.prev_kvs] == [3] * 30 + [VALUE] * 2_970


@pytest.mark.skipif(os.geteuid() != 0, reason="it takes another process's pages")
def test_the_thread_of_all_watchers_does_not_read_uncached_history(cluster_with):
    (member,) = cluster_with(OURS).members
    write(member, range(6_000), size=12_000)
    member.ask("KV.Compact", revision=2, physical=True)
    slow_reads.uncache(member.process.pid, database(member))
    member.ask("KV.Range", key=b"k000000")
    before = major_faults(member, "etcd-watch")
    with contextlib.closing(member.client.watch()) as watch:
        watch.created(key=b"k005000", start_revision=2)
        assert len(watch.events(1)) == 1
    # Of 15,000 pages. The member takes a moment to notice that its store is not cached.
    assert major_faults(member, "etcd-watch") - before < 9_000


@pytest.mark.parametrize("options", [
    {}, {"limit": 200}, {"sort_order": "DESCEND"}, {"sort_target": "MOD", "sort_order": "ASCEND", "limit": 1_500},
    {"min_mod_revision": 3}], ids=str)
def test_lists_of_keys_read_no_values(cluster_with, options):
    (member,) = cluster_with(OURS, unsafe_no_fsync=True).members
    write(member, range(2_000))
    member.ask("KV.Compact", revision=2, physical=True)
    request = {"key": b"k", "range_end": b"l", **options}
    before = mapped(member)
    listed = member.ask("KV.Range", keys_only=True, **request).kvs
    assert mapped(member) - before < 100 * VALUE
    whole = member.ask("KV.Range", **request).kvs
    for pair in whole:
        pair.ClearField("value")
    assert list(listed) == list(whole)


@pytest.mark.parametrize("order", ["ASCEND", "DESCEND"])
def test_values_with_long_equal_beginnings_are_sorted(cluster_with, order):
    (member,) = cluster_with(OURS, unsafe_no_fsync=True).members
    values = {b"k%03d" % key: bytes([key % 3]) * (key % 4 * 30_000) + b"%d" % (key * 7 % 50) * (key % 5) for key in range(300)}
    for key, value in values.items():
        member.ask("KV.Put", key=key, value=value)
    request = {"key": b"k", "range_end": b"l", "keys_only": True, "sort_target": "VALUE", "sort_order": order}
    in_write = member.ask("KV.Txn", success=[{"request_range": request}, {"request_put": {"key": b"x"}}])
    for listed in member.ask("KV.Range", **request), in_write.responses[0].response_range:
        assert [pair.key for pair in listed.kvs] == sorted(values, key=values.get, reverse=order == "DESCEND")


WIDE = {
    "revisions": lambda keys: {
        "compare": [{"key": key, "target": "MOD", "result": "GREATER"} for key in keys],
        "success": [{"request_put": {"key": b"x"}}]},
    "values": lambda keys: {
        "compare": [{"key": key, "target": "VALUE", "result": "GREATER"} for key in keys],
        "success": [{"request_put": {"key": b"x"}}]},
    "gets": lambda keys: {"success": [{"request_range": {"key": key}} for key in keys]},
    "puts": lambda keys: {"success": [{"request_put": {"key": key, "prev_kv": True}} for key in keys]},
    "deletes": lambda keys: {"success": [{"request_delete_range": {"key": key, "prev_kv": True}} for key in keys]},
}


def test_transactions_of_any_width_are_served(cluster_with):
    """Work that grew with the square of the width would outlast each call."""
    (member,) = cluster_with(OURS, max_txn_ops=60_000, unsafe_no_fsync=True).members
    write(member, range(60_000), size=1)
    for name, make in WIDE.items():
        assert member.client.call("KV.Txn", **make([b"k%06d" % key for key in range(60_000)]), timeout=30).succeeded, name


def if_modified(key: bytes, result: str, **branches) -> tuple[str, dict]:
    return "KV.Txn", {"compare": [{"key": key, "target": "MOD", "result": result, "mod_revision": 1}], **branches}


READING_WRITES = {
    "conflict": lambda key: if_modified(
        key, "EQUAL", success=[{"request_put": {"key": key}}], failure=[{"request_range": {"key": key}}]),
    "guarded delete": lambda key: if_modified(key, "GREATER", success=[{"request_delete_range": {"key": key}}]),
    "compared value": lambda key: ("KV.Txn", {
        "compare": [{"key": key, "target": "VALUE", "value": b"other"}], "success": [{"request_put": {"key": key}}]}),
    "previous of a put": lambda key: ("KV.Put", {"key": key, "prev_kv": True}),
    "previous of a delete": lambda key: ("KV.DeleteRange", {"key": key, "prev_kv": True}),
    "keys only": lambda key: ("KV.Txn", {"success": [
        {"request_put": {"key": key}}, {"request_range": {"key": b"k", "range_end": b"l", "keys_only": True}}]}),
    "kept value": lambda key: ("KV.Put", {"key": key, "ignore_value": True}),
}


@pytest.mark.skipif(os.geteuid() != 0, reason="it takes another process's pages")
def test_the_applier_does_not_read_uncached_values_for_a_write(cluster_with):
    (member,) = cluster_with(OURS).members
    write(member, range(2_000), size=12_000)
    member.ask("KV.Compact", revision=2, physical=True)
    slow_reads.uncache(member.process.pid, database(member))
    keys = (b"k%06d" % key for key in range(0, 2_000, 4))

    def read_by_shared_threads(make, count: int) -> int:
        """Those that prefetch end with their work."""
        def so_far() -> int:
            return sum(int(text.split("read_bytes: ")[1].split()[0]) for text in (path.read_text() for path in shared))

        before = so_far()
        for _ in range(count):
            method, fields = make(next(keys))
            member.ask(method, **fields)
        return so_far() - before

    tasks = Path(f"/proc/{member.process.pid}/task").iterdir()
    names = ("etcd-member", "etcd-raft", "etcd-log", "NIO-ELT")
    shared = [task / "io" for task in tasks if (task / "comm").read_text().startswith(names)]
    assert len(shared) >= 3
    read = {name: read_by_shared_threads(make, 20) for name, make in READING_WRITES.items()}
    # Of 20 values. For a moment, the member takes the upper pages of the tree for cached.
    assert max(read.values()) < 3 * 12_000, read


@pytest.mark.skipif(os.geteuid() != 0, reason="it takes another process's pages")
def test_a_stop_reads_no_values(cluster_with):
    """Kubernetes' events have leases, and nobody reads them, so they are the first to leave the page cache."""
    (member,) = cluster_with(OURS, max_txn_ops=1_000).members
    lease = member.ask("Lease.LeaseGrant", TTL=3_600).ID
    # From so many keys on, a stop saves the index.
    for start in range(0, 100_000, 1_000):
        puts = [{"key": b"k%06d" % key, "value": bytes(500), "lease": lease} for key in range(start, start + 1_000)]
        member.ask("KV.Txn", success=[{"request_put": put} for put in puts])
    # The newest revisions are read for the file's fingerprint.
    for _ in range(200):
        member.put("last")
    member.ask("KV.Compact", revision=2, physical=True)
    slow_reads.uncache(member.process.pid, database(member))
    before = counted(member, "read_bytes")
    member.process.terminate()
    os.waitid(os.P_PID, member.process.pid, os.WEXITED | os.WNOWAIT)
    assert counted(member, "read_bytes") - before < 10_000_000
    member.stop()
    assert (member.data_dir / "member/index").exists()
    member.start()
    reconnect(member)
    assert len(member.ask("Lease.LeaseTimeToLive", ID=lease, keys=True).keys) == 100_000


@pytest.mark.parametrize(("keys", "kind"), [(1_000, OURS), (10_000, OURS), (1_000, GO)])
def test_a_follower_gets_what_it_missed_from_the_wal(cluster_with, keys, kind):
    cluster = cluster_with(OURS, OURS, kind, snapshot_count=100)
    leader, _, absent = cluster.members
    cluster.move_leader(leader)
    write(leader, range(keys))
    cluster.wait_applied(cluster.revision())
    absent.stop()
    # More entries than a leader keeps in memory.
    cluster.each(lambda member: [member.put("small", "x" * 100) for _ in range(700)], [leader] * 8)
    written, read = counted(leader, "wchar"), counted(leader, "rchar")
    absent.start()
    reconnect(absent)
    wait_until(lambda: absent.get("small", serializable=True), "the follower to catch up")
    assert "applied snapshot" not in absent.log()
    assert counted(leader, "wchar") - written < 3_000_000
    # A read begins at the start of a segment.
    assert counted(leader, "rchar") - read < 80_000_000
    cluster.assert_equal_hashes()


@pytest.mark.parametrize("kind", [OURS, GO])
def test_a_follower_gets_a_short_log_even_if_a_snapshot_is_smaller(cluster_with, kind):
    """A snapshot would cancel its watches. 11,200 entries make one due here, and not in etcd 3.5."""
    cluster = cluster_with(OURS, OURS, kind, unsafe_no_fsync=True)
    leader, _, absent = cluster.members
    cluster.move_leader(leader)
    cluster.wait_applied(leader.put("first").header.revision)
    absent.stop()
    for _ in range(14):
        cluster.each(lambda member: [member.put("small", "x" * 1_000) for _ in range(100)], [leader] * 8)
        compact(leader)
    absent.start()
    reconnect(absent)
    cluster.wait_applied(cluster.revision())
    assert "sending database snapshot" not in leader.log()


def test_a_follower_that_catches_up_across_compactions_stays_within_the_quota(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS, quota_backend_bytes=24_000_000)
    leader, absent = cluster.leader(), cluster.followers()[0]
    absent.stop()
    for _ in range(20):
        write(leader, [key % 200 for key in range(800)])
        compact(leader)
    absent.start()
    reconnect(absent)
    assert compact(absent) < 24_000_000
    assert not leader.ask("Maintenance.Alarm").alarms


@pytest.mark.parametrize("missed", ["defragmentation", "small entries that store much"])
def test_a_follower_is_sent_no_more_than_it_surely_has_room_for(cluster_with, missed):
    cluster = cluster_with(OURS, OURS, OURS, snapshot_count=10, quota_backend_bytes=24_000_000, unsafe_no_fsync=True)
    leader, _, absent = cluster.members
    cluster.move_leader(leader)
    write(leader, [key % 100 for key in range(2_500)])
    compact(leader)
    for _ in range(50):
        leader.put("before")
    cluster.wait_applied(cluster.revision())
    absent.stop()
    compact(leader)
    if missed == "defragmentation":
        leader.ask("Maintenance.Defragment")
    value = {"ignore_value": True} if missed.startswith("small") else {"value": bytes(VALUE)}
    for _ in range(12):
        leader.ask("KV.Txn", success=[{"request_put": {"key": b"k%06d" % key, **value}} for key in range(100)])
    cluster.each(lambda member: [member.put("small", "x") for _ in range(700)], [leader] * 8)
    logged = len(leader.log())
    absent.start()
    reconnect(absent)
    wait_until(lambda: absent.get("small", serializable=True), "the follower to catch up")
    assert "sending database snapshot" in leader.log()[logged:]
    absent.put("after")


@pytest.mark.parametrize(("kind", "quota"), [(OURS, 100), (OURS, 12), (GO, 100)])
def test_a_backlog_across_compactions_raises_no_alarm(cluster_with, kind, quota):
    cluster = cluster_with(OURS, OURS, kind, snapshot_count=10, unsafe_no_fsync=True)
    leader, _, absent = cluster.members
    cluster.move_leader(leader)
    write(leader, range(1_000))
    cluster.wait_applied(cluster.revision())
    absent.stop()
    for _ in range(8):
        write(leader, range(100))
        compact(leader)
    cluster.each(lambda member: [member.put("small", "x") for _ in range(700)], [leader] * 8)
    logged, before = len(leader.log()), len(absent.log())
    absent.options["quota-backend-bytes"] = quota * 1_000_000
    absent.start()
    reconnect(absent)
    wait_until(lambda: absent.get("small", serializable=True), "the follower to catch up")
    assert "sending database snapshot" not in leader.log()[logged:]
    absent.put("after")
    assert not leader.ask("Maintenance.Alarm").alarms
    assert "failed to publish" not in absent.log()[before:]
