"""Programs that nobody here wrote run against the server under test: their own tests, and a database that fails over."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "EndToEnd")]

import environments  # noqa: E402
from harness.second_run import ForeignTimeout  # noqa: E402
from programs import TIMED_OUT  # noqa: E402

# The least number of its own tests that a program must have passed: fewer would mean that it skipped what matters.
LEAST = {"aetcd": 91, "tooz": 65, "etcd3gw": 39, "python-etcd": 17, "patroni": 1}
# Each against the server itself, and by way of the proxies. They start members of their own in python-etcd.
RUNS = [(name, before) for name in LEAST for before in ("", "gateway", "grpc-proxy") if name != "python-etcd" or not before]
TIME_LIMIT = 600


@pytest.fixture(scope="session")
def runs(request):
    """All programs that are asked for at once: they mostly wait for leases and time-outs."""
    place = Path(tempfile.mkdtemp(prefix="programs-"))
    # PostgreSQL runs as a user of its own.
    place.chmod(0o755)
    for file in environments.REQUIREMENTS.glob("*.txt"):
        environments.python(file.stem)
    namespace = ["unshare", "--net"] if os.geteuid() == 0 else ["unshare", "--user", "--map-root-user", "--net"]
    processes = {}
    try:
        for name, before in (tuple(test.callspec.params.values()) for test in request.session.items):
            output = open(place / f"{name}{before}.log", "wb")
            processes[name, before] = subprocess.Popen(
                [*namespace, sys.executable, str(HERE / "programs.py"), name, before, str(place / f"{name}{before}")],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        yield place, processes
    finally:
        for process in processes.values():
            if process.poll() is None:
                process.terminate()
                process.wait()
        shutil.rmtree(place, ignore_errors=True)


@pytest.mark.parametrize(("name", "before"), RUNS)
def test_program(runs, name: str, before: str):
    place, processes = runs
    code = processes[name, before].wait(TIME_LIMIT)
    output = (place / f"{name}{before}.log").read_text(errors="replace")
    if code == TIMED_OUT:
        raise ForeignTimeout(output[-15000:])
    # Why members ended stands last, where no cut of a long output loses it.
    printed = "".join(re.findall(r"Captured stderr \w+ -+\n(.*?)^(?:-----|=====|_____)", output, re.DOTALL | re.MULTILINE))
    ends = [line[:400] for line in printed.splitlines() if not re.match(r'{"level":"(info|warn)"', line)]
    assert code == 0, "\n".join([output[-15000:], *ends[:10]])
    passed = re.findall(r"(\d+) passed", output)
    assert passed and int(passed[-1]) >= LEAST[name], output[-4000:]
