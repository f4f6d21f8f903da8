"""Users of a front-only node (4), whose mail is on three store-only nodes, and users of a site of six nodes."""

import contextlib
import poplib
import re
import smtplib
from pathlib import Path

import pytest
from filtering.holding import all_mail_is_infected
from harness.jmapclient import Server, User, equal, message
from harness.waiting import wait_for
from jmap.devices import Device
from jmap.jmap_outbox import inbox, remote, send, settled, subjects
from jmap.push_service import push_service_of, resolve_push_host
from testsite import DOMAIN, PASSWORD, ok
from testsite import message as sized_message

STORES, FRONT = (1, 2, 3), 4


def submit(user, recipient):
    user.server.site.send(user.address, [recipient], message(sender=user.address), node=FRONT, login=True)


@contextlib.contextmanager
def expecting(user, command, wanted):
    """Sends a command in INBOX, runs the block, and then waits for an unsolicited response."""
    client = user.connect_imap()
    ok(client.select())
    client.send(b"a " + command + b"\r\n")
    assert client.readline().startswith((b"+", b"a OK"))
    yield
    assert any(wanted in line for line in iter(client.readline, b"")), wanted
    client.shutdown()


pytestmark = pytest.mark.site(outside=True, via_front=True, resolve=resolve_push_host)


@pytest.fixture(scope="module")
def layered_server(site):
    site.make_store_only()
    return Server(site)


@pytest.fixture
def server(layered_server):
    with layered_server.connections:
        yield layered_server


def test_a_front_only_node_cannot_create_a_cluster(server):
    path = server.site.dir / "new.toml"
    path.write_text(f"data_dir = '{path.with_suffix('')}'\nroles = ['front']\n[listen]\ncluster = '127.0.0.1:1'")
    code, _, error = server.site.everpost("cluster", "init", "--config", path, check=False)
    assert code == 78, error
    assert "front-only node cannot create a cluster" in error, error


def test_mail_is_visible_at_250_and_only_on_the_store_nodes(server):
    site, user = server.site, server.user()
    equal([group["group"] for group in site.status(FRONT)["groups"]], [0])
    for service, size in ("smtp", 2000), ("lmtp", 1_500_000):
        sent = sized_message(service, size)
        with site.smtp(FRONT, service) as client:
            client.sendmail("sender@outside.test", [user.address], sent)
        assert inbox(user)[-1].endswith(sent)
    wait_for("the copies", lambda: all(len(site.blob_files(node)) >= 2 for node in STORES))
    equal(site.blob_files(FRONT), {})
    with contextlib.closing(poplib.POP3(*site.address(FRONT, "pop3"), timeout=60)) as client:
        client.user(user.address)
        client.pass_(PASSWORD)
        assert b"X-E2E-Id: smtp" in client.retr(1)[1]
        client.dele(2)
        client.quit()
    equal(len(inbox(user)), 1)


def test_quota_is_checked_at_rcpt(server):
    user = server.user()
    server.admin("account", "quota", user.address, "5000")
    user.deliver(message())
    try:
        user.deliver(sized_message("large", 10_000))
    except smtplib.SMTPRecipientsRefused:
        equal(len(inbox(user)), 1)
    else:
        raise AssertionError("RCPT was accepted")


def test_sieve_files_and_redirects(server):
    user, target = server.user(), remote(server).address()
    script = f'require "fileinto"; if header :is "subject" "away" {{ redirect "{target}"; }} fileinto "Archive";'
    user.managesieve(f'PUTSCRIPT "s" {{{len(script)}+}}\r\n{script}')
    user.managesieve('SETACTIVE "s"')
    user.deliver(message())
    equal(len(inbox(user, "Archive")), 1)
    user.deliver(message("away"))
    remote(server).wait(target)


def test_held_mail_is_released(server):
    user = server.user()
    server.admin("filter", "set", "on-virus", "hold")
    with all_mail_is_infected(server.site):
        server.admin("scanner", "list", node=FRONT)
        user.deliver(message())
    equal(inbox(user), [])
    (entry,) = server.json("hold", "list", node=FRONT)["messages"]
    server.admin("hold", "release", "--reason", entry["reason"], "--yes", node=FRONT)
    wait_for("the message", lambda: inbox(user))


def test_submitted_and_scheduled_mail_leaves(server):
    user, other = server.user(), remote(server)
    first, second = other.address(), other.address()
    submit(user, first)
    other.wait(first)
    submission = send(user, second, HOLDFOR="3")
    server.site.kill(FRONT)
    try:
        other.wait(second)
    finally:
        server.site.restart(FRONT)
    settled(user.on(FRONT), submission)


def test_idle_notify_and_push_report_new_mail(server):
    user, service = server.user(), push_service_of(server.site)
    server.admin("setting", "set", "jmap.push_allow_private", "on")
    device = Device(service, user).verify()
    with expecting(user, b"IDLE", b"1 EXISTS"):
        user.deliver(message())
    with expecting(user, b"NOTIFY SET (personal (MessageNew MessageExpunge))", b"Archive"):
        user.append(message(), "Archive")
    device.await_state()


