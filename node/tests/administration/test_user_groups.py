"""Groups get every kind of right, and leaving one ends them. For who is a member, see crate `admin`."""

import imaplib
import json
import time
import tomllib
from urllib.parse import quote

import pytest
import timing
from groupware.invitation_support import Person, meeting, parameters
from groupware.support import bring_back, leave_alone
from harness.jmapclient import Server, User, message
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import console, token
from harness.webclient import WebClient
from jmap.jmap_streams import EventSource
from testsite import DOMAIN, ok

from administration.teams import ALL, EVENT, fresh, listing, may_send_as, post, reach, subscribed

LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'

pytestmark = pytest.mark.site(nodes=1, users=1)


class Team:
    """A shared account that is open to a group of the same name."""

    def __init__(self, server, *members, access="write", domain=DOMAIN):
        self.server, self.address = server, fresh("team", domain)
        self.group, self.files = f"group:{self.address}", f"/dav/files/{self.address}/"
        self.inbox = f"Shared/{self.address}/INBOX"
        server.admin("account", "add", self.address, "--shared")
        server.admin("user-group", "add", self.address, *(it.address for it in members))
        server.admin("share", "add", self.address, self.group, "--access", access)
        server.admin("user-group", "send-as", self.address, "--grant", self.address)

    def change(self, option, user):
        self.server.admin("user-group", "members", self.address, option, user.address)


def test_a_member_has_the_whole_team_account_until_leaving(server):
    ann, bob = server.user(), server.user()
    team = Team(server, ann)
    assert (reach(ann, team.address), reach(bob, team.address)) == (ALL, set())
    ann.http("PUT", team.files + "plan", b"text").expect(201)
    event = f"/dav/calendars/{team.address}/default/a.ics"
    ann.http("PUT", event, EVENT.format("a"), {"Content-Type": "text/calendar"}).expect(201)
    team.change("--add", bob)
    assert reach(bob, team.address) == ALL
    assert team.address in [it["email"] for it in bob.call("Identity/get")["list"]]
    assert bob.http("GET", team.files + "plan").body == b"text"
    bob.http("GET", event).expect(200)
    ok(bob.imap().unsubscribe(team.inbox))
    assert subscribed(ann, team.address) - subscribed(bob, team.address) == {team.inbox}
    team.change("--remove", bob)
    assert (reach(ann, team.address), reach(bob, team.address)) == (ALL, set())
    for path in team.files + "plan", event:
        bob.http("GET", path).expect(404)


def test_a_persons_mail_is_shared_without_the_rest(server, tmp_path):
    boss, assistant, imported = server.user(), server.user(), fresh("new", DOMAIN)
    server.admin("share", "add", boss.address, assistant.address, "--access", "full")
    assert reach(assistant, boss.address) == {"mail", "jmap"}
    file = tmp_path / "import.toml"
    file.write_text(f'[accounts."{imported}"]\n')
    server.admin("config", "apply", str(file))
    server.admin("share", "add", imported, assistant.address)
    assert reach(assistant, imported) == {"mail", "jmap"}
    server.admin("account", "shared", imported)
    assert reach(assistant, imported) == ALL
    assistant.http("PUT", f"/dav/files/{imported}/a", b"text").expect(403)
    server.admin("account", "passwd", imported, "--password", "for the scanner")
    assert reach(assistant, imported) == ALL
    server.admin("account", "shared", imported, "--off")
    assert reach(assistant, imported) == {"mail", "jmap"}


def test_leaving_ends_what_is_open(server, site):
    ann, bob = server.user(), server.user()
    team, browser = Team(server, ann, bob, access="full"), bob.browser()
    team_id = server.json("account", "show", team.address)["id"]
    bob.http("PUT", team.files + "plan", b"text").expect(201)
    bob.http("LOCK", team.files + "plan", LOCK).expect(200)
    ann.http("PUT", team.files + "plan", b"new").expect(423)
    link = post(browser, f"drive/links?owner={team_id}&path=/plan").expect(200).json()["token"]
    visitor = WebClient(server.port("https"))
    visitor.get(f"/s/{link}").expect(200)
    selected, idling = bob.connect_imap(), bob.connect_imap()
    for client in selected, idling:
        ok(client.select(team.inbox))
    idling.send(b"i IDLE\r\n")
    assert idling.readline().startswith(b"+")
    events = EventSource(bob, "Email")
    site.send("sender@example.net", [team.address], message())
    assert list(events.changed()) == [f"A{team_id}"]
    with site.submission(1, bob.address) as submission:
        assert may_send_as(submission, team.address, ann.address)
        team.change("--remove", bob)
        assert not may_send_as(submission, team.address, ann.address)
    with pytest.raises(imaplib.IMAP4.abort):
        selected.fetch("1", "BODY.PEEK[]")
    idling.sock.settimeout(timing.limit(20))
    while not (line := idling.readline()).startswith(b"* BYE"):
        assert line
    for client in selected, idling:
        client.shutdown()
    browser.http("GET", f"/mail/api/drive/file?owner={team_id}&path=/plan").expect(404)
    visitor.get(f"/s/{link}").expect(404)
    ann.http("PUT", team.files + "plan", b"new").expect(204)
    # Bob's own mail ends what the stream had yet to report.
    for _ in range(2):
        site.send("sender@example.net", [team.address], message())
        time.sleep(1)
        bob.deliver(message())
        reported = set()
        while bob.account_id not in reported:
            reported |= set(events.changed())
    assert reported == {bob.account_id}


