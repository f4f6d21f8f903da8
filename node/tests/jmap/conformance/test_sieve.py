"""SieveScript (RFC 9661)."""

from harness.jmapclient import equal, message

from jmap.jmap_outbox import received, refusal, update

KIND = "SieveScript"


def script(user, name, source=b"keep;"):
    return user.create(KIND, name=name, blobId=user.upload(source))


def test_sieve_scripts_are_those_of_managesieve(server):
    user = server.user()
    offered = user.session["accounts"][user.account_id]["accountCapabilities"]["urn:ietf:params:jmap:sieve"]
    equal((offered["maxNumberScripts"], offered["maxSizeScript"], offered["maxSizeScriptName"]), (64, 1 << 20, 512))
    equal(
        (offered["maxNumberRedirects"], offered["notificationMethods"], offered["externalLists"]),
        (4, ["mailto"], ["urn:ietf:params:sieve:addrbook"]),
    )
    assert "fileinto" in offered["sieveExtensions"]
    assert "Everpost" in user.session["capabilities"]["urn:ietf:params:jmap:sieve"]["implementation"]
    user.managesieve('PUTSCRIPT "main" "keep;"')
    (found,) = user.call(f"{KIND}/get")["list"]
    equal((found["name"], found["isActive"], user.download(found["blobId"]).body), ("main", False, b"keep;"))
    source = b'require "fileinto"; fileinto "Trash";\n' + b"# padding\n" * 8000
    patch = {"name": "rules", "blobId": user.upload(source)}
    response = user.call(f"{KIND}/set", update={found["id"]: patch}, onSuccessActivateScript=found["id"])
    equal(user.download(response["updated"][found["id"]]["blobId"]).body, source)
    equal(user.managesieve("LISTSCRIPTS"), ['"rules" ACTIVE'])
    user.deliver(message(subject="filed"))
    assert b"filed" in received(user, "Trash")


def test_sieve_ids_survive_a_rename(server):
    user = server.user()
    first = script(user, "a")
    state = user.state(KIND)
    equal(update(user, KIND, first, name="b"), None)
    second = script(user, "a")
    equal({it["id"]: it["name"] for it in user.call(f"{KIND}/get")["list"]}, {first: "b", second: "a"})
    changes = user.call(f"{KIND}/changes", sinceState=state)
    equal((changes["created"], changes["updated"]), ([second], [first]))
    user.call(f"{KIND}/set", destroy=[first])
    equal([it["id"] for it in user.call(f"{KIND}/get")["list"]], [second])


def test_sieve_activation(server):
    user = server.user()
    old = script(user, "old")
    equal(user.call(f"{KIND}/set", onSuccessActivateScript=old)["updated"], {old: {"isActive": True}})
    equal(user.call(f"{KIND}/set", onSuccessActivateScript="Rnone")["updated"], None)
    response = user.call(f"{KIND}/set", destroy=[old], onSuccessDeactivateScript=True)
    equal((response["notDestroyed"][old]["type"], user.get(KIND, old)["isActive"]), ("sieveIsActive", True))
    create = {"s": {"name": None, "blobId": user.get(KIND, old)["blobId"]}}
    response = user.call(f"{KIND}/set", create=create, onSuccessActivateScript="#s", onSuccessDeactivateScript=True)
    new = response["created"]["s"]
    equal((new["isActive"], bool(new["name"]), response["updated"]), (True, True, {old: {"isActive": False}}))
    equal(user.call(f"{KIND}/set", onSuccessDeactivateScript=True)["updated"], {new["id"]: {"isActive": False}})


def test_sieve_errors(server):
    user = server.user()
    first, second = script(user, "a"), script(user, "b")
    good, bad = user.upload(b"stop;"), user.upload(b"keep;\nnonsense;")
    equal(user.call(f"{KIND}/validate", blobId=good)["error"], None)
    error = user.call(f"{KIND}/validate", blobId=bad)["error"]
    assert error["type"] == "invalidSieve" and "line 2" in error["description"], error
    equal(refusal(user, KIND, name="a", blobId=good)["existingId"], first)
    equal(refusal(user, KIND, name="a\n", blobId=good)["properties"], ["name"])
    equal(refusal(user, KIND, blobId="Bnone")["properties"], ["blobId"])
    equal(refusal(user, KIND, blobId=user.upload(b" " * (1 << 20) + b" "))["type"], "tooLarge")
    state = user.state(KIND)
    equal(update(user, KIND, second, name="a", blobId=good), "alreadyExists")
    equal(update(user, KIND, second, name="c", blobId=bad), "invalidSieve")
    equal(update(user, KIND, second, isActive=True), "invalidProperties")
    equal(user.state(KIND), state)
    response = user.call(f"{KIND}/set", create={f"s{n}": {"blobId": good} for n in range(63)})
    equal([it["type"] for it in response["notCreated"].values()], ["overQuota"])


def test_sieve_query(server):
    user = server.user()
    a, b, c = (script(user, name) for name in ("away", "Bills", "bills 2"))
    user.call(f"{KIND}/set", onSuccessActivateScript=c)
    by_name = [{"property": "name"}]
    for arguments, wanted in [
        ({"filter": {"name": "BILL"}, "sort": by_name}, [b, c]),
        ({"filter": {"isActive": False}, "sort": by_name}, [a, b]),
        ({"sort": [{"property": "name", "collation": "i;octet"}]}, [b, a, c]),
        ({"sort": [{"property": "isActive", "isAscending": False}, *by_name]}, [c, a, b]),
    ]:
        equal(user.call(f"{KIND}/query", **arguments)["ids"], wanted)
    state = user.call(f"{KIND}/query", sort=by_name)["queryState"]
    new = script(user, "b")
    equal(user.call(f"{KIND}/queryChanges", sinceQueryState=state, sort=by_name)["added"], [{"id": new, "index": 1}])
    equal(user.error(f"{KIND}/query", filter={"size": 1}), "unsupportedFilter")
    equal(user.error(f"{KIND}/query", sort=[{"property": "size"}]), "unsupportedSort")
