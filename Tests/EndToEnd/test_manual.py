"""What the README tells people to type, typed as it stands there.

The servers have the ports that it names, so they run in a network namespace of their own.
"""

import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from harness import settings
from harness.member import clean_environment
from test_cluster_script import run_with  # noqa: F401

TOOLS = Path(settings.ETCDCTL_UNDER_TEST).parent


def blocks(page: str, heading: str) -> list[str]:
    """The blocks of commands below a heading."""
    text = (settings.REPOSITORY / page).read_text()
    section = re.split(r"^#+ ", text.split(f"# {heading}\n", 1)[1], maxsplit=1, flags=re.M)[0]
    found = re.findall(r"(?:^(?: {4}.*)?\n)*^ {4}.*\n", section, re.M)
    return [re.sub(r"^ {4}", "", block, flags=re.M).strip("\n") for block in found]


def steps(block: str) -> list[tuple[str, str]]:
    """The commands of a session with what they print."""
    parts = re.split(r"^\$ ", block, flags=re.M)[1:]
    return [(command, output.rstrip("\n")) for command, _, output in (part.partition("\n") for part in parts)]


class Host:
    """A shell of a person, in a namespace and a folder."""

    def __init__(self, directory: Path, process: int):
        self.directory = directory
        self.prefix = ["nsenter", f"--net=/proc/{process}/ns/net"]

    def type(self, commands: str) -> str:
        environment = clean_environment() | {"PATH": f"{TOOLS}:{os.environ['PATH']}"}
        done = subprocess.run(
            [*self.prefix, "bash", "-euc", commands], cwd=self.directory, env=environment, capture_output=True, text=True,
            timeout=settings.COMMAND_TIMEOUT, check=False,
        )
        assert done.returncode in (0, 124), f"{commands}\n{done.stdout}{done.stderr}"
        return done.stdout.rstrip("\n")


def test_first_session(run_with):  # noqa: F811
    """The README's first commands against a member, and its backup."""
    run = run_with("member", settings.UNDER_TEST)
    host = Host(run.directory, run.process.pid)
    run.wait_healthy()
    # The member of `make run`, beside the three that the fixture brings.
    member = subprocess.Popen(
        [*host.prefix, settings.UNDER_TEST], cwd=run.directory, env=clean_environment(),
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )
    try:
        host.type("until etcdctl --command-timeout=1s get x; do :; done")
        session = next(block for block in blocks("README.md", "Run it") if "etcdctl put" in block)
        for command, output in steps(session):
            command = re.sub(r" +# .*", "", command)
            if command.startswith("export"):
                continue
            # A watch ends with the person's patience.
            assert host.type(f"timeout 2 {command}" if "watch" in command else command) == output, command
        backup = steps(blocks("README.md", "Back up and restore")[1])
        for command, output in backup[:-1]:
            assert host.type(command) == output, command
        member.send_signal(signal.SIGTERM)
        member.wait(20)
        member = subprocess.Popen(
            [*host.prefix, "bash", "-c", f"exec {TOOLS}/{backup[-1][0]}"], cwd=run.directory, env=clean_environment(),
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )
        assert host.type("until etcdctl --command-timeout=1s get greeting; do :; done") == "greeting\nhello"
    finally:
        member.kill()
        member.wait()


def test_a_mistake_is_undone_in_five_lines(directory):
    """The lines go to one shell, as if pasted. The member that the last one starts ends with the PID namespace."""
    isolated = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
    if subprocess.run([*isolated, "true"], check=False).returncode != 0:
        pytest.skip("no namespaces here")
    lines = [command for command, _ in steps(blocks("README.md", "Back up and restore")[0])]
    assert len(lines) == 5
    done = subprocess.run(
        [*isolated, "bash", "-euc", "\n".join(["ip link set lo up", *lines])], cwd=directory, capture_output=True, text=True,
        env=clean_environment() | {"PATH": f"{TOOLS}:{os.environ['PATH']}"}, timeout=settings.COMMAND_TIMEOUT, check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.startswith("OK\n1\n")
    assert done.stdout.endswith("config\nprecious\n")
