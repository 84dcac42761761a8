"""Three members of a domain: domain.py DIRECTORY BINARY BINARY BINARY [CERTIFICATE KEY AUTHORITY], in network and mount
namespaces of its own.

Serves the domain "cluster.test" on the loopback's port 53, names that server in a resolv.conf that is mounted over the
system's, and starts a member by each binary, which are told the domain only. With a certificate all is over TLS, and the
services' names have a suffix. Prints what came of it as JSON, and what etcdctl, told the domain only, finds.
"""

import json
import os
import socketserver
import ssl
import struct
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

DOMAIN = "cluster.test"
# The same, for those whose resolv.conf has the rest.
SHORT = "cluster"
# Every name in this domain has an address at which nobody listens.
WILDCARD = "wild.test"
PEER_PORTS = (2380, 2480, 2580)
CLIENT_PORTS = (2379, 2479, 2579)
SUFFIX = "dev"
# The ports that each service's name stands for.
SERVICES: dict[str, tuple[int, ...]] = {}


def encoded(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".") if label) + b"\0"


class Domain(socketserver.BaseRequestHandler):
    """Answers one question of the DNS over UDP."""

    def handle(self) -> None:
        data, socket = self.request
        position, labels = 12, []
        while data[position]:
            labels.append(data[position + 1:position + 1 + data[position]].decode().lower())
            position += 1 + data[position]
        name, (kind,) = ".".join(labels), struct.unpack_from(">H", data, position + 1)
        question = data[12:position + 5]
        records = []
        ports = SERVICES.get(name, ()) if kind == 33 else ()
        if ports:
            records = [struct.pack(">HHH", 0, 0, port) + encoded(f"m{number}.{DOMAIN}") for number, port in enumerate(ports)]
        elif name.endswith(WILDCARD) and kind == 1:
            records = [bytes([127, 0, 0, 9])]
        elif name.endswith(DOMAIN) and name.startswith("m") and kind == 1:
            records = [bytes([127, 0, 0, 1])]
        known = bool(records) or name.startswith("m")
        answer = b"".join(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 60, len(record)) + record for record in records)
        head = data[:2] + struct.pack(">HHHHH", 0x8580 | (0 if known else 3), 1, len(records), 0, 0)
        socket.sendto(head + question + answer, self.client_address)


def command(binary: str, directory: Path, name: str, number: int, tls: list[str]) -> list[str]:
    scheme = "https" if tls else "http"
    flags = [
        "--name", name, "--data-dir", str(directory / name), "--discovery-srv", DOMAIN if tls or number < 2 else SHORT,
        "--initial-advertise-peer-urls", f"{scheme}://m{number}.{DOMAIN}:{PEER_PORTS[number]}",
        "--listen-peer-urls", f"{scheme}://127.0.0.1:{PEER_PORTS[number]}",
        "--listen-client-urls", f"{scheme}://127.0.0.1:{CLIENT_PORTS[number]}",
        "--advertise-client-urls", f"{scheme}://127.0.0.1:{CLIENT_PORTS[number]}",
    ]
    if tls:
        certificate, key, authority = tls
        flags += ["--discovery-srv-name", SUFFIX, "--cert-file", certificate, "--key-file", key, "--peer-cert-file", certificate,
                  "--peer-key-file", key, "--peer-trusted-ca-file", authority, "--peer-client-cert-auth"]
    return [binary, *flags]


def is_healthy(number: int, tls: list[str]) -> bool:
    trust = ssl.create_default_context(cafile=tls[2]) if tls else None
    url = f"{'https' if tls else 'http'}://127.0.0.1:{CLIENT_PORTS[number]}/health"
    try:
        with urllib.request.urlopen(url, timeout=5, context=trust) as answer:
            return json.load(answer)["health"] == "true"
    except (OSError, ValueError):
        return False


def found_by_etcdctl(tls: list[str]) -> str:
    """The clients' records lead to the members: what etcdctl puts and gets."""
    flags = ["--discovery-srv", DOMAIN, *(["--discovery-srv-name", SUFFIX, "--cacert", tls[2]] if tls else [])]
    environment = {**{name: value for name, value in os.environ.items() if not name.startswith("ETCD")}, "ETCDCTL_API": "3"}
    told = ""
    for words in (("put", "found", "by domain"), ("get", "found")):
        done = subprocess.run(
            [os.environ.get("ETCDCTL", "/usr/bin/etcdctl"), *flags, *words], capture_output=True, text=True, timeout=30, check=False,
            env=environment)
        told += done.stdout if done.returncode == 0 else done.stderr
    return told


