"""Sending by JMAP while nodes die: delayed mail, undo and retries, with a quorum, in survivor mode and across sites."""

import concurrent.futures
import contextlib
import http.client
import time

import pytest
import timing
from harness.jmapclient import equal
from harness.waiting import wait_for

from jmap.jmap_outbox import cancel, creation, remote, send, settled, subjects
from jmap.outages import eventually, leader_of, without

KIND = "EmailSubmission"
one_node = pytest.mark.site(users=2, nodes=1)
pytestmark = pytest.mark.site(users=2, nodes=3)


@one_node
def test_a_locked_accounts_mail_is_held_after_a_restart(server):
    user = server.user()
    send(user, remote(server).address(), HOLDFOR=str(timing.limit(10)))
    server.admin("account", "restrict", user.address, "--no-send")
    server.site.kill(1)
    server.site.restart_all()
    wait_for(
        "a held entry",
        lambda: "may no longer send" in server.admin("--json", "queue", "list", "--sender", user.address),
    )


@one_node
def test_the_history_and_the_outbox_are_bounded(server):
    user = server.user()
    new = creation(user, user.address, HOLDFOR="600")
    ids, errors = [], []
    for _ in range(6):
        response = user.call(f"{KIND}/set", create={f"s{number}": new for number in range(42)})
        ids += [it["id"] for it in response["created"].values()]
        errors += [it["type"] for it in (response["notCreated"] or {}).values()]
    equal((len(ids), errors), (250, ["overQuota"] * 2))
    for ident in ids[1:211]:
        equal(cancel(user, ident), None)
    last = send_prepared(user, new)
    equal(set(user.call(f"{KIND}/query")["ids"]), {ids[0], *ids[12:], last})


def send_prepared(user, prepared):
    return user.create(KIND, **prepared)


def test_delayed_mail_outlives_its_node(server):
    user, local, far = server.user(), server.user(), remote(server)
    node, address = leader_of(server, user), far.address()
    other, state = user.on(node % 3 + 1), user.state(KIND)
    canceled = send(user.on(node), local.address, address, subject="canceled", HOLDFOR="600")
    sent = send(user.on(node), local.address, address, subject="sent", HOLDFOR=str(timing.limit(4)))
    with without(server.site, node):
        equal(eventually(lambda: cancel(other, canceled)), None)
        far.wait(address)
        settled(other, sent)
        equal(set(other.call(f"{KIND}/changes", sinceState=state)["created"]), {canceled, sent})
    equal((subjects(local), len(far.received(address))), (["sent"], 1))


def test_undo_races_with_the_release(server):
    user, local = server.user(), server.user()

    def race(number):
        submission = send_prepared(user.on(number % 3 + 1), prepared[number])
        time.sleep(number / 10)
        return submission, cancel(user.on((number + 1) % 3 + 1), submission)

    prepared = [creation(user, local.address, subject=f"{number:02}", HOLDFOR="1") for number in range(16)]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        results = list(pool.map(race, range(16)))
    for submission, error in results:
        settled(user, submission)
        equal(user.get(KIND, submission)["undoStatus"], {None: "canceled", "cannotUnsend": "final"}[error])
    settled(user, send(user, user.address, HOLDFOR="1"))
    equal(subjects(local), [f"{number:02}" for number, (_, error) in enumerate(results) if error])
    print(f"        {sum(not error for _, error in results)} of {len(results)} were canceled")


def test_a_retry_after_a_crash_sends_once(server):
    user, local = server.user(), server.user()
    # A leader that dies during a delivery would keep its lease on the entry.
    node = leader_of(server, user) % 3 + 1
    dying, other = user.on(node), user.on(node % 3 + 1)
    prepared = [creation(user, local.address, subject=f"{number:02}", ENVID=str(number)) for number in range(20)]

    def attempt(new):
        with contextlib.suppress(OSError, http.client.HTTPException):
            return send_prepared(dying.on(node), new)

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        attempts = [pool.submit(attempt, new) for new in prepared]
        attempts[2].result()
        with without(server.site, node):
            ids = [eventually(lambda new=new: send_prepared(other, new)) for new in prepared]
    for first, ident in zip(attempts, ids, strict=True):
        assert first.result() in (None, ident)
        settled(user, ident)
    equal(subjects(local), [f"{number:02}" for number in range(20)])


def test_a_survivor_decides_only_about_its_own_mail(server):
    user, local, far = server.user(), server.user(), remote(server)
    address = far.address()
    before = send(user, local.address, subject="before", HOLDFOR="600")
    server.site.wait_equal()
    due = send(user, local.address, subject="due", HOLDFOR=str(timing.limit(8)))
    with without(server.site, 2, 3):
        equal(eventually(lambda: cancel(user, before)), "cannotUnsend")
        equal(cancel(user, send(user, local.address, subject="canceled", HOLDFOR="600")), None)
        later = send(user, local.address, subject="later", HOLDFOR="600")
        settled(user, send(user, local.address, subject="at once"))
        settled(user, send(user, local.address, address, subject="delayed", HOLDFOR="1"))
        equal(subjects(local), ["at once", "delayed"])
    equal([eventually(lambda it=it: cancel(user.on(2), it)) for it in (before, later)], [None, None])
    settled(user.on(3), due)
    equal((subjects(local.on(2)), len(far.received(address))), (["at once", "delayed", "due"], 1))


@pytest.mark.own_site(users=2, nodes=1, sites=2)
def test_an_account_at_another_site(server):
    user, local, far = server.user(), server.user(), remote(server)
    for node in (1, 2):
        address = far.address()
        held = send(user.on(node), local.address, subject="canceled", HOLDFOR="600")
        equal(cancel(user.on(3 - node), held), None)
        settled(user.on(node), send(user.on(node), local.address, address, subject=f"node {node}", HOLDFOR="1"))
        equal(len(far.received(address)), 1)
    moved = send(user, local.address, subject="moved", HOLDFOR=str(timing.limit(5)))
    accounts = server.json("account", "list")
    home = next(it["site"] for it in accounts if it["address"] == user.address)
    server.admin("account", "move", user.address, "--site", next(it["site"] for it in accounts if it["site"] != home))
    settled(user, moved)
    wait_for("the mail of the moved account", lambda: "moved" in subjects(local))
    equal(subjects(local), ["moved", "node 1", "node 2"])


@pytest.mark.own_site(users=2, nodes=3, sites=2)
def test_a_survivor_at_another_site_sends(server):
    user, far = server.user(), remote(server)
    away, address = user.on(4), far.address()
    new = creation(user, address, HOLDFOR="1", ENVID="once")
    server.site.wait_equal()
    server.site.kill(2, 3)
    eventually(lambda: user.state(KIND))
    wait_for("the submission", lambda: eventually(lambda: away.call(f"{KIND}/set", create={"s": new})["created"]), 120)
    far.wait(address)
