"""JMAP sessions and uploads across nodes and sites, after failures, and as time passes (with libfaketime)."""

import contextlib
import os
import random
import socket
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import timing
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webclient import WebClient
from replication.support import injected

from jmap.conformance.support import EMPTY, limit

pytestmark = pytest.mark.site(users=1, nodes=1)


@pytest.mark.own_site(users=1, nodes=3)
def test_sessions_and_uploads_outlast_their_node(server):
    def prefer(user, patch):
        response = user.http("POST", "/mail/api/preferences", patch, {"Content-Type": "application/json"})
        return response.expect(200).json()

    first = server.user().browser()
    blob = first.upload(b"before")
    prefer(first, '{"layout": "list"}')
    server.site.kill(1)
    second, third = first.on(2), first.on(3)
    equal(second.request()["sessionState"], first.session["state"])
    equal(second.download(blob).body, b"before")
    equal(third.download(second.upload(b"after")).body, b"after")
    server.site.kill(2)
    wait_for("survivor mode", lambda: third.download(blob).body == b"before", 120)
    alone = third.upload(b"alone")
    both = {"layout": "list", "density": "compact"}
    equal(prefer(third, '{"density": "compact"}'), both)
    server.site.restart_nodes(1, 2)
    wait_for("the merge", lambda: first.download(alone).body == b"alone", 120)
    wait_for("the merged preferences", lambda: first.http("GET", "/mail/api/preferences").json() == both, 120)


@pytest.mark.own_site(users=1, nodes=1, sites=2)
def test_an_account_at_another_site(server):
    home, raw = server.user(node=2), message(body="far away")
    away = home.on(1)
    blob = away.upload(raw)
    equal([home.download(blob).body, away.download(blob).body], [raw, raw])
    equal(away.download(home.append(raw) + "-0").body, b"far away\r\n")
    draft = {"mailboxIds": {away.mailbox("drafts"): True}, "subject": "far", "attachments": [{"blobId": blob}]}
    moved = {"mailboxIds": {away.mailbox("sent"): True, away.mailbox("inbox"): True}, "keywords": {"$seen": True}}
    changes = ("Email/set", {"create": {"new": draft}, "update": {"#new": moved}})
    (_, changed, _), (_, got, _) = away.calls(changes, ("Email/get", {"ids": ["#new"]}))
    equal(got["list"], [{**home.get("Email", changed["created"]["new"]["id"]), **moved}])
    equal([changed["newState"], got["state"]], [home.state("Email")] * 2)
    server.site.kill(2)
    responses = away.calls(("Email/query", {}), ("Core/echo", {}))
    equal([responses[0][1].get("type"), responses[1][0]], ["serverUnavailable", "Core/echo"])


@pytest.mark.own_site(users=1, nodes=1, sites=2)
def test_a_site_fails_during_a_call(server):
    home = server.user(node=2)
    away, state = home.on(1), home.state("Mailbox")
    create = {f"m{number}": {"name": str(number)} for number in range(limit(away, "maxObjectsInSet"))}
    with ThreadPoolExecutor() as pool:
        error = pool.submit(away.error, "Mailbox/set", create=create)
        done = wait_for("the first mailbox", lambda: home.call("Mailbox/changes", sinceState=state)["created"])
        server.site.kill(2)
    server.site.restart(2)
    equal(error.result(), "serverPartialFail")
    changed = home.call("Mailbox/changes", sinceState=state)["created"]
    assert set(done) <= set(changed) and len(changed) < len(create), changed


@pytest.mark.own_site(users=1, nodes=1, sites=2)
def test_a_repeated_import_stores_nothing_twice(server):
    home = server.user(node=2)
    away = home.on(1)
    email = {"blobId": away.upload(b"Subject: again\r\n\r\n"), "mailboxIds": {home.mailbox("inbox"): True}}

    def total():
        return home.call("Email/query", calculateTotal=True, limit=1)["total"]

    away.call("Email/import", emails={"confirmed": email})
    equal(total(), 1)

    # Only the log hangs, so the home node still answers reads and takes the blob. It commits once the sync returns.
    log = Path(server.site.node(2)["dir"]).glob("log/*.seg")
    with injected(server.site, 2, "fsync,fdatasync", "delay_enter=600s", log):
        result = away.call("Email/import", emails={"first": email, "second": email})
    equal(result["created"], None)
    equal(result["notCreated"]["first"]["type"], "serverPartialFail")
    equal(result["notCreated"]["second"]["type"], "serverUnavailable")
    wait_for("the unconfirmed email", lambda: total() == 2)
    wait_for("the home site", lambda: away.download(email["blobId"]).status == 200)

    result = away.call("Email/import", emails={"again": email})
    equal(result["notCreated"], None)
    equal(total(), 2)


