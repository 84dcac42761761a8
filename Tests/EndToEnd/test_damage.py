"""Damage in a running member's database is told, and goes no further. `simulate --damage` has every kind of it."""

import struct

import pytest

from harness.api import Failure
from harness.cluster import OURS
from harness.waiting import wait_until

pytestmark = pytest.mark.ours_only

TOLD = "the database is damaged; this member stops serving"
MARK = b"in-the-damaged-leaf"


def fill(member):
    """The marked value lies in a leaf that later writes do not touch."""
    for number in range(60):
        member.put(f"k{number:02}", (MARK.decode() if number == 20 else "") + "v" * 400)
    # Afterwards everything is in the file, and only once.
    member.ask("Maintenance.Defragment")


def damage(member):
    """Gives the leaf with the mark another number, while the member runs."""
    with open(member.data_dir / "member/snap/db", "r+b") as file:
        content = file.read()
        page = content.index(MARK) // 4096
        assert struct.unpack_from("<QH", content, page * 4096) == (page, 2)
        file.seek(page * 4096)
        file.write(struct.pack("<Q", page ^ 1))


MEETINGS = {
    "read": ("KV.Range", {"key": b"k20"}),
    "hash": ("Maintenance.Hash", {}),
    "hash of the history": ("Maintenance.HashKV", {}),
    "defragmentation": ("Maintenance.Defragment", {}),
    "backup": ("Maintenance.Snapshot", {}),
}


@pytest.mark.parametrize("method, fields", MEETINGS.values(), ids=MEETINGS.keys())
def test_a_lone_member_stops_at_damage(cluster_with, method, fields):
    (member,) = cluster_with(OURS).members
    fill(member)
    damage(member)
    assert isinstance(member.call(method, **fields), Failure)
    assert member.process.wait(30) == 1
    member.process = None
    assert member.log().count(TOLD) == 1 and "no other voting member" in member.log_end()
    assert "etcdutl salvage" in member.log_end()


def test_a_lone_member_that_starts_damaged_is_not_told_to_leave_its_cluster(cluster_with):
    (member,) = cluster_with(OURS).members
    fill(member)
    member.stop()
    with open(member.data_dir / "member/snap/db", "r+b") as file:
        file.write(b"x" * 16384)
    member.launch()
    assert member.process.wait(30) == 1
    member.process = None
    assert "restore a backup" in member.log_end() and "remove this member" not in member.log_end()


def test_a_damaged_leader_lets_another_serve_a_new_member(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS, snapshot_count=10, snapshot_catchup_entries=1)
    first = cluster.leader()
    fill(first)
    new = cluster.add(OURS, learner=True, start=False)
    damage(first)
    new.start()
    assert new.get("k20", serializable=True).startswith(MARK.decode())
    assert TOLD in first.log()
    wait_until(lambda: "repaired this member" in first.log(), "the repair")
