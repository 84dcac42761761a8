"""The v2 proxy (`--proxy`), beside those of etcd 3.4 and 3.5."""

import http.client
import http.server
import json
import signal
import socket
import ssl
import threading
import urllib.parse

import pytest

from harness import metrics
from harness.certificates import Authority
from harness.cluster import GO, OURS, binary_of
from harness.member import Member
from harness.ports import free_port
from harness.secure import context
from harness.waiting import halt, wait_until
from test_http_paths import ask

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class ProxyV2(Member):
    tls: ssl.SSLContext | None = None

    def command(self, *extra: str) -> list[str]:
        url = f"{'https' if self.tls else 'http'}://{self.endpoint}"
        return [self.binary, f"--data-dir={self.data_dir}", f"--listen-client-urls={url}", *self.flags, *extra]

    def connect(self) -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=30, context=self.tls)
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)

    def ask(self, method: str, path: str, body: str | None = None) -> tuple[int, str, http.client.HTTPMessage]:
        connection = self.connect()
        try:
            connection.request(method, path, body, FORM)
            response = connection.getresponse()
            return response.status, response.read().decode(), response.headers
        finally:
            connection.close()

    def endpoints(self) -> list[str]:
        return json.loads(self.ask("GET", "/v2/config/local/proxy")[1])["endpoints"]

    def is_healthy(self) -> bool:
        try:
            return bool(self.endpoints())
        except OSError:
            return False


@pytest.fixture
def proxy_of(directory):
    """Makes a proxy (not started) that begins with one peer URL."""
    made: list[ProxyV2] = []

    def make(kind: str, peer: str, *flags: str, mode: str = "on") -> ProxyV2:
        flags = (f"--proxy={mode}", f"--initial-cluster=a={peer}", *flags)
        made.append(ProxyV2(binary_of(kind), directory / f"proxy-{len(made)}", flags))
        return made[-1]

    yield make
    for proxy in made:
        proxy.close()


