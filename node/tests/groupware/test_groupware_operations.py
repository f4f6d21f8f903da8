"""Backup, restore, undelete, purge, export, quota and account move of calendars and contacts, on two sites."""

import json
import re

import pytest
from console.pages import rows
from harness.davclient import DavClient, card, event, task
from harness.jmapclient import equal
from harness.site import running_site
from harness.waiting import wait_for
from harness.webclient import WebClient
from outside import NameServer
from testsite import PASSWORD, run_program

from groupware.dav.sharing import grant
from groupware.dav.support import create, new_user
from groupware.support import import_events, post

# More than one op, and than one page of deleted objects.
MANY = 600


def portrait(uid, size):
    return card(uid, f"Portrait {uid}", "PHOTO;ENCODING=b:" + "A" * size)


def filled_user(site, events=3, photo=100_000):
    user = new_user(site)
    user.work = user.calendars + "work/"
    create(user, "MKCALENDAR", user.work, "<d:displayname>Ажил</d:displayname><x:note>dead</x:note>").expect(201)
    equal(import_events(user, "work", events).json()["created"], events)
    user.put(user.calendar + "t.ics", task("t", "Pay <b>rent</b>")).expect(201)
    user.put(user.address_book + "p.vcf", portrait("p", photo)).expect(201)
    return user


def contents(user):
    """The objects and properties of all collections but the global address book."""
    paths = user.members(user.calendars) + user.members(user.address_books)
    return {
        path: (
            user.objects(path),
            [getattr(user.property(path, it), "text", None) for it in ("d:displayname", "x:note")],
        )
        for path in paths
        if not path.endswith(("/global/", "/inbox/", "/outbox/"))
    }


def deleted(user, *options):
    return [it["subject"] for it in user.site.json("undelete", user.address, "--list", *options)["messages"]]


def used(user):
    return int(user.property(user.calendar, "d:quota-used-bytes").text)


pytestmark = [pytest.mark.site(nodes=1, sites=2, users=2, outside=True), pytest.mark.usefixtures("empty_dns")]


def test_undelete_brings_back_objects_and_collections(site):
    user = filled_user(site, MANY)
    user.delete(user.calendar + "t.ics").expect(204)
    user.put(user.calendar + "t.ics", task("t", "Newer")).expect(201)
    before = contents(user)
    for path in user.calendar + "t.ics", user.address_book + "p.vcf", user.work:
        user.delete(path).expect(204)
    _, token = user.sync(user.address_book)
    equal(len(deleted(user)), MANY + 4)
    equal(deleted(user, "--mailbox", "Contacts"), ["Portrait p"])
    equal(deleted(user, "--mailbox", "INBOX") + deleted(user, "--before", "1h"), [])
    site.ask(1, "undelete", user.address, "--mailbox", "Calendars/Ажил", "--message-id", "e1", "--yes")
    equal((user.members(user.work), user.property(user.work, "x:note").text), ([user.work + "e1.ics"], "dead"))
    equal(site.json("undelete", user.address, "--yes", node=2)["messages"], MANY + 1)
    assert contents(user) == before
    equal((deleted(user), list(user.sync(user.address_book, token)[0])), ([], [user.address_book + "p.vcf"]))

    site.ask(1, "account", "remove", user.address, "--yes")
    site.ask(1, "undelete", user.address, "--yes")
    assert contents(user) == before


def test_users_undelete_a_calendar_without_its_shares(site):
    user, colleague = filled_user(site), new_user(site)
    grant(user, user.work, colleague, "d:read").expect(200)
    user.delete(user.work + "e0.ics").expect(204)
    user.delete(user.calendar + "t.ics").expect(204)
    before = contents(user)
    user.delete(user.work).expect(204)
    web = WebClient(user.port)
    web.log_in(user.address, PASSWORD, "/account").expect()
    assert "<b>rent" not in web.get("/account/undelete").expect(200, "Pay <b>rent</b>").html
    web.submit("/account/undelete/restore", id=rows(web)[0]).expect(200, "Restored")
    assert contents(user) == before and len(rows(web)) == 2
    colleague.get(f"{colleague.calendars}{user.address}~work/e1.ics").expect(404)


