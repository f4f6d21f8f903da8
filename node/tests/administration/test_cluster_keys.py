"""The keys of nodes, the authority, sessions and links are replaced under load, with one of three nodes down.

Then the same across three sites with front-only nodes, and with a recovery from a node that missed the rotation.
"""

import json
import shutil
import subprocess
import tempfile
from base64 import urlsafe_b64decode, urlsafe_b64encode
from pathlib import Path

import pytest
from blake3 import blake3_hex
from harness.apache import SECRET, Apache
from harness.davclient import DavClient
from harness.jmapclient import Server, User, equal
from harness.site import GrowingSite, running_site
from harness.waiting import wait_for
from harness.webadmin import console
from load import Load
from replication.support import wait_inbox
from testsite import DOMAIN, ok

KINDS = ("node", "authority", "session", "links")
WEB_USER = 7


def keys(site, node=1):
    listed = site.json("key", "list", node=node)
    return {key["name"] or key["kind"]: key for key in listed if key["kind"] in KINDS}


def rotating(site):
    return {name for name, key in keys(site).items() if key["rotating"]}


def changed(site, before):
    return {name for name, key in keys(site).items() if key["id"] != before[name]["id"]}


def rotate(site, *what, node=1):
    site.ask(node, "key", "rotate", *what, "--yes")


def settle(site):
    wait_for("the end of the rotation", lambda: not rotating(site), 120, 0.5)


def join(site, node, token):
    return site.everpost("node", "join", "--token", token, "--config", site.config(node), check=False)


def join_late(site, token):
    config = f"data_dir = '{site.dir / 'late'}'\n[listen]\ncluster = '127.0.0.1:{site.base + 1997}'\n"
    site.config("late").write_text(config)
    return join(site, "late", token)


def with_fingerprint_of(other, token):
    """A token whose holder accepts the other token's authority."""
    prefix = token[: token.index(".") + 1]
    other, body = (urlsafe_b64decode(text.removeprefix(prefix) + "==")[:-4] for text in (other, token))
    # The version, the cluster and the fingerprint come before the secret.
    body = other[: 1 + 16 + 32] + body[1 + 16 + 32 :]
    check = bytes.fromhex(blake3_hex(b"everpost join token" + body))[:4]
    return prefix + urlsafe_b64encode(body + check).decode().rstrip("=")


def copy_disk(site, node, name):
    return shutil.copytree(site.node(node)["dir"], site.dir / name, ignore=shutil.ignore_patterns("*.sock"))


def assert_shut_out(site, node, disk):
    """Starts a copy of a stopped node's disk in its place. It has to end, without ever seeing a new key."""
    home, current = Path(site.node(node)["dir"]), keys(site)["session"]["id"]
    aside = home.rename(site.dir / "aside")
    shutil.copytree(disk, home)
    try:
        code, _, log = site.everpost("run", "--config", site.config(node), check=False, timeout=120)
        assert code == 77 and "no longer a member" in log, (code, log[-3000:])
        assert has_text(site.node(1)["dir"], current) and not has_text(home, current)
    finally:
        shutil.rmtree(home)
        aside.rename(home)


def has_text(directory, text):
    return subprocess.run(["grep", "-rqF", text, Path(directory) / "log"]).returncode == 0


def browser(site, node=1):
    return User(Server(site), site.user(WEB_USER), node=node).browser()


def session_status(user, node):
    client = User(user.server, user.address, node=node)
    client.credentials = user.credentials
    return client.http("GET", "/.well-known/jmap").status


def draft_key(user):
    return user.web.get("/").expect().html.split('"secret":"')[1].split('"')[0]


def files(user, route, body=None):
    return user.http("POST" if body else "GET", f"/mail/api/files/{route}?application=cloud", body)


def connect_files(user):
    files(user, "connect", json.dumps({"user": "ann", "password": SECRET})).expect(200)


def new_links(site):
    """A calendar feed and an IMAP URL."""
    form = json.dumps({"kind": "calendar", "id": f"{site.user(WEB_USER)}/default", "enabled": True})
    answer = browser(site).http("POST", "/mail/api/collections/feed", form, {"Content-Type": "application/json"})
    with site.imap(1, WEB_USER, select="INBOX") as client:
        uid = ok(client.uid("SEARCH", "ALL"))[0].split()[0].decode()
        rump = f"imap://user{WEB_USER}%40{DOMAIN}@mx1.{DOMAIN}/INBOX/;uid={uid};urlauth=authuser"
        ok(client.xatom("GENURLAUTH", f'"{rump}"', "INTERNAL"))
        return answer.expect(200).json()["feed"], client.response("GENURLAUTH")[1][0].decode()


