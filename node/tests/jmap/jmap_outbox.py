"""What the tests of sending by JMAP share: a mail server for another domain, and calls that submit and cancel."""

import functools
import uuid
from email import message_from_bytes

from harness.jmapclient import message
from harness.mocks import SmtpHandler, TcpServer
from harness.waiting import wait_for
from testsite import fetch_all, ok

REMOTE = "remote.example.net"


class Remote(TcpServer):
    def __init__(self):
        super().__init__(SmtpHandler, taken=[])

    def address(self):
        return f"{uuid.uuid4().hex[:12]}@{REMOTE}"

    def received(self, address):
        """The commands and the data of each transaction for an address."""
        return [it for it in self.taken if f"RCPT TO:<{address}>" in it[0]]

    def wait(self, address):
        (only,) = wait_for(f"mail for {address}", lambda: self.received(address))
        return only


@functools.cache
def remote(server):
    started = Remote()
    server.admin("route", "set", REMOTE, f"smtp://127.0.0.1:{started.port}")
    return started


def identity(user):
    return user.call("Identity/get")["list"][0]["id"]


def draft(user, to, **fields):
    return user.append(message(**{"sender": user.address, "to": to, **fields}), "Drafts", "\\Draft")


def envelope(sender, *recipients, **parameters):
    rcpt_to = [it if isinstance(it, dict) else {"email": it, "parameters": None} for it in recipients]
    return {"mailFrom": {"email": sender, "parameters": parameters or None}, "rcptTo": rcpt_to}


def creation(user, *recipients, subject="hello", **parameters):
    """An EmailSubmission of a new draft."""
    email = draft(user, user.address, subject=subject)
    return {
        "identityId": identity(user),
        "emailId": email,
        "envelope": envelope(user.address, *recipients, **parameters),
    }


def send(user, *recipients, **parameters):
    return user.create("EmailSubmission", **creation(user, *recipients, **parameters))


def refusal(user, kind, **properties):
    """The SetError of a creation."""
    response = user.call(f"{kind}/set", create={"new": properties})
    assert response["notCreated"], response
    return response["notCreated"]["new"]


def update(user, kind, ident, **patch):
    """The type of the SetError of an update, or None."""
    response = user.call(f"{kind}/set", update={ident: patch})
    return None if ident in (response["updated"] or {}) else response["notUpdated"][ident]["type"]


def cancel(user, submission):
    return update(user, "EmailSubmission", submission, undoStatus="canceled")


def settled(user, submission):
    """Waits until a submission has left the queue; its status by recipient."""

    def status():
        found = user.get("EmailSubmission", submission)["deliveryStatus"]
        return all(it["delivered"] != "queued" for it in found.values()) and found

    return wait_for("the end of the delivery", status)


def inbox(user, mailbox="INBOX"):
    """The octets of each message, as IMAP has them."""
    ok(user.imap().select(mailbox))
    return [data for _, data in fetch_all(user.imap())]


def subjects(user):
    """From a new connection, since the node may have restarted."""
    return sorted(message_from_bytes(data)["Subject"] for data in inbox(user.on(user.node)))


def received(user, mailbox="INBOX"):
    """Waits for the only message of a mailbox."""
    (only,) = wait_for(f"mail for {user.address}", lambda: inbox(user, mailbox))
    return only
