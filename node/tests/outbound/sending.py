"""Accounts that send, and what they leave in the queue."""

import smtplib
import tempfile
from pathlib import Path

from harness.jmapclient import equal, message
from harness.waiting import wait_for
from testsite import PASSWORD


def submit(user, to, raw=None, node=1, sender=None):
    """The reply that refuses a submission, or "250"."""
    with user.server.site.smtp(node, "submission") as client:
        try:
            client.user, client.password = user.address, PASSWORD
            client.auth("PLAIN", client.auth_plain)
            equal(client.sendmail(sender or user.address, to, raw or message(sender=user.address)), {})
        except smtplib.SMTPResponseException as error:
            return f"{error.smtp_code} {error.smtp_error.decode()}"
    return "250"


def activate(user, script):
    new = {"name": "main", "blobId": user.upload(script.encode())}
    response = user.call("SieveScript/set", create={"new": new}, onSuccessActivateScript="#new")
    assert response["created"], response
    return response["created"]["new"]["id"]


def queued(server):
    return server.json("queue", "list", "--limit", 1000)["entries"]


def drain(server):
    wait_for("an idle queue", lambda: all(it["state"] == "held" for it in queued(server)), pause=0.2)


def exported(user, pattern):
    with tempfile.TemporaryDirectory() as target:
        user.server.admin("export", "legal-hold", "--account", user.address, "--to", target)
        return sorted(path.read_text() for path in Path(target, "legal-hold").glob(f"*/{pattern}"))
