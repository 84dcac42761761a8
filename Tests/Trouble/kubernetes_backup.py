"""A real API server on three members with a backup in S3: leaders are killed, the bucket goes away, all members are destroyed.

    python Tests/Trouble/kubernetes_backup.py --objects 20000 --outage 60

An API server on the restored cluster must serve every object as it was at most 2 s before the end, and take writes.
Exits with 0 if so, with 1 if not, and with 77 without the API server or MinIO (`Scripts/setup test` brings them).
"""

import argparse
import json
import math
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "EndToEnd"))

from kubernetes import API_SERVER, LIMIT, OBJECTS, SKIPPED, WORKERS, ApiServer, Connection, Worker, log  # noqa: E402

from harness import settings  # noqa: E402
from harness.cluster import OURS, Cluster  # noqa: E402
from harness.member import clean_environment  # noqa: E402
from harness.s3 import S3Server  # noqa: E402

# Seconds of acknowledged writes that the end may cost.
ALLOWED_LOSS = 2.0


@dataclass
class Write:
    # None for a deletion.
    text: str | None
    acknowledged: float = math.inf


class RecordingConnection(Connection):
    """Keeps the writes of each object in order, the one in flight too."""

    def __init__(self, server: ApiServer) -> None:
        super().__init__(server)
        self.writes: dict[str, list[Write]] = {}

    def insist(self, method: str, path: str, body: object = None, done_before: int = 0) -> bytes:
        fields = body if isinstance(body, dict) else {}
        write = Write(fields.get("data", {}).get("text"))
        name = fields["metadata"]["name"] if method == "POST" else path.rpartition("/")[2]
        self.writes.setdefault(name, []).append(write)
        response = super().insist(method, path, body, done_before)
        write.acknowledged = time.monotonic()
        return response


def ready(directory: Path, cluster: Cluster, running: ExitStack) -> ApiServer:
    server = running.enter_context(closing(ApiServer(directory, cluster, compaction_seconds=10)))
    for path in ("/readyz", "/api/v1/namespaces/default"):
        Connection(server).insist("GET", path)
    return server


def kill_leader(cluster: Cluster, chance: random.Random) -> None:
    time.sleep(chance.uniform(1, 4))
    leader = cluster.leader()
    leader.kill()
    log(f"killed the leader {leader.name}; {cluster.leader().name} leads")
    leader.start()


def make_trouble(options: argparse.Namespace, cluster: Cluster, s3: S3Server) -> None:
    chance = random.Random(options.seed)
    for _ in range(options.kills):
        kill_leader(cluster, chance)
    log("the bucket freezes")
    s3.freeze()
    time.sleep(options.outage / 2)
    log("the bucket refuses connections")
    s3.stop()
    back = time.monotonic() + options.outage / 2
    kill_leader(cluster, chance)
    time.sleep(max(0, back - time.monotonic()))
    s3.start()
    log("the bucket is back")
    time.sleep(options.calm + chance.random())


