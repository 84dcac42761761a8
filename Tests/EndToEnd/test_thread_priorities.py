"""A killed member keeps its ports and file locks until its last thread has run, and on a busy machine one of low priority
waits many seconds for that. So such threads exist only while they have work."""

import contextlib
import os
from pathlib import Path

import pytest

from harness import settings
from harness.auth import READWRITE, UserCalls, set_up
from harness.member import Member
from harness.waiting import wait_until
from test_auth_jwt import flag, make_keys


def threads_of_low_priority(pid: int) -> list[str]:
    found = []
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            thread = int(task.name)
            is_nicer = os.getpriority(os.PRIO_PROCESS, thread) > os.getpriority(os.PRIO_PROCESS, pid)
            if is_nicer or os.sched_getscheduler(thread) != os.sched_getscheduler(pid):
                found.append((task / "comm").read_text().strip())
    return found


@pytest.mark.ours_only
@pytest.mark.parametrize("tokens", ["simple", "jwt"])
def test_no_thread_of_low_priority_outlasts_its_work(directory, tokens):
    flags = flag("ES256", *make_keys(directory, "ES256")) if tokens == "jwt" else ("--bcrypt-cost", "4")
    with contextlib.closing(Member(settings.UNDER_TEST, directory, flags)) as member:
        pid = member.start().process.pid
        assert threads_of_low_priority(pid) == []
        with contextlib.closing(UserCalls(member)) as calls:
            set_up(calls, ("bob", [(READWRITE, "b", "d")]))
            wait_until(lambda: not threads_of_low_priority(pid), "the end of the threads of low priority")
            # New ones take the next logins.
            calls.quiet("root", "Auth.UserAdd", name="ann", password="secret")
            calls.log_in("ann", "secret")
            assert isinstance(calls.tokens["ann"], str)