def test_deleting_makes_room_in_the_quota(site):
    user = new_user(site)
    book = user.address_book
    site.ask(1, "account", "quota", user.address, "100K")
    assert import_events(user, "default", MANY).status >= 400 and not user.members(user.calendar)
    for uid in "ab":
        user.put(book + uid, portrait(uid, 40_000)).expect(201)
    user.put(book + "c", portrait("c", 40_000)).expect(507)
    for uid in "ab":
        user.put(book + uid, portrait(uid, 41_000)).expect(204)
        user.delete(book + uid).expect(204)
    assert used(user) < 1000
    user.put(book + "c", portrait("c", 200_000)).expect(507)
    user.put(book + "c", portrait("c", 40_000)).expect(201)
    equal(deleted(user), ["Portrait b", "Portrait a"])
    # A purge takes the earlier versions too.
    equal(site.json("purge", user.address, "--mailbox", "Contacts", "--yes", "--wait", 0)["messages"], 4)


def test_an_export_has_a_file_for_each_collection(site):
    user, other, target = filled_user(site, MANY), new_user(site), site.dir / "export"
    user.proppatch(user.calendar, "<d:displayname>../up</d:displayname>").expect(207)
    report = site.json("export", "maildir", "--account", user.address, "--to", target, node=2)
    equal(report["accounts"][0]["objects"], MANY + 2)
    root = target / "groupware" / user.address
    files = {str(path.relative_to(root)): path.read_bytes() for path in root.glob("*/*")}
    counts = {name: len(re.findall(b"(?m)^UID:", text)) for name, text in files.items()}
    equal(counts, {"calendars/Ажил.ics": MANY, "calendars/_up.ics": 1, "contacts/Contacts.vcf": 1})
    for result in "created", "unchanged":
        path = f"import?kind=calendar&id={other.address}/default"
        equal(post(other, path, files["calendars/Ажил.ics"], "text/calendar").json()[result], MANY)


def test_a_moved_account_keeps_its_tokens_and_shares(site):
    user, colleague = filled_user(site), new_user(site)
    grant(user, user.work, colleague, "d:write").expect(200)
    user.delete(user.work + "e0.ics").expect(204)
    before, (_, token) = contents(user), user.sync(user.work)
    sites = {it["address"]: it["site"] for it in site.json("account", "list")}
    (other,) = set(sites.values()) - {sites[user.address]}
    site.ask(1, "account", "move", user.address, "--site", other)
    assert contents(user) == before == contents(user.on(2))
    colleague.put(f"{colleague.calendars}{user.address}~work/n.ics", event("n")).expect(201)
    for node in 1, 2:
        equal(list(user.on(node).sync(user.work, token)[0]), [user.work + "n.ics"])
    equal(deleted(user), ["Event 0"])


def test_a_share_ends_with_the_tenant_or_the_account(site):
    for tenant in "old", "new":
        site.ask(1, "tenant", "add", tenant)
    for domain in "one.test", "two.test":
        site.ask(1, "domain", "add", domain)
        site.ask(1, "tenant", "assign", domain, "old")
    owner, user = new_user(site, "one.test"), new_user(site, "two.test")
    grant(owner, owner.calendar, user, "d:read").expect(200)
    shared = f"{user.calendars}{owner.address}~default/"
    for tenant, status in ("new", 404), ("old", 207):
        site.ask(1, "tenant", "assign", "two.test", tenant)
        user.propfind(shared, "d:displayname").expect(status)
        equal(shared in user.members(user.calendars), status == 207)
    site.ask(1, "account", "remove", user.address, "--yes")
    site.ask(1, "account", "add", user.address, "--password", PASSWORD)
    user.propfind(shared, "d:displayname").expect(404)


def test_a_restore_adds_what_an_account_lacks(site):
    user, colleague, target = filled_user(site, MANY, photo=3_000_000), new_user(site), site.dir / "account"
    grant(user, user.calendar, colleague, "d:read").expect(200)
    create_backup = "backup", "create", "--to", target, "--account", user.address
    restore = "backup", "restore", "--from", target, "--account", user.address

    def size():
        return sum(path.stat().st_size for path in target.glob("*/*/*.json"))

    site.json(*create_backup, node=2)
    first = size()
    user.put(user.calendar + "later.ics", event("later")).expect(201)
    site.json(*create_backup)
    assert size() - first < first / 10
    site.json("backup", "prune", "--from", target, "--keep-last", 1, "--yes")
    saved = contents(user), contents(colleague)

    user.put(user.calendar + "later.ics", event("later", "Edited")).expect(204)
    edited = contents(user)
    for path in user.work, user.address_book + "p.vcf":
        user.delete(path).expect(204)
    options = ["--dry-run"], ["--mailbox", "INBOX", "--yes"], ["--yes"], ["--yes"]
    equal([site.json(*restore, *it)["objects"] for it in options], [MANY + 1, 0, MANY + 1, 0])
    assert contents(user) == edited

    site.ask(1, "account", "remove", user.address, "--yes")
    site.json(*restore, "--yes")
    assert (contents(user), contents(colleague)) == saved

    site.json("backup", "verify", "--from", target)
    max(target.glob("groupware/*/*"), key=lambda path: path.stat().st_size).write_text("[]")
    assert site.ask(1, "backup", "verify", "--from", target, check=False)[0]
    user.delete(user.calendar + "t.ics").expect(204)
    for options, status in ([], 404), (["--skip-corrupt"], 200):
        assert "events or contacts" in "".join(site.ask(1, *restore, "--yes", *options, check=False)[1:])
        user.get(user.calendar + "t.ics").expect(status)


