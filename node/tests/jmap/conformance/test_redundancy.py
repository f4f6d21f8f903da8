"""Input that the RFCs forbid, but whose meaning is clear; and the descriptions of errors."""

import re

from harness.jmapclient import equal, message

from jmap.conformance.parts import address, has
from jmap.conformance.support import TEXT, create, import_, read

HTML = {"partId": "h", "type": "text/html"}
BOTH = {"t": {"value": "text"}, "h": {"value": "<b>html</b>"}}


def contents(user, created):
    parts = read(user, created).walk()
    return [(it.get_content_type(), it.get_payload(decode=True).strip()) for it in parts if not it.is_multipart()]


def test_a_draft_as_sample_code_writes_it_is_sent(server):
    user, other = server.user(), server.user()
    draft = {
        "from": [{"email": user.address}],
        "to": [{"email": other.address}],
        "mailboxIds": {user.call("Mailbox/query", filter={"name": "Drafts"})["ids"][0]: True},
        "bodyValues": {"t": {"value": "Grüße", "charset": "utf-8"}},
        "textBody": [{**TEXT, "type": "text/plain"}],
    }
    submission = {"id": "mine", "emailId": "#draft", "identityId": user.call("Identity/get")["list"][0]["id"]}
    responses = user.calls(
        ("Email/set", {"create": {"draft": draft}}),
        ("EmailSubmission/set", {"create": {"send": submission}, "onSuccessDestroyEmail": ["#send"]}),
    )
    equal([arguments.get("notCreated", arguments) for _, arguments, _ in responses], [None] * 3)


def test_email_create_takes_redundant_input(server):
    user = server.user()
    for properties in (
        {"textBody": [{**TEXT, "charset": "iso-8859-1", "size": 99, "blobId": None, "headers": [], "subParts": []}]},
        {"textBody": [{**TEXT, "type": "text/plain", "header:Content-Type": " Text/Plain; format=fixed"}]},
        {"textBody": [{**TEXT, "header:Content-Transfer-Encoding": " 8bit"}]},
        {"textBody": [TEXT], "htmlBody": [], "attachments": [], "headers": [], "bodyStructure": None},
        {"bodyStructure": TEXT, "textBody": [TEXT], "attachments": []},
        {"textBody": [TEXT], "subject": "a", "header:Subject:asText": "a"},
        {"textBody": [TEXT], "id": "M1", "blobId": "B", "threadId": "T", "size": 0, "preview": "", "hasAttachment": 1},
    ):
        values = {"t": {"value": "Grüße", "size": 1, "type": "text/plain", "unknown": None}}
        created = create(user, bodyValues=values, keywords={"$draft": True, "$seen": False}, **properties)
        equal(contents(user, created), [("text/plain", "Grüße".encode())], properties)
        equal(read(user, created).get_content_charset(), "utf-8")
        has(user, created["id"], {"keywords": {"$draft": True}, "size": created["size"], "hasAttachment": False})
    equal(create(user, blobId=user.upload(message()))["properties"], ["blobId"])
    equal(create(user, bodyValues={"t": {"value": "YQ==", "encoding": "base64"}})["properties"], ["bodyValues"])


def test_an_email_can_be_edited_and_sent_back(server):
    user = server.user()
    file = {"blobId": user.upload(b"notes"), "type": "text/plain", "name": "a.txt"}
    drafts = {"textBody": [TEXT]}, {"htmlBody": [HTML]}, {"textBody": [TEXT], "htmlBody": [HTML], "attachments": [file]}
    for body in drafts:
        first = create(user, bodyValues=BOTH, subject="Plan", to=[address("a@example.org")], **body)
        wanted = [(kind, text if text == b"notes" else text + b"!") for kind, text in contents(user, first)]
        email = user.get("Email", first["id"], fetchAllBodyValues=True)
        unchanged = {**email, "size": None, "receivedAt": email["receivedAt"].replace("Z", ".000Z"), "cc": []}
        equal(user.call("Email/set", update={first["id"]: unchanged})["notUpdated"], None)
        for value in email["bodyValues"].values():
            value["value"] = value["value"].strip() + "!"
        refused = user.call("Email/set", update={first["id"]: email})["notUpdated"]
        equal(refused[first["id"]]["properties"], ["bodyValues"])
        for more in {}, user.get("Email", first["id"], properties=["bodyStructure"]):
            second = create(user, **{**email, **more})
            equal(contents(user, second), wanted, more)
            assert second["id"] != first["id"]


