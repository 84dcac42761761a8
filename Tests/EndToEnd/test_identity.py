"""The programs say which swift-etcd they are, without disturbing what scripts read of etcd's version."""

import json
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from harness import metrics, settings
from harness.member import Member, clean_environment

pytestmark = pytest.mark.ours_only


def output(*command: str | Path) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, env=clean_environment()).stdout


def release_and_commit() -> tuple[str, str]:
    last = output(settings.UNDER_TEST, "--version").splitlines()[-1]
    found = re.fullmatch(r"swift-etcd release: (\d+\.\d+\.\d+) \(commit ([0-9a-f]{7}|unknown)\)", last)
    assert found, last
    return found[1], found[2]


def test_the_release_stands_below_the_lines_of_etcd() -> None:
    server = output(settings.UNDER_TEST, "--version").splitlines()
    version = server[0].removeprefix("etcd Version: ")
    assert server[1] == f"Git SHA: {release_and_commit()[1]}"
    for name, tool in (("etcdctl", settings.ETCDCTL_UNDER_TEST), ("etcdutl", settings.ETCDUTL_UNDER_TEST)):
        assert output(tool, "version").splitlines() == [f"{name} version: {version}", f"API version: {version[:3]}", server[-1]]


def test_the_first_log_line_and_a_metric_name_the_release(member_with: Callable[..., Member]) -> None:
    release, commit = release_and_commit()
    member = member_with().start()
    scraped = metrics.scrape(f"http://{member.endpoint}")
    assert scraped["swift_etcd_build_info"].value(release=release, commit=commit) == 1
    member.stop()
    first = json.loads(member.log().splitlines()[0])
    assert (first["msg"], first["release"], first["git-sha"]) == ("this is swift-etcd", release, commit)


@pytest.mark.parametrize("command", ("gateway", "grpc-proxy"))
def test_the_help_names_the_proxies(command: str) -> None:
    done = subprocess.run([settings.UNDER_TEST, "--help"], capture_output=True, text=True, check=True, env=clean_environment())
    assert f"etcd {command} start" in done.stderr


def test_the_commit_of_a_checkout_an_archive_and_a_bare_copy(tmp_path: Path) -> None:
    checkout, source = tmp_path / "checkout", tmp_path / "Commit.swift"
    git = ("git", "-C", checkout, "-c", "user.name=test", "-c", "user.email=test@localhost")

    def copy(root: Path) -> Path:
        (root / "Scripts").mkdir(parents=True)
        for name in (".gitattributes", "Scripts/stamp-commit"):
            shutil.copy(settings.REPOSITORY / name, root / name)
        return root

    def stamped(root: Path) -> str:
        output("sh", root / "Scripts/stamp-commit", source)
        return source.read_text().split('"')[-2]

    if "$Format" not in (settings.REPOSITORY / "Scripts/stamp-commit").read_text():
        pytest.skip("these sources are from an archive")
    copy(checkout)
    for step in (("init",), ("add", "."), ("commit", "-m", "first"), ("archive", "-o", f"{tmp_path}/packed.tar", "HEAD")):
        output(*git, *step)
    commit = output(*git, "rev-parse", "HEAD")[:7]
    assert stamped(checkout) == commit
    written = source.stat().st_mtime_ns
    shutil.unpack_archive(tmp_path / "packed.tar", tmp_path / "archive")
    assert stamped(tmp_path / "archive") == commit
    assert source.stat().st_mtime_ns == written, "the same commit would be compiled again"
    assert stamped(copy(checkout / "vendored")) == "unknown"
