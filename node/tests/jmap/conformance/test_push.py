"""Push by EventSource (RFC 8620 7.3), and JMAP over WebSocket (RFC 8887)."""

import json

from harness.jmapclient import CORE, equal, message
from harness.waiting import wait_for
from testsite import ok

from jmap.jmap_streams import BINARY, CLOSE, CONTINUATION, PING, PONG, TEXT, EventSource, WebSocket


def pushed(events, user, kinds, account_id=None):
    """Reads events until they have given the current states of these types. Returns all states that came."""
    account_id, states = account_id or user.account_id, {}
    wanted = {kind: user.state(kind, accountId=account_id) for kind in kinds.split()}
    while not wanted.items() <= states.items():
        states |= events.changed()[account_id]
    return states


def test_event_source_pushes_states(server):
    user = server.user()
    events = EventSource(user)
    user.deliver(message())
    wait_for("the message", lambda: user.call("Email/query")["ids"])
    equal(set(pushed(events, user, "Email Thread Mailbox")), {"Email", "Thread", "Mailbox", "EmailDelivery"})
    ok(user.imap().select())
    ok(user.imap().store("1", "+FLAGS", r"(\Seen)"))
    assert "EmailDelivery" not in pushed(events, user, "Email Mailbox")
    user.create("Identity", email=user.address, name="Other")
    equal(set(pushed(events, user, "Identity")), {"Identity"})


def test_event_source_options_and_resumption(server):
    user = server.user()
    events = EventSource(user, types="Email%2CUnknown", closeafter="state")
    user.append(message())
    equal((events.changed(), events.next()), ({user.account_id: {"Email": user.state("Email")}}, None))
    idle = EventSource(user, types="Email", ping=1, last_id=events.last_id)
    equal(idle.next(), {"event": "ping", "data": '{"interval":1}'})
    user.append(message())
    for last_id in (events.last_id, "unknown"):
        missed = EventSource(user, types="Email", last_id=last_id).changed()
        equal(missed, {user.account_id: {"Email": user.state("Email")}})
    for query in ("ping=-1", "ping=x", "closeafter=x"):
        user.http("GET", f"/jmap/eventsource?{query}").expect(400)
    user.http("GET", "/jmap/eventsource", headers={"Authorization": None}).expect(401)


def test_push_follows_shared_accounts(server):
    owner, user = server.user(), server.user()
    events = EventSource(user)
    owner.share("Archive", user, "lr")
    assert "Identity" not in pushed(events, user, "Mailbox", owner.account_id)
    owner.append(message(), "Archive")
    pushed(events, user, "Email Mailbox", owner.account_id)
    owner.append(message())
    owner.share("Archive", user, "lrs")
    equal(set(pushed(events, user, "Mailbox", owner.account_id)), {"Mailbox"})


def test_push_connections_are_limited_and_revoked(server):
    user = server.user()
    socket, sources = WebSocket(user), [EventSource(user, types="Email") for _ in range(63)]
    equal(WebSocket(user).status, 400)
    sources.pop().close()
    wait_for("a WebSocket", lambda: WebSocket(user).status == 101)
    server.admin("account", "passwd", user.address, "--password", "another long password")
    equal((sources[0].next(), socket.close_code()), (None, 1008))


def test_websocket_handshake(server):
    user = server.user()
    socket, browser, host = WebSocket(user), user.browser(), f"localhost:{server.port('https')}"
    equal((socket.status, socket.headers["Sec-WebSocket-Protocol"]), (101, "jmap"))
    capability = user.session["capabilities"]["urn:ietf:params:jmap:websocket"]
    equal(capability, {"url": f"wss://{host}/jmap/ws", "supportsPush": True})
    equal([WebSocket(user, {name: "other"}).status for name in ("Sec-WebSocket-Protocol", "Authorization")], [400, 401])
    equal([WebSocket(browser, {"Origin": f"https://{name}"}).status for name in (host, "example.net")], [101, 403])
    socket.send_frame(PING, b"x")
    equal(socket.receive_frame(PONG), b"x")
    socket.send_frame(CLOSE, (1000).to_bytes(2, "big"))
    equal(socket.close_code(), 1000)


def test_websocket_requests(server):
    user = server.user()
    socket, calls = WebSocket(user), [["Core/echo", {"a": 1}, "0"]]
    request = {"@type": "Request", "id": "r", "using": [CORE], "methodCalls": calls}
    socket.send_frame(TEXT, json.dumps(request).encode()[:9], final=False)
    socket.send_frame(CONTINUATION, json.dumps(request).encode()[9:])
    response = {"@type": "Response", "requestId": "r", "methodResponses": calls, "sessionState": user.session["state"]}
    equal(socket.receive(), response)
    for text, kind, request_id in (
        ("{", "notJSON", None),
        ("[]", "notRequest", None),
        (json.dumps({**request, "@type": "Other"}), "notRequest", "r"),
        (json.dumps({**request, "using": ["other"]}), "unknownCapability", "r"),
    ):
        socket.send_frame(TEXT, text.encode())
        error = socket.receive()
        equal((error["@type"], error["type"].split(":")[-1], error["requestId"]), ("RequestError", kind, request_id))
    for opcode, code in ((BINARY, 1003), (TEXT, 1007), (CONTINUATION, 1002)):
        socket = WebSocket(user)
        socket.send_frame(opcode, b"\xff")
        equal(socket.close_code(), code)


def test_websocket_push(server):
    user = server.user()
    socket, witness = WebSocket(user), EventSource(user)
    socket.send("WebSocketPushEnable", dataTypes=["Email"])
    socket.round_trip()
    user.append(message())
    change = socket.receive()
    equal((change["@type"], change["changed"]), ("StateChange", {user.account_id: {"Email": user.state("Email")}}))
    socket.send("WebSocketPushEnable", dataTypes=["Email"], pushState=change["pushState"])
    socket.round_trip()
    socket.send("WebSocketPushDisable")
    socket.round_trip()
    for _ in range(2):
        user.append(message())
        pushed(witness, user, "Email")
    socket.round_trip()
    socket.send("WebSocketPushEnable", dataTypes=None, pushState=change["pushState"])
    equal(socket.receive()["changed"][user.account_id]["Email"], user.state("Email"))


def test_jmap_ws_flood(server):
    user = server.user()
    socket, limit = WebSocket(user), user.session["capabilities"][CORE]["maxSizeRequest"]
    for number in range(200):
        socket.send("Request", id=str(number), using=[CORE], methodCalls=[])
    answers = {(answer["@type"], answer["requestId"]) for answer in (socket.receive() for _ in range(200))}
    equal(answers, {("Response", str(number)) for number in range(200)})
    socket.send_frame(TEXT, b" " * limit, final=False)
    socket.send_frame(CONTINUATION, b" ", final=False)
    equal(socket.close_code(), 1009)
    socket = WebSocket(user)
    socket.send_frame(TEXT, b"", length=2**40)
    equal(socket.close_code(), 1009)


def test_email_delivery_ignores_moves(server):
    user = server.user()
    email = user.append(message())
    events, archived = EventSource(user), {"mailboxIds": {user.mailbox("archive"): True}}
    user.call("Email/set", update={email: archived})
    assert "EmailDelivery" not in pushed(events, user, "Email Mailbox")
    # A new email counts even if the number of messages stays the same.
    user.calls(("Email/set", {"destroy": [email]}), ("Email/set", {"create": {"a": archived}}))
    assert "EmailDelivery" in pushed(events, user, "Email Mailbox")
