"""Takes ours and genuine etcd, with default flags, through the same bad days, each drawn from a seed, and compares them.

    python Tests/Trouble/bad_days.py --seeds 100 --jobs 4 --results days.jsonl
    python Tests/Trouble/bad_days.py --seed 17 --verbose

days/day.py says what a day may bring, and days/verdict.py when ours is worse. It must run as root and needs /dev/net/tun.
Exits with 1 if ours was worse on a day or a run broke, and with 77 if there are no namespaces or the machine was always too busy.
"""

import argparse
import collections
import json
import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "EndToEnd"))

import namespaces  # noqa: E402
from days.day import draw  # noqa: E402
from days.play import Broken, play  # noqa: E402
from days.result import Result  # noqa: E402
from days.verdict import worse  # noqa: E402

from harness import settings  # noqa: E402

SKIPPED = 77
# In place of those that a busy machine has disturbed.
SPARE_RUNS = 2
HOLDS, NOISE, WORSE, BROKEN, BUSY = "no worse", "worse only within noise", "WORSE", "BROKEN", "machine too busy"


@dataclass
class Comparison:
    seed: int
    verdict: str = HOLDS
    reasons: list[str] = field(default_factory=list)
    ours: list[Result] = field(default_factory=list)
    etcd: list[Result] = field(default_factory=list)

    def text(self, is_verbose: bool) -> str:
        sides = {"ours": self.ours, "etcd": self.etcd}
        counts = [f"{side}: {'; '.join(map(str, results))}" for side, results in sides.items() if results]
        lines = [" | ".join([f"seed {self.seed}: {self.verdict}", str(draw(self.seed)), *counts]), *self.reasons]
        for side, results in sides.items():
            for result in results[:1]:
                lines += [
                    f"{side}, {kind}: {calls}" for kind, calls in result.calls.items()
                    if is_verbose or self.verdict == WORSE and side == "ours" and calls.failed]
        return "\n    ".join(lines)


def undisturbed(results: list[Result]) -> list[Result]:
    return [result for result in results if not result.is_disturbed]


def compare(seed: int, options: argparse.Namespace) -> Comparison:
    """Both run again only while ours looks worse. A disturbed run can clear ours, but neither accuse it nor excuse it."""
    day, comparison, logs = draw(seed), Comparison(seed), options.directory / f"seed-{seed}"
    sides = (("etcd", options.etcd, comparison.etcd), ("ours", options.ours, comparison.ours))
    pairs = 0
    for number in range(1, options.runs + SPARE_RUNS + 1):
        try:
            for side, binary, results in sides:
                if len(undisturbed(results)) == pairs:
                    results.append(play(day, binary, logs / f"{side}-{number}"))
        except Broken as error:
            comparison.verdict, comparison.reasons = BROKEN, [str(error), f"logs: {logs}"]
            return comparison
        pairs = min(len(undisturbed(results)) for _, _, results in sides)
        if not (reasons := worse(day, comparison.ours, undisturbed(comparison.etcd), not options.counts_only)):
            break
        if pairs == options.runs:
            comparison.verdict, comparison.reasons = WORSE, [*reasons, f"logs: {logs}"]
            return comparison
        if pairs:
            comparison.verdict, comparison.reasons = NOISE, reasons
    else:
        lag = max(result.lag for result in comparison.ours + comparison.etcd)
        comparison.verdict, comparison.reasons = BUSY, [f"the callers ran up to {lag} s late"]
    shutil.rmtree(logs)
    return comparison


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, action="append", help="only this day; may be given again")
    parser.add_argument("--first", type=int, default=1, help="the first seed (1)")
    parser.add_argument("--seeds", type=int, default=10, help="how many days (10)")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="begin no day after this time")
    parser.add_argument("--jobs", type=int, default=1, help="days at a time; two cores bear four (1)")
    # With two, etcd is now and then worse than itself.
    parser.add_argument("--runs", type=int, default=4, help="of each server, before ours counts as worse (4)")
    parser.add_argument("--counts-only", action="store_true", help="leave out the gaps, for a machine that has other work")
    parser.add_argument("--ours", default=settings.UNDER_TEST, help="ETCD_UNDER_TEST, or the newest build")
    parser.add_argument("--etcd", default=settings.GENUINE_SERVERS.get("3.5", settings.GENUINE), help="the newest 3.5")
    parser.add_argument("--results", type=Path, help="a line of JSON for each day; those that it has judged are not run again")
    parser.add_argument("--directory", type=Path, help="where the logs of failures are kept")
    parser.add_argument("--verbose", action="store_true", help="print each kind of call")
    return parser.parse_args()


def main() -> int:
    options = arguments()
    if (reason := namespaces.missing()) is not None:
        print(f"skipped: {reason}")
        return SKIPPED
    options.directory = options.directory or Path(tempfile.gettempdir()) / f"bad-days-{os.getpid()}"
    seeds = options.seed or range(options.first, options.first + options.seeds)
    earlier = map(json.loads, options.results.read_text().splitlines()) if options.results and options.results.exists() else []
    verdicts = {one["seed"]: one["verdict"] for one in earlier if one["seed"] in seeds and one["verdict"] not in (BUSY, BROKEN)}
    end = time.monotonic() + options.seconds

    def judge(seed: int) -> None:
        if time.monotonic() > end:
            return
        comparison = compare(seed, options)
        verdicts[seed] = comparison.verdict
        print(f"{comparison.text(options.verbose)}\n", end="", flush=True)
        if options.results:
            with options.results.open("a") as file:
                file.write(json.dumps(asdict(comparison) | {"day": asdict(draw(seed))}) + "\n")

    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(judge, [seed for seed in seeds if seed not in verdicts]))
    days = collections.defaultdict(list)
    for seed, verdict in sorted(verdicts.items()):
        days[verdict].append(seed)
    print(f"{len(verdicts)} days:", ", ".join(
        f"{len(found)} {verdict}" + ("" if verdict == HOLDS else f" {found}") for verdict, found in days.items()))
    return 1 if WORSE in days or BROKEN in days else SKIPPED if list(days) == [BUSY] else 0


if __name__ == "__main__":
    sys.exit(main())
