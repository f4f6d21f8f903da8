"""Snoozed mail, and where the server files mail when it is sent."""

import time

from harness.jmapclient import CORE, equal, message
from harness.waiting import wait_for
from testsite import ok

from jmap.jmap_later import UNREAD, after_setup, folder, keywords, places, schedule, snooze, soon, team_of, utc
from jmap.jmap_outbox import cancel, draft, envelope, identity, inbox, settled, subjects, update

DAY = 86400


def listed(user, mailbox, ascending=False, also=None, **arguments):
    condition = {"inMailbox": user.mailbox(mailbox), **(also or {})}
    sort = [{"property": "snoozedUntil", "isAscending": ascending}]
    return user.call("Email/query", filter=condition, sort=sort, **arguments)["ids"]


def aged(user, days, mailbox="INBOX", **fields):
    raw = message(**{"subject": f"{days} days old", **fields})
    return user.append(raw, mailbox, "\\Seen", time.time() - days * DAY)


def returns(user, email, *names):
    wait_for("the return", lambda: places(user, email) == list(names))


def snoozed(user, email):
    return user.get("Email", email, properties=["snoozed"])["snoozed"]


def test_snoozed_mail_returns_unread_and_on_top(server):
    user = server.user()
    first = aged(user, 9, subject="Roof", headers={"Message-ID": "<roof@example.net>"})
    old, reply = aged(user, 8), aged(user, 7, subject="Re: Roof", headers={"References": "<roof@example.net>"})
    recent, state = [aged(user, days) for days in (1, 2, 3)], user.state("Email")
    snooze(user, first, when := after_setup(2))
    equal(snoozed(user, first), {"until": utc(when), "moveToMailboxId": None, "setKeywords": UNREAD})
    assert b"\\Snoozed" in b" ".join(ok(user.imap().list()))
    returns(user, first, "Inbox")
    assert when <= time.time() and snoozed(user, first)["until"] >= utc(when)
    equal((keywords(user, first), snoozed(user, old)), (["$new"], None))
    equal(user.call("Email/changes", sinceState=state)["updated"], [first])
    order = [first, *recent, reply, old]
    equal(listed(user, "inbox"), order)
    equal([listed(user, "inbox", position=at, limit=2) for at in (0, 2, 4)], [order[:2], order[2:4], order[4:]])
    equal(listed(user, "inbox", ascending=True), order[::-1])
    equal(listed(user, "inbox", also={"minSize": 1}), order)
    equal(listed(user, "inbox", collapseThreads=True, limit=5), [first, *recent, old])
    equal(listed(user, "inbox", limit=1), [first])
    time.sleep(1)
    new = aged(user, 0)
    equal(listed(user, "inbox", limit=2), [new, first])


def test_mail_that_left_snoozed_does_not_return(server):
    user = server.user()
    moved, marked, destroyed, postponed, untimed, control = emails = [aged(user, days) for days in range(1, 7)]
    for email in emails:
        snooze(user, email, after_setup(4))
    ok(user.imap().select("Snoozed"))
    ok(user.imap().store("2", "+FLAGS", "\\Deleted"))
    equal(update(user, "Email", moved, mailboxIds={user.mailbox("archive"): True}), None)
    user.call("Email/set", destroy=[destroyed])
    state = user.state("Email")
    equal(update(user, "Email", postponed, snoozed={"until": utc(soon(DAY))}), None)
    equal(user.call("Email/changes", sinceState=state)["updated"], [postponed])
    equal(update(user, "Email", untimed, snoozed=None), None)
    returns(user, control, "Inbox")
    time.sleep(1)
    equal((listed(user, "inbox"), listed(user, "snoozed", ascending=True)), ([control], [untimed, postponed]))
    equal((places(user, moved), keywords(user, moved)), (["Archive"], ["$seen"]))
    equal(user.call("Email/get", ids=[marked])["list"], [])


def test_snoozed_mail_returns_to_its_folder_or_the_inbox(server):
    user = server.user()
    kept, gone = (user.create("Mailbox", name=name) for name in ("Kept", "Gone"))
    home, homeless, twice = aged(user, 1, "Kept"), aged(user, 2, "Gone"), aged(user, 3)
    snooze(user, home, when := after_setup(2), moveToMailboxId=kept)
    snooze(user, homeless, when, moveToMailboxId=gone)
    user.call("Mailbox/set", destroy=[gone])
    patch = {f"mailboxIds/{user.mailbox('snoozed')}": True, "snoozed": {"until": utc(when), "setKeywords": UNREAD}}
    equal(update(user, "Email", twice, **patch), None)
    for email, name in (home, "Kept"), (homeless, "Inbox"), (twice, "Inbox"):
        returns(user, email, name)
        equal(keywords(user, email), ["$new"])
    equal(subjects(user), ["2 days old", "3 days old"])


def test_snoozed_mail_returns_to_an_inbox_that_has_no_room_for_its_keyword(server):
    user = server.user()
    for first in range(0, 256, 16):
        user.append(message(), flags=" ".join(f"k{number}" for number in range(first, first + 16)))
    email = aged(user, 1)
    snooze(user, email, soon(1), setKeywords={"$seen": False, "returned": True})
    returns(user, email, "Inbox")
    equal(keywords(user, email), [])


