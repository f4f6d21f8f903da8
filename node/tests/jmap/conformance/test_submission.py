"""EmailSubmission (RFC 8621 7): sending, undo and the history."""

import concurrent.futures
import datetime

from harness.jmapclient import equal
from harness.waiting import wait_for

from jmap.jmap_outbox import (
    REMOTE,
    cancel,
    creation,
    draft,
    envelope,
    identity,
    received,
    refusal,
    remote,
    send,
    settled,
    subjects,
    update,
)

KIND = "EmailSubmission"


def in_days(days):
    return f"{datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}"


def test_submission_send(server):
    user, local, far = server.user(), server.user(), remote(server)
    hidden, own = far.address(), identity(user)
    email = draft(user, f"Team: {local.address};", headers={"Cc": local.address.upper(), "Bcc": hidden})
    sent = {"mailboxIds": {user.mailbox("sent"): True}, "keywords/$draft": None}
    arguments = {"create": {"s": {"identityId": own, "emailId": email}}, "onSuccessUpdateEmail": {"#s": sent}}
    first, second = user.calls((f"{KIND}/set", arguments))
    equal((second[0], list(second[1]["updated"]), second[2]), ("Email/set", [email], first[2]))
    kept, found = user.get("Email", email), user.get(KIND, first[1]["created"]["s"]["id"])
    equal((kept["mailboxIds"], kept["keywords"], kept["bcc"][0]["email"]), (sent["mailboxIds"], {}, hidden))
    equal(found["envelope"], envelope(user.address, local.address, hidden))
    equal((found["identityId"], found["emailId"], found["threadId"]), (own, email, kept["threadId"]))
    equal((found["undoStatus"], found["dsnBlobIds"], found["mdnBlobIds"]), ("final", [], []))
    assert in_days(-1) < found["sendAt"] <= in_days(0), found
    for data in (received(local), far.wait(hidden)[1]):
        assert hidden.encode() not in data, data
        assert b"Received: from authenticated-user" in data and b"ESMTPSA" in data, data
    assert b"DKIM-Signature:" in far.wait(hidden)[1]
    equal(cancel(user, found["id"]), "cannotUnsend")

    def events():
        traced = server.json("trace", "--from", user.address)["messages"]
        return {event["event"] for it in traced for event in it["events"]}

    wait_for("the trace", lambda: {"accepted", "queued", "signed", "relayed", "delivered"} <= events())


def test_submission_default_sender(server):
    user = server.user()
    server.admin("account", "send-as", user.address, "--grant", f"@{server.domain}")
    own, wildcard = (it["id"] for it in user.call("Identity/get")["list"])
    email = draft(user, user.address, sender=f"a@{server.domain}", headers={"Sender": f"b@{server.domain}"})
    for ident, wanted in [(wildcard, f"b@{server.domain}"), (own, user.address)]:
        found = user.get(KIND, user.create(KIND, identityId=ident, emailId=email))
        equal(found["envelope"]["mailFrom"]["email"], wanted)


def test_submission_of_a_new_email_that_is_destroyed(server):
    user, local = server.user(), server.user()
    email = {"mailboxIds": {user.mailbox("drafts"): True}, "subject": "once", "from": [{"email": user.address}]}
    new = {
        "identityId": identity(user),
        "emailId": "#e",
        "envelope": envelope(user.address, local.address, HOLDFOR="1"),
    }
    made, _, removed = user.calls(
        ("Email/set", {"create": {"e": email}}),
        (f"{KIND}/set", {"create": {"s": new}, "destroy": ["#s"], "onSuccessDestroyEmail": ["#s"]}),
    )
    equal(removed[1]["destroyed"], [made[1]["created"]["e"]["id"]])
    assert b"Subject: once" in received(local)
    equal(user.call(f"{KIND}/get")["list"], [])


def test_submission_parameters(server):
    user, far = server.user(), remote(server)
    offered = user.session["accounts"][user.account_id]["accountCapabilities"]["urn:ietf:params:jmap:submission"]
    equal(offered["maxDelayedSend"], 5 * 366 * 86400)
    assert {"FUTURERELEASE", "DSN"} <= set(offered["submissionExtensions"]), offered
    to = {"email": "ä" + far.address(), "parameters": {"notify": "SUCCESS,FAILURE", "ORCPT": "rfc822;a+b@example.org"}}
    send(user, to, RET="HDRS", ENVID="a b=c")
    words = set(far.wait(to["email"])[0].split())
    wanted = {"RET=HDRS", "ENVID=a+20b+3Dc", "SMTPUTF8", "NOTIFY=SUCCESS,FAILURE", "ORCPT=rfc822;a+2Bb@example.org"}
    equal(wanted - words, set())
    for parameters in [
        {"UNKNOWN": None},
        {"RET": "FULL\r\nRSET"},
        {"SIZE=1\r\nNOOP": None},
        {"HOLDFOR": "-1"},
        {"HOLDFOR": str(5 * 366 * 86400 + 1)},
        {"HOLDUNTIL": in_days(5 * 366 + 1)},
        {"HOLDUNTIL": "tomorrow"},
        {"HOLDFOR": "1", "HOLDUNTIL": in_days(1)},
    ]:
        equal(refusal(user, KIND, **creation(user, user.address, **parameters))["properties"], ["envelope"])


