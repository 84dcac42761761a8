"""What a Kubernetes API server costs the member below it. Each server gets the same work at the same pace, in about a minute:

    start    the API server starts on an empty store and fills its caches
    create   pods of about 3 kB are created, while five clients watch them
    steady   node leases are renewed, the status of pods is patched, events are written, single pods are read
    list     pods and events are listed, whole and in pages (events have no cache, so those lists reach the member)
    restart  the API server is killed, starts again and reads everything anew
    delete   a third of the pods are deleted
    idle     nothing but the API server's own business

The status of every response is checked, and so are the numbers of objects and of each watcher's events.
"""

import argparse
import http.client
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import calls
import cluster
import floors
import load
import page
from cluster import BASE, OURS
from meter import Meter

POD_COUNT, RATE, WORKERS, WATCHERS, NODES, APPLICATIONS = 3_000, 300, 16, 5, 200, 50
TOKEN = "load-token"
PODS = "/api/v1/namespaces/default/pods"
EVENTS = "/api/v1/namespaces/default/events"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
JSON, MERGE, BINARY = "application/json", "application/merge-patch+json", "application/vnd.kubernetes.protobuf"
METADATA = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
# The API server's names for the calls that write.
WRITES = ("create", "update", "delete")
# The rows that the README quotes.
PROCESSOR, MEMORY = "processor time, s", "peak resident memory, MiB"

# The API server makes its own certificate, and is reached over loopback only.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE

Object = dict[str, Any]


class Client:
    """One connection to the API server."""

    def __init__(self, port: int) -> None:
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=TLS, timeout=120)

    def open(self, method: str, path: str, body: Object | None = None, accept: str = JSON) -> http.client.HTTPResponse:
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": MERGE if method == "PATCH" else JSON, "Accept": accept}
        self.connection.request(method, path, None if body is None else json.dumps(body), headers)
        return self.connection.getresponse()

    def call(self, method: str, path: str, body: Object | None = None, accept: str = BINARY) -> bytes:
        response = self.open(method, path, body, accept)
        data = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {response.status} {data[:300]!r}")
        return data

    def close(self) -> None:
        self.connection.close()


def wait(what: str, condition: Callable[[], object], seconds: float = 90) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (OSError, RuntimeError, http.client.HTTPException):
            pass
        time.sleep(0.25)
    raise TimeoutError(f"waited in vain for {what}")


