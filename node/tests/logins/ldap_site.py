"""A site that syncs its accounts from LDAP."""

import base64
import imaplib
import json

import timing
from harness.site import Site
from harness.waiting import wait_for
from testsite import DOMAIN, find_message, message

from logins.ldap_servers import BASE, SERVICE, SERVICE_PASSWORD, ldif


def dn(name):
    return f"cn={name},{BASE}"


def at(name):
    return name if "@" in name else f"{name}@{DOMAIN}"


def person(name, entry=None, **more):
    attributes = {"cn": name, "sn": name, "uid": name, "mail": at(name), "userPassword": f"pw-{name}", **more}
    return ldif(entry or dn(name), objectClass=["inetOrgPerson", "extensibleObject"], **attributes)


class LdapSite(Site):
    def command(self, *arguments, code=0):
        """Asks the last node, which usually does not lead."""
        out, error = self.expect_exit(code, "--json", *arguments, node=self.count, timeout=1200)
        return json.loads(out or error)

    def add(
        self, *arguments, name="office", preset="openldap", domain=DOMAIN, password=SERVICE_PASSWORD, ca=None, code=0
    ):
        options = ["--preset", preset, "--domain", domain, "--base-dn", BASE]
        options += ["--bind-dn", SERVICE, "--password", password]
        options += ["--server-ca", ca or self.slapd.dir / "ca.pem", "--interval", "1h"]
        return self.command("ldap", "add", name, *arguments, *options, code=code)

    def sync(self, *options, name="office", code=0):
        return self.command("ldap", "sync", name, *options, code=code)

    def listing(self, noun, field):
        return {row["address"]: row[field] for row in self.command(noun, "list")}

    def objects(self):
        return self.listing("account", "state"), self.listing("alias", "targets"), self.listing("list", "members")

    def try_login(self, name, password=None, node=1):
        """`OK`, or the response code of the refusal."""
        password = f"pw-{name}" if password is None else password
        with imaplib.IMAP4(*self.address(node, "imap"), timeout=timing.limit(60)) as client:
            plain = base64.b64encode(f"\0{at(name)}\0{password}".encode())
            client.send(b"a AUTHENTICATE PLAIN " + plain + b"\r\n")
            while not (line := client.readline().decode()).startswith("a "):
                assert line, "the connection was closed"
        return line.split()[2].strip("[]") if line.startswith("a NO") else line.split()[1]

    def submit_to(self, to, ident):
        self.send(self.user(2), [at(to)], message(ident), login=True)

    def expect_mail(self, name, ident, password=None):
        with self.login(1, at(name), password or f"pw-{name}") as client:
            wait_for(ident, lambda: client.select() and client.search(None, "HEADER", "X-E2E-Id", ident)[1][0], 60, 0.2)
            find_message(client, ident)


def changes(report):
    return {(change["action"], change["address"].split("@")[0]) for change in report["changes"]}
