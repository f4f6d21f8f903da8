"""A mock of Collabora Online, and the requests that it sends to a WOPI host. No real editor is run.

They follow these documents:

- Collabora, "How to integrate" and "Advanced integration" (sdk.collaboraonline.com/docs): the discovery document, the
  form that carries the token, `X-COOL-WOPI-Timestamp` and `COOLStatusCode`.
- Microsoft, "WOPI REST API" (learn.microsoft.com/microsoft-365/cloud-storage-partner-program/rest): CheckFileInfo,
  GetFile, PutFile, PutRelativeFile and the locks.
- `wsd/wopi/WopiStorage.cpp` and `browser/src/map/handler/Map.WOPI.js` of github.com/CollaboraOnline/online, for the
  header fields that the editor really sends and for its messages to and from the page around it.
"""

import contextlib
import http.client
import json
from urllib.parse import parse_qs, urlencode, urlsplit

import timing
from testsite import need, run_program

from .certificates import server_context
from .jmapclient import Response
from .mocks import HttpHandler, TcpServer

ACTIONS = {"odt": "edit", "ods": "edit", "odp": "edit", "docx": "edit", "txt": "edit", "pdf": "view", "vsd": "view"}
# `received` has the host page's messages, and `tell` sends one to it.
FRAME = """<!doctype html><title>Editor</title><h1>{name}</h1><script>
const received = [];
const tell = (MessageId, Values = {{}}) => parent.postMessage(JSON.stringify({{ MessageId, Values }}), {origin});
addEventListener("message", (event) => received.push(JSON.parse(event.data)));
Object.assign(window, {{ received, tell }});
tell("App_LoadingStatus", {{ Status: "Document_Loaded" }});
</script>"""


class Document:
    """The editor's requests for one file with one token. They go to the node that is named, whatever the URL's port."""

    def __init__(self, site, source, token):
        self.site, self.source, self.token = site, source, token

    @classmethod
    def open(cls, browser, path, owner=""):
        """Takes a token as the editor's page does. `browser` is from `User.browser`, and `owner` an account's id."""
        access = ask_for_token(browser, path, owner).expect(200).json()
        (source,) = parse_qs(urlsplit(access["url"]).query)["WOPISrc"]
        return cls(browser.server.site, source, access["token"])

    def request(self, method, suffix="", body=None, node=1, **headers):
        """`x_wopi_lock="a"` sends `x-wopi-lock: a`. A field that is None is left out."""
        fields = {name.replace("_", "-"): value for name, value in headers.items() if value is not None}
        url = f"{urlsplit(self.source).path}{suffix}?{urlencode({'access_token': self.token, 'access_token_ttl': 0})}"
        port = self.site.address(node, "https")[1]
        connection = http.client.HTTPSConnection(
            "localhost", port, context=self.site.tls_context(), timeout=timing.limit(120)
        )
        with contextlib.closing(connection):
            connection.request(method, url, body, {"Authorization": f"Bearer {self.token}", **fields})
            return Response(connection.getresponse())

    def info(self, node=1):
        return self.request("GET", node=node)

    def read(self, node=1):
        return self.request("GET", "/contents", node=node)

    def save(self, content, node=1, lock=None, seen=None):
        """`seen` is the last `LastModifiedTime`. Without it, the user has chosen to overwrite."""
        fields = {"x_wopi_lock": lock, "x_cool_wopi_timestamp": seen, "x_cool_wopi_ismodifiedbyuser": "true"}
        return self.request("POST", "/contents", content, node, x_wopi_override="PUT", **fields)

    def override(self, operation, lock=None, node=1, body=b"", **headers):
        return self.request("POST", "", body, node, x_wopi_override=operation, x_wopi_lock=lock, **headers)

    def lock(self, lock, node=1):
        return self.override("LOCK", lock, node)

    def unlock(self, lock, node=1):
        return self.override("UNLOCK", lock, node)

    def save_as(self, name, content, node=1):
        """Returns the name that the host has chosen, and the new document."""
        target = name.encode("utf-7").decode()
        saved = self.override("PUT_RELATIVE", None, node, content, x_wopi_suggestedtarget=target).expect(200).json()
        source, token = saved["Url"].split("?access_token=")
        return saved["Name"], Document(self.site, source, token)


def ask_for_token(browser, path, owner=""):
    return browser.http("POST", f"/mail/api/drive/editor?{urlencode({'path': path, 'owner': owner})}", "{}")


class _Handler(HttpHandler):
    def do_GET(self):
        if self.path != "/hosting/discovery" or self.server.is_down:
            return self.reply(404)
        page = f"{self.server.announced}/browser/0a1b2c/cool.html?"
        actions = "".join(f'<action name="{name}" ext="{ext}" urlsrc="{page}"/>' for ext, name in ACTIONS.items())
        zone = f'<net-zone name="external-http"><app name="writer">{actions}</app></net-zone>'
        return self.reply(200, f'<?xml version="1.0"?><wopi-discovery>{zone}</wopi-discovery>')

    def do_POST(self):
        (source,) = parse_qs(urlsplit(self.path).query)["WOPISrc"]
        (token,) = parse_qs(self.read_body().decode())["access_token"]
        document = Document(self.server.site, source, token)
        info = document.info().expect(200).json()
        self.server.opened.append(document)
        frame = FRAME.format(name=info["BaseFileName"], origin=json.dumps(info["PostMessageOrigin"]))
        self.reply(200, frame, {"Content-Type": "text/html; charset=utf-8"})


class MockEditor(TcpServer):
    """Serves on loopback, and is the editor of a site with `outside=True`. `opened` has the documents of its frames."""

    def __init__(self, site):
        certificate, key = site.dir / "editor.pem", site.dir / "editor.key"
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=editor"
        request += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        signer = ["-CA", site.authority.certificate, "-CAkey", site.authority.key]
        run_program(need("openssl"), *request.split(), *signer, "-keyout", key, "-out", certificate)
        super().__init__(_Handler, tls=server_context(certificate, key), site=site, opened=[], is_down=False)
        self.url = self.announced = f"https://127.0.0.1:{self.port}"
        site.ask(1, "setting", "set", "editor.url", self.url)
