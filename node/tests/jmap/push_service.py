"""A push service (RFC 8030) on loopback, and a site whose nodes can find it."""

import http.server
import socketserver
import ssl
import struct
import threading

from harness.site import start_resolver
from outside import OutsideSite

HOST = "push.example.net"


class Resolver(socketserver.BaseRequestHandler):
    """Knows only the push service."""

    def handle(self):
        query, channel = self.request
        question = query[12 : query.index(b"\0", 12) + 5]
        is_known = question.lower() == b"\4push\7example\3net\0\0\1\0\1"
        answer = struct.pack(">HHHIH4B", 0xC00C, 1, 1, 60, 4, 127, 0, 0, 1) if is_known else b""
        header = query[:2] + struct.pack(">HHH4x", 0x8180, 1, is_known)
        channel.sendto(header + question + answer, self.client_address)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body, device = self.rfile.read(int(self.headers["Content-Length"])), self.server.devices[self.path]
        status = device.statuses.popleft() if device.statuses else 201
        device.posts.put((self.headers, body))
        self.send_response_only(status() if callable(status) else status)
        self.send_header("Content-Length", "0")
        self.end_headers()


class PushService(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, authority):
        super().__init__(("127.0.0.1", 0), Handler)
        self.devices, self.connection_count = {}, 0
        self.url = f"https://{HOST}:{self.server_address[1]}"
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(*authority.issue(HOST))

    def get_request(self):
        self.connection_count += 1
        connection, peer = super().get_request()
        return self.tls.wrap_socket(connection, server_side=True), peer


class PushSite(OutsideSite):
    def __init__(self, binary, **options):
        super().__init__(binary, start_resolver(Resolver), **options)
        self.push_service = PushService(self.authority)
        threading.Thread(target=self.push_service.serve_forever, daemon=True).start()
