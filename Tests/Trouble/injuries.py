"""Three members under load, and injuries to the files of one of them at a time, running and stopped.

    python Tests/Trouble/injuries.py --injuries 200 --seed 1
    python Tests/Trouble/injuries.py --injuries 20 --members ours,3.5,3.5

No client may get a wrong byte or miss an acknowledged write. After each injury the member must list all keys, hash like the
others and send a snapshot again, by itself, and all must have one lineage. Only a member whose log is ruined, or which has
nobody of its kind to be repaired from, is put through `etcdctl member replace`. An older copy of `db` may have keys of which a
compaction has left no trace; only then may a member wait for `etcdutl decide`. Genuine members are never injured, and must come
to no harm.
Exits with 1 at the first violation, and then keeps the members' directories and logs.
"""

import argparse
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "EndToEnd"))

# Members are started while gRPC's threads run: its handlers around a fork are not wanted.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

from witnesses import Witnesses  # noqa: E402
from wounds import WOUNDS, Target  # noqa: E402

from harness import settings  # noqa: E402
from harness.api import Failure  # noqa: E402
from harness.cluster import OURS, Cluster, ClusterMember  # noqa: E402
from harness.lineage import lineage  # noqa: E402
from harness.waiting import halt  # noqa: E402

# Short elections and frequent snapshots: a third of the injuries hit the leader, and a run of minutes has many .snap files.
OPTIONS = {"heartbeat_interval": 50, "election_timeout": 500, "snapshot_count": 300, "pre_vote": True}
# How often a kind of file is drawn. The others are those that the member keeps beside `db`, such as its checksums.
WEIGHTS = {"db": 80, "wal": 4, "snap": 3}
OTHER_WEIGHT = 8
LOG_FILES = ("wal", "snap")
REPAIRING = "repairing this member from its cluster"
WAITING = "this member waits for a decision"
# How long a member beside genuine ones may try to repair itself before it is replaced.
MIXED_SECONDS = 2.0
# A stop during a compaction saves no index, so the member is started and stopped again.
INDEX_ATTEMPTS = 5


class Violation(Exception):
    pass


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--injuries", type=int, default=200, help="how many (200)")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="begin no injury after this time")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 31), help="decides the injuries; random by default")
    parser.add_argument("--members", default="ours,ours,ours", help="three of: ours, 3.4, 3.5")
    parser.add_argument("--keys", type=int, default=600, help="in the store; the index is saved from 100,000 (600)")
    parser.add_argument("--rate", type=float, default=50, help="requests a second of the writer and of each reader (50)")
    parser.add_argument("--file", default="", help="only this kind of file: db, wal, snap, index, …")
    parser.add_argument("--wound", default="", choices=list(WOUNDS), help="only this kind of injury")
    parser.add_argument("--patience", type=float, default=60, help="seconds in which a member must be well again (60)")
    parser.add_argument("--directory", default="", help="where everything is written; kept")
    return parser.parse_args()


def files(member: ClusterMember) -> dict[str, Path]:
    """The member's files that are not empty by kind, and of several the newest."""
    found = {}
    for path in sorted((member.data_dir / "member").rglob("*")):
        try:
            if path.is_file() and path.stat().st_size and not any(word in path.name for word in ("tmp", "damaged", ".snap.")):
                found[path.suffix[1:] if path.suffix[1:] in LOG_FILES else path.name] = path
        except FileNotFoundError:
            continue
    return found


