"""Crowds of callers that etcd serves: none of them is refused, however their requests or responses add up."""

import signal
import socket
import sys
from collections import Counter
from pathlib import Path

import pytest

from harness import metrics
from harness.api import Client, api
from harness.cluster import GO, OURS
from harness.waiting import halt, wait_until

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Benchmarks"))

from attacks import DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, PUT, RANGE, SETTINGS, WINDOW_UPDATE, frame, head  # noqa: E402

pytestmark = pytest.mark.ours_only

PING = 6


def at_once(client: Client, method: str, requests: list[dict]) -> list:
    kind = getattr(api().messages, api().methods[method].input_type.name)
    return [client.method(method).future(kind(**fields), timeout=300) for fields in requests]


def outcomes(calls: list) -> Counter:
    return Counter(call.details() or call.code().name for call in calls)


def test_large_puts_wait_beside_a_client_that_sends_nothing(member_with):
    """That client is granted half of the memory, so these wait in flow control."""
    member = member_with(None, f"--memory-budget-bytes={256 << 20}").start()
    announcement = b"\0" + (2_000_000).to_bytes(4, "big")
    with socket.create_connection(("127.0.0.1", member.port)) as silent:
        silent.sendall(PREFACE + frame(SETTINGS, 0, 0) + b"".join(
            frame(HEADERS, END_HEADERS, stream, head(PUT)) + frame(DATA, 0, stream, announcement) for stream in range(1, 200, 2)))
        silent.recv(1)
        client = Client(member.endpoint)
        calls = at_once(client, "KV.Put", [{"key": b"k", "value": bytes(size)} for size in (1_000_000, 100_000, 9_000, 1) * 40])
        assert outcomes(calls) == {"OK": 160}
        client.close()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("kind", "size", "connections"), [(GO, 40_000, 1), (OURS, 8_000, 1), (OURS, 40_000, 1), (OURS, 40_000, 100)])