def test_a_time_in_the_past_returns_many_at_once(server):
    user = server.user()
    blob, mailboxes = user.upload(message()), {user.mailbox("inbox"): True}
    new = {str(number): {"blobId": blob, "mailboxIds": mailboxes} for number in range(120)}
    ids = [it["id"] for it in user.call("Email/import", emails=new)["created"].values()]
    patch = {"mailboxIds": {folder(user, "snoozed"): True}, "snoozed": {"until": utc(0)}}
    equal(user.call("Email/set", update=dict.fromkeys(ids, patch))["notUpdated"], None)
    wait_for("the return", lambda: sorted(listed(user, "inbox")) == sorted(ids), 15)


def test_a_bad_snooze_changes_nothing(server):
    user = server.user()
    email, waiting, later = aged(user, 1), folder(user, "snoozed"), utc(soon(DAY))
    equal(update(user, "Email", email, snoozed={"until": later}), "invalidProperties")
    for bad in [
        "tomorrow",
        {},
        {"until": "2031-02-30T00:00:00Z"},
        {"until": later, "moveToMailboxId": waiting},
        {"until": later, "moveToMailboxId": "nowhere"},
        {"until": later, "setKeywords": {"a b": True}},
        {"until": later, "setKeywords": {f"k{number}": True for number in range(17)}},
    ]:
        equal(update(user, "Email", email, mailboxIds={waiting: True}, snoozed=bad), "invalidProperties", bad)
    equal(places(user, email), ["Inbox"])
    plain = user.calls(("Email/get", {"properties": ["snoozed"]}), using=[CORE, "urn:ietf:params:jmap:mail"])
    equal(plain[0][1]["type"], "invalidArguments")
    team = team_of(user)
    theirs, patch = aged(team, 1), {"mailboxIds": {folder(team, "snoozed"): True}, "snoozed": {"until": later}}
    refused = user.call("Email/set", accountId=team.account_id, update={theirs: patch})["notUpdated"]
    equal((refused[theirs]["type"], places(team, theirs)), ("forbidden", ["Inbox"]))


def test_scheduled_mail_moves_to_sent_when_it_goes(server):
    user, other = server.user(), server.user()
    distant, _ = schedule(user, soon(400 * DAY), other.address, subject="distant")
    canceled, submission = schedule(user, after_setup(3), other.address, subject="canceled")
    equal(cancel(user, submission), None)
    email, submission = schedule(user, when := after_setup(3), other.address)
    equal(places(user, email), ["Scheduled"])
    wait_for("the move", lambda: places(user, email) == ["Sent"])
    assert time.time() >= when
    settled(user, submission)
    equal((keywords(user, email), subjects(other)), ([], ["scheduled"]))
    equal([places(user, it) for it in (distant, canceled)], [["Scheduled"]] * 2)


def test_mail_by_smtp_from_a_shared_address_lands_in_its_sent_once(server):
    user, other = server.user(), server.user()
    team = team_of(user)
    for subject in "stored by the client", "not stored":
        raw = message(subject, sender=team.address, to=other.address)
        with server.site.submission(1, user.address) as smtp:
            smtp.sendmail(team.address, [other.address], raw)
        if subject != "not stored":
            team.append(raw, mailbox="Sent")
    wait_for("the copy", lambda: any(b"not stored" in raw for raw in inbox(team, "Sent")))
    equal(len(inbox(team, "Sent")), 2)


def test_mail_from_a_shared_address_lands_in_its_sent(server):
    user, other = server.user(), server.user()
    team, read_only, alias = team_of(user), team_of(user, "read"), f"help-{user.address}"
    server.admin("alias", "set", alias, team.address)
    server.admin("account", "send-as", user.address, "--grant", alias)

    def send(sender, subject, **parameters):
        email = draft(user, other.address, sender=sender, subject=subject)
        new = {"identityId": identity(user), "emailId": email}
        new["envelope"] = envelope(sender, other.address, **parameters)
        response = user.call("EmailSubmission/set", create={"new": new}, onSuccessDestroyEmail=["#new"])
        return response["created"]["new"]["id"]

    equal(cancel(user, send(team.address, "undone", HOLDFOR="600")), None)
    send(team.address, "waiting", HOLDFOR="600")
    for sender, subject in (user.address, "own"), (read_only.address, "no right"), (team.address, "team"):
        settled(user, send(sender, subject))
    settled(user, send(alias, "alias", HOLDFOR="1"))
    wait_for("the copies", lambda: len(listed(team, "sent")) >= 2)
    copies = team.call("Email/get", ids=listed(team, "sent"), properties=["subject", "keywords"])["list"]
    equal(sorted((it["subject"], *it["keywords"]) for it in copies), [("alias", "$seen"), ("team", "$seen")])
    equal((inbox(read_only, "Sent"), subjects(other)), ([], ["alias", "no right", "own", "team"]))