def test_a_restore_tells_a_move_from_a_lost_copy(site):
    user, target = filled_user(site), site.dir / "moves"
    for path in user.calendar, user.work:
        user.put(path + "copied.ics", event("copied")).expect(201)
    user.put(user.calendar + "moved.ics", event("moved")).expect(201)
    site.json("backup", "create", "--to", target, "--account", user.address)
    user.delete(user.calendar + "moved.ics").expect(204)
    user.put(user.work + "renamed.ics", event("moved")).expect(201)
    expected = contents(user)
    user.delete(user.work + "copied.ics").expect(204)
    for option in "--dry-run", "--yes":
        equal(site.json("backup", "restore", "--from", target, "--account", user.address, option)["objects"], 1)
    assert contents(user) == expected


def test_a_prune_keeps_the_pages_in_use(site):
    user, target = filled_user(site), site.dir / "pruned"
    for title in "Outdated", "Current":
        user.put(user.calendar + "t.ics", task("t", title)).expect(204)
        site.json("backup", "create", "--to", target, "--account", user.address)
    for _ in range(2):
        run_program(site.binary, "backup", "prune", "--from", target, "--keep-last", "1", "--yes")
        equal(site.json("backup", "verify", "--from", target)["backups"], 1)
    pages = b"".join(path.read_bytes() for path in target.glob("groupware/*/*"))
    assert b"Current" in pages and b"Outdated" not in pages


def test_a_new_cluster_gets_everything(site):
    user, colleague, target = filled_user(site), new_user(site), site.dir / "whole"
    form = {"kind": "calendar", "id": f"{user.address}/work"}
    post(user, "share", json.dumps({**form, "grantee": "@example.test", "rights": "read"})).expect(200)
    feed = post(user, "feed", json.dumps({**form, "enabled": True})).json()["feed"]
    colleague.proppatch(f"{colleague.calendars}{user.address}~work/", "<d:displayname>Ours</d:displayname>").expect(207)
    site.json("backup", "create", "--to", target)
    user.put(user.calendar + "lost.ics", event("lost")).expect(201)
    _, token = user.sync(user.calendar)
    user.delete(user.calendar + "lost.ics").expect(204)
    with running_site(nodes=1, users=1, outside=True) as new, NameServer(new, []):
        early = DavClient(new, new.user(1))
        early.put(early.calendar + "a.ics", event("a")).expect(201)
        equal(new.ask(1, "backup", "restore", "--from", target, "--yes", check=False)[0], 73)
        early.delete(early.calendar + "a.ics").expect(204)
        new.json("backup", "restore", "--from", target, "--yes")
        for old in colleague, user:
            restored = DavClient(new, old.address)
            assert contents(restored) == contents(old)
        assert "Event 2" in restored.get(feed, authorization=None).expect(200).text
        equal(restored.sync(user.calendar, token)[0], None)


# Last, since it shortens the retention time.
def test_purge_and_expiry_spare_a_legal_hold(site):
    held, user = filled_user(site), filled_user(site)
    site.ask(1, "legal-hold", "add", held.address)
    for each in held, user:
        each.delete(each.address_book + "p.vcf").expect(204)
        each.delete(each.work).expect(204)
    equal(site.ask(1, "purge", held.address, "--yes", check=False)[0], 77)
    equal(site.json("purge", user.address, "--mailbox", "Contacts", "--yes", "--wait", 0)["messages"], 1)
    assert len(deleted(user)) == 4 and used(user) < 10_000
    site.ask(1, "setting", "set", "retention.deleted_mail", "10s")
    wait_for("the expiry", lambda: not deleted(user), 90, 1)
    equal((len(deleted(held)), len(user.members(user.calendar))), (5, 1))
    site.ask(1, "legal-hold", "remove", held.address, "--yes")
    wait_for("the expiry after the hold", lambda: not deleted(held), 90, 1)
