"""A day: what the machines and the clients of a cluster do. Times are in seconds, from the day's start."""

import math
import random
from dataclasses import dataclass, field

MEGABYTE = 1_000_000
# What Linux lets one TCP connection have in flight, about.
TCP_WINDOW = 3 * MEGABYTE


@dataclass
class Day:
    # Longer than a lease lives, and than a crowd waits for etcd's request timeout.
    seconds: float = 14
    members: int = 3
    # For peers and clients.
    tls: bool = False
    auth: bool = False
    # Whether callers go through a gRPC proxy beside each member.
    proxy: bool = False

    # What each sync takes, on all disks.
    sync: float = 0.005
    # Whose syncs take longer, and by how much: "leader", "follower", "quorum" (all followers) or nobody's.
    slow_disk: str = ""
    slower_by: float = 0
    # Start and length of each time in which no disk ends a sync, and in which no member runs.
    stalls: list[tuple[float, float]] = field(default_factory=list)
    pauses: list[tuple[float, float]] = field(default_factory=list)
    round_trip: float = 0.002
    # Bytes per second from one member to another; 0 is no limit.
    bandwidth: float = 0
    # Whether the leader's peer port cannot be reached, so that it posts its messages instead of streaming them.
    closed_port: bool = False
    # When the leader is killed; 0 is never. Nobody calls it on such a day.
    leader_dies_at: float = 0

    # To each member. Besides, each has a client of its own that puts and gets, one call at a time.
    connections: int = 1
    # Whether the load below leaves out the leader.
    spares_leader: bool = False
    # Small puts per second at random moments, and half as many gets.
    rate: float = 0
    # On each member, callers that put without a pause. They take all the processor that there is, so no seed draws them.
    busy_callers: int = 0
    # Callers that come at the same moment, and what they call in turn: "put", "get", "list" or "lock".
    crowd: int = 0
    crowd_calls: list[str] = field(default_factory=list)
    crowd_at: float = 3
    # Puts of 1 MB at the same moment, all at one member.
    large_puts: int = 0
    large_puts_at: float = 4
    # Megabytes of overwritten values that the store begins with.
    history: int = 0
    # Leases that are renewed, each on its own stream. A tenth as many are abandoned.
    leases: int = 0
    # Watchers of a key that is put twice a second, each on its own stream.
    watchers: int = 0

    def __str__(self) -> str:
        def lengths(name: str, spans: list[tuple[float, float]]) -> str:
            return f"{len(spans)} {name} of up to {max(length for _, length in spans):g} s" if spans else ""

        parts = [
            f"{self.members} members", self.tls and "TLS", self.auth and "auth", self.proxy and "gRPC proxies",
            f"syncs {1000 * self.sync:g} ms",
            self.slow_disk and f"a {self.slow_disk}'s {self.slower_by:g} s more", lengths("stalls", self.stalls),
            lengths("pauses", self.pauses), f"round trip {1000 * self.round_trip:g} ms",
            self.bandwidth and f"{self.bandwidth / MEGABYTE:g} MB/s", self.closed_port and "the leader's port closed",
            self.leader_dies_at and f"the leader dies after {self.leader_dies_at:g} s",
            f"{self.connections * self.members} connections",
            self.spares_leader and "load on followers", self.rate and f"{self.rate:g} puts/s",
            self.busy_callers and f"{self.busy_callers * self.members} busy callers",
            self.crowd and f"crowd of {self.crowd} ({' '.join(self.crowd_calls)})",
            self.large_puts and f"{self.large_puts} large puts", self.history and f"{self.history} MB of history",
            self.leases and f"{self.leases} leases", self.watchers and f"{self.watchers} watchers",
        ]
        return ", ".join(str(part) for part in parts if part)


def draw(seed: int) -> Day:
    """A few of the conditions and a few of the loads. With all at once nobody serves, and one fault hides the next."""
    dice = random.Random(seed)
    day = Day(
        members=dice.choice([3, 3, 5]), tls=dice.random() < 0.3, auth=dice.random() < 0.3, sync=dice.choice([0.005, 0.02]),
        round_trip=dice.choice([0.002, 0.01]), connections=dice.choice([1, 10, 100]), spares_leader=dice.random() < 0.5)
    for condition in dice.sample(["disks", "distance", "bandwidth", "incident"], dice.choice([1, 2, 2, 3])):
        match condition:
            case "disks":
                day.sync = dice.choice([0.05, 0.2, 0.2, 0.5, 1.2, 2])
            case "distance":
                day.round_trip = dice.choice([0.06, 0.2, 0.2, 0.6])
            case "bandwidth":
                day.bandwidth = dice.choice([1, 10, 50, 50]) * MEGABYTE
            case "incident":
                _draw_incident(day, dice)
    for load in dice.sample(["steady", "crowd", "crowd", "large puts", "leases"], dice.choice([2, 2, 3])):
        match load:
            case "steady":
                day.rate = dice.choice([20, 60, 120])
            case "crowd":
                _draw_crowd(day, dice)
            case "large puts":
                # No more than the links carry in two seconds.
                carried = 2 * min(day.bandwidth or math.inf, TCP_WINDOW / day.round_trip)
                day.large_puts = min(dice.choice([20, 90, 90]), int(carried / MEGABYTE))
                day.large_puts_at = round(dice.uniform(2, 6), 1)
            case "leases":
                day.leases = dice.choice([50, 500, 500])
    if dice.random() < 0.3:
        day.watchers = dice.choice([10, 300])
    if day.sync >= 0.2 and not day.slow_disk and dice.random() < 0.4:
        day.sync, day.slow_disk, day.slower_by = 0.005, "quorum", day.sync
    day.proxy = not day.auth and not day.tls and dice.random() < 0.3
    # Followers forward renewals to that port.
    day.closed_port = not day.leases and dice.random() < 0.15
    if not day.closed_port and dice.random() > 0.8:
        day.leader_dies_at = round(dice.uniform(1, 5), 1)
    return day


def _draw_incident(day: Day, dice: random.Random) -> None:
    def spans(count: int, shortest: float, longest: float) -> list[tuple[float, float]]:
        """Spread over the first ten seconds, so that their effects show before the end."""
        return [
            (round(1 + (10 * number + dice.uniform(0, 3)) / count, 1), round(dice.uniform(shortest, longest), 1))
            for number in range(count)]

    match dice.choice(["stalls", "hiccups", "pauses", "slow disk"]):
        case "stalls":
            day.stalls = spans(2, 1.2, 3)
        case "hiccups":
            day.stalls = spans(5, 0.3, 1.2)
        case "pauses":
            day.pauses = spans(2, 0.8, 3)
        case "slow disk":
            day.slow_disk, day.slower_by = dice.choice(["leader", "follower"]), dice.choice([0.3, 1.5, 3])


def _draw_crowd(day: Day, dice: random.Random) -> None:
    day.crowd_calls = dice.choice([["put"], ["get"], ["list"], ["lock"], ["put", "get", "list", "lock"]])
    # More lists or locks would show only how long etcd computes.
    sizes = {"list": [2000, 3000], "lock": [1000, 2000]}
    day.crowd = dice.choice(sizes.get(day.crowd_calls[0], [200, 2000, 5000, 5000]))
    day.crowd_at = round(dice.uniform(2, 6), 1)
    day.history = 30 if day.crowd_calls == ["lock"] else 0