def links_work(site, links, node=1):
    feed, url = links
    status = DavClient(site, site.user(1), node).get(feed, authorization=None).status
    assert status in (200, 404), status
    with site.imap(node, 1) as client:
        ok(client.xatom("URLFETCH", url))
        return {status == 200, isinstance(client.response("URLFETCH")[1][0], tuple)}


pytestmark = pytest.mark.site(kind=GrowingSite, users=WEB_USER, room=4)


@pytest.fixture(scope="module", autouse=True)
def cleanup(site, stack):
    site.cleanup = stack


def test_mistakes_and_dry_runs_change_nothing(site):
    before = keys(site)
    for arguments in "--yes", "nonsense --yes", "node", "node --all --yes", f"node --domain {DOMAIN} --yes":
        equal(site.ask(1, "key", "rotate", *arguments.split(), check=False)[0], 2)
    assert "sessions end" in site.json("key", "rotate", "--all", "--dry-run")["plan"]
    equal(keys(site), before)


def test_load_begins_without_node_3(site):
    here = Path(site.cleanup.enter_context(tempfile.TemporaryDirectory()))
    apache = site.cleanup.enter_context(Apache(here, site.base + 1998))
    site.ask(1, "application", "set", "cloud", "--webdav-url", apache.url + "/{user}/", "--webdav-ca", here / "ca.pem")
    site.deliver(1, [WEB_USER], b"Subject: linked\r\n\r\ntext\r\n")
    connect_files(browser(site))
    site.load = Load(site, 1, pause=0.1)
    site.wait_equal()
    site.kill(3)
    site.old_disk = copy_disk(site, 3, "old-disk")
    wait_for("leaders", lambda: all(group["leader"] in (1, 2) for group in site.status(1)["groups"]), 60, 0.3)
    site.load.start()
    site.cleanup.callback(site.load.end)


def test_the_running_nodes_get_new_keys_twice(site):
    user = browser(site)
    for node in 1, 2:
        before = keys(site)
        rotate(site, "node", node=node)
        equal((changed(site, before), rotating(site)), ({"node-1", "node-2"}, {"node-3"}))
    equal(session_status(user, 2), 200)


def test_a_new_authority_ends_sessions_and_join_tokens(site):
    before, token, site.old_session = keys(site), site.ask(1, "node", "add", "late").strip(), browser(site)
    rotate(site, "authority")
    equal(changed(site, before), {"authority", "session"})
    assert "waiting for node-3;" in keys(site)["authority"]["next_step"]
    equal([session_status(site.old_session, node) for node in (1, 2)], [401, 401])
    code, _, error = join_late(site, token)
    assert code == 77 and "predates" in error, (code, error)


def test_a_new_session_key_leaves_stored_secrets_readable(site):
    old = browser(site)
    files(old, "folder").expect(200)
    connect_files(old)
    before, drafts, owner = keys(site), draft_key(old), console(site, "olga")
    owner.get("/keys").expect(text=before["session"]["id"])
    assert owner.submit("/keys/rotate", kind="session").path.startswith("/login")
    new = browser(site)
    equal(changed(site, before), {"session"})
    equal([session_status(user, node) for node in (1, 2) for user in (new, old)], [200, 401] * 2)
    files(new, "folder").expect(200)
    equal(draft_key(new), drafts)


def test_a_new_link_key_revokes_feeds_and_imap_urls(site):
    site.old_links = new_links(site)
    equal(links_work(site, site.old_links), {True})
    rotate(site, "links")
    equal(links_work(site, site.old_links), {False})
    site.links = new_links(site)
    equal(links_work(site, site.links, 2), {True})


def test_node_3_returns_by_itself_and_nothing_was_refused(site):
    before = keys(site)
    site.restart(3)
    settle(site)
    equal(changed(site, before), {"node-3"})
    equal((session_status(site.old_session, 3), links_work(site, site.old_links, 3)), (401, {False}))
    site.load.finish((1, 2, 3))
    assert not site.load.failures.keys() & {1, 2}, site.load.refusals


def test_a_copy_of_a_members_old_disk_is_shut_out(site):
    site.kill(3)
    assert_shut_out(site, 3, site.old_disk)
    site.restart(3)


