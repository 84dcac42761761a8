"""proxied_peers.py CASE SCHEME DIRECTORY BINARY CERTIFICATE KEY AUTHORITY, in network and mount namespaces of its own.

Starts three members and etcdctl with a proxy in their environment, on the network that CASE describes. Exits with 0 if all serve.
"""

import re
import select
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from domain import CLIENT_PORTS, PEER_PORTS
from waiting import wait_until

CASE, SCHEME, DIRECTORY, BINARY, CERTIFICATE, KEY, AUTHORITY = sys.argv[1:]
OWN, SILENT = "192.0.2.1", "192.0.2.2"
IS_DIRECT = CASE.startswith(("the proxy", "the variables"))
IS_INTERCEPTED = CASE.startswith("a firewall accepts")
HOST = OWN if IS_DIRECT or IS_INTERCEPTED else SILENT if CASE == "a firewall drops packets" else "behind.test"
LISTENING = "0.0.0.0" if IS_DIRECT else "127.0.0.1"
KIND = {"SOCKS": "socks5", "TLS to the proxy": "https", "the variables are malformed": "ftp"}.get(CASE, "http")
PROXY = f"{KIND}://u:p@{'proxy.test' if CASE == 'the proxy has no address' else '127.0.0.1'}:3128"
ENVIRONMENT = {"HTTPS_PROXY": PROXY, "http_proxy": PROXY, "SSL_CERT_FILE": AUTHORITY}
tunnels: set[int] = set()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Proxy(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with suppress(OSError, ValueError, IndexError):
            if KIND == "https":
                tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                tls.load_cert_chain(CERTIFICATE, KEY)
                self.request = tls.wrap_socket(self.request, server_side=True)
            with self.request:
                self.socks() if KIND == "socks5" else self.http()

    def socks(self) -> None:
        for expected, response in ((b"\5\2\0\2", b"\5\2"), (b"\1\1u\1p", b"\1\0")):
            if self.request.recv(999) != expected:
                return
            self.request.sendall(response)
        self.relay(int.from_bytes(self.request.recv(999)[-2:]), b"\5\0\0\1" + bytes(6))

    def http(self) -> None:
        first = self.request.recv(1 << 16)
        method, target, _ = first.split(maxsplit=2)
        port = int(re.findall(rb":(\d+)", target)[0])
        # As by Squid's defaults, peers without TLS get no tunnel.
        is_allowed = b" Basic dTpw" in first and (method, SCHEME, port in PEER_PORTS) != (b"CONNECT", "http", True)
        if CASE == "the proxy is silent":
            self.request.recv(1)
        elif CASE == "the proxy refuses" or not is_allowed:
            # From a peer, this status means that the member has been removed.
            self.request.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
        elif method == b"CONNECT":
            self.relay(port, b"HTTP/1.1 200 OK\r\n\r\n")
        elif method == b"GET" and b"no-cache" not in first:
            # What a cache may do.
            self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        else:
            self.relay(port, b"", first)

    def relay(self, port: int, agreement: bytes, chunk: bytes = b"") -> None:
        if CASE == "the proxy is not needed":
            # It has been asked because the member had not started yet.
            wait_until(lambda: is_listening(port), "the member to start", 60)
        with socket.create_connection(("127.0.0.1", port)) as far:
            ready = near = self.request
            near.sendall(agreement)
            while True:
                if ready is near and not agreement:
                    chunk = re.sub(rb"^([A-Z]+ )http://[^/]+", rb"\1", chunk)
                if ready is near and chunk and not chunk.startswith(b"GET /version"):
                    tunnels.add(port)
                if ready is far and not agreement and chunk.startswith(b"HTTP/1.1 2") and b"\r\nDate: " not in chunk:
                    # A cache would keep what it has.
                    return
                (far if ready is near else near).sendall(chunk)
                ready = select.select([near, far], [], [])[0][0]
                if not (chunk := ready.recv(1 << 16)):
                    return


class Firewall(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with suppress(OSError):
            if CASE.endswith("refuses"):
                self.request.recv(1 << 16)
                self.request.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
            if CASE.endswith("shows a page"):
                self.request.recv(1 << 16)
                self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nblocked")
            while CASE.endswith("hangs") and self.request.recv(1 << 16):
                pass


def start(number: int) -> subprocess.Popen:
    peers = [f"{SCHEME}://{HOST}:{port}" for port in PEER_PORTS]
    return subprocess.Popen([
        BINARY, f"--name=m{number}", f"--data-dir={DIRECTORY}/m{number}", "--log-level=warn",
        f"--listen-client-urls=http://{LISTENING}:{CLIENT_PORTS[number]}",
        f"--advertise-client-urls=http://{HOST}:{CLIENT_PORTS[number]}",
        f"--listen-peer-urls={SCHEME}://{LISTENING}:{PEER_PORTS[number]}", f"--initial-advertise-peer-urls={peers[number]}",
        "--initial-cluster=" + ",".join(f"m{one}={url}" for one, url in enumerate(peers)),
        *["--peer-auto-tls", "--peer-skip-client-san-verification"] * (SCHEME == "https")], env=ENVIRONMENT)


def until_served(number: int, *words: str) -> None:
    # gRPC for Go has no TLS to a proxy either.
    host = "127.0.0.1" if KIND == "https" else HOST
    command = [Path(BINARY).with_name("etcdctl"), f"--endpoints=http://{host}:{CLIENT_PORTS[number]}", *words]
    wait_until(lambda: subprocess.run(command, env=ENVIRONMENT, check=False).returncode == 0, f"m{number} to serve", 60)


def main() -> None:
    for command in ("link set lo up", "link add near type veth peer name far", f"address add {OWN}/24 dev near",
                    "link set near up", "link set far up", f"neighbour add {SILENT} lladdr 02:00:00:00:00:02 dev near"):
        subprocess.run(["ip", *command.split()], check=True)
    server = SILENT if CASE in ("the name server is silent", "the proxy has no address") else OWN
    Path(DIRECTORY, "resolv.conf").write_text(f"nameserver {server}\n")
    subprocess.run(["mount", "--bind", f"{DIRECTORY}/resolv.conf", "/etc/resolv.conf"], check=True)
    socketserver.ThreadingTCPServer.daemon_threads = True
    socketserver.ThreadingTCPServer.request_queue_size = 128
    threading.Thread(target=socketserver.ThreadingTCPServer(("127.0.0.1", 3128), Proxy).serve_forever, daemon=True).start()
    for port in (*PEER_PORTS, *CLIENT_PORTS) * IS_INTERCEPTED:
        threading.Thread(target=socketserver.ThreadingTCPServer((OWN, port), Firewall).serve_forever, daemon=True).start()
    members = [start(0), start(1)]
    try:
        # Meanwhile both ask the proxy for the third.
        until_served(0, "put", "key", "value")
        members.append(start(2))
        for number in range(3):
            until_served(number, "put", "key", "value")
        assert all(member.poll() is None for member in members)
        if not IS_DIRECT:
            assert tunnels >= {*PEER_PORTS}, tunnels
        elif SCHEME == "http":
            # With TLS, a probe cannot be told from the members' other requests.
            assert not tunnels & {*PEER_PORTS}, tunnels
    finally:
        for member in members:
            member.kill()
            member.wait()


if __name__ == "__main__":
    main()
