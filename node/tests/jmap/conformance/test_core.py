"""The session, requests, result references and errors (RFC 8620 1 to 4)."""

import gzip
import json
import re

from harness.jmapclient import CORE, Response, equal, message, ref
from harness.waiting import wait_for

from jmap.conformance.support import EMPTY, MAIL, announce, in_progress, limit, problem


def test_session_object(server):
    user = server.user()
    response = user.http("GET", "/jmap/session")
    session = response.json()
    equal(session, user.session)
    assert "no-store" in response.headers["Cache-Control"]
    assert re.fullmatch(r"[A-Za-z][\w-]{0,254}", user.account_id)
    (account,) = session["accounts"].values()
    equal([session["username"], account["name"]], [user.address] * 2)
    equal((account["isPersonal"], account["isReadOnly"]), (True, False))
    assert {MAIL} <= set(account["accountCapabilities"]) <= set(session["capabilities"])
    equal(session["primaryAccounts"], dict.fromkeys(account["accountCapabilities"], user.account_id))
    assert "i;unicode-casemap" in limit(user, "collationAlgorithms")
    templates = {
        "apiUrl": "",
        "uploadUrl": "accountId",
        "downloadUrl": "accountId blobId name type",
        "eventSourceUrl": "types closeafter ping",
    }
    hosts = {
        f"localhost:{server.port('https')}": {},
        "[2001:db8::1]:8443": {"Host": "[2001:db8::1]:8443"},
        "mail.example.org": {"X-Forwarded-Host": "mail.example.org, inner.example.org"},
    }
    for host, fields in hosts.items():
        proxied = user.http("GET", "/jmap/session", headers=fields).json()
        equal(proxied["state"], session["state"])
        for name, variables in templates.items():
            assert proxied[name].startswith(f"https://{host}/jmap/"), proxied[name]
            equal(re.findall(r"{(\w+)}", proxied[name]), variables.split())
    user.http("GET", "/jmap/session", headers={"Host": "a@example.org"}).expect(400)


def test_session_follows_shares(server):
    user, owner = server.user(), server.user()
    states = [user.request()["sessionState"]]
    equal(states, [user.session["state"]])
    for rights, is_read_only in ("lr", True), ("lrs", False):
        owner.share("INBOX", user, rights)
        session = user.on(1).session
        shared = session["accounts"][owner.account_id]
        equal((shared["name"], shared["isPersonal"], shared["isReadOnly"]), (owner.address, False, is_read_only))
        equal(user.request()["sessionState"], session["state"])
        states.append(session["state"])
    equal(len(set(states)), 3)


def test_srv_record(server):
    zone = server.admin("domain", "dns", server.domain)
    assert re.search(rf"_jmap\._tcp\S*\s.*SRV\s+0 1 {server.port('https')} ", zone), zone


def test_echo_and_order(server):
    arguments = {"text": "Сайн уу 😀", "numbers": [2**53 - 1, -1, 0.5], "ids": ["#a"], "none": None, "yes": True}
    calls = [["Core/echo", arguments, "é"], ["Core/ECHO", {}, ""], ["Core/echo", {}, "é"]]
    request = {**EMPTY, "methodCalls": calls, "createdIds": {"a": "b"}, "future": 1}
    response = server.user().post(request, {"Content-Type": "Application/JSON; charset=utf-8"})
    equal(response.headers["Content-Type"], "application/json")
    equal(response.json()["methodResponses"], [calls[0], ["error", {"type": "unknownMethod"}, ""], calls[2]])


