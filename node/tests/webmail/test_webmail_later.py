"""Snooze, scheduled send and teams in the webmail, in a browser.

Needs a browser and `npm install --prefix target/clients axe-core`.
"""

import datetime
import email.utils
import time
import zoneinfo

import pytest
import timing
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import ESCAPE
from jmap.jmap_later import after_setup, keywords, places, schedule, snooze, team_of, utc

from webmail.composing import files_of, mail_in
from webmail.listing import Mail, add, folder, row, subjects

ZONE = "Asia/Kathmandu"
SEEN = r"\Seen"
LIST = "talk@lists.test"


class Later(Mail):
    def prepare(self):
        self.prefer(undoSeconds=0, timeZone=ZONE)

    def preset(self, name):
        self.click(f".time-picker [data-preset={name}]")

    def enter_time(self, when):
        self.shows(".time-picker")
        source = "['day', 'time'].forEach((name, at) => document.querySelector(`.time-picker [name=${name}]`)"
        self.script(f"{source}.value = arguments[at])", f"{when:%Y-%m-%d}", f"{when:%H:%M}")
        self.click(".time-picker .primary")

    def open_only(self, role):
        """Opens the only message of a folder, and returns its id."""
        mailbox = self.user.mailbox(role)
        [only] = self.user.call("Email/query", filter={"inMailbox": mailbox})["ids"]
        self.click(folder(mailbox))
        self.click(row(only))
        return only

    def sends_as(self, address):
        source = "return document.querySelector('.composer [name=from]').selectedOptions[0].text"
        self.wait("the sender", lambda: self.script(source).split("<")[-1].rstrip(">"), address)


def in_days(days, hour, minute=0):
    day = datetime.datetime.now(zoneinfo.ZoneInfo(ZONE)) + datetime.timedelta(days=days)
    return day.replace(hour=hour, minute=minute, second=0, microsecond=0)


def until_of(user, email_id):
    return (user.get("Email", email_id, properties=["snoozed"])["snoozed"] or {}).get("until")


def pending(user):
    found = user.call("EmailSubmission/get")["list"]
    return [it["sendAt"] for it in found if it["undoStatus"] == "pending"]


def date_of(mail):
    return email.utils.parsedate_to_datetime(mail["Date"])


PAGE_CLASS = Later
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_a_conversation_is_snoozed_changed_and_returned(page, user):
    first = add(user, "Roof", flags=SEEN, headers={"Message-ID": "<roof@example.net>"})
    last = add(user, "Re: Roof", flags=SEEN, headers={"References": "<roof@example.net>"})
    add(user, "Newer", flags=SEEN)
    page.go()
    page.click(row(last))
    page.shows(".conversation h2", "Roof")
    page.keys("b")
    page.shows(".time-picker", "Asia/Kat")
    page.keys(ESCAPE)
    page.lacks(".time-picker")
    page.keys("b")
    page.enter_time(in_days(-1, 8))
    page.shows(".time-error", "in the future")
    page.audit("snooze-picker")
    page.preset("tomorrow")
    page.lists("Newer")
    page.wait("the time", lambda: [until_of(user, it) for it in (first, last)], [utc(in_days(1, 8).timestamp())] * 2)
    page.undo("Snoozed until")
    page.wait("the undo", lambda: [places(user, it) for it in (first, last)], [["Inbox"]] * 2)
    page.click(row(last))
    page.shows(".conversation h2", "Roof")
    page.keys("b")
    page.preset("tomorrow")
    page.wait("the move", lambda: places(user, last), ["Snoozed"])
    page.click(folder(user.mailbox("snoozed")))
    page.click(row(first))
    page.shows(".notice.later", "Snoozed until")
    page.audit("snoozed")
    page.click("[data-later=change_time]")
    page.enter_time(distant := in_days(400, 9, 30))
    page.wait("the time", lambda: [until_of(user, it) for it in (first, last)], [utc(distant.timestamp())] * 2)
    page.shows(".notice.later", str(distant.year))
    page.click(folder(user.mailbox("inbox")))
    page.lists("Newer")
    when = after_setup(1)
    for email_id in first, last:
        details = user.get("Email", email_id, properties=["snoozed"])["snoozed"]
        snooze(user, email_id, when, setKeywords=details["setKeywords"], moveToMailboxId=details["moveToMailboxId"])
    page.lists("Re: Roof", "Newer")
    page.shows(f"{row(last)}.unread")
    equal([keywords(user, it) for it in (first, last)], [["$seen"], ["$new"]])
    page.audit("returned")
    page.click(row(last))
    page.wait("the keywords", lambda: keywords(user, last), ["$seen"])


