"""A node dies between the two writes of a request, and the client never retries. The other nodes finish it."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.davclient import DavClient, event
from harness.jmapclient import equal, message, ok
from harness.waiting import wait_for
from jmap.outages import eventually

pytestmark = [pytest.mark.site(nodes=3, users=1), pytest.mark.usefixtures("closed_connections")]

THIRD_DAY = 1_894_179_600


@pytest.fixture
def interrupt(site):
    """Makes a request of node 1, and kills that node as soon as a condition holds."""

    def run(request, has_begun):
        with ThreadPoolExecutor() as pool:
            running = pool.submit(request)
            wait_for("the first write", lambda: running.done() or has_begun(), pause=0)
            site.kill(1)
            assert running.exception(), f"the request has ended before the node: {running.result()}"

    yield run
    site.restart_nodes(1)


def inbox(user):
    query = {"filter": {"inMailbox": eventually(lambda: user.mailbox("inbox"))}}
    return eventually(lambda: user.call("Email/query", **query))["ids"]


def subjects(user):
    ids = inbox(user)
    return [it["subject"] for it in eventually(lambda: user.call("Email/get", ids=ids, properties=["subject"]))["list"]]


def test_a_move_between_accounts_leaves_each_message_in_one(server, interrupt):
    owner, user = server.user(), server.user()
    # Messages with the same bytes need a copy each, and an older one in the target is no copy.
    raws = [message(f"Order {number}") for number in range(50)] * 2
    for raw in raws:
        ok(owner.imap().append("INBOX", None, None, raw))
    for raw in raws[:10]:
        ok(user.imap().append("INBOX", None, None, raw))
    owner.share("INBOX", user, "lrswite")
    before, into = sorted(subjects(owner) + subjects(user)), {user.mailbox("inbox"): True}
    create = {it: {"id": it, "mailboxIds": into} for it in inbox(owner)}
    move = {"fromAccountId": owner.account_id, "create": create, "onSuccessDestroyOriginal": True}
    source, target = owner.on(2), user.on(2)
    interrupt(lambda: user.call("Email/copy", **move), lambda: len(inbox(target)) >= 15)
    wait_for("the end of the move", lambda: len(inbox(source)) + len(inbox(target)) <= len(before), 90, pause=1)
    equal(sorted(subjects(source) + subjects(target)), before)
    assert inbox(source), "what was not copied stays"


def test_an_imap_move_between_accounts_leaves_each_message_in_one(server, interrupt):
    owner, user = server.user(), server.user()
    for number in range(100):
        ok(owner.imap().append("INBOX", None, None, message(f"Order {number}")))
    owner.share("INBOX", user, "lrswite")
    before, source, target, imap = sorted(subjects(owner)), owner.on(2), user.on(2), user.imap()
    ok(imap.select(f'"Other Users/{owner.address}/INBOX"'))
    interrupt(lambda: imap.uid("MOVE", "1:*", "INBOX"), lambda: 0 < len(inbox(target)) % 20 < 12)
    wait_for("the end of the move", lambda: len(inbox(source)) + len(inbox(target)) <= len(before), 90, pause=1)
    equal(sorted(subjects(source) + subjects(target)), before)
    assert inbox(source), "what was not copied stays"


def test_a_large_series_is_split_once(site, server, interrupt):
    ann = server.user().browser()
    dav = DavClient(site, ann.address, node=2)
    old, new = dav.calendar + "old.ics", dav.calendar + "new.ics"
    # The request waits for the invitations of the new series before it shortens the old one.
    guests = [f"ATTENDEE:mailto:{server.user().address}" for _ in range(5)]
    lines = "RRULE:FREQ=DAILY;COUNT=9", "DESCRIPTION:" + "x" * 70_000, f"ORGANIZER:mailto:{ann.address}", *guests
    dav.put(old, event("old", "Old", *lines)).expect(201)
    wait_for("the invitations", lambda: dav.get(old).text.replace("\r\n ", "").count("SCHEDULE-STATUS=1.2") == 5)
    etag = dav.get(old).headers["etag"].strip('"')
    target = {"calendar": f"{ann.address}/default", "name": "old.ics", "etag": etag, "occurrence": THIRD_DAY}
    write = {"zone": ["UTC"], "target": target, "scope": "following", "spareName": "new.ics"}
    body, headers = json.dumps(write | {"changes": {"title": "New"}}), {"Content-Type": "application/json"}
    interrupt(
        lambda: ann.http("POST", "/mail/api/calendar/event", body, headers).body, lambda: dav.get(new).status == 200
    )

    def read(path):
        return wait_for(path, lambda: (it := dav.get(path)).status == 200 and it.text, pause=0.5)

    assert "COUNT=9" in read(old), "the node has died after both writes"
    wait_for("the end of the old series", lambda: "COUNT=9" not in read(old), 90, pause=1)
    assert "SUMMARY:Old" in read(old)
    assert "SUMMARY:New" in read(new) and "COUNT=7" in read(new)
