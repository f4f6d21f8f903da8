"""What the standard methods of all data types have in common (RFC 8620 5)."""

from harness.jmapclient import equal, message

from jmap.conformance.support import limit

BY_NAME = [{"property": "name"}]


def children(user, names):
    """A query for some new mailboxes, and their ids."""
    parent = user.create("Mailbox", name="Parent")
    ids = [user.create("Mailbox", name=name, parentId=parent) for name in names]
    return {"filter": {"parentId": parent}, "sort": BY_NAME}, ids


def test_standard_get(server):
    user = server.user()
    inbox, state = user.mailbox("inbox"), user.state("Mailbox")
    wanted = {"accountId": user.account_id, "state": state, "list": [{"id": inbox, "role": "inbox"}], "notFound": ["x"]}
    equal(user.call("Mailbox/get", ids=[inbox, "x", inbox, "x"], properties=["role"]), wanted)
    ids = [f"x{number}" for number in range(limit(user, "maxObjectsInGet"))]
    equal(user.call("Mailbox/get", ids=ids)["notFound"], ids)
    equal(user.error("Mailbox/get", ids=[*ids, "y"]), "requestTooLarge")


def test_standard_changes(server):
    user = server.user()
    updated, destroyed = (user.create("Identity", email=user.address) for _ in range(2))
    state, created = user.state("Identity"), user.create("Identity", email=user.address)
    user.call("Identity/set", update={updated: {"name": "New"}}, destroy=[destroyed])
    seen = {}
    for has_more in True, True, False:
        page = user.call("Identity/changes", sinceState=state, maxChanges=1)
        equal((page["accountId"], page["oldState"], page["hasMoreChanges"]), (user.account_id, state, has_more))
        seen |= {kind: page[kind] for kind in ("created", "updated", "destroyed") if page[kind]}
        state = page["newState"]
    equal(seen, {"created": [created], "updated": [updated], "destroyed": [destroyed]})
    equal(state, user.state("Identity"))
    for unknown in "", state[1:], state[:-1]:
        equal(user.error("Identity/changes", sinceState=unknown), "cannotCalculateChanges")
    for most in 0, -1, 1.5:
        equal(user.error("Identity/changes", sinceState=state, maxChanges=most), "invalidArguments")


def test_standard_set(server):
    user = server.user()
    _, (kept, gone) = children(user, "ab")
    state = user.state("Mailbox")
    create, update = {"good": {"name": "c"}, "bad": {"name": 1}}, {kept: {"name": "d"}, "x": {}}
    done = user.call("Mailbox/set", ifInState=state, create=create, update=update, destroy=[gone, gone, "y"])
    equal((done["accountId"], done["oldState"], done["newState"]), (user.account_id, state, user.state("Mailbox")))
    equal((list(done["created"]), list(done["updated"]), done["destroyed"]), (["good"], [kept], [gone]))
    refused = done["notCreated"]["bad"]
    equal((refused["type"], refused["properties"]), ("invalidProperties", ["name"]))
    equal([done["notUpdated"]["x"]["type"], done["notDestroyed"]["y"]["type"]], ["notFound"] * 2)
    equal(user.error("Mailbox/set", ifInState=state, destroy=[kept]), "stateMismatch")
    equal(user.get("Mailbox", kept)["name"], "d")
    ids = [f"x{number}" for number in range(limit(user, "maxObjectsInSet"))]
    done = user.call("Mailbox/set", create=None, destroy=ids)
    equal((done["created"], done["destroyed"], len(done["notDestroyed"])), (None, None, len(ids)))
    equal(user.error("Mailbox/set", update={kept: {}}, destroy=ids), "requestTooLarge")


def test_standard_patch(server):
    user = server.user()
    email = user.append(message(), flags="(\\Seen)")
    user.call("Email/set", update={email: {"keywords/a~1b~0": True, "keywords/$seen": None}})
    for patch in {"keywords": {}, "keywords/c": True}, {"keywords/c/d": True}, {"keywords/~": True}:
        equal(user.call("Email/set", update={email: patch})["notUpdated"][email]["type"], "invalidPatch", patch)
    equal(user.get("Email", email)["keywords"], {"a/b~": True})
    identity = user.create("Identity", email=user.address, bcc=[{"email": "a@example.org"}])
    refused = user.call("Identity/set", update={identity: {"bcc/0/email": "b@example.org"}})["notUpdated"]
    equal(refused[identity]["type"], "invalidPatch")