def test_unsnoozing_on_a_phone_returns_mail_to_its_folder(page, user):
    work = user.create("Mailbox", name="Work")
    email_id = add(user, "Plan", "Work", SEEN)
    page.go(f"/?mailbox={work}")
    page.click(row(email_id))
    page.shows(".conversation h2", "Plan")
    page.look(390, "dark")
    page.shows(".conversation h2", "Plan")
    page.keys("b")
    page.shows(".time-picker")
    page.audit("snooze-phone")
    page.preset("tomorrow")
    page.wait("the move", lambda: places(user, email_id), ["Snoozed"])
    page.go(f"/?mailbox={user.mailbox('snoozed')}")
    page.click(row(email_id))
    page.shows(".notice.later")
    page.audit("snoozed-phone")
    page.click("[data-later=unsnooze]")
    page.wait("the move", lambda: places(user, email_id), ["Work"])
    equal(until_of(user, email_id), None)


def test_mail_is_scheduled_rescheduled_and_sent(page, user):
    other, content = page.server.user(), bytes(range(256)) * 40
    page.begin(other.address, "Grüße", "Later.")
    page.attach("plan.bin", content)
    page.lacks(".composer progress")
    page.tool("schedule")
    page.shows(".time-picker")
    page.audit("send-picker")
    page.preset("tomorrow_afternoon")
    page.shows(".toast", "Will be sent")
    equal(pending(user), [utc(in_days(1, 13).timestamp())])
    equal([date_of(it) for it in mail_in(user, "Scheduled")], [in_days(1, 13)])
    page.open_only("scheduled")
    page.shows(".notice.later", "Will be sent")
    page.audit("scheduled")
    page.click("[data-later=change_time]")
    page.enter_time(distant := in_days(366, 9, 30))
    page.shows(".toast", str(distant.year))
    equal(pending(user), [utc(distant.timestamp())])
    equal([date_of(it).isoformat() for it in mail_in(user, "Scheduled")], [distant.isoformat()])
    page.open_only("scheduled")
    page.click("[data-later=send_now]")
    [mail] = wait_for("the message", lambda: mail_in(other))
    assert abs(date_of(mail).timestamp() - time.time()) < timing.limit(60), mail["Date"]
    equal((mail["Subject"], files_of(mail), pending(user)), ("Grüße", {"plan.bin": content}, []))
    folders = "Drafts", "Scheduled", "Sent"
    page.wait("the folders", lambda: [subjects(user, it) for it in folders], [[], [], ["Grüße"]])


def test_cancelling_or_deleting_stops_scheduled_mail(page, user):
    other = page.server.user()
    original = add(user, "Question", flags=SEEN, sender=other.address)
    page.respond(user, original, "reply")
    page.write("Answer.")
    page.tool("schedule")
    page.preset("tomorrow_morning")
    page.shows(".toast", "Will be sent")
    equal(keywords(user, original), ["$answered", "$seen"])
    page.open_only("scheduled")
    page.click("[data-later=cancel]")
    page.shows(".composer.ready")
    page.edits("Answer.")
    [draft] = mail_in(user, "Drafts")
    assert abs(date_of(draft).timestamp() - time.time()) < timing.limit(60), draft["Date"]
    equal((pending(user), subjects(user, "Scheduled"), keywords(user, original)), ([], [], ["$seen"]))
    page.tool("schedule")
    page.preset("tomorrow_morning")
    page.lacks(".composer")
    page.shows(".toast", "Will be sent")
    page.open_only("scheduled")
    page.shows(".notice.later")
    page.keys("#")
    page.wait("the deletion", lambda: subjects(user, "Trash"), ["Re: Question"])
    equal((pending(user), subjects(user, "Drafts"), subjects(user)), ([], [], ["Question"]))
    page.shows(".toast:not(:has(.undo))", "Sending cancelled")
    schedule(user, after_setup(3), other.address, subject="On time")
    page.lists("On time")
    page.lists()
    equal(wait_for("the message", lambda: subjects(other)), ["On time"])
    received = add(user, "Filed", "Scheduled", SEEN, sender=other.address)
    page.respond(user, received, "reply")
    page.sends_as(user.address)
    page.send()
    page.wait("the answer", lambda: subjects(other), ["On time", "Re: Filed"])