def test_mail_is_copied_into_a_shared_mailbox(server):
    owner, user = server.user(), server.user()
    owner.share("Archive", user, "lri")
    user.deliver(message())
    original = inbox(user)
    ok(user.imap().copy("1", f'"Other Users/{owner.address}/Archive"'))
    equal(inbox(owner, "Archive"), original)


def test_autoconfiguration_names_the_layers(server):
    for layer in "access", "submission":
        server.admin("setting", "set", f"layers.{layer}", f"{layer}.{DOMAIN}", node=FRONT)
    document = server.user().http("GET", "/mail/config-v1.1.xml").expect(200).body.decode()
    hosts = set(re.findall(r'Server type="(\w+)">\s*<hostname>(\w+)', document))
    equal(hosts, {("imap", "access"), ("pop3", "access"), ("smtp", "submission")})


def test_search_uses_the_index_of_a_store_node(server):
    site, user = server.site, server.user()
    user.deliver(message("b", "A zeppelin."))
    user.deliver(message("a", "Nothing of interest.\n" * 20_000))
    ok(user.imap().select())
    equal(ok(user.imap().sort("(SUBJECT)", "UTF-8", "ALL")), [b"2 1"])
    # The front node now has the small message in its cache. A scan would miss the bytes of the large one.
    inbox(user)
    site.wait_equal()
    for node in STORES:
        wait_for("the index", lambda node=node: site.json("search", "status", node=node)["state"] == "ready", 60, 0.5)
    with contextlib.ExitStack() as restore:

        def is_unreadable():
            for path in [path for node in STORES for path in site.blob_files(node).values()]:
                hidden = path.with_suffix(".hidden")
                # A node may have repaired the file from one that was not hidden yet.
                if not hidden.exists():
                    restore.callback(Path.replace, hidden, path)
                path.replace(hidden)
            return user.imap().fetch("2", "BODY.PEEK[]")[0] == "NO"

        wait_for("unreadable mail", is_unreadable)
        equal(ok(user.imap().search(None, "BODY", "zeppelin")), [b"1"])


def test_sessions_outlive_two_store_nodes_and_mail_all_three(server):
    site, other = server.site, remote(server)
    users = [User(server, site.user(number)) for number in (1, 2, 3, 4)]
    site.wait_equal()
    for node in 1, 2:
        with expecting(users[0], b"IDLE", b"EXISTS"):
            site.kill(node)
            for user in users:
                wait_for("the INBOX", lambda user=user: user.imap().select()[0] == "OK")
                user.deliver(message(str(node)))
                equal(len(inbox(user)), node)
        submit(users[0], target := other.address())
        other.wait(target)
    # The directory has no quorum, so it cannot tell the front node of this first script.
    script = 'require "fileinto"; fileinto "Archive";'
    users[1].managesieve(f'PUTSCRIPT "s" {{{len(script)}+}}\r\n{script}')
    users[1].managesieve('SETACTIVE "s"')
    users[1].deliver(message("filed"))
    wait_for("the filed message", lambda: inbox(users[1], "Archive"))
    site.kill(3)
    users[0].deliver(message("3"))
    equal(site.status(FRONT)["spool"], 1)
    site.restart_all()
    wait_for("an empty spool", lambda: site.status(FRONT)["spool"] == 0, 120, 0.5)
    site.wait_equal(120)
    reader = users[0].on(FRONT)
    wait_for("the spooled message", lambda: len(inbox(reader)) >= 3, 180, 0.5)
    equal(subjects(reader), ["1", "2", "3"])
    for user in users[1:]:
        equal(subjects(user), ["1", "2"])


@pytest.mark.own_site(nodes=6, outside=True, resolve=resolve_push_host)
def test_a_lone_node_serves_its_groups_and_keeps_mail_for_the_rest(site):
    def votes(node):
        return sum(node in it["voters"] for it in site.status(node)["groups"])

    wait_for("an even placement", lambda: all(votes(node) in (2, 3) for node in range(1, 7)), 180, 1)
    site.wait_equal(120)
    accounts = site.json("account", "list")
    groups = {node: {it["group"]: it["voters"] for it in site.status(node)["groups"]} for node in range(1, 7)}
    lone, near, far = next(
        (node, near, far)
        for node, held in groups.items()
        for near in accounts
        for far in accounts
        if node in held.get(near["group"], ()) and far["group"] not in held
    )
    near, far = (User(Server(site), account["address"], node=lone) for account in (near, far))
    far.deliver(message("1"))
    equal(subjects(far), ["1"])
    site.kill(*groups.keys() - {lone})
    wait_for("survivor mode", lambda: near.imap().select()[0] == "OK", 120)
    for user in near, far:
        user.deliver(message("2"))
    equal(subjects(near), ["2"])
    site.restart_all()
    site.wait_equal(120)
    site.ask(lone, "queue", "retry", "--all")
    wait_for("the queued message", lambda: len(inbox(far)) >= 2, 180, 0.5)
    equal(subjects(far), ["1", "2"])
