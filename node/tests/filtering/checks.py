"""Changes the sender checks, and finds delivered mail."""

import contextlib
import itertools
import smtplib

import timing
from harness.messages import message_from

IDENTS = (f"sender-{number}" for number in itertools.count())


def send(site, source, sender, user=1, node=1, link=None, to=None, header=b""):
    """Sends from an address of loopback. Returns the last reply, and the message's id."""
    ident = next(IDENTS)
    text = header + message_from(sender, ident, 0)
    if link:
        text += f"See {link}\r\n".encode()
    options = {"local_hostname": "mx.sender.test", "timeout": timing.limit(60), "source_address": (source, 0)}
    with contextlib.closing(smtplib.SMTP(*site.address(node, "smtp"), **options)) as client:
        client.ehlo()
        assert client.mail(sender, ["BODY=8BITMIME"])[0] == 250
        code, reply = client.rcpt(to or site.user(user))
        if code == 250:
            code, reply = client.data(text)
    return f"{code} {reply.decode()}", ident


def delivered(mailbox, site, source, sender, user=1, **options):
    reply, ident = send(site, source, sender, user, **options)
    assert reply.startswith("250"), reply
    return site.find_message(1, user, ident, mailbox)


def change(site, *arguments):
    site.everpost(*arguments)
    site.wait_equal()
