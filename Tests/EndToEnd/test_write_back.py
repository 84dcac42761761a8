"""A defragmentation whose `sync_file_range` fails: a sandbox must not prevent it, and a failed write must end it."""

import subprocess

import pytest

from harness import settings
from harness.etcdctl import Session

pytestmark = pytest.mark.ours_only


def test_only_a_call_that_is_not_available_is_replaced(member_with):
    member = member_with(settings.UNDER_TEST).start()
    ctl = Session(member)
    for number in range(4):
        assert ctl.quiet("put", f"key/{number}", stdin="v" * 600_000).ok
    # A write error is reported once; a sandbox refuses every call.
    for injected, succeeds in ("EIO:when=1", False), ("EPERM:when=1", False), ("EPERM", True), ("ENOSYS", True), ("EACCES", True):
        command = [
            "strace", "-f", "-o", "/dev/null", "-e", "trace=sync_file_range", "-e", f"inject=sync_file_range:error={injected}",
            "-p", str(member.process.pid)]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
            try:
                if "attached" not in (said := strace.stderr.readline()):
                    pytest.skip(f"strace cannot attach here: {said}")
                assert ctl.quiet("defrag", "--command-timeout=60s").ok == succeeds, injected
            finally:
                strace.terminate()
        assert not (member.data_dir / "member/snap/db.tmp").exists()
    assert ctl.quiet("get", "key/", "--prefix", "--print-value-only").output.count("v") == 4 * 600_000
