"""SCRAM-SHA-256 with real clients on different nodes: gsasl, msmtp and mpop."""

import hashlib
import hmac
import imaplib
import tempfile
from base64 import b64decode, b64encode
from pathlib import Path

import pytest
import timing
from harness.messages import message_from
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, need, ok, run_program

from logins.gsasl import PLUS, SCRAM, gsasl, is_offered, set_scram

TLS_1_2 = "--priority=NORMAL:-VERS-TLS1.3"


def set_password(site, verb, user, password):
    site.ask(2, "account", verb, user, "--password", password)


pytestmark = pytest.mark.site(users=2)


def test_verifiers_are_collected_before_scram_is_offered(site):
    site.imap(1, 2).logout()
    assert set_scram(site, "prepare") == [site.user(1), site.user(2)]
    site.wait_equal()
    assert not is_offered(site, 1)
    site.imap(3, 1).logout()
    wait_for("the verifier", lambda: set_scram(site, "prepare") == [site.user(2)], 30, 0.3)
    assert site.user(2) in site.ask(2, "setting", "set", "login.scram", "on")
    for node in 1, 2, 3:
        wait_for("the offer", lambda node=node: is_offered(site, node), 10)
    assert not gsasl(site, 1, "submission", PLUS, site.user(2), PASSWORD)


def test_gsasl_logs_in_with_and_without_channel_binding(site):
    assert gsasl(site, 1, "imap", SCRAM, site.user(1), PASSWORD)
    assert gsasl(site, 2, "submission", PLUS, site.user(1), PASSWORD)
    assert gsasl(site, 3, "submission", SCRAM, site.user(1), PASSWORD, "--no-cb")
    assert gsasl(site, 1, "submission", SCRAM, site.user(1), PASSWORD, "--no-cb", TLS_1_2)
    assert not gsasl(site, 2, "submission", PLUS, site.user(1), "wrong")


def test_a_login_is_bound_to_the_certificate(site):
    header, first = b"p=tls-server-end-point,,", f"n={site.user(1)},r=nonce".encode()

    def respond(challenge):
        if not challenge.startswith(b"r="):
            return b"" if challenge else header + first
        nonce, salt, count = (field[2:] for field in challenge.split(b","))
        binding = header + hashlib.sha256(client.sock.getpeercert(binary_form=True)).digest()
        last = b"c=" + b64encode(binding) + b",r=" + nonce
        salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), b64decode(salt), int(count))
        key = hmac.digest(salted, b"Client Key", "sha256")
        signature = hmac.digest(hashlib.sha256(key).digest(), b",".join([first, challenge, last]), "sha256")
        return last + b",p=" + b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True)))

    with imaplib.IMAP4(*site.address(2, "imap"), timeout=timing.limit(30)) as client:
        context = site.tls_context()
        context.check_hostname = False
        client.starttls(context)
        ok(client.authenticate(PLUS, respond))


def test_msmtp_sends_and_mpop_fetches(site):
    def options(node, service):
        host, port = site.address(node, service)
        login = ["--auth=scram-sha-256", f"--user={site.user(1)}", f"--passwordeval=echo {PASSWORD}"]
        tls = ["--tls=on", f"--tls-trust-file={site.ca}", "--tls-host-override=localhost"]
        return [f"--host={host}", f"--port={port}", *login, *tls]

    mail = message_from(site.user(1), "scram")
    run_program(need("msmtp"), *options(2, "submission"), f"--from={site.user(1)}", site.user(1), input=mail)
    with tempfile.TemporaryDirectory() as directory:
        mbox = Path(directory) / "mbox"
        mbox.touch()

        def fetched():
            run_program(need("mpop"), *options(3, "pop3"), f"--delivery=mbox,{mbox}", f"--uidls-file={directory}/uidls")
            return b"X-E2E-Id: scram" in mbox.read_bytes()

        wait_for("the message", fetched, 30, 0.5)


def test_a_new_password_works_at_once_and_the_old_one_never(site):
    user = f"ann@{DOMAIN}"
    set_password(site, "add", user, "first")
    assert gsasl(site, 3, "submission", PLUS, user, "first")
    # SASLprep turns the Roman numeral into letters.
    set_password(site, "passwd", user, "Grüße \u2168")
    assert gsasl(site, 1, "submission", PLUS, user, "Grüße IX")
    assert not gsasl(site, 1, "submission", PLUS, user, "first")
    site.ask(2, "account", "remove", user, "--yes")
    set_password(site, "add", user, "third")
    assert gsasl(site, 3, "submission", PLUS, user, "third")
    assert not gsasl(site, 3, "submission", PLUS, user, "Grüße IX")


def test_every_name_of_a_renamed_account_logs_in(site):
    old, new = f"before@{DOMAIN}", f"after@{DOMAIN}"
    set_password(site, "add", old, PASSWORD)
    phone = site.ask(1, "app-password", "add", old, "Phone").strip()
    site.ask(1, "account", "rename", old, new)
    site.wait_equal()
    for name in old, new:
        for password in PASSWORD, phone:
            assert gsasl(site, 2, "imap", SCRAM, name, password), name
            assert gsasl(site, 3, "submission", PLUS, name, password), name
    site.ask(1, "alias", "remove", old, "--yes")
    assert gsasl(site, 1, "imap", SCRAM, new, PASSWORD) and not gsasl(site, 1, "imap", SCRAM, old, PASSWORD)


def test_off_deletes_the_verifiers(site):
    site.ask(3, "setting", "set", "login.scram", "off")
    assert not is_offered(site, 3)
    assert site.user(1) in set_scram(site, "prepare")
