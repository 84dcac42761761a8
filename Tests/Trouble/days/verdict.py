"""When ours is worse than etcd.

Ours is worse in a figure if its best run exceeds etcd's worst by more than the noise. The noise is the difference between etcd's
two worst runs, but at least half of etcd's figure. For a gap it is at least an election timeout, two round trips and two syncs: a
new connection or a missed batch costs that by chance.
"""

from days.day import Day
from days.result import Result

ELECTION_TIMEOUT = 1.0


def figures(day: Day, result: Result) -> dict[str, float]:
    found: dict[str, float] = {
        # To replace a leader whose disk alone is slow takes one election.
        "elections": max(0, result.elections - (day.slow_disk == "leader")),
        "lost leases": result.lost_leases, "kept leases": result.kept_leases}
    for kind, calls in result.calls.items():
        found |= {f"failed {kind}": calls.failed, f"gap of {kind}": calls.longest_gap}
    return found


def worse(day: Day, ours: list[Result], etcd: list[Result], judges_gaps: bool = True) -> list[str]:
    """The figures in which ours is worse, each with what the runs of both had. Without a run, etcd counts as faultless."""
    sync = day.sync + (day.slower_by if day.slow_disk == "quorum" else 0)
    found, least_for_gaps = [], ELECTION_TIMEOUT + 2 * (day.round_trip + sync)
    for name in figures(day, ours[0]):
        own, others = ([figures(day, result).get(name, 0) for result in results] or [0] for results in (ours, etcd))
        is_gap = name.startswith("gap")
        noise = max(max(others) - sorted(others)[-2:][0], max(others) / 2, least_for_gaps if is_gap else 0)
        if min(own) > max(others) + noise and (judges_gaps or not is_gap):
            found.append(f"{name}: {' and '.join(map(str, own))}, etcd {' and '.join(map(str, others))}")
    return found