def test_five_thousand_puts_wait_for_a_quorum_in_the_memory_of_a_small_member(cluster_with, kind, size, connections):
    # No write times out meanwhile.
    cluster = cluster_with(kind, kind, election_timeout=10_000, **({"memory_budget_bytes": 256 << 20} if kind == OURS else {}))
    leader, follower = cluster.leader(), cluster.followers()[0]
    clients = [Client(leader.endpoint) for _ in range(connections)]

    def started() -> float:
        return metrics.scrape(f"http://{leader.endpoint}")["grpc_server_started_total"].value(grpc_method="Put")

    halt(follower.process.pid)
    puts = [{"key": b"k", "value": bytes(size)}] * (5000 // connections)
    calls = [call for client in clients for call in at_once(client, "KV.Put", puts)]
    wait_until(lambda: started() == 5000, "all puts to arrive")
    private = leader.status_file("RssAnon") >> 10
    print(f"{private} MiB are private while they wait")
    follower.process.send_signal(signal.SIGCONT)
    assert outcomes(calls) == {"OK": 5000}
    assert kind == GO or private <= 256
    for client in clients:
        client.close()


@pytest.mark.soak
def test_a_herd_of_lists(member_with):
    """Each is sorted, so they come faster than the readers answer them."""
    client = Client(member_with(None).start().endpoint)
    for start in range(0, 1000, 100):
        client.call("KV.Txn", success=[{"request_put": {"key": b"service/%d" % (start + number)}} for number in range(100)])
    request = {"key": b"service/", "range_end": b"service0", "limit": 1, "sort_order": "DESCEND", "sort_target": "VALUE"}
    calls = at_once(client, "KV.Range", [request] * 1500)
    assert outcomes(calls) == {"OK": 1500}
    assert {call.result().count for call in calls} == {1000}
    client.close()


def test_contenders_for_a_lock_beside_history(member_with):
    """A response counts with the pairs that it has, not with the average of a store that is mostly history."""
    client = Client(member_with(None).start().endpoint)
    assert outcomes(at_once(client, "KV.Put", [{"key": b"status", "value": bytes(1_000_000)}] * 30)) == {"OK": 30}
    client.call("KV.Put", key=b"lock/holder")
    owner = {"key": b"lock/", "range_end": b"lock0", "limit": 1, "sort_order": "ASCEND", "sort_target": "CREATE"}
    calls = at_once(client, "KV.Txn", [
        {"success": [{"request_put": {"key": b"lock/%d" % number}}, {"request_range": owner}]} for number in range(300)])
    assert outcomes(calls) == {"OK": 300}
    assert {call.result().responses[1].response_range.kvs[0].key for call in calls} == {b"lock/holder"}
    client.close()


LIST = {"key": b"listed/", "range_end": b"listed0"}
# Each may return a megabyte or more.
READING_WRITES = {
    "a branch": ("KV.Txn", {"success": [{"request_put": {"key": b"k"}}], "failure": [{"request_range": LIST}]}),
    "a list": ("KV.Txn", {"success": [{"request_put": {"key": b"k"}}, {"request_range": LIST}]}),
    "many ranges": ("KV.Txn", {"success": [{"request_put": {"key": b"k"}}, *[{"request_range": LIST}] * 127]}),
    "a previous value": ("KV.Put", {"key": b"listed/0", "prev_kv": True}),
}


@pytest.mark.parametrize("write", READING_WRITES)
def test_no_read_waits_for_the_memory_of_writes_that_wait_for_a_quorum(cluster_with, write):
    # No write times out meanwhile.
    cluster = cluster_with("ours", "ours", election_timeout=10_000)
    leader, follower = cluster.leader(), cluster.followers()[0]
    for number in range(2):
        leader.put(f"listed/{number}", "v" * 1_000_000)
    follower.kill()
    method, request = READING_WRITES[write]
    calls = at_once(leader.client, method, [request] * 600)
    url = f"http://{leader.endpoint}"
    wait_until(lambda: metrics.scrape(url)["etcd_server_proposals_pending"].value() >= 50, "the writes to be proposed")
    assert len(leader.ask("KV.Range", **LIST, serializable=True).kvs) == 2
    assert not any(call.done() for call in calls)
    for call in calls:
        call.cancel()


@pytest.mark.soak
def test_writes_that_all_return_much_wait_for_memory_after_they_are_applied(member_with):
    """Together they return more than the memory for responses, and each shows the store as its write left it."""
    client = Client(member_with(None, f"--memory-budget-bytes={4 << 30}").start().endpoint)
    client.call("KV.Put", key=b"listed/large", value=bytes(900_000))
    write = {"success": [{"request_put": {"key": b"listed/small"}}, {"request_range": LIST}]}
    calls = at_once(client, "KV.Txn", [write] * 1200)
    while calls:
        response = calls.pop(0).result()
        large, small = response.responses[1].response_range.kvs
        assert (len(large.value), small.mod_revision) == (900_000, response.header.revision)
    client.close()


@pytest.mark.soak
@pytest.mark.parametrize(("path", "is_proxied"), [(RANGE, False), (RANGE + b"Stream", False), (RANGE, True)])
def test_reads_at_a_revision_that_wait_for_memory_outlast_its_compaction(member_with, proxy_to, path, is_proxied):
    member = member_with(None, f"--memory-budget-bytes={4 << 30}").start()
    client = Client(member.endpoint)
    endpoint = proxy_to("grpc-proxy", [member.endpoint]).endpoint if is_proxied else member.endpoint
    revision = client.call("KV.Put", key=b"listed/large", value=bytes(600_000)).header.revision
    request = api().messages.RangeRequest(**LIST, revision=revision, serializable=not is_proxied).SerializeToString()
    message, streams = b"\0" + len(request).to_bytes(4, "big") + request, range(1, 1400, 2)
    with socket.create_connection(endpoint.split(":"), timeout=60) as paused, paused.makefile("rb") as frames:
        paused.sendall(PREFACE + frame(SETTINGS, 0, 0) + b"".join(
            frame(HEADERS, END_HEADERS, stream, head(path)) + frame(DATA, END_STREAM, stream, message) for stream in streams))
        paused.sendall(frame(PING, 0, 0, bytes(8)))
        received, ended = Counter(), set()

        def next_frame() -> int:
            header = frames.read(9)
            received[header[5:]] += len(frames.read(int.from_bytes(header[:3], "big"))) * (header[3] == DATA)
            if header[3] == HEADERS and header[4] & END_STREAM:
                ended.add(header[5:])
            return header[3]

        while next_frame() != PING:
            pass
        if path == RANGE:
            url = f"http://{member.endpoint}"
            wait_until(lambda: metrics.scrape(url)["etcd_mvcc_range_total"].value() >= len(streams), "all reads to be prepared")
        else:
            # No metric counts streams. The readers' threads take reads in order, so this one begins after them.
            assert list(client.method("KV.RangeStream")(api().messages.RangeRequest(**LIST)))
        client.call("KV.Compact", revision=client.call("KV.Put", key=b"listed/large").header.revision)
        widest = (1 << 30).to_bytes(4, "big")
        paused.sendall(frame(SETTINGS, 0, 0, b"\0\4" + widest) + frame(WINDOW_UPDATE, 0, 0, widest))
        while len(ended) < len(streams):
            next_frame()
    assert sum(count > 600_000 for count in received.values()) == len(streams)
    client.close()


@pytest.mark.parametrize(("method", "metric"), [("Hash", "hash"), ("HashKV", "hash_rev")])
def test_hashes_whose_callers_have_left_are_not_computed(member_with, method, metric):
    member = member_with(None).start()
    client = Client(member.endpoint)
    puts = [{"key": b"%d" % key, "value": bytes(1_000_000)} for key in range(100)]
    assert outcomes(at_once(client, "KV.Put", puts)) == {"OK": 100}
    calls = at_once(client, f"Maintenance.{method}", [{}] * 500)
    calls[0].result()
    for call in calls:
        call.cancel()
    assert client.call(f"Maintenance.{method}").hash
    assert metrics.scrape(f"http://{member.endpoint}")[f"etcd_mvcc_{metric}_duration_seconds"].count < 250
    client.close()


@pytest.mark.soak
@pytest.mark.parametrize(("streams", "size"), [(1000, 4000), (20_000, 100)])
def test_watchers_that_fall_behind_keep_their_streams_and_harm_nobody(member_with, streams, size):
    """They open no window, so all their events stay with the member."""
    member = member_with(None, f"--memory-budget-bytes={4 << 30}", "--unsafe-no-fsync").start()
    client = Client(member.endpoint)
    create = frame(HEADERS, END_HEADERS, 0, head(b"/etcdserverpb.Watch/Watch")), frame(DATA, 0, 0, b"\0\0\0\0\5\n\3\n\1w")

    def watchers() -> float:
        return metrics.scrape(f"http://{member.endpoint}")["etcd_debugging_mvcc_watcher_total"].value()

    with socket.create_connection(("127.0.0.1", member.port)) as slow:
        slow.sendall(PREFACE + frame(SETTINGS, 0, 0) + b"".join(
            part[:5] + stream.to_bytes(4, "big") + part[9:] for stream in range(1, 2 * streams, 2) for part in create))
        wait_until(lambda: watchers() == streams, "all watchers")
        client.call("KV.Put", key=b"other", value=bytes(20_000))
        for _ in range(400):
            client.call("KV.Put", key=b"w", value=bytes(size))
        assert outcomes(at_once(client, "KV.Range", [{"key": b"other"}] * 10)) == {"OK": 10}
        assert watchers() == streams
    client.close()


@pytest.mark.soak
def test_an_event_with_all_values_of_the_store_holds_up_nobody(member_with):
    client = Client((member := member_with(None, f"--memory-budget-bytes={4 << 30}", "--unsafe-no-fsync").start()).endpoint)
    for start in range(0, 540, 20):
        puts = [{"key": b"w%d" % (start + number), "value": bytes(1 << 20)} for number in range(20)]
        assert outcomes(at_once(client, "KV.Put", puts)) == {"OK": 20}
    client.call("KV.Put", key=b"other", value=bytes(20_000))
    create = api().messages.WatchRequest(create_request={"key": b"w", "range_end": b"x", "prev_kv": True}).SerializeToString()

    def sent(name: str) -> float:
        return metrics.scrape(f"http://{member.endpoint}")[f"etcd_debugging_mvcc_{name}_total"].value()

    with socket.create_connection(("127.0.0.1", member.port)) as slow:
        slow.sendall(PREFACE + frame(SETTINGS, 0, 0) + frame(HEADERS, END_HEADERS, 1, head(b"/etcdserverpb.Watch/Watch"))
                     + frame(DATA, 0, 1, b"\0" + len(create).to_bytes(4, "big") + create))
        wait_until(lambda: sent("watcher") == 1, "the watcher")
        client.call("KV.DeleteRange", key=b"w", range_end=b"x")
        wait_until(lambda: sent("events") == 540, "the event")
        assert outcomes(at_once(client, "KV.Range", [{"key": b"other"}] * 10)) == {"OK": 10}
        assert sent("watcher") == 1
    client.close()
