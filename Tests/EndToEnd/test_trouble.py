"""A bounded run of the trouble program: partitions, loss, kills, stops and changes of members, on a large store under load."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from harness import settings

PROGRAM = Path(__file__).resolve().parents[1] / "Trouble" / "trouble.py"
DEBUG_BUILD = settings.REPOSITORY / ".build/debug/etcd"
SKIPPED = 77

# ETCD_TROUBLE_SECONDS makes the run longer, ETCD_TROUBLE_SEED another one.
SECONDS = os.environ.get("ETCD_TROUBLE_SECONDS", "88")
SEED = os.environ.get("ETCD_TROUBLE_SEED", "1")


def trouble(directory: Path, server: str, seconds: str, *flags: str) -> str:
    done = subprocess.run(
        [sys.executable, str(PROGRAM), "--seconds", seconds, "--seed", SEED, "--directory", str(directory), *flags],
        capture_output=True, text=True, timeout=float(seconds) + 400, check=False,
        env=os.environ | {"ETCD_UNDER_TEST": server},
    )
    if done.returncode == SKIPPED:
        pytest.skip(done.stdout.strip())
    assert done.returncode == 0, f"{done.stdout[-20000:]}\n{done.stderr[-4000:]}"
    return done.stdout


@pytest.mark.parametrize("members", ["ours,ours,ours"])
@pytest.mark.soak
def test_nothing_is_lost_in_trouble(directory: Path, members: str):
    said = trouble(directory, settings.UNDER_TEST, SECONDS, "--members", members)
    if not settings.UNDER_TEST_IS_GENUINE:
        assert re.search(r" [1-9]\d* stops that saved the index", said), f"the store is not large:\n{said[-4000:]}"


@pytest.mark.ours_only
@pytest.mark.skipif(not DEBUG_BUILD.exists(), reason="Scripts/debug build --product etcd makes the debug build")
@pytest.mark.debug_build
def test_no_thread_touches_what_another_holds(directory: Path):
    """The debug build checks that, and ends if one does. The members have several event loops."""
    trouble(directory, str(DEBUG_BUILD), "25", "--keys", "3000", "--clients", "4", "--slowness", "10")
