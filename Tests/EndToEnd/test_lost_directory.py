"""A member that has lost what it acknowledged cannot go on as the member that it was: it says so, and what to do."""

import shutil

import pytest

from harness.cluster import GO, OURS
from harness.waiting import wait_until


@pytest.mark.parametrize("kinds", [(OURS, OURS, OURS), (GO, GO, OURS)], ids=["among ours", "among genuine members"])
@pytest.mark.parametrize("copy", [False, True], ids=["lost", "an older copy"])
def test_a_member_without_its_log_ends_with_the_reason(cluster_with, kinds, copy):
    cluster = cluster_with(*kinds)
    cluster.move_leader(cluster.members[0])
    member = cluster.members[2]
    # Asked for while it can answer, since it is removed by its id.
    assert member.id
    older = member.data_dir.with_name("older")
    if copy:
        member.stop()
        shutil.copytree(member.data_dir, older)
        member.start()
    for number in range(20):
        cluster.members[0].put(f"k{number}")
    cluster.wait_applied(cluster.revision())
    member.stop()
    shutil.rmtree(member.data_dir)
    if copy:
        older.rename(member.data_dir)
    member.initial_state = "existing"
    member.launch()
    wait_until(lambda: member.process.poll() is not None, "the member to end")
    assert member.process.returncode == 1, member.log_end()
    last = member.log_end()
    assert ("Was the raft log corrupted, truncated, or lost?" if copy else "has already been bootstrapped") in last
    assert "etcdctl member replace" in last
    # The next leader does not know what the member had acknowledged, and it stays out all the same.
    cluster.members[0].ask("Maintenance.MoveLeader", targetID=cluster.members[1].id)
    member.process = None
    member.launch()
    assert member.process.wait(30) == 1 and "etcdctl member replace" in member.log_end()
    # What it says helps.
    member.process = None
    cluster.replace(member, OURS)
    cluster.assert_equal_hashes()


@pytest.mark.ours_only
def test_a_new_member_does_not_inherit_the_marks_of_an_earlier_one(cluster_with):
    (member,) = cluster_with(OURS).members
    member.stop()
    for mark in ("repair", "log-lost"):
        (member.data_dir / "member" / mark).touch()
    for folder in ("wal", "snap"):
        shutil.rmtree(member.data_dir / "member" / folder)
    member.start()
    member.put("key", "value")
    member.stop()
    member.start()
    assert member.get("key") == "value"
