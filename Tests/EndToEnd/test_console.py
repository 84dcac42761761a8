"""`etcdctl console` in headless Chromium, against ours and against upstream etcd 3.5."""

import base64
import json
import os
import re
import shutil
import signal
import stat
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Error, expect

from harness import settings
from harness.cluster import OURS
from harness.console import PATIENCE, Console, chromium
from harness.stored_objects import message, secret, wrapped
from harness.waiting import halt, wait_until

# One worker runs them all, so that there is one browser.
pytestmark = [pytest.mark.ours_only, pytest.mark.xdist_group("console")]
on_both = pytest.mark.parametrize("kind", [OURS, "3.5"])

MARKUP = '<img src=x onerror="document.title=1">'


@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser


@pytest.fixture
def console_of():
    with ExitStack() as stack:
        yield lambda endpoints, *flags, **options: stack.enter_context(closing(Console(endpoints, *flags, **options)))


class Visit:
    """A browser with the token. An exception in the page, a breach of its content policy or a foreign request fails the test."""

    def __init__(self, browser, console):
        self.console, self.problems = console, []
        self.context = browser.new_context(viewport={"width": 1280, "height": 800})
        self.context.set_default_timeout(PATIENCE)
        self.page = self.context.new_page()
        self.page.on("pageerror", lambda error: self.problems.append(error))
        self.page.on("console", lambda line: "Content Security" in line.text and self.problems.append(line.text))
        self.page.on("request", lambda request: request.url.startswith(console.url) or self.problems.append(request.url))
        self.page.goto(console.link)
        self.page.get_by_role("navigation", name="Views").wait_for()

    def close(self):
        self.context.close()
        assert self.problems == []

    def go(self, place):
        self.page.goto(f"{self.console.url}#/{place}")

    def button(self, name):
        return self.page.get_by_role("button", name=name, exact=True)

    def press(self, *names):
        for name in names:
            self.button(name).click()

    def confirm(self, name):
        self.page.get_by_role("dialog").get_by_role("button", name=name, exact=True).click()
        expect(self.page.get_by_role("dialog")).to_have_count(0)

    def sees(self, *texts, within="main"):
        for text in texts:
            expect(self.page.locator(within)).to_contain_text(text)

    def lists(self, selector, texts):
        expect(self.page.locator(selector)).to_have_text(texts)

    def fits(self):
        """At no width does anything scroll sideways, or a badge's word break."""
        for width in (400, 721, 1021, 1181, 1280):
            self.page.set_viewport_size({"width": width, "height": 800})
            assert self.page.evaluate("""() => [
                ...[...document.querySelectorAll("html, main, dialog, .card, .detail, .sidebar")]
                    .filter((box) => box.scrollWidth > box.clientWidth + 1),
                ...[...document.querySelectorAll(".badge")].filter((one) => !/\\W/.test(one.innerText) && one.offsetHeight > 30),
            ].map((element) => element.outerHTML.slice(0, 200))""") == [], (width, self.page.url)

    def audit(self):
        """Nothing serious by axe: all its rules in one theme, and contrast in the other."""
        for theme, options in (("light", {}), ("dark", {"runOnly": ["color-contrast"]})):
            self.page.emulate_media(color_scheme=theme)
            found = Axe().run(self.page, options={"resultTypes": ["violations"], **options}).response["violations"]
            serious = [(one["id"], one["nodes"][0]["html"], one["nodes"][0]["failureSummary"])
                       for one in found if one["impact"] in ("serious", "critical")]
            assert serious == [], (theme, self.page.url)


@pytest.fixture
def visit_of(browser, console_of):
    with ExitStack() as stack:
        yield lambda cluster, *flags: stack.enter_context(
            closing(Visit(browser, console_of(cluster.endpoints(), "--command-timeout=30s", *flags))))


def put(member, key, value=b"", **fields):
    key, value = (part.encode() if isinstance(part, str) else part for part in (key, value))
    return member.ask("KV.Put", key=key, value=value, **fields).header.revision


def stored(member, key):
    return next(iter(member.ask("KV.Range", key=key).kvs), None)


def fill(member, keys):
    for start in range(0, len(keys), 100):
        member.ask("KV.Txn", success=[{"request_put": {"key": key.encode(), "value": b"v"}} for key in keys[start:start + 100]])


