"""The simulator reaches what it is there for. These tests search seeds, which takes a debug build twenty times as long."""

import subprocess
from collections import Counter
from pathlib import Path

import pytest

SIMULATE = Path(__file__).resolve().parents[2] / ".build/release/simulate"

WORKLOADS = {
    "crowding": "refused",
    "filling": "refusedForSpace alarmRaised alarmDisarmed defragmented readEndedNearQuota",
    "permissions": "permissionsChanged denied watchRevoked leaseDenied",
    "sharedStreams": "watchEnded splitScan",
    "lists": "listed readInChunks wroteWithChunks readMoved readCopied readTimedOut responseWaited",
    "autoCompaction": "autoCompacted",
    "autopilot": "autopilotCompacted autopilotDefragments autopilotDisarms autopilotPromoted failedOver",
    "longLeases": "leaseRenewed lostLeader renewalForwarded leaseInspected",
    "changingMembers": "memberAdded memberUpdated memberPromoted promotionForwarded memberRemoved",
    "hashChecks": "hashesCompared compactionsCompared",
    "injuries": "historyCompared repairBegan repaired",
    "downgrades": "downgraded",
    "backup": "backupMerged backupFilesRemoved backupFailed backupReplayed standbyCompared backupClusterRestored",
    "storeV2": "storeV2Answered storeV2Changed storeV2Expired",
}


def simulate(*options):
    """What has happened in runs that violate nothing."""
    done = subprocess.run([SIMULATE, "--jobs", "1", *map(str, options)], capture_output=True, text=True, check=False)
    assert " 0 violations, 0 not repeatable" in done.stdout, done.stdout + done.stderr
    [line] = [line for line in done.stdout.splitlines() if line.startswith("happenings: ")]
    return Counter({name: int(count) for name, count in map(str.split, line.removeprefix("happenings: ").split(", "))})


def search(expected, *options):
    """Runs seeds until all that is expected has happened. The rarest happens in about one run of fifteen."""
    happened = Counter()
    for seed in range(1, 101):
        happened += simulate(*options, "--first", seed, "--seeds", 1)
        missing = [name for name in expected.split() if not happened[name]]
        if not missing:
            return happened
    pytest.fail(f"never happened: {missing}")


@pytest.mark.parametrize("workload", WORKLOADS)
def test_workloads_do_their_work(workload):
    search(WORKLOADS[workload], "--workload", workload)


def test_the_operator_causes_repairs_and_replacements():
    search("operated replacementJudged repairBegan endedWithLeader gapFilled originChosenByFollower trialPassed", "--operator")


def test_small_stores_take_the_paths_of_large_ones():
    search(
        "stoppedInOrder stoppedInCompaction startedFromSavedIndex startedFromSavedFreeList defragmentedOffline storeChecked "
        "compactionHashesCompared backupRestored newClusterForced transferResumed prefetched joined snapshotFileLost")


def test_defragmentations_go_on_in_steps_and_break():
    happened = simulate("--seeds", 12)
    assert happened["databaseChecked"], "a crash fell between two steps"
    assert happened["defragmentationStep"] > 2 * happened["defragmented"]


@pytest.mark.parametrize("options", [[], ["--members", 5], ["--operator"], ["--conditions"], ["--client"]], ids=str)
def test_the_same_seed_gives_the_same_run(options):
    assert simulate(*options, "--seeds", 4, "--repeat")
