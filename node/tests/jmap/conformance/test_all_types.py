"""Each data type takes the arguments of its standard methods, and gives their errors (RFC 8620 5)."""

from harness.jmapclient import equal

from jmap.conformance.support import limit
from jmap.jmap_outbox import send

WITH_QUERY = "Mailbox", "Email", "EmailSubmission"


def add_one_of_each(user, name):
    user.create("Mailbox", name=name)
    user.create("Identity", email=user.address, name=name)
    send(user, user.address, subject=name, HOLDFOR="3600")


def filled_user(server, names):
    user = server.user()
    for name in names:
        add_one_of_each(user, name)
    return user


def all_ids(user, kind):
    return {it["id"] for it in user.call(f"{kind}/get", ids=None, properties=[])["list"]}


def check_common_errors(user, method, **arguments):
    equal(user.error(method, **arguments, accountId="Anone"), "accountNotFound", method)
    equal(user.error(method, **arguments, unknown=1), "invalidArguments", method)


def test_get_of_each_type(server):
    user = filled_user(server, "a")
    too_many = [f"x{number}" for number in range(limit(user, "maxObjectsInGet") + 1)]
    for kind in *WITH_QUERY, "Thread", "Identity", "VacationResponse":
        method, known = f"{kind}/get", min(all_ids(user, kind))
        wanted = {"accountId": user.account_id, "state": user.state(kind), "list": [{"id": known}], "notFound": ["x"]}
        equal(user.call(method, ids=[known, "x"] * 2, properties=[]), wanted, method)
        equal(user.error(method, properties=["unknown"]), "invalidArguments", method)
        equal(user.error(method, ids=too_many), "requestTooLarge", method)
        check_common_errors(user, method)


def test_changes_of_each_type(server):
    user = filled_user(server, "a")
    before = {kind: (user.state(kind), all_ids(user, kind)) for kind in (*WITH_QUERY, "Thread", "Identity")}
    for name in "bc":
        add_one_of_each(user, name)
    for kind, (state, old) in before.items():
        method, created, has_more = f"{kind}/changes", set(), True
        while has_more:
            page = user.call(method, sinceState=state, maxChanges=1)
            equal((page["accountId"], page["oldState"], page["destroyed"]), (user.account_id, state, []), method)
            assert len(page["created"] + page["updated"]) <= 1 and page["newState"] != state, page
            created.update(page["created"])
            state, has_more = page["newState"], page["hasMoreChanges"]
        equal((created, len(created), state), (all_ids(user, kind) - old, 2, user.state(kind)), method)
        equal(user.error(method, sinceState="x"), "cannotCalculateChanges", method)
        equal(user.error(method, sinceState=state, maxChanges=0), "invalidArguments", method)
        check_common_errors(user, method, sinceState=state)


def test_set_of_each_type(server):
    user = filled_user(server, "a")
    too_many = [f"x{number}" for number in range(limit(user, "maxObjectsInSet") + 1)]
    for kind, patch in {
        "Mailbox": {"sortOrder": 5},
        "Email": {"keywords": {"a": True}},
        "Identity": {"name": "New"},
        "VacationResponse": {"subject": "New"},
        "EmailSubmission": {"undoStatus": "canceled"},
    }.items():
        method, known, state = f"{kind}/set", min(all_ids(user, kind)), user.state(kind)
        done = user.call(method, ifInState=state, create={"a": {}}, update={known: patch, "x": {}}, destroy=["y"])
        equal((done["accountId"], done["oldState"], done["newState"]), (user.account_id, state, user.state(kind)))
        equal((done["created"], list(done["updated"]), done["destroyed"]), (None, [known], None), method)
        equal(user.get(kind, known, properties=list(patch)), {"id": known, **patch})
        errors = [it["type"] for name in ("notCreated", "notUpdated", "notDestroyed") for it in done[name].values()]
        equal(errors, ["singleton" if known == "singleton" else "invalidProperties", "notFound", "notFound"], method)
        for bad, error in ({"id": "x"}, "invalidProperties"), ({f"{min(patch)}/b/c": True}, "invalidPatch"):
            equal(user.call(method, update={known: bad})["notUpdated"][known]["type"], error, method)
        equal(user.error(method, ifInState=state), "stateMismatch", method)
        equal(user.error(method, destroy=too_many), "requestTooLarge", method)
        check_common_errors(user, method)


def test_query_of_each_type(server):
    user = filled_user(server, "abc")
    for kind in WITH_QUERY:
        method = f"{kind}/query"
        whole = user.call(method, filter=None, sort=None, calculateTotal=True)
        ids = whole["ids"]
        equal((set(ids), whole["total"], whole["canCalculateChanges"]), (all_ids(user, kind), len(ids), True), method)
        for window in {"position": 1}, {"position": 1 - len(ids)}, {"anchor": ids[2], "anchorOffset": -1}:
            page = user.call(method, limit=1, **window)
            equal((page["ids"], page["position"], "total" in page), (ids[1:2], 1, False), method)
        equal(user.call(method, filter={"operator": "NOT", "conditions": [{}]})["ids"], [], method)
        equal(user.error(method, anchor="x"), "anchorNotFound", method)
        equal(user.error(method, filter={"unknown": 1}), "unsupportedFilter", method)
        equal(user.error(method, sort=[{"property": "unknown"}]), "unsupportedSort", method)
        check_common_errors(user, method)


def test_query_changes_of_each_type(server):
    user = filled_user(server, "a")
    before = {kind: user.call(f"{kind}/query") for kind in WITH_QUERY}
    for name in "bc":
        add_one_of_each(user, name)
    for kind, old in before.items():
        method, since, new = f"{kind}/queryChanges", old["queryState"], user.call(f"{kind}/query")
        changes = user.call(method, sinceQueryState=since, upToId=new["ids"][-1], calculateTotal=True)
        ids = [it for it in old["ids"] if it not in changes["removed"]]
        for item in changes["added"]:
            ids.insert(item["index"], item["id"])
        equal((ids, changes["total"]), (new["ids"], len(old["ids"]) + 2), method)
        equal((changes["oldQueryState"], changes["newQueryState"]), (since, new["queryState"]), method)
        equal(user.error(method, sinceQueryState=since, maxChanges=1), "tooManyChanges", method)
        equal(user.error(method, sinceQueryState="x"), "cannotCalculateChanges", method)
        check_common_errors(user, method, sinceQueryState=since)
