"""A JMAP client for tests, with fresh accounts and the IMAP and SMTP helpers that fill them."""

import base64
import contextlib
import email.utils
import http.client
import imaplib
import itertools
import json
import re
import select
import socket
import uuid
from email.header import Header
from urllib.parse import quote

import timing
from testsite import DOMAIN, PASSWORD, ok

from .webclient import WebClient

CORE = "urn:ietf:params:jmap:core"


def equal(got, wanted, what=""):
    assert got == wanted, f"{what}\n   got {got!r:.3000}\nwanted {wanted!r:.3000}"


def ref(index, name, path):
    """A reference to the result of the call at this index in `User.calls`."""
    return {"resultOf": str(index), "name": name, "path": path}


def basic(name, password, charset="utf-8"):
    return "Basic " + base64.b64encode(f"{name}:{password}".encode(charset)).decode()


def message(subject="A message", body="Hello.", sender="sender@example.net", to=f"someone@{DOMAIN}", headers=()):
    """A plain message. `headers` adds or replaces fields, and removes those that are None."""
    fields = {
        "From": sender,
        "To": to,
        "Subject": subject if subject.isascii() else Header(subject, "utf-8").encode(),
        "Date": email.utils.formatdate(),
        "Message-ID": f"<{uuid.uuid4()}@example.net>",
        "MIME-Version": "1.0",
        "Content-Type": "text/plain; charset=utf-8",
        **dict(headers),
    }
    head = "".join(f"{name}: {value}\n" for name, value in fields.items() if value is not None)
    end = "" if body.endswith("\n") else "\n"
    return re.sub(r"\r?\n", "\r\n", f"{head}\n{body}{end}").encode()


class MethodError(Exception):
    def __init__(self, method, arguments):
        super().__init__(method, arguments)
        self.type = arguments["type"]


class Response:
    def __init__(self, response):
        self.status, self.headers, self.body = response.status, response.headers, response.read()

    def json(self):
        return json.loads(self.body)

    def expect(self, status):
        equal(self.status, status, self.body[:1000])
        return self


class Server:
    """The nodes of a `Site`."""

    def __init__(self, site):
        self.site, self.domain = site, DOMAIN
        self.tls = site.tls_context()
        self.numbers = itertools.count(1)
        self.connections = contextlib.ExitStack()

    def port(self, service, node=1):
        return self.site.address(node, service)[1]

    def admin(self, *arguments, node=1, **options):
        return self.site.ask(node, *arguments, **options)

    def json(self, *arguments, **options):
        return json.loads(self.admin("--json", *arguments, **options))

    def user(self, node=1, address=None):
        """Adds an account."""
        address = address or f"jmap{next(self.numbers)}@{DOMAIN}"
        self.admin("account", "add", address, "--password", PASSWORD, node=node)
        return User(self, address, node=node)


