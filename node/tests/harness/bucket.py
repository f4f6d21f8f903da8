"""An S3 server on the private Internet, and a proxy that leads to it."""

import http.server
import select
import socket
import socketserver
import ssl
import threading
import urllib.parse

from .host import SHARED

ADDRESS = "192.0.2.133"


class Bucket(socketserver.ThreadingTCPServer):
    """The bucket `mail` at https://s3.example.net. It records its clients' addresses and checks no signature."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, internet):
        self.objects, self.clients = {}, set()
        host = internet.public_host("s3", ADDRESS)
        internet.dns.name("s3.example.net", ADDRESS)
        with host.network():
            super().__init__((ADDRESS, 443), _Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(host.path(f"{SHARED}/server.pem"), host.path(f"{SHARED}/server.key"))
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Proxy(socketserver.ThreadingTCPServer):
    """Answers CONNECT for the bucket on port 3128, and records its clients' addresses."""

    address = "192.0.2.134"
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, internet):
        self.clients, self.host = set(), internet.public_host("proxy", self.address)
        with self.host.network():
            super().__init__((self.address, 3128), _Tunnel)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Tunnel(http.server.BaseHTTPRequestHandler):
    def do_CONNECT(self):
        assert self.path == "s3.example.net:443"
        self.server.clients.add(self.client_address[0])
        with self.server.host.network():
            bucket = socket.create_connection((ADDRESS, 443))
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        other_end = {self.connection: bucket, bucket: self.connection}
        with bucket:
            while data := (readable := select.select(other_end, [], [])[0][0]).recv(65536):
                other_end[readable].sendall(data)


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        self.server.clients.add(self.client_address[0])
        url, objects = urllib.parse.urlsplit(self.path), self.server.objects
        key = url.path.removeprefix("/mail").lstrip("/")
        status, body = 200, b""
        if self.command == "PUT":
            objects[key] = self.rfile.read(int(self.headers["Content-Length"]))
        elif self.command == "DELETE":
            objects.pop(key, None)
        elif key:
            status, body = (200, objects[key]) if key in objects else (404, b"")
        else:
            prefix = dict(urllib.parse.parse_qsl(url.query)).get("prefix", "")
            entries = "".join(
                f"<Contents><Key>{name}</Key><Size>{len(data)}</Size>"
                "<LastModified>2030-01-01T00:00:00Z</LastModified></Contents>"
                for name, data in sorted(objects.items())
                if name.startswith(prefix)
            )
            body = f"<ListBucketResult>{entries}</ListBucketResult>".encode()
        self.send_response(status)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = respond

    def log_message(self, *_):
        pass
