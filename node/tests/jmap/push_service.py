"""A push service (RFC 8030) on loopback, and a site whose nodes can find it."""

import socketserver
import struct

from harness.certificates import server_context
from harness.mocks import HttpHandler, TcpServer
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


class Handler(HttpHandler):
    def do_POST(self):
        body, device = self.read_body(), self.server.devices[self.path]
        status = device.statuses.popleft() if device.statuses else 201
        device.posts.put((self.headers, body))
        self.reply(status() if callable(status) else status)


class PushService(TcpServer):
    def __init__(self, authority):
        self.devices, self.connection_count = {}, 0
        super().__init__(Handler, tls=server_context(*authority.issue(HOST)))
        self.url = f"https://{HOST}:{self.port}"

    def get_request(self):
        self.connection_count += 1
        return super().get_request()


class PushSite(OutsideSite):
    def __init__(self, binary, **options):
        super().__init__(binary, start_resolver(Resolver), **options)
        self.push_service = PushService(self.authority)