def test_a_disk_error_is_reported(server):
    user, temporary = server.user(), Path(server.site.node(1)["dir"], "tmp/blobs")
    attachment = {"blobId": user.upload(os.urandom(3 << 20))}
    draft, state = {"mailboxIds": {user.mailbox("drafts"): True}, "attachments": [attachment]}, user.state("Email")
    kept = temporary.rename(temporary.with_name("kept"))
    temporary.touch()
    try:
        done = user.call("Email/set", create={"a": draft})
    finally:
        temporary.unlink()
        kept.rename(temporary)
    failure = {"type": "serverFail", "description": "internal error; see the server's log"}
    equal((done["notCreated"], user.state("Email")), ({"a": failure}, state))
    user.create("Email", **draft)


def test_a_backup_has_no_uploads(server):
    user = server.user()
    user.upload(random.Random(1).randbytes(limit(user, "maxSizeUpload")))
    with tempfile.TemporaryDirectory() as repository:
        server.admin("backup", "create", "--to", repository)
        size = sum(path.stat().st_size for path in Path(repository).rglob("*"))
    assert size < 10_000_000, size


def test_the_oldest_upload_makes_room(server):
    user = server.user()
    size = limit(user, "maxSizeUpload")
    first, second = user.upload(b"1"), user.upload(b"22")
    for length in [size] * 9 + [size - 2]:
        user.download(first).expect(200)
        user.upload(bytes(length))
    equal([user.download(first).status, user.download(second).status], [404, 200])


def test_other_networks_are_refused(server):
    user = server.user()
    server.site.restart_with(EVERPOST_LISTEN__SELF_SERVICE_NETWORKS='["192.0.2.0/24"]')
    try:
        user.post(EMPTY).expect(403)
        WebClient(server.port("https")).get("/").expect(403)
    finally:
        server.site.restart_with()


def test_an_office_shares_one_address(server):
    """Fifty browsers with six connections each. The PROXY header names their address, since loopback has no limit."""
    server.site.restart_with(EVERPOST_LISTEN__PROXIES="127.0.0.2")
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(server.site.restart_with)
        for _ in range(300):
            plain = socket.create_connection(server.site.address(1, "https"), timing.limit(60), ("127.0.0.2", 0))
            plain.sendall(b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + socket.inet_aton("192.0.2.1") + bytes(8))
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client = cleanup.enter_context(server.tls.wrap_socket(plain, server_hostname="localhost"))
            client.sendall(b"GET /jmap/session HTTP/1.1\r\nHost: localhost\r\n\r\n")
            equal(client.recv(12), b"HTTP/1.1 401")


def test_uploads_expire(server):
    user, full = server.user(), server.user()
    server.admin("account", "quota", full.address, "10000")
    old, displaced = user.upload(b"old"), full.upload(bytes(6000))
    waiting = server.user()
    server.admin("account", "quota", waiting.address, "10000")
    in_the_way = waiting.upload(bytes(9000))
    server.site.travel(2)
    full.upload(bytes(5000))
    full.download(displaced).expect(404)
    wait_for("the sweep of a nearly full account", lambda: waiting.download(in_the_way).status == 404, 120)
    recent = user.upload(b"recent")
    user.download(old).expect(200)
    server.site.travel(25)
    wait_for("the sweep", lambda: user.download(old).status == 404, 120)
    user.download(recent).expect(200)


def test_an_active_session_lasts_a_week(server):
    server.site.travel(30)
    user = server.user()
    active, idle, leaving = user.browser(), user.browser(), user.browser()
    assert not renew(active)
    server.site.travel(30 + 11)
    assert renew(active) and renew(leaving)
    # The logout has the cookie from before the renewal.
    leaving.web.post("/account/logout", {"_csrf": leaving.session["csrfToken"]}).expect()
    leaving.post(EMPTY).expect(401)
    for hours in range(22, 7 * 24, 11):
        server.site.travel(30 + hours)
        renew(active)
        idle.post(EMPTY).expect(401)
    server.site.travel(30 + 7 * 24)
    active.post(EMPTY).expect(401)


def renew(browser):
    cookie = browser.post(EMPTY).expect(200).headers["Set-Cookie"]
    if cookie:
        browser.credentials["Cookie"] = cookie.split(";")[0]
    return cookie
