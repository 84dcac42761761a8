"""CI's own verdict (Scripts/stages), on made-up results: only a marked timeout of another program gets a second run."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from harness import second_run, settings
from harness.api import Calls, Failure
from harness.cluster import GO, OURS, Cluster
from harness.member import Member
from harness.pair import Pair, assert_equal_transcripts
from harness.second_run import ForeignTimeout

# Each made-up test fails in its first run only, so that any second run makes it pass.
PRELUDE = """
import os, pathlib, pytest
from harness.second_run import ForeignTimeout

def first(name):
    with open(pathlib.Path(__file__).with_name("runs"), "a+") as runs:
        runs.seek(0)
        is_first = name not in runs.read().split()
        runs.write(name + " ")
    return is_first

def test_good():
    first("good")
"""
LATE = """
def test_late():
    if first("late"): raise ForeignTimeout("genuine etcd does not start")
"""
FINAL = {
    "a failed check": "def test_x(): assert not first('x')",
    "an unmarked timeout": "def test_x():\n    if first('x'): raise TimeoutError('ForeignTimeout: genuine etcd')",
    "a timeout that covers a failed check": """
        def test_x():
            if first('x'):
                try: assert False
                finally: raise ForeignTimeout()""",
    "a failed teardown after a timeout": """
        @pytest.fixture
        def checked():
            yield
            assert not first('teardown')
        def test_x(checked):
            if first('x'): raise ForeignTimeout()""",
    "a process that dies": "def test_x():\n    if first('x'): os._exit(1)",
    "too many timeouts": f"""
        @pytest.mark.parametrize('n', range({second_run.MOST}))
        def test_x(n):
            if first(str(n)): raise ForeignTimeout()""",
}


def stages(folder: Path, commands: str) -> tuple[int, list[str]]:
    script = f'set -euo pipefail; logs=logs python="{sys.executable}"; . "{settings.REPOSITORY}/Scripts/stages"; {commands}'
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST_")}
    environment["ALLOWED_SKIPS"] = str(settings.REPOSITORY / "Tests/allowed-skips.txt")
    done = subprocess.run(
        ["bash", "-c", script], cwd=folder, env=environment,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return done.returncode, done.stdout.splitlines()


def suite(folder: Path, tests: str, options: str = "") -> tuple[int, list[str], list[str]]:
    """The exit code, the output and the tests that ran, of a suite as Scripts/test runs it."""
    made = folder / "made"
    made.mkdir()
    (made / "pytest.ini").write_text("[pytest]\n")
    (made / "test_made.py").write_text(PRELUDE + tests)
    code, output = stages(folder, f"code=0; stage made suite made {options} made || code=$?; conclude made $code")
    return code, output, sorted((made / "runs").read_text().split())


def test_a_marked_timeout_runs_again_and_nothing_else_does(tmp_path):
    grouped = """
@pytest.fixture
def started():
    if first("start"): raise ForeignTimeout()

@pytest.mark.xdist_group("some group")
@pytest.mark.parametrize("name", ["a @b"])
def test_grouped(started, name):
    pass
"""
    code, output, runs = suite(tmp_path, LATE + grouped, "-n 1 --dist loadgroup")
    assert (code, output[-1]) == (0, "tests: 3 passed, 0 failed, 0 skipped"), output
    assert runs == ["good", "late", "late", "start", "start"]
    assert sum(line.startswith("==== passed after a timeout") for line in output) == 2


def test_there_is_no_third_run(tmp_path):
    code, output, runs = suite(tmp_path, "def test_x():\n    first('x')\n    raise ForeignTimeout()")
    assert (code, output[-1], runs) == (1, "tests: 1 passed, 1 failed, 0 skipped", ["good", "x", "x"])


@pytest.mark.parametrize("what", FINAL)
def test_any_other_failure_is_final_for_the_whole_run(tmp_path, what):
    code, output, runs = suite(tmp_path, LATE + textwrap.dedent(FINAL[what]))
    assert code == 1 and " 0 failed" not in output[-1], output
    assert runs.count("late") == 1


def test_a_client_of_others_is_known_by_the_class_of_its_timeout(tmp_path):
    tests = "class Slow(Exception): pass\ndef test_x():\n    if first('x'): raise Slow()"
    assert suite(tmp_path, tests, "--foreign-timeout=Slow")[0] == 0


@pytest.mark.parametrize(("reason", "failed"), [("there is no genuine 3.7", 0), ("needs root", 1)])
def test_a_skip_fails_unless_its_reason_is_listed(tmp_path, reason, failed):
    code, output, _ = suite(tmp_path, f"def test_x(): pytest.skip({reason!r})", "-ra")
    assert (code, output[-1]) == (failed, f"tests: 1 passed, {failed} failed, 1 skipped"), output


REPORT = """<testsuites>
  <testsuite name="TestResults" errors="0" tests="2" failures="1" skipped="0" time="1">
    <testcase classname="Made.Tests" name="good()" time="1" />
    <testcase classname="Made.Tests" name="bad()" time="1" >
      <failure message="lost" />
    </testcase>
  </testsuite>
