"""The admin endpoints that load and read mail, as IMAP and POP3 clients see their results."""

import imaplib
import json
import poplib
import struct

import pytest
import timing
from harness.site import http_request
from harness.waiting import NotYet, retry
from testsite import PASSWORD, fetch_all, message, ok

SOURCE = {"uid_validity": 1234, "uid_next": 100_000, "highest_modseq": 50}


def request(site, node, user, verb, body):
    """The body of the response. Like the commands, it repeats a request while a group has no leader."""
    path = f"/v1/accounts/{site.user(user)}/mail/{verb}"

    def attempt():
        status, data = http_request(site.admin_connection(node, 90), "POST", path, body)
        if status != 200:
            assert b"try_again" in data, data
            raise NotYet(data)
        return data

    return retry(attempt, [NotYet], 90)


def call(site, node, user, verb, **fields):
    return json.loads(request(site, node, user, verb, json.dumps(fields)))


def framed(parts):
    return b"".join(struct.pack(">I", len(part)) + part for part in parts)


def load(site, node, user, target, bodies):
    """Loads messages given by UID."""
    messages = [
        {"uid": uid, "guid": f"{uid:032x}", "internal_date": 10**12, "flags": ["\\Seen"], "uidl": f"old-{uid}"}
        for uid in bodies
    ]
    batch = json.dumps({"target": target, "messages": messages}).encode()
    return json.loads(request(site, node, user, "load", framed([batch, *bodies.values()])))


pytestmark = pytest.mark.site(users=2)


def test_a_large_message_is_read_back_at_another_node(site):
    large = message("large", 12_000_000)
    target = call(site, 1, 2, "begin", name="Old/Large")
    assert load(site, 1, 2, target, {7: large}) == [{"added": 1}]
    (stored,) = call(site, 3, 2, "list", mailbox=target["mailbox"]["guid"], after_uid=0)["messages"]
    assert request(site, 3, 2, "read", json.dumps({"blobs": [[stored["blob"], stored["size"]]]})) == framed([large])


def test_a_load_survives_a_delivery_and_a_dead_node(site):
    bodies = {uid: message(uid) for uid in range(5, 90_000, 300)}
    first, second = dict(list(bodies.items())[:100]), dict(list(bodies.items())[50:])
    stale = site.imap(2, 1, select="INBOX")
    target = call(site, 1, 1, "begin", name="INBOX", numbers=SOURCE)
    assert target["keeps_uids"]
    assert load(site, 1, 1, target, first) == [{"added": uid} for uid in first]
    try:
        stale.noop()
        stale.noop()
        raise AssertionError("a session with the old UIDVALIDITY goes on")
    except (imaplib.IMAP4.abort, OSError):
        pass
    site.deliver(3, [1], message("meanwhile"))
    site.kill(1)
    target = call(site, 2, 1, "begin", name="INBOX", numbers=SOURCE)
    assert load(site, 2, 1, target, second) == ["present" if uid in first else {"added": uid} for uid in second]
    call(site, 2, 1, "finish", target=target, numbers=SOURCE)
    site.restart(1)
    site.wait_equal(120)

    with site.imap(1, 1, select="INBOX") as client:
        assert client.response("UIDVALIDITY")[1] == [b"1234"]
        *loaded, (delivered, _) = fetch_all(client)
        assert dict(loaded) == bodies and delivered > SOURCE["uid_next"] + 2**22
        assert ok(client.uid("SEARCH", "TEXT", '"This is 305."')) == [b"305"]
    pop = poplib.POP3(*site.address(3, "pop3"), timeout=timing.limit(60))
    pop.user(site.user(1))
    pop.pass_(PASSWORD)
    assert [line.split()[1].decode() for line in pop.uidl()[1][:-1]] == [f"old-{uid}" for uid in bodies]
    pop.quit()
