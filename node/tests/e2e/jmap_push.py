"""Push on three nodes: subscriptions (RFC 8620 7.2) with a push service on loopback, failover and shutdown."""

import collections
import http.server
import json
import os
import queue
import signal
import socketserver
import ssl
import struct
import threading
import time
import uuid

import webpush
from jmap_streams import EventSource, WebSocket
from jmapclient import Server, User, equal, message, until
from outside import OutsideSite
from testsite import Run, alive

HOST = "push.example.net"
SET, GET = "PushSubscription/set", "PushSubscription/get"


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
        self.send_response_only(device.statuses.popleft() if device.statuses else 201)
        self.send_header("Content-Length", "0")
        self.end_headers()
        device.posts.put((self.headers, body))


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


class Device:
    """A subscription. `statuses` are the next answers of its push service."""

    def __init__(self, service, user, **properties):
        self.user, self.posts, self.statuses = user, queue.Queue(), collections.deque()
        self.is_encrypted, path = "keys" in properties, f"/{uuid.uuid4()}?token=1"
        service.devices[path] = self
        properties = {"deviceClientId": "phone", "url": service.url + path, "types": ["Email"], **properties}
        self.id = user.create("PushSubscription", **properties)

    def receive(self):
        headers, body = self.posts.get(timeout=60)
        equal((headers["Content-Type"], headers["TTL"]), ("application/json", "86400"))
        equal(headers["Content-Encoding"], "aes128gcm" if self.is_encrypted else None)
        return json.loads(webpush.decrypt(body) if self.is_encrypted else body)

    def update(self, **patch):
        return self.user.call(SET, update={self.id: patch})

    def verify(self):
        sent = self.receive()
        equal((sent["@type"], sent["pushSubscriptionId"]), ("PushVerification", self.id))
        equal(self.update(verificationCode=sent["verificationCode"])["updated"], {self.id: None})
        self.first = self.receive()["changed"][self.user.account_id]
        return self

    def await_state(self, kind="Email"):
        """Returns the number of pushes before the one with the current state."""
        wanted = {"@type": "StateChange", "changed": {self.user.account_id: {kind: self.user.state(kind)}}}
        return sum(1 for _ in iter(self.receive, wanted))


def date(seconds_from_now):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + seconds_from_now))


def refusal(user, service, **properties):
    create = {"a": {"deviceClientId": "phone", "url": service.url, **properties}}
    error = user.call(SET, create=create)["notCreated"]["a"]
    return " ".join([error["type"], *error.get("properties", [])])


def private_push_targets_are_refused(server, service):
    user = server.user()
    equal(refusal(user, service, url=service.url.replace(HOST, "127.0.0.1")), "invalidProperties url")
    Device(service, user)
    until(lambda: any(b"has the private address" in log.read_bytes() for log in server.site.dir.rglob("*.log")))
    equal(service.connection_count, 0)


def push_subscription_life_cycle(server, service):
    user = server.user()
    unverified, device = Device(service, user), Device(service, user, expires=date(10**8)).verify()
    user.on(2).append(message())
    device.await_state()
    equal((unverified.receive()["@type"], unverified.posts.qsize()), ("PushVerification", 0))
    listed = user.on(3).call(GET, ids=[unverified.id, "none"])
    listed["list"][0].pop("expires")
    shown = {"id": unverified.id, "deviceClientId": "phone", "verificationCode": None, "types": ["Email"]}
    equal(listed, {"list": [shown], "notFound": ["none"]})
    assert date(6 * 86400) < user.get("PushSubscription", device.id)["expires"] <= date(7 * 86400)
    assert device.update(expires=None, types=["Mailbox"])["updated"][device.id]["expires"] > date(6 * 86400)
    device.await_state("Mailbox")
    for name, value in {"verificationCode": "x", "url": service.url, "deviceClientId": "x", "keys": {}}.items():
        equal(unverified.update(**{name: value})["notUpdated"][unverified.id]["properties"], [name])
    for name in ("url", "keys"):
        equal(user.error(GET, properties=[name]), "forbidden")
    response = user.call(SET, destroy=[device.id, unverified.id])
    equal((response.keys() & {"accountId", "oldState", "newState"}, user.call(GET)["list"]), (set(), []))


def push_subscription_limits(server, service):
    user = server.user()
    for name, value in (
        ("url", service.url.replace("https", "http")),
        ("url", service.url.replace("//", "//user@")),
        ("url", service.url + "/a\r\nb"),
        ("url", service.url + "/a" * 3000),
        ("keys", {**webpush.KEYS, "p256dh": "B" + "A" * 86}),
        ("verificationCode", "x"),
        ("expires", date(-60)),
        ("deviceClientId", None),
    ):
        equal(refusal(user, service, **{name: value}), f"invalidProperties {name}")
    for _ in range(2):
        ids = [Device(service, user).id for _ in range(32)]
        equal(refusal(user, service), "overQuota")
        user.call(SET, destroy=ids)
    equal(refusal(user, service), "rateLimit")


