"""Email/changes, Thread/changes and Email/queryChanges (RFC 8621 3.2, 4.3 and 4.5). IMAP makes the changes."""

import random

from harness.jmapclient import equal, message
from testsite import ok

LISTS = ("created", "updated", "destroyed")


def reply(thread):
    return message(headers={"References": f"<{thread}@example.net>"})


def follow(user, kind):
    """A function that returns the changes since its last call."""
    states = [user.state(kind)]

    def changes():
        response = user.call(f"{kind}/changes", sinceState=states[-1])
        states.append(user.state(kind))
        equal([response["oldState"], response["newState"], response["hasMoreChanges"]], [*states[-2:], False])
        return {name: response[name] for name in LISTS if response[name]}

    return changes


def test_email_changes(server):
    user = server.user()
    imap, changes = user.imap(), follow(user, "Email")
    equal(changes(), {})
    email = user.append(message())
    equal(changes(), {"created": [email]})
    for mailbox, command, wanted in (
        ("INBOX", r"STORE 1 +FLAGS (\Seen)", "updated"),
        ("INBOX", r"STORE 1 +FLAGS (\Deleted)", "destroyed"),
        ("INBOX", r"STORE 1 -FLAGS (\Deleted)", "created"),
        ("INBOX", "COPY 1 Archive", "updated"),
        ("INBOX", "MOVE 1 Trash", "updated"),
        ("Archive", r"STORE 1 +FLAGS (\Deleted)", "updated"),
    ):
        ok(imap.select(mailbox))
        ok(imap.uid(*command.split()))
        equal(changes(), {wanted: [email]}, command)
    user.append(message(), "Trash")
    ok(imap.select("Trash"))
    ok(imap.store("1:*", "+FLAGS", r"\Deleted"))
    ok(imap.expunge())
    equal(changes(), {"destroyed": [email]})


def test_thread_changes(server):
    user = server.user()
    imap, changes = user.imap(), follow(user, "Thread")
    user.append(reply(1))
    thread = user.call("Thread/get")["list"][0]["id"]
    equal(changes(), {"created": [thread]})
    user.append(reply(1))
    equal(changes(), {"updated": [thread]})
    ok(imap.select())
    for flag, wanted in ((r"\Seen", {}), (r"\Deleted", {"updated": [thread]}), (r"\Deleted", {"destroyed": [thread]})):
        ok(imap.store("1", "+FLAGS", flag))
        ok(imap.expunge())
        equal(changes(), wanted)


def test_email_and_thread_changes_in_pages(server):
    for kind in ("Email", "Thread"):
        user = server.user()
        response, created = {"newState": user.state(kind)}, []
        for arrivals, count, has_more in ((3, 2, True), (1, 1, True), (0, 1, False)):
            for _ in range(arrivals):
                user.append(message())
            response = user.call(f"{kind}/changes", sinceState=response["newState"], maxChanges=2)
            equal([*(len(response[name]) for name in LISTS), response["hasMoreChanges"]], [count, 0, 0, has_more])
            created += response["created"]
        now = user.call(f"{kind}/get", properties=["id"])
        equal((sorted(created), response["newState"]), (sorted(it["id"] for it in now["list"]), now["state"]))
        equal(user.error(f"{kind}/changes", sinceState=now["state"], maxChanges=0), "invalidArguments")


def test_email_changes_that_cannot_be_calculated(server):
    user = server.user()
    user.append(message(), "Archive")
    with_archive = user.state("Thread")
    ok(user.imap().delete("Archive"))
    good = user.state("Thread")
    for state in (with_archive, "", "0", "AAAAAAA", good[:-1], f"{good}.", f"{good}.x.y", "_" * 100_000):
        equal(user.error("Email/changes", sinceState=state), "cannotCalculateChanges")
        equal(user.error("Thread/changes", sinceState=state), "cannotCalculateChanges")
        equal(user.error("Email/queryChanges", sinceQueryState=state), "cannotCalculateChanges")


def change(imap, chance):
    """One random thing that a mail client does."""
    source, target = chance.choices(["INBOX", "INBOX", "Archive"], k=2)
    ok(imap.select(source))
    uids, kind = ok(imap.uid("SEARCH", "ALL"))[0].decode().split(), chance.randrange(6)
    if len(uids) < 3 or kind == 0:
        ok(imap.append(source, "", 1_700_000_000 + chance.randrange(20), reply(chance.randrange(4))))
    elif kind < 3:
        ok(imap.uid("COPY" if kind == 1 else "MOVE", chance.choice(uids), target))
    else:
        ok(imap.uid("STORE", chance.choice(uids), "FLAGS", chance.choice([r"(\Seen)", r"(\Flagged)", r"(\Deleted)"])))
        ok(imap.expunge())


