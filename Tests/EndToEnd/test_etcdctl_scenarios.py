"""What people do with etcdctl, as sessions that a reader can type. Ours against a member of each kind of server."""

import re

import pytest

from harness import settings
from harness.etcdctl import Session
from harness.waiting import wait_until

SERVERS = {"3.4": settings.GENUINE, "3.5": settings.GENUINE_SERVERS["3.5"], "ours": settings.UNDER_TEST}

# A command, then what it prints. LEASE is the lease that the session got last.
SESSIONS = {
    "ranges, prefixes and limits": """
        $ put /test/foo1 one
        OK
        $ put /test/foo2 two
        OK
        $ put /test/foo3 three
        OK
        $ get /test/foo1 /test/foo3
        /test/foo1
        one
        /test/foo2
        two
        $ get --prefix /test/foo --print-value-only
        one
        two
        three
        $ get --prefix --limit=2 /test/foo --print-value-only
        one
        two
    """,
    "forms of a value": """
        $ put foo bar
        OK
        $ get foo
        foo
        bar
        $ get foo --hex
        \\x66\\x6f\\x6f
        \\x62\\x61\\x72
        $ get foo --print-value-only
        bar
        $ get missing
    """,
    "directories by their names": """
        $ put /home a
        OK
        $ put /home/anna b
        OK
        $ put /home/ben c
        OK
        $ put /other d
        OK
        $ get /home/ --prefix
        /home/anna
        b
        /home/ben
        c
        $ get /home --prefix --keys-only
        /home

        /home/anna

        /home/ben

    """,
    "from a key on": """
        $ put a 123
        OK
        $ put b 456
        OK
        $ put c 789
        OK
        $ get --from-key b
        b
        456
        c
        789
    """,
    "deletions": """
        $ put foo bar
        OK
        $ put foo1 bar1
        OK
        $ put foo2 bar2
        OK
        $ put zoo val
        OK
        $ put a 1
        OK
        $ del foo
        1
        $ del foo1 foo9 --range
        2
        $ del --prev-kv zoo
        1
        zoo
        val
        $ put zoo1 val1
        OK
        $ put zoo2 val2
        OK
        $ del --prefix zoo
        2
        $ del --from-key a
        1
    """,
    "earlier revisions": """
        $ put foo bar
        OK
        $ put foo1 bar1
        OK
        $ put foo bar_new
        OK
        $ put foo1 bar1_new
        OK
        $ get foo --rev=2
        foo
        bar
        $ get --prefix foo --rev=4
        foo
        bar_new
        foo1
        bar1
        $ get --prefix foo --rev=1
        $ compact 5
        compacted revision 5
        $ get --rev=4 foo
        Error: etcdserver: mvcc: required revision has been compacted
        [1]
    """,
    "leases": """
        $ lease grant 100
        lease LEASE granted with TTL(100s)
        $ put --lease=LEASE foo10 bar
        OK
        $ lease timetolive LEASE --keys
        lease LEASE granted with TTL(100s), remaining(Ns), attached keys([foo10])
        $ lease keep-alive --once LEASE
        lease LEASE keepalived with TTL(100)
        $ lease revoke LEASE
        lease LEASE revoked
        $ get foo10
        $ lease timetolive LEASE
        lease LEASE already expired
        $ put --lease=LEASE foo10 bar
        Error: etcdserver: requested lease not found
        [1]
    """,
    "health": """
        $ endpoint health
        ENDPOINT is healthy: successfully committed proposal: took = T
        $ member list
        8e9e05c52164694d, started, default, http://localhost:2380, http://localhost:2379, false
    """,
}


@pytest.fixture(params=SERVERS)
def ctl(request, member_with):
    member = member_with(SERVERS[request.param], name=request.param).start()
    member.etcdctl = settings.ETCDCTL_UNDER_TEST
    session = Session(member)
    yield session
    session.close()


def test_sessions(ctl):
    """All of them one after the other, each with an empty store of its own revisions."""
    for title, text in SESSIONS.items():
        before = int(re.search(r'"revision":(\d+)', ctl.quiet("get", "x", "-w", "json").output)[1]) - 1
        lines = re.sub(r"^ {8}", "", text, flags=re.M).strip("\n ").split("\n")
        for step in re.split(r"^\$ ", "\n".join(lines), flags=re.M)[1:]:
            command, _, expected = step.partition("\n")
            # Revisions count from the beginning of the session.
            words = [re.sub(r"^(--rev=|)(\d+)$", lambda found: f"{found[1]}{int(found[2]) + before}", word)
                     if "rev" in word or command.startswith("compact") else word for word in command.split()]
            if ctl.leases:
                words = [word.replace("LEASE", f"{ctl.leases[-1]:x}") for word in words]
            done = ctl(*words)
            printed = done.output + done.errors + (f"[{done.code}]\n" if done.code else "")
            for lease in ctl.leases:
                printed = printed.replace(f"{lease:016x}", "LEASE")
            printed = re.sub(r"remaining\(\d+s\)", "remaining(Ns)", printed).replace(ctl.member.endpoint, "ENDPOINT")
            printed = re.sub(r"took = \S+", "took = T", printed)
            printed = re.sub(r"revision (\d+)$", lambda found: f"revision {int(found[1]) - before}", printed, flags=re.M)
            assert printed.rstrip("\n") == expected.rstrip("\n"), f"{title}: {command}"
        ctl.quiet("del", "", "--prefix")


def test_watching(ctl):
    """Live events, ranges, several keys on one stream, history with what was before."""
    one = ctl.start("watch", "foo", "--hex")
    some = ctl.start("watch", "foo", "foo9")
    several = ctl.start("watch", "-i").send("watch foo").send("watch zoo")
    # The watches are there when they can see a key that is written again and again.
    while not (one.lines and some.lines and len(several.lines) >= 3):
        ctl.quiet("put", "foo", "bar")
    assert one.wait_lines(3).lines[:3] == ["PUT", r"\x66\x6f\x6f", r"\x62\x61\x72"]
    assert some.wait_lines(3).lines[:3] == ["PUT", "foo", "bar"]
    ctl.quiet("put", "zoo", "val")
    wait_until(lambda: several.lines[-3:] == ["PUT", "zoo", "val"], "the event of the second watch")
    for running in (one, some, several):
        running.stop()
    first = int(re.search(r'"revision":(\d+)', ctl.quiet("put", "k", "old", "-w", "json").output)[1])
    ctl.quiet("put", "k", "new")
    assert ctl.start("watch", "k", f"--rev={first}").wait_lines(6).stop().output.split("\n") == [
        "PUT", "k", "old", "PUT", "k", "new"]
    assert ctl.start("watch", "k", f"--rev={first + 1}", "--prev-kv").wait_lines(5).stop().output.split("\n") == [
        "PUT", "k", "old", "k", "new"]


def test_a_registry_with_leases(ctl):
    """A service's key stays while its lease is renewed. Who watches sees it go soon after that ends."""
    watch = ctl.start("watch", "/dc/", "--prefix")
    lease = ctl.grant(2)
    renewal = ctl.start("lease", "keep-alive", lease).wait_lines(1)
    while not watch.lines:
        ctl.quiet("put", "/dc/service", "address", f"--lease={lease}")
    # Longer than the lease lasts by itself.
    renewal.wait_lines(5)
    assert ctl.quiet("get", "/dc/service").output == "/dc/service\naddress\n"
    renewal.stop()
    while "DELETE" not in watch.lines:
        watch.wait_lines(len(watch.lines) + 1)
    assert ctl.quiet("lease", "timetolive", lease).output == f"lease {int(lease, 16):016x} already expired\n"
