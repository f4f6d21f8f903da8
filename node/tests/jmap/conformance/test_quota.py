"""Quotas (RFC 9425)."""

from harness.jmapclient import CORE, equal, message

from jmap.jmap_streams import EventSource


def test_quota_get_and_changes(server):
    user, other, raw = server.user(), server.user(), message()
    state, events = user.state("Quota"), EventSource(user, types="Quota")

    def changes():
        nonlocal state
        response = user.call("Quota/changes", sinceState=state)
        state = response["newState"]
        return [response[name] for name in ("created", "updated", "destroyed", "updatedProperties")]

    server.admin("account", "quota", user.address, "10000")
    equal(changes(), [["storage"], [], [], None])
    equal(events.changed(), {user.account_id: {"Quota": state}})
    user.append(raw)
    equal(changes(), [[], ["storage"], [], ["used"]])
    equal(events.changed(), {user.account_id: {"Quota": state}})
    quota = {"id": "storage", "name": "Storage", "resourceType": "octets", "scope": "account", "types": ["Email"]}
    quota |= {"used": len(raw), "hardLimit": 10000, "warnLimit": None, "softLimit": None, "description": None}
    for more, wanted in ((["urn:ietf:params:jmap:mail"], [quota]), ([], [])):
        equal(user.calls(("Quota/get", {}), using=[CORE, "urn:ietf:params:jmap:quota", *more])[0][1]["list"], wanted)
    for rights, count in (("lr", 0), ("lri", 1)):
        user.share("INBOX", other, rights)
        equal(len(other.call("Quota/get", accountId=user.account_id)["list"]), count)
    server.admin("account", "quota", user.address, "20000")
    equal(changes(), [[], ["storage"], [], None])
    server.admin("account", "quota", user.address, "--unlimited")
    equal(changes(), [[], [], ["storage"], None])
    equal(user.error("Quota/changes", sinceState="x"), "cannotCalculateChanges")


def test_quota_query(server):
    user = server.user()
    state = user.call("Quota/query")["queryState"]
    server.admin("account", "quota", user.address, "10000")
    equal(user.call("Quota/queryChanges", sinceQueryState=state)["added"], [{"id": "storage", "index": 0}])
    sort = [{"property": "name"}, {"property": "used"}]
    for name, value in {"name": "stor", "scope": "account", "resourceType": "octets", "type": "SieveScript"}.items():
        equal(user.call("Quota/query", filter={name: value}, sort=sort)["ids"], ["storage"])
        equal(user.call("Quota/query", filter={name: "other"})["ids"], [])
    equal(user.error("Quota/query", filter={"used": 1}), "unsupportedFilter")
    equal(user.error("Quota/query", sort=[{"property": "scope"}]), "unsupportedSort")