class User:
    """One account's client of one node."""

    def __init__(self, server, address, password=PASSWORD, node=1, credentials=None):
        self.server, self.address, self.password, self.node = server, address, password, node
        self.authorization = basic(address, password)
        self.credentials = credentials or {"Authorization": self.authorization}
        self.idle, self.imap_client = [], None
        self.session = self.http("GET", "/.well-known/jmap").expect(200).json()
        self.account_id = self.session["primaryAccounts"]["urn:ietf:params:jmap:mail"]

    def on(self, node):
        return User(self.server, self.address, self.password, node, self.credentials)

    def browser(self):
        """The same user with the cookie of a web session. `web` is its `WebClient`."""
        web = WebClient(self.server.port("https", self.node))
        web.log_in(self.address, self.password, "/account").expect()
        cookie = "; ".join(f"{name}={value}" for name, value in web.cookies.items())
        user = User(self.server, self.address, self.password, self.node, {"Cookie": cookie})
        user.credentials["X-CSRF-Token"], user.web = user.session["csrfToken"], web
        return user

    def connect(self):
        port = self.server.port("https", self.node)
        connection = http.client.HTTPSConnection("localhost", port, context=self.server.tls, timeout=timing.limit(120))
        self.server.connections.callback(connection.close)
        return connection

    def http(self, method, path, body=None, headers=None):
        """An authenticated request. A field of `headers` that is None is left out."""
        fields = {name: value for name, value in {**self.credentials, **(headers or {})}.items() if value is not None}
        try:
            connection = self.idle.pop()
        except IndexError:
            connection = self.connect()
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        connection.request(method, re.sub("^https://[^/]+", "", path), body, fields)
        response = Response(connection.getresponse())
        if response.status >= 400:
            connection.close()
        self.idle.append(connection)
        return response

    def post(self, request, headers=()):
        """Sends a Request object, or any bytes, to the API."""
        body = json.dumps(request).encode() if isinstance(request, (dict, list)) else request
        return self.http("POST", "/jmap/api", body, {"Content-Type": "application/json", **dict(headers)})

    def request(self, *calls, **properties):
        """The Response object for some (method, arguments). Each call's id is its index."""
        request = {"using": list(self.session["capabilities"]), "methodCalls": [], **properties}
        for index, (method, arguments) in enumerate(calls):
            account = {} if method.startswith(("Core/", "PushSubscription/")) else {"accountId": self.account_id}
            request["methodCalls"].append([method, {**account, **arguments}, str(index)])
        return self.post(request).expect(200).json()

    def calls(self, *calls, **properties):
        return self.request(*calls, **properties)["methodResponses"]

    def call(self, method, /, **arguments):
        name, response, _ = self.calls((method, arguments))[0]
        if name == "error":
            raise MethodError(method, response)
        equal(name, method)
        return response

    def error(self, method, /, **arguments):
        name, response, _ = self.calls((method, arguments))[0]
        equal(name, "error", response)
        return response["type"]

    def create(self, kind, /, **properties):
        response = self.call(f"{kind}/set", create={"new": properties})
        assert response["created"], response
        return response["created"]["new"]["id"]

    def get(self, kind, object_id, /, **arguments):
        response = self.call(f"{kind}/get", ids=[object_id], **arguments)
        assert response["list"], response
        return response["list"][0]

    def keywords(self, email_id):
        return set(self.get("Email", email_id, properties=["keywords"])["keywords"])

    def state(self, kind, /, **arguments):
        return self.call(f"{kind}/get", ids=[], **arguments)["state"]

    def mailbox(self, role_or_name, /, **arguments):
        mailboxes = self.call("Mailbox/get", properties=["role", "name"], **arguments)["list"]
        return next(mailbox["id"] for mailbox in mailboxes if role_or_name in (mailbox["role"], mailbox["name"]))

    def upload(self, data, type="application/octet-stream", account_id=None):
        url = self.session["uploadUrl"].format(accountId=account_id or self.account_id)
        return self.http("POST", url, data, {"Content-Type": type}).expect(201).json()["blobId"]

    def download(self, blob_id, account_id=None, name="blob", type="application/octet-stream", headers=None):
        values = {"accountId": account_id or self.account_id, "blobId": blob_id, "name": name, "type": type}
        url = self.session["downloadUrl"].format(**{key: quote(value, safe="") for key, value in values.items()})
        return self.http("GET", url, headers=headers)

    def imap(self):
        if not self.imap_client:
            self.imap_client = self.connect_imap()
            self.server.connections.callback(self.imap_client.sock.close)
            self.server.connections.callback(self.imap_client.file.close)
        return self.imap_client

    def connect_imap(self):
        client = imaplib.IMAP4(*self.server.site.address(self.node, "imap"), timeout=timing.limit(120))
        client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.login(self.address, self.password)
        return client

    def append(self, raw, mailbox="INBOX", flags="", date=None):
        """Adds a message by IMAP, and returns its Email id. `date` is anything that imaplib takes."""
        with self.connect_imap() as client:
            done = ok(client.append(quoted(mailbox), flags, date, raw))[0].decode()
            ok(client.select(quoted(mailbox), readonly=True))
            fetched = ok(client.uid("FETCH", re.search(r"APPENDUID \d+ (\d+)", done)[1], "(EMAILID)"))
            return re.search(r"EMAILID \((\w+)\)", str(fetched))[1]

    def deliver(self, raw, sender="sender@example.net"):
        self.server.site.send(sender, [self.address], raw, node=self.node)

    def managesieve(self, *commands):
        """Runs commands on node 1. Returns the lines of the last response."""
        login = base64.b64encode(f"\0{self.address}\0{self.password}".encode()).decode()
        address = self.server.site.address(1, "managesieve")
        with socket.create_connection(address, timing.limit(60)) as peer, peer.makefile("rb") as stream:
            for command in None, f'AUTHENTICATE "PLAIN" "{login}"', *commands:
                peer.sendall(f"{command}\r\n".encode() if command else b"")
                lines = []
                while not (line := stream.readline()).startswith(b"OK"):
                    assert line and not line.startswith((b"NO", b"BYE")), (command, line)
                    lines.append(line.decode().strip())
        return lines

    def share(self, mailbox, other, rights):
        ok(self.imap().setacl(quoted(mailbox), other.address, quoted(rights)))


def quoted(text):
    return text if text.startswith('"') else f'"{text}"'
