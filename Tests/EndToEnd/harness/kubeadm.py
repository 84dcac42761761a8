"""Control plane nodes that kubeadm sets up, with a real API server. `Node.sync` does the little that is needed of a kubelet."""

import base64
import hashlib
import http.client
import json
import re
import shutil
import signal
import ssl
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache, cached_property
from pathlib import Path

from . import settings
from .machines import Network
from .pods import Container, Host, Image, install
from .waiting import wait_until

PROGRAMS = settings.REPOSITORY / ".kubernetes/bin"
API = "kubeadm.k8s.io/v1beta4"


@cache
def version() -> str:
    return subprocess.check_output([PROGRAMS / "kubeadm", "version", "-o", "short"], text=True).strip()


class Node:
    def __init__(self, name: str, directory: Path, network: Network, images: list[Image]):
        self.name, self.root, self.host = name, directory / name, Host(network)
        self.images = {image.name: image for image in images}
        self.settings = self.root / "etc/kubernetes"
        (self.settings / "manifests").mkdir(parents=True)
        for folder in ("tmp", "dev"):
            (self.root / folder).mkdir()
        (self.root / "dev/null").touch()
        # With it, an upgrade copies etcd's data.
        install(shutil.which("cp"), self.root)
        self.etcd: Container | None = None
        self.processes: list[subprocess.Popen] = []
        # By component: the hash of the manifest that was read last, and the mirror pods that the API server does not have yet.
        self.hashes: dict[str, str] = {}
        self.unreported: dict[str, dict] = {}

    @property
    def registration(self) -> dict:
        return {"name": self.name, "criSocket": "unix:///none.sock"}

    def configure(self, *documents: dict) -> None:
        (self.root / "kubeadm.yaml").write_text("\n---\n".join(json.dumps({"apiVersion": API} | one) for one in documents))

    def kubeadm(self, *words: str) -> str:
        """Runs it with this node's folder as its root, and keeps the pods in step meanwhile."""
        with ThreadPoolExecutor(1) as pool:
            done = pool.submit(self.host.run, PROGRAMS / "kubeadm", f"--rootfs={self.root}", *words)
            self.until(done.done, f"kubeadm {' '.join(words)}")
        return done.result().stdout

    def kubectl(self, *words: str | Path) -> str:
        return self.host.run(PROGRAMS / "kubectl", *words, **self.admin).stdout

    @property
    def admin(self) -> dict[str, str]:
        return {"KUBECONFIG": str(self.settings / "super-admin.conf"), "HOME": str(self.root)}

    def init(self, image: str) -> None:
        """The phases of `kubeadm init` up to an API server that is ready."""
        repository, tag = image.split("/etcd:")
        self.configure(
            {"kind": "InitConfiguration", "nodeRegistration": self.registration,
             "localAPIEndpoint": {"advertiseAddress": self.host.address}},
            {"kind": "ClusterConfiguration", "kubernetesVersion": version(), "controlPlaneEndpoint": f"{self.host.address}:6443",
             "encryptionAlgorithm": "ECDSA-P256", "etcd": {"local": {"imageRepository": repository, "imageTag": tag}}})
        for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane all"):
            self.kubeadm("init", "phase", *phase.split(), "--config=/kubeadm.yaml")
        self.until(lambda: self.etcd.passes("startupProbe"), "etcd's startup probe")
        self.start("kube-apiserver")
        self.until(lambda: self.api("GET", "/readyz") is not None, "the API server")

    def manifest(self, component: str) -> dict:
        path = self.settings / f"manifests/{component}.yaml"
        return json.loads(self.host.run(PROGRAMS / "kubectl", "patch", "--local", "-f", path, "-p", "{}", "-o", "json").stdout)

    def start(self, component: str, *flags: str) -> None:
        """One of Kubernetes' own programs, of which there is no image here."""
        _, *given = self.manifest(component)["spec"]["containers"][0]["command"]
        words = [PROGRAMS / component, *(flag.replace("=/etc/", f"={self.root}/etc/") for flag in given), *flags]
        with open(self.root / f"{component}.log", "wb") as log:
            self.processes.append(subprocess.Popen([*self.host.enter, *words], env={"PATH": "/usr/bin"}, stdout=log, stderr=log))

    @cached_property
    def tls(self) -> ssl.SSLContext:
        parts = re.findall(r"client-\w+-data: (\S+)", (self.settings / "super-admin.conf").read_text())
        (self.root / "admin.pem").write_bytes(b"".join(map(base64.b64decode, parts)))
        context = ssl.create_default_context(cafile=self.settings / "pki/ca.crt")
        context.load_cert_chain(self.root / "admin.pem")
        return context

    def api(self, method: str, path: str, body: dict | None = None) -> dict | None:
        """None if the request fails."""
        server = re.search(r"server: https://(\S+)", (self.settings / "super-admin.conf").read_text())[1]
        connection = http.client.HTTPSConnection(server, context=self.tls, timeout=30)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        try:
            with self.host.inside():
                connection.request(method, path, body and json.dumps(body), {"Content-Type": kind})
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()
        return None if response.status >= 300 else json.loads(content) if content.startswith(b"{") else {}

    def sync(self) -> None:
        """Restarts etcd when its manifest changes, and mirrors the static pods, by which kubeadm finds and awaits them."""
        for component in ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"):
            try:
                text = (self.settings / f"manifests/{component}.yaml").read_bytes()
            except FileNotFoundError:
                continue
            digest = hashlib.sha256(text).hexdigest()
            if text.endswith(b"status: {}\n") and self.hashes.get(component) != digest:
                self.hashes[component] = digest
                self.unreported[component] = pod = self.manifest(component)
                if component == "etcd":
                    self.restart_etcd(pod["spec"])
        assert not self.etcd or self.etcd.process.poll() is None, self.etcd.log.read_text()[-3000:]
        self.unreported = {component: pod for component, pod in self.unreported.items() if not self.mirror(component, pod)}

    def restart_etcd(self, spec: dict) -> None:
        if self.etcd:
            self.etcd.stop()
        [container] = spec["containers"]
        volumes = {volume["name"]: self.root / volume["hostPath"]["path"].lstrip("/") for volume in spec["volumes"]}
        for folder in volumes.values():
            folder.mkdir(parents=True, exist_ok=True)
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]}
        variables = {entry["name"]: entry["value"] for entry in container.get("env", [])}
        self.etcd = Container(spec, self.images[container["image"]], self.host, mounts, self.root / "etcd.log", variables)

    def mirror(self, component: str, pod: dict) -> bool:
        pods, name = "/api/v1/namespaces/kube-system/pods", f"{component}-{self.name}"
        notes = pod["metadata"].get("annotations", {})
        notes |= {"kubernetes.io/config.mirror": "", "kubernetes.io/config.hash": self.hashes[component]}
        metadata = pod["metadata"] | {"name": name, "annotations": notes}
        self.api("POST", pods, pod | {"metadata": metadata, "spec": pod["spec"] | {"nodeName": self.name}})
        change = {"metadata": {"annotations": notes}, "status": {"phase": "Running"}}
        return self.api("PATCH", f"{pods}/{name}/status", change) is not None

    def until(self, probe: Callable[[], object], what: str) -> None:
        wait_until(lambda: self.sync() or probe(), what, timeout=180, interval=0.1)

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        if self.etcd:
            self.etcd.stop(signal.SIGKILL)
        self.host.close()