def test_other_objects_take_redundant_input(server):
    user, owner = server.user(), server.user()
    inbox = user.get("Mailbox", user.mailbox("inbox"))
    created = user.call("Mailbox/set", create={"a": {**inbox, "name": "Copy", "role": None, "totalEmails": 3}})
    equal(created["created"]["a"]["totalEmails"], 0)
    new = created["created"]["a"]["id"]
    equal(user.call("Mailbox/set", update={new: {"name": "New", "id": None, "totalEmails": None}})["notUpdated"], None)
    equal(user.get("Mailbox", new)["name"], "New")
    identity = user.create("Identity", id="mine", email=user.address, name="Ann")
    equal(user.call("Identity/set", update={identity: {"id": None, "name": "Anna"}})["notUpdated"], None)
    email = import_(user, message(), accountId=user.account_id, type="message/rfc822", size=1)["id"]
    unset = {"operator": None, "conditions": None, "inMailbox": inbox["id"]}
    group = {"operator": "AND", "conditions": [unset], "inMailbox": None}
    equal(user.call("Email/query", filter=group, sinceQueryState=None)["ids"], [email])
    original = owner.get("Email", owner.append(message("Shared")))
    owner.share("INBOX", user, "lr")
    copy = {**original, "mailboxIds": {new: True}}
    equal(user.call("Email/copy", fromAccountId=owner.account_id, create={"a": copy})["notCreated"], None)


def test_dates_before_1970(server):
    user = server.user()
    old = user.append(message(headers={"Date": "Sun, 20 Jul 1969 15:17:40 -0500"}))
    has(user, old, {"sentAt": "1969-07-20T15:17:40-05:00", "header:Date:asDate": "1969-07-20T15:17:40-05:00"})
    created = create(user, sentAt="1955-11-05T06:00:00+01:00", receivedAt="1955-11-05T05:00:00Z")
    equal(str(read(user, created)["Date"]), "Sat, 05 Nov 1955 06:00:00 +0100")
    equal(created["receivedAt"], "1970-01-01T00:00:00Z")
    has(user, created["id"], {"sentAt": "1955-11-05T06:00:00+01:00", "receivedAt": "1970-01-01T00:00:00Z"})
    equal(create(user, sentAt="1899-12-31T00:00:00Z")["properties"], ["sentAt"])


def test_descriptions_are_in_the_terms_of_json(server):
    user = server.user()

    def described(method, **arguments):
        return user.calls((method, arguments))[0][1]["description"]

    for method, arguments, wanted in (
        ("Email/query", {"limit": -1}, "limit: must be a whole number that is not negative"),
        ("Email/query", {"position": "1"}, "position: must be a whole number"),
        ("Email/query", {"sort": [{"property": 1}]}, "sort[0].property: must be a string"),
        ("Email/query", {"sort": ["size"]}, "sort[0]: must be an object"),
        ("Email/query", {"filter": {"minSize": "1"}}, "minSize: must be a whole number that is not negative"),
        ("Email/query", {"collapseThreads": 1}, "collapseThreads: must be true or false"),
        ("Email/get", {"ids": "x"}, "ids: must be an array"),
        ("Email/set", {"create": []}, "create: must be an object"),
        ("Email/changes", {}, "sinceState is required"),
    ):
        equal(described(method, **arguments), wanted)
    equal(create(user, subject=1)["description"], "must be a string")
    equal(create(user, to=[{"name": "a"}])["description"], "[0]: email is required")
    equal(create(user, to=["a@example.org"])["description"], "[0]: must be an object")
    for method, arguments in {
        "Mailbox/set": "accountId ifInState create update destroy onDestroyRemoveEmails",
        "Mailbox/query": "filter limit sortAsTree filterAsTree",
        "Email/query": "anchor collapseThreads",
        "Email/get": "ids properties bodyProperties fetchHTMLBodyValues maxBodyValueBytes",
        "EmailSubmission/set": "create onSuccessUpdateEmail onSuccessDestroyEmail",
        "SieveScript/set": "onSuccessActivateScript onSuccessDeactivateScript",
    }.items():
        listed = re.fullmatch("colour: is not one of (.*)", described(method, colour=1))[1].split(", ")
        assert set(arguments.split()) <= set(listed) and len(set(listed)) == len(listed), listed
    problem = user.post({"using": [], "methodCalls": [["Core/echo", {}]]}).expect(400).json()
    equal(problem["detail"], "methodCalls[0]: must be an array of three items")