def test_request_errors(server):
    user = server.user()
    for text in b"", b"{", b"{} x", b'"\xff"', b'"\\ud800"', b'{"a":1,"a":2}', b"1e999", b"[" * 1_000_000:
        equal(problem(user.post(text)), "notJSON", text[:20])
    for kind in None, "text/plain":
        equal(problem(user.post(EMPTY, {"Content-Type": kind})), "notJSON")
    calls = ["Core/echo", {}], ["Core/echo", [], "0"], ["Core/echo", {}, 0], ["Core/echo", {}, "0", "1"]
    for request in [[], [], None], {"using": []}, {"methodCalls": []}, *({**EMPTY, "methodCalls": [c]} for c in calls):
        equal(problem(user.post(request)), "notRequest", request)
    equal(problem(user.post({**EMPTY, "using": ["https://example.org/x"]})), "unknownCapability")


def test_jmap_methods_1000(server):
    user = server.user()
    most = limit(user, "maxCallsInRequest")
    equal(len(user.calls(*[("Core/echo", {})] * most)), most)
    for count in most + 1, 1000:
        equal(problem(user.post({**EMPTY, "methodCalls": [["Core/echo", {}, "0"]] * count})), "maxCallsInRequest")


def test_request_size(server):
    user = server.user()
    largest = json.dumps(EMPTY).encode().ljust(limit(user, "maxSizeRequest"))
    user.post(largest).expect(200)
    for body in largest + b" ", iter([largest, b" "]), {**EMPTY, "many": [0] * 100_000}:
        equal(problem(user.post(body)), "maxSizeRequest")
    equal(problem(Response(announce(user, "/jmap/api", 2**40).getresponse())), "maxSizeRequest")


def test_concurrent_requests(server):
    user = server.user()
    with in_progress(user, "/jmap/api", limit(user, "maxConcurrentRequests")):
        equal(problem(user.post(EMPTY)), "maxConcurrentRequests")
        server.user().post(EMPTY).expect(200)
        user.upload(b"counted apart")
    wait_for("an accepted request", lambda: user.post(EMPTY).status == 200)


def test_result_references(server):
    user = server.user()
    first = {"list": [{"id": "a", "ids": [1, 2]}, {"id": "b", "ids": [[3]]}], "a/b~": 4, "*": 5, "": 6}

    def follow(reference, **others):
        return user.calls(("Core/echo", first), ("Core/echo", {"#x": reference, **others}))[1][1]

    found = {"/list/*/id": ["a", "b"], "/list/*/ids": [1, 2, [3]], "/list/1/id": "b", "/a~1b~0": 4, "/*": 5, "/": 6}
    for path, value in {**found, "": first}.items():
        equal(follow(ref(0, "Core/echo", path)), {"x": value})
    paths = "list", "/other", "/list/2", "/list/01", "/list/-", "/list/*/other", "/a~1b~"
    for reference in 1, {}, ref(0, "Email/get", ""), *(ref(0, "Core/echo", path) for path in paths):
        equal(follow(reference).get("type"), "invalidResultReference", reference)
    equal(follow(ref(0, "Core/echo", ""), x=1)["type"], "invalidArguments")
    twice = [["Core/echo", arguments, "0"] for arguments in ({"x": 1}, {"x": 2}, {"#x": ref(0, "Core/echo", "/x")})]
    equal(user.post({**EMPTY, "methodCalls": twice}).json()["methodResponses"][2][1], {"x": 1})


def test_jmap_back_ref_loop(server):
    user = server.user()
    responses = user.calls(*[("Core/echo", {"#x": ref(target, "Core/echo", "/x")}) for target in (0, 2, 1)])
    equal([response[1]["type"] for response in responses], ["invalidResultReference"] * 3)
    doubling = [("Core/echo", dict.fromkeys(["#a", "#b"], ref(index, "Core/echo", ""))) for index in range(16)]
    responses = user.calls(("Core/echo", {"x": "x" * 100}), *doubling)
    equal((responses[8][0], responses[-1][1].get("type")), ("Core/echo", "invalidResultReference"))


