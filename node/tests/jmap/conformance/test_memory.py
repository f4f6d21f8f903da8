"""Requests that would take far more of a node's memory than their size suggests."""

import contextlib
import json
import socket

from harness.jmapclient import CORE, equal, message
from harness.waiting import wait_for

from jmap.conformance.support import EMPTY, fetch, in_progress, limit, problem
from jmap.conformance.uploads import multipart
from jmap.jmap_streams import WebSocket

# More than the buffers of a socket hold.
LARGE = "x" * 6_000_000


def read_slowly(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)


def unread(user, path, body=None):
    """A connection that has read only the header of its response."""
    connection = user.connect()
    connection.connect()
    read_slowly(connection.sock)
    connection.request("POST" if body else "GET", path, body, {"Content-Type": "application/json", **user.credentials})
    equal(connection.getresponse().status, 200)
    return connection


@contextlib.contextmanager
def takes_the_last_request(user):
    with in_progress(user, "/jmap/api", limit(user, "maxConcurrentRequests") - 1):
        with contextlib.ExitStack() as cleanup:
            yield cleanup
            equal(problem(user.post(EMPTY)), "maxConcurrentRequests")
        wait_for("an accepted request", lambda: user.post(EMPTY).status == 200)


def test_created_ids_are_no_longer_than_ids(server):
    user = server.user()
    user.post({**EMPTY, "createdIds": {"a": "x" * 255}}).expect(200)
    equal(problem(user.post({**EMPTY, "createdIds": {"a": "x" * 256}})), "notRequest")


def test_blob_ids_cannot_be_padded(server):
    user = server.user()
    inner = message(body="<p>Hello", headers={"Content-Type": "text/html"})
    blob = user.upload(multipart(("application/octet-stream", "7bit", inner)))
    fetch(user, f"{blob}-1-0").expect(200)
    fetch(user, f"{blob}-{'0' * 255}1-0").expect(404)


def test_an_unread_response_counts_as_a_request(server):
    user, request = server.user(), {**EMPTY, "methodCalls": [["Core/echo", {"text": LARGE}, "0"]]}
    with takes_the_last_request(user) as cleanup:
        cleanup.callback(unread(user, "/jmap/api", json.dumps(request)).close)


def test_an_unread_websocket_response_counts_as_a_request(server):
    user = server.user()
    client = WebSocket(user)
    read_slowly(client.socket)
    with takes_the_last_request(user) as cleanup:
        client.send("Request", using=[CORE], methodCalls=[["Core/echo", {"text": LARGE}, "0"]])
        client.file.peek(1)
        cleanup.callback(client.receive)


def test_unread_html_counts_as_a_request(server):
    reader, writer = server.user(), server.user()
    blob = reader.upload(message(body=LARGE, headers={"Content-Type": "text/html"}))
    with takes_the_last_request(reader) as cleanup:
        cleanup.callback(unread(reader, f"/jmap/html/{reader.account_id}/{blob}-0").close)
    with takes_the_last_request(writer) as cleanup:
        cleanup.callback(unread(writer, "/jmap/sanitize", LARGE).close)


def test_a_marked_subject_is_bounded(server):
    user = server.user()
    email = user.append(message("\n ".join(["a&" * 400] * 10)))
    subject = user.call("SearchSnippet/get", emailIds=[email], filter={"subject": "a"})["list"][0]["subject"]
    assert subject.startswith("<mark>a</mark>&amp;") and len(subject) <= 32 * 1024, len(subject)


def test_concurrent_downloads(server):
    user = server.user()
    large, small = user.upload(LARGE * 2), user.upload(b"x")
    held = [unread(user, f"/jmap/download/{user.account_id}/{large}/name") for _ in range(64)]
    equal(problem(user.download(small)), "maxConcurrentDownload")
    held[0].close()
    wait_for("a download", lambda: user.download(small).status == 200)
