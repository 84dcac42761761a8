"""What containers, start scripts and name servers do to a member."""

import ctypes
import json
import os
import resource
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from harness import settings
from harness.api import Client, Failure
from harness.certificates import Authority
from harness.member import Member
from harness.waiting import wait_until

TOOLS = Path(settings.UNDER_TEST).parent


@pytest.mark.parametrize(("case", "name"), [
    ("second reverse name", "*.peers.test"),
    ("slow reverse lookups", "*.peers.test"),
    ("every lookup is slow", "peer.test"),
    ("no reverse lookups", "peer.test"),
    ("later lines of the hosts file", "*.peers.test"),
    ("a final dot in the hosts file", "peer.test"),
    ("a final dot, and a name server that knows better", "peer.test"),
    ("a link-local address", "peer.test"),
    ("a name for a link-local address", "peer.test"),
    ("a search domain that is refused", "peer"),
    ("a search domain that is silent", "peer"),
    ("an indented search line", "peer"),
    ("a pod behind a dead name server", "peer.test"),
    pytest.param("pods behind a dead name server", "peer.test", marks=pytest.mark.soak),
])
def test_peers_find_each_other_by_names(directory, case, name):
    authority = Authority(directory / "certificates")
    shown = authority.issue("member", hosts=(name,))
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    script = Path(__file__).parent / "harness" / "named_peers.py"
    done = subprocess.run(
        [*namespaces, sys.executable, str(script), case, str(directory), settings.UNDER_TEST, name.replace("*", "m"),
         shown.cert_file, shown.key_file, authority.cert_file], capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("case", [
    "only the proxy knows the name", "the name server is silent", "a firewall drops packets", "SOCKS", "TLS to the proxy",
    "a firewall accepts and closes", "a firewall accepts and refuses", "a firewall accepts and hangs",
    "a firewall accepts and shows a page",
    "the proxy is not needed", "the proxy refuses", "the proxy is silent", "the proxy has no address",
    "the variables are malformed"])
def test_a_proxy_leads_to_members_that_cannot_be_reached_without_it(directory, case, scheme):
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    authority = Authority(directory / "certificates")
    shown = authority.issue("proxy", hosts=("127.0.0.1",))
    script = Path(__file__).parent / "harness" / "proxied_peers.py"
    done = subprocess.run(
        [*namespaces, sys.executable, str(script), case, scheme, str(directory), settings.UNDER_TEST,
         shown.cert_file, shown.key_file, authority.cert_file], capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_failed_start_logs_a_fatal_line(member_with):
    member = member_with(settings.UNDER_TEST)
    member.data_dir.parent.mkdir(parents=True, exist_ok=True)
    member.data_dir.write_text("no directory")
    done = subprocess.run(member.command(), capture_output=True, text=True, timeout=60, check=False)
    *_, logged, plain = done.stderr.splitlines()
    assert (done.returncode, json.loads(logged)["level"], json.loads(logged)["error"]) == (1, "fatal", plain)


def start(member: Member, **how) -> None:
    with member.log_path.open("ab") as log:
        member.process = subprocess.Popen(member.command(), stderr=log, **how)
    member.wait_healthy()


def test_the_variables_of_a_backup_script_do_not_stop_a_start(member_with):
    member = member_with(settings.UNDER_TEST)
    start(member, env=member.environment() | {"ETCD_BACKUP_RETENTION": "7"})
    wait_until(lambda: "ETCD_BACKUP_RETENTION has no effect without --backup-url" in member.log(), "the warning")


@pytest.mark.skipif(TOOLS.name != "release", reason="only the static executable brings its C library")
def test_a_member_starts_where_seccomp_refuses_clone3(member_with):
    def refuse() -> None:
        # Load the number of the call; if it is clone3's, return EPERM; otherwise allow it.
        steps = [(0x20, 0, 0, 0), (0x15, 0, 1, 435), (0x06, 0, 0, 0x50001), (0x06, 0, 0, 0x7FFF0000)]
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
        no_new_privileges, set_seccomp, by_filter = 38, 22, 2
        assert libc.prctl(no_new_privileges, 1, 0, 0, 0) == 0
        assert libc.prctl(set_seccomp, by_filter, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0

    libc = ctypes.CDLL(None)
    member = member_with(settings.UNDER_TEST)
    start(member, env=member.environment(), preexec_fn=refuse)
    assert member.status_file("Seccomp") == 2


def test_a_restore_needs_no_more_address_space_than_its_file(member_with, directory):
    member = member_with(settings.UNDER_TEST).start()
    saved, restored = directory / "saved.db", directory / "restored"
    subprocess.run([TOOLS / "etcdctl", f"--endpoints={member.endpoint}", "snapshot", "save", saved], check=True)
    subprocess.run(
        [TOOLS / "etcdutl", "snapshot", "restore", saved, "--data-dir", restored], check=True,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_AS, (4 << 30, 4 << 30)))
    assert (restored / "member/snap/db").exists()


@pytest.mark.parametrize("loops", [1, 64])
def test_clients_get_the_descriptors_that_the_member_does_not_need(member_with, loops):
    member = member_with(settings.UNDER_TEST, f"--event-loops={loops}")
    start(member, env=member.environment(), preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (2048, 2048)))
    writer = Client(member.endpoint)
    writer.call("KV.Put", key=b"k")
    host, port = member.endpoint.rsplit(":", 1)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    clients = [socket.create_connection((host, int(port)), timeout=60) for _ in range(2048)]
    # All but etcd's 150, those of the event loops, and a few for the harness.
    last = clients[2048 - 150 - 3 * (loops + 1) - 8]
    last.sendall(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
    assert b" 200 " in last.recv(100)
    # More than a segment of the WAL, so that files are opened.
    for _ in range(80):
        assert not isinstance(writer.call("KV.Put", key=b"k", value=bytes(1_000_000)), Failure)
    for client in [writer, *clients]:
        client.close()


def test_clients_beyond_the_descriptors_wait_for_their_turn(member_with):
    member = member_with(settings.UNDER_TEST)
    start(member, env=member.environment(), preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256)))
    host, port = member.endpoint.rsplit(":", 1)
    clients = [socket.create_connection((host, int(port)), timeout=60) for _ in range(300)]
    for client in clients:
        with client, client.makefile("rb") as response:
            client.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            assert b" 200 " in response.readline()
