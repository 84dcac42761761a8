"""proxied_peers.py CASE SCHEME DIRECTORY BINARY, in network and mount namespaces of its own.

Starts three members and etcdctl with a proxy in their environment, on the network that CASE describes. Exits with 0 if all serve.
"""

import select
import socket
import socketserver
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from domain import CLIENT_PORTS, PEER_PORTS
from waiting import wait_until

CASE, SCHEME, DIRECTORY, BINARY = sys.argv[1:]
OWN, SILENT = "192.0.2.1", "192.0.2.2"
HOST = "behind.test" if "name" in CASE else SILENT if CASE == "a firewall drops packets" else OWN
PROXY = "ftp://x" if CASE == "the variables are malformed" else "http://u:p@127.0.0.1:3128"
ENVIRONMENT = {"HTTPS_PROXY": PROXY, "http_proxy": PROXY}
tunnels: set[int] = set()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Proxy(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        with suppress(OSError, IndexError):
            head = list(iter(lambda: self.rfile.readline().strip(), b""))
            method, target, _ = head[0].decode().split()
            if CASE == "the proxy is silent":
                self.rfile.read()
            elif CASE == "the proxy refuses" or method != "CONNECT" or b"Proxy-Authorization: Basic dTpw" not in head:
                # From a peer, this status means that the member has been removed.
                self.request.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
            else:
                self.relay(int(target.rpartition(":")[2]))

    def relay(self, port: int) -> None:
        if CASE == "the proxy is not needed":
            # It has been asked because the member had not started yet.
            wait_until(lambda: is_listening(port), "the member to start", 60)
        with socket.create_connection(("127.0.0.1", port)) as far:
            self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while chunk := (ready := select.select([self.request, far], [], [])[0][0]).recv(1 << 16):
                tunnels.add(port)
                (far if ready is self.request else self.request).sendall(chunk)


def start(number: int) -> subprocess.Popen:
    peers = [f"{SCHEME}://{HOST}:{port}" for port in PEER_PORTS]
    return subprocess.Popen([
        BINARY, f"--name=m{number}", f"--data-dir={DIRECTORY}/m{number}", "--log-level=warn",
        f"--listen-client-urls=http://0.0.0.0:{CLIENT_PORTS[number]}",
        f"--advertise-client-urls=http://{HOST}:{CLIENT_PORTS[number]}",
        f"--listen-peer-urls={SCHEME}://0.0.0.0:{PEER_PORTS[number]}", f"--initial-advertise-peer-urls={peers[number]}",
        "--initial-cluster=" + ",".join(f"m{one}={url}" for one, url in enumerate(peers)),
        *["--peer-auto-tls", "--peer-skip-client-san-verification"] * (SCHEME == "https")], env=ENVIRONMENT)


def until_served(number: int, *words: str) -> None:
    command = [Path(BINARY).with_name("etcdctl"), f"--endpoints=http://{HOST}:{CLIENT_PORTS[number]}", *words]
    wait_until(lambda: subprocess.run(command, env=ENVIRONMENT, check=False).returncode == 0, f"m{number} to serve", 60)


def main() -> None:
    for command in ("link set lo up", "link add near type veth peer name far", f"address add {OWN}/24 dev near",
                    "link set near up", "link set far up", f"neighbour add {SILENT} lladdr 02:00:00:00:00:02 dev near"):
        subprocess.run(["ip", *command.split()], check=True)
    Path(DIRECTORY, "resolv.conf").write_text(f"nameserver {SILENT if CASE == 'the name server is silent' else OWN}\n")
    subprocess.run(["mount", "--bind", f"{DIRECTORY}/resolv.conf", "/etc/resolv.conf"], check=True)
    socketserver.ThreadingTCPServer.daemon_threads = True
    socketserver.ThreadingTCPServer.request_queue_size = 128
    threading.Thread(target=socketserver.ThreadingTCPServer(("127.0.0.1", 3128), Proxy).serve_forever, daemon=True).start()
    members = [start(0), start(1)]
    try:
        # Meanwhile both ask the proxy for the third.
        until_served(0, "put", "key", "value")
        members.append(start(2))
        for number in range(3):
            until_served(number, "put", "key", "value")
        assert all(member.poll() is None for member in members)
        if HOST != OWN:
            assert tunnels >= {*PEER_PORTS, *CLIENT_PORTS}, tunnels
        else:
            assert not tunnels & {*PEER_PORTS}, tunnels
    finally:
        for member in members:
            member.kill()
            member.wait()


if __name__ == "__main__":
    main()
