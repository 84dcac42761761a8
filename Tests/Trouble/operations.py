"""What operators do to a cluster in good order: restarts, compactions, defragmentations and changes of members."""

import random
import shutil
import signal
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ballast import Ballast
from members import Cluster, MemberProcess
from recording import Tally, Violations
from watching import Watcher

from harness.api import Failure

# A member that stops serves its open calls for up to three seconds. So many compactions, each begun before the last has ended,
# outlast that.
COMPACTIONS_IN_A_ROW = 14
COMPACTION_INTERVAL = 0.25


@dataclass
class Operations:
    cluster: Cluster
    ballast: Ballast
    watchers: list[Watcher]
    random: random.Random
    tally: Tally
    violations: Violations
    # Sleeps, or raises when the run is over.
    rest: Callable[[float], None]
    # Tries something until it returns a true value; not to get one in time is a violation.
    insist: Callable[[str, Callable[[], Any]], Any]
    log: Callable[[str], None]

    def kinds(self) -> dict[str, Callable[[], None]]:
        return {
            "SIGTERM during a compaction": self.stop_during_compaction,
            "SIGTERM of each in turn": self.restart_in_turn,
            "member replaced": self.replace_member,
        }

    def begin_upkeep(self) -> None:
        """Starts work that takes a while, for the next fault to meet."""
        if self.random.random() < 0.4:
            self.ballast.replace(1)
            self.ballast.overwrite(1)
            self.compact(self.random.choice(self.cluster.members))
        if self.random.random() < 0.4:
            self.defragment(self.random.choice(self.cluster.members))

    def defragment(self, member: MemberProcess) -> None:
        """It goes on when its client no longer waits."""
        member.call("Maintenance.Defragment", timeout=0.05)
        self.tally.add("defragmentations asked for")

    def await_watchers(self) -> int:
        """Returns a revision behind all changes of the large store that can be compacted without any watcher being told."""
        self.insist(
            "the watchers' catching up", lambda: all(one.revision >= self.ballast.revision for one in self.watchers))
        return min(watcher.revision for watcher in self.watchers)

    def compact(self, member: MemberProcess, physical: bool = False) -> None:
        """Compacts all changes of the large store. If `physical`, returns when they are gone from the member's file."""
        revision = self.await_watchers()

        def attempt() -> bool:
            answer = member.call("KV.Compact", timeout=60.0, revision=revision, physical=physical)
            return not isinstance(answer, Failure) or answer.details.endswith("required revision has been compacted")

        self.insist("a compaction", attempt)
        self.tally.add("compactions")

    def stop(self, members: list[MemberProcess]) -> None:
        for member in members:
            member.terminate()
        for member in members:
            self.await_end(member)

    def await_end(self, member: MemberProcess) -> None:
        self.insist(f"the end of {member.name}", member.has_ended)
        if (code := member.reap()) not in (0, -signal.SIGTERM):
            self.violations.add(f"{member.name} stopped with {code}:\n{member.log_tail()}")
        self.tally.add("stops that saved the index", (member.data_directory / "member/index").exists())

    def await_serving(self, member: MemberProcess) -> None:
        self.insist(
            f"a read through {member.name}", lambda: not isinstance(member.call("KV.Range", timeout=3.0, key=b"x"), Failure))

    def stop_during_compaction(self) -> None:
        """What the compaction had yet to do must not be forgotten: the keys are deleted later, and the files read anew."""
        member, other = self.random.sample(self.cluster.members, 2)
        revisions = []
        for _ in range(COMPACTIONS_IN_A_ROW):
            self.ballast.overwrite(1)
            revisions.append(self.ballast.revision)
        self.await_watchers()
        for revision in revisions:
            answer = other.call("KV.Compact", timeout=1.0, revision=revision)
            self.tally.add("compactions failed" if isinstance(answer, Failure) else "compactions")
            if revision == revisions[0]:
                member.terminate()
            self.rest(COMPACTION_INTERVAL)
            if member.has_ended():
                break
        self.await_end(member)
        member.start()
        self.ballast.replace(1)
        self.compact(member, physical=True)
        member.kill()
        member.start()
        self.await_serving(member)

    def restart_in_turn(self) -> None:
        for member in self.random.sample(self.cluster.members, len(self.cluster.members)):
            if self.random.random() < 0.5:
                self.defragment(member)
            self.stop([member])
            member.start()
            self.await_serving(member)

    def replace_member(self) -> None:
        """Any member, the leader too, is removed and joins again with an empty directory, as a voter or as a learner first."""
        member = self.random.choice(self.cluster.members)
        is_learner = self.random.random() < 0.5
        other = next(one for one in self.cluster.members if one is not member)

        def change(name: str, until: Callable[[Any], bool], **fields: Any) -> Any:
            """Asks until the member's entry in the list is as wanted: changes are refused while connections are young."""
            entry = None

            def attempt() -> bool:
                nonlocal entry
                listed = other.call("Cluster.MemberList", timeout=3.0, linearizable=True)
                if isinstance(listed, Failure):
                    return False
                entry = next((one for one in listed.members if member.peer_url in one.peerURLs), None)
                if until(entry):
                    return True
                other.call(f"Cluster.{name}", timeout=5.0, **fields)
                return False

            self.insist(f"{name} of {member.name}", attempt)
            return entry

        old = self.insist(f"the status of {member.name}", member.status).header.member_id
        member.stopped_by_us = True
        change("MemberRemove", lambda entry: entry is None, ID=old)
        self.await_end(member)
        shutil.rmtree(member.data_directory)
        new = change("MemberAdd", lambda entry: entry is not None, peerURLs=[member.peer_url], isLearner=is_learner)
        self.log(f"{member.name} joins as {new.ID:x}{', a learner' if is_learner else ''}")
        member.initial_state = "existing"
        member.start()
        change("MemberPromote", lambda entry: entry is not None and not entry.isLearner, ID=new.ID)
        self.await_serving(member)