def etcdctl(member, *lines):
    for line in lines:
        words = line.split() if isinstance(line, str) else line
        flags = ["--endpoints", member.endpoint, "--dial-timeout=60s", "--command-timeout=60s"]
        subprocess.run([settings.ETCDCTL_UNDER_TEST, *flags, *words], check=True, capture_output=True)


CONFIG_MAP = wrapped(
    "ConfigMap", (1, message((1, b"web"), (3, b"shop"), (11, message((1, b"app"), (2, b"<b>cart"))))),
    (2, message((1, b"colour"), (2, b"green"))))


@on_both
def test_the_first_screen_follows_the_cluster(kind, cluster_with, visit_of, directory):
    cluster = cluster_with(*[kind] * 3, **({"backup_url": f"file://{directory}/backup"} if kind == OURS else {}))
    visit = visit_of(cluster)
    # A busy machine's disk may be slow, so the verdict is not certain to be "well".
    visit.sees("3 of 3 voters serve", "None is raised.", "Restorable up to" if kind == OURS else "No member reports a continuous")
    expect(visit.page.get_by_role("row").filter(has_text="Leader")).to_have_count(1)

    def all_charts_are_drawn():
        put(cluster.members[0], "key")
        return visit.page.locator(".plot svg").count() == 4

    wait_until(all_charts_are_drawn, "rates and latencies", interval=0.3)
    visit.press("Compare hashes")
    visit.sees("Compared at")

    lost, other = cluster.followers()
    lost.kill()
    visit.sees("needs attention", f"{lost.name} does not respond", f"member replace {lost.name}")
    expect(visit.page.get_by_role("row").filter(has_text=lost.name)).to_contain_text("Unreachable")
    other.ask("Maintenance.Alarm", action="ACTIVATE", memberID=other.id, alarm="NOSPACE")
    visit.sees("needs attention now", "NOSPACE", "alarm disarm", "Compared on request")
    visit.audit()
    visit.fits()

    cluster.kill_all()
    visit.sees("No member responds.")
    assert visit.console.interrupt() == 0
    visit.sees("no response from etcdctl")


def test_silence_does_not_pass_for_good_news(cluster_with, visit_of):
    cluster = cluster_with(OURS)
    visit = visit_of(cluster)
    visit.sees("1 of 1 voters")
    halt(visit.console.process.pid)
    visit.sees("no response from etcdctl")
    visit.sees("Disconnected", within=".health")
    visit.console.process.send_signal(signal.SIGCONT)
    visit.sees("1 of 1 voters")

    visit.go("events")
    visit.sees("Live")
    cluster.kill_all()
    expect(visit.page.locator("main")).not_to_contain_text("Live")


