"""How long mail waits after nodes or links fail, with default settings. Records the times for the manual."""

import contextlib
import imaplib
import re
import signal
import socket
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
import timing
from harness.jmapclient import Server
from harness.waiting import wait_for
from harness.webadmin import ADMIN_PASSWORD, console
from jmap.jmap_outbox import REMOTE, Remote, cancel, remote, send, subjects
from testsite import message

USERS = range(1, 9)
# A node that may be stale waits so long for the others. Every other countdown is under half as long.
STALE_WAIT_SECONDS = 40


def succeeds(action):
    with contextlib.suppress(OSError, imaplib.IMAP4.error, AssertionError, RuntimeError):
        return action() is not False
    return False


def has(site, user, ident, node=1):
    return sum(ident.encode() in text for text in site.messages(node, user)) == 1


def until_mail_works(site, begin, bound):
    """Waits until a new message for every user is readable on node 1. Returns the seconds since `begin`."""

    def one(user):
        ident = uuid.uuid4().hex
        wait_for("SMTP", lambda: succeeds(lambda: site.deliver(1, [user], message(ident))), bound, 0.2)
        wait_for("the message", lambda: succeeds(lambda: has(site, user, ident)), bound, 0.2)

    with ThreadPoolExecutor(len(USERS)) as pool:
        list(pool.map(one, USERS))
    seconds = time.monotonic() - begin
    print(f"        {seconds:.1f} s without mail", flush=True)
    assert seconds < timing.limit(bound)
    return seconds


def submit(site, address):
    site.send(site.user(1), [address], f"From: {site.user(1)}\r\nSubject: out\r\n\r\nHello.\r\n", login=True)


def queued(site):
    return site.json("queue", "list")["entries"]


def status_text(site):
    return " ".join(site.ask(1, "status", check=False)[1].split())


def assert_no_long_countdown(site):
    countdown = re.search(r"without them in (\d+) s", status_text(site))
    assert not countdown or int(countdown[1]) < STALE_WAIT_SECONDS / 2, countdown[0]


def next_attempt(site):
    """The time at which the retry schedule makes the first entry of the queue due."""
    return min(it["next_attempt"] for it in queued(site)) / 1000


def timed(what, condition, bound):
    begin = time.monotonic()
    wait_for(what, condition, bound, 0.5)
    print(f"        {what} after {time.monotonic() - begin:.1f} s", flush=True)


pytestmark = pytest.mark.own_site(users=len(USERS))


@pytest.fixture(scope="module", autouse=True)
def settled(site):
    site.wait_equal()


def test_one_node_is_killed(site, record_property):
    site.kill(2)
    record_property("outages/one-node-killed", until_mail_works(site, time.monotonic(), 15))


def test_two_nodes_are_killed(site, record_property):
    site.kill(2, 3)
    seconds = until_mail_works(site, time.monotonic(), 20)
    record_property("outages/two-nodes-killed", seconds)
    assert seconds < STALE_WAIT_SECONDS


def test_all_nodes_return_from_a_power_cut(site, record_property):
    site.kill(1, 2, 3)
    begin = time.monotonic()
    site.restart_all()
    record_property("outages/power-cut-all-boot", until_mail_works(site, begin, 30))
    assert "ALONE" not in str(site.status(1))


def test_one_node_returns_from_a_power_cut(site, record_property):
    far = remote(Server(site))
    address = far.address()
    site.wait_equal()
    site.kill(1, 2, 3)
    begin = time.monotonic()
    site.restart(1)
    with ThreadPoolExecutor() as pool:
        submitted = pool.submit(submit, site, address)
        record_property("outages/power-cut-one-boots", until_mail_works(site, begin, 60))
        submitted.result()
    timed("the spooled submission", lambda: far.received(address), 10)
    site.restart_nodes(2, 3)
    site.wait_equal(120)
    assert (queued(site), len(far.received(address))) == ([], 1)


def test_the_console_ends_the_countdown(site, record_property):
    console(site, "anna")
    site.wait_equal()
    site.kill(1, 2, 3)
    begin = time.monotonic()
    site.restart(1)
    pattern = r"without them in \d+ s.*everpost cluster stop-waiting"
    wait_for("the countdown", lambda: re.search(pattern, status_text(site)), 15, 0.5)
    web = site.web_client("admin")
    web.log_in("anna", ADMIN_PASSWORD)
    web.get("/").expect(200, "serves mail without them in")
    web.submit("/queue/stop-waiting").expect()
    assert_no_long_countdown(site)
    record_property("outages/power-cut-wait-ended", until_mail_works(site, begin, 38))
    assert "nothing was done" in site.ask(1, "cluster", "stop-waiting")


def test_a_command_is_held_until_a_lone_node_serves(site):
    site.wait_equal()
    site.kill(1, 2, 3)
    site.restart(1)
    site.messages(1, 1)


