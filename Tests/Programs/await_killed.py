"""A plugin of pytest for tests that kill a member and reuse its ports after a fixed time: `kill` waits for the end."""

import subprocess


def kill(process: subprocess.Popen[bytes]) -> None:
    original(process)
    process.wait(60)


original = subprocess.Popen.kill
subprocess.Popen.kill = kill  # type: ignore[method-assign, assignment]
