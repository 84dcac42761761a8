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

from harness import metrics, settings
from harness.api import Client, Failure
from harness.certificates import Authority
from harness.member import Member
from harness.waiting import wait_until

TOOLS = Path(settings.UNDER_TEST).parent


@pytest.mark.soak
@pytest.mark.parametrize(("case", "name"), [
    ("second reverse name", "*.peers.test"),
    ("slow reverse lookups", "*.peers.test"),
    ("every lookup is slow", "peer.test"),
    ("no reverse lookups", "peer.test"),
    ("later lines of the hosts file", "*.peers.test"),
    ("a final dot in the hosts file", "peer.test"),
    ("a final dot, and a name server that knows better", "peer.test"),
    ("a final dot beside etcd", "peer.test"),
    ("an absent interface in the hosts file", "peer.test"),
    ("only a library of nsswitch.conf knows the name", "*.peers.test"),
    ("a link-local address", "peer.test"),
    ("a name for a link-local address", "peer.test"),
    ("a search domain that is refused", "peer"),
    ("a search domain that is silent", "peer"),
    ("an indented search line", "peer"),
    ("a pod behind a dead name server", "peer.test"),
    ("a pod joins beside a name that hangs", "peer.test"), ("a unique local address without a reverse name", "*.peers.test"),
    pytest.param("pods behind a dead name server", "peer.test", marks=pytest.mark.soak),
])
def test_peers_find_each_other_by_names(directory, case, name):
    authority = Authority(directory / "certificates")
    shown = authority.issue("member", hosts=(name,))
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    script = Path(__file__).parent / "harness" / "named_peers.py"
    done = subprocess.run(
        [*namespaces, sys.executable, str(script), case, str(directory), settings.UNDER_TEST, name.replace("*", "m"),
         shown.cert_file, shown.key_file, authority.cert_file], capture_output=True, text=True, timeout=300, check=False,
        env=os.environ | {"GENUINE": settings.GENUINE_SERVERS["3.5"]})
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("command", [
    "etcd --listen-client-urls=http://localhost:4000 --advertise-client-urls=http://localhost:4000",
    "etcd gateway start --listen-addr=both.test:4000",
    "etcd grpc-proxy start --listen-addr=both.test:4000",
    "etcd grpc-proxy start --metrics-addr=http://both.test:4000",
    "etcdctl member run",
    pytest.param(
        "etcd --backup-url=file://$PWD/backup & until etcdutl backup restore file://$PWD/backup --follow --data-dir=standby "
        "--listen-metrics-urls=http://both.test:4000; do sleep 0.1; done", id="standby"),
])
def test_every_server_listens_at_the_ipv4_address_of_a_name(directory, command):
    (directory / "hosts").write_text("".join(f"{one} both.test localhost\n" for one in ("fe80::1%absent", "::1", "127.0.0.1")))
    variables = {
        "ETCD_NAME": "pod", "ETCD_DATA_DIR": "pod", "ETCD_LISTEN_CLIENT_URLS": "http://both.test:4000", "ETCD_AUTOPILOT": "true",
        "ETCD_AUTOPILOT_PROMOTE": "true", "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://both.test:2380"}
    script = f"""ip link set lo up && mount --bind hosts /etc/hosts || exit
        PATH={TOOLS}:$PATH
        ({command}) &
        until (: </dev/tcp/127.0.0.1/4000) 2>/dev/null; do kill -0 $! && [ $SECONDS -lt 30 ] && sleep 0.1 || exit; done"""
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    # Swift's thread pool looks its threads up in /proc, and ends the process if that is another namespace's.
    done = subprocess.run(
        [*namespaces, "--pid", "--mount-proc", "--kill-child", "bash", "-c", script], cwd=directory, capture_output=True,
        text=True, timeout=60,
        env=os.environ | (variables if "member run" in command else {}), check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_many_lookups_read_a_large_hosts_file_once(directory):
    hosts = "".join(f"127.0.0.1 host{number}.test\n" for number in range(100_000))
    (directory / "hosts").write_text(hosts)
    endpoints = ",".join(f"host{number}.test:2379" for number in range(20))
    # The shell's counters include those of the children that it has waited for.
    script = 'ip link set lo up && mount --bind hosts /etc/hosts && { "$@"; cat /proc/$$/io; }'
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    done = subprocess.run(
        [*namespaces, "sh", "-c", script, "sh", TOOLS / "etcdctl", f"--endpoints={endpoints}", "--command-timeout=3s",
         "get", "key"], cwd=directory, capture_output=True, text=True, timeout=90, check=False)
    counters = dict(line.split(": ") for line in done.stdout.splitlines())
    assert len(hosts) <= int(counters["rchar"]) < 2 * len(hosts), done.stderr


def test_a_dial_shares_the_lookup_that_an_earlier_one_has_left(directory):
    """Otherwise their threads pile up. Of an attempt's two requests, the one for IPv6 comes when the other has timed out."""
    (directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:20 attempts:1 single-request\n")
    server = """import socket, subprocess, sys
silent = socket.socket(type=socket.SOCK_DGRAM)
silent.bind(("127.0.0.1", 53))
subprocess.Popen(sys.argv[1:])
print(*(query[query.index(0, 12) + 2] for query in (silent.recv(512), silent.recv(512))))"""
    script = 'ip link set lo up && mount --bind resolv.conf /etc/resolv.conf && exec "$@"'
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    done = subprocess.run(
        [*namespaces, "--pid", "--kill-child", "sh", "-c", script, "sh", sys.executable, "-c", server, TOOLS / "etcdctl",
         "--command-timeout=2m", "--endpoints=silent.test.:2379", "get", "key"],
        cwd=directory, capture_output=True, text=True, timeout=90, check=False)
    assert done.stdout == "1 28\n", done.stderr


@pytest.mark.soak
@pytest.mark.parametrize("count", [40, pytest.param(250, marks=pytest.mark.soak)])
def test_a_name_leads_where_it_does_in_etcd(directory, count):
    namespaces = ["unshare", "--net", "--mount", *(["--user", "--map-root-user"] if os.geteuid() else [])]
    script = Path(__file__).parent / "harness" / "drawn_names.py"
    # Debian's 3.4 has an old Go, which ignores nsswitch.conf beside an option that it does not know.
    genuine = Path(settings.GENUINE_SERVERS["3.5"]).with_name("etcdctl")
    done = subprocess.run(
        [*namespaces, sys.executable, str(script), str(count), str(count), str(directory), genuine,
         settings.ETCDCTL_UNDER_TEST], capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert int(done.stdout) > count / 2


@pytest.mark.soak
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
    assert metrics.scrape(f"http://{member.endpoint}")["swift_etcd_load_rule_applications_total"].value(rule="file-descriptors")
