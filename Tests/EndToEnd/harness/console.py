"""`etcdctl console`, and a headless Chromium that looks at it."""

import http.client
import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import Browser, expect, sync_playwright

from . import settings
from .ports import free_port

# Milliseconds that a page is given for anything, on a busy machine.
PATIENCE = 60_000
expect.set_options(timeout=PATIENCE)


class Console:
    """A running `etcdctl console`."""

    def __init__(
        self, endpoints: list[str], *flags: str, etcdctl: str = settings.ETCDCTL_UNDER_TEST, port: int = 0, **variables: str
    ):
        self.port = port or free_port()
        self.process = subprocess.Popen(
            [etcdctl, "console", "--endpoints", ",".join(endpoints), "--port", str(self.port), *flags],
            env={"PATH": os.environ["PATH"], **variables}, cwd="/", stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        found = re.search(r"(http://\S+/)#token=(\w+)", line)
        assert found, f"etcdctl console printed {line!r}"
        self.link, self.url, self.token = found[0], found[1], found[2]

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE / 1000)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def call(self, name: str, /, **fields: Any) -> tuple[int, Any]:
        status, body = self.request("POST", f"/api/{name}", json.dumps(fields).encode(), Authorization=f"Bearer {self.token}")
        return status, json.loads(body)

    def interrupt(self) -> int:
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(PATIENCE / 1000)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


@contextmanager
def chromium() -> Iterator[Browser]:
    """Debian's Chromium, which can reach nothing but 127.0.0.1."""
    program = shutil.which("chromium")
    assert program, "no chromium: Scripts/setup test installs it"
    flags = [
        "--disable-background-networking", "--disable-component-update", "--no-proxy-server", "--disable-gpu",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=flags)
        try:
            yield browser
        finally:
            browser.close()