def test_submission_undo(server):
    user, local, far = server.user(), server.user(), remote(server)
    address, time = far.address(), in_days(29)
    held = send(user, local.address, address, subject="canceled", HOLDUNTIL=time)
    server.admin("queue", "retry", "--all")
    released = send(user, local.address, address, subject="released", HOLDFOR="1")
    settled(user, released)
    found = user.get(KIND, held)
    equal((found["undoStatus"], found["sendAt"]), ("pending", time))
    equal(update(user, KIND, held, undoStatus="final"), "invalidProperties")
    equal(update(user, KIND, held, sendAt=in_days(1)), "invalidProperties")
    flag = {held: {"keywords/$flagged": True}, released: {"keywords/$flagged": True}}
    both = {it: {"undoStatus": "canceled"} for it in flag}
    first, second = user.calls((f"{KIND}/set", {"update": both, "onSuccessUpdateEmail": flag}))
    equal((first[1]["notUpdated"][released]["type"], list(second[1]["updated"])), ("cannotUnsend", [found["emailId"]]))
    equal((cancel(user, held), user.get(KIND, held)["undoStatus"]), (None, "canceled"))
    equal(update(user, KIND, held, undoStatus="pending"), "invalidProperties")
    equal(cancel(user, "Unone"), "notFound")
    equal((subjects(local), len(far.received(address))), (["released"], 1))


def test_submission_retry(server):
    user, local = server.user(), server.user()
    new = creation(user, local.address, ENVID="first")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        (only,) = set(pool.map(lambda _: user.on(1).create(KIND, **new), range(4)))
        settled(user, only)
        arguments = {"ifInState": user.state(KIND), "create": {"s": creation(user, local.address, HOLDFOR="600")}}
        results = pool.map(lambda _: user.on(1).calls((f"{KIND}/set", arguments))[0][1].get("type", ""), range(4))
        equal(sorted(results), ["", "stateMismatch", "stateMismatch", "stateMismatch"])
    user.call("Email/set", destroy=[new["emailId"]])
    equal((user.create(KIND, **new), subjects(local)), (only, ["hello"]))
    new = creation(user, local.address, ENVID="second", HOLDFOR="600")
    equal(cancel(user, user.create(KIND, **new)), None)
    equal(refusal(user, KIND, **new)["type"], "alreadyExists")


def test_submission_delivery_status(server):
    user, taken = server.user(), remote(server).address()
    gone, busy = f"gone@{REMOTE}", f"busy@{REMOTE}"
    waiting, finished = send(user, gone, busy, taken), send(user, gone, taken)
    equal({key: it["delivered"] for key, it in settled(user, finished).items()}, {gone: "no", taken: "unknown"})
    wait_for("the first attempt", lambda: user.get(KIND, waiting)["deliveryStatus"][gone]["delivered"] == "no")
    status = user.get(KIND, waiting)["deliveryStatus"]
    equal(status[gone], {"delivered": "no", "smtpReply": "550 5.1.1 nobody here", "displayed": "unknown"})
    equal(status[busy], {"delivered": "queued", "smtpReply": "450 4.2.0 later", "displayed": "unknown"})


def test_submission_changes(server):
    user = server.user()
    empty = user.state(KIND)
    first, second = (send(user, user.address, HOLDFOR="600") for _ in range(2))
    state = user.state(KIND)
    update(user, "Identity", identity(user), name="another record")
    equal(user.state(KIND), state)
    cancel(user, first)
    equal(set(user.call(f"{KIND}/changes", sinceState=empty)["created"]), {first, second})
    user.call(f"{KIND}/set", destroy=[second])
    third = send(user, user.address, HOLDFOR="600")
    for wanted in [([], [first], [], True), ([], [], [second], True), ([third], [], [], False), ([], [], [], False)]:
        page = user.call(f"{KIND}/changes", sinceState=state, maxChanges=1)
        equal((page["created"], page["updated"], page["destroyed"], page["hasMoreChanges"]), wanted)
        state = page["newState"]
    equal(state, user.state(KIND))
    for unknown in ("nonsense", "123-1"):
        equal(user.error(f"{KIND}/changes", sinceState=unknown), "cannotCalculateChanges")


def test_submission_query(server):
    user = server.user()
    other = user.create("Identity", email=user.address)
    c, a = (send(user, user.address, subject=f"day {n}", HOLDUNTIL=in_days(n)) for n in (3, 1))
    b = user.create(KIND, **{**creation(user, user.address, HOLDUNTIL=in_days(2)), "identityId": other})
    found = {it: user.get(KIND, it) for it in (a, b, c)}
    pending = {"filter": {"undoStatus": "pending"}, "sort": [{"property": "sentAt"}]}
    state = user.call(f"{KIND}/query", **pending)["queryState"]
    cancel(user, a)
    for condition, wanted in [
        ({"identityIds": [other]}, [b]),
        ({"emailIds": [found[c]["emailId"]]}, [c]),
        ({"threadIds": [found[a]["threadId"]]}, [a]),
        ({"undoStatus": "pending"}, [b, c]),
        ({"before": found[b]["sendAt"]}, [a]),
        ({"after": found[b]["sendAt"]}, [b, c]),
    ]:
        equal(user.call(f"{KIND}/query", filter=condition)["ids"], wanted)
    for name, field in [("emailId", "emailId"), ("threadId", "threadId"), ("sentAt", "sendAt")]:
        ids = user.call(f"{KIND}/query", sort=[{"property": name, "isAscending": False}])["ids"]
        equal([found[it][field] for it in ids], sorted((it[field] for it in found.values()), reverse=True))
    equal(user.error(f"{KIND}/query", filter={"colour": "red"}), "unsupportedFilter")
    equal(user.error(f"{KIND}/query", sort=[{"property": "colour"}]), "unsupportedSort")
    d = send(user, user.address, HOLDUNTIL=in_days(2.5))
    changes = user.call(f"{KIND}/queryChanges", sinceQueryState=state, **pending)
    equal((set(changes["removed"]) - {d}, changes["added"]), ({a}, [{"id": d, "index": 1}]))
