"""A push service (RFC 8030) on loopback, and a site whose nodes can find it."""

import functools

from harness.certificates import server_context
from harness.mocks import A, HttpHandler, TcpServer

HOST = "push.example.net"


def resolve_push_host(name, kind):
    return ["127.0.0.1"] if (name, kind) == (HOST, A) else []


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


@functools.cache
def push_service_of(site):
    return site.servers.enter_context(PushService(site.authority))
