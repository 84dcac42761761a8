"""No client of `etcd grpc-proxy` can fail another's calls, hold them up, or see keys that are not for it."""

import os
import re
import signal
import socket
import subprocess
import threading
from pathlib import Path

import grpc
import pytest

from harness import metrics, settings
from harness.api import Client, Failure, WatchStream, api, in_parallel
from harness.auth import User, UserCalls, set_up
from harness.cluster import OURS
from harness.ports import free_port
from harness.waiting import halt, wait_until

DENIED = Failure("PERMISSION_DENIED", "etcdserver: permission denied")
INVALID_TOKEN = Failure("UNAUTHENTICATED", "etcdserver: invalid auth token")


@pytest.fixture
def member(cluster_with):
    """A member that allows as few streams on a connection as haproxy, and only small requests."""
    options = {"bcrypt-cost": 4, "max-concurrent-streams": 100, "max-request-bytes": 600_000}
    return cluster_with(OURS, **options).members[0]


@pytest.fixture
def proxy(member, proxy_to):
    return proxy_to("grpc-proxy", [member.endpoint])


def started(member, method: str) -> float:
    return metrics.scrape(f"http://{member.endpoint}")["grpc_server_started_total"].value(grpc_method=method)


def sent_bytes(member) -> float:
    return metrics.scrape(f"http://{member.endpoint}")["etcd_network_client_grpc_sent_bytes_total"].value()


def test_what_cannot_be_a_token_is_an_invalid_one(member, proxy):
    bystander = Client(proxy.endpoint)
    watch = bystander.watch()
    watch.created(key=b"k")
    tokens = ("a" * 30_000, "^" * 12_000, "\\" * 4_000, "")
    odd = [User(proxy.endpoint, token, field) for token in tokens for field in ("token", "authorization")]
    # While users are off, members look at no token.
    for client in odd:
        assert client.call("KV.Put", key=b"k").header.revision > 0
    assert len(watch.events(len(odd))) == len(odd) and started(member, "Watch") == 1
    set_up(UserCalls(member))
    for client in odd:
        assert client.call("KV.Put", key=b"k") == INVALID_TOKEN


def test_streams_of_many_tokens_leave_room_for_others(member, proxy):
    client = Client(proxy.endpoint)

    def watch(number: int) -> WatchStream:
        stream = WatchStream(
            lambda requests: client.method("Watch.Watch")(requests, metadata=[("token", f"token.{number}")]),
            api().messages.WatchRequest)
        assert stream.created(key=b"k").created
        return stream

    streams = [watch(number) for number in range(130)]
    assert Client(proxy.endpoint).call("KV.Put", key=b"k", value=b"v").header.revision > 0
    assert [stream.events(1)[0].kv.value for stream in streams] == [b"v"] * len(streams)
    client.close()


def test_calls_that_a_member_does_not_answer_hold_up_nobody_else(cluster_with, proxy_to):
    """etcd lets a call wait until the log has reached the index in its token."""
    member = cluster_with("3.5", **{"max-concurrent-streams": 100, "bcrypt-cost": 4}).members[0]
    proxy = proxy_to("grpc-proxy", [member.endpoint])
    calls = UserCalls(proxy)
    set_up(calls)
    before = started(member, "Range")
    hog = Client(proxy.endpoint)
    request = api().messages.RangeRequest(key=b"k")
    waiting = [hog.method("KV.Range").future(request, metadata=[("token", "abc.999999999")]) for _ in range(700)]
    wait_until(lambda: started(member, "Range") - before >= 700, "the calls to reach the member", 20)
    assert calls.quiet("root", "KV.Put", key=b"k").header.revision > 0
    assert not any(call.done() for call in waiting)
    for call in waiting:
        call.cancel()
    assert hog.call("Auth.Authenticate", name="root", password="root").token
    hog.close()