def test_users_share_with_an_alias(server):
    owner, ann, bob, sales = server.user(), server.user(), server.user(), fresh("sales", DOMAIN)
    server.admin("alias", "set", sales, ann.address, "partner@example.net")
    browser = owner.browser()
    ok(owner.imap().setacl("INBOX", sales, "lr"))
    assert f"group:{sales}" in ok(owner.imap().getacl("INBOX"))[0].decode()
    owner.http("MKCOL", f"/dav/files/{owner.address}/Offers").expect(201)
    post(browser, "drive/shares?path=/Offers", grantee=sales, rights="write").expect(200)
    calendar = f"{owner.address}/default"
    shared = post(browser, "collections/share", kind="calendar", id=calendar, grantee=sales, rights="read")
    assert shared.expect(200).json()["shares"] == [[f"group:{sales}", "read"]]
    assert browser.http("GET", f"/mail/api/collections/groups?q={sales[:9]}").json() == [f"group:{sales}"]
    expected = ALL - {"contacts"}
    assert (reach(ann, owner.address), reach(bob, owner.address)) == (expected, set())
    server.admin("alias", "set", sales, bob.address, "partner@example.net")
    assert (reach(ann, owner.address), reach(bob, owner.address)) == (set(), expected)
    ok(owner.imap().deleteacl("INBOX", f"group:{sales}"))
    post(browser, "drive/shares?path=/Offers", grantee=sales).expect(200)
    assert reach(bob, owner.address) == {"calendar"}


def test_groups_are_dav_principals(server):
    owner, ann, name, alias = server.user(), server.user(), f"R&D / {fresh('Köln', DOMAIN)}", fresh("all", DOMAIN)
    server.admin("user-group", "add", name, ann.address)
    server.admin("list", "add", alias, "--owner", owner.address, owner.address)
    principal = f"/dav/principals/{quote(f'group:{name}', safe='@')}/"
    book = f"/dav/addressbooks/{owner.address}/default/"

    def ask(user, path, name):
        body = f'<propfind xmlns="DAV:"><prop><{name}/></prop></propfind>'
        return user.http("PROPFIND", path, body, {"Depth": "0"}).expect(207).body.decode()

    def grant(*principals):
        ace = "<ace><principal><href>{}</href></principal><grant><privilege><read/></privilege></grant></ace>"
        return owner.http("ACL", book, f'<acl xmlns="DAV:">{"".join(map(ace.format, principals))}</acl>')

    assert principal in ask(ann, f"/dav/principals/{ann.address}/", "group-membership")
    assert ann.address not in ask(owner, principal, "group-member-set")
    search = "<property-search><prop><displayname/></prop><match>köln</match></property-search>"
    search = f'<principal-property-search xmlns="DAV:">{search}</principal-property-search>'
    assert principal in owner.http("REPORT", "/dav/principals/", search.encode()).expect(207).body.decode()
    grant(principal, f"/dav/principals/{alias}/").expect(200)
    assert principal in ask(owner, book, "acl") and f"group%3A{alias}" in ask(owner, book, "acl")
    assert reach(ann, owner.address) == {"contacts"}
    grant("/dav/principals/group:nobody@example.net/").expect(403)
    grant().expect(200)
    assert reach(ann, owner.address) == set()