def test_standard_set_errors(server):
    user = server.user()
    inbox = user.mailbox("inbox")
    equal(user.call("Mailbox/set", destroy=[inbox])["notDestroyed"][inbox]["type"], "forbidden")
    equal(user.call("VacationResponse/set", create={"a": {}})["notCreated"]["a"]["type"], "singleton")
    server.admin("account", "quota", user.address, "2000")
    draft = {"mailboxIds": {inbox: True}, "textBody": [{"partId": "1"}], "bodyValues": {"1": {"value": "x" * 3000}}}
    equal(user.call("Email/set", create={"a": draft})["notCreated"]["a"]["type"], "overQuota")


def test_standard_query(server):
    user = server.user()
    query, ids = children(user, "abcde")
    for window, start, end in (
        ({"position": 1, "limit": 2}, 1, 3),
        ({"position": -2}, 3, 5),
        ({"position": -(2**53)}, 0, 5),
        ({"limit": 0}, 0, 0),
        ({"anchor": ids[2], "position": 4}, 2, 5),
        ({"anchor": ids[2], "anchorOffset": -9, "limit": 1}, 0, 1),
        ({"anchor": ids[2], "anchorOffset": 1}, 3, 5),
        ({"anchorOffset": 1}, 0, 5),
    ):
        page = user.call("Mailbox/query", **query, **window)
        equal((page["position"], page["ids"], "total" in page), (start, ids[start:end], False), window)
    page = user.call("Mailbox/query", **query, position=9, limit=2**53 - 1, calculateTotal=True)
    equal((page["accountId"], page["ids"], page["total"], page["limit"]), (user.account_id, [], 5, 10_000))
    equal(user.error("Mailbox/query", anchor="x"), "anchorNotFound")
    equal(user.error("Mailbox/query", limit=-1), "invalidArguments")


def test_standard_filter_and_sort(server):
    user = server.user()
    query, (a, b, c) = children(user, "aBc")
    for operator, wanted in {"AND": [], "OR": [a, b], "NOT": [c]}.items():
        inner = {"operator": operator, "conditions": [{"name": "a"}, {"name": "B"}]}
        nested = {"operator": "AND", "conditions": [query["filter"], inner, {}]}
        equal(user.call("Mailbox/query", filter=nested, sort=BY_NAME)["ids"], wanted)
    for bad in [], {"operator": "XOR", "conditions": []}, {"operator": "OR"}:
        equal(user.error("Mailbox/query", filter=bad), "invalidArguments")
    for bad in {"unknown": 1}, {"operator": "OR", "conditions": [{}] * 1000}:
        equal(user.error("Mailbox/query", filter=bad), "unsupportedFilter")
    for options, wanted in ({"isAscending": False}, [c, b, a]), ({"collation": "i;octet"}, [b, a, c]):
        equal(user.call("Mailbox/query", filter=query["filter"], sort=[BY_NAME[0] | options])["ids"], wanted)
    for bad in [{"property": "unknown"}], [{"property": "name", "collation": "unknown"}], BY_NAME * 17:
        equal(user.error("Mailbox/query", sort=bad), "unsupportedSort")


def test_standard_query_changes(server):
    user = server.user()
    a, c = (user.append(message(subject)) for subject in "ac")
    query = {"filter": {"inMailbox": user.mailbox("inbox")}, "sort": [{"property": "subject"}]}
    old = user.call("Email/query", **query)
    equal((old["ids"], old["canCalculateChanges"]), ([a, c], True))
    b, since = user.append(message("b")), {"sinceQueryState": old["queryState"]}
    user.call("Email/set", destroy=[a])
    changes = user.call("Email/queryChanges", **query, **since, upToId=c, calculateTotal=True)
    ids = [email for email in old["ids"] if email not in changes["removed"]]
    for item in changes["added"]:
        ids.insert(item["index"], item["id"])
    equal((ids, changes["total"], changes["accountId"]), ([b, c], 2, user.account_id))
    new = user.call("Email/query", **query)
    equal((changes["oldQueryState"], changes["newQueryState"]), (old["queryState"], new["queryState"]))
    equal(user.error("Email/queryChanges", **query, **since, maxChanges=1), "tooManyChanges")
    equal(user.error("Email/queryChanges", **query, sinceQueryState="x"), "cannotCalculateChanges")