class Mock(http.server.ThreadingHTTPServer):
    """A member that lists `clients` as its cluster's client URLs, notes requests, and misbehaves as their paths say."""

    def __init__(self):
        super().__init__(("127.0.0.1", free_port()), MockHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.clients = [self.url]
        self.seen: list[MockHandler] = []
        self.left = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()


class MockHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b"fine"
        if self.path == "/members":
            body = json.dumps([{"id": 1, "name": "a", "peerURLs": [self.server.url], "clientURLs": self.server.clients}]).encode()
        else:
            self.server.seen.append((self.command, self.path, self.headers, self.client_address))
        if self.path.startswith("/chunks"):
            return self.break_off(self.path.endswith("quiet"), urllib.parse.unquote(self.headers["X-Sent"]).encode())
        self.close_connection = self.path in ("/drop", "/hang", "/cut")
        if self.path == "/hang":
            self.rfile.read(1)
            self.server.left.set()
        if self.path in ("/drop", "/hang"):
            return
        self.send_response(200)
        self.send_header("X-Etcd-Cluster-ID", "1")
        self.send_header("Content-Length", str(len(body) + (self.path == "/cut")))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def break_off(self, is_quiet: bool, sent: bytes):
        self.close_connection = True
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if sent:
            self.wfile.write(b"%x\r\n%s\r\n" % (len(sent), sent))
        if is_quiet:
            self.rfile.read(1)

    def do_HEAD(self):
        """As Go responds when the body would be long: without its length."""
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def mocks():
    """Two members of one cluster."""
    pair = [Mock(), Mock()]
    pair[0].clients = [one.url for one in pair]
    yield pair
    for one in pair:
        one.shutdown()
        one.server_close()


REQUESTS = [
    ("PUT", "/v2/keys/a%20b?prevExist=false", "value=1"), ("GET", "/v2/keys/a%20b"), ("HEAD", "/v2/keys/a%20b"),
    # Go resets a connection on which it leaves more than 256 KiB unread.
    ("POST", "/v2/keys/queue", "value=" + "x" * 200_000), ("GET", "/v2/keys/queue?recursive=true"), ("DELETE", "/v2/keys/a%20b"),
    ("GET", "/v2/keys/none"), ("PUT", "/v2/config/local/proxy"), ("OPTIONS", "/v2/keys"), ("GET", "/v2//keys/../keys/a?x=1"),
    ("PUT", '/v2/keys/{a}?value={"b":"c|d"}'), ("GET", "/nothing"), ("DELETE", "/v2/members/1"),
]


@pytest.mark.parametrize("mode", ("on", "readonly"))
def test_responses_are_etcds(cluster_with, proxy_of, mode):
    """Each proxy has a cluster of its own, and loses it in the end."""

    def transcript(kind: str) -> list:
        member = cluster_with(GO, enable_v2=True, heartbeat_interval=20, election_timeout=200).members[0]
        # Setting the version takes an index of the v2 store.
        wait_until(lambda: '"etcdcluster":"3.4' in ask(member.port, "/version")[2], "the cluster's version")
        proxy = proxy_of(kind, member.peer_url, "--proxy-failure-wait=600000", "--proxy-refresh-interval=600000", mode=mode)
        proxy.start()
        assert proxy.endpoints() == [f"http://{member.endpoint}"]
        assert (proxy.data_dir / "proxy/cluster").read_text() == f'{{"PeerURLs":["{member.peer_url}"]}}'
        responses = [proxy.ask(*request) for request in REQUESTS]
        member.kill()
        responses += [proxy.ask("GET", "/v2/keys/a") for _ in range(2)]
        counted = {
            key: value for name, metric in metrics.scrape(f"http://{proxy.endpoint}").items() if name.startswith("etcd_proxy_")
            for key, value in metric.samples.items() if key[0].endswith(("_total", "_count"))}
        assert proxy.stop() == -15
        fields = ("Content-Type", "X-Etcd-Index", "Location", "Allow", "Access-Control-Allow-Origin")
        return [(status, body, [headers[name] for name in fields]) for status, body, headers in responses] + [counted]

    ours = transcript(OURS)
    assert [response[0] for response in ours[-3:-1]] == [502, 503]
    assert ours == transcript(GO) == transcript("3.5")


def test_members_are_followed_and_remembered(cluster_with, proxy_of):
    cluster = cluster_with(OURS, GO, OURS, enable_v2=True)
    first, *others = cluster.members
    genuine = proxy_of(GO, first.peer_url).start()
    written = (genuine.data_dir / "proxy/cluster").read_text()
    genuine.stop()
    first.kill()

    # Its directory makes ours a proxy without being told, and names the members that are left.
    proxy = proxy_of(
        OURS, first.peer_url, "--proxy-refresh-interval=100", f"--advertise-client-urls=http://{genuine.endpoint}", mode="off")
    proxy.data_dir = genuine.data_dir
    proxy.start()
    assert (proxy.data_dir / "proxy/cluster").read_text() == written
    wait_until(lambda: proxy.ask("PUT", "/v2/keys/a", "value=1")[0] in (200, 201), "a write")
    wait_until(lambda: proxy.ask("DELETE", f"/v2/members/{first_id(proxy, first):x}")[0] in (204, 410), "the removal")
    wait_until(lambda: sorted(proxy.endpoints()) == sorted(f"http://{one.endpoint}" for one in others), "the new endpoints")
    wait_until(lambda: first.peer_url not in (proxy.data_dir / "proxy/cluster").read_text(), "the new file")

    # A watch's events come as they happen.
    watch = proxy.connect()
    watch.request("GET", "/v2/keys/w?wait=true&stream=true")
    events = watch.getresponse()
    for value in "12":
        assert proxy.ask("PUT", "/v2/keys/w", f"value={value}")[0] in (200, 201)
        assert json.loads(events.readline())["node"]["value"] == value
    watch.close()

    proxy.stop()
    assert len(genuine.start().endpoints()) == 2


def first_id(proxy: ProxyV2, member) -> int:
    """The id of `member`, which is remembered once it is no longer listed."""
    for one in json.loads(proxy.ask("GET", "/v2/members")[1])["members"]:
        if one["name"] == member.name:
            member._id = int(one["id"], 16)
    return member.id


@pytest.mark.parametrize("kind", (GO, OURS))
def test_what_a_member_is_sent(mocks, proxy_of, kind):
    mocks[0].clients = [mocks[0].url]
    proxy = proxy_of(kind, mocks[0].url).start()
    connection = proxy.connect()
    for _ in range(2):
        connection.request("GET", "/a%2Fb?c=%20", headers={
            "Host": "front", "Authorization": "Basic eA==", "Proxy-Authorization": "secret", "X-Forwarded-For": "192.0.2.1"})
        assert connection.getresponse().read() == b"fine"
    _, path, headers, _ = mocks[0].seen[0]
    assert (path, headers["Host"], headers["Authorization"], headers["Proxy-Authorization"], headers["X-Forwarded-For"]) == (
        "/a%2Fb?c=%20", "front", "Basic eA==", None, "192.0.2.1, 127.0.0.1")
    if kind == OURS:
        assert mocks[0].seen[0][3] == mocks[0].seen[1][3], "one connection serves both"
    # A client that leaves takes its request with it.
    connection.request("GET", "/hang")
    wait_until(lambda: len(mocks[0].seen) == 3, "the request")
    connection.close()
    assert mocks[0].left.wait(30)


@pytest.mark.parametrize("kind", (GO, OURS))
def test_nothing_follows_the_response_to_head(mocks, proxy_of, kind):
    proxy = proxy_of(kind, mocks[0].url).start()
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=30) as client:
        client.sendall(b"HEAD /a HTTP/1.1\r\nHost: a\r\n\r\nGET /a HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        head, _, rest = client.makefile("rb").read().partition(b"\r\n\r\n")
    assert b" 200 " in head
    assert rest.startswith(b"HTTP/1.1 200") or (rest == b"" and b"connection: close" in head.lower()), rest


def broken_off(proxy: ProxyV2, query: str, sent: str) -> str | None:
    """The body that a client gets when the member sends `sent` and no end; None if the client sees that it is incomplete."""
    connection = proxy.connect()
    try:
        connection.request("GET", f"/chunks?{query}", headers={"X-Sent": urllib.parse.quote(sent)})
        return connection.getresponse().read().decode()
    except http.client.IncompleteRead:
        return None
    finally:
        connection.close()


@pytest.mark.parametrize("kind", (GO, OURS))
def test_a_watch_that_loses_its_member_ends_normally(mocks, proxy_of, kind):
    """Clients renew such a watch, but give up on one that breaks."""
    proxy = proxy_of(kind, mocks[0].url).start()
    for query, sent in [("wait=true", ""), ("recursive=true&wait=True", ""), ("wait=1&stream=true", "{}\n{}\n")]:
        assert broken_off(proxy, query, sent) == sent, query
    if kind == OURS:
        for query, sent in [
                ("wait=true", "{"), ("wait=true&stream=true", "{}\n{"), ("wait=false", ""), ("recursive=true", "{}\n")]:
            assert broken_off(proxy, query, sent) is None, query
        impatient = proxy_of(OURS, mocks[0].url, "--proxy-read-timeout=1000", "--proxy-failure-wait=0").start()
        wait_until(lambda: broken_off(impatient, "wait=true&quiet", "") == "", "a quiet watch to end")


@pytest.mark.ours_only
def test_a_member_that_fails_is_avoided_for_a_time(mocks, proxy_of):
    proxy = proxy_of(OURS, mocks[0].url, "--proxy-failure-wait=300", "--proxy-refresh-interval=600000")
    mocks[0].clients = [mocks[0].url, f"http://127.0.0.1:{free_port()}"]
    proxy.start()
    # Whichever comes first, the one that is down is tried; and nothing was sent there, so even a write goes on.
    assert proxy.ask("POST", "/a", "b")[0] == 200
    assert proxy.ask("GET", "/drop")[0] == 502
    wait_until(lambda: all(f'"endpoint":"{url}"' in proxy.log() for url in mocks[0].clients), "both to be marked unavailable")
    wait_until(lambda: len(proxy.endpoints()) == 2, "both to be tried again")


@pytest.mark.ours_only
@pytest.mark.parametrize("path", ("/drop", "/hang"))
def test_a_write_is_never_sent_twice(mocks, proxy_of, path):
    """etcd's proxy sends it to the next member, which applies it again."""
    proxy = proxy_of(OURS, mocks[0].url, "--proxy-failure-wait=0", "--proxy-read-timeout=300").start()
    assert proxy.ask("POST", path, "b")[0] == proxy.ask("GET", path)[0] == 502
    wait_until(lambda: sum(len(one.seen) for one in mocks) >= 3, "the requests")
    assert sorted(request[0] for one in mocks for request in one.seen) == ["GET", "GET", "POST"]


@pytest.mark.ours_only
def test_what_goes_wrong_is_said(mocks, proxy_of):
    proxy = proxy_of(OURS, mocks[0].url, "--proxy-refresh-interval=50").start()
    with pytest.raises(http.client.IncompleteRead):
        proxy.ask("GET", "/cut")
    assert proxy.ask("POST", "/a", "x" * (33 << 20))[0] == 413
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=30) as old:
        old.sendall(b"GET /a HTTP/1.0\r\n\r\n")
        assert old.makefile("rb").read().endswith(b"\r\n\r\nfine")
    mocks[0].clients = [f"http://{proxy.endpoint}"]
    wait_until(lambda: proxy.endpoints() == mocks[0].clients, "the proxy's own address")
    status, text, _ = proxy.ask("GET", "/a")
    assert status == 508 and "--advertise-client-urls" in text
    proxy.stop()
    (proxy.data_dir / "proxy/cluster").write_text('{"PeerURLs":[')
    assert proxy.launch().process.wait(60) == 1 and "proxy/cluster is not a list of peer URLs" in proxy.log()