</testsuites>"""


@pytest.mark.parametrize(("report", "last"), [(REPORT, "1 passed, 1 failed"), ("", "0 passed, 1 failed")], ids=["fails", "traps"])
def test_a_unit_test_gets_no_second_run(tmp_path, report, last):
    tests = tmp_path / ".build/debug/swift-etcdPackageTests.xctest"
    tests.parent.mkdir(parents=True)
    tests.write_text(f"#!/bin/sh\n[ -e ran ] && exit 0\ntouch ran\necho '{report}' >logs/made.xml\nexit 1\n")
    tests.chmod(0o755)
    code, output = stages(tmp_path, "unit made")
    assert (code, output[-1]) == (1, f"tests: {last}, 0 skipped"), output


def test_a_skipped_unit_test_fails_too(tmp_path):
    code, output = stages(tmp_path, "echo '<skipped>needs etcd</skipped>' >logs/made.xml")
    assert (code, output[0]) == (1, "<skipped>needs etcd</skipped>")


# ---- What the harness marks


def timeout_of(member: Member) -> type:
    member.is_healthy = lambda: False
    with pytest.raises(TimeoutError) as late:
        member.wait_healthy(timeout=0)
    return late.type


@pytest.mark.ours_only
def test_a_slow_start_is_marked_only_if_nothing_of_ours_takes_part(member_with, directory):
    assert timeout_of(member_with(settings.GENUINE).launch()) is ForeignTimeout
    assert timeout_of(member_with().launch()) is TimeoutError
    heir = member_with(settings.GENUINE)
    heir.data_dir.mkdir()
    assert timeout_of(heir.launch()) is TimeoutError
    for other, expected in ((GO, ForeignTimeout), (OURS, TimeoutError)):
        cluster = Cluster(directory / other, (GO, other))
        try:
            for member in cluster.members:
                member.launch()
            assert timeout_of(cluster.members[0]) is expected
        finally:
            cluster.close()


@pytest.mark.ours_only
def test_a_timeout_of_the_genuine_side_hides_nothing_of_ours(directory):
    pair = Pair(directory)
    pair.genuine.is_pristine = True

    def outcome(**errors: Exception) -> type:
        def action(member: Member) -> None:
            if member.name in errors:
                raise errors[member.name]

        with pytest.raises(Exception) as raised:
            pair.both(action)
        return raised.type

    assert outcome(genuine=TimeoutError()) is ForeignTimeout
    assert outcome(ours=TimeoutError()) is TimeoutError
    assert outcome(genuine=TimeoutError(), ours=AssertionError()) is AssertionError

    def transcript(member: Member, *answers: object) -> list[str]:
        calls = Calls(member)
        for answer in answers:
            calls.note("call", answer)
        calls.close()
        return calls.transcript

    late = Failure("DEADLINE_EXCEEDED", "Deadline Exceeded")
    for genuine, ours, expected in (
        ((1, late, 3), (1, 2, 4), ForeignTimeout), ((1, late), (0, 2), AssertionError), ((1, 2), (1, late), AssertionError),
    ):
        with pytest.raises(expected):
            assert_equal_transcripts(transcript(pair.genuine, *genuine), transcript(pair.ours, *ours))