def found_by_client(tls: list[str]) -> str:
    """What the scenarios of the client library say, whose program is in CLIENT_SCENARIOS."""
    names = {"ETCD_DOMAIN": DOMAIN} | ({"ETCD_DOMAIN_NAME": SUFFIX, "ETCD_CA": tls[2]} if tls else {})
    done = subprocess.run(
        [os.environ["CLIENT_SCENARIOS"], "--testing-library", "swift-testing", "--filter", "aDomainIsEnoughToFindACluster"],
        capture_output=True, text=True, timeout=60, check=False, env=os.environ | names | {"NO_COLOR": "1"})
    return "passed" if done.returncode == 0 and "1 test in 0 suites passed" in done.stdout + done.stderr else done.stdout + done.stderr


def found_by_gateway(tls: list[str]) -> str:
    """What etcdctl reads through our gateway, in GATEWAY, that was told the domain only."""
    # As etcd's, it needs no CA.
    flags = ["--discovery-srv-name", SUFFIX] if tls else ["--insecure-discovery"]
    # If the records led nowhere, this would.
    nowhere = "--endpoints=127.0.0.1:1"
    gateway = subprocess.Popen(
        [os.environ["GATEWAY"], "gateway", "start", "--discovery-srv", DOMAIN, nowhere, *flags], stderr=subprocess.PIPE, text=True)
    try:
        said = ""
        while "ready to proxy" not in said and gateway.poll() is None:
            said += gateway.stderr.readline()
        client = ["--endpoints=https://127.0.0.1:23790", "--cacert", tls[2]] if tls else ["--endpoints=http://127.0.0.1:23790"]
        done = subprocess.run(
            ["/usr/bin/etcdctl", *client, "get", "found"], capture_output=True, text=True, timeout=30, check=False,
            env={"ETCDCTL_API": "3"})
        return done.stdout or done.stderr + said
    finally:
        gateway.kill()
        gateway.wait()


def main() -> int:
    directory, binaries, tls = Path(sys.argv[1]), sys.argv[2:5], sys.argv[5:]
    ending = f"-ssl-{SUFFIX}" if tls else ""
    SERVICES.update({f"_etcd-server{ending}._tcp.{DOMAIN}": PEER_PORTS, f"_etcd-client{ending}._tcp.{DOMAIN}": CLIENT_PORTS})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    resolver = directory / "resolv.conf"
    resolver.write_text("nameserver 127.0.0.1\nsearch test\noptions timeout:1 attempts:2\n")
    subprocess.run(["mount", "--bind", str(resolver), "/etc/resolv.conf"], check=True)
    server = socketserver.ThreadingUDPServer(("127.0.0.1", 53), Domain)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    # One whose URLs are none of the records' has nothing to do here.
    stranger = command(binaries[0], directory, "stranger", 0, tls)
    stranger = [text.replace(f"m0.{DOMAIN}:2380", "127.0.0.1:2999") for text in stranger]
    ended = subprocess.run(stranger, capture_output=True, text=True, timeout=30, check=False)
    processes = []
    try:
        for number, binary in enumerate(binaries):
            log = open(directory / f"log-{number}", "wb")
            processes.append(subprocess.Popen(command(binary, directory, f"name{number}", number, tls), stdout=log, stderr=log))
        end = time.monotonic() + 40
        healthy = 0
        while healthy < len(binaries) and time.monotonic() < end and all(process.poll() is None for process in processes):
            healthy = sum(is_healthy(number, tls) for number in range(len(binaries)))
            time.sleep(0.1)
        if healthy < len(binaries):
            for number in range(len(binaries)):
                print((directory / f"log-{number}").read_text()[-3000:], file=sys.stderr)
        # A record's target is a whole name, to which no search domain applies.
        resolver.write_text(f"nameserver 127.0.0.1\nsearch {WILDCARD}\noptions ndots:5\n")
        lines = [line for line in ended.stderr.splitlines() if not line.startswith("{")]
        print(json.dumps({"healthy": healthy, "refusal": lines[-1] if lines else "", "etcdctl": found_by_etcdctl(tls) if healthy else "",
                          "client": found_by_client(tls) if healthy else "",
                          "gateway": found_by_gateway(tls) if healthy else ""}))
    finally:
        for process in processes:
            process.kill()
            process.wait()
    return 0


if __name__ == "__main__":
    sys.exit(main())