def test_a_room_has_bookers_and_managers(server):
    member, manager, other = (Person(server) for _ in range(3))
    room, board = fresh("room", DOMAIN), fresh("board", DOMAIN)
    server.admin("account", "add", room, "--shared")
    server.site.expect_exit(2, "account", "bookers", room, "--only", member.address, error="no room")
    server.admin("account", "resource", room, "room")
    server.admin("user-group", "add", board, member.address)
    assert server.json("account", "bookers", room, "--only", board) == {"only": [f"group:{board}"]}
    server.admin("share", "add", room, manager.address, "--calendar", "default", "--access", "write")
    server.admin("share", "add", room, "anyone", "--calendar", "default")
    days = iter(range(1, 10))

    def book(person):
        uid = f"meeting{(day := next(days))}"
        person.save(meeting(uid, person, [room], start=f"2090020{day}T090000Z"))
        return wait_for(uid, lambda: set(parameters(person.read(uid), room)) - {"NEEDS-ACTION"}, 60).pop()

    assert [book(it) for it in (member, manager, other)] == ["ACCEPTED", "ACCEPTED", "DECLINED"]
    assert listing(User(server, other.address), f"/dav/calendars/{room}/default/").count(".ics<") == 3
    server.admin("user-group", "remove", board, "--yes")
    assert book(member) == "DECLINED"
    server.admin("account", "bookers", room, "--everyone")
    assert book(other) == "ACCEPTED"
    server.admin("share", "remove", room, "anyone", "--calendar", "default")


def test_an_administrator_shares_parts_of_an_account(server):
    ann, person, team = server.user(), server.user(), fresh("team", DOMAIN)
    server.admin("account", "add", team, "--shared")
    for option, name in ("--folder", "Sales/2040"), ("--calendar", "Duty"), ("--address-book", "Customers"):
        shares = server.json("share", "add", team, ann.address, option, name, "--access", "write")
        assert shares == [{"user": ann.address, "access": "write"}]
        server.site.expect_exit(67, "share", "add", person.address, ann.address, option, name, error="has no")
    assert reach(ann, team) == {"calendar", "contacts", "files"}
    ann.http("PUT", f"/dav/files/{team}/Sales/2040/a", b"text").expect(201)
    assert server.json("share", "remove", team, ann.address, "--calendar", "duty") == []
    assert reach(ann, team) == {"contacts", "files"}


def test_the_help_desk_changes_a_list_but_not_who_reads(server, site):
    owner, ann, desk, staff = server.user(), server.user(), server.user(), fresh("staff", DOMAIN)
    server.admin("list", "add", staff, "--owner", owner.address, ann.address)
    server.admin("share", "add", owner.address, staff)
    server.admin("admin", "add", "desk", "--role", "user-admin")
    api = token(site, "desk")
    api.call("PUT", f"/v1/lists/{staff}", {"add": [desk.address]})
    assert api.request("PUT", f"/v1/user-groups/{staff}", {"add": [desk.address]})[0] == 403
    assert reach(desk, owner.address) == set()
    web = console(site, "confirming")
    web.get(f"/lists/show?address={staff}").expect(200, "until an owner confirms them")
    web.submit("/user-groups/confirm").expect(200, "Saved")
    assert reach(desk, owner.address) == {"mail", "jmap"}
    assert "user-group.set" in server.admin("--json", "audit")


def test_the_console(server, site):
    ann, bob, web = server.user(), server.user(), console(site, "owner")
    name, info = f"Front desk, East@{DOMAIN}", fresh("info", DOMAIN)
    web.get("/user-groups")
    web.submit("/user-groups/add", name="Front desk, East", domain=DOMAIN, members=ann.address).expect(200, "Added")
    web.submit("/user-groups/show", members=bob.address).expect(200, "Saved")
    web.get("/shares/mailbox")
    web.submit("/shares/mailbox", address=info, members=f"group:{name}").expect(200, "Answers as it")
    assert server.json("user-group", "send-as", name) == [info]
    assert (reach(ann, info), reach(bob, info)) == (set(), ALL)
    web.get("/shares/item")
    web.submit("/shares/item", owner=ann.address, users=f"group:{name}").expect(200, "Saved")
    assert reach(bob, ann.address) == {"calendar"}
    server.admin("account", "resource", info, "room")
    web.get(f"/accounts/person?address={info}")
    only = f"group:{name}, {ann.address}"
    web.submit("/accounts/bookers", only=only).expect(400, "Tick the box")
    web.submit("/accounts/bookers", only=only, is_limited="on").expect(200, "Saved")
    assert set(server.json("account", "bookers", info)["only"]) == {f"group:{name}", ann.address}
    newcomer = fresh("new", DOMAIN)
    web.get("/accounts/add")
    web.submit("/accounts/add", address=newcomer, groups=f"group:{name}").expect(200, "has been added")
    assert newcomer in server.json("user-group", "members", name)
    web.get(f"/user-groups/show?name={quote(name)}")
    web.submit("/user-groups/remove").expect(200, "Removed")
    assert reach(bob, info) == set()


def test_nobody_sends_as_the_next_holder_of_an_address(server, site):
    boss, ann, group = server.user(), server.user(), fresh("office", DOMAIN)
    server.admin("user-group", "add", group, ann.address)
    server.admin("user-group", "send-as", group, "--grant", boss.address)
    server.admin("account", "send-as", ann.address, "--grant", boss.address)
    server.admin("account", "remove", boss.address, "--yes")
    server.admin("undelete", boss.address, "--yes")
    assert server.json("user-group", "send-as", group) == [boss.address]
    server.admin("account", "remove", boss.address, "--yes")
    server.user(address=boss.address)
    with site.submission(1, ann.address) as submission:
        assert not may_send_as(submission, boss.address, ann.address)


