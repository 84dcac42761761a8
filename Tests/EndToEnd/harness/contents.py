"""All that a store holds: of a running member, and of a database file by itself."""

import shutil
import subprocess
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from . import settings
from .api import Client, Failure
from .member import Member, clean_environment

# Each key's value, and the revision that wrote it.
Contents = dict[bytes, tuple[bytes, int]]
PAGE = 10_000
# Room for a build with a sanitizer.
TIMEOUT = 300.0


def served(endpoint: str, revision: int = 0) -> Contents:
    """What a member serves at `revision`, or now, from its own store."""
    found: Contents = {}
    key = b"\0"
    with closing(Client(endpoint)) as client:
        while True:
            page = client.call(
                "KV.Range", timeout=TIMEOUT, key=key, range_end=b"\0", limit=PAGE, revision=revision, serializable=True)
            assert not isinstance(page, Failure), f"{endpoint} cannot be listed: {page}"
            found |= {pair.key: (pair.value, pair.mod_revision) for pair in page.kvs}
            if not page.more:
                return found
            key, revision = page.kvs[-1].key + b"\0", revision or page.header.revision


def in_database(data_directory: Path, scratch: Path) -> Contents:
    """What a new member serves that has nothing but the `db` of a stopped one: no log, and no saved index."""
    member = Member(settings.UNDER_TEST, scratch)
    restore = [
        settings.ETCDUTL_UNDER_TEST, "snapshot", "restore", "--skip-hash-check", str(data_directory / "member/snap/db"),
        "--data-dir", str(member.data_dir)]
    done = subprocess.run(restore, capture_output=True, text=True, env=clean_environment(), timeout=TIMEOUT)
    assert done.returncode == 0, f"the database of {data_directory} cannot be restored: {done.stderr}"
    with closing(member):
        member.launch().wait_healthy(TIMEOUT)
        found = served(member.endpoint)
    shutil.rmtree(scratch)
    return found


def difference(found: Mapping[bytes, object], expected: Mapping[bytes, object]) -> str:
    """In words, with examples; empty if there is none."""
    kinds = {
        "should not be there": found.keys() - expected.keys(),
        "are missing": expected.keys() - found.keys(),
        "differ": {key for key in found.keys() & expected.keys() if found[key] != expected[key]},
    }
    return "; ".join(f"{len(keys)} keys {kind}, such as {sorted(keys)[:3]}" for kind, keys in kinds.items() if keys)