@pytest.mark.parametrize("kind", (GO, OURS))
def test_a_member_stays_one(member_with, kind):
    member = member_with(binary_of(kind)).start()
    member.stop()
    member.start("--proxy=on")
    assert not (member.data_dir / "proxy").exists()


@pytest.mark.ours_only
def test_a_members_file_is_not_refused_for_the_proxys_keys(member_with, directory):
    member, file = member_with(), directory / "etcd.yml"
    file.write_text(json.dumps({
        "data-dir": str(member.data_dir), "listen-client-urls": f"http://{member.endpoint}",
        "listen-peer-urls": f"http://127.0.0.1:{member.peer_port}", "discovery-fallback": False, "proxy-read-timeout": -1}))
    assert member.start(f"--config-file={file}").is_healthy()


@pytest.mark.parametrize("kind", (GO, OURS))
def test_tls_on_all_sides(directory, member_with, proxy_of, kind):
    authority = Authority(directory / "certificates")
    own = authority.issue("node")

    def files(prefix: str) -> list[str]:
        return [
            f"--{prefix}cert-file={own.cert_file}", f"--{prefix}key-file={own.key_file}",
            f"--{prefix}trusted-ca-file={authority.cert_file}", f"--{prefix}client-cert-auth"]

    member = member_with(binary_of(OURS), "--enable-v2", *files(""), *files("peer-"))
    client, peer = f"https://{member.endpoint}", f"https://127.0.0.1:{member.peer_port}"
    member.launch(
        f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
    proxy = proxy_of(kind, peer, *files(""), *files("peer-"))
    proxy.tls = context(authority, own)
    proxy.start()
    # The dial timeout, a second, does not include the handshake.
    halt(member.process.pid)
    resume = threading.Timer(1.5, member.process.send_signal, [signal.SIGCONT])
    resume.start()
    assert proxy.ask("PUT", "/v2/keys/a", "value=1")[0] == 201
    resume.join()
    proxy.tls = context(authority)
    with pytest.raises(OSError):
        proxy.ask("GET", "/v2/keys/a")

    # The files for peers serve for both, if there are no others.
    assert proxy_of(kind, peer, *files("peer-")).start().ask("GET", "/v2/keys/a")[0] == 200
    stranger = Authority(directory / "others")
    doubting = proxy_of(kind, peer, *files(""), f"--trusted-ca-file={stranger.cert_file}", *files("peer-"))
    doubting.tls = context(authority, stranger.issue("client"))
    assert doubting.start().ask("GET", "/v2/keys/a")[0] == 502
