"""What the tests of this folder share: limits, problem reports, messages and their parts."""

import contextlib
import re
from email import message_from_bytes, policy

from harness.jmapclient import CORE, equal

MAIL = "urn:ietf:params:jmap:mail"
EMPTY = {"using": [CORE], "methodCalls": []}

TEXT = {"partId": "t"}
VALUES = {"t": {"value": "text", "isTruncated": False}}

DISPLAY = "urn:everpost:params:jmap:display"


def limit(user, name):
    return user.session["capabilities"][CORE][name]


def problem(response, status=400):
    """The short type of a request-level error, or the name of its limit."""
    body = response.expect(status).json()
    equal((response.headers["Content-Type"], body["status"]), ("application/problem+json", status))
    kind = re.fullmatch(r"urn:ietf:params:jmap:error:(\w+)", body["type"])[1]
    return body["limit"] if kind == "limit" else kind


def announce(user, path, length):
    """Sends only the header of a POST."""
    connection = user.connect()
    fields = {"Content-Type": "application/json", "Content-Length": length, "Expect": "100-continue"}
    connection.request("POST", path, headers=fields | user.credentials)
    return connection


@contextlib.contextmanager
def in_progress(user, path, count):
    """Requests whose handlers wait for the body. Their clients leave at the end."""
    connections = [announce(user, path, 2) for _ in range(count)]
    for connection in connections:
        assert connection.sock.recv(100).startswith(b"HTTP/1.1 100")
    yield
    for connection in connections:
        connection.close()


def create(user, **properties):
    """The created object or the error."""
    email = {"mailboxIds": {user.mailbox("drafts"): True}, "bodyValues": VALUES, **properties}
    response = user.call("Email/set", create={"new": email})
    return (response["created"] or response["notCreated"])["new"]


def read(user, created):
    """The message as Python's parser reads it."""
    assert "id" in created, created
    raw = user.download(created["blobId"]).body
    equal(len(raw), created["size"])
    assert raw.isascii() and max(map(len, raw.split(b"\r\n"))) <= 998 and raw.count(b"\n") == raw.count(b"\r\n"), raw
    parsed = message_from_bytes(raw, policy=policy.default)
    equal([defect for it in parsed.walk() for defect in it.defects], [])
    return parsed


def import_(user, raw, **properties):
    email = {"blobId": user.upload(raw), "mailboxIds": {user.mailbox("inbox"): True}, **properties}
    response = user.call("Email/import", emails={"new": email})
    return (response["created"] or response["notCreated"])["new"]


def fetch(user, blob_id, images="local", owner=None, headers=None):
    template = user.session["capabilities"][DISPLAY]["htmlUrl"]
    url = template.format(accountId=(owner or user).account_id, blobId=blob_id, images=images)
    return user.http("GET", url, headers=headers)
