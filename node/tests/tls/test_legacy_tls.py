"""Clients that need an RSA certificate, and senders with no TLS parameters in common with us: openssl and Postfix."""

import re
import signal
import smtplib
import ssl
import subprocess

import pytest
import timing
from harness.cluster import Cluster
from harness.waiting import wait_for
from outside import NameServer, Postfix
from testsite import DOMAIN, message, run_program

from tls.support import CBC_ONLY, CBC_SUITE, RSA_ONLY, RSA_SUITE, served

NEED_RSA = (
    RSA_ONLY,
    f"{RSA_ONLY}:ECDHE-ECDSA-AES128-SHA",
    "-tls1_2 -sigalgs RSA+SHA256",
    "-tls1_2 -groups P-384",
    "-tls1_3 -sigalgs rsa_pss_rsae_sha256",
    # The first group causes a HelloRetryRequest.
    "-tls1_3 -sigalgs rsa_pss_rsae_sha256 -groups X448:X25519",
)
# Whatever these prefer, they may have pinned the ECDSA certificate.
ACCEPT_ECDSA = (
    "",
    f"{RSA_ONLY}:ECDHE-ECDSA-AES128-GCM-SHA256",
    f"-cipher {RSA_SUITE}",
    "-sigalgs rsa_pss_rsae_sha256:ECDSA+SHA256 -groups X448:X25519",
)
POSTFIX = "127.0.6.70"


def stored(path):
    return ssl.PEM_cert_to_DER_cert(path.read_text())


def restart(site):
    site.end(1, signal.SIGTERM)
    site.start(1)
    site.wait_serving(1)


pytestmark = pytest.mark.site(kind=Cluster)


@pytest.fixture(scope="module", autouse=True)
def first_node(site):
    site.servers.enter_context(NameServer(site, ["outside A 127.0.0.1"]))
    site.add_node()
    site.add_domain([1])


def test_each_client_gets_a_generated_certificate_that_it_can_use(site):
    data = site.dir / "node-1"
    first = stored(data / "mail.pem")
    assert served(site, "") == first and not (data / "mail-rsa.key").exists()
    rsa = served(site, RSA_ONLY)
    assert rsa and rsa == stored(data / "mail-rsa.pem")
    assert (data / "mail-rsa.key").stat().st_mode & 0o077 == 0
    restart(site)
    for service in ("smtp", "imap"):
        for options in NEED_RSA + ACCEPT_ECDSA:
            assert served(site, options, service) == (rsa if options in NEED_RSA else first), (service, options)
    (data / "mail-rsa.key").write_text("corrupt")
    restart(site)
    assert served(site, RSA_ONLY) == stored(data / "mail-rsa.pem") != rsa


def is_offered(site, name, service="smtp", source="127.0.0.1", sends=True):
    with smtplib.SMTP(*site.address(1, service), name, 30, (source, 0)) as client:
        client.ehlo()
        if sends:
            client.mail("sender@outside.test")
        return client.has_extn("starttls")


def fail(site, name, options=CBC_ONLY, service="smtp"):
    """Returns the log line."""
    offset = site.log_size(1)
    assert not served(site, options, service, name)
    return wait_for("the log line", lambda: re.search(f"TLS failed.*{name}.*", site.log_since(1, offset)), 10)[0]


def test_starttls_is_hidden_only_from_a_sender_that_cannot_use_it(site):
    for name, options, cause in (
        ("cbc.test", CBC_ONLY, "cipher suite"),
        ("static.test", "-tls1_2 -cipher AES128-GCM-SHA256", "key exchange"),
        ("ancient.test", "-tls1 -cipher DEFAULT:@SECLEVEL=0", "protocol version"),
    ):
        line = fail(site, name, options)
        assert f"no shared {cause}" in line and "client=127.0.0.1" in line, line
        assert not is_offered(site, name) and not is_offered(site, name.upper())
    assert is_offered(site, "neighbour.test") and is_offered(site, "cbc.test", source="127.0.0.2")
    fail(site, "cbc.test", service="submission")
    assert is_offered(site, "cbc.test", "submission")
    fail(site, "distrust.test", "-verify_return_error")
    assert is_offered(site, "distrust.test")
    # s_client sends STARTTLS even if it is not offered.
    assert served(site, "", name="cbc.test")
    fail(site, "cbc.test")
    assert is_offered(site, "cbc.test")
    # This sender now insists on TLS.
    assert not is_offered(site, "static.test", sends=False)
    wait_for("STARTTLS", lambda: is_offered(site, "static.test"), 10)


