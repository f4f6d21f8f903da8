"""Mailboxes (RFC 8621 2)."""

from harness.jmapclient import equal, message
from testsite import ok

COUNTS = ["totalEmails", "unreadEmails", "totalThreads", "unreadThreads"]


def by_name(user, **arguments):
    return {mailbox["name"]: mailbox for mailbox in user.call("Mailbox/get", **arguments)["list"]}


def rights(mailbox):
    return {name for name, granted in mailbox["myRights"].items() if granted}


def refusal(user, **arguments):
    response = user.call("Mailbox/set", **arguments)
    equal(response["newState"], response["oldState"], response)
    (error,) = (response["notCreated"] or response["notUpdated"] or response["notDestroyed"]).values()
    return " ".join([error["type"], *error.get("properties", [])])


def subscribed(user):
    return {line.decode().split(' "/" ')[1].strip('"') for line in ok(user.imap().lsub())}


def changes(user, state, **arguments):
    response = user.call("Mailbox/changes", sinceState=state, **arguments)
    equal((response["newState"], response["hasMoreChanges"]), (user.state("Mailbox", **arguments), False))
    return [*(sorted(response[name]) for name in ("created", "updated", "destroyed")), response["updatedProperties"]]


def test_mailbox_get(server):
    user = server.user()
    for flags in ("", "", r"(\Seen)", r"(\Deleted)"):
        user.append(message(headers={"References": "<root@example.net>"}), flags=flags)
    for flags in (r"(\Seen)", r"(\Draft)"):
        user.append(message(), flags=flags)
    ok(user.imap().xatom("CREATE", r"Also (USE (\Sent))"))
    found = by_name(user)
    roles = {name: name.lower() for name in ("Inbox", "Archive", "Drafts", "Junk", "Sent", "Trash")}
    equal({name: mailbox["role"] for name, mailbox in found.items()}, {**roles, "Also": None})
    inbox = found["Inbox"]
    equal([inbox[name] for name in (*COUNTS, "parentId", "sortOrder", "isSubscribed")], [5, 2, 3, 1, None, 0, True])
    assert inbox["id"] in str(user.imap().status("INBOX", "(MAILBOXID)"))
    equal(rights(found["Sent"]) - rights(inbox), {"mayRename", "mayDelete"})
    some = user.call("Mailbox/get", ids=[inbox["id"], "none"], properties=["unreadEmails"])
    equal((some["list"], some["notFound"]), ([{"id": inbox["id"], "unreadEmails": 2}], ["none"]))


def test_mailbox_set_creates_moves_and_destroys(server):
    user = server.user()
    create = {"a": {"name": "Child", "parentId": "#b"}, "b": {"name": "Top", "sortOrder": 7, "isSubscribed": False}}
    response = user.call("Mailbox/set", create=create)
    equal((response["notCreated"], response["newState"]), (None, user.state("Mailbox")))
    child, top = (response["created"][key]["id"] for key in "ab")
    equal(user.get("Mailbox", top), {**response["created"]["b"], **create["b"]})
    patch = {**user.get("Mailbox", top), "name": "Moved", "parentId": user.mailbox("inbox")}
    equal(user.call("Mailbox/set", update={top: patch})["updated"], {top: None})
    equal((user.get("Mailbox", top), user.get("Mailbox", child)["parentId"]), (patch, top))
    equal({name for name in subscribed(user) if "/" in name}, {"INBOX/Moved/Child"})
    copied = user.append(message(), "INBOX/Moved/Child")
    ok(user.imap().select("INBOX/Moved/Child"))
    ok(user.imap().copy("1", "INBOX"))
    ok(user.imap().close())
    user.append(message(), "INBOX/Moved/Child")
    equal(refusal(user, destroy=[top]), "mailboxHasChild")
    equal(refusal(user, destroy=[child]), "mailboxHasEmail")
    equal(user.call("Mailbox/set", destroy=[top, child], onDestroyRemoveEmails=True)["destroyed"], [child, top])
    equal((user.call("Email/query")["ids"], len(subscribed(user))), ([copied], 6))
    user.call("Mailbox/set", create={"a": {"name": "Корзина", "role": "trash"}}, destroy=[user.mailbox("trash")])
    assert any(rb"\Trash" in line and b"&BBo" in line for line in ok(user.imap().list()))


