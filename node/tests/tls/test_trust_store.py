"""Every TLS client trusts the system's store and `relay.extra_ca`, and a damaged store stops no node."""

import contextlib
import os
import socketserver
import ssl
import subprocess

import pytest
import timing
from harness.certificates import server_context
from harness.messages import message_from
from harness.mocks import TcpServer
from harness.site import Site
from harness.waiting import wait_for
from outside import Authority, OutsideSite
from testsite import DOMAIN

SOURCES = ("file", "folder", "extra")
CORRUPT = "".join(f"-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n" for text in ("?!", "AAAA"))


class TrustingSite(Site):
    """Each source of roots has an authority of its own."""

    authorities = None

    def environment(self):
        if not self.authorities:
            self.authorities = {name: Authority(self.outside / name) for name in (*SOURCES, "unknown")}
            self.issued = {name: authority.issue("localhost") for name, authority in self.authorities.items()}
            (self.outside / "certs").mkdir()
            (self.outside / "certs" / "a.pem").symlink_to(self.authorities["folder"].certificate)
            (self.outside / "bundle").write_text(CORRUPT + self.authorities["file"].certificate.read_text())
            (self.outside / "secret").write_text("secret\n")
        own = {
            "SSL_CERT_FILE": str(self.outside / "bundle"),
            "SSL_CERT_DIR": f"{self.outside}/missing:{self.outside}/certs",
            "EVERPOST_RELAY__EXTRA_CA": str(self.authorities["extra"].certificate),
            "AWS_ACCESS_KEY_ID": "id",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "NO_PROXY": "localhost",
        }
        inherited = OutsideSite.environment(self)
        del inherited["EVERPOST_RELAY__CA"]
        return inherited | own | super().environment()

    def command(self, *arguments):
        return self.everpost("--config", self.config(1), *arguments, check=False)


class Handshake(socketserver.BaseRequestHandler):
    """Notes whether the client accepts the certificate, and then refuses it."""

    def handle(self):
        # A client that retries gets a trusted certificate, so that its back-off is short.
        context = self.server.contexts[bool(self.server.results)]
        try:
            stream = context.wrap_socket(self.request, server_side=True)
        except ssl.SSLError:
            return self.server.results.append(False)
        self.server.results.append(True)
        with stream, contextlib.suppress(OSError):
            stream.settimeout(0.3)
            with contextlib.suppress(TimeoutError):
                stream.recv(65536)
            stream.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")


def accepts(site, client, source):
    contexts = [server_context(*site.issued[name]) for name in (source, "folder")]
    with TcpServer(Handshake, contexts=contexts, results=[]) as server:
        said = client(site, f"localhost:{server.port}")
        return wait_for(f"a handshake after {said}", lambda: server.results, 20)[0]


def smart_host(site, host):
    domain = f"{host.replace(':', '-')}.test"
    site.everpost("route", "set", domain, f"smtps://{host}")
    site.submit(1, [f"anna@{domain}"], message_from(site.user(1), domain))


def webhook(site, host):
    site.everpost("setting", "set", "alerts.webhook", f"https://{host}/")
    said = site.command("alert", "test")
    site.everpost("setting", "clear", "alerts.webhook")
    return said


def oidc(site, host):
    options = ["--client-id", "id", "--client-secret-file", site.outside / "secret", "--domain", DOMAIN]
    return site.command("oidc", "set", "staff", "--issuer", f"https://{host}", "--for", "users", *options)


def ldap(site, host):
    options = ["--preset", "active-directory", "--domain", DOMAIN, "--base-dn", "dc=test", "--bind-dn", "cn=a"]
    options += ["--password-file", site.outside / "secret", "--dry-run"]
    return site.command("ldap", "add", "office", f"ldaps://{host}", *options)


def s3(site, host):
    return site.command("backup", "list", "--from", f"s3://bucket/mail?endpoint=https://{host}")


def imap_import(site, host):
    options = ["--server", host, "--tls", "implicit", "--password-file", site.outside / "secret"]
    return site.command("import", "imap", site.user(1), *options)


def remote_administration(site, host):
    """It runs without a node's configuration, so an option names the extra authority."""
    options = ["--token-file", site.outside / "secret", "--api-ca", site.authorities["extra"].certificate]
    command = [site.binary, "--url", f"https://{host}", *options, "status"]
    return subprocess.run(command, env=site.environment(), capture_output=True, timeout=timing.limit(60)).stderr


pytestmark = pytest.mark.site(kind=TrustingSite, nodes=1, users=1)


@pytest.mark.parametrize("client", [smart_host, webhook, oidc, ldap, s3, imap_import, remote_administration])
def test_trusts_each_source(site, client):
    assert tuple(source for source in site.authorities if accepts(site, client, source)) == SOURCES


def test_damaged_stores_are_reported_and_skipped(site):
    os.mkfifo(site.outside / "pipe")
    for file, extra in (("pipe", "missing"), ("missing", "secret"), ("secret", "bundle")):
        site.restart_with(SSL_CERT_FILE=site.outside / file, EVERPOST_RELAY__EXTRA_CA=site.outside / extra)
        assert accepts(site, smart_host, "folder") and not accepts(site, smart_host, "extra")
        code, _, said = site.command("config", "check")
        assert code and "warning: SSL_CERT_FILE" in said and "error: relay.extra_ca" in said, said
        assert f"certificate from '{site.outside / file}'" in site.log(1)


def test_relay_ca_restricts_only_smart_hosts(site):
    site.restart_with(EVERPOST_RELAY__CA=site.authorities["unknown"].certificate)
    assert accepts(site, smart_host, "unknown") and not accepts(site, smart_host, "file")
    for client in (webhook, ldap, s3):
        assert accepts(site, client, "unknown") and accepts(site, client, "file"), client.__name__
