"""drawn_names.py SEED COUNT DIRECTORY GENUINE OURS, in network and mount namespaces of its own.

Draws COUNT sets of resolver files, name servers and zones. Wherever the genuine etcdctl reaches an address by a name, ours must
reach the same. Prints how many were compared, and exits with 1 at a difference.
"""

import queue
import random
import socket
import socketserver
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

SERVERS = ["127.0.0.53", "127.0.0.54"]
NOBODY = "127.0.0.55"
PORT, ADDRESS = 2379, 1
# By their flags. A lame server neither has the zone nor asks others.
FAILURES = {"format error": 0x8181, "failure": 0x8182, "refused": 0x8185, "lame": 0x8100}
EMPTY = {"no such name": 0x8183, "no data": 0x8180}
TRUNCATED = 0x8380
# By server or whole name: one of the above, "silent", or an address, which may be "large" and so need TCP.
conduct: dict[str, str] = {}
reached: queue.SimpleQueue[str] = queue.SimpleQueue()


def respond(query: bytes, server: str, is_stream: bool) -> bytes | None:
    place, labels = 12, []
    while query[place]:
        labels.append(query[place + 1:place + 1 + query[place]].decode().lower())
        place += 1 + query[place]
    what = conduct.get(server) or conduct.get(".".join(labels), "no such name")
    if what == "silent":
        return None
    flags, answer = (FAILURES | EMPTY).get(what), b""
    if what.startswith("large") and not is_stream:
        flags = TRUNCATED
    if flags is None and query[place + 2] == ADDRESS:
        answer = struct.pack(">HHHIH", 0xC00C, ADDRESS, 1, 5, 4) + socket.inet_aton(what.split()[-1])
    return query[:2] + struct.pack(">5H", flags or 0x8180, 1, bool(answer), 0, 0) + query[12:place + 5] + answer


class Datagrams(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, channel = self.request
        if response := respond(query, channel.getsockname()[0], is_stream=False):
            # One with another ID must be ignored.
            channel.sendto(bytes([response[0] ^ 1]) + response[1:3] + b"\x83" + response[4:], self.client_address)
            channel.sendto(response, self.client_address)


class Streams(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while length := self.rfile.read(2):
            if response := respond(self.rfile.read(int.from_bytes(length)), self.request.getsockname()[0], is_stream=True):
                self.wfile.write(struct.pack(">H", len(response)) + response)


class Member(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        reached.put(self.request.getsockname()[0])


def draw(chance: random.Random, network: str) -> tuple[str, dict[str, str]]:
    """The name and the files. Addresses begin with `network`, so that a late connection of another case is told apart."""
    name = chance.choice(["db", "db.prod", "DB.prod", "db.prod."])
    bare = name.lower().rstrip(".")
    conduct.clear()
    for number, whole in enumerate([bare, f"{bare}.a.test", f"{bare}.b.test", f"{bare}.c.test"], 1):
        address = f"{network}{number}"
        conduct[whole] = chance.choice([*FAILURES, *EMPTY, *[address] * 5, f"large {address}"])
    if chance.random() < 0.15:
        conduct[f"{bare}.a.test"] = "silent"
    if chance.random() < 0.4:
        conduct[SERVERS[0]] = chance.choice(list(FAILURES))
    options = chance.sample(["ndots:0", "ndots:5", "single-request", "use-vc", "attempts:0", "edns0"], chance.randrange(3))
    lines = [
        *(f"nameserver {server}" for server in chance.choice([SERVERS, [NOBODY, *SERVERS]])),
        chance.choice(["search a.test b.test c.test", "search c.test. . b.test", "domain b.test"]),
        " ".join(["options timeout:1 attempts:1", *options])]
    indent, end = chance.choice(["", " ", "\t"]), chance.choice(["\n", "\r\n"])
    listed = chance.choice([*["other"] * 6, bare, f"{bare}.", bare.upper(), f"{bare}.a.test"])
    sources = chance.choice(["files dns", "dns files", "dns", "files mdns4_minimal [NOTFOUND=return] dns", "files resolve"])
    return name, {
        "resolv.conf": "".join(indent + line + end for line in lines), "hosts": f"{network}9 {listed}{end}",
        "nsswitch.conf": f"hosts: {sources}\n"}


def dialled(program: str, name: str, network: str, seconds: int) -> str | None:
    command = [program, f"--endpoints=http://{name}:{PORT}", f"--command-timeout={seconds}s", "get", "key"]
    with subprocess.Popen(command, env={"GODEBUG": "netdns=go"}, stderr=subprocess.DEVNULL) as process:
        end = time.monotonic() + seconds
        try:
            while not (address := reached.get(timeout=max(0.0, end - time.monotonic()))).startswith(network):
                pass
            return address
        except queue.Empty:
            return None
        finally:
            process.kill()


def main() -> int:
    seed, count, directory, genuine, ours = sys.argv[1:]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for file in ("resolv.conf", "hosts", "nsswitch.conf"):
        Path(directory, file).touch()
        subprocess.run(["mount", "--bind", Path(directory, file), f"/etc/{file}"], check=True)
    socketserver.ThreadingTCPServer.daemon_threads = True
    servers: list[socketserver.BaseServer] = [socketserver.ThreadingTCPServer(("", PORT), Member)]
    for address in SERVERS:
        servers += [socketserver.UDPServer((address, 53), Datagrams), socketserver.ThreadingTCPServer((address, 53), Streams)]
    for server in servers:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    compared = 0
    for case in range(int(count)):
        found = []
        for side, (program, seconds) in enumerate([(genuine, 3), (ours, 30)], 1):
            network = f"127.{side}.{case % 256}."
            name, files = draw(random.Random(f"{seed} {case}"), network)
            for file, text in files.items():
                Path(directory, file).write_bytes(text.encode())
            found.append((dialled(program, name, network, seconds) or "").removeprefix(network))
            if not found[0]:
                break
        if len(set(found)) > 1:
            print(f"case {case}: etcd reached {found[0]!r} and ours {found[1]!r} by {name}", files, conduct, sep="\n")
            return 1
        compared += len(found) - 1
    print(compared)
    return 0


if __name__ == "__main__":
    sys.exit(main())
