"""A real API server of Kubernetes on three members, which are restarted in turn while it writes, deletes and compacts.

    python Tests/Trouble/kubernetes.py --objects 150000 --restarts 20

Afterwards every member, started from its database file alone, must have exactly the objects that were created and not deleted.
Exits with 0 if so, with 1 if not, and with 77 when there is no API server (`Scripts/setup test` brings one).
"""

import argparse
import http.client
import itertools
import json
import os
import random
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "EndToEnd"))
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

from harness import contents, settings  # noqa: E402
from harness.cluster import OURS, Cluster  # noqa: E402
from harness.member import clean_environment  # noqa: E402
from harness.ports import free_port  # noqa: E402
from harness.waiting import wait_until  # noqa: E402

API_SERVER = settings.REPOSITORY / ".kubernetes/bin/kube-apiserver"
SKIPPED = 77
OBJECTS = "/api/v1/namespaces/default/configmaps"
KEYS = b"/registry/configmaps/default/"
WORKERS = 16
# A worker changes only so many of its oldest objects, so that what was changed is also deleted during the run.
CHANGED = 100
# The seconds after which something that is tried again and again counts as failed.
LIMIT = 180.0
BEGAN = time.monotonic()


def log(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:7.1f} {text}", flush=True)


class ApiServer:
    def __init__(self, directory: Path, cluster: Cluster, compaction_seconds: int):
        self.port, self.token = free_port(), secrets.token_hex(16)
        self.directory = directory
        directory.mkdir()
        (directory / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", "accounts.key", "2048"], cwd=directory, check=True, capture_output=True)
        command = [
            str(API_SERVER), "--etcd-servers=" + ",".join(f"http://{endpoint}" for endpoint in cluster.endpoints()),
            f"--etcd-compaction-interval={compaction_seconds}s", "--bind-address=127.0.0.1", f"--secure-port={self.port}",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
            "--cert-dir=.", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
        ]
        environment = {name: value for name, value in clean_environment().items() if "proxy" not in name.lower()}
        with open(directory / "log.txt", "wb") as output:
            self.process = subprocess.Popen(
                command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Connection:
    def __init__(self, server: ApiServer):
        self.server = server
        # The API server makes itself a certificate, and is reached over loopback only.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        self.connection = http.client.HTTPSConnection("127.0.0.1", server.port, context=context, timeout=60)
        self.retries = 0

    def insist(self, method: str, path: str, body: object = None, done_before: int = 0) -> bytes:
        """Repeats a request until its outcome is known. `done_before` is the status that says that a lost attempt got through."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.server.token}", "Content-Type": kind}
        until = time.monotonic() + LIMIT
        for attempt in itertools.count():
            try:
                self.connection.request(method, path, None if body is None else json.dumps(body), headers)
                response = self.connection.getresponse()
                status, answer = response.status, response.read()
            except (OSError, http.client.HTTPException) as error:
                self.connection.close()
                status, answer = 503, repr(error).encode()
            if status < 300 or (attempt > 0 and status == done_before):
                break
            # While the server starts, what it has yet to set up is refused or not found.
            is_passing = status >= 500 or status == 429 or method == "GET"
            if not is_passing or time.monotonic() > until or self.server.process.poll() is not None:
                raise RuntimeError(f"{method} {path}: {status} {answer[:500]!r}")
            self.retries += 1
            time.sleep(0.1)
        return answer


class Worker:
    """Creates, changes and deletes objects of its own, and knows what each should hold."""

    def __init__(self, number: int, server: ApiServer, seed: int):
        self.connection = Connection(server)
        self.random = random.Random(seed * WORKERS + number)
        self.texts = (f"w{number}-{count:08}" for count in itertools.count())
        self.oldest_first: deque[str] = deque()
        self.objects: dict[str, str] = {}
        self.deleted = 0

    def create(self, count: int = 1) -> None:
        for name in itertools.islice(self.texts, count):
            text = f"[{name}]"
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"text": text}}
            self.connection.insist("POST", OBJECTS, body, done_before=409)
            self.oldest_first.append(name)
            self.objects[name] = text

    def churn(self, pause: float, stop: threading.Event) -> None:
        while not stop.wait(pause):
            self.create()
            name = self.oldest_first[self.random.randrange(min(CHANGED, len(self.oldest_first)))]
            self.objects[name] = f"[{next(self.texts)}]"
            self.connection.insist("PATCH", f"{OBJECTS}/{name}", {"data": {"text": self.objects[name]}})
            name = self.oldest_first.popleft()
            self.connection.insist("DELETE", f"{OBJECTS}/{name}", done_before=404)
            del self.objects[name]
            self.deleted += 1


def restart_in_turn(cluster: Cluster, chance: random.Random) -> None:
    for member in cluster.members:
        time.sleep(chance.uniform(0, 2))
        code = member.stop(LIMIT)
        assert code in (0, -signal.SIGTERM), f"{member} stopped with {code}:\n{member.log_end()}"
        member.start()


def work(options: argparse.Namespace, cluster: Cluster, server: ApiServer) -> dict[bytes, str]:
    """Returns the keys of the objects that exist in the end, each with the text that it holds."""
    Connection(server).insist("GET", "/readyz")
    Connection(server).insist("GET", "/api/v1/namespaces/default")
    workers = [Worker(number, server, options.seed) for number in range(WORKERS)]
    stop, chance = threading.Event(), random.Random(options.seed)
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(lambda worker: worker.create(-(-options.objects // WORKERS)), workers))
        log(f"{sum(len(worker.objects) for worker in workers)} objects created")
        churning = [pool.submit(worker.churn, WORKERS / options.rate, stop) for worker in workers]
        try:
            for number in range(1, options.restarts + 1):
                restart_in_turn(cluster, chance)
                log(f"rolling restart {number}; {sum(worker.deleted for worker in workers)} objects deleted so far")
                if any(future.done() for future in churning):
                    break
        finally:
            stop.set()
        for future in churning:
            future.result()
    log(f"{sum(worker.connection.retries for worker in workers)} requests were repeated")
    return {KEYS + name.encode(): text for worker in workers for name, text in worker.objects.items()}


def differences(found: contents.Contents, expected: dict[bytes, str]) -> str:
    """An object's text is somewhere in Kubernetes' own encoding."""
    holds = {key: expected.get(key, "").encode() in value for key, (value, _) in found.items() if key.startswith(KEYS)}
    return contents.difference(holds, dict.fromkeys(expected, True))


def run(options: argparse.Namespace, directory: Path) -> list[str]:
    with ExitStack() as running:
        cluster = Cluster(directory, [OURS] * 3, compaction_sleep_interval=options.compaction_pause)
        running.enter_context(closing(cluster)).start()
        server = running.enter_context(closing(ApiServer(directory / "apiserver", cluster, options.compaction_seconds)))
        expected = work(options, cluster, server)
        # Old records that a member has failed to drop show only when the deletes behind them are gone.
        last = cluster.revision()
        wait_until(
            lambda: all(member.ask("Maintenance.HashKV").compact_revision >= last for member in cluster.members),
            "the API server to compact the last change", LIMIT, interval=1.0)
        server.close()
        for member in cluster.members:
            member.ask("KV.Compact", revision=member.put("end").header.revision, physical=True, timeout=LIMIT)
        # At a compaction's own revision, the response depends on whether the member has kept that compaction's hash.
        cluster.members[0].put("end")
        cluster.assert_equal_hashes()
        found = {f"{member.name} as it runs": contents.served(member.endpoint) for member in cluster.members}
        cluster.each(lambda member: member.stop(LIMIT))
        for member in cluster.members:
            found[f"{member.name} from its database"] = contents.in_database(member.data_dir, member.directory / "alone")
    results = {where: differences(held, expected) for where, held in found.items()}
    for where, difference in results.items():
        log(f"{where}: {difference or f'exactly the {len(expected)} objects'}")
    return [difference for difference in results.values() if difference]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, default=150_000, help="objects in the store (150,000)")
    parser.add_argument("--restarts", type=int, default=20, help="how often all members are restarted in turn (20)")
    parser.add_argument("--rate", type=float, default=100, help="objects created, changed and deleted a second, at most (100)")
    parser.add_argument("--compaction-seconds", type=int, default=10, help="how often the API server compacts (10)")
    parser.add_argument(
        "--compaction-pause", default="50ms", help="between a compaction's steps: long, so that many stops meet one (50ms)")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 31), help="random by default")
    options = parser.parse_args()
    if not API_SERVER.exists():
        print(f"skipped: {API_SERVER} is missing")
        return SKIPPED
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    directory = Path(tempfile.mkdtemp(prefix="kubernetes-"))
    log(f"seed {options.seed}, {settings.UNDER_TEST}, everything in {directory}")
    violations = run(options, directory)
    print(f"violations: {len(violations)}")
    if not violations:
        shutil.rmtree(directory)
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
