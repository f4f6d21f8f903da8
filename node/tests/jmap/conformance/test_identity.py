"""Identity (RFC 8621 6)."""

from harness.jmapclient import equal

from jmap.jmap_outbox import identity, refusal, update


def test_identity_defaults(server):
    user, boss = server.user(), server.user()
    first = user.call("Identity/get")
    empty = {"name": "", "replyTo": None, "bcc": None, "textSignature": "", "htmlSignature": "", "mayDelete": False}
    equal(first["list"], [{"id": identity(user), "email": user.address, **empty}])
    server.admin("alias", "set", f"alias-{user.address}", user.address)
    for address in (boss.address, f"@{server.domain}"):
        server.admin("account", "send-as", user.address, "--grant", address)
    ids = {it["email"]: it["id"] for it in user.call("Identity/get")["list"][1:]}
    equal(set(ids), {f"alias-{user.address}", boss.address, f"*@{server.domain}"})
    equal(set(user.call("Identity/changes", sinceState=first["state"])["created"]), set(ids.values()))
    equal(update(user, "Identity", ids[boss.address], name="Boss"), None)
    state = user.state("Identity")
    server.admin("account", "send-as", user.address, "--revoke", boss.address)
    equal(user.call("Identity/changes", sinceState=state)["destroyed"], [ids[boss.address]])
    equal(user.call("Identity/get", ids=[ids[boss.address]])["notFound"], [ids[boss.address]])


def test_identity_set(server):
    user = server.user()
    settings = {
        "name": "Änn",
        "replyTo": [{"name": None, "email": "replies@example.org"}],
        "bcc": [{"name": "Archive", "email": "archive@example.org"}],
        "textSignature": "-- \nÄnn",
        "htmlSignature": f"<img src='data:image/png;base64,{'A' * 100_000}'>",
    }
    own, state, address = identity(user), user.state("Identity"), user.address.replace("@", "+shop@")
    new = user.create("Identity", email=address, **settings)
    equal(user.get("Identity", new), {"id": new, "email": address, "mayDelete": True, **settings})
    whole = {**user.get("Identity", own), **settings}
    equal(update(user, "Identity", own, **whole), None)
    equal(update(user, "Identity", own, bcc=None, name=None), None)
    equal(user.get("Identity", own), {**whole, "bcc": None, "name": ""})
    changes = user.call("Identity/changes", sinceState=state)
    equal((changes["created"], changes["updated"]), ([new], [own]))
    equal(user.error("Identity/set", ifInState=state, destroy=[new]), "stateMismatch")
    response = user.call("Identity/set", destroy=[new, own, "Inone"])
    equal({key: it["type"] for key, it in response["notDestroyed"].items()}, {own: "forbidden", "Inone": "notFound"})
    equal([it["id"] for it in user.call("Identity/get")["list"]], [own])


def test_identity_errors(server):
    user, other = server.user(), server.user()
    for address in (other.address, f"*@{server.domain}", "ann@example.net"):
        equal(refusal(user, "Identity", email=address)["type"], "forbiddenFrom")
    for name, value in [("email", None), ("email", "x"), ("name", "a\r\nb"), ("bcc", [{"email": "x"}]), ("colour", 1)]:
        equal(refusal(user, "Identity", **{"email": user.address, name: value})["properties"], [name])
    equal(refusal(user, "Identity", email=user.address, textSignature="x" * 300_000)["type"], "tooLarge")
    equal(update(user, "Identity", identity(user), email=other.address), "invalidProperties")
    response = user.call("Identity/set", create={f"i{n}": {"email": user.address} for n in range(101)})
    equal([it["type"] for it in response["notCreated"].values()], ["overQuota"])
    other.share("INBOX", user, "lrswite")
    for kind in ("Identity", "EmailSubmission", "VacationResponse", "SieveScript"):
        for method in ("get", "set"):
            equal(user.error(f"{kind}/{method}", accountId=other.account_id), "accountNotSupportedByMethod")
