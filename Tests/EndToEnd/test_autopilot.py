"""The autopilot on real members, and writes that were with a lost leader. Benchmarks/autopilot is the first at full size."""

import json
import os
import signal
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import metrics
from harness.api import Failure, api
from harness.cluster import GO, OURS, OWN_PROTOCOL
from harness.waiting import halt, wait_until

pytestmark = pytest.mark.ours_only

NO_SPACE = Failure("RESOURCE_EXHAUSTED", "etcdserver: mvcc: database space exceeded")
LEADER_FAILURE = Failure("UNAVAILABLE", "etcdserver: request timed out, possibly due to previous leader failure")
QUOTA = 4 << 20
VALUE = b"v" * 32_000


def metric(member, name, **labels):
    found = metrics.scrape(f"http://{member.endpoint}").get(name)
    return found.value(**labels) if found else 0


def actions(member, action):
    return metric(member, "swift_etcd_autopilot_actions_total", action=action)


def overwrite(members, quotas):
    """The failures among so many quotas of puts."""
    def put(number):
        return members[number % len(members)].call("KV.Put", key=b"key/%d" % (number % 8), value=VALUE)

    with ThreadPoolExecutor(6) as pool:
        return [answer for answer in pool.map(put, range(quotas * QUOTA // len(VALUE))) if isinstance(answer, Failure)]


@pytest.mark.soak
def test_overwrites_are_never_refused_and_a_full_cluster_recovers(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS, autopilot=True, quota_backend_bytes=QUOTA)
    counted = 'swift_etcd_autopilot_actions_total{action="disarm"} 0'
    assert counted in urllib.request.urlopen(f"http://{cluster.members[0].endpoint}/metrics").read().decode()
    assert overwrite(cluster.members, 5) == []
    leader = cluster.leader()
    number = 0
    while (answer := leader.call("KV.Put", key=b"fill/%d" % number, value=VALUE)) != NO_SPACE:
        assert not isinstance(answer, Failure)
        number += 1
    leader.ask("KV.DeleteRange", key=b"fill/", range_end=b"fill0")
    wait_until(lambda: not isinstance(leader.call("KV.Put", key=b"again"), Failure), "writes work again")
    assert all(actions(member, "defragment") > 0 for member in cluster.members)
    assert sum(actions(member, "disarm") for member in cluster.members) > 0
    assert any("every member has room again" in member.log() for member in cluster.members)
    for name in ("swift_etcd_autopilot_defragmentation_failures_total", "swift_etcd_autopilot_blocked"):
        wait_until(lambda name=name: metric(leader, name) == 0, f"{name} is 0")
    cluster.assert_equal_hashes()


@pytest.mark.soak
def test_a_member_that_catches_up_stays_below_its_quota(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS, autopilot=True, quota_backend_bytes=4 * QUOTA)
    leader, (late, other) = cluster.leader(), cluster.followers()
    halt(late.process.pid)
    assert overwrite([leader, other], 12) == []
    os.kill(late.process.pid, signal.SIGCONT)
    assert overwrite([leader, other], 4) == []
    cluster.wait_applied(leader.put("last").header.revision)
    assert not any("alarm raised" in member.log() for member in cluster.members)


@pytest.mark.soak
def test_an_upstream_member_follows_the_compactions_with_auth_enabled(cluster_with):
    cluster = cluster_with(OURS, OURS, GO, quota_backend_bytes=4 * QUOTA)
    for member in cluster.of_kind(OURS):
        member.options |= {"autopilot": True, "quota-backend-bytes": QUOTA}
        cluster.exchange(member, OURS)
    leader = cluster.members[0]
    cluster.move_leader(leader)
    leader.ask("Auth.UserAdd", name="root", password="secret")
    leader.ask("Auth.RoleAdd", name="root")
    leader.ask("Auth.UserGrantRole", user="root", role="root")
    leader.ask("Auth.AuthEnable")
    token = (("token", leader.ask("Auth.Authenticate", name="root", password="secret").token),)
    for _ in range(2 * QUOTA // len(VALUE)):
        leader.client.method("KV.Put")(api().messages.PutRequest(key=b"key", value=VALUE), metadata=token)
    assert actions(leader, "compact") > 0
    wait_until(lambda: metric(cluster.members[2], "etcd_debugging_mvcc_compact_revision") > 0, "upstream etcd compacts")


def test_the_retention_wins_over_the_quota(cluster_with):
    [member] = cluster_with(OURS, autopilot=True, autopilot_retention="1h", quota_backend_bytes=QUOTA).members
    # The quota counts the file, which grows only at the backend's commits: a few quotas fit between two of them.
    failures = wait_until(lambda: overwrite([member], 1), "a write to be refused", 20)
    assert set(map(str, failures)) == {str(NO_SPACE)}
    assert member.ask("KV.Range", key=b"key/", range_end=b"key0", revision=2).count == 1


def age_of(member, revision):
    """How many seconds ago the store had `revision`, by what the member tells a leader."""
    query = {"clusterID": member.ask("Maintenance.Status").header.cluster_id, "record": {"ages": [], "retentions": []}}
    with urllib.request.urlopen(f"{member.peer_url}{OWN_PROTOCOL}/condition", json.dumps(query).encode()) as response:
        ages = json.load(response)["record"]["ages"]
    return max((age["milliseconds"] / 1000 for age in ages if age["revision"] >= revision), default=0)


@pytest.mark.parametrize("event", ["restart", "new member"])
def test_the_age_of_a_revision_outlasts_the_process_that_saw_it(cluster_with, event):
    cluster = cluster_with(OURS, autopilot=True, autopilot_retention="1h", strict_reconfig_check=False)
    [member] = cluster.members
    written = time.monotonic()
    revision = member.put("key").header.revision
    wait_until(lambda: age_of(member, revision) > 5, "the revision is five seconds old")
    started = time.monotonic()
    if event == "restart":
        member.stop()
        started = time.monotonic()
        member.start()
    else:
        member = cluster.add(OURS)
    wait_until(lambda: age_of(member, revision) > time.monotonic() - started, "it knows an age from before its start")
    assert age_of(member, revision) < time.monotonic() - written + 0.01


@pytest.mark.soak
def test_a_learner_that_asks_is_promoted_and_raises_the_tolerance(cluster_with):
    cluster = cluster_with(OURS, OURS, autopilot=True, strict_reconfig_check=False)
    leader = cluster.leader()
    assert metric(leader, "swift_etcd_failure_tolerance") == 0
    cluster.options["autopilot-promote"] = True
    cluster.add(OURS, learner=True)
    wait_until(lambda: metric(leader, "swift_etcd_failure_tolerance") == 1, "a third member votes")
    assert not any(member.isLearner for member in cluster.listed())


def test_the_peer_route_refuses_what_is_not_from_its_cluster(cluster_with):
    [member] = cluster_with(OURS).members

    def post(body):
        try:
            with urllib.request.urlopen(f"{member.peer_url}{OWN_PROTOCOL}/condition", body.encode()) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            return error.code

    cluster_id = member.ask("Maintenance.Status").header.cluster_id
    assert [post(body) for body in ("", "[" * 5000, '{"clusterID": -1}', '{"clusterID": 1}')] == [400, 400, 400, 412]
    # Without the flag, not even the right ticket starts a defragmentation.
    ticket = post(json.dumps({"clusterID": cluster_id}))["ticket"]
    answer = post(json.dumps({"clusterID": cluster_id, "defragment": ticket}))
    assert (answer["isEnabled"], answer["defragmentation"]) == (False, 0)


def test_a_failover_ends_the_wait_of_every_kind_of_request(cluster_with):
    cluster = cluster_with(OURS, OURS, OURS)
    leader, follower = cluster.leader(), cluster.followers()[0]
    wait_until(lambda: metric(follower, "swift_etcd_failure_tolerance") == 1, "the follower to reach both others")
    requests = {
        "KV.Put": {"key": b"key"}, "Lease.LeaseGrant": {"TTL": 60}, "Auth.RoleAdd": {"name": "role"},
        "Cluster.MemberUpdate": {"ID": follower.id, "peerURLs": [follower.peer_url]}, "Cluster.MemberPromote": {"ID": 1},
    }
    halt(leader.process.pid)
    with ThreadPoolExecutor(len(requests)) as pool:
        calls = pool.map(lambda name: follower.call(name, **requests[name]), requests)
        wait_until(lambda: metric(follower, "etcd_server_proposals_pending") > 0, "a write to be forwarded", interval=0.01)
        leader.kill()
        answers = list(calls)
    # On a slow machine a request may come after the election, and get its result.
    assert LEADER_FAILURE in answers
    assert [one for one in answers if one != LEADER_FAILURE and "timed out" in str(one)] == []
    wait_until(lambda: metric(follower, "swift_etcd_failure_tolerance") == 0, "no further member may fail")
