"""The package's unit allows each system call that a member makes. A refusal would take a feature away, and say nothing."""

import contextlib
import re
import subprocess
import urllib.request

import pytest

from harness import settings
from harness.api import Client
from harness.etcdctl import Session
from harness.waiting import wait_until

pytestmark = pytest.mark.ours_only


def expanded(name: str) -> set[str]:
    if not name.startswith("@"):
        return {name}
    listed = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    return set().union(*map(expanded, re.findall(r"(?m)^ +([@\w-]+)$", listed)))


@pytest.mark.parametrize("refusal", [[], ["-e", "inject=mincore:error=EPERM"]], ids=["the unit", "a filter without mincore"])
def test_a_member_works_within_the_filter(member_with, directory, refusal):
    member = member_with(settings.UNDER_TEST, f"--backup-url=file://{directory}/backup", "--enable-pprof", "--autopilot").start()
    ctl, trace, command = Session(member), directory / "trace", member.command
    for number in range(3):
        assert ctl.quiet("put", f"key/{number}", stdin="v" * 600_000).ok
    member.stop()
    # With -D, the member is the process that the test has started.
    member.command = lambda: ["strace", "-D", "-f", "-s", "0", "-o", str(trace), *refusal, *command()]
    member.start()

    assert ctl.quiet("get", "key/", "--prefix", "--print-value-only").output.count("v") == 3 * 600_000
    assert ctl.quiet("put", "key/0", "new", "--prev-kv").output.count("v") == 600_000
    with contextlib.closing(Client(member.endpoint)) as client, contextlib.closing(client.watch()) as stream:
        stream.created(key=b"key/0", start_revision=3, prev_kv=True)
        assert len(stream.events(1)[0].prev_kv.value) == 600_000
    for words in ("compact 5 --physical", "defrag --command-timeout=60s", "snapshot save backup.db", "endpoint hashkv"):
        assert ctl.quiet(*words.split()).ok, words
    for path in ("metrics", "debug/pprof/profile?seconds=1", "debug/pprof/heap"):
        with urllib.request.urlopen(f"http://{member.endpoint}/{path}", timeout=60) as response:
            assert response.read()
    pid = member.process.pid
    member.stop()
    wait_until(lambda: re.search(rf"(?m)^{pid} +\+\+\+", trace.read_text()), "the end of the trace")

    [names] = re.findall(r"(?m)^SystemCallFilter=(.*)", (settings.REPOSITORY / "deploy/package/etcd.service").read_text())
    made = set(re.findall(r"(?m)^\d+ +(\w+)\(", trace.read_text()))
    assert "mincore" in made
    assert made - set().union(*map(expanded, names.split())) == set()