@on_both
def test_browsing_and_searching(kind, cluster_with, visit_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    visit = visit_of(cluster)
    page = visit.page
    page.keyboard.press("2")
    visit.sees("The store is empty.")
    fill(member, [f"/many/{number:04}" for number in range(1000)] + ["/app", "/app/a", "/app/deep/b", "/gone/c"])
    member.ask("KV.DeleteRange", key=b"/gone/c")
    put(member, "/app/a", "a Needle in here")
    page.keyboard.press("r")
    visit.lists(".row", ["/app", "/app/2", "/many/1,000"])

    # By keyboard alone.
    page.get_by_role("tree").focus()
    for key in ("ArrowDown", "ArrowRight"):
        page.keyboard.press(key)
    visit.lists(".row .name", ["/app", "/app/", "a", "deep/", "/many/"])
    for key in ("ArrowDown", "Enter"):
        page.keyboard.press(key)
    visit.sees("a Needle in here")
    assert page.url.endswith("#/keys?key=/app/a")

    visit.press("List")
    visit.sees("/many/0000", "1,003 keys")
    page.get_by_role("link", name="History").click()
    visit.sees("From revision")
    assert "layout=list" in page.url

    def reaches_the_end():
        page.get_by_role("tree").press("End")
        return page.get_by_role("treeitem", name="/many/0999").count()

    wait_until(reaches_the_end, "the last key", interval=0.1)
    assert page.locator(".row").count() < 100

    page.keyboard.press("/")
    page.keyboard.type("099")
    visit.lists(".row", ["/many/0099", *(f"/many/099{digit}" for digit in range(10))])
    page.get_by_role("searchbox").fill("needle")
    visit.sees("No match", "Searched 1,003 keys")
    visit.press("In values")
    visit.lists(".row", ["/app/a"])

    # A link opens in another tab, with the key found in its folder. One from another console opens by "Go to".
    other = visit.context.new_page()
    other.goto(f"{visit.console.url}#/keys?key=/many/0700")
    expect(other.get_by_role("treeitem", selected=True)).to_have_text("0700")
    other.keyboard.press("g")
    other.keyboard.type("http://127.0.0.1:1/#/space\n")
    expect(other.locator("tbody tr").first).to_contain_text(re.compile("/many/.*1,000"))
    expect(other.locator("tbody tr", has_text="/gone/").locator("td").nth(2)).to_have_text("0")
    other.locator(".tile").first.click()
    expect(other.locator("tbody")).to_contain_text("All others")


@on_both
def test_every_change_is_shown_first_and_notices_conflicts(kind, cluster_with, visit_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    visit = visit_of(cluster)
    page, key = visit.page, b"/a/\xff\x00\\"
    visit.go("keys")
    visit.press("New key")
    page.get_by_label("Key, with").fill(r"/a/\xff\x00\\")
    page.get_by_role("textbox", name="Value").fill("one\nü")
    visit.button("Review").dblclick()
    visit.confirm("Create")
    first = stored(member, key)
    assert first.value == "one\nü".encode()
    expect(page.get_by_role("treeitem", selected=True)).to_have_text(r"\xff\x00\\")

    visit.press("Edit")
    page.get_by_role("textbox", name="Value").fill("mine\nü")
    page.keyboard.press("Control+Enter")
    visit.lists("dialog :is(.removed, .added)", ["one", "mine"])
    member.ask("Lease.LeaseGrant", ID=7, TTL=3600)
    put(member, key, "theirs\nü", lease=7)
    visit.press("Save")
    visit.sees("Somebody has changed this key", within="dialog")
    visit.lists("dialog :is(.removed, .added)", ["theirs", "mine"])
    assert stored(member, key).value == "theirs\nü".encode()
    visit.confirm("Overwrite")
    assert (stored(member, key).value, stored(member, key).lease) == ("mine\nü".encode(), 7)

    visit.sees("mine")
    visit.press("Delete")
    put(member, key, "late")
    visit.press("Delete 1 key")
    visit.sees("Nothing was deleted", within="dialog")
    visit.confirm("Delete 1 key")
    visit.sees("This key does not exist")
    page.get_by_role("link", name="History").click()
    visit.lists(".timeline strong", [str(first.mod_revision + step) for step in (4, 3, 2, 1, 0)])
    page.locator(".timeline > button").last.click()
    visit.press(f"Go back to revision {first.mod_revision}")
    visit.confirm("Create")
    assert stored(member, key).value == first.value

    # Bytes that a text area would change survive an edit.
    for name, value, addition, expected in [
        ("crlf", b"\xef\xbb\xbfa\r\nb", "!", b"!\xef\xbb\xbfa\r\nb"), ("mixed", b"a\r\nb\n", "ff ", b"\xffa\r\nb\n"),
    ]:
        put(member, name, value)
        visit.go(f"keys?key={name}")
        visit.sees(name, within=".detail > header")
        visit.press("Edit")
        page.keyboard.type(addition)
        visit.press("Review")
        visit.confirm("Save")
        assert stored(member, name.encode()).value == expected

    # A key that was not counted is not deleted, and many keys need their number typed.
    fill(member, [f"/old/{number}" for number in range(99)] + ["/older"])
    visit.go("keys?folder=/old/")
    visit.press("Delete all")
    visit.button("Delete 99 keys").wait_for()
    put(member, "/old/new")
    visit.press("Delete 99 keys", "Delete 100 keys")
    assert stored(member, b"/old/new")
    page.get_by_label("Type 100 to confirm").fill("100")
    visit.confirm("Delete 100 keys")
    assert [pair.key for pair in member.ask("KV.Range", key=b"/old", range_end=b"/p").kvs] == [b"/older"]

    # As a JavaScript number, this ID would be rounded.
    lease = 2**63 - 3
    member.ask("Lease.LeaseGrant", ID=lease, TTL=3600)
    put(member, "/held/1", lease=lease)
    visit.go("leases")
    page.get_by_role("link", name=f"{lease:x}").click()
    visit.lists(".lease-keys li", ["/held/1"])
    visit.press("Revoke")
    put(member, "/held/2", lease=lease)
    visit.press("Revoke and delete 1 key")
    visit.confirm("Revoke and delete 2 keys")
    visit.sees("This lease is gone")
    assert stored(member, b"/held/1") is None


@on_both
def test_no_leased_key_becomes_permanent_without_a_warning(kind, cluster_with, visit_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    for lease in (1, 2):
        member.ask("Lease.LeaseGrant", ID=lease, TTL=3600)
    first = put(member, "lock", "one", lease=1)
    member.ask("KV.DeleteRange", key=b"lock")
    visit = visit_of(cluster)
    visit.go(f"keys?key=lock&tab=history&revision={first}")
    visit.press(f"Go back to revision {first}")
    visit.sees("gets its lease", within="dialog")
    visit.confirm("Create")
    assert stored(member, b"lock").lease == 1

    # The version's lease ends while the dialog is open.
    put(member, "lock", "two", lease=2)
    visit.page.reload()
    visit.press(f"Go back to revision {first}")
    visit.sees("gets its lease", within="dialog")
    member.ask("Lease.LeaseRevoke", ID=1)
    visit.press("Save")
    visit.sees("which is gone. The key keeps its lease", within="dialog")
    visit.confirm("Save")
    assert (stored(member, b"lock").value, stored(member, b"lock").lease) == (b"one", 2)

    # The key expires while it is edited.
    expect(visit.page.locator(".timeline > button")).to_have_count(5)
    visit.press("Edit", "Review")
    member.ask("Lease.LeaseRevoke", ID=2)
    visit.press("Save")
    visit.sees("never expires", within="dialog")
    visit.press("Cancel")
    expect(visit.page.locator(".timeline > button")).to_have_count(6)
    visit.press(f"Go back to revision {first}")
    visit.confirm("Create without a lease")
    assert stored(member, b"lock").lease == 0


def test_secrets_are_masked_and_broken_json_is_noticed(cluster_with, visit_of):
    cluster = cluster_with(OURS)
    [member] = cluster.members
    visit = visit_of(cluster)

    def hides(text):
        visit.sees(text, within="body")
        assert not re.search("bmV3|b2xk|stringData|6b 38|7b 22|manager", visit.page.content())

    undecoded = {
        "cut": secret("new", "ann")[:-2], "cut-json": secret("new", "ann", True)[:-2],
        "yaml": b"apiVersion: v1\ndata:\n  p: bmV3\nkind: Secret\nmetadata: {}\n"}
    for key, value in undecoded.items():
        put(member, key, value)
        visit.go(f"keys?key={key}")
        hides("are hidden")
    for key in ("protobuf", "json"):
        states = ("old", "ann"), ("new", "ann"), ("new", "bob")
        first, second, third = (put(member, key, secret(*state, key == "json")) for state in states)
        for revision, text in {third: "Only managedFields differ", second: "(hidden, changed)", first: "Created at"}.items():
            visit.go(f"keys?key={key}&tab=history&revision={revision}")
            visit.sees(str(revision), within=".timeline > [aria-pressed=true] strong")
            hides(text)
        visit.press(f"Go back to revision {first}")
        hides("(hidden, changed)")
        visit.press("Cancel")
        visit.go(f"keys?key={key}")
        visit.sees("Value", within=".tabs [aria-current=true]")
        for form, text in {"Text": "are hidden", "Hex": "are hidden", "YAML": "(hidden)"}.items():
            visit.press(form)
            hides(text)
        visit.press("Show secrets")
        visit.sees("password: bmV3")

    visit.press("Edit", "Show and edit")
    visit.page.get_by_role("textbox", name="Value").fill('{"a": 1,}')
    visit.press("Review")
    visit.sees("was valid JSON, and no longer is", within="dialog")
    visit.confirm("Save anyway")
    assert stored(member, b"json").value == b'{"a": 1,}'


def test_space_opens_where_there_is_something_to_see(cluster_with, visit_of):
    cluster = cluster_with(OURS)
    fill(cluster.members[0], [f"/a/b/c/{folder}/{number}" for folder in "xy" for number in range(20)])
    visit = visit_of(cluster)
    visit.go("space")
    visit.lists("tbody a", ["x/", "y/"])
    visit.lists(".crumbs a", ["All keys", "/a/", "b/", "c/"])
    put(cluster.members[0], "stray")
    visit.press("Reload")
    visit.lists("tbody a", ["/a/b/c/x/", "/a/b/c/y/", "stray"])


def test_services_show_what_fails_first(cluster_with, visit_of):
    cluster = cluster_with(OURS)
    visit = visit_of(cluster)
    visit.go("services")
    visit.sees("No services")
    for service, name, output in [("api", "a", ""), ("web", "a", ""), ("web", "b", "HTTP status 503"), ("web", "c", "draining")]:
        record = json.dumps({"id": name, "address": f"{name}:80", "output": output})
        put(cluster.members[0], f"{output and 'unhealthy:'}/services/{service}/{name}", record)
    visit.lists(".card header", ["web1 of 3 healthy", "api1 of 1 healthy"])
    visit.page.get_by_role("searchbox").fill("WE")
    visit.lists("tbody tr", ["bFailingb:80HTTP status 503", "cDrainingc:80", "aHealthya:80"])


@pytest.mark.parametrize("kind", ["3.4", "3.5"])
def test_replays_that_share_a_stream_do_not_end_each_other(kind, cluster_with, console_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    etcdctl(member, "put gone x", "del gone", "put other x")
    console = console_of(cluster.endpoints(), "--command-timeout=30s")

    def look(_):
        history = console.call("space", prefix="", measure="size")[1]["total"]["history"]
        return history > 0, len(console.call("history", key=base64.b64encode(b"gone").decode())[1]["versions"])

    with ThreadPoolExecutor(4) as pool:
        assert {look(0), *pool.map(look, range(8))} == {(True, 2)}


def test_what_is_confirmed_can_be_seen_and_is_asked_once(cluster_with, visit_of):
    cluster = cluster_with(OURS)
    [member] = cluster.members
    first = put(member, "/a/\u00a0k ", "\ufeffx\ty\r\n")
    put(member, "/a/\u00a0k ", "x\ty\n")
    visit = visit_of(cluster)
    page, held = visit.page, []
    visit.go(f"keys?key=/a/%c2%a0k%20&tab=history&revision={first}")
    visit.press(f"Go back to revision {first}")
    visit.lists("dialog :is(.subject, .removed, .added)", [r"/a/\xc2\xa0k\x20", "x y", r"\xef\xbb\xbfx y\x0d"])

    def waiting_requests(count):
        # Playwright delivers requests only during its own calls.
        wait_until(lambda: page.title() and len(held) == count, "the page's requests")

    # A dialog that is closed during a save still leads to the new value.
    page.route("**/api/put", lambda route: held.append(route))
    visit.press("Save")
    waiting_requests(1)
    page.get_by_role("dialog").evaluate("dialog => dialog.close()")
    expect(page.locator("dialog")).to_have_count(0)
    held.pop().continue_()
    expect(page.locator(".timeline > button")).to_have_count(3)

    visit.go("keys?folder=/a/")
    visit.button("Delete all").wait_for()
    page.route("**/api/count", lambda route: held.append(route))
    visit.button("Delete all").dblclick()
    waiting_requests(2)
    for route in held:
        with page.expect_request_finished(lambda request: request.url.endswith("/count")):
            route.continue_()
    visit.confirm("Delete 1 key")


def test_a_tab_of_an_earlier_run_does_not_act_on_the_next_cluster(cluster_with, visit_of, console_of):
    staging, production = cluster_with(OURS), cluster_with(OURS)
    for cluster in (staging, production):
        put(cluster.members[0], "/a/1")
    visit = visit_of(staging)
    visit.go("keys?folder=/a/")
    visit.press("Delete all")
    visit.button("Delete 1 key").wait_for()
    visit.console.interrupt()
    later = console_of(production.endpoints(), port=visit.console.port)
    other = visit.context.new_page()
    other.goto(later.link)
    other.get_by_role("navigation", name="Views").wait_for()

    visit.press("Delete 1 key")
    visit.sees("does not have the console's token", within="dialog")
    assert stored(production.members[0], b"/a/1")
    visit.page.reload()
    visit.sees(production.members[0].endpoint, within=".connection")


def test_changes_by_keyboard(cluster_with, visit_of):
    cluster = cluster_with(OURS)
    [member] = cluster.members
    put(member, "a", '{"kind":"Pod","metadata":{"managedFields":[{"manager":"kubelet"}],"name":"web"}}')
    put(member, "b", "old")
    visit = visit_of(cluster)
    page, keyboard = visit.page, visit.page.keyboard
    keyboard.press("g")
    keyboard.type(" http://127.0.0.1:1/#/keys?key=a&form=yaml \n")
    visit.lists(".line", ["kind: Pod", "metadata:", "name: web"])
    visit.button("Show managedFields").press("Enter")
    visit.sees("manager: kubelet")
    visit.press("Text")
    expect(visit.button("Hide managedFields")).to_be_hidden()

    # A shortcut never acts on another key than the one under the cursor.
    expect(page.get_by_role("treeitem", selected=True)).to_have_text("a")
    page.get_by_role("tree").press("ArrowDown")
    keyboard.press("Delete")
    visit.lists(".line", ["old"])
    expect(page.locator("dialog")).to_have_count(0)

    # One Esc does not lose an edit, and a conflict that is left alone shows the other's value.
    keyboard.press("e")
    keyboard.type("my ")
    keyboard.press("Escape")
    visit.sees("Press Esc again", within="dialog")
    keyboard.press("Control+Enter")
    put(member, "b", "theirs")
    visit.button("Save").press("Enter")
    visit.sees("Somebody has changed", within="dialog")
    keyboard.press("Escape")
    keyboard.press("Escape")
    visit.lists(".line", ["theirs"])
    expect(page.get_by_role("tree")).to_be_focused()

    visit.button("Edit").press("Enter")
    keyboard.type("not ")
    keyboard.press("Control+Enter")
    visit.button("Save").press("Enter")
    visit.lists(".line", ["not theirs"])
    expect(page.get_by_role("tree")).to_be_focused()


@on_both
def test_a_long_history_and_a_compacted_one(kind, cluster_with, visit_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    revisions = [put(member, "key", f'{{"count":{number},"same":true}}') for number in range(45)]
    member.ask("KV.Compact", revision=revisions[2])
    visit = visit_of(cluster)
    visit.go("keys?key=key&tab=history")
    visit.page.locator(".timeline > button").nth(19).click()
    visit.lists(":is(.removed, .added) mark", ["4", "5"])
    visit.press("Older")
    visit.sees(f"History before revision {revisions[2]} has been compacted.")
    expect(visit.page.locator(".timeline > button")).to_have_count(43)
    visit.go(f"keys?key=key&tab=history&revision={revisions[2]}")
    visit.sees("The oldest known version", '"count": 2,')


def test_revisions_beyond_javascripts_numbers(cluster_with, visit_of, directory):
    cluster = cluster_with(OURS)
    [member] = cluster.members
    put(member, "key", "old")
    etcdctl(member, f"snapshot save {directory}/snapshot")
    member.kill()
    shutil.rmtree(member.data_dir)
    subprocess.run([
        settings.ETCDUTL_UNDER_TEST, "snapshot", "restore", directory / "snapshot", f"--data-dir={member.data_dir}",
        f"--name={member.name}", f"--initial-cluster={member.initial_cluster}",
        f"--initial-advertise-peer-urls={member.peer_url}", f"--bump-revision={2**60}", "--mark-compacted"], check=True)
    revision = put(member.start(), "key", "new")
    assert float(revision) != revision
    visit = visit_of(cluster)
    visit.sees(str(revision))
    visit.go("keys?key=key&tab=history")
    visit.sees(f"From revision 2 to {revision}")
    visit.page.locator(".timeline > button").last.click()
    visit.press("Go back to revision 2")
    visit.confirm("Save")
    assert stored(member, b"key").value == b"old"


@on_both
def test_every_view_keeps_text_as_text_and_is_accessible(kind, cluster_with, visit_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    member.ask("Lease.LeaseGrant", ID=1, TTL=3600)
    put(member, f"{MARKUP}/{MARKUP}", "first")
    put(member, f"{MARKUP}/{MARKUP}", f"</div>{MARKUP}", lease=1)
    put(member, "json", '{"id":9007199254740993,"2":"yes","1":[{"a":"<b>"},[]],"text":"x\\ny"}')
    put(member, "object", CONFIG_MAP)
    put(member, "unhealthy:/services/web/b", json.dumps({"id": "b", "address": "b:80", "output": MARKUP}))
    put(member, "torn", CONFIG_MAP[:-3])
    put(member, "right\u202eleft")
    etcdctl(member, ["user", "add", MARKUP, "--no-password"], ["role", "add", MARKUP], ["user", "grant-role", MARKUP, MARKUP],
            ["role", "grant-permission", MARKUP, "read", MARKUP, "--prefix"])
    visit = visit_of(cluster)
    page, key = visit.page, f"{MARKUP}/{MARKUP}"

    def check(*texts, within="main"):
        visit.sees(*texts, within=within)
        expect(page.locator(":is(main, dialog) :is(img, script)")).to_have_count(0)
        if kind == OURS:
            visit.audit()
            visit.fits()

    check("1 of 1 voters")
    for place, texts in {
        f"keys?key={key}": [f"</div>{MARKUP}", r"right\xe2\x80\xaeleft"],
        f"keys?key={key}&tab=history": ["first", f"</div>{MARKUP}"],
        f"keys?key={key}&tab=access": ["Authentication is off", f"{MARKUP}read{MARKUP}"],
        "keys?key=object": ["ConfigMapwebv1", "Namespaceshop", "app=<b>cart", "colour: green"],
        "space": ["Largest first", f"{MARKUP}/"],
        "leases?id=1": ["1 lease", key],
        "access": [f"the prefix {MARKUP}"],
        "services": ["0 of 1 healthy", MARKUP],
    }.items():
        visit.go(place)
        check(*texts)

    visit.go("events?prefix=<img")
    visit.sees("Waiting for changes")
    put(member, "elsewhere")
    revision = put(member, MARKUP, "12345")
    member.ask("KV.DeleteRange", key=MARKUP.encode())
    visit.lists(
        "tbody td:not(:first-child)", ["deleted", MARKUP, "–", str(revision + 1), "created", MARKUP, "5 B", str(revision)])
    check("2 events")

    visit.go("keys?key=torn")
    visit.press("Show secrets")
    visit.sees("6b 38 73 00")
    visit.go("keys?key=json")
    visit.sees('"id": 9007199254740993,')
    visit.press("YAML")
    visit.lists(".line", ["id: 9007199254740993", '"2": "yes"', '"1":', '- a: "<b>"', "- []", "text: |-", "x", "y"])
    visit.press("Edit")
    check("Edit the value", within="dialog")


@on_both
def test_users_see_what_they_may(kind, cluster_with, visit_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    fill(member, ["/a/1", "/a/2", "/b/open", "/b/secret", "/c/secret"])
    etcdctl(
        member, "user add root:r", "user grant-role root root", "user add ann:a", "role add team", "user grant-role ann team",
        "role grant-permission team readwrite /a/ --prefix", "role grant-permission team read /b/open", "auth enable")
    visit = visit_of(cluster, "--user=ann:a")
    visit.sees("1 of 1 voters")
    visit.go("keys")
    visit.lists(".row", ["/a/2", "/b/1"])
    visit.sees("3 keys that this user may read")
    visit.press("List")
    visit.lists(".row", ["/a/1", "/a/2", "/b/open"])
    visit.go("keys?key=/b/secret")
    visit.sees("Not permitted")
    visit.go("keys?key=/b/open")
    visit.press("Delete", "Delete 1 key")
    visit.sees("Permission denied", within="dialog")
    visit.press("Cancel")
    visit.go("space")
    visit.lists("tbody a", ["/a/", "/b/"])
    visit.go("events")
    visit.sees("Waiting for changes")
    etcdctl(member, "--user=root:r put /c/secret x", "--user=root:r put /b/open x")
    visit.lists("tbody a", ["/b/open"])
    visit.go("access")
    visit.sees("These are your own", "the prefix /a/")

    visit = visit_of(cluster, "--user=root:r", "--read-only")
    for key, rows in {"/b/open": ["annreadteam", "rootread and writeroot"], "/b/open2": ["rootread and writeroot"]}.items():
        visit.go(f"access?key={key}")
        visit.lists(".readers tbody tr", rows)
    visit.go("keys?key=/a/1")
    visit.sees("Modified at revision")
    expect(visit.page.get_by_role("button", name=re.compile("Edit|Delete|New key"))).to_have_count(0)
    key = base64.b64encode(b"/a/1").decode()
    fields = {"key": key, "value": key, "prefix": key, "expected": "2", "revision": "99", "id": "1", "count": 0}
    for change in ("put", "delete", "deletePrefix", "revoke"):
        assert visit.console.call(change, **fields) == (
            403, {"kind": "denied", "message": "the console was started with --read-only"})


@pytest.mark.parametrize("kind", [OURS, "3.4"])
def test_a_lease_names_no_key_that_the_user_may_not_read(kind, cluster_with, console_of):
    cluster = cluster_with(kind)
    [member] = cluster.members
    for lease, keys in {1: ["/a/1"], 2: ["/a/2", "/secret", "/a/3"]}.items():
        member.ask("Lease.LeaseGrant", ID=lease, TTL=3600)
        for key in keys:
            put(member, key, lease=lease)
    etcdctl(
        member, "user add root:r", "user grant-role root root", "user add ann:a", "role add team", "user grant-role ann team",
        "role grant-permission team read /a/ --prefix", "auth enable")
    for user, counts in {"ann:a": [1, None], "root:r": [1, 3]}.items():
        console = console_of(cluster.endpoints(), f"--user={user}", "--command-timeout=30s")
        leases = [console.call("lease", id=lease)[1]["lease"] for lease in "12"]
        assert [(lease.get("count"), len(lease["keys"])) for lease in leases] == [(count, count or 0) for count in counts]
        listing = console.call("leases", offset=0)[1]
        if kind == OURS and user == "ann:a":
            assert listing["kind"] == "denied"
        else:
            assert [lease.get("count") for lease in listing["leases"]] == counts


def test_properties_of_the_pages_parsers(cluster_with, visit_of):
    script = Path(__file__).with_name("console_properties.js").read_text()
    assert visit_of(cluster_with(OURS)).page.evaluate(script) == []


def test_only_the_browser_with_the_token_gets_in(cluster_with, console_of, browser, directory):
    cluster = cluster_with(OURS)
    opener = directory / "browser"
    opener.write_text(f'#!/bin/sh\n{{ echo "$@"; env; }} >{directory}/said.new && mv {directory}/said.new {directory}/said\n')
    opener.chmod(0o755)
    console = console_of(cluster.endpoints(), BROWSER=str(opener), TMPDIR=str(directory), ETCDCTL_PASSWORD="hidden")

    # The browser is given a private file, and no secret.
    wait_until((directory / "said").exists, "the browser")
    said = (directory / "said").read_text()
    file = Path(said.splitlines()[0])
    assert console.token not in said and "hidden" not in said
    assert (stat.S_IMODE(file.stat().st_mode), file.stat().st_uid) == (0o600, os.getuid())
    with closing(browser.new_context()) as context:
        page = context.new_page()
        page.goto(f"{console.url}#/keys")
        expect(page.locator("main")).to_contain_text("This browser has no token")
        page.goto(file.as_uri(), wait_until="commit")
        expect(page.locator("main")).to_contain_text("Members")
        assert console.token not in page.url and context.cookies() == [] and not file.exists()
        with pytest.raises(Error, match="TrustedHTML"):
            page.evaluate("document.body.innerHTML = '<b>'")

    token, here = {"Authorization": f"Bearer {console.token}"}, f"127.0.0.1:{console.port}"
    for expected, method, path, headers in [
        (200, "POST", "/api/session", token | {"Origin": f"http://{here}"}),
        (200, "POST", "/api/session", token | {"Host": f"localhost:{console.port}"}),
        (401, "POST", "/api/session", {}),
        (401, "POST", "/api/session", {"Authorization": f"Bearer {console.token[:-1]}"}),
        (401, "POST", "/api/session", {"Authorization": f"Bearer {console.token[:-1]}x"}),
        (401, "OPTIONS", "/api/session", {}),
        (403, "POST", "/api/session", token | {"Origin": "http://127.0.0.1:1"}),
        (403, "POST", "/api/session", token | {"Origin": "null"}),
        (403, "POST", "/api/session", token | {"Host": f"other.test:{console.port}"}),
        (403, "GET", "/", {"Host": f"other.test:{console.port}"}),
        (405, "GET", "/api/session", token),
        (404, "GET", "/../Page/main.js", {}),
    ]:
        assert console.request(method, path, **headers)[0] == expected, (method, path, headers)
    assert console.request("POST", "/api/put", b" " * (15 << 20), **token)[0] == 413
    for name, fields in [
        ("nothing", {}), ("key", {}), ("key", {"key": "%"}), ("history", {"key": "YQ==", "through": "9" * 20}),
        ("leases", {"offset": -1}), ("lease", {"id": "x"}), ("deletePrefix", {"prefix": "", "revision": "9"}),
        ("deletePrefix", {"prefix": "YQ==", "revision": str(2**63 - 1)}),
    ]:
        assert console.call(name, **fields)[0] == 400, (name, fields)
