"""Finds the genuine etcd to compare with: of the releases on this machine, the one that a short trial shows to be fastest."""

import argparse
import os
import statistics
import sys
import tempfile
from pathlib import Path

import cluster
import load

HELP = "genuine etcd (default: the fastest of /usr/bin/etcd and .genuine/*/etcd)"
# The first hundred of the keys that a cluster is filled with.
LIST = load.grpc_message(load.bytes_field(1, b"fill/") + load.bytes_field(2, b"fill0") + load.number_field(3, 100))
KEYS = 10_000
# Requests, and how many make a run.
TRIAL = (
    ("/etcdserverpb.KV/Put", load.put_request(cluster.KEY, cluster.VALUE), 10_000),
    ("/etcdserverpb.KV/Range", load.range_request(cluster.KEY, serializable=False), 10_000),
    ("/etcdserverpb.KV/Range", LIST, 2_000),
)


def releases() -> list[str]:
    folder = Path(os.environ.get("ETCD_GENUINE_FOLDER", load.REPOSITORY / ".genuine"))
    found = [str(path) for path in (Path("/usr/bin/etcd"), *sorted(folder.glob("*/etcd"))) if path.exists()]
    # Our own package installs /usr/bin/etcd, too.
    return [binary for binary in found if b"swift-etcd" not in Path(binary).read_bytes()]


def version(binary: str) -> str:
    return load.first_line(binary, "--version").removeprefix("etcd Version: ")


def speed(binary: str, ports: str) -> float:
    """The geometric mean of the rates of puts, reads and lists, the best of three runs each."""
    first, last = map(int, ports.split("-"))
    rates = []
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        scratch = Path(folder)
        options = argparse.Namespace(members=1, flags=[], etcdctl=str(Path(binary).with_name("etcdctl")))
        member = cluster.Cluster(cluster.BASE, binary, scratch, first, last, options)
        try:
            member.fill(KEYS)
            for path, message, count in TRIAL:
                (scratch / "body").write_bytes(message)
                rates.append(max(
                    load.run_h2load(member.servers()[0], path, scratch / "body", load.Shape(10, 10), count, scratch).rate
                    for _ in range(3)))
        finally:
            member.stop()
    return statistics.geometric_mean(rates)


def choose(options: argparse.Namespace) -> list[str]:
    """Sets `options.etcd` unless it is given, and prints its version. Returns the versions that were tried."""
    options.etcd = options.etcd or os.environ.get("ETCD_GENUINE")
    tried = [] if options.etcd else releases()
    if not options.etcd:
        load.need("h2load")
        if not tried:
            sys.exit("there is no genuine etcd: Scripts/setup bench brings it")
        print("finding the fastest genuine etcd …", file=sys.stderr, flush=True)
        options.etcd = max(tried, key=lambda binary: speed(binary, options.ports))
    load.need(options.etcd)
    versions = [version(binary) for binary in tried]
    print(f"genuine etcd: {version(options.etcd)}" + (f", the fastest of {', '.join(versions)}" if tried else ""), flush=True)
    return versions
