"""named_peers.py CASE DIRECTORY BINARY HOST CERTIFICATE KEY AUTHORITY, in network and mount namespaces of its own.

Starts three members with peer TLS whose certificate has only a name, beside a name server and a hosts file that CASE describes.
Exits with 0 when all are healthy.
"""

import os
import socketserver
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

from domain import CLIENT_PORTS, PEER_PORTS, encoded, is_healthy

CASE, DIRECTORY, BINARY, HOST, CERTIFICATE, KEY, AUTHORITY = sys.argv[1:]
ADDRESS, POINTER, ADDRESS_6 = 1, 12, 28
# Nothing listens at the first address, and the first name of the second is not in the certificate.
HOSTS = f"127.0.0.9 {HOST}\n127.0.0.1 localhost\n127.0.0.1 {HOST}\n" if "hosts file" in CASE else ""
if CASE == "a final dot in the hosts file":
    HOSTS = f"127.0.0.1 {HOST}.\n"
if CASE == "a final dot, and a name server that knows better":
    HOSTS = f"127.0.0.1 {HOST}\n"
if CASE == "an absent interface in the hosts file":
    HOSTS = f"fe80::1%absent {HOST}\n127.0.0.1 {HOST}\n"
if CASE == "a name for a link-local address":
    HOSTS = f"fe80::1%lo {HOST}\n"
# Old resolvers stop after six.
DOMAINS = "dead.test a.test b.test c.test d.test e.test good.test"
SEARCH = f"search {DOMAINS}\noptions timeout:1 attempts:1\n" if "search domain" in CASE else ""
if CASE == "an indented search line":
    SEARCH = " search good.test\r\n"
if CASE == "every lookup is slow":
    SEARCH = "options timeout:20\n"
if "hangs" in CASE:
    SEARCH = "options timeout:30 attempts:5\n"
# It adds five seconds to each lookup.
DEAD_FIRST = "nameserver 127.0.0.2\n" if "dead name server" in CASE else ""
PODS = 2 if CASE.startswith("pods") else 1
REFUSED, NO_SUCH_NAME = 5, 3