@pytest.mark.soak
@pytest.mark.parametrize(("calls", "size"), [(2_000, 1), (600, 500_000)])
def test_load_waits_for_a_paused_member(member, proxy, calls, size):
    client = Client(proxy.endpoint)
    first = client.call("KV.Put", key=b"k").header.revision
    halt(member.process.pid)
    request = api().messages.PutRequest(key=b"k", value=bytes(size))
    puts = [client.method("KV.Put").future(request, timeout=120) for _ in range(calls)]
    # The pause is the input.
    assert isinstance(client.call("KV.Range", key=b"other", timeout=6), Failure)
    member.process.send_signal(signal.SIGCONT)
    assert max(put.result().header.revision for put in puts) == first + calls


@pytest.mark.soak
@pytest.mark.parametrize("kind", ("range", "reading txn", "writing txn"))
def test_more_responses_than_fit_at_once_are_all_served(member, proxy, kind):
    client, messages = Client(proxy.endpoint), api().messages
    for number in range(6):
        first = client.call("KV.Put", key=b"big%d" % number, value=bytes(500_000)).header.revision
    read = {"key": b"big", "range_end": b"bih"}
    writes = [{"request_put": {"key": b"k"}}] * (kind == "writing txn")
    method, request = ("KV.Range", messages.RangeRequest(**read)) if kind == "range" else (
        "KV.Txn", messages.TxnRequest(success=[{"request_range": read}, *writes]))
    # What one connection gets of the proxy's default budget. The reads ask for three times as much.
    share = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 32
    count = 250 if writes else min(800, 3 * share // 3_000_000)
    # So that all responses come at once.
    halt(member.process.pid)
    calls = [client.method(method).future(request, timeout=120) for _ in range(count)]
    assert isinstance(client.call("KV.Range", key=b"k", timeout=1), Failure)
    member.process.send_signal(signal.SIGCONT)
    assert all(calls.pop().result().ByteSize() > 3_000_000 for _ in range(count))
    assert client.call("KV.Range", key=b"k").header.revision == first + count * len(writes)
    peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{proxy.process.pid}/status").read_text())[1]) << 10
    assert writes or peak < 2 * share + (50 << 20)


@pytest.mark.parametrize("flag", ("", "--experimental-serializable-ordering", "--experimental-leasing-prefix=owners/"))
def test_a_call_beside_others_reaches_a_member_once(member, proxy_to, flag):
    client = Client(proxy_to("grpc-proxy", [member.endpoint], *flag.split()).endpoint)
    for number in range(7):
        client.call("KV.Put", key=b"k%d" % number, value=bytes(500_000))
    first = client.call("KV.Range", key=b"k").header.revision
    sent, listed = sent_bytes(member), threading.Event()

    def work(is_writer: int) -> int:
        puts = 0
        while is_writer and not listed.is_set():
            puts += 1
            assert client.call("KV.Put", key=b"k", value=b"%d" % puts).header.revision == first + puts
            assert client.call("KV.Range", key=b"k").kvs[0].value == b"%d" % puts
        if not is_writer:
            lists = [client.call("KV.Range", key=b"k", range_end=b"l", serializable=True) for _ in range(20)]
            listed.set()
            assert all(one.count >= 7 for one in lists)
        return puts

    assert max(in_parallel(2, work)) > 0
    assert sent_bytes(member) - sent < 21 * 3_500_000


def test_readers_of_a_leasing_proxy_do_not_starve_a_writer(member, proxy_to):
    reader, writer = (
        Client(proxy_to("grpc-proxy", [member.endpoint], "--experimental-leasing-prefix=owners/").endpoint) for _ in range(2))
    keys, written = [b"k%d" % number for number in range(20)], threading.Event()
    assert [reader.call("KV.Range", key=key).count for key in keys] == [0] * 20

    def work(number: int):
        while number < len(keys):
            is_last = written.is_set()
            count = reader.call("KV.Range", key=keys[number]).count
            if is_last:
                return count == 1
        result = writer.call("KV.Txn", success=[{"request_put": {"key": key}} for key in keys])
        written.set()
        return result.succeeded

    assert all(in_parallel(len(keys) + 1, work))


@pytest.mark.soak
def test_ordered_reads_of_many_callers_all_find_a_member_that_is_ahead(cluster_with, proxy_to):
    endpoints = cluster_with(OURS, OURS, OURS).endpoints()
    client = Client(proxy_to("grpc-proxy", endpoints, "--experimental-serializable-ordering").endpoint)

    def work(_) -> bool:
        return all(
            client.call("KV.Put", key=b"k").header.revision
            <= client.call("KV.Range", key=b"k", serializable=True).header.revision
            for _ in range(50))

    assert all(in_parallel(20, work))


@pytest.mark.parametrize("is_direct", (True, False))
def test_a_compaction_takes_no_events_that_etcd_would_have_buffered(member, proxy, is_direct):
    client = Client((member if is_direct else proxy).endpoint)
    responses = client.method("Watch.Watch")(iter([api().messages.WatchRequest(create_request={"key": b"k"})]), timeout=60)
    assert next(responses).created
    revisions = [member.ask("KV.Put", key=b"k", value=bytes(500_000)).header.revision for _ in range(125)]
    member.ask("KV.Compact", revision=revisions[-1])
    seen = []
    while len(seen) < len(revisions):
        response = next(responses)
        assert not response.canceled
        seen += [event.kv.mod_revision for event in response.events]
    assert seen == revisions


def test_streamed_responses_wait_their_turn(member, proxy):
    client = Client(proxy.endpoint)
    client.call("KV.Put", key=b"k")
    halt(member.process.pid)
    calls = [client.method("Maintenance.Snapshot")(api().messages.SnapshotRequest(), timeout=120) for _ in range(200)]
    assert isinstance(client.call("KV.Range", key=b"k", timeout=1), Failure)
    member.process.send_signal(signal.SIGCONT)
    assert all(list(call)[-1].remaining_bytes == 0 for call in calls)


def test_a_flood_of_renewals_leaves_the_shared_stream(member, proxy):
    stream = Client(proxy.endpoint).stream("Lease.LeaseKeepAlive")
    halt(member.process.pid)
    for lease in range(1, 3_001):
        stream.send(ID=lease)
    assert isinstance(Client(proxy.endpoint).call("KV.Range", key=b"k", timeout=3), Failure)
    member.process.send_signal(signal.SIGCONT)
    assert sorted(stream.next().ID for _ in range(3_000)) == list(range(1, 3_001))
    assert started(member, "LeaseKeepAlive") >= 2


def test_a_call_waits_for_a_member_that_is_down(member, proxy):
    member.kill()
    client = Client(proxy.endpoint)
    assert isinstance(client.call("KV.Range", key=b"k", timeout=1), Failure)
    put = client.method("KV.Put").future(api().messages.PutRequest(key=b"k"), timeout=120)
    assert isinstance(client.call("KV.Range", key=b"k", timeout=4), Failure)
    member.start()
    assert put.result().header.revision > 1


def test_a_watch_is_created_without_a_quorum(cluster_with, proxy_to):
    member, *others = cluster_with(OURS, OURS, OURS).members
    client = Client(proxy_to("grpc-proxy", [member.endpoint]).endpoint)
    for other in others:
        other.kill()
    request = api().messages.WatchRequest(create_request={"key": b"k"})
    assert next(client.method("Watch.Watch")(iter([request]), timeout=20)).created


def test_creations_are_answered_in_order_and_a_refusal_is_for_one_alone(member, proxy):
    bystander = Client(proxy.endpoint).watch()
    bystander.created(key=b"k")
    stream = Client(proxy.endpoint).watch()
    stream.create(key=b"k", watch_id=7)
    stream.create(key=b"x" * 1_400_000)
    stream.create(key=b"k", start_revision=1)
    stream.create(key=b"z", range_end=b"a")
    stream.cancel(7)
    stream.create(key=b"k", watch_id=7, start_revision=1)
    stream.create(key=b"k", watch_id=7)
    answers = [stream.next() for _ in range(7)]
    assert [(one.watch_id, one.created, one.canceled) for one in answers] == [
        (7, True, False), (-1, True, True), (0, True, False), (-1, True, True), (7, False, True),
        (7, True, False), (-1, True, True)]
    assert "too large" in answers[1].cancel_reason and "empty" in answers[3].cancel_reason
    assert "duplicate" in answers[6].cancel_reason
    member.put("k", "v")
    assert bystander.events(1)[0].kv.value == b"v" and started(member, "Watch") == 1


def test_watches_that_come_and_go_keep_their_stream(member, proxy):
    """A member closes a connection on which too many streams are reset."""
    stream = Client(proxy.endpoint).watch()
    for _ in range(50):
        stream.cancel(stream.created(key=b"k").watch_id)
        assert stream.next().canceled
    assert started(member, "Watch") < 25
    wait_until(
        lambda: metrics.scrape(f"http://{member.endpoint}")["etcd_debugging_mvcc_watcher_total"].value() == 0,
        "the last to end", 20)


def test_a_refused_renewal_ends_only_its_own_stream(member, proxy):
    calls = UserCalls(proxy)
    set_up(calls, ("anna", [("READWRITE", "a")]))
    own, foreign = (calls.quiet("root", "Lease.LeaseGrant", TTL=60).ID for _ in range(2))
    calls.quiet("root", "KV.Put", key=b"b", lease=foreign)
    good, bad = (User(proxy.endpoint, calls.tokens["anna"]).stream("Lease.LeaseKeepAlive") for _ in range(2))
    good.send(ID=own)
    assert good.next().TTL == 60
    bad.send(ID=foreign)
    assert bad.next() == DENIED
    good.send(ID=own)
    assert good.next().TTL == 60


def test_a_client_is_asked_to_log_in_again_when_its_watch_cannot_go_on(proxy):
    calls = UserCalls(proxy)
    set_up(calls, ("anna", [("READ", "a")]))
    stream = calls.watch("anna")
    stream.created(key=b"a")
    calls.quiet("root", "KV.Put", key=b"a")
    stream.events(1)
    calls.quiet("root", "Auth.UserChangePassword", name="anna", password="new")
    assert stream.next() == Failure("UNAVAILABLE", INVALID_TOKEN.details)


@pytest.mark.soak
def test_a_slow_reader_that_lost_its_permission_is_told(member, proxy):
    calls = UserCalls(proxy)
    set_up(calls, ("anna", [("READ", "a")]))
    request = api().messages.WatchRequest(create_request={"key": b"a"})
    responses = calls.client("anna").method("Watch.Watch")(iter([request]), timeout=60)
    assert next(responses).created
    for _ in range(650):
        assert calls.quiet("root", "KV.Put", key=b"a", value=bytes(500_000)).header.revision > 0
    calls.quiet("root", "Auth.RoleRevokePermission", role="role-anna", key=b"a")
    with pytest.raises(grpc.RpcError) as end:
        list(responses)
    assert (end.value.code().name, end.value.details()) == ("UNAVAILABLE", DENIED.details)
    assert DENIED.details in calls.watch("anna").created(key=b"a").cancel_reason


def test_nothing_is_answered_from_memory_once_users_are_on(member, proxy_to):
    flags = ("--experimental-leasing-prefix=leases/",)
    through, beside = (proxy_to("grpc-proxy", [member.endpoint], *flags) for _ in range(2))
    clients = {one: Client(one.endpoint) for one in (through, beside)}
    member.put("k", "0")

    def read(proxy) -> list:
        cached, owned = {"range_end": b"k0", "serializable": True}, {}
        answers = [clients[proxy].call("KV.Range", key=b"k", **kind) for kind in (cached, owned)]
        return [one.details if isinstance(one, Failure) else one.kvs[0].value for one in answers]

    assert read(through) == [b"0"] * 2
    # A token is no way past those who possess a key.
    User(beside.endpoint, "any.1").call("KV.Put", key=b"k", value=b"secret")
    assert read(through)[1] == b"secret"
    for one in clients:
        wait_until(
            lambda: read(one) == [b"secret"] * 2
            and metrics.parse(one.get("/proxy/metrics")[1])["etcd_grpc_proxy_cache_hits_total"].value() > 0,
            "the cache to answer", 20)
    calls = UserCalls(through)
    set_up(calls)
    refused = ["etcdserver: user name is empty"] * 2
    assert read(through) == refused
    assert User(beside.endpoint, calls.tokens["root"]).call("KV.Put", key=b"other").header.revision > 0
    wait_until(lambda: read(beside) == refused, "the other proxy to notice", 20)
    assert [status for status, _ in in_parallel(4, lambda _: beside.get("/proxy/health"))] == [200] * 4


def test_nothing_outside_a_namespace_is_shown_or_changed(member, proxy_to):
    client = Client(proxy_to("grpc-proxy", [member.endpoint], "--namespace=/a/").endpoint)
    own, mixed = (client.call("Lease.LeaseGrant", TTL=60).ID for _ in range(2))
    client.call("KV.Put", key=b"own", lease=own)
    client.call("KV.Put", key=b"mixed", lease=mixed)
    for key in (b"/", b"/b/secret"):
        member.ask("KV.Put", key=key, value=b"v", lease=mixed)
    assert client.call("Lease.LeaseTimeToLive", ID=mixed, keys=True).keys == [b"mixed"]
    assert client.call("Lease.LeaseRevoke", ID=mixed) == DENIED and member.get("/b/secret") == "v"
    assert client.call("Lease.LeaseRevoke", ID=own).header.revision > 0 and member.get("/a/own") is None
    assert client.call("Lease.LeaseRevoke", ID=own).code == "NOT_FOUND"
    maintenance = {name for name in api().methods if name.startswith("Maintenance.")}
    assert {name for name in maintenance if client.call(name) == DENIED} == {
        "Maintenance.Snapshot", "Maintenance.Hash", "Maintenance.HashKV"}


def test_the_log_says_when_no_member_answers_and_when_one_does_again(member, proxy):
    client = Client(proxy.endpoint)
    client.watch().created(key=b"k")
    wait_until(lambda: started(member, "Watch") == 1, "the watch to reach the member", 20)
    member.kill()
    lines = wait_until(lambda: [line for line in proxy.log().splitlines() if "no member responds" in line], "a warning", 20)
    assert member.endpoint in lines[0] and "refused" in lines[0]
    member.start()
    wait_until(lambda: "a member responds again" in proxy.log(), "the good news", 30)
    assert proxy.log().count("no member responds") == 1


@pytest.mark.parametrize("kind", ("grpc-proxy", "gateway"))
@pytest.mark.parametrize("host", ("0.0.0.0", "", "[::]"))
def test_all_addresses_are_those_of_both_families(directory, kind, host):
    """In a network namespace, which has no address but loopback."""
    inside = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if not socket.has_ipv6 or subprocess.run([*inside, "ip", "route", "get", "::1"], capture_output=True, check=False).returncode:
        pytest.skip("no network namespace with IPv6")
    port = free_port()
    script = f"""
        "$0" {kind} start --listen-addr='{host}:{port}' & trap 'kill $!' EXIT
        until (: </dev/tcp/127.0.0.1/{port}) 2>/dev/null; do kill -0 $! || exit; sleep 0.02; done
        : </dev/tcp/::1/{port}
    """
    done = subprocess.run(
        [*inside, "bash", "-c", script, settings.UNDER_TEST], capture_output=True, timeout=30, cwd=directory, check=False)
    assert done.returncode == 0, done.stderr
