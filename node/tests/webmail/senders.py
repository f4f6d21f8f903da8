"""The servers of those who send newsletters: DNS, a DKIM key, and web servers with a public and a private address.

The public address is one for documentation, on the loopback interface of the program's own network.
"""

import base64
import hashlib
import socket
import socketserver
import struct
import threading

from harness.certificates import server_context
from harness.mocks import HttpHandler, TcpServer
from outside import OutsideSite
from testsite import need, run_program

from webmail.reading_pane import Resolver, picture

PUBLIC = "192.0.2.7"
HOST = "news.good.example.net"
ADDRESSES = {b"news": PUBLIC, b"inside": "127.0.0.1"}


class SenderResolver(Resolver):
    def handle(self):
        query, channel = self.request
        question = query[12 : query.index(b"\0", 12) + 5]
        label, kind = question[1 : 1 + question[0]].lower(), question[-3]
        if kind == 1 and label in ADDRESSES:
            data = socket.inet_aton(ADDRESSES[label])
        elif kind == 16 and b"_domainkey" in question.lower():
            data = bytes([len(self.server.key_record)]) + self.server.key_record
        else:
            return super().handle()
        answer = struct.pack(">HHHIH", 0xC00C, kind, 1, 60, len(data)) + data
        channel.sendto(query[:2] + struct.pack(">HHH4x", 0x8180, 1, 1) + question + answer, self.client_address)


class SenderSite(OutsideSite):
    """It checks its mail, and trusts the senders' certificates."""

    def __init__(self, binary, **options):
        self.resolver = socketserver.UDPServer(("127.0.0.1", 0), SenderResolver)
        threading.Thread(target=self.resolver.serve_forever, daemon=True).start()
        dns = f'["127.0.0.1:{self.resolver.server_address[1]}"]'
        super().__init__(binary, settings={"EVERPOST_RELAY__DNS": dns}, **options)
        self.ask(1, "setting", "set", "checks.exempt_networks", "192.0.2.1")
        self.key = self.outside / "dkim.pem"
        self.key.write_bytes(run_program(need("openssl"), "genrsa", "1024"))
        public = run_program("openssl", "rsa", "-in", self.key, "-pubout", "-outform", "DER")
        self.resolver.key_record = b"p=" + base64.b64encode(public)

    def signed(self, raw, names):
        """With a DKIM signature in the simple form. The fields must not be folded."""
        head, body = raw.split(b"\r\n\r\n", 1)
        fields = {line.split(b":")[0].decode(): line + b"\r\n" for line in head.split(b"\r\n")}
        digest = base64.b64encode(hashlib.sha256(body).digest()).decode()
        tags = f"v=1; a=rsa-sha256; d=good.example.net; s=s; h={':'.join(names)}; bh={digest}; b="
        field = f"DKIM-Signature: {tags}".encode()
        data = b"".join(fields[name] for name in names) + field
        signature = run_program("openssl", "dgst", "-sha256", "-sign", self.key, input=data)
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
