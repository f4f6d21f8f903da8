"""SCRAM logins with gsasl."""

import imaplib
import subprocess

import timing
from testsite import need

SCRAM, PLUS = "SCRAM-SHA-256", "SCRAM-SHA-256-PLUS"


def set_scram(site, value):
    """The accounts without a verifier."""
    return site.json("setting", "set", "login.scram", value)["without_verifier"]


def is_offered(site, node):
    with imaplib.IMAP4(*site.address(node, "imap"), timeout=timing.limit(30)) as client:
        return f"AUTH={SCRAM}" in client.capabilities


def gsasl(site, node, service, mechanism, user, password, *options):
    """Whether the login succeeds."""
    command = [need("gsasl"), "--connect={}:{}".format(*site.address(node, service)), "--hostname=localhost"]
    # gsasl 2.2 cannot skip the untagged response that follows IMAP's STARTTLS.
    command += ["--imap", "--no-starttls"] if service == "imap" else ["--smtp", "--starttls"]
    command += [f"--x509-ca-file={site.ca}"]
    command += ["--mechanism", mechanism, "--authentication-id", user, "--password", password, *options]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timing.limit(60))
    assert f" {mechanism}\n" in done.stdout, done.stdout + done.stderr
    return done.returncode == 0
