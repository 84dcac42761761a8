"""What `etcdutl` writes as root stays usable for the member, which runs as another user."""

import os
import shutil
from pathlib import Path

import pytest

from harness.member import Member
from test_backup import ask, backed_up, following, succeeds

pytestmark = [pytest.mark.ours_only, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]
OWNER = (4242, 4243)


def owners(folder: Path) -> dict[tuple[int, int], Path]:
    """Each owner of something in `folder`, with an example."""
    return {(path.lstat().st_uid, path.lstat().st_gid): path for path in [folder, *folder.rglob("*")]}


@pytest.fixture
def stopped(member_with, directory: Path) -> Member:
    """A member whose directory is another user's, and whose backup is in `backup`."""
    member = member_with(None, "--backup-url", f"file://{directory}/backup").start()
    ask(member, "KV.Put", key=b"key", value=b"value")
    backed_up(member)
    member.stop()
    for path in [member.directory, *member.directory.rglob("*")]:
        os.chown(path, *OWNER)
    return member


def test_no_command_takes_files_from_their_owner(stopped: Member, directory: Path) -> None:
    home, data, url = stopped.directory, stopped.data_dir, f"file://{directory}/backup"
    for command in (
        ("defrag", "--data-dir", data),
        ("migrate", "--data-dir", data, "--target-version", "3.6"),
        ("check", data),
        ("du", data),
        ("hashkv", data / "member/snap/db"),
        ("salvage", data, home / "saved"),
        ("snapshot", "restore", home / "saved", "--data-dir", f"{home}/a/b/", "--wal-dir", home / "log/wal"),
        ("backup", "restore", url, "--data-dir", home / "restored"),
    ):
        succeeds(*command)
        assert list(owners(home)) == [OWNER], (command, owners(home))
    (data / "member/repair").touch()
    os.chown(data / "member/repair", *OWNER)
    succeeds("decide", "--keep", data)
    assert list(owners(home)) == [OWNER], owners(home)
    with following(url, home / "standby") as says:
        says("at revision 2 ")
    assert list(owners(home / "standby")) == [OWNER]
    succeeds("backup", "restore", url, "--data-dir", home / "standby")
    assert list(owners(home / "standby")) == [OWNER]


def test_what_root_restores_in_a_shared_directory_is_roots(stopped: Member, directory: Path) -> None:
    shutil.copy(stopped.data_dir / "member/snap/db", directory / "copy")
    stopped.directory.chmod(0o1777)
    succeeds("snapshot", "restore", directory / "copy", "--skip-hash-check", "--data-dir", stopped.directory / "restored")
    assert list(owners(stopped.directory / "restored")) == [(0, 0)]
