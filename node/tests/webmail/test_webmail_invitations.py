"""Invitations in the webmail: between two accounts, and to and from an outside address through Postfix.

Besides a browser it needs root, postfix and bind9.
"""

import re
from email.message import EmailMessage
from email.policy import SMTP

import pytest
from groupware.invitation_support import (
    LATER,
    START,
    Person,
    calendar_of,
    has,
    imip,
    meeting,
    parameters,
    verdict,
    with_override,
)
from harness.davclient import event
from harness.jmapclient import equal
from harness.messages import parse
from harness.waiting import wait_for
from outside import NameServer, Postfix

from webmail.calendar_support import answers, create_event, delete_event, open_event
from webmail.webmail_support import Page

OLGA, DAY = "olga@postfix.test", "2090-01-02"
RECORDS = [
    "postfix MX 10 mx.postfix",
    "mx.postfix A 127.0.2.1",
    'postfix TXT "v=spf1 ip4:127.0.2.1 -all"',
    '_dmarc.postfix TXT "v=DMARC1; p=none"',
]
STATUS = ".invitation [role=status]"


def to_olga(postfix, subject):
    (mail,) = wait_for(subject, lambda: [it for it in map(parse, postfix.mail("olga")) if it["Subject"] == subject])
    return mail


def from_olga(postfix, person, method, calendar, subject):
    mail = imip(OLGA, method, calendar, To=person, Subject=subject)
    return verdict(person.site, lambda: postfix.submit(OLGA, [person.address], mail))


def log_in(page):
    person = Person(page.server)
    page.log_in(person.user)
    return person


def read(page, subject, shown=".invitation"):
    user = page.user
    (email_id,) = wait_for(subject, lambda: user.call("Email/query", filter={"subject": subject})["ids"])
    found = user.get("Email", email_id, properties=["threadId", "mailboxIds"])
    page.go(f"/?mailbox={next(iter(found['mailboxIds']))}&thread={found['threadId']}&email={email_id}")
    page.shows(shown)


def press(page, key, status):
    page.click(f".invitation [data-key={key}]")
    page.shows(STATUS, status)


PAGE_CLASS = Page
pytestmark = pytest.mark.site(nodes=1, users=1, outside=True)


@pytest.fixture(scope="module", autouse=True)
def postfix(site, stack):
    """Only Postfix's address passes SPF for its domain."""
    stack.enter_context(NameServer(site, RECORDS))
    site.everpost("setting", "clear", "checks.exempt_networks")
    relaying = [("127.0.2.2", {"mynetworks": "127.0.0.0/8", "smtpd_relay_restrictions": "permit_mynetworks, reject"})]
    more = {"submission": "127.0.2.2", "settings": {"smtp_bind_address": "127.0.2.1"}}
    with Postfix(site, "mx.postfix.test", ["postfix.test"], "127.0.2.1", ["olga"], relaying, **more) as postfix:
        yield postfix


def test_between_two_accounts(page):
    ann, bob = log_in(page), Person(page.server)
    bob.save(event("trip", "Trip <b>north</b>", start="20900101T000000Z").replace("PT1H", "P3D"))
    create_event(page, "Review", f"{DAY}T10:00", f"{DAY}T11:00", [bob.address])
    page.log_in(bob.user)
    read(page, "Invitation")
    has(page.texts(".invitation")[0], "Review", "10:00", ann.address, "At the same time: Trip <b>north</b>")
    press(page, "tentative", "maybe")
    press(page, "accepted", "You have accepted")
    equal(page.script("return document.activeElement.ariaPressed"), "true")
    page.audit("invitation")
    for language in "ru", "mn":
        page.look(360, "dark", language)
        page.shows(".invitation [aria-pressed=true]")
        equal(
            page.script(
                "const card = document.querySelector('.invitation'); return card.scrollWidth - card.clientWidth"
            ),
            0,
        )
        page.audit(f"invitation-{language}")
    page.look()
    page.click(".invitation [data-key=open]")
    page.shows(".calendar-event", "Review")

    page.log_in(ann.user)
    read(page, "Accepted")
    page.shows(STATUS, "up to date")
    page.audit("invitation-reply")
    open_event(page, "Review", DAY)
    equal(answers(page)[bob.address], "ACCEPTED")
    delete_event(page)
    page.log_in(bob.user)
    read(page, "Canceled")
    page.shows(STATUS, "up to date")
    read(page, "Invitation")
    page.shows(STATUS, "has changed since")
    page.lacks(".invitation [aria-pressed]")


def test_another_time_is_proposed_declined_and_accepted(page):
    bob, ann = log_in(page), Person(page.server)
    ann.save(meeting("p", ann, [bob]))
    read(page, "Invitation")
    page.click(".invitation [data-key=propose]")
    page.shows("dialog [name=start]")
    page.audit("invitation-propose")
    page.script(
        """const form = document.querySelector("dialog[open] form");
        form.start.value = "2090-01-03T14:00";
        form.start.dispatchEvent(new Event("change"));
        form.comment.value = "After <b>lunch</b>";"""
    )
    page.click("dialog[open] [value=yes]")
    page.shows(STATUS, "maybe")
    ann.sees_answers("p", bob, "TENTATIVE")

    page.log_in(ann.user)
    read(page, "proposed")
    has(page.texts(".invitation")[0], "Proposed change", "Instead of", "After <b>lunch</b>", without=["not certain"])
    page.audit("invitation-counter")
    press(page, "decline_proposal", "You have declined this proposal")
    has(calendar_of(bob.mail("Proposal declined: Planning")), "METHOD:DECLINECOUNTER")
    has(bob.read("p"), START)
    press(page, "accept_proposal", "at the proposed time")
    has(bob.sees("p", "SEQUENCE:1"), "DTSTART:20900103T", "DTEND:20900103T")
    page.log_in(bob.user)
    read(page, "declined")
    page.shows(STATUS, "has changed since")


