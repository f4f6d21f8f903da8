"""Clients for JMAP's event source and WebSocket."""

import http.client
import json
import struct
import time

import timing
from harness.jmapclient import CORE, equal

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10
# The server's keepalives prevent a timeout of the socket.
PATIENCE = timing.limit(50)


class EventSource:
    def __init__(self, user, types="*", closeafter="no", ping=0, last_id=""):
        path = f"/jmap/eventsource?types={types}&closeafter={closeafter}&ping={ping}"
        connection = user.connect()
        connection.request("GET", path, headers={**user.credentials, "Last-Event-ID": last_id})
        self.response, self.close = connection.getresponse(), connection.close
        equal((self.response.status, self.response.headers["Content-Type"]), (200, "text/event-stream"))
        self.last_id = self.next()["id"]

    def next(self):
        """The fields of the next event, or None at the end."""
        fields, deadline = {}, time.monotonic() + PATIENCE
        for line in self.response:
            assert time.monotonic() < deadline, "no event"
            name, _, value = line.decode().strip().partition(":")
            if name:
                fields[name] = value.strip()
            elif fields:
                return fields
        return None

    def changed(self):
        event = self.next()
        self.last_id, change = event["id"], json.loads(event["data"])
        equal((event["event"], change["@type"]), ("state", "StateChange"))
        return change["changed"]


class WebSocket:
    def __init__(self, user, headers=()):
        fields = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        fields |= {"Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Protocol": "other, jmap"}
        connection = user.connect()
        connection.request("GET", "/jmap/ws", headers={**fields, **user.credentials, **dict(headers)})
        self.socket, self.file = connection.sock, user.server.connections.enter_context(connection.sock.makefile("rb"))
        self.status = int(self.file.readline().split()[1])
        self.headers = http.client.parse_headers(self.file)

    def send_frame(self, opcode, data, final=True, length=None):
        length = length or len(data)
        size = bytes([0x80 | length]) if length < 126 else struct.pack(">BQ", 0xFF, length)
        self.socket.sendall(bytes([final << 7 | opcode]) + size + bytes(4) + data)

    def send(self, kind, **properties):
        self.send_frame(TEXT, json.dumps({"@type": kind, **properties}).encode())

    def receive_frame(self, wanted):
        opcode, deadline = PING, time.monotonic() + PATIENCE
        while opcode == PING and time.monotonic() < deadline:
            first, length = self.file.read(2)
            if length >= 126:
                length = int.from_bytes(self.file.read(2 if length == 126 else 8), "big")
            opcode, data = first & 15, self.file.read(length)
        equal(opcode, wanted, data)
        return data

    def receive(self):
        return json.loads(self.receive_frame(TEXT))

    def close_code(self):
        return int.from_bytes(self.receive_frame(CLOSE)[:2], "big")

    def round_trip(self):
        """Checks that the server has handled all that was sent, and has nothing else to say."""
        self.send("Request", using=[CORE], methodCalls=[])
        equal(self.receive()["@type"], "Response")
