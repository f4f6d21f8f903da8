"""Spam and executables, and where they end up."""

import base64
import smtplib

from harness.messages import GTUBE
from testsite import message, ok


def spam(ident):
    return message(ident, 500) + GTUBE


def executable(ident):
    return (
        f"From: sender@outside.test\r\nSubject: setup\r\nX-E2E-Id: {ident}\r\nMIME-Version: 1.0\r\n"
        'Content-Type: application/octet-stream\r\nContent-Disposition: attachment; filename="setup.exe"\r\n'
        f"Content-Transfer-Encoding: base64\r\n\r\n{base64.b64encode(b'not a program').decode()}\r\n"
    ).encode()


def places(site, user, ident, node=1):
    found = []
    with site.imap(node, user) as client:
        for name in ("INBOX", "Junk"):
            ok(client.select(name))
            found += [name] * len(ok(client.search(None, "HEADER", "X-E2E-Id", f'"{ident}"'))[0].split())
    return found


def assert_refused(text, send, *arguments, **options):
    try:
        send(*arguments, **options)
    except smtplib.SMTPResponseException as error:
        assert error.smtp_code == 550 and text.encode() in error.smtp_error, error
    else:
        raise AssertionError(f"accepted; expected {text}")
