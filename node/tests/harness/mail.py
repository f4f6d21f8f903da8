"""Mail clients. Each runs on a host, and connects to an address."""

import contextlib
import email.message
import email.utils
import imaplib
import os
import smtplib
import uuid

import timing

USER, PASSWORD, PARTNER = "ann@example.org", "plum-Tractor-41-violin", "pat@other.example"


def compose(sender=USER, to=PARTNER, attachment_bytes=0):
    """A message with a unique subject. Its attachment is random."""
    message = email.message.EmailMessage()
    message["From"], message["To"], message["Subject"] = sender, to, f"Offer {uuid.uuid4().hex}"
    message["Date"] = email.utils.formatdate()
    message["Message-ID"] = email.utils.make_msgid(domain=sender.split("@")[1])
    message.set_content("Here is the offer that you asked for.\n")
    if attachment_bytes:
        message.add_attachment(os.urandom(attachment_bytes), "application", "octet-stream", filename="offer.dat")
    return message


def submit(host, address, message):
    """Sends as the message's author, and returns the subject."""
    with host.network(), smtplib.SMTP_SSL(address, 465, "pc.example.org", timeout=timing.limit(60)) as client:
        client.login(message["From"], PASSWORD)
        client.send_message(message)
    return message["Subject"]


def deliver(host, address, message, greeting_seconds=3):
    """Makes one attempt on port 25 as the mail server of other.example, and returns the subject."""
    with host.network(), smtplib.SMTP(address, 25, "mx.other.example", greeting_seconds) as client:
        client.sock.settimeout(timing.limit(60))
        client.starttls()
        client.send_message(message)
    return message["Subject"]


@contextlib.contextmanager
def inbox(host, address, user=USER, greeting_seconds=3):
    """An IMAP session with the INBOX selected."""
    with host.network():
        client = imaplib.IMAP4_SSL(address, timeout=greeting_seconds)
    with client:
        client.sock.settimeout(timing.limit(60))
        client.login(user, PASSWORD)
        status, text = client.select()
        if status != "OK":
            raise client.error(f"SELECT: {text}")
        yield client


def find(client, subject):
    """The header of the message with this subject in the selected mailbox, or None."""
    client.noop()
    status, (numbers, *_) = client.search(None, "SUBJECT", f'"{subject}"')
    if status != "OK" or not numbers:
        return None
    status, data = client.fetch(numbers.split()[0], "(BODY.PEEK[HEADER])")
    return data[0][1].decode() if status == "OK" else None
