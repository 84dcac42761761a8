"""A cluster with a cloud's disks and links, and five bad days, beside etcd. The days are those of Tests/Trouble/bad_days.py."""

import argparse
import dataclasses
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import load
import page

sys.path += [str(load.REPOSITORY / "Tests" / folder) for folder in ("Trouble", "EndToEnd")]

import namespaces  # noqa: E402
from days.day import MEGABYTE, Day  # noqa: E402
from days.play import play  # noqa: E402
from days.result import Calls, Result  # noqa: E402

SECONDS = 6
# A day's defaults are the cloud's: three members, syncs of 5 ms, a round trip of 2 ms.
LOADS = {
    "1 caller on each member": Day(SECONDS, busy_callers=1),
    "10 callers on each member": Day(SECONDS, busy_callers=10),
    "100 callers on each member": Day(SECONDS, busy_callers=100, connections=10),
    "1,000 puts a second at random": Day(SECONDS, rate=1000, connections=10),
}
BAD_DAYS = {
    "**Slow disks**: all syncs take 1.2 s; 60 puts a second at the followers": Day(sync=1.2, rate=60, spares_leader=True),
    "**Hiccups**: all disks stall for 2 s, three times; 120 puts a second, 500 leases":
        Day(stalls=[(1, 2), (5, 2), (9, 2)], rate=120, leases=500),
    "**Far apart**: a round trip of 600 ms; 60 puts a second, 500 leases": Day(round_trip=0.6, rate=60, leases=500),
    "**Stampede**: 5,000 callers put, get, list and lock at once, at the followers; syncs of 50 ms, 60 ms apart":
        Day(sync=0.05, round_trip=0.06, crowd=5000, crowd_calls=["put", "get", "list", "lock"], connections=100,
            spares_leader=True),
    "**Flood**: 90 puts of 1 MB at once through a follower, over links of 50 MB/s; 60 small puts a second":
        Day(bandwidth=50 * MEGABYTE, large_puts=90, rate=60, connections=10, spares_leader=True),
}
ATTEMPTS = 3


def measure(day: Day, binary: str) -> Result:
    for _ in range(ATTEMPTS):
        with tempfile.TemporaryDirectory(prefix="bench-") as logs:
            if not (result := play(day, binary, Path(logs))).is_disturbed:
                return result
    sys.exit(f"the machine is too busy for this: {day}")


def report(options: argparse.Namespace) -> str:
    if (reason := namespaces.missing()) is not None:
        return f"Not measured: {reason}."

    def both(day: Day) -> list[Result]:
        scaled = dataclasses.replace(day, seconds=day.seconds * options.scale)
        return [measure(scaled, binary) for binary in (options.etcd, options.ours)]

    loads = [["Puts of 200 B", "callers at", "puts per s", "median, ms", "p99, ms", "failed"]]
    for name, day in LOADS.items():
        loads += load_rows(name, day.seconds * options.scale, both(day))
    bad_days = [["Bad day", "served", "failed", "elections", "lost leases", "longest gap, s"]]
    bad_days += [bad_day_row(name, both(day)) for name, day in BAD_DAYS.items()]
    return f"{page.table(loads)}\n\n{page.table(bad_days)}"


def load_rows(name: str, seconds: float, results: list[Result]) -> list[list[str]]:
    cells: list[Callable[[Calls], str]] = [
        lambda calls: f"{calls.served / seconds:,.0f}", lambda calls: page.figure(1000 * calls.median),
        lambda calls: page.figure(1000 * calls.percentile_99), lambda calls: f"{calls.failed:,}"]
    return [
        [name, place, *(" / ".join(cell(result.calls[f"put at {place}"]) for result in results) for cell in cells)]
        for place in ("leader", "followers")]


def bad_day_row(name: str, results: list[Result]) -> list[str]:
    columns = [
        [f"{one.served:,}", f"{one.failed:,}", f"{one.elections}", f"{one.lost_leases}", f"{one.longest_gap:.1f}"]
        for one in results]
    return [name, *(" / ".join(pair) for pair in zip(*columns, strict=True))]
