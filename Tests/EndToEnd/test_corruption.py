"""A member whose data is damaged is found, and the cluster takes no more writes."""

import pytest

from harness.api import Failure, api
from harness.cluster import GO, OURS
from harness.waiting import wait_until

pytestmark = pytest.mark.ours_only

CORRUPT = Failure("DATA_LOSS", "etcdserver: corrupt cluster")
# The leader, and the member whose data is damaged.
PAIRS = {"ours finds ours": (OURS, OURS), "ours finds Go": (OURS, GO), "Go finds ours": (GO, OURS)}
WHO_FINDS_WHOM = pytest.mark.parametrize("leading, damaged", PAIRS.values(), ids=PAIRS.keys())
VALUE, OTHER = b"what-was-written", b"what-is-not-true"


def damage(member) -> None:
    """Changes a value in the member's database, which is stopped, in a way that only the others' hashes show."""
    path = member.data_dir / "member" / "snap" / "db"
    content = path.read_bytes()
    assert VALUE in content
    path.write_bytes(content.replace(VALUE, OTHER))
    (member.data_dir / "member" / "checksums").unlink(missing_ok=True)


def alarms(member) -> list[tuple[int, int]]:
    answer = member.ask("Maintenance.Alarm")
    return [(alarm.memberID, alarm.alarm) for alarm in answer.alarms]


def cluster_with_damage(cluster_with, leading, damaged, second=OURS, **options):
    """A cluster whose first member leads and whose last one, not running, has other data than the rest."""
    cluster = cluster_with(leading, second, damaged, **options)
    first, _, last = cluster.members
    cluster.move_leader(first)
    first.put("a", VALUE.decode())
    first.put("b", "1")
    cluster.wait_applied(cluster.revision())
    last.stop()
    damage(last)
    # The one that is damaged must not lead: it would be right by itself.
    cluster.move_leader(first)
    return cluster


def bring_back(member) -> None:
    """Starts a member that may never be healthy: the alarm may come first."""
    member.launch()
    wait_until(lambda: not isinstance(member.call("Maintenance.Status", timeout=2.0), Failure), f"{member} to answer")


def assert_found(cluster, named) -> None:
    first = cluster.members[0]
    found = wait_until(lambda: alarms(first), "an alarm")
    assert found == [(named, api().messages.AlarmRequest.DESCRIPTOR.fields_by_name["alarm"].enum_type.values_by_name["CORRUPT"].number)]
    for member in cluster.members:
        wait_until(lambda: alarms(member) == found, f"{member} to know of the alarm")
        assert member.call("KV.Put", key=b"c", value=b"1") == CORRUPT


@WHO_FINDS_WHOM
def test_the_leader_compares_all_members(cluster_with, leading, damaged):
    cluster = cluster_with_damage(cluster_with, leading, damaged, experimental_corrupt_check_time="1s")
    last = cluster.members[2]
    bring_back(last)
    # etcd 3.4 reads the id out of an answer that does not carry it.
    assert_found(cluster, last.id if leading == OURS else 0)


def test_compactions_are_compared(cluster_with):
    cluster = cluster_with_damage(
        cluster_with, OURS, OURS, experimental_compact_hash_check_enabled=True,
        experimental_compact_hash_check_time="500ms")
    first, _, last = cluster.members
    bring_back(last)
    first.ask("KV.Compact", revision=cluster.revision())
    assert_found(cluster, last.id)


def test_members_that_agree_are_left_in_peace(cluster_with):
    cluster = cluster_with(
        OURS, OURS, OURS, experimental_corrupt_check_time="300ms", experimental_compact_hash_check_enabled=True,
        experimental_compact_hash_check_time="300ms", experimental_initial_corrupt_check=True)
    leader = cluster.leader()
    for number in range(60):
        leader.put(f"a{number % 7}", str(number))
        if number % 20 == 19:
            leader.ask("KV.Compact", revision=cluster.revision())
    log = lambda: "".join(member.log() for member in cluster.members)
    wait_until(lambda: "successfully checked hash on whole cluster" in log(), "a compaction to be compared")
    wait_until(lambda: "finished compaction hash check" in log(), "the end of a check")
    wait_until(lambda: log().count("finished peer corruption check") > 2, "the data to be compared")
    follower = cluster.followers()[0]
    follower.stop()
    follower.start()
    assert "initial corruption checking passed; no corruption" in follower.log()
    assert alarms(leader) == []
    leader.put("b", "1")


@pytest.mark.parametrize("later_writes", (0, 1))
def test_a_compaction_without_keys_has_the_hash_of_etcd(cluster_with, later_writes):
    """etcd has rules of their own for a store without keys, and for a compaction at the revision that deleted the last one."""
    cluster = cluster_with(OURS, "3.5")
    ours, genuine = cluster.members
    for _ in range(2):
        ours.put("a", "1")
    for member in cluster.members:
        member.ask("KV.Range", key=b"a")
    genuine.ask("KV.Compact", revision=cluster.revision(), physical=True)
    revision = ours.ask("KV.DeleteRange", key=b"a").header.revision
    for _ in range(later_writes):
        ours.put("b", "1")
        revision = ours.ask("KV.DeleteRange", key=b"b").header.revision
    genuine.ask("KV.Compact", revision=revision, physical=True)
    ours.ask("KV.Range", key=b"a")
    theirs, own = (member.ask("Maintenance.HashKV", revision=revision) for member in (genuine, ours))
    assert (own.hash, own.compact_revision) == (theirs.hash, theirs.compact_revision)


def test_the_initial_check_leads_to_a_repair_whoever_starts_first(cluster_with):
    cluster = cluster_with_damage(cluster_with, OURS, OURS, experimental_initial_corrupt_check=True)
    *healthy, last = cluster.members
    for member in healthy:
        member.stop()
    last.launch()
    wait_until(lambda: "initial corruption checking passed" in last.log(), "the check without peers")
    for member in healthy:
        member.launch()
    wait_until(lambda: "repaired this member" in last.log(), "the repair")
    cluster.wait_healthy()
    wait_until(lambda: all(not isinstance(one.call("KV.Range", key=b"a"), Failure) for one in cluster.members), "reads")
    assert [member.get("a") for member in cluster.members] == [VALUE.decode()] * 3


def test_among_members_of_etcd_a_damaged_member_does_not_start(cluster_with):
    cluster = cluster_with_damage(cluster_with, GO, OURS, second=GO, experimental_initial_corrupt_check=True)
    last = cluster.members[2]
    last.launch()
    assert last.process.wait(30) == 1
    last.process = None
    assert "found data inconsistency with peers" in last.log()
    cluster.members[0].put("c", "1")
