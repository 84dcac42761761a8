"""Runs one program of others against the server under test: programs.py NAME PROXY DIRECTORY, in a network of its own.

PROXY is what stands before the server: gateway, grpc-proxy, or nothing.

Each has the classic ports for itself, because it runs in a network namespace, so all can run at once.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "EndToEnd"))

import environments  # noqa: E402
from harness import second_run, settings  # noqa: E402
from harness.member import Member, clean_environment  # noqa: E402
from harness.proxy import Proxy  # noqa: E402


# The port that every client tries first.
CLASSIC_PORT = 2379
# What a proxy needs to look like the member behind it.
PROXY_FLAGS = {"gateway": [], "grpc-proxy": ["--advertise-client-url="]}

# What the clients raise when their own time is up. A watch that times out is not among it: an event may be lost.
CLIENT_TIMEOUTS = ("ConnectionTimeoutError", "OperationTimedOut")
# This program's exit code when nothing else failed and the server still ran (EX_TEMPFAIL).
TIMED_OUT = 75


@contextlib.contextmanager
def member(directory: Path, before: str):
    """A member on the classic port, or a proxy `before` it."""
    one = Member(settings.UNDER_TEST, directory)
    one.port, one.peer_port = CLASSIC_PORT + 10_000 if before else CLASSIC_PORT, CLASSIC_PORT + 1
    proxy = None
    try:
        one.start()
        if before:
            proxy = Proxy(before, [one.endpoint], directory, *PROXY_FLAGS[before], port=CLASSIC_PORT)
        yield
        for process in (one.process, proxy and proxy.process):
            assert not process or process.poll() is None, f"{process.args[:2]} ended with {process.returncode}:\n{one.log_end()}"
    finally:
        if proxy:
            proxy.close()
        one.close()


def own_tests(name: str, *arguments: str, directory: Path | None = None, **variables: str) -> int:
    """Runs pytest in a program's environment."""
    with tempfile.TemporaryDirectory() as scratch:
        # The plugin alone: other modules of the harness might hide the program's.
        shutil.copy(second_run.__file__, scratch)
        again = Path(scratch) / "again"
        command = [
            str(environments.python(name)), "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "second_run",
            f"--second-run={again}", *(f"--foreign-timeout={kind}" for kind in CLIENT_TIMEOUTS), *arguments]
        environment = clean_environment() | variables | {"PYTHONPATH": scratch}
        code = subprocess.run(command, cwd=directory, env=environment, timeout=600, check=False).returncode
        return TIMED_OUT if again.exists() else code


def aetcd(directory: Path, before: str) -> int:
    with member(directory, before):
        return own_tests(
            "aetcd", "--no-cov", "tests", directory=environments.source("aetcd"),
            TEST_ETCD_HTTP_URL="http://127.0.0.1:2379")


def tooz(directory: Path, before: str) -> int:
    # A process that tries to get a lock which another has may take a while to start beside other tests.
    with member(directory, before):
        return own_tests(
            "tooz", "--pyargs", "tooz.tests.test_coordination", directory=directory,
            TOOZ_TEST_URL="etcd3+http://127.0.0.1:2379?timeout=5&lock_timeout=30")


def etcd3gw(directory: Path, before: str) -> int:
    with member(directory, before):
        return own_tests(
            "tooz", "--pyargs", "etcd3gw.tests", directory=directory,
            TOOZ_TEST_HTTP_URL="http://127.0.0.1:2379", TOOZ_TEST_ETCD_PORT="2379")


def python_etcd(directory: Path, before: str) -> int:
    """The tests start three members by the name `etcd` themselves, and kill and restart them."""
    path = directory / "bin"
    path.mkdir(parents=True)
    (path / "etcd").symlink_to(settings.UNDER_TEST)
    shutil.copy(HERE / "await_killed.py", directory)
    # They give a new member two seconds to start, and never look. One that waits for a busy disk takes longer.
    variables = {"ETCD_ENABLE_V2": "true", "ETCD_UNSAFE_NO_FSYNC": "true"}
    # Older than the removal of `assertEquals` would be its only difference from its unit tests, which mock the server.
    return own_tests(
        "python-etcd", "-p", "await_killed", "--pyargs", "etcd.tests.integration.test_simple", directory=directory,
        PATH=f"{path}:{os.environ['PATH']}", **variables)


def patroni(directory: Path, before: str) -> int:
    import patroni_cluster

    return patroni_cluster.run(directory, before)


PROGRAMS = {"aetcd": aetcd, "tooz": tooz, "etcd3gw": etcd3gw, "python-etcd": python_etcd, "patroni": patroni}


def main() -> int:
    name, before, directory = sys.argv[1], sys.argv[2], Path(sys.argv[3])
    directory.mkdir(parents=True, exist_ok=True)
    # Whoever ends this program early ends what it has started, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return PROGRAMS[name](directory, before)


if __name__ == "__main__":
    sys.exit(main())