def test_mailbox_set_moves_a_role(server):
    user = server.user()
    old, new = user.mailbox("sent"), user.create("Mailbox", name="Sent Items")
    equal(refusal(user, update={new: {"role": "sent"}}), "invalidProperties role")
    equal(refusal(user, update={user.mailbox("inbox"): {"role": None}}), "invalidProperties role")
    response = user.call("Mailbox/set", update={new: {"role": "sent"}, old: {"role": None}})
    equal(response["updated"], {old: None, new: None})
    equal(set(user.call("Mailbox/changes", sinceState=response["oldState"])["updated"]), {old, new})
    equal([user.get("Mailbox", it)["role"] for it in (old, new)], [None, "sent"])
    equal([b"Sent Items" in line for line in ok(user.imap().list()) if rb"\Sent" in line], [True])


def test_mailbox_set_refuses(server):
    user = server.user()
    inbox, sent = user.mailbox("inbox"), user.mailbox("sent")
    invalid = {
        "name": ["", None, 1, "a/b", "..", "a\r\nb", "x" * 256],
        "parentId": ["none", "#a"],
        "role": ["sent", "inbox", "unknown"],
        "sortOrder": [-1, 2**31],
        "isSubscribed": ["yes"],
        "colour": ["red"],
    }
    for name, values in invalid.items():
        for value in values:
            equal(refusal(user, create={"a": {"name": "New", name: value}}), f"invalidProperties {name}", value)
    for name in ("Sent", "inbox"):
        equal(refusal(user, create={"a": {"name": name}}), "alreadyExists")
    child = user.create("Mailbox", name="x" * 255, parentId=sent)
    for name, value in (("parentId", child), ("parentId", sent), ("role", "trash"), ("totalEmails", 9)):
        equal(refusal(user, update={sent: {name: value, "sortOrder": 1}}), f"invalidProperties {name}")
    equal(refusal(user, update={inbox: {"name": "Other"}}), "forbidden")
    equal(refusal(user, destroy=[inbox]), "forbidden")
    equal(refusal(user, destroy=["none"]), "notFound")
    chain = {f"m{n}": {"name": "x", "parentId": f"#m{n + 1}" if n < 32 else None} for n in range(33)}
    equal(list(user.call("Mailbox/set", create=chain)["notCreated"]), ["m0"])


def test_mailbox_without_parent_gets_a_placeholder(server):
    user = server.user()
    ok(user.imap().create("Gap/Leaf"))
    ok(user.imap().delete("Gap"))
    found = by_name(user)
    equal((found["Leaf"]["parentId"], rights(found["Gap"])), (found["Gap"]["id"], {"mayCreateChild"}))
    created = user.call("Mailbox/set", create={"a": {"name": "New", "parentId": found["Gap"]["id"]}})["created"]
    assert created["a"]["parentId"] == user.mailbox("Gap") != found["Gap"]["id"]


def test_mailbox_rights_follow_the_acl(server):
    owner, user = server.user(), server.user()
    shared = {"accountId": owner.account_id}
    team = owner.create("Mailbox", name="Team", parentId=owner.mailbox("archive"))
    owner.append(message(), "Archive/Team")
    letters = {"i": "AddItems", "te": "RemoveItems", "s": "SetSeen", "w": "SetKeywords", "k": "CreateChild"}
    for granted, names in {**letters, "x": "Rename Delete", "p": "Submit", "r": "ReadItems"}.items():
        owner.share("Archive/Team", user, "l" + granted)
        mailbox = user.get("Mailbox", team, **shared)
        equal((rights(mailbox), mailbox["totalEmails"]), ({"may" + name for name in names.split()}, granted == "r"))
    state, own_state = user.state("Mailbox", **shared), owner.state("Mailbox")
    user.call("Mailbox/set", update={team: {"isSubscribed": True, "sortOrder": 3}}, **shared)
    assert f"Other Users/{owner.address}/Archive/Team" in subscribed(user)
    equal((changes(user, state, **shared), owner.state("Mailbox")), ([[], [team], [], None], own_state))
    state = user.state("Mailbox", **shared)
    owner.append(message(), "Archive")
    found = by_name(user, **shared)
    equal((set(found), found["Archive"]["role"], found["Archive"]["totalEmails"]), ({"Archive", "Team"}, None, 0))
    equal(user.state("Mailbox", **shared), state)
    owner.share("Archive/Team", user, "lrk")
    equal(refusal(user, destroy=[team], **shared), "forbidden")
    equal(refusal(user, destroy=[owner.mailbox("archive")], **shared), "notFound")
    equal(refusal(user, create={"a": {"name": "Top"}}, **shared), "forbidden")
    user.call("Mailbox/set", create={"a": {"name": "Below", "parentId": team}}, **shared)
    equal(by_name(owner)["Below"]["parentId"], team)


