"""Takes one cluster through one day.

`play` runs this module as the first process of new namespaces, so that runs do not meet and nothing outlives one.
"""

import asyncio
import gc
import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import asdict
from pathlib import Path

from days.callers import Callers, Endpoint
from days.day import Day
from days.machines import Machine, Machines
from days.result import Result
from days.rpc import PORT, PROXY_PORT, Channel, Failed
from days.wire import field, fields

TESTS = Path(__file__).resolve().parents[2]
# Seconds, for a cluster to start and for a whole run.
START_TIMEOUT, RUN_TIMEOUT = 60, 240
TICK = 0.05


class Broken(Exception):
    """A run without a result: a member has ended, or failed while disks and links were fast."""


def play(day: Day, binary: str, logs: Path) -> Result:
    logs.mkdir(parents=True, exist_ok=True)
    try:
        done = subprocess.run([
            "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, "-m", "days.play",
            json.dumps(asdict(day)), os.path.abspath(binary), os.path.abspath(logs),
        ], capture_output=True, text=True, timeout=RUN_TIMEOUT, check=False,
            env=os.environ | {"PYTHONPATH": f"{TESTS / 'Trouble'}:{TESTS / 'EndToEnd'}"})
    except subprocess.TimeoutExpired:
        raise Broken(f"{logs.name} did not end in {RUN_TIMEOUT} s") from None
    if done.returncode != 0:
        (logs / "error.log").write_text(done.stderr)
        raise Broken(f"{logs.name}: {(done.stderr.splitlines() or [str(done.returncode)])[-1]}")
    return Result.from_json(json.loads(done.stdout))


async def statuses(channels: list[Channel]) -> list[dict]:
    return [fields(response) for response in await asyncio.gather(*(one.call("Maintenance/Status") for one in channels))]


async def term(channels: list[Channel]) -> int:
    return max(status[6] for status in await statuses(channels))


async def find_leader(machines: Machines, channels: list[Channel]) -> int:
    """Waits until all know the same one."""
    deadline = time.monotonic() + START_TIMEOUT
    while time.monotonic() < deadline:
        machines.check_running()
        await asyncio.sleep(0.1)
        try:
            known = await statuses(channels)
        except Failed:
            continue
        for number, status in enumerate(known):
            if all(other.get(4) == fields(status[1])[2] for other in known):
                return number
    raise TimeoutError("the cluster has no leader")


async def enable_auth(channels: list[Channel]) -> str:
    """Logs the channels in as root, and returns the token of a user who may read and write all keys."""
    channel = channels[0]
    for name in ("root", "caller"):
        await channel.call("Auth/UserAdd", field(1, name) + field(2, "password"))
        await channel.call("Auth/RoleAdd", field(1, name))
        await channel.call("Auth/UserGrantRole", field(1, name) + field(2, name))
    await channel.call("Auth/RoleGrantPermission", field(1, "caller") + field(2, field(1, 2) + field(2, "a") + field(3, "z")))
    await channel.call("Auth/AuthEnable")
    root, caller = [
        fields(await channel.call("Auth/Authenticate", field(1, name) + field(2, "password")))[2].decode()
        for name in ("root", "caller")]
    for one in channels:
        one.token = root
    return caller


async def endure(day: Day, machines: Machines, leader: Machine) -> float:
    """Makes the day's incidents, until its end. Returns the lag."""
    loop, began, lag = asyncio.get_running_loop(), time.monotonic(), 0.0
    if day.leader_dies_at:
        loop.call_later(day.leader_dies_at, machines.kill, leader)
    for start, length in day.stalls:
        loop.call_later(start, machines.stall, began + start + length)
    for start, length in day.pauses:
        loop.call_later(start, machines.signal, signal.SIGSTOP)
        loop.call_later(start + length, machines.signal, signal.SIGCONT)
    while (now := time.monotonic()) < began + day.seconds:
        await asyncio.sleep(TICK)
        lag = max(lag, time.monotonic() - now - TICK)
    return round(lag, 3)


async def run(day: Day, machines: Machines) -> Result:
    hosts = [machine.namespace.client_address for machine in machines.all]
    operators = [Channel(host, machines.tls) for host in hosts]
    while (leader := await find_leader(machines, operators)) and day.closed_port:
        [status] = await statuses(operators[:1])
        await operators[leader].call("Maintenance/MoveLeader", field(1, fields(status[1])[2]))
    token = await enable_auth(operators) if day.auth else ""
    port = PROXY_PORT if day.proxy else PORT
    leader = await find_leader(machines, [Channel(host, None, port=port) for host in hosts] if day.proxy else operators)
    called = hosts[leader + bool(day.leader_dies_at):] + hosts[:leader]
    callers = Callers(day, [
        Endpoint(
            "leader" if host == hosts[leader] else "followers", Channel(host, machines.tls, token, port),
            [Channel(host, machines.tls, token, port) for _ in range(day.connections)])
        for host in called])
    operators = [operators[hosts.index(host)] for host in called]
    await callers.prepare()
    first_term = await term(operators)

    machines.slow_down(day, machines.all[leader])
    callers.start()
    lag = await endure(day, machines, machines.all[leader])
    machines.check_running()
    # The leases are asked for first, so that what is revoked only after the day does not count.
    leases = asyncio.gather(callers.leases_left("renewed"), callers.leases_left("abandoned"))
    await asyncio.wait([leases], timeout=1)
    machines.heal()
    (renewed, abandoned), _ = await asyncio.gather(leases, callers.stop())
    machines.check_running()
    return Result(
        calls={kind: tally.calls() for kind, tally in sorted(callers.tallies.items())},
        elections=await term(operators) - first_term, lost_leases=day.leases - renewed, kept_leases=abandoned, lag=lag)


def processor_time() -> float:
    """Of all processes in these namespaces."""
    ticks = 0
    for status in Path("/proc").glob("[0-9]*/stat"):
        ticks += sum(map(int, status.read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def main() -> None:
    day, binary, logs = Day(**json.loads(sys.argv[1])), sys.argv[2], Path(sys.argv[3])
    data = logs / "data"
    data.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "data", data], check=True)
    # A collection among thousands of calls would count as lag, and the run is short.
    gc.disable()
    result = asyncio.run(run(day, Machines(day, binary, data, logs)))
    result.processor = processor_time()
    print(json.dumps(asdict(result)))


if __name__ == "__main__":
    main()