def test_email_query_changes_lead_to_the_new_results(server):
    user, chance = server.user(), random.Random(1)
    inbox = {"inMailbox": user.mailbox("inbox")}
    queries = [
        {},
        {"filter": inbox},
        {"filter": {**inbox, "notKeyword": "$seen"}, "sort": [{"property": "receivedAt"}]},
        {"filter": {"noneInThreadHaveKeyword": "$flagged"}},
        {"sort": [{"property": "hasKeyword", "keyword": "$seen"}]},
        {"filter": inbox, "sort": [{"property": "someInThreadHaveKeyword", "keyword": "$flagged"}]},
    ]
    queries += [{**query, "collapseThreads": True} for query in queries]
    history = []
    for _ in range(50):
        change(user.imap(), chance)
        history.append([it[1] for it in user.calls(*(("Email/query", query) for query in queries))])
        for earlier in (*history[-2:-1], chance.choice(history)):
            since = [
                {**query, "sinceQueryState": old["queryState"]} for query, old in zip(queries, earlier, strict=True)
            ]
            responses = user.calls(*(("Email/queryChanges", {**it, "calculateTotal": True}) for it in since))
            for query, old, new, (_, got, _) in zip(queries, earlier, history[-1], responses, strict=True):
                ids = [email for email in old["ids"] if email not in got["removed"]]
                for added in got["added"]:
                    ids.insert(added["index"], added["id"])
                equal((ids, got["total"]), (new["ids"], len(ids)), query)
                equal((got["oldQueryState"], got["newQueryState"]), (old["queryState"], new["queryState"]))


def test_email_query_changes_limits(server):
    user = server.user()
    middle = user.append(message(), date=1_700_000_001)
    since = {"sinceQueryState": user.call("Email/query")["queryState"]}
    added = [{"id": user.append(message(), date=1_700_000_002 - index), "index": index} for index in (0, 2)]
    response = user.call("Email/queryChanges", maxChanges=2, **since)
    equal((response["removed"], response["added"], "total" in response), ([], added, False))
    equal(user.error("Email/queryChanges", maxChanges=1, **since), "tooManyChanges")
    equal(user.call("Email/queryChanges", upToId=middle, **since)["added"], added[:1])
    equal(user.call("Email/queryChanges", upToId=middle, filter={"notKeyword": "a"}, **since)["added"], added)


def test_replies_join_the_thread_of_their_parent(server):
    user = server.user()

    def answer(number):
        return message("Re: Plan", headers={"Message-ID": f"<{number}@x>", "In-Reply-To": f"<{number - 1}@x>"})

    emails = [user.append(answer(1)), user.append(answer(2), "Archive")]
    thread, state = user.get("Email", emails[0])["threadId"], user.state("Thread")
    blob = user.upload(answer(3), "message/rfc822")
    equal(user.call("Email/parse", blobIds=[blob], properties=["threadId"])["parsed"][blob]["threadId"], thread)
    new = {"blobId": blob, "mailboxIds": {user.mailbox("inbox"): True}}
    created = user.call("Email/import", emails={"new": new})["created"]["new"]
    equal(created["threadId"], thread)
    user.deliver(answer(4))
    members = user.get("Thread", thread)["emailIds"]
    assert len(members) == 4 and {*emails, created["id"]} < set(members), members
    changes = user.call("Thread/changes", sinceState=state)
    equal([changes[name] for name in LISTS], [[], [thread], []])


def test_states_are_short_with_many_mailboxes(server):
    user = server.user()
    created = user.call("Mailbox/set", create={f"m{n}": {"name": str(n)} for n in range(80)})["created"]
    mailboxes = [mailbox["id"] for mailbox in created.values()]
    user.create("Email", mailboxIds=dict.fromkeys(mailboxes, True))
    states = {kind: user.state(kind) for kind in ("Mailbox", "Email", "Thread")}
    queries = {kind: user.call(f"{kind}/query")["queryState"] for kind in ("Mailbox", "Email")}
    new = {"new": {"mailboxIds": {mailboxes[0]: True}, "subject": "Another"}}
    response = user.call("Email/set", ifInState=states["Email"], create=new)
    equal((response["oldState"], response["newState"]), (states["Email"], user.state("Email")))
    equal(user.error("Email/set", ifInState=states["Email"]), "stateMismatch")
    email = response["created"]["new"]
    expected = {"Mailbox": [[], mailboxes[:1]], "Email": [[email["id"]], []], "Thread": [[email["threadId"]], []]}
    user.call("Mailbox/get")
    for kind, state in states.items():
        changes = user.call(f"{kind}/changes", sinceState=state)
        equal([changes["created"], changes["updated"]], expected[kind], kind)
        equal((changes["oldState"], changes["newState"]), (state, user.state(kind)))
        assert max(len(state), len(changes["newState"])) <= 256, changes
        equal(user.error(f"{kind}/changes", sinceState=state[:-4]), "cannotCalculateChanges")
    for kind, state in queries.items():
        changes = user.call(f"{kind}/queryChanges", sinceQueryState=state)
        equal((changes["oldQueryState"], len(changes["added"])), (state, int(kind == "Email")))
        assert len(state) <= 256, state
