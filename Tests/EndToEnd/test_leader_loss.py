"""What clients are told by a member that has lost its leader."""

import time
import urllib.request
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from harness.api import Failure, Stream, WatchStream, api
from harness.cluster import OURS
from harness.neighbours import sidecars
from harness.ports import free_port
from harness.waiting import wait_until

pytestmark = pytest.mark.ours_only

NO_LEADER = Failure("UNAVAILABLE", "etcdserver: no leader")
WITH_LEADER = (("hasleader", "true"),)
# What has waited for a leader until its time was over says so, so the client can be patient.
PATIENCE = 30.0


def alone(cluster, member):
    """Kills all others."""
    for other in cluster.members:
        if other is not member:
            other.kill()


def with_leader(member, name: str, stream=Stream):
    request_class = api().messages.WatchRequest if stream is WatchStream else api().messages.LeaseKeepAliveRequest
    return stream(lambda requests: member.client.method(name)(requests, metadata=WITH_LEADER), request_class)


def get(member, serializable=False, **options):
    request = api().messages.RangeRequest(key=b"a", serializable=serializable)
    try:
        return member.client.method("KV.Range")(request, timeout=PATIENCE, **options)
    except grpc.RpcError as error:
        return Failure(error.code().name, error.details())


def test_reads_time_out_when_the_leader_finds_itself_alone(cluster_with):
    # A leader steps down one to two election timeouts after it was left alone, and the read must come before.
    cluster = cluster_with(OURS, OURS, OURS, election_timeout=3000)
    leader = cluster.leader()
    leader.put("a", "1")
    alone(cluster, leader)
    assert get(leader) == Failure("UNAVAILABLE", "etcdserver: request timed out")
    with urllib.request.urlopen(f"http://{leader.endpoint}/metrics") as response:
        assert "\netcd_server_read_indexes_failed_total 1\n" in response.read().decode()
    assert leader.get("a", serializable=True) == "1"


def test_writes_without_a_leader_time_out(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS)
    follower = cluster.followers()[0]
    alone(cluster, follower)
    wait_until(lambda: follower.ask("Maintenance.Status").leader == 0, "the leader to be missed")
    answer = follower.call("KV.Put", key=b"a", value=b"1")
    assert answer == Failure("UNAVAILABLE", "etcdserver: request timed out")


def test_calls_that_require_a_leader_are_refused_without_one(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS)
    follower = cluster.followers()[0]
    assert not isinstance(get(follower, metadata=WITH_LEADER), Failure)
    watch = with_leader(follower, "Watch.Watch", WatchStream)
    assert watch.created(key=b"a").created
    lease = with_leader(follower, "Lease.LeaseKeepAlive")
    patient = follower.client.watch()
    assert patient.created(key=b"a").created
    alone(cluster, follower)
    wait_until(lambda: get(follower, serializable=True, metadata=WITH_LEADER) == NO_LEADER, "the leader to be missed")
    assert get(follower, metadata=WITH_LEADER) == NO_LEADER
    assert watch.next() == NO_LEADER
    assert lease.next() == NO_LEADER
    refused = with_leader(follower, "Watch.Watch", WatchStream)
    assert refused.next() == NO_LEADER

    # The stream that asked for nothing is still there when the others come back.
    for member in cluster.members:
        if member is not follower:
            member.launch()
    cluster.wait_healthy()
    cluster.leader().put("a", "2")
    assert patient.events(1)[0].kv.value == b"2"
    for stream in (watch, lease, refused, patient):
        stream.close()


def test_calls_that_require_a_leader_are_taken_during_a_fast_failover(cluster_with):
    """A follower of etcd still believes in the dead leader then, and Go's client gives a refused watch up for good."""
    cluster = cluster_with(OURS, OURS, OURS, election_timeout=3000)
    leader, (follower, other) = cluster.leader(), cluster.followers()
    # Without the other one no election succeeds, so the calls certainly come while there is no leader.
    other.kill()
    leader.kill()
    wait_until(lambda: follower.ask("Maintenance.Status").leader == 0, "the leader to be missed")
    watch = with_leader(follower, "Watch.Watch", WatchStream)
    assert watch.created(key=b"a").created
    assert not isinstance(get(follower, serializable=True, metadata=WITH_LEADER), Failure)
    watch.close()


def test_proxies_that_restart_are_not_taken_for_the_end_of_the_leader(cluster_with, tmp_path):
    cluster = cluster_with(OURS, OURS, OURS, election_timeout=5000)
    cluster.kill_all()
    ports = {member.peer_port: free_port() for member in cluster.members}
    with closing(sidecars(ports, tmp_path)):
        for member in cluster.members:
            member.options["listen-peer-urls"] = f"http://127.0.0.1:{ports[member.peer_port]}"
            member.launch()
        cluster.wait_healthy()
        leader = cluster.leader()
        term = leader.put("a", "1").header.raft_term
    # The outage: several attempts to connect, and far less than an election timeout.
    time.sleep(1)
    assert {member.ask("Maintenance.Status").leader for member in cluster.members} == {leader.id}
    with closing(sidecars(ports, tmp_path)):
        assert [get(member).header.raft_term for member in cluster.members] == [term] * 3


def test_a_write_whose_leader_dies_says_so_or_succeeds(cluster_with):
    """A follower's proposals are lost with the leader they went to; nobody waits longer than a request may."""
    cluster = cluster_with(OURS, OURS, OURS)
    leader = cluster.leader()
    follower = cluster.followers()[0]
    leader.process.kill()
    # The client's own patience is several times that.
    answer = follower.call("KV.Put", key=b"a", value=b"1")
    if isinstance(answer, Failure):
        assert answer.code == "UNAVAILABLE" and answer.details.startswith("etcdserver: request timed out"), answer
    leader.kill()
    cluster.leader().put("a", "2")
    assert follower.get("a") == "2"


def test_every_connection_between_members_has_a_tcp_keepalive_of_seconds(cluster_with):
    """Otherwise one that waits for a response, as to a snapshot, would outlast a restart of the peer's machine by hours."""
    ports = tuple(f":{member.peer_port:04X}" for member in cluster_with(OURS, OURS, OURS).members)

    def timers(end):
        """Of the established connections with nothing in flight, in hundredths of a second."""
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return [int(row[5][3:], 16) for row in rows if row[end].endswith(ports) and row[3] == "01" and row[5].startswith("02:")]

    for end in (1, 2):
        wait_until(lambda end=end: len(timers(end)) >= 6, "idle connections")
        assert max(timers(end)) <= 3_000