def test_to_an_outside_address(page, postfix):
    ann = log_in(page)
    create_event(page, "Visit", f"{DAY}T10:00", f"{DAY}T11:00", [OLGA])
    mail = to_olga(postfix, "Invitation: Visit")
    has(mail["DKIM-Signature"], f"d={page.server.domain}")
    has(calendar_of(mail), "METHOD:REQUEST", f"mailto:{ann}", without=["SCHEDULE-", "X-EVERPOST"])
    reply = meeting(
        re.search(r"\nUID:(.*)\r", calendar_of(mail))[1], ann, [("PARTSTAT=ACCEPTED", OLGA)], "COMMENT:Gladly"
    )
    equal(from_olga(postfix, ann, "REPLY", reply, "Accepted"), "applied")
    read(page, "Accepted")
    has(page.texts(".invitation")[0], "Visit", "Gladly", "accepted")
    open_event(page, "Visit", DAY)
    equal(answers(page)[OLGA], "ACCEPTED")
    delete_event(page)
    has(calendar_of(to_olga(postfix, "Canceled: Visit")), "METHOD:CANCEL")


def test_from_an_outside_address(page, postfix):
    site, bob = page.server.site, log_in(page)
    equal(from_olga(postfix, bob, "REQUEST", meeting("o", OLGA, [bob], "LOCATION:Room 4"), "First"), "unknown")
    read(page, "First")
    has(page.texts(".invitation")[0], "Room 4", "not in your calendar", without=["not certain"])
    page.audit("invitation-outside")
    press(page, "accepted", "You have accepted")
    equal(parameters(calendar_of(to_olga(postfix, "Accepted: Planning")), bob), ["ACCEPTED"])

    update = meeting("o", OLGA, [bob], "SEQUENCE:1", start=LATER)
    forged = imip(OLGA, "REQUEST", update, To=bob, Subject="Forged", Authentication_Results="mx; dmarc=pass")
    equal(verdict(site, lambda: bob.user.deliver(forged, OLGA)), "unauthenticated")
    read(page, "Forged", ".invitation[data-state=forged]")
    page.lacks(".invitation button")
    page.audit("invitation-forged")
    has(bob.read("o"), START)

    equal(from_olga(postfix, bob, "REQUEST", update, "Moved"), "applied")
    read(page, "Moved")
    press(page, "declined", "You have declined")
    has(calendar_of(to_olga(postfix, "Declined: Planning")), "SEQUENCE:1", LATER)


def test_the_senders_limit_delays_outside_invitations(page, postfix):
    site, ann = page.server.site, Person(page.server)
    limit = f"submission.recipients_per_5min.{ann}"
    site.everpost("setting", "set", limit, 1)
    ann.save(meeting("one", ann, [OLGA], title="One"))
    to_olga(postfix, "Invitation: One")
    ann.save(meeting("two", ann, [OLGA], title="Two"))
    wait_for("the log entry", lambda: "exceeded its recipient rate limit" in site.log(1))
    equal(parameters(ann.read("two"), OLGA, "SCHEDULE-STATUS"), ["1.0"])
    site.everpost("setting", "clear", limit)
    to_olga(postfix, "Invitation: Two")


def test_the_user_decides_about_unverified_mail(page):
    bob = log_in(page)
    bob.save(meeting("u", OLGA, [bob]))
    cancel = meeting("u", OLGA, [bob], "SEQUENCE:1")
    bob.user.append(imip(OLGA, "CANCEL", cancel, Subject="Spam"), "Junk")
    read(page, "Spam", ".invitation[data-state=junk]")
    page.lacks(".invitation button")
    bob.user.append(imip(OLGA, "CANCEL", cancel, Subject="Imported"))
    read(page, "Imported", ".invitation-unverified")
    has(bob.read("u"), without=["CANCELLED"])
    press(page, "update", "up to date")
    has(bob.read("u"), "STATUS:CANCELLED")


def test_a_plain_file_adds_and_never_replaces(page):
    bob = log_in(page)
    bob.save(event("mine", "Mine"))
    flights = with_override(with_override(event("out", "Flight"), event("back", "Return")), event("mine", "Theirs"))
    for subject, content in ("Tickets", flights), ("Broken", "BEGIN:VCAL"):
        mail = EmailMessage(SMTP)
        mail["From"], mail["Subject"] = OLGA, subject
        mail.set_content("Attached.")
        mail.add_attachment(content.encode(), "application", "octet-stream", filename="trip.ics")
        bob.user.append(bytes(mail))
    read(page, "Tickets")
    page.audit("invitation-file")
    press(page, "add", "This is in your calendar")
    has("".join(bob.objects(bob.calendar).values()), "Flight", "Return", "Mine", without=["Theirs"])
    read(page, "Broken", ".message .notice")
    page.shows(".message .notice", "cannot be read")
