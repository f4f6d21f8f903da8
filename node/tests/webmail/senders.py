"""The servers of those who send newsletters: DNS, a DKIM key, and web servers with a public and a private address.

The public address is one for documentation, on the loopback interface of the program's own network.
"""

import base64
import functools
import hashlib

from harness.certificates import server_context
from harness.mocks import TXT, A, HttpHandler, TcpServer
from testsite import need, run_program

from webmail.reading_pane import picture, resolve_policies

PUBLIC = "192.0.2.7"
HOST = "news.good.example.net"
ADDRESSES = {"news": PUBLIC, "inside": "127.0.0.1"}


@functools.cache
def dkim_key():
    return run_program(need("openssl"), "genrsa", "1024")


def resolve(name, kind):
    if kind == A and (address := ADDRESSES.get(name.split(".")[0])):
        return [address]
    if kind == TXT and "_domainkey" in name:
        public = run_program("openssl", "rsa", "-pubout", "-outform", "DER", input=dkim_key())
        return [f"p={base64.b64encode(public).decode()}"]
    return resolve_policies(name, kind)


def with_signature(site, raw, names):
    """With a DKIM signature in the simple form. The fields must not be folded."""
    head, body = raw.split(b"\r\n\r\n", 1)
    fields = {line.split(b":")[0].decode(): line + b"\r\n" for line in head.split(b"\r\n")}
    digest = base64.b64encode(hashlib.sha256(body).digest()).decode()
    tags = f"v=1; a=rsa-sha256; d=good.example.net; s=s; h={':'.join(names)}; bh={digest}; b="
    field = f"DKIM-Signature: {tags}".encode()
    data = b"".join(fields[name] for name in names) + field
    key = site.outside / "dkim.pem"
    key.write_bytes(dkim_key())
    signature = run_program("openssl", "dgst", "-sha256", "-sign", key, input=data)
    return field + base64.b64encode(signature) + b"\r\n" + raw


class WebServer(TcpServer):
    """Records its requests. A path has an image unless `answers` has its status, fields and body, or a function."""

    class Handler(HttpHandler):
        def answer(self):
            body = self.read_body()
            self.server.requests.append((self.command, self.path, self.headers, body))
            answer = self.server.answers.get(self.path) or (200, {"Set-Cookie": "id=1"}, picture(40, 30))
            status, fields, content = answer() if callable(answer) else answer
            self.send_response_only(status)
            for name, value in fields.items():
                self.send_header(name, value)
            # Python ends TLS without close_notify, so only the length shows that the body is whole.
            if self.server.url.startswith("https"):
                self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = answer

    def __init__(self, address=PUBLIC, authority=None):
        self.requests, self.answers, self.connection_count = [], {}, 0
        super().__init__(self.Handler, address, tls=authority and server_context(*authority.issue(HOST)))
        self.url = f"{'https' if authority else 'http'}://{HOST if address == PUBLIC else 'localhost'}:{self.port}"

    def get_request(self):
        self.connection_count += 1
        return super().get_request()

    def paths(self):
        return sorted(path for _, path, _, _ in self.requests)
