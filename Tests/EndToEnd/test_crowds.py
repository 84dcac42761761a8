"""Crowds of callers that etcd serves: none of them is refused, however their requests or responses add up."""

from collections import Counter

import pytest

from harness.api import Client, Failure, api

pytestmark = pytest.mark.ours_only


def at_once(client: Client, method: str, requests: list[dict]) -> list:
    kind = getattr(api().messages, api().methods[method].input_type.name)
    return [client.method(method).future(kind(**fields), timeout=300) for fields in requests]


def outcomes(calls: list) -> Counter:
    return Counter(call.details() or call.code().name for call in calls)


def test_large_puts_on_one_connection(member_with):
    """Together they are more than one connection is granted at a time."""
    client = Client(member_with(None).start().endpoint)
    calls = at_once(client, "KV.Put", [{"key": b"large", "value": bytes(1_000_000)}] * 200)
    assert not isinstance(client.call("KV.Put", key=b"small", timeout=300), Failure)
    assert outcomes(calls) == {"OK": 200}
    client.close()


def test_a_herd_of_lists(member_with):
    client = Client(member_with(None).start().endpoint)
    assert outcomes(at_once(client, "KV.Put", [{"key": b"service/%d" % number} for number in range(300)])) == {"OK": 300}
    calls = at_once(client, "KV.Range", [{"key": b"service/", "range_end": b"service0"}] * 1000)
    assert outcomes(calls) == {"OK": 1000}
    assert {len(call.result().kvs) for call in calls} == {300}
    client.close()


def test_contenders_for_a_lock_beside_history(member_with):
    """A response counts with the pairs that it has, not with the average of a store that is mostly history."""
    client = Client(member_with(None).start().endpoint)
    assert outcomes(at_once(client, "KV.Put", [{"key": b"status", "value": bytes(1_000_000)}] * 30)) == {"OK": 30}
    client.call("KV.Put", key=b"lock/holder")
    owner = {"request_range": {"key": b"lock/", "range_end": b"lock0", "limit": 1, "sort_order": "ASCEND", "sort_target": "CREATE"}}
    calls = at_once(client, "KV.Txn", [{"success": [{"request_put": {"key": b"lock/%d" % number}}, owner]} for number in range(300)])
    assert outcomes(calls) == {"OK": 300}
    assert {call.result().responses[1].response_range.kvs[0].key for call in calls} == {b"lock/holder"}
    client.close()