class Run:
    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        self.options, self.directory = options, directory
        self.choice = random.Random(options.seed)
        self.cluster = Cluster(directory, options.members.split(","), **OPTIONS)
        self.ours = self.cluster.of_kind(OURS)
        self.witnesses = Witnesses(self.cluster.members, options.keys, options.rate, options.seed)
        # What each member's files held when it was last injured.
        self.older: dict[Path, bytes] = {}
        self.outcomes: Counter[tuple[str, str]] = Counter()
        self.repair_seconds: list[float] = []

    def run(self) -> None:
        self.cluster.start()
        self.witnesses.start()
        end = time.monotonic() + self.options.seconds
        for number in range(1, self.options.injuries + 1):
            if time.monotonic() < end:
                self.injure(number, self.choice.choice(self.ours))
        # What is well in memory must be so on disk.
        self.witnesses.stop()
        self.cluster.kill_all()
        self.cluster.start()
        for member in self.cluster.members:
            self.wait(partial(self.is_well, member), f"{member} to be well after a restart of all")
            if errors := member.ask("Maintenance.Status").errors:
                raise Violation(f"{member} reports {errors}")

    def wait(self, condition: Callable[[], object], what: str, injured: ClusterMember | None = None) -> None:
        deadline = time.monotonic() + self.options.patience
        while True:
            is_met = condition()
            if self.witnesses.violations:
                raise Violation("\n".join(self.witnesses.violations[:10]))
            for member in self.cluster.members:
                if member is not injured and not member.is_running:
                    raise Violation(f"{member}, which was not injured, has ended:\n{member.log_end()}")
            if is_met:
                return
            if time.monotonic() > deadline:
                raise Violation(f"still waiting for {what}\n{injured.log_end() if injured else ''}")
            time.sleep(0.05)

    def is_well(self, member: ClusterMember) -> bool:
        """Reads all that the member has, so that it cannot overlook an injury to anything but a free page."""
        revision = self.witnesses.history.acknowledged
        if not self.witnesses.read(member, 0, self.options.keys, timeout=5):
            return False
        hashes = [one.call("Maintenance.HashKV", timeout=5, revision=revision) for one in self.cluster.members]
        if any(isinstance(one, Failure) for one in hashes) or len({(one.hash, one.compact_revision) for one in hashes}) > 1:
            return False
        return not isinstance(member.call("Maintenance.Snapshot", timeout=20), Failure) and "db" in files(member)

    def have_one_lineage(self) -> bool:
        if len(self.ours) < 2:
            return True
        first, *others = (lineage(member) for member in self.ours)
        return first is not None and all(other == first for other in others)

    def injure(self, number: int, member: ClusterMember) -> None:
        choice, history = self.choice, self.witnesses.history
        # The index is saved only by a graceful stop.
        state = "stopped" if self.options.file == "index" else choice.choice(("running", "running", "stopped", "killed"))
        [wound] = choice.choices(list(WOUNDS), [weight for weight, _ in WOUNDS.values()])
        wound = self.options.wound or wound
        # A generator of its own, since how much is drawn from it depends on the files.
        detail = random.Random(choice.random())
        record = history.records[detail.choice(history.keys[1::2])][0]
        self.wait(lambda: record.value in files(member)["db"].read_bytes(), f"{member} to commit its first keys")
        if state == "running":
            # For a moment, so that the copies are of one time.
            halt(member.process.pid)
        elif state == "killed":
            member.kill()
        else:
            member.stop()
        for _ in range(INDEX_ATTEMPTS):
            if self.options.file != "index" or "index" in files(member):
                break
            member.launch()
            self.wait(lambda: self.is_well(member), f"{member} to start again", member)
            member.stop()
        present = files(member)
        kinds = [kind for kind in present if self.options.file in ("", kind)]
        if not kinds:
            raise Violation(f"{member} has no file {self.options.file}, only {', '.join(present)}")
        [kind] = detail.choices(kinds, [WEIGHTS.get(kind, OTHER_WEIGHT) for kind in kinds])
        target = Target(present[kind], detail, record.key, record.value, self.older.get(present[kind], b""))
        self.older[target.path] = target.content
        where = WOUNDS[wound][1](target)
        print(f"{number:4} {member.name} {state}, {kind}: {wound} {where}"[:110], end=": ", flush=True)
        began = time.monotonic()
        outcome = self.recover(member, kind, is_running=state == "running", may_wait=(kind, wound) == ("db", "older copy"))
        print(f"{outcome} after {time.monotonic() - began:.1f} s", flush=True)
        # A member that has lost its history file or a part of its log is still injured until its comparisons have made up for it.
        self.wait(self.have_one_lineage, "the members to have one lineage")
        self.outcomes[kind, outcome] += 1
        if outcome == "repaired":
            self.repair_seconds.append(time.monotonic() - began)
        # Each repair waits longer for the damaged files that lie there.
        for path in member.data_dir.glob("member/snap/*damaged*"):
            path.unlink()

    def recover(self, member: ClusterMember, kind: str, is_running: bool, may_wait: bool) -> str:
        waits = member.log().count(WAITING) if is_running else 0
        repairs = member.log().count(REPAIRING) if is_running else 0
        if is_running:
            member.process.send_signal(signal.SIGCONT)
        if is_running and kind != "db":
            # These files are read at a start. Left for later, the injury would come together with another.
            self.wait(lambda: self.is_well(member) or not member.is_running, f"{member} to go on", member)
            member.kill()
            repairs = 0
        if member.process is None:
            if kind in LOG_FILES:
                # A log that has lost its end looks whole, and Raft cannot survive a vote that rests on it.
                self.cluster.leader()
            member.launch()
        began, is_well, is_decided = time.monotonic(), False, False

        def is_over() -> bool:
            nonlocal is_well, is_decided
            if may_wait and not is_decided and member.log().count(WAITING) > waits:
                command = [settings.ETCDUTL_UNDER_TEST, "decide", "--give-way", str(member.data_dir)]
                is_decided = subprocess.run(command, check=False, capture_output=True).returncode == 0
            is_well = member.is_running and self.is_well(member)
            is_alone = len(self.ours) == 1 and time.monotonic() - began > MIXED_SECONDS
            return is_well or not member.is_running or (is_alone and member.log().count(REPAIRING) > repairs)

        self.wait(is_over, f"{member} to heal", member)
        if is_well and is_decided:
            return "decided"
        if is_well:
            return "repaired" if member.log().count(REPAIRING) > repairs else "unharmed"
        if kind not in LOG_FILES and len(self.ours) > 1:
            raise Violation(f"{member} has ended instead of healing:\n{member.log_end()}")
        self.replace(member)
        return "replaced"

    def replace(self, member: ClusterMember) -> None:
        """What an operator does: stop it, run the command, and start an empty member with the settings that it prints."""
        member.kill()
        shutil.rmtree(member.data_dir)
        self.older = {path: content for path, content in self.older.items() if member.data_dir not in path.parents}
        command = [
            self.options.etcdctl, "--endpoints", ",".join(self.cluster.endpoints()), "member", "replace", member.name,
            "--peer-urls", member.peer_url, f"--timeout={self.options.patience}s"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as replacing:
            assert replacing.stdout and replacing.stderr
            for line in replacing.stdout:
                if line.startswith("ETCD_INITIAL_CLUSTER="):
                    member.initial_cluster, member.initial_state = line.split('"')[1], "existing"
                    member.launch()
            if replacing.wait() != 0:
                raise Violation(f"member replace has failed:\n{replacing.stderr.read()}\n{member.log_end()}")
        self.wait(lambda: self.is_well(member), f"the new {member} to be well")

    def report(self) -> None:
        for (kind, outcome), count in sorted(self.outcomes.items()):
            print(f"{count:5} injuries to {kind}: {outcome}")
        if seconds := self.repair_seconds:
            print(f"from an injury to its repair: median {statistics.median(seconds):.1f} s, longest {max(seconds):.1f} s")
        witnesses = self.witnesses
        print(
            f"{witnesses.history.acknowledged - 1} writes, the longest {witnesses.longest_write:.1f} s; "
            f"{witnesses.reads} reads and {witnesses.events} events checked")


def main() -> int:
    options = arguments()
    options.etcdctl = settings.ETCDCTL_UNDER_TEST
    directory = Path(options.directory or tempfile.mkdtemp(prefix="injuries-"))
    print(f"seed {options.seed}, members {options.members}, everything in {directory}", flush=True)
    run = Run(options, directory)
    try:
        run.run()
    except Violation as violation:
        print(f"\nVIOLATION: {violation}")
        return 1
    finally:
        run.witnesses.stop()
        run.cluster.close()
        run.report()
    if not options.directory:
        shutil.rmtree(directory, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