def test_the_team_sees_what_was_sent_in_its_name(page, user):
    """WEBMAIL-15."""
    team, customer = team_of(user), page.server.user()
    question = add(team, "Order", sender=customer.address, to=team.address)
    page.go(f"/?account={team.account_id}&mailbox={team.mailbox('inbox')}")
    page.lists("Order")
    page.prefer(undoSeconds=timing.limit(30))
    page.reload()
    page.respond(team, question, "reply")
    page.sends_as(team.address)
    page.write("Not yet.")
    page.send()
    page.click(".toast .undo")
    page.shows(".composer.ready")
    equal(keywords(team, question), [])
    page.tool("close")
    page.lacks(".composer")
    page.prefer(undoSeconds=0)
    page.reload()
    [draft] = user.call("Email/query", filter={"inMailbox": user.mailbox("drafts")})["ids"]
    page.respond(user, draft, "draft")
    page.send()
    page.respond(team, question, "forward")
    page.keys(customer.address + ",")
    page.send()
    page.begin(customer.address, "Offer", "New.")
    page.sends_as(team.address)
    page.send()
    sent = ["Fwd: Order", "Offer", "Re: Order"]
    page.wait("the team's Sent", lambda: [subjects(team, "Sent"), subjects(user, "Sent")], [sent, sent])
    equal(keywords(team, question), ["$answered", "$forwarded"])


def test_missing_rights_do_not_stop_an_answer(page, user):
    customer = page.server.user()
    read_only, nameless = team_of(user, "read"), team_of(user, send_as=False)
    page.go()
    for team, sender in (read_only, read_only), (nameless, user):
        page.shows(folder(team.mailbox("inbox")))
        page.respond(team, add(team, "Order", sender=customer.address, to=team.address), "reply")
        page.sends_as(sender.address)
        page.send()
    page.wait("the answers", lambda: subjects(customer), ["Re: Order"] * 2)
    equal([len(subjects(it, "Sent")) for it in (user, read_only, nameless)], [2, 0, 0])


def test_the_identity_that_received_a_message_answers_it(page, user):
    """WEBMAIL-16."""
    server, author = page.server, page.server.user()
    alias, plus, stray = f"club-{user.address}", user.address.replace("@", "+shop@"), "anything@caught.test"
    server.admin("alias", "set", alias, user.address)
    server.admin("domain", "add", "caught.test")
    server.admin("domain", "set", "caught.test", "--catch-all", user.address)
    server.admin("domain", "add", "twin.test", "--alias-of", server.domain)
    twin, colleague = user.address.replace(server.domain, "twin.test"), "colleague@caught.test"
    server.admin("account", "add", colleague, "--shared")
    server.admin("account", "forward", colleague, "--to", user.address)
    senders = {alias: alias, plus: plus, stray: stray, twin: twin, colleague: user.address}
    for count, address in enumerate(senders, 1):
        raw = message(f"Topic{count}", to=LIST, headers={"Delivered-To": LIST, "Reply-To": author.address})
        server.site.send("list@example.net", [address, author.address], raw)
        [received] = wait_for(
            "mail", lambda it=f"Topic{count}": user.call("Email/query", filter={"subject": it})["ids"]
        )
        page.respond(user, received, "reply")
        page.sends_as(senders[address])
        page.send()
        page.wait("the answer", lambda: len(subjects(author)), 2 * count)
    answers = [it["From"].addresses[0].addr_spec for it in mail_in(author) if it["Subject"].startswith("Re:")]
    equal(answers, list(senders.values()))


def test_only_a_personal_alias_gets_the_name_of_the_user(page, user):
    author, own, team = page.server.user(), f"own-{user.address}", f"team-{user.address}"
    page.server.admin("alias", "set", own, user.address)
    page.server.admin("alias", "set", team, user.address, page.server.user().address)
    page.server.admin("account", "set", user.address, "--name", "Front Desk")
    for count, address in enumerate((own, team), 1):
        page.respond(user, user.append(message(f"Topic{count}", sender=author.address, to=address)), "reply")
        page.send()
        page.wait("the answer", lambda: len(subjects(author)), count)
    equal([str(it["From"]) for it in mail_in(author)], [f"Front Desk <{own}>", team])
