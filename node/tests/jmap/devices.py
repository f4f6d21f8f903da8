"""A device that subscribes to JMAP push."""

import collections
import json
import queue
import uuid

import timing
from harness.jmapclient import equal
from testsite import DOMAIN

from jmap import webpush

VAPID, NEW_MAIL = "urn:ietf:params:jmap:webpush-vapid", "everpost:NewMail"
SET, GET = "PushSubscription/set", "PushSubscription/get"


class Device:
    """A subscription. `statuses` are the next answers of its push service, or functions that give them."""

    def __init__(self, service, user, **properties):
        self.user, self.posts, self.statuses = user, queue.Queue(), collections.deque()
        self.is_encrypted, path = "keys" in properties, f"/{uuid.uuid4()}?token=1"
        service.devices[path] = self
        self.origin, self.key = service.url, vapid_key(user)
        properties = {"deviceClientId": "phone", "url": service.url + path, "types": ["Email"], **properties}
        self.id = user.create("PushSubscription", **properties)

    def receive(self):
        headers, body = self.posts.get(timeout=timing.limit(60))
        equal((headers["Content-Type"], headers["TTL"]), ("application/json", "86400"))
        claims = webpush.verify_vapid(headers["Authorization"], self.key, self.origin)
        equal(claims["sub"], f"mailto:postmaster@{DOMAIN}")
        self.topic = headers["Topic"]
        equal(headers["Urgency"], "high" if self.topic else None)
        equal(headers["Content-Encoding"], "aes128gcm" if self.is_encrypted else None)
        return json.loads(webpush.decrypt(body) if self.is_encrypted else body)

    def update(self, **patch):
        return self.user.call(SET, update={self.id: patch})

    def confirm(self):
        sent = self.receive()
        equal((sent["@type"], sent["pushSubscriptionId"]), ("PushVerification", self.id))
        equal(self.update(verificationCode=sent["verificationCode"])["updated"], {self.id: None})
        return self

    def verify(self):
        self.confirm()
        self.first = self.receive()["changed"][self.user.account_id]
        return self

    def await_state(self, kind="Email"):
        """Returns the number of pushes before the one with the current state."""
        wanted = {"@type": "StateChange", "changed": {self.user.account_id: {kind: self.user.state(kind)}}}
        return sum(1 for _ in iter(self.receive, wanted))


def vapid_key(user):
    return user.http("GET", "/jmap/session").expect(200).json()["capabilities"][VAPID]["applicationServerKey"]
