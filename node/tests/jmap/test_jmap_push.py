"""Push on three nodes: subscriptions (RFC 8620 7.2) with a push service on loopback, failover and shutdown."""

import os
import queue
import signal
import time

import pytest
from harness.jmapclient import User, equal, message
from harness.waiting import wait_for
from testsite import alive

from jmap import webpush
from jmap.devices import GET, NEW_MAIL, SET, Device, vapid_key
from jmap.jmap_streams import EventSource, WebSocket
from jmap.push_service import HOST, push_service_of, resolve_push_host


def news(device):
    """The state in the next push of a subscription to new mail."""
    change = device.receive()
    equal((change["@type"], list(change["changed"]), device.topic), ("StateChange", [device.user.account_id], "mail"))
    return change["changed"][device.user.account_id][NEW_MAIL]


def date(seconds_from_now):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + seconds_from_now))


def refusal(user, service, **properties):
    create = {"a": {"deviceClientId": "phone", "url": service.url, **properties}}
    error = user.call(SET, create=create)["notCreated"]["a"]
    return " ".join([error["type"], *error.get("properties", [])])


pytestmark = [
    pytest.mark.site(users=1, outside=True, resolve=resolve_push_host),
    pytest.mark.usefixtures("closed_connections"),
]


@pytest.fixture(scope="module")
def service(site, server):
    """The push service, which nodes may reach from now on."""
    server.admin("setting", "set", "jmap.push_allow_private", "on")
    return push_service_of(site)


def test_private_push_targets_are_refused(server, site):
    service = push_service_of(site)
    user = server.user()
    equal(refusal(user, service, url=service.url.replace(HOST, "127.0.0.1")), "invalidProperties url")
    Device(service, user)
    wait_for(
        "the log entry",
        lambda: any(b"has the private address" in log.read_bytes() for log in server.site.dir.rglob("*.log")),
    )
    equal(service.connection_count, 0)


def test_push_subscription_life_cycle(server, service):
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


def test_push_subscription_limits(server, service):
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


def test_pushes_are_encrypted(server, service):
    equal(webpush.decrypt(webpush.decode(webpush.EXAMPLE)), b"When I grow up, I want to be a watermelon")
    user = server.user()
    # The small batches use up the baselines, so that the state after the last one stays long.
    for batch, count in enumerate([12] * 20 + [160]):
        mailboxes = {f"m{n}": {"name": f"{batch}-{n}", "isSubscribed": False} for n in range(count)}
        user.call("Mailbox/set", create=mailboxes)
    device = Device(service, user, keys={**webpush.KEYS, "auth": webpush.KEYS["auth"] + "=="}, types=None).verify()
    equal((device.first["Email"], len(device.first["Mailbox"])), (user.state("Email"), 12))


def test_failed_pushes_are_repeated_or_given_up(server, service):
    user = server.user()
    device = Device(service, user).verify()
    device.statuses.extend([429, 410])
    user.append(message())
    device.await_state()
    device.await_state()
    wait_for("the subscription's end", lambda: not user.call(GET)["list"])


def test_push_ends_with_its_credential_or_time(server, service):
    user = server.user()
    token = server.json("app-password", "add", user.address, "App")["token"]
    app, browser = User(server, user.address, credentials={"Authorization": f"Bearer {token}"}), user.browser()
    kept, expiring, *revoked = (Device(service, client).verify() for client in (user, user, app, browser))
    equal([one["id"] for one in app.call(GET)["list"]], [revoked[0].id])
    equal(app.call(SET, destroy=[kept.id])["notDestroyed"][kept.id]["type"], "notFound")
    sources = [EventSource(client.on(node)) for client in (app, browser) for node in (1, 2, 3)]
    wait_for("the update", lambda: expiring.update(expires=date(3))["updated"])
    server.admin("app-password", "revoke", user.address, "App", "--yes")
    browser.web.post("/account/logout", {"_csrf": browser.session["csrfToken"]}).expect()
    equal([source.next() for source in sources], [None] * 6)
    wait_for("the expiry", lambda: len(user.call(GET)["list"]) == 1)
    for _ in range(2):
        user.append(message())
        kept.await_state()
    for device in (expiring, *revoked):
        while not device.posts.empty():
            equal(device.receive()["changed"][user.account_id], device.first)