def test_created_ids(server):
    user = server.user()
    assert "createdIds" not in user.request()
    parent = user.create("Mailbox", name="Parent")
    create = {"child": {"name": "Child", "parentId": "#parent"}, "lost": {"name": "Lost", "parentId": "#unknown"}}
    calls = ("Mailbox/set", {"create": create}), ("Mailbox/get", {"ids": ["#child"]})
    response = user.request(*calls, createdIds={"parent": parent})
    (child,) = response["methodResponses"][1][1]["list"]
    equal((child["parentId"], response["createdIds"]), (parent, {"parent": parent, "child": child["id"]}))


def test_method_errors(server):
    user, owner = server.user(), server.user()
    equal(user.calls(("Mailbox/get", {}), using=[CORE])[0][1]["type"], "unknownMethod")
    for arguments in {"accountId": None}, {"ids": "x"}, {"unknown": 1}, {"properties": ["unknown"]}:
        equal(user.error("Mailbox/get", **arguments), "invalidArguments")
    for account in "", owner.account_id:
        equal(user.error("Mailbox/get", accountId=account), "accountNotFound")
    owner.share("INBOX", user, "lr")
    equal(user.error("Identity/get", accountId=owner.account_id), "accountNotSupportedByMethod")
    equal(user.error("Email/set", accountId=owner.account_id, destroy=["x"]), "accountReadOnly")


def test_dates(server):
    user = server.user()
    entry = {"blobId": user.upload(message()), "mailboxIds": {user.mailbox("inbox"): True}}
    for given, shown in {
        "2024-02-29T23:59:59Z": "2024-02-29T23:59:59Z",
        "2000-12-31T00:00:00.000Z": "2000-12-31T00:00:00Z",
        "1971-01-01T00:00:00Z": "1971-01-01T00:00:00Z",
    }.items():
        emails = {"a": {**entry, "blobId": user.upload(message()), "receivedAt": given}}
        equal(user.get("Email", user.call("Email/import", emails=emails)["created"]["a"]["id"])["receivedAt"], shown)
    for given in "2023-02-29T00:00:00Z", "2024-01-01", "2024-01-01T00:00:00", "2024-01-01T24:00:00Z", "２０２４":
        equal(user.error("Email/query", filter={"before": given}), "invalidArguments", given)
    sent = user.append(message(headers={"Date": "Mon, 1 Jan 2024 00:10:00 -0330"}))
    equal(user.get("Email", sent)["sentAt"], "2024-01-01T00:10:00-03:30")


def test_large_responses_are_compressed(server):
    user, calls = server.user(), [["Core/echo", {"x": "x" * 10_000}, "0"]]
    for accepted, coding in {"br, GZip": "gzip", "gzip;q=0.5": "gzip", "gzip; q=0.0": None, "br": None}.items():
        response = user.post({**EMPTY, "methodCalls": calls}, {"Accept-Encoding": accepted})
        equal(response.headers["Content-Encoding"], coding)
        equal(json.loads(gzip.decompress(response.body) if coding else response.body)["methodResponses"], calls)


def test_a_full_response_ends_the_request(server):
    user = server.user()
    email = user.append(message(body=("x" * 999 + "\n") * 4000))
    read = "Email/get", {"ids": [email], "properties": ["bodyValues"], "fetchAllBodyValues": True}
    state = user.state("Mailbox")
    # The 17th text of 4 MB passes 64 MiB.
    responses = user.calls(*[read] * 18, ("Mailbox/set", {"create": {"a": {"name": "Late"}}}))
    equal([arguments.get("type") for _, arguments, _ in responses], [None] * 17 + ["requestTooLarge"] * 2)
    equal(user.state("Mailbox"), state)


def test_integers(server):
    user = server.user()
    email = user.append(message())
    equal(user.call("Email/query", position=1 - 2**53, limit=2**53 - 1, filter={"maxSize": 2**53 - 1})["ids"], [email])
    for bad in {"position": 0.5}, {"position": "1"}, {"limit": -1}, {"limit": 2**64}, {"filter": {"minSize": -1}}:
        equal(user.error("Email/query", **bad), "invalidArguments", bad)
