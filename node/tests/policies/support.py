"""Customers with their policies, and a user's ways into the cluster."""

import itertools
import json
import smtplib
from urllib.parse import urlencode

import timing
from harness.jmapclient import basic
from harness.waiting import wait_for
from logins.credentials import Session
from testsite import PASSWORD, message

STRONG = "xK7#qz2m-vbw"
SERVICES = {"imap": "imap", "pop3": "pop3", "smtp": "submission", "sieve": "managesieve"}
NUMBERS = itertools.count(1)


class Customer:
    """A new tenant with one domain."""

    def __init__(self, server):
        self.server, self.site, self.name = server, server.site, f"customer{next(NUMBERS)}"
        self.domain = f"{self.name}.test"
        self.site.add_tenant(self.name, self.domain)

    def user(self, name):
        return self.server.user(address=f"{name}@{self.domain}")

    def set(self, options, domain=False):
        """Changes the tenant's or the domain's policy as the cluster's owner."""
        scope = ["--domain", self.domain] if domain else ["--tenant", self.name]
        change(self.site, "policy", "set", *scope, *options.split())

    def effective(self):
        return self.site.json("policy", "show", "--domain", self.domain)[0]["effective"]

    def remote(self, role="owner"):
        """The options with which a command runs as a new administrator of the tenant."""
        name = f"{self.name}-{role}"
        self.site.ask(1, "admin", "add", name, "--role", role, "--tenant", self.name)
        token = self.site.dir / f"{name}.token"
        token.write_text(self.site.ask(1, "token", "add", name, "--admin", name))
        url = f"https://localhost:{self.site.address(1, 'admin')[1]}"
        return [self.site.binary, "--url", url, "--token-file", token, "--api-ca", self.site.ca]


def change(site, *command):
    """Runs a command, and waits until every node has applied it."""
    said = site.ask(1, *command)
    for node in range(2, site.count + 1):
        # This request makes the node catch up.
        site.ask(node, "login-policy", "show")
    return said


class Page:
    """The routes of a user's webmail."""

    def __init__(self, user):
        self.user, self.browser = user, user.browser()

    def api(self, route, body=None, **query):
        body = json.dumps(body) if isinstance(body, dict) else body
        url = f"/mail/api/{route}?{urlencode(query)}"
        return self.browser.http("GET" if body is None else "POST", url, body)

    def dav(self, method, path, body=None, owner=None, **headers):
        return self.user.http(method, f"/dav/files/{(owner or self.user).address}/{path}", body, headers)

    def try_link(self, **options):
        self.api("drive/file", b"content", path="note", replace="true").expect(200)
        return self.api("drive/links", options, path="note")

    def link(self, **options):
        return "/s/" + self.try_link(**options).expect(200).json()["token"]

    def try_feed(self, enabled=True):
        form = {"kind": "calendar", "id": f"{self.user.address}/default", "enabled": enabled}
        return self.api("collections/feed", form)

    def feed(self):
        return self.try_feed().expect(200).json()["feed"]


def served(site, *urls):
    """The status with which the last node answers an outsider, for each URL."""
    return [site.web_client("https", site.count).request("GET", url).status for url in urls]


def accepting(site, address, password=PASSWORD):
    """The protocols in which the last node takes a password."""
    found = set()
    for protocol, service in SERVICES.items():
        with Session(site, service, "PLAIN", f"\0{address}\0{password}") as session:
            found |= {protocol} if session.is_accepted else set()
    headers = {"Authorization": basic(address, password), "Depth": "0"}
    for protocol, method, path in (
        ("jmap", "GET", "/jmap/session"),
        ("calendars", "PROPFIND", f"/dav/calendars/{address}/"),
        ("files", "PROPFIND", f"/dav/files/{address}/"),
        ("sync", "PROPFIND", f"/remote.php/dav/files/{address}/"),
        ("ocs", "GET", "/ocs/v2.php/cloud/user?format=json"),
    ):
        status = site.web_client("https", site.count).request(method, path, headers=headers).status
        assert status in (200, 207, 401, 403), (protocol, status)
        found |= {protocol} if status < 400 else set()
    assert len(found & {"files", "sync", "ocs"}) in (0, 3), found
    web = site.web_client("https", site.count)
    if web.log_in(address, password, "/account").status == 200:
        found.add("web")
        statuses = [web.request("GET", path).status for path in ("/jmap/session", "/mail/api/preferences")]
        assert statuses in ([200, 200], [401, 401]), statuses
        assert web.get("/").expect().path.startswith("/account") == (401 in statuses)
        found |= {"webmail"} if 200 in statuses else set()
    return found - {"sync", "ocs"}


def rcpt(site, address):
    """The last node's reply code for a recipient."""
    with smtplib.SMTP(
        *site.address(site.count, "smtp"), local_hostname="client.test", timeout=timing.limit(60)
    ) as client:
        client.ehlo()
        client.mail("someone@elsewhere.example")
        return client.rcpt(address)[0]


def delivered(site, address, *users):
    """Sends a message, and returns those of the users who have got it."""
    ident = f"probe-{next(NUMBERS)}"
    site.send("someone@elsewhere.example", [address], message(ident), node=site.count)

    def holders():
        return [user for user in users if has_message(user, ident)]

    return wait_for("the delivery", holders, 30, 0.2)


def has_message(user, ident):
    return bool(user.call("Email/query", filter={"header": ["X-E2E-Id", ident]})["ids"])