def pushes_are_encrypted(server, service):
    equal(webpush.decrypt(webpush.decode(webpush.EXAMPLE)), b"When I grow up, I want to be a watermelon")
    user = server.user()
    # The small batches use up the baselines, so that the state after the last one stays long.
    for batch, count in enumerate([12] * 20 + [160]):
        mailboxes = {f"m{n}": {"name": f"{batch}-{n}", "isSubscribed": False} for n in range(count)}
        user.call("Mailbox/set", create=mailboxes)
    device = Device(service, user, keys={**webpush.KEYS, "auth": webpush.KEYS["auth"] + "=="}, types=None).verify()
    equal((device.first["Email"], len(device.first["Mailbox"])), (user.state("Email"), 12))


def failed_pushes_are_repeated_or_given_up(server, service):
    user = server.user()
    device = Device(service, user).verify()
    device.statuses.extend([429, 410])
    user.append(message())
    device.await_state()
    device.await_state()
    until(lambda: not user.call(GET)["list"])


def push_ends_with_its_credential_or_time(server, service):
    user = server.user()
    token = json.loads(server.admin("--json", "app-password", "add", user.address, "App"))["token"]
    app, browser = User(server, user.address, credentials={"Authorization": f"Bearer {token}"}), user.browser()
    kept, expiring, *revoked = (Device(service, client).verify() for client in (user, user, app, browser))
    equal([one["id"] for one in app.call(GET)["list"]], [revoked[0].id])
    equal(app.call(SET, destroy=[kept.id])["notDestroyed"][kept.id]["type"], "notFound")
    sources = [EventSource(client.on(node)) for client in (app, browser) for node in (1, 2, 3)]
    until(lambda: expiring.update(expires=date(3))["updated"])
    server.admin("app-password", "revoke", user.address, "App", "--yes")
    browser.web.post("/account/logout", {"_csrf": browser.session["csrfToken"]}).expect()
    equal([source.next() for source in sources], [None] * 6)
    until(lambda: len(user.call(GET)["list"]) == 1)
    for _ in range(2):
        user.append(message())
        kept.await_state()
    for device in (expiring, *revoked):
        while not device.posts.empty():
            equal(device.receive()["changed"][user.account_id], device.first)


def push_survives_each_node(server, service):
    user, site = server.user(), server.site
    device = Device(service, user).verify()
    repeats = []
    for _ in range(3):
        user.append(message())
        repeats.append(device.await_state())
    # A change of leader may repeat a push, but a second sender would repeat all.
    assert 0 in repeats, repeats
    for node in (1, 2, 3):
        here, device.user = user.on(node), user.on(node % 3 + 1)
        events, socket, state = EventSource(here, types="Mailbox,Identity"), WebSocket(here), here.state("Mailbox")
        pid = site.node(node)["pid"]
        os.kill(pid, signal.SIGTERM)
        equal((events.next(), socket.close_code()), (None, 1001))
        until(lambda pid=pid: not alive(pid))
        device.user.append(message())
        device.await_state()
        changes = device.user.call("Mailbox/changes", sinceState=state)
        equal(changes["updated"], [device.user.mailbox("inbox")])
        missed = EventSource(device.user, types="Mailbox,Identity", last_id=events.last_id).changed()
        equal(missed, {user.account_id: {"Mailbox": changes["newState"]}})
        site.restart(node)
        site.wait_equal()


def main():
    run = Run(__doc__)
    run.parse()
    resolver = socketserver.UDPServer(("127.0.0.1", 0), Resolver)
    threading.Thread(target=resolver.serve_forever, daemon=True).start()
    settings = {"EVERPOST_RELAY__DNS": f'["127.0.0.1:{resolver.server_address[1]}"]'}
    with run.site(OutsideSite, users=1, settings=settings) as site:
        if site:
            server, service = Server(site), PushService(site.authority)
            threading.Thread(target=service.serve_forever, daemon=True).start()
            run.case("private_push_targets_are_refused", private_push_targets_are_refused, server, service)
            server.admin("setting", "set", "jmap.push_allow_private", "on")
            for test in (
                push_subscription_life_cycle,
                push_subscription_limits,
                pushes_are_encrypted,
                failed_pushes_are_repeated_or_given_up,
                push_ends_with_its_credential_or_time,
                push_survives_each_node,
            ):
                with server.connections:
                    run.case(test.__name__, test, server, service)
    run.finish()


if __name__ == "__main__":
    main()
