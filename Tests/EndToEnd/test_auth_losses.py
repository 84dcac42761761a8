"""What becomes of long calls when what they rest on is taken away. Genuine etcd lets them go on."""

import json
from contextlib import closing

import grpc
import pytest

from harness.api import Failure, api
from harness.auth import READ, READWRITE, UserCalls, permission, set_up
from harness.gateway import Gateway
from test_auth_jwt import OLD, flag, make_keys

pytestmark = pytest.mark.ours_only

DENIED = Failure("PERMISSION_DENIED", "etcdserver: permission denied")
NOBODY = Failure("INVALID_ARGUMENT", "etcdserver: user name is empty")
UNKNOWN = Failure("UNAUTHENTICATED", "etcdserver: invalid auth token")
CHEAP = ("--bcrypt-cost", "4")

LOSSES = {
    "a permission": ("Auth.RoleRevokePermission", {"role": "role-bob", "key": b"b", "range_end": b"d"}, DENIED),
    "a role": ("Auth.UserRevokeRole", {"name": "bob", "role": "role-bob"}, DENIED),
    "a role that is no more": ("Auth.RoleDelete", {"role": "role-bob"}, DENIED),
    "the password": ("Auth.UserChangePassword", {"name": "bob", "password": "new"}, UNKNOWN),
    "the user": ("Auth.UserDelete", {"name": "bob"}, UNKNOWN),
}


def test_watches_end_with_what_they_rest_on(member_with):
    """The stream ends with the reason, which is what etcd's own client passes on; others go on."""
    member = member_with(None, *CHEAP).start()
    early = UserCalls(member)
    nobody = early.watch(None)
    assert nobody.created(key=b"b").created
    calls = UserCalls(member)
    set_up(calls, ("ann", [(READ, "b", "d")]))
    # While nobody's permissions were checked, nobody needed any.
    assert nobody.next() == NOBODY
    other = calls.watch("ann")
    assert not other.created(key=b"b").canceled
    for number, (loss, (method, fields, reason)) in enumerate(LOSSES.items()):
        calls.quiet("root", "Auth.UserDelete", name="bob")
        calls.quiet("root", "Auth.RoleDelete", role="role-bob")
        calls("root", "Auth.UserAdd", name="bob", password="bob")
        calls("root", "Auth.RoleAdd", name="role-bob")
        calls("root", "Auth.RoleGrantPermission", name="role-bob", perm=permission(READ, "b", "d"))
        calls("root", "Auth.UserGrantRole", user="bob", role="role-bob")
        calls.log_in("bob", "bob")
        watch = calls.watch("bob")
        assert not watch.created(key=b"b", range_end=b"d").canceled
        # What does not concern bob leaves its watch alone.
        calls("root", "Auth.RoleAdd", name=f"other{number}")
        calls("root", "KV.Put", key=b"b", value=loss.encode())
        assert [event.kv.value for event in watch.events(1)] == [loss.encode()]
        assert not isinstance(calls("root", method, **fields), Failure)
        calls("root", "KV.Put", key=b"c", value=b"secret")
        assert watch.next() == reason, loss
        assert [event.kv.value for event in other.events(1)] == [loss.encode()]
    early.close()
    calls.close()


def test_one_of_several_watches_is_cancelled_with_the_reason(member_with):
    member = member_with(None, *CHEAP).start()
    calls = UserCalls(member)
    set_up(calls, ("bob", [(READ, "b"), (READ, "c")]))
    watch = calls.watch("bob")
    ids = [watch.created(key=key).watch_id for key in (b"b", b"c")]
    calls("root", "Auth.RoleRevokePermission", role="role-bob", key=b"b")
    for key in (b"b", b"c"):
        calls("root", "KV.Put", key=key)
    answer = watch.next()
    assert (answer.watch_id, answer.canceled, answer.created) == (ids[0], True, False)
    assert answer.cancel_reason == "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert [event.kv.key for event in watch.events(1)] == [b"c"]
    calls.close()


