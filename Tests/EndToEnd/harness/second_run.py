"""Which failures get a second run: a plugin of pytest, `-p harness.second_run --second-run FILE`.

Only a timeout of somebody else's program does, because a loaded machine causes those and our server does not. The harness
says so by raising `ForeignTimeout`. If every failure of a run is of that kind, the plugin writes their names to FILE; otherwise
there is no FILE, and the run has failed for good.

It imports nothing of the harness, since the test suites of other programs load it too.
"""

import re
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest

# More than a handful of timeouts in one run is no accident.
MOST = 5
MARK = ("foreign-timeout", True)


class ForeignTimeout(TimeoutError):
    """Genuine etcd, with nothing of ours in its cluster or its files, or a client of others has run out of time."""


class TimedOut(str):
    """A step of a transcript in which genuine etcd ran out of time."""


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    """An exception and those during whose handling it was raised."""
    while error is not None:
        yield error
        error = error.__context__


def is_foreign(error: BaseException, names: list[str]) -> bool:
    """Whether `error` is a marked timeout, or of a class in `names`, and does not cover a failed check."""
    is_marked = isinstance(error, ForeignTimeout) or any(kind.__name__ in names for kind in type(error).__mro__)
    return is_marked and not any(isinstance(one, AssertionError | pytest.fail.Exception) for one in _chain(error))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--second-run", metavar="FILE", help="gets the tests that may run again; absent if a failure is final")
    parser.addoption(
        "--foreign-timeout", metavar="CLASS", action="append", default=[], help="an exception that counts as ForeignTimeout")


def pytest_configure(config: pytest.Config) -> None:
    # Workers send their reports to the first process.
    if (file := config.getoption("--second-run")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Verdict(Path(file), config.rootpath))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: Any) -> Generator[None, Any, None]:
    report = (yield).get_result()
    if report.failed and call.excinfo and is_foreign(call.excinfo.value, item.config.getoption("--foreign-timeout")):
        report.user_properties = [*report.user_properties, MARK]


class Verdict:
    def __init__(self, file: Path, root: Path):
        self.file = file
        self.root = root
        self.timed_out: dict[str, None] = {}
        self.is_final = False
        file.unlink(missing_ok=True)

    def pytest_collectreport(self, report: Any) -> None:
        self.is_final |= report.failed

    def pytest_runtest_logreport(self, report: Any) -> None:
        if not report.failed:
            return
        if MARK in map(tuple, report.user_properties):
            # Without the "@group" that pytest-xdist appends.
            self.timed_out[re.sub(r"@[^\]]*$", "", report.nodeid)] = None
        else:
            self.is_final = True

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        if exitstatus == pytest.ExitCode.TESTS_FAILED and not self.is_final and 0 < len(self.timed_out) <= MOST:
            self.file.write_text("".join(f"{self.root}/{name}\n" for name in self.timed_out))