def test_mailbox_changes(server):
    user = server.user()
    inbox, sent, junk, drafts = map(user.mailbox, ("inbox", "sent", "junk", "drafts"))
    thread = {"References": "<root@example.net>"}
    user.append(message(), "Archive")
    user.append(message(headers=thread), "Sent", r"(\Seen)")
    first = state = user.state("Mailbox")
    equal(changes(user, state), [[], [], [], None])
    user.append(message(headers=thread))
    ok(user.imap().select())
    for flags in (r"(\Seen)", "()", r"(\Deleted)", "()"):
        # Each step changes unreadThreads of Sent too.
        equal(changes(user, state), [[], sorted([inbox, sent]), [], COUNTS])
        state = user.state("Mailbox")
        ok(user.imap().store("1", "FLAGS", flags))
    new = user.create("Mailbox", name="New")
    user.call("Mailbox/set", update={drafts: {"name": "Notes"}}, destroy=[junk])
    equal(changes(user, first), [[new], sorted([inbox, sent, drafts]), [junk], None])
    page, seen = {"newState": first, "hasMoreChanges": True}, []
    while page["hasMoreChanges"]:
        page = user.call("Mailbox/changes", sinceState=page["newState"], maxChanges=1)
        (changed,) = page["created"] + page["updated"] + page["destroyed"]
        seen.append(changed)
    equal((sorted(seen), page["newState"]), (sorted([new, inbox, sent, drafts, junk]), user.state("Mailbox")))
    for wrong in ("", first[4:], user.state("Email")):
        equal(user.error("Mailbox/changes", sinceState=wrong), "cannotCalculateChanges")


def test_mailbox_query(server):
    user = server.user()
    top = user.create("Mailbox", name="Z", sortOrder=1, isSubscribed=False)
    user.create("Mailbox", name="a", parentId=top, sortOrder=3)
    user.create("Mailbox", name="Ä", sortOrder=2)
    known = {mailbox["id"]: name for name, mailbox in by_name(user).items()}

    def names(condition=(), by=(), **arguments):
        query = {"filter": {"hasAnyRole": False, **dict(condition)}, "sort": [{"property": "name", **dict(by)}]}
        return "".join(known[one] for one in user.call("Mailbox/query", **query, **arguments)["ids"])

    equal([names(), names(by={"isAscending": False}), names(by={"collation": "i;octet"})], ["aÄZ", "ZÄa", "ZaÄ"])
    equal([names(by={"property": "sortOrder"}, position=1), names(sortAsTree=True)], ["Äa", "ÄZa"])
    equal([names({"parentId": top}), names({"parentId": None}), names({"name": "ä"})], ["a", "ÄZ", "Ä"])
    equal([names({"hasAnyRole": None, "role": role}) for role in ("sent", None)], ["Sent", "aÄZ"])
    equal([names({"isSubscribed": True}, filterAsTree=as_tree) for as_tree in (False, True)], ["aÄ", "Ä"])
    equal(user.error("Mailbox/query", filter={"colour": "red"}), "unsupportedFilter")
    equal(user.error("Mailbox/query", sort=[{"property": "role"}]), "unsupportedSort")
    query = {"sort": [{"property": "sortOrder"}], "sortAsTree": True}
    old = user.call("Mailbox/query", **query)
    user.call("Mailbox/set", update={top: {"sortOrder": 9}}, destroy=[user.mailbox("junk")])
    delta = user.call("Mailbox/queryChanges", sinceQueryState=old["queryState"], **query)
    ids = [one for one in old["ids"] if one not in delta["removed"]]
    for added in delta["added"]:
        ids.insert(added["index"], added["id"])
    equal((ids, len(delta["added"])), (user.call("Mailbox/query", **query)["ids"], 2))