def test_groups_survive_a_restore_and_an_export(server, tmp_path):
    domain, backup, file = "kept.test", tmp_path / "backup", tmp_path / "cluster.toml"
    server.admin("domain", "add", domain)
    ann, bob, cid = (server.user(address=f"{name}@{domain}") for name in ("ann", "bob", "cid"))
    team = Team(server, ann, bob, domain=domain)
    server.admin("alias", "set", f"sales@{domain}", bob.address, cid.address)
    server.admin("user-group", "add", f"Head office@{domain}", team.group, f"sales@{domain}")
    server.admin("share", "add", ann.address, f"group:Head office@{domain}", "--calendar", "default")
    server.admin("user-group", "send-as", f"sales@{domain}", "--grant", ann.address)
    server.admin("account", "resource", team.address, "room")
    server.admin("account", "bookers", team.address, "--only", f"sales@{domain}", ann.address)
    server.admin("backup", "create", "--to", backup, "--domain", domain)
    exported = server.json("config", "export")
    kept = {
        section: {name: entry for name, entry in exported[section].items() if name.endswith(domain)}
        for section in ("domains", "accounts", "aliases", "user_groups", "shares")
    }
    assert len(kept["user_groups"]) == 3 and kept["shares"] == {team.address: {team.group: "write"}}
    assert kept["accounts"][team.address]["shared"]
    server.admin("config", "export", file)
    assert tomllib.loads(file.read_text())["user_groups"] == exported["user_groups"]
    assert server.json("config", "apply", file, "--prune", "--dry-run")["changes"] == []

    with running_site(nodes=1, users=1) as site:
        new = Server(site)
        with new.connections:
            new.admin("backup", "restore", "--from", backup, "--yes")
            assert reach(User(new, bob.address), team.address) == ALL
            assert reach(User(new, cid.address), ann.address) == {"calendar"}
    with running_site(nodes=1, users=1) as site:
        write_toml(file, kept)
        site.ask(1, "config", "apply", file)
        assert site.json("config", "apply", file)["changes"] == []
        assert site.json("user-group", "members", f"sales@{domain}") == [bob.address, cid.address]
        assert site.json("share", "list")[0]["covers_account"]
        del kept["user_groups"][team.address]
        write_toml(file, kept)
        site.expect_exit(78, "config", "apply", file, "--prune", "--yes", error="needs it")

    # A partial restore gives the accounts new ids, and revives no membership that has ended since.
    team.change("--remove", bob)
    for address in team.address, ann.address, bob.address, cid.address:
        server.admin("account", "remove", address, "--yes")
    server.admin("alias", "set", f"sales@{domain}", bob.address, "partner@example.net")
    server.admin("backup", "restore", "--from", backup, "--domain", domain, "--yes")
    ann, bob, cid = (User(server, it.address) for it in (ann, bob, cid))
    assert [reach(it, team.address) for it in (ann, bob)] == [ALL, set()]
    assert [reach(it, ann.address) for it in (bob, cid)] == [{"calendar"}, set()]
    assert ann.address in server.json("account", "bookers", team.address)["only"]


def write_toml(path, sections):
    lines = []
    for section, entries in sections.items():
        lines.append(f"[{section}]")
        for name, entry in entries.items():
            if isinstance(entry, dict):
                fields = ", ".join(f"{json.dumps(key)} = {json.dumps(value)}" for key, value in entry.items())
            lines.append(f"{json.dumps(name)} = {f'{{{fields}}}' if isinstance(entry, dict) else json.dumps(entry)}")
    path.write_text("\n".join(lines))


@pytest.mark.site(nodes=3, users=1)
def test_a_move_and_a_survivor_keep_the_rights(server, site):
    ann, bob = server.user(), server.user()
    team = Team(server, ann, bob)
    ann.http("PUT", team.files + "plan", b"text").expect(201)
    for address in team.address, ann.address:
        home = server.json("account", "show", address)["group"]
        server.admin("account", "move", address, "--group", 2 if home == 1 else 1)
    team.change("--remove", bob)
    leave_alone(site)
    ann, bob = ann.on(3), bob.on(3)
    assert (reach(ann, team.address), reach(bob, team.address)) == (ALL, set())
    ann.http("PUT", team.files + "plan", b"alone").expect(204)
    bring_back(site, 1, 2)
    assert ann.on(1).http("GET", team.files + "plan").body == b"alone"