def test_the_node_that_stopped_last_starts_alone(site):
    site.wait_equal()
    for node in (2, 3, 1):
        site.kill(node, how=signal.SIGTERM)
    begin = time.monotonic()
    site.restart(1)
    assert_no_long_countdown(site)
    until_mail_works(site, begin, 25)


def test_the_wait_ends_right_after_a_start(site):
    site.wait_equal()
    site.kill(1, 2, 3)
    site.restart(1)
    assert "now serves" in site.ask(1, "cluster", "stop-waiting")


def test_a_spooled_submission_leaves_after_a_second_power_cut(site):
    far = remote(Server(site))
    address = far.address()
    site.wait_equal()
    site.kill(1, 2, 3)
    site.restart(1)
    submit(site, address)
    assert site.status(1)["spool"] == 1
    site.kill(1)
    site.restart(1)
    timed("the submission", lambda: far.received(address), 60)


def test_a_survivor_shows_and_sends_mail_from_before(site):
    server = Server(site)
    user, local, far = server.user(), server.user(), remote(server)
    address = far.address()
    submit(site, f"busy@{REMOTE}")
    later = send(user, local.address, subject="canceled", HOLDFOR="600")
    wait_for("the deferral", lambda: queued(site)[0]["state"] == "deferred", 20, 0.5)
    # The two nodes must be dead before this one is due.
    send(user, local.address, address, subject="due", HOLDFOR=str(timing.limit(5)))
    time.sleep(1)
    site.kill(2, 3)
    wait_for("the overdue mail", lambda: len(queued(site)) == 3, 40, 1)
    wait_for("survivor mode", lambda: "without them in" not in status_text(site), 20, 1)
    assert re.search("leaves this node in 15 min.*stop-waiting", status_text(site)) and site.status(1)["queue"] == 3
    said = site.ask(1, "queue", "retry", "--all")
    assert "nothing was" in said and "1 entry: the other nodes" in said and "2 entries: delayed" in said, said
    assert "now sends" in site.ask(1, "cluster", "stop-waiting")
    far.wait(address)
    wait_for("the retry", lambda: [it["attempts"] for it in queued(site)] == [2], 15, 0.5)
    assert cancel(user, later) is None
    site.restart_nodes(2, 3)
    site.wait_equal(120)
    assert (subjects(local.on(2)), len(far.received(address))) == (["due"], 1)
    assert user.on(2).get("EmailSubmission", later)["undoStatus"] == "canceled"
    assert "no entry matches" in site.ask(1, "queue", "release", "--all")
    assert "1 entry held" in site.ask(1, "queue", "hold", "--all")
    assert "already held" in site.ask(1, "queue", "hold", "--all")
    assert "1 entry: held" in site.ask(1, "queue", "retry", "--all")


def test_the_lease_of_a_dead_node_ends(site):
    with socket.create_server(("127.0.0.1", 0)) as mute:
        site.ask(1, "route", "set", REMOTE, f"smtp://127.0.0.1:{mute.getsockname()[1]}")
        site.wait_equal()
        submit(site, f"a@{REMOTE}")
        node = wait_for("the attempt", lambda: queued(site)[0]["tried_by"], 20, 0.5)
        time.sleep(20)
        far = remote(Server(site))
        assert [(it["tried_by"], it["attempts"]) for it in queued(site)] == [(node, 1)]
        assert f"leased to node {node}" in site.ask(1, "queue", "retry", "--all")
        site.kill(node)
        timed("the message", lambda: far.taken, 45)


@pytest.mark.own_site(users=len(USERS), nodes=1)
def test_a_returning_server_gets_its_mail(site):
    far = Remote()
    far.close()
    site.ask(1, "route", "set", REMOTE, f"smtp://127.0.0.1:{far.port}")
    submit(site, far.address())
    wait_for("the deferral", lambda: queued(site)[0]["state"] == "deferred", 20, 0.5)
    scheduled = next_attempt(site)
    time.sleep(10)
    far.socket = socket.create_server(far.server_address)
    threading.Thread(target=far.serve_forever, daemon=True).start()
    timed("the message", lambda: far.taken, 25)
    assert time.time() < scheduled, "the message waited for its retry time"


@pytest.mark.own_site(users=len(USERS), nodes=1, sites=2)
def test_a_returning_site_gets_its_mail(site):
    site.kill(2)
    site.deliver(1, USERS, message("between sites"))

    def has_long_backoff():
        if next_attempt(site) - time.time() > 100:
            return True
        site.ask(1, "queue", "retry", "--state", "deferred")
        return False

    wait_for("a long backoff", has_long_backoff, 120, 3)
    scheduled = next_attempt(site)
    site.restart(2)
    timed("the mail", lambda: not queued(site), 40)
    assert time.time() < scheduled, "the mail waited for its retry time"
    assert all(has(site, user, "between sites", node=2) for user in USERS)