class NameServer(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, socket = self.request
        end = query.index(b"\0", 12) + 5
        (kind,) = struct.unpack_from(">H", query, end - 4)
        if (kind == POINTER and CASE == "no reverse lookups") or encoded("hangs.test") in query:
            return
        if kind == POINTER and CASE == "slow reverse lookups":
            time.sleep(3)
        if CASE == "every lookup is slow":
            # Longer than a peer waits for a connection or a response.
            time.sleep(7)
        if "search" in CASE and kind != POINTER and encoded("good.test") not in query:
            is_dead = encoded("dead.test") in query
            if not (is_dead and "silent" in CASE):
                head = query[:2] + struct.pack(">HHHHH", 0x8580 | (REFUSED if is_dead else NO_SUCH_NAME), 1, 0, 0, 0)
                socket.sendto(head + query[12:end], self.client_address)
            return
        known = {ADDRESS: [bytes([127, 0, 0, 1])], POINTER: [encoded("m.clients.test"), encoded(HOST)]}
        if CASE == "a unique local address without a reverse name":
            known = {} if b"ip6" in query else known | {ADDRESS_6: [bytes([0xFD, *[0] * 14, 1])]}
        records = [] if HOSTS or "library" in CASE else known.get(kind, [])
        if "knows better" in CASE and kind == ADDRESS:
            records = [bytes([127, 0, 0, 9])]
        answers = b"".join(struct.pack(">HHHIH", 0xC00C, kind, 1, 5, len(record)) + record for record in records)
        head = query[:2] + struct.pack(">HHHHH", 0x8580, 1, len(records), 0, 0)
        socket.sendto(head + query[12:end] + answers, self.client_address)


def main() -> int:
    directory = Path(DIRECTORY)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    files = {"resolv.conf": DEAD_FIRST + "nameserver 127.0.0.1\n" + SEARCH, "hosts": HOSTS}
    if "library" in CASE:
        source = Path(__file__).with_name("nss_stub.c")
        subprocess.run(["cc", "-shared", "-fPIC", f'-DHOST="{HOST}"', source, "-o", directory / "libnss_stub.so.2"], check=True)
        os.environ["LD_LIBRARY_PATH"] = DIRECTORY
        files["nsswitch.conf"] = "hosts: files absent [NOTFOUND=return] stub dns\n"
    for name, text in files.items():
        (directory / name).write_text(text)
        subprocess.run(["mount", "--bind", str(directory / name), f"/etc/{name}"], check=True)
    socketserver.ThreadingUDPServer.daemon_threads = True
    threading.Thread(target=socketserver.ThreadingUDPServer(("127.0.0.1", 53), NameServer).serve_forever, daemon=True).start()
    if DEAD_FIRST:
        with socketserver.UDPServer(("127.0.0.2", 53), NameServer):
            pods = [pod(directory, number, [HOST] * PODS, PODS) for number in range(PODS)]
            return exit_code(pods, seconds=60 * PODS * PODS)
    if "hangs" in CASE:
        return exit_code([pod(directory, 0, [HOST], 1), pod(directory, 1, [HOST, HOST, "hangs.test"], 0)], seconds=120)
    listening = "https://127.0.0.1"
    peers = [f"https://{HOST}{'.' * ('knows better' in CASE or 'beside etcd' in CASE)}:{port}" for port in PEER_PORTS]
    if "unique local" in CASE:
        subprocess.run(["ip", "address", "add", "fd00::1/64", "dev", "lo", "nodad"], check=True)
        listening = "https://[::]"
    if "link-local" in CASE:
        subprocess.run(["ip", "address", "add", "fe80::1/64", "dev", "lo", "nodad"], check=True)
        listening = "https://[::]" if HOSTS else "http://[::]"
        if not HOSTS:
            peers = [f"http://[fe80::1%25lo]:{port}" for port in PEER_PORTS]
    return exit_code([subprocess.Popen([
        os.environ["GENUINE"] if number and "beside etcd" in CASE else BINARY,
        f"--name=m{number}", f"--data-dir={directory}/m{number}", "--log-level=warn",
        f"--listen-client-urls=http://127.0.0.1:{port}", f"--advertise-client-urls=http://127.0.0.1:{port}",
        f"--listen-peer-urls={listening}:{PEER_PORTS[number]}", f"--initial-advertise-peer-urls={peers[number]}",
        "--initial-cluster=" + ",".join(f"m{one}={url}" for one, url in enumerate(peers)), "--peer-client-cert-auth",
        f"--peer-cert-file={CERTIFICATE}", f"--peer-key-file={KEY}", f"--peer-trusted-ca-file={AUTHORITY}",
    ]) for number, port in enumerate(CLIENT_PORTS)], seconds=120)


def pod(directory: Path, number: int, hosts: list[str], count: int) -> subprocess.Popen[bytes]:
    """A pod that finds others by name, and begins a cluster of `count` with them or joins theirs."""
    client = f"http://127.0.0.1:{CLIENT_PORTS[number]}"
    variables = {
        "NAME": f"m{number}", "DATA_DIR": f"{directory}/m{number}", "LISTEN_CLIENT_URLS": client, "ADVERTISE_CLIENT_URLS": client,
        "LISTEN_PEER_URLS": f"https://127.0.0.1:{PEER_PORTS[number]}", "PEER_CLIENT_CERT_AUTH": "true", "PEER_KEY_FILE": KEY,
        "INITIAL_ADVERTISE_PEER_URLS": f"https://{HOST}:{PEER_PORTS[number]}", "PEER_CERT_FILE": CERTIFICATE,
        "PEER_TRUSTED_CA_FILE": AUTHORITY, "AUTOPILOT": "true", "AUTOPILOT_PROMOTE": "true"}
    endpoints = ",".join(f"http://{host}:{port}" for host, port in zip(hosts, CLIENT_PORTS, strict=False))
    return subprocess.Popen(
        [Path(BINARY).with_name("etcdctl"), f"--endpoints={endpoints}", "member", "run", f"--bootstrap-expect={count}"],
        env={f"ETCD_{name}": value for name, value in variables.items()})


def exit_code(processes: list[subprocess.Popen[bytes]], seconds: float = 60) -> int:
    try:
        end = time.monotonic() + seconds
        while time.monotonic() < end and all(process.poll() is None for process in processes):
            if all(is_healthy(number, []) for number in range(len(processes))):
                return 0
            time.sleep(0.1)
        return 1
    finally:
        for process in processes:
            process.kill()
            process.wait()


if __name__ == "__main__":
    sys.exit(main())
