"""`etcd gateway start`: one address for a cluster, whose members may come and go."""

import os
import socket
import subprocess
import threading

import pytest

from harness import settings
from harness.api import Client
from harness.cluster import GO, OURS, Cluster
from harness.etcdctl import Session
from harness.load import Load
from harness.member import clean_environment
from harness.ports import free_port
from harness.waiting import wait_until


class Listener:
    """A server for one connection after the other."""

    def __init__(self, answer):
        self.socket = socket.create_server(("127.0.0.1", free_port()), backlog=1_024)
        self.endpoint = f"127.0.0.1:{self.socket.getsockname()[1]}"
        self.served = 0

        def serve() -> None:
            while True:
                try:
                    connection, _ = self.socket.accept()
                except OSError:
                    return
                self.served += 1
                threading.Thread(target=answer, args=(connection,), daemon=True).start()

        threading.Thread(target=serve, daemon=True).start()


def read_all(connection: socket.socket) -> bytes:
    return b"".join(iter(lambda: connection.recv(1 << 16), b""))


def answer_at_the_end(connection: socket.socket) -> None:
    """Answers what it was sent, backwards, when all has come."""
    with connection:
        connection.sendall(read_all(connection)[::-1])


def test_each_direction_ends_by_itself(gateway_to):
    """A client that has said all still gets its answer: every byte of it, however slowly it reads."""
    listener = Listener(answer_at_the_end)
    gateway = gateway_to([f"http://{listener.endpoint}"])
    for size in (0, 1, 1 << 16, 20_000_000):
        sent = os.urandom(size)
        with gateway.connect() as connection:
            connection.sendall(sent)
            connection.shutdown(socket.SHUT_WR)
            assert read_all(connection) == sent[::-1]


def test_endpoints_take_turns_and_the_dead_are_passed_over(gateway_to):
    listeners = [Listener(answer_at_the_end) for _ in range(3)]
    gateway = gateway_to([f"127.0.0.1:{free_port()}", *(listener.endpoint for listener in listeners)], "--retry-delay=1s")

    def ask(times: int) -> None:
        for _ in range(times):
            with gateway.connect() as connection:
                connection.sendall(b"ab")
                connection.shutdown(socket.SHUT_WR)
                assert read_all(connection) == b"ba"

    ask(9)
    assert [listener.served for listener in listeners] == [3, 3, 3]
    assert "deactivated endpoint" in gateway.log()
    listeners[0].socket.shutdown(socket.SHUT_RDWR)
    listeners[0].socket.close()
    ask(9)


@pytest.mark.ours_only
@pytest.mark.parametrize("name", ["member.test", "member.test."])
def test_each_connection_goes_where_the_name_leads_now(directory, ending, name):
    """The former address still accepts, as when another pod has got it. The first line's refuses, and the second's is silent."""
    hosts, port, own = directory / "hosts", free_port(), free_port()
    members = {address: ending(socket.create_server((address, port))) for address in ("127.0.0.2", "127.0.0.3")}
    # With its queue full, it drops further handshakes.
    ending(socket.create_server(("127.0.0.8", port), backlog=0))
    ending(socket.create_connection(("127.0.0.8", port)))
    hosts.write_text("127.0.0.9 member.test\n")
    unshare = ["unshare", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    command = [settings.UNDER_TEST, "gateway", "start", f"--endpoints={name}:{port}", f"--listen-addr=127.0.0.1:{own}"]
    with open(directory / "log", "w") as log, subprocess.Popen(
            [*unshare, "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts, *command], env=clean_environment(),
            stderr=log) as gateway:
        try:
            wait_until(lambda: "ready to proxy" in (directory / "log").read_text(), "the gateway")
            for address, member in [*members.items()] * 2:
                hosts.write_text(f"127.0.0.9 member.test\n127.0.0.8 member.test\n{address} member.test\n")
                member.settimeout(30)
                with socket.create_connection(("127.0.0.1", own), 30) as client:
                    answer_later = threading.Thread(target=answer_at_the_end, args=(member.accept()[0],))
                    answer_later.start()
                    client.sendall(b"abc")
                    client.shutdown(socket.SHUT_WR)
                    assert read_all(client) == b"cba"
        finally:
            gateway.kill()


def test_many_connections_at_once(gateway_to):
    """More than a few hundred, each with its own answer."""
    gateway = gateway_to([Listener(answer_at_the_end).endpoint])
    connections = [gateway.connect() for _ in range(500)]
    for number, connection in enumerate(connections):
        connection.sendall(b"%d" % number)
    for number, connection in enumerate(connections):
        connection.shutdown(socket.SHUT_WR)
        assert read_all(connection) == (b"%d" % number)[::-1]
        connection.close()


@pytest.mark.parametrize("kind", (OURS, GO, "3.5"))
@pytest.mark.soak
def test_members_that_are_killed_and_replaced(cluster_with, gateway_to, kind):
    """Clients know one address. What was acknowledged is there, whatever happens behind it."""
    cluster: Cluster = cluster_with(kind, kind, kind)
    gateway = gateway_to([member.endpoint for member in cluster.members], "--retry-delay=1s")

    with Load(gateway) as load:
        load.wait_progress()
        for member in list(cluster.members):
            member.kill()
            load.wait_progress()
            member.start()
        load.wait_progress()
        # The gateway knows addresses, so the new member has that of the old one.
        gone = cluster.members[0]
        cluster.remove(gone)
        new = cluster.add(kind, start=False)
        new.port = gone.port
        new.client.close()
        new.client = Client(new.endpoint)
        new.start()
        load.wait_progress()
    assert load.acknowledged() >= 200
    load.check(cluster.leader())

    assert Session(gateway).quiet("get", "load/", "--prefix", "--keys-only").ok


WRONG = [
    ["--endpoints=nonsense"], ["--listen-addr=nonsense"], ["--endpoints=127.0.0.1:23790"], ["--retry-delay=x"], ["--nonsense"],
]


@pytest.mark.parametrize("flags", WRONG, ids=" ".join)
def test_refusals(flags):
    """They are etcd's, with its exit code."""
    done = [
        subprocess.run([binary, "gateway", "start", *flags], capture_output=True, text=True, env=clean_environment(), timeout=20,
                       check=False)
        for binary in (settings.GENUINE_SERVERS["3.5"], settings.UNDER_TEST)
    ]
    assert done[0].returncode == done[1].returncode == 1
    assert done[0].stdout.strip() == done[1].stdout.strip()
    first = [next((line for line in one.stderr.splitlines() if line.startswith("Error")), "") for one in done]
    assert first[0] == first[1]
