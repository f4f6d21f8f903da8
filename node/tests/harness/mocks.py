"""The base classes of mock servers, which run in threads of the test."""

import contextlib
import http.server
import select
import socket
import socketserver
import struct
import sys
import threading

A, TXT = 1, 16
SERVFAIL, NXDOMAIN = 2, 3


class _Background:
    """Serves from its creation until `close` or the end of its `with` block. Handlers see `state` as attributes."""

    def __init__(self, handler, host="127.0.0.1", port=0, tls=None, **state):
        super().__init__((host, port), handler)
        vars(self).update(state)
        self.port = self.server_address[1]
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, request, client_address):
        # Clients hang up, and refuse certificates.
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)

    def close(self):
        self.shutdown()
        self.server_close()

    def __exit__(self, *_):
        self.close()


class TcpServer(_Background, socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64


class UdpServer(_Background, socketserver.UDPServer):
    pass


class HttpHandler(http.server.BaseHTTPRequestHandler):
    def read_body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def reply(self, status, body=b"", headers=()):
        """`headers` is a dictionary, or a list of pairs."""
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in headers.items() if isinstance(headers, dict) else headers:
            self.send_header(name, value)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_):
        pass


class SmtpHandler(socketserver.StreamRequestHandler):
    """Refuses gone@, defers busy@, and adds the other transactions to `server.taken`."""

    hello, accepted = b"250-remote\r\n250-DSN\r\n250-SMTPUTF8\r\n250 8BITMIME", b"250 ok"

    def handle(self):
        self.wfile.write(b"220 remote\r\n")
        commands = b""
        for line in self.rfile:
            commands = line if line.startswith(b"MAIL") else commands + line
            reply = b"250 ok"
            if line.startswith(b"EHLO"):
                reply = self.hello
            elif line.startswith(b"RCPT TO:<gone@"):
                reply = b"550 5.1.1 nobody here"
            elif line.startswith(b"RCPT TO:<busy@"):
                reply = b"450 4.2.0 later"
            elif line.startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                data = b""
                while (line := self.rfile.readline()) != b".\r\n":
                    if not line:
                        return
                    data += line
                self.server.taken.append((commands.decode(), data))
                reply = self.accepted
            self.wfile.write(reply + b"\r\n")


class DnsHandler(socketserver.BaseRequestHandler):
    """`server.resolve(name, kind)` returns the values of the A or TXT records, or else a response code."""

    def handle(self):
        query, channel = self.request
        name, kind, question = dns_question(query)
        found = self.server.resolve(name, kind)
        code, values = (found, []) if isinstance(found, int) else (0, found)
        reply = query[:2] + struct.pack(">3H4x", 0x8180 | code, 1, len(values)) + question
        for value in values:
            data = socket.inet_aton(value) if kind == A else bytes([len(value)]) + value.encode()
            reply += struct.pack(">3HIH", 0xC00C, kind, 1, 60, len(data)) + data
        channel.sendto(reply, self.client_address)


def dns_question(query):
    """The name and the record type that a query asks for, and the bytes of its question section."""
    labels, at = [], 12
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode(errors="replace"))
        at += length + 1
    return ".".join(labels).lower(), int.from_bytes(query[at + 1 : at + 3]), query[12 : at + 5]


def relay(client, server, inspect=lambda _source, _data: None):
    """Copies between two sockets until one is closed. `inspect` sees each chunk before it is passed on."""
    while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
        inspect(source, data)
        (server if source is client else client).sendall(data)


def free_ports(*names):
    """A different unused port of 127.0.0.1 for each name."""
    with contextlib.ExitStack() as stack:
        return {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for name in names}
