"""What the tests of snoozed and scheduled mail, and of teams, share."""

import time

import timing
from harness.jmapclient import equal

from jmap.jmap_outbox import draft, envelope, identity

UNREAD = {"$seen": False, "$new": True}


def utc(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def soon(seconds):
    """A full second that is at least this far ahead."""
    return int(time.time()) + seconds + 1


def after_setup(seconds):
    """A full second that leaves time for steps that take at most so long on a quiet machine."""
    return soon(timing.limit(seconds))


def folder(user, role):
    """The mailbox with a role, which is made on first use."""
    user.call("Mailbox/set", create={"new": {"name": role.title(), "role": role}})
    return user.mailbox(role)


def snooze(user, email, when, **details):
    patch = {"mailboxIds": {folder(user, "snoozed"): True}}
    patch["snoozed"] = {"until": utc(when), "setKeywords": UNREAD, **details}
    equal(user.call("Email/set", update={email: patch})["notUpdated"], None)


def schedule(user, when, *recipients, subject="scheduled"):
    """Submits a new draft and files it in Scheduled. Returns the ids of the Email and the submission."""
    email, scheduled = draft(user, recipients[0], subject=subject), folder(user, "scheduled")
    held = envelope(user.address, *recipients, HOLDUNTIL=utc(when))
    response = user.call(
        "EmailSubmission/set",
        create={"new": {"identityId": identity(user), "emailId": email, "envelope": held}},
        onSuccessUpdateEmail={"#new": {"mailboxIds": {scheduled: True}}},
    )
    equal(response["notCreated"], None)
    return email, response["created"]["new"]["id"]


def places(user, email):
    """The names of an Email's mailboxes."""
    names = {it["id"]: it["name"] for it in user.call("Mailbox/get", properties=["name"])["list"]}
    return sorted(names[it] for it in user.get("Email", email, properties=["mailboxIds"])["mailboxIds"])


def keywords(user, email):
    return sorted(user.keywords(email))


def team_of(member, access="write", send_as=True):
    """A new account that is shared with the member."""
    team = member.server.user()
    member.server.admin("share", "add", team.address, member.address, "--access", access)
    if send_as:
        member.server.admin("account", "send-as", member.address, "--grant", team.address)
    return team