def test_a_rotation_resumes_after_all_nodes_crash(site):
    before, user = keys(site), browser(site)
    file = Path(site.node(3)["dir"]) / "identity"
    old, command = file.read_bytes(), site.command_line("key", "rotate", "node", "--yes")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        wait_for("a new key on the disk", lambda: file.read_bytes() != old, 60, 0.0001)
        site.kill(3, 2, 1)
    site.restart_all()
    site.wait_equal()
    settle(site)
    equal(changed(site, before), {"node-1", "node-2", "node-3"})
    for node in 1, 2, 3:
        equal((session_status(user, node), session_status(site.old_session, node)), (200, 401))


def test_a_backup_restores_links_but_no_key_of_the_cluster(site):
    site.ask(1, "backup", "create", "--to", site.dir / "backup")
    with running_site(nodes=1, users=1) as new:
        before = keys(new)
        new.ask(1, "backup", "restore", "--from", site.dir / "backup", "--yes")
        equal((changed(new, before), rotating(new)), ({"links"}, set()))
        equal((links_work(new, site.links), links_work(new, site.old_links)), ({True}, {False}))
        equal(files(browser(new), "folder").json()["type"], "not_connected")
        rotate(new, "--all")
        equal(changed(new, before), set(before))


def test_a_node_joins_and_a_removed_nodes_disk_opens_nothing(site):
    equal(site.add(), 4)
    settle(site)
    user = browser(site, 3)
    site.kill(3)
    code, _, advice = site.ask(1, "node", "remove", 3, "--force", "--yes", check=False)
    assert code == 0 and "key rotate --all" in advice, advice
    before = keys(site)
    rotate(site, "--all", "--revoke", node=4)
    equal((changed(site, before), rotating(site)), (set(before), set()))
    equal((session_status(user, 4), links_work(site, site.links, 4)), (401, {False}))
    assert_shut_out(site, 3, copy_disk(site, 3, "removed-disk"))


def test_the_removed_node_rejoins_with_a_new_token(site):
    code, _, error = join(site, 3, site.ask(1, "node", "add", "node-3").strip())
    assert code == 0, error
    site.restart(3)
    settle(site)
    equal(session_status(browser(site), 3), 200)
    # It has taken a new key, so the copy of its disk has not become a member too.
    rotate(site, "session")
    site.kill(3)
    assert_shut_out(site, 3, site.dir / "removed-disk")


@pytest.mark.own_site(nodes=1, sites=3, front_nodes=1)
def test_front_only_nodes_and_an_offline_site_follow(site):
    nodes = range(1, site.count + 1)
    stores = [node for node in nodes if not site.node(node).get("front_only")]
    fronts = [node for node in nodes if node not in stores]
    before, away = keys(site), (stores[-1], fronts[-1])
    site.kill(*away)
    wait_for("a leader", lambda: site.status(1)["groups"][0]["leader"] in stores[:-1], 60, 0.3)
    rotate(site, "node", node=fronts[0])
    rotate(site, "authority", node=fronts[1])
    equal(len(rotating(site)), 3)
    site.restart_nodes(*away)
    settle(site)
    equal(changed(site, before), set(before) - {"links"})
    rotate(site, "node", node=fronts[-1])
    equal(rotating(site), set())
    site.kill(*nodes)
    site.restart_all()
    site.send_to(site.user(1), "across", node=fronts[-1])
    wait_inbox(site, fronts[0], site.user(1), ["across"])
    for node in fronts:
        equal([group["group"] for group in site.status(node)["groups"] if group["role"] != "remote"], [0])


@pytest.mark.own_site(nodes=1)
def test_the_cluster_refuses_a_token_from_before_the_authority(site):
    old = site.ask(1, "node", "add", "early").strip()
    rotate(site, "authority")
    new = site.ask(1, "node", "add", "late").strip()
    code, _, error = join_late(site, with_fingerprint_of(new, old))
    assert code == 77 and "predates" not in error, (code, error)
    equal(join_late(site, new)[0], 0)


@pytest.mark.own_site
def test_a_recovery_from_the_node_that_missed_it_locks_nobody_out(site):
    site.wait_equal()
    site.kill(3)
    wait_for("a quorum", lambda: site.ask(1, "key", "rotate", "node", "--yes", check=False)[0] == 0, 60, 1)
    rotate(site, "authority")
    site.send_to(site.user(1), "missed")
    rotated = keys(site)
    site.kill(1, 2)
    site.restart(3)
    wait_for("the recovery", lambda: site.ask(3, "cluster", "recover", "--yes", check=False)[0] == 0, 180, 1)
    site.restart_nodes(1, 2)
    wait_inbox(site, 3, site.user(1), ["missed"])
    site.wait_equal(180)
    settle(site)
    assert not changed(site, rotated) & {"authority", "session"}