def test_only_unread_arrivals_in_the_inbox_are_news(server, service):
    user, other = server.user(), server.user()
    other.share("INBOX", user, "lr")
    inbox, archive = user.mailbox("inbox"), user.mailbox("archive")
    device = Device(service, user, keys=webpush.KEYS, types=[NEW_MAIL]).confirm()
    first = user.append(message())
    equal(news(device), first)
    for mailbox in ("Junk", "Sent", "Drafts"):
        user.append(message(), mailbox)
    user.append(message(), flags="\\Seen")
    user.append(message(), date=time.time() - 86400)
    other.append(message())
    for mailbox in (archive, inbox):
        user.call("Email/set", update={first: {"mailboxIds": {mailbox: True}}})
    assert device.update(expires=date(3600))["updated"]
    # Any of these would have been pushed by then.
    time.sleep(3)
    device.statuses.append(503)
    user.on(2).deliver(message("Delivered"))
    refused, repeated = news(device), news(device)
    equal((refused, user.get("Email", repeated)["subject"]), (repeated, "Delivered"))
    snoozed = user.create("Mailbox", name="Snoozed", role="snoozed")
    for _ in range(2):
        details = {"until": date(2), "setKeywords": {"$seen": False, "$new": True}}
        user.call("Email/set", update={first: {"mailboxIds": {snoozed: True}, "snoozed": details}})
        equal(news(device), first)


def test_a_renewal_during_a_push_does_not_repeat_it(server, service):
    user, answers = server.user(), queue.Queue()
    device = Device(service, user, types=[NEW_MAIL]).confirm()
    device.statuses.append(answers.get)
    equal(user.append(message()), news(device))
    assert device.update(expires=date(3600))["updated"]
    time.sleep(2)
    answers.put(201)
    equal(user.append(message()), news(device))


def test_a_browser_is_told_of_its_logout(server, service):
    user = server.user()
    browser = user.browser()
    device = Device(service, browser, types=[NEW_MAIL]).confirm()
    browser.web.post("/account/logout", {"_csrf": browser.session["csrfToken"]}).expect()
    user.append(message())
    equal(news(device), "ended")
    user.append(message())
    time.sleep(3)
    assert device.posts.empty()


def test_a_replaced_vapid_key_serves_its_subscriptions_to_their_end(server, service):
    user, expires = server.user(), date(3600)
    old, state = Device(service, user, expires=expires).verify(), user.request()["sessionState"]
    equal({vapid_key(user.on(node)) for node in (1, 2, 3)}, {old.key})
    server.admin("key", "rotate", "session", "--yes")
    wait_for("the new key", lambda: old.key not in {vapid_key(user.on(node)) for node in (1, 2, 3)})
    assert user.request()["sessionState"] != state
    equal(user.request()["sessionState"], user.on(2).session["state"])
    equal(old.update(expires=None)["updated"], {old.id: {"expires": expires}})
    new = Device(service, user).verify()
    user.append(message())
    for device in (old, new):
        device.await_state()


def test_new_mail_is_pushed_after_a_node_is_killed(server, service):
    user, site = server.user(), server.site
    device = Device(service, user, keys=webpush.KEYS, types=[NEW_MAIL]).confirm()
    for node in (1, 2, 3):
        pid = site.node(node)["pid"]
        os.kill(pid, signal.SIGKILL)
        wait_for("the node's end", lambda pid=pid: not alive(pid))
        other = user.on(node % 3 + 1)
        # The new leader gets the time to repeat the last push.
        other.append(message(), "Junk")
        time.sleep(3)
        equal(other.append(message()), news(device))
        site.restart(node)
        site.wait_equal()
    time.sleep(3)
    assert device.posts.empty()


def test_push_survives_each_node(server, service):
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
        wait_for("the node's end", lambda pid=pid: not alive(pid))
        device.user.append(message())
        device.await_state()
        changes = device.user.call("Mailbox/changes", sinceState=state)
        equal(changes["updated"], [device.user.mailbox("inbox")])
        missed = EventSource(device.user, types="Mailbox,Identity", last_id=events.last_id).changed()
        equal(missed, {user.account_id: {"Mailbox": changes["newState"]}})
        site.restart(node)
        site.wait_equal()