class APIServer:
    def __init__(self, binary: str, folder: Path, port: int, member: str) -> None:
        self.folder, self.port = folder, port
        self.process: subprocess.Popen[bytes] | None = None
        # Of the calls to the member by operation, as the API server saw them: how many, and their seconds together.
        self.counts: dict[str, float] = {}
        self.seconds: dict[str, float] = {}
        subprocess.run(["openssl", "genrsa", "-out", folder / "accounts.key", "2048"], check=True, capture_output=True)
        (folder / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
        self.command = [
            binary, f"--etcd-servers={member}", "--etcd-compaction-interval=20s", "--bind-address=127.0.0.1",
            f"--secure-port={port}", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/16", "--cert-dir=.", "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"]

    def start(self) -> None:
        environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
        path = self.folder / "apiserver.log"
        with path.open("ab") as log:
            self.process = subprocess.Popen(self.command, cwd=self.folder, env=environment, stdout=log, stderr=log)
        try:
            wait("the API server", lambda: self.get("/readyz", "*/*"))
        except TimeoutError:
            sys.exit(f"the API server does not serve:\n{path.read_text(errors='replace')[-3000:]}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def get(self, path: str, accept: str = JSON) -> bytes:
        with closing(Client(self.port)) as client:
            return client.call("GET", path, accept=accept)

    def add_latencies(self) -> None:
        """Once for each process. The histogram's first bucket ends at 5 ms, so only the means tell anything."""
        pattern = r'^etcd_request_duration_seconds_(sum|count)\{.*operation="(\w+)".*\} (\S+)'
        for part, operation, value in re.findall(pattern, self.get("/metrics", "text/plain").decode(), re.M):
            totals = self.seconds if part == "sum" else self.counts
            totals[operation] = totals.get(operation, 0) + float(value)

    def paced(self, count: int, rate: float, work: Callable[[Client, int], object]) -> None:
        """Calls `work` for each number below `count`, and not before number / rate seconds."""
        began = time.monotonic()

        def run(first: int) -> None:
            with closing(Client(self.port)) as client:
                for number in range(first, count, WORKERS):
                    time.sleep(max(0, began + number / rate - time.monotonic()))
                    work(client, number)

        with ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(run, range(WORKERS)))

    def expect(self, path: str, expected: int) -> None:
        """Counts the objects in pages."""
        total, more = 0, ""
        while more is not None:
            found = json.loads(self.get(f"{path}?limit=500&continue={more}", METADATA))
            total, more = total + len(found["items"]), found["metadata"].get("continue")
        if total != expected:
            raise RuntimeError(f"{path} has {total} objects instead of {expected}")


class Watcher(threading.Thread):
    """Counts the events of one application's pods. The API server may end a watch, which then goes on where it was."""

    def __init__(self, port: int, application: int, version: str) -> None:
        super().__init__(daemon=True)
        self.port, self.application, self.version = port, application, version
        self.kinds: Counter[str] = Counter()
        self.start()

    def run(self) -> None:
        try:
            for _ in range(100):
                query = f"watch=1&resourceVersion={self.version}&labelSelector=app%3Dapp-{self.application}"
                with closing(Client(self.port)) as client:
                    for line in client.open("GET", f"{PODS}?{query}"):
                        change = json.loads(line)
                        self.kinds[change["type"]] += 1
                        self.version = change["object"]["metadata"].get("resourceVersion", self.version)
        except (OSError, http.client.HTTPException):
            pass  # The API server was killed.

    def expect(self, created: int, patched: int) -> None:
        added, modified = (len(range(self.application, count, APPLICATIONS)) for count in (created, patched))
        expected = Counter(ADDED=added, MODIFIED=modified)
        wait(f"{dict(expected)} at watcher {self.application}", lambda: self.kinds == expected, 30)


def pod(number: int) -> Object:
    container = {
        "name": "app", "image": "registry.example/shop/cart:1.24.7", "args": ["--listen=:8080", "--log-format=json"],
        "env": [{"name": f"SETTING_{n}", "value": f"value-{number}-{n}"} for n in range(12)],
        "ports": [{"name": "http", "containerPort": 8080}],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}}}
    metadata = {
        "name": f"pod-{number:06}", "labels": {"app": f"app-{number % APPLICATIONS}", "tier": "web"},
        "annotations": {"example.com/notes": "n" * 600}}
    specification = {"nodeName": f"node-{number % NODES}", "containers": [container]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": specification}


def pod_status(number: int) -> Object:
    conditions = [{"type": name, "status": "True"} for name in ("Initialized", "Ready", "ContainersReady")]
    return {"status": {"phase": "Running", "podIP": f"10.244.{number // 250 % 250}.{number % 250 + 1}", "conditions": conditions}}


def event(number: int) -> Object:
    return {
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": f"event-{number:06}"},
        "involvedObject": {"kind": "Pod", "namespace": "default", "name": f"pod-{number:06}"},
        "reason": "Started", "message": "Started container app", "type": "Normal"}


class Leases:
    """The nodes' leases."""

    def __init__(self) -> None:
        self.versions: dict[int, str] = {}
        self.locks = [threading.Lock() for _ in range(NODES)]

    def write(self, client: Client, node: int, second: int = 0) -> None:
        name, moment = f"node-{node}", time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime(1_800_000_000 + second))
        with self.locks[node]:
            version = self.versions.get(node)
            lease = {
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {"name": name, **({"resourceVersion": version} if version else {})},
                "spec": {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": moment}}
            method, path = ("PUT", f"{LEASES}/{name}") if version else ("POST", LEASES)
            self.versions[node] = json.loads(client.call(method, path, lease, JSON))["metadata"]["resourceVersion"]


def work(api: APIServer, scale: float, phase_ends: Callable[[str], None]) -> None:
    pods, leases = max(6, round(POD_COUNT * scale)), Leases()
    patched, deleted = pods // 2, pods // 3
    api.start()
    wait("the namespaces", lambda: all(api.get(f"/api/v1/namespaces/{name}") for name in ("default", "kube-node-lease")))
    phase_ends("start")

    version = json.loads(api.get(PODS))["metadata"]["resourceVersion"]
    watchers = [Watcher(api.port, application, version) for application in range(WATCHERS)]
    api.paced(NODES, RATE, leases.write)
    api.paced(pods, RATE, lambda client, number: client.call("POST", PODS, pod(number)))
    phase_ends("create")

    def steady(client: Client, number: int) -> None:
        turn, kind = divmod(number, 5)
        if kind == 0:
            client.call("PATCH", f"{PODS}/pod-{turn:06}/status", pod_status(turn))
        elif kind == 1:
            client.call("POST", EVENTS, event(turn))
        elif kind == 2:
            client.call("GET", f"{PODS}/pod-{turn:06}")
        else:
            leases.write(client, (2 * turn + kind) % NODES, number + 1)

    api.paced(5 * patched, RATE, steady)
    for watcher in watchers:
        watcher.expect(pods, patched)
    phase_ends("steady")

    api.paced(max(6, round(60 * scale)), 15, lambda client, number: client.call("GET", EVENTS if number % 6 else PODS))
    api.expect(EVENTS, patched)
    phase_ends("list")

    api.add_latencies()
    api.kill()
    api.start()
    api.expect(PODS, pods)
    phase_ends("restart")

    api.paced(deleted, RATE, lambda client, number: client.call("DELETE", f"{PODS}/pod-{number:06}?gracePeriodSeconds=0"))
    api.expect(PODS, pods - deleted)
    phase_ends("delete")

    time.sleep(5 * scale)
    api.add_latencies()
    phase_ends("idle")


def costs(seconds: float, wakeups: float, counts: dict[str, float]) -> dict[str, float]:
    requests = sum(counts.values())
    return {PROCESSOR: seconds, "for each request, µs": 1e6 * seconds / requests, "wake-ups for each request": wakeups / requests}


def measure(kind: str, binary: str, folder: Path, options: argparse.Namespace) -> tuple[dict[str, float], dict[str, float]]:
    """The table's column, and the API server's calls by operation."""
    print(f"measuring Kubernetes on {kind} …", file=sys.stderr, flush=True)
    first, last = map(int, options.ports.split("-"))
    with ExitStack() as stack:
        members = cluster.Cluster(kind, binary, folder, first, last, options)
        stack.callback(members.stop)
        server = members.servers()[0]
        api = APIServer(options.kube_apiserver, folder, load.free_port(members.next_port, last), server.url)
        stack.callback(api.kill)
        with Meter(server.process.pid) as meter:
            marks = [meter.clock()]

            def phase_ends(name: str) -> None:
                marks.append(meter.clock())
                print(f"  {name}: {marks[-1] - marks[-2]:.2f} s of processor time", file=sys.stderr, flush=True)

            work(api, options.scale, phase_ends)
    return {
        **costs(meter.seconds, meter.wakeups, api.counts), MEMORY: meter.resident_mebibytes,
        "of it private, MiB": meter.private_mebibytes,
        **{latency(name): 1e3 * api.seconds[name] / api.counts[name] for name in ("get", *WRITES, "list")},
    }, api.counts


def latency(operation: str) -> str:
    return f"{operation}, mean ms"


def floor(folder: Path, counts: dict[str, float], options: argparse.Namespace) -> dict[str, float]:
    """Bare HTTP/2 for each call and a sync for each write, at the same pace: after a pause, everything takes longer."""
    count, body = max(10, round(2 * RATE * options.scale)), folder / "body"
    body.write_bytes(load.grpc_message(calls.update(cluster.KEY, os.urandom(2_000), None)))
    bare = floors.bare_server(folder, load.free_port(*map(int, options.ports.split("-"))), 32)
    try:
        with Meter(bare.process.pid) as meter:
            target = load.Target(bare, load.Shape(1, 1), count, RATE)
            sample = load.run_h2loads([target], [], "/response", body, folder, grpc=False)
    finally:
        bare.stop()
    sync = floors.commit(folder, 2_000, count=count, pause=1 / RATE)
    requests, writes = sum(counts.values()), sum(counts[name] for name in WRITES)
    # One of the sync's wake-ups ends its pause, and the request's own has counted that.
    wakeups = requests * meter.wakeups / count + writes * (sync.wakeups - 1)
    return {
        **costs(requests * meter.seconds / count + writes * sync.processor, wakeups, counts), latency("get"): sample.p50 / 1e3,
        **{latency(name): sample.p50 / 1e3 + 1e3 * sync.mean for name in WRITES}}


def report(options: argparse.Namespace) -> str:
    if not os.access(options.kube_apiserver, os.X_OK):
        sys.exit(f"there is no {options.kube_apiserver}: Scripts/setup bench brings it if micromamba is installed")
    load.need("h2load", floors.NGHTTPD, "openssl")
    # As kubeadm sets it.
    options.flags = ["--snapshot-count", "10000", *options.flags]
    with tempfile.TemporaryDirectory(dir=options.directory, prefix="bench-") as name:
        folder = Path(name)
        theirs, _ = measure(BASE, options.etcd, folder / BASE, options)
        ours, counts = measure(OURS, options.ours, folder / OURS, options)
        least = floor(folder, counts, options)
    rows = [
        [name, page.figure(theirs[name]), page.figure(ours[name]), f"{ours[name] / theirs[name]:.2f}",
         page.figure(least[name]) if name in least else "–"] for name in ours]
    version = load.first_line(options.kube_apiserver, "--version")
    return (
        page.table([["Measure", "etcd", "ours", "ratio", "floor"], *rows])
        + f"\n\n{version} made {sum(counts.values()):,.0f} requests, of which {sum(counts[name] for name in WRITES):,.0f} wrote.")
