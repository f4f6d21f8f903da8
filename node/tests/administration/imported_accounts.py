"""Checks the logins of imported accounts."""

import imaplib

from testsite import DOMAIN


def login(site, node, user, password):
    client = imaplib.IMAP4(*site.address(node, "imap"), timeout=60)
    client.login(f"{user}@{DOMAIN}", password)
    return client


def logs_in(site, node, user, password):
    try:
        login(site, node, user, password).logout()
    except imaplib.IMAP4.error:
        return False
    return True