def postfix_delivers(site, level, suite, protocol):
    settings = {
        "smtp_tls_security_level": level,
        "smtp_tls_protocols": "<=TLSv1.2",
        "smtp_tls_mandatory_protocols": "<=TLSv1.2",
        "tls_medium_cipherlist": suite,
        # Postfix falls back to clear text by itself only for mail that is older than this.
        "minimal_backoff_time": "1h",
        "maximal_backoff_time": "1h",
        "relay_domains": DOMAIN,
    }
    host = f"{level}.test"
    with Postfix(site, host, [host], POSTFIX, ["ann"], submission=POSTFIX, settings=settings) as postfix:
        postfix.submit("sender@outside.test", [site.user(1)], message(level))
        wait_for("an attempt", lambda: "status=" in postfix.log(), 30)
        if suite == CBC_SUITE:
            assert "Cannot start TLS" in postfix.log(), postfix.log()
            postfix.run("flush")
            wait_for("a retry", lambda: postfix.log().count("status=") > 1, 30)
        assert "status=sent" in postfix.log(), postfix.log()
    assert re.search(rb"with (ESMTPS?)", site.find_message(1, 1, level))[1] == protocol


def test_postfix_with_rsa_only(site):
    postfix_delivers(site, "encrypt", RSA_SUITE, b"ESMTPS")


def test_postfix_with_cbc_only(site):
    postfix_delivers(site, "may", CBC_SUITE, b"ESMTP")


def test_certificate_files_are_checked_served_and_reloaded(site):
    def make(name, kind):
        chain, key = site.dir / f"{name}.pem", site.dir / f"{name}.key"
        request = f"req -x509 -nodes -subj /CN=mx1 -days 90 -newkey {kind}".split()
        run_program("openssl", *request, "-keyout", key, "-out", chain)
        return chain, key

    def check(**paths):
        paths.update(certificate=ecdsa[0], key=ecdsa[1])
        site.config(1).write_text(f"{base}[tls]\n" + "".join(f'{key} = "{path}"\n' for key, path in paths.items()))
        command = [site.binary, "config", "check", "--config", site.config(1)]
        return subprocess.run(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timing.limit(60)
        ).stdout

    base = site.config(1).read_text()
    ecdsa, other, rsa = make("ec", "ec -pkeyopt group:P-256"), make("other", "ed25519"), make("rsa", "rsa:2048")
    check()
    restart(site)
    assert served(site, RSA_ONLY) == stored(site.dir / "node-1/mail-rsa.pem")
    assert "set both or neither" in check(rsa_key=rsa[1])
    assert "needs an RSA key" in check(rsa_certificate=other[0], rsa_key=other[1])
    assert "is not the key of" in check(rsa_certificate=rsa[0], rsa_key=other[1])
    assert "tls.rsa_certificate: cannot use" in check(rsa_certificate=site.dir / "missing", rsa_key=rsa[1])
    check(rsa_certificate=rsa[0], rsa_key=rsa[1])
    restart(site)
    assert (served(site, ""), served(site, RSA_ONLY)) == (stored(ecdsa[0]), stored(rsa[0]))
    rsa[0].write_bytes(run_program("openssl", "x509", "-in", rsa[0], "-key", rsa[1], "-days", 0))
    site.children[1].send_signal(signal.SIGHUP)
    wait_for("the new certificate", lambda: served(site, RSA_ONLY) == stored(rsa[0]), 20)
    site.wait_status(1, "the expiry", lambda status: "RSA certificate for mail clients has expired" in str(status))