def work_until_destroyed(
    options: argparse.Namespace, cluster: Cluster, server: ApiServer, s3: S3Server
) -> tuple[dict[str, list[Write]], float]:
    """All writes by object, and when the members were killed."""
    workers = [Worker(number, server, options.seed) for number in range(WORKERS)]
    connections = [RecordingConnection(server) for _ in workers]
    for worker, connection in zip(workers, connections):
        worker.connection = connection
    stop = threading.Event()
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(lambda worker: worker.create(-(-options.objects // WORKERS)), workers))
        log(f"{sum(len(worker.objects) for worker in workers)} objects created")
        churning = [pool.submit(worker.churn, WORKERS / options.rate, stop) for worker in workers]
        try:
            make_trouble(options, cluster, s3)
            # A worker ends early only by an error.
            for future in churning:
                if future.done():
                    future.result()
            end = time.monotonic()
            cluster.kill_all()
        finally:
            stop.set()
            # It ends the requests in flight.
            server.close()
    for member in cluster.members:
        shutil.rmtree(member.data_dir)
    log("all members and their directories are destroyed")
    return {name: writes for connection in connections for name, writes in connection.writes.items()}, end


def restore(cluster: Cluster, url: str) -> None:
    for member in cluster.members:
        values = member.settings()
        flags = ("data-dir", "name", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls")
        command = [settings.ETCDUTL_UNDER_TEST, "backup", "restore", url, *(f"--{flag}={values[flag]}" for flag in flags)]
        done = subprocess.run(command, capture_output=True, text=True, env=clean_environment(), timeout=LIMIT)
        assert done.returncode == 0, f"{member.name} cannot be restored: {done.stderr}"


def judge(history: dict[str, list[Write]], found: dict[str, str], end: float) -> list[str]:
    violations = [f"{name} was never written" for name in found.keys() - history.keys()]
    ages = []
    for name, writes in history.items():
        states = [None, *(write.text for write in writes)]
        if found.get(name) not in states:
            violations.append(f"{name} holds {found[name]}, which was never written")
            continue
        kept = max(count for count, state in enumerate(states) if state == found.get(name))
        ages += [end - write.acknowledged for write in writes[kept:] if write.acknowledged < math.inf]
    last = sum(0 <= end - write.acknowledged <= ALLOWED_LOSS for writes in history.values() for write in writes)
    log(f"{len(found)} objects; {len(ages)} acknowledged writes are missing, the oldest by {max(ages, default=0):.2f} s")
    if max(ages, default=0) > ALLOWED_LOSS:
        violations.append(f"{sum(age > ALLOWED_LOSS for age in ages)} writes older than {ALLOWED_LOSS} s are missing")
    if not last:
        violations.append("nothing was written just before the end, so the run shows nothing")
    return violations


def run(options: argparse.Namespace, directory: Path) -> list[str]:
    with ExitStack() as running:
        s3 = running.enter_context(S3Server(directory))
        os.environ.update(s3.environment)
        cluster = running.enter_context(closing(Cluster(directory / "lost", [OURS] * 3, backup_url=s3.url()))).start()
        history, end = work_until_destroyed(options, cluster, ready(directory / "apiserver", cluster, running), s3)

        restored = running.enter_context(closing(Cluster(directory / "restored", [OURS] * 3, "restored", backup_url=s3.url())))
        restore(restored, s3.url())
        server = ready(directory / "apiserver-restored", restored.start(), running)
        items = json.loads(Connection(server).insist("GET", OBJECTS))["items"]
        violations = judge(history, {item["metadata"]["name"]: item["data"]["text"] for item in items}, end)
        Worker(WORKERS, server, options.seed).create(10)
        log("the API server takes writes on the restored cluster")
        server.close()
        restored.assert_equal_hashes()
    return violations


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, default=20_000, help="objects in the store (20,000)")
    parser.add_argument("--rate", type=float, default=50, help="objects created, changed and deleted a second, at most (50)")
    parser.add_argument("--kills", type=int, default=3, help="leaders killed before the outage; one more is during it (3)")
    parser.add_argument("--outage", type=float, default=60, help="seconds without the bucket: frozen, then stopped (60)")
    parser.add_argument("--calm", type=float, default=20, help="seconds between the bucket's return and the end (20)")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 31), help="random by default")
    options = parser.parse_args()
    if not API_SERVER.exists() or not S3Server.available():
        print("skipped: the API server or MinIO is missing")
        return SKIPPED
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    directory = Path(tempfile.mkdtemp(prefix="kubernetes-backup-"))
    log(f"seed {options.seed}, {settings.UNDER_TEST}, everything in {directory}")
    violations = run(options, directory)
    print(*violations[:20], f"violations: {len(violations)}", sep="\n")
    if not violations:
        shutil.rmtree(directory)
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
