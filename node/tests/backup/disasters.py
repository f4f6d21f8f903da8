"""The empty machine that replaces a lost cluster, and a sender who keeps trying."""

import contextlib
import os
import smtplib
from unittest import mock

from harness.messages import SENDER
from installation.fresh_machines import SetupCluster
from testsite import message

# Above the port offset of `setup`.
PORTS = {"smtp": 25, "imap": 143, "https": 443, "admin": 7434}


class NewMachine(SetupCluster):
    """Its node has what `setup` writes, IMAP without TLS, and the console where `WebClient` looks for it."""

    def __init__(self, binary):
        super().__init__(binary)
        self.variables = {
            "EVERPOST_LISTEN__IMAP": f"{self.host(1)}:{self.base + PORTS['imap']}",
            "EVERPOST_LISTEN__ADMIN": f"127.0.0.1:{self.base + PORTS['admin']}",
        }
        self.serve_dns(["mx1.example A 192.0.2.1"])

    def address(self, number, service):
        return self.host(number), self.base + PORTS[service]

    def set_up(self, *arguments, expect=0):
        with mock.patch.dict(os.environ, self.environment()):
            return self.setup(1, *arguments, "--mailbox-groups", 2, "--without", "metrics", expect=expect)


def offer(site, node, address, ident):
    """Tries to deliver a message. Returns the code of the deciding reply, or None if the connection fails."""
    try:
        with contextlib.closing(site.smtp(node)) as client:
            client.sendmail(SENDER, [address], message(ident))
    except smtplib.SMTPRecipientsRefused as error:
        return error.recipients[address][0]
    except smtplib.SMTPResponseException as error:
        return error.smtp_code
    except OSError:
        return None
    return 250


def settings(site):
    return {setting["name"]: setting["value"] for setting in site.json("setting", "list")}
