"""`etcdctl doctor` and `etcdctl member replace` against real clusters, ours and genuine ones."""

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from harness import settings
from harness.certificates import Authority
from harness.cluster import OURS, Cluster
from harness.ports import free_port
from harness.waiting import halt, wait_until

pytestmark = pytest.mark.ours_only
# The commands that the doctor prints say `etcdctl`.
ENVIRONMENT = os.environ | {"PATH": f"{Path(settings.ETCDCTL_UNDER_TEST).parent}:{os.environ['PATH']}"}
# The disk of a machine that runs tests may well be slow.
NO_DISKS = "--skip=disks"


def etcdctl(endpoints, *words):
    command = [settings.ETCDCTL_UNDER_TEST, "--endpoints", ",".join(endpoints), *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=40, check=False)


class Report:
    def __init__(self, endpoints, *flags):
        done = etcdctl(endpoints, "doctor", "-w", "json", NO_DISKS, *flags)
        self.code, self.findings = done.returncode, json.loads(done.stdout)["findings"]

    def at(self, *levels):
        return {finding["check"] for finding in self.findings if finding["level"] in levels}

    @property
    def faults(self):
        return self.at("warning", "critical")

    def commands(self, check):
        return [command for finding in self.findings if finding["check"] == check for command in finding["commands"]]

    def __repr__(self):
        return "\n".join(f"{one['level']} {one['check']}: {one['text']}" for one in self.findings if one["level"] != "ok")


def test_a_mixed_cluster_from_health_to_the_loss_of_its_quorum(cluster_with, proxy_to):
    cluster = cluster_with(OURS, "3.4", "3.5")
    first, second, third = cluster.members
    cluster.move_leader(first)
    over = threading.Event()

    def churn():
        while not over.wait(0.01):
            revision = first.put("key", "value").header.revision
            if revision % 40 == 0:
                first.ask("KV.Compact", revision=revision)

    load = threading.Thread(target=churn)
    load.start()
    try:
        for member in cluster.members:
            report = Report([member.endpoint])
            assert report.code == 0 and report.at("note") == {"versions"}, report
    finally:
        over.set()
        load.join()

    # Nothing reaches the log, and a store that was compacted to its last revision has a hash, too.
    first.ask("KV.Compact", revision=first.put("key").header.revision, physical=True)
    index = first.ask("Maintenance.Status").raftIndex
    report = Report([proxy_to("gateway", cluster.endpoints()).endpoint])
    assert report.code == 0, report
    assert first.ask("Maintenance.Status").raftIndex == index

    report = Report([first.endpoint, *cluster_with(OURS, token="other").endpoints()])
    assert (report.code, report.faults) == (2, {"members"}), report

    halt(third.process.pid)
    report = Report([third.endpoint, first.endpoint], "--command-timeout=1s")
    assert report.code in (1, 3) and not report.at("ok") & {"members", "quorum", "hashes"}, report
    third.kill()
    second.kill()
    report = Report([first.endpoint], "--command-timeout=1s")
    assert report.code == 2 and report.at("critical") == {"quorum"}, report


@pytest.mark.parametrize("kind", [OURS, "3.4"])
def test_the_commands_mend_a_full_store(cluster_with, kind):
    [member] = cluster_with(kind, quota_backend_bytes=2_000_000).members
    wait_until(lambda: "space exceeded" in str(member.call("KV.Put", key=b"key", value=bytes(100_000))), "NOSPACE")
    report = Report([member.endpoint])
    assert report.code == 2 and "alarms" in report.faults, report
    subprocess.run(["bash", "-e", "-c", "\n".join(report.commands("alarms"))], env=ENVIRONMENT, check=True, timeout=60)
    member.put("key")
    assert Report([member.endpoint]).code == 0


def test_a_member_whose_data_differs_is_named(cluster_with):
    cluster = cluster_with("3.5", "3.5", "3.5")
    cluster.wait_applied(cluster.members[0].put("key", "the right value").header.revision)
    odd = cluster.followers()[0]
    odd.stop()
    database = odd.data_dir / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(b"the right value", b"the wrong value"))
    odd.start()
    report = Report([odd.endpoint])
    assert report.faults == {"hashes"}, report
    assert report.commands("hashes")[0].endswith(f"member replace {odd.name} --peer-urls={odd.peer_url}")