@pytest.mark.parametrize("loss", [None, *LOSSES])
def test_a_long_read_ends_only_with_what_it_rests_on(member_with, loss):
    with closing(UserCalls(member_with(None, *CHEAP).start())) as calls:
        set_up(calls, ("bob", [(READ, "b", "d")]))
        for number in range(48):
            calls.quiet("root", "KV.Put", key=b"b%d" % number, value=bytes(1_000_000))
        chunks = calls.client("bob").method("KV.RangeStream")(api().messages.RangeRequest(key=b"b", range_end=b"d"))
        next(chunks)
        if loss is None:
            calls("root", "Auth.RoleAdd", name="unrelated")
            assert list(chunks)[-1].range_response.count == 48
        else:
            calls("root", LOSSES[loss][0], **LOSSES[loss][1])
            with pytest.raises(grpc.RpcError, match=OLD.details):
                list(chunks)


@pytest.mark.soak
def test_a_long_read_without_a_user_ends_when_auth_is_enabled(member_with):
    with closing(UserCalls(member_with(None, *CHEAP).start())) as calls:
        for number in range(48):
            calls.quiet(None, "KV.Put", key=b"b%d" % number, value=bytes(1_000_000))
        chunks = calls.client(None).method("KV.RangeStream")(api().messages.RangeRequest(key=b"b", range_end=b"d"))
        next(chunks)
        set_up(calls)
        with pytest.raises(grpc.RpcError, match=OLD.details):
            list(chunks)


@pytest.mark.soak
def test_snapshots_and_renewals_end(member_with):
    member = member_with(None, *CHEAP).start()
    calls = UserCalls(member)
    set_up(calls, ("admin", []))
    calls("root", "Auth.UserGrantRole", user="admin", role="root")
    for number in range(24):
        calls("root", "KV.Put", key=str(number).encode(), value=bytes([number]) * 1_000_000)
    admin = calls.client("admin")
    pieces = admin.method("Maintenance.Snapshot")(api().messages.SnapshotRequest())
    next(pieces)
    renewals = admin.stream("Lease.LeaseKeepAlive")
    lease = calls("root", "Lease.LeaseGrant", TTL=600).ID
    renewals.send(ID=lease)
    assert renewals.next().TTL == 600
    calls("root", "Auth.UserChangePassword", name="admin", password="new")
    with pytest.raises(Exception) as ended:
        list(pieces)
    assert Failure(ended.value.code().name, ended.value.details()) == UNKNOWN
    renewals.send(ID=lease)
    assert renewals.next() == UNKNOWN
    renewals.close()
    calls.close()


def test_signed_tokens_end_with_the_password(member_with, directory):
    """Nothing can take such a token back, so what it says of the time counts."""
    member = member_with(None, *flag("ES256", *make_keys(directory, "ES256"))).start()
    calls = UserCalls(member)
    set_up(calls, ("bob", [(READWRITE, "b", "d")]))
    assert not isinstance(calls("root", "Auth.RoleAdd", name="one"), Failure)
    assert not isinstance(calls("root", "Auth.RoleAdd", name="two"), Failure), "another revision does not end root's rights"
    assert not isinstance(calls("root", "Auth.UserChangePassword", name="root", password="new"), Failure)
    requests = {"Auth.RoleAdd": {"name": "three"}, "Auth.UserList": {}, "Maintenance.HashKV": {}, "KV.Put": {"key": b"b"}}
    for name, fields in requests.items():
        assert calls("root", name, **fields) == OLD, name
    calls.log_in("root", "new")
    assert not isinstance(calls("root", "Auth.RoleAdd", name="three"), Failure)
    calls.close()


def test_the_level_of_the_log_is_roots(member_with):
    member = member_with(None, *CHEAP).start()

    def ask(**headers):
        return Gateway(member).ask("PUT", "/config/local/log", '{"Level": "INFO"}', **headers)

    assert ask() == (204, "")
    calls = UserCalls(member)
    set_up(calls, ("bob", []))
    for token, status, message in (
        (None, 401, NOBODY.details), ("x.1", 401, UNKNOWN.details), (calls.tokens["bob"], 403, DENIED.details),
    ):
        answer = ask(**({} if token is None else {"Authorization": token}))
        assert (answer[0], json.loads(answer[1])["message"]) == (status, message)
    assert ask(Authorization=calls.tokens["root"]) == (204, "")
    calls.close()