@pytest.mark.parametrize("kind", [OURS, "3.5"])
def test_tls_and_a_user_who_is_not_root(directory, kind):
    authority = Authority(directory / "ca")
    shown = authority.issue("server", days=5)
    cluster = Cluster(directory, [kind])
    [member] = cluster.members
    url, metrics = f"https://{member.endpoint}", f"http://127.0.0.1:{free_port()}"
    member.options |= {"listen-client-urls": url, "advertise-client-urls": url, "listen-metrics-urls": metrics}
    files = {"cert-file": str(shown.cert_file), "key-file": str(shown.key_file)}
    member.options |= {"client-transport-security": files} if member.is_genuine else files
    trust = f"--cacert={authority.cert_file}"
    try:
        member.launch()
        wait_until(lambda: etcdctl([url], trust, "user", "add", "reader:secret").returncode == 0, "the member to serve", 30)
        for words in ("user add root:secret", "auth enable"):
            assert etcdctl([url], trust, *words.split()).returncode == 0
        report = Report([url], trust, "--user=reader:secret")
        assert (report.code, report.faults) == (1, {"certificates"}), report
        # etcd 3.5 tells its status, which has the alarms, only to root.
        assert report.at("unchecked") == ({"alarms"} if member.is_genuine else set()), report
        assert "quorum" in Report([url], trust).at("unchecked")
        # Without the CA, only the other port says anything.
        report = Report([url], f"--metrics-urls={metrics}")
        assert "x509" in repr(report) and "members" in report.faults and not report.at("ok"), report
    finally:
        cluster.close()


def test_a_member_without_a_quorum_still_asks_for_a_user(cluster_with):
    first, second = cluster_with(OURS, OURS).members
    for words in ("user add root:secret", "auth enable"):
        assert etcdctl([first.endpoint], *words.split()).returncode == 0
    second.kill()
    status = ("--command-timeout=1s", "endpoint", "status")
    wait_until(lambda: "user name is empty" in etcdctl([first.endpoint], *status).stderr, "a refusal")
    report = Report([first.endpoint], "--user=root:secret", "--command-timeout=1s")
    assert report.faults == {"quorum"}, report


@pytest.mark.parametrize("kinds", [(OURS, OURS, OURS), ("3.4", "3.5", "3.4")], ids=" ".join)
def test_a_replacement_is_interrupted_and_goes_on(cluster_with, kinds):
    cluster = cluster_with(*kinds)
    cluster.members[0].put("key", "value")
    dead = cluster.followers()[0]
    old = dead.id
    replace = ("member", "replace", dead.name, "--peer-urls", dead.peer_url)
    assert "nothing to replace" in etcdctl(cluster.endpoints(), *replace).stdout
    dead.kill()
    shutil.rmtree(dead.data_dir)
    others = cluster.endpoints()
    [command] = wait_until(lambda: Report(others).commands("members"), "its peers to miss it")

    with subprocess.Popen(["bash", "-c", f"exec {command}"], env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as first:
        assert any(line.startswith("Removed the old member") for line in first.stderr)
        first.send_signal(signal.SIGINT)
    printed = etcdctl(others, *replace, "--no-wait", "-w", "json")
    assert printed.returncode == 0, printed.stderr
    dead.initial_cluster, dead.initial_state = json.loads(printed.stdout)["settings"]["ETCD_INITIAL_CLUSTER"], "existing"
    dead.launch()
    done = etcdctl(others, *replace, "--timeout=30s")
    assert "has taken its place and votes" in done.stdout, done.stderr + dead.log_end()

    members = cluster.listed(by=cluster.leader())
    assert len(members) == 3 and not any(member.isLearner or member.ID == old for member in members)
    assert wait_until(lambda: Report(others).code == 0, "the cluster to be well")
    assert dead.get("key") == "value"


def test_a_few_injuries_heal(directory):
    """`make soak` has hundreds."""
    program = settings.REPOSITORY / "Tests/Trouble/injuries.py"
    done = subprocess.run(
        [sys.executable, program, "--injuries=4", "--seed=1", "--file=db", f"--directory={directory}"], capture_output=True,
        text=True, timeout=400, check=False, env=os.environ | {"ETCD_UNDER_TEST": settings.UNDER_TEST})
    assert done.returncode == 0 and "injuries to db: repaired" in done.stdout, done.stdout + done.stderr
