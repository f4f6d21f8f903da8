"""Calendars, contacts and Sieve scripts move in from a real Radicale, a real Dovecot and files. Needs root."""

import base64
import contextlib
import hashlib
import imaplib
import json
from urllib.parse import parse_qs, urlencode
from urllib.request import parse_http_list, parse_keqv_list

import pytest
from groupware.invitation_support import Person, has, meeting
from harness.certificates import server_context
from harness.davclient import NS, card, document, event, task
from harness.jmapclient import equal, message
from harness.messages import zipped
from harness.mocks import HttpHandler, TcpServer
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, ok

from migration.old_office import ADDRESS_BOOK, RIGHTS, OldOffice

COUNTS = ("created", "updated", "deleted", "present", "kept")
CONTACTS = "First Name,Last Name,E-mail Address,Mobile Phone\r\nJörg,Müller,jm@partner.example,{}\r\n"


class Office:
    """The old servers, and accounts that exist on both sides."""

    def __init__(self, server, people, old):
        self.server, self.people, self.old = server, people, old
        self.url = f"https://localhost:{old.ports['dav']}"
        self.password = self.file("password", PASSWORD)
        # Discovery starts at the root.
        self.file("rights", RIGHTS + "[root]\nuser: .+\ncollection:\npermissions: R\n")
        self.authority, self.issued = old.site.authority.certificate, old.site.authority.issue("localhost")
        self.trust = ["--ca-file", old.here / "old.pem"]
        self.master = ["--master-user", "admin", "--password-file", old.here / "admin.txt", *self.trust]

    def file(self, name, content):
        path = self.old.here / name
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return path

    def run(self, *arguments, code=0):
        """The counts that are not zero by collection, and what the command said."""
        status, out, said = self.server.admin("--json", "import", *arguments, check=False)
        equal(status, code, said)
        accounts = json.loads(out)["accounts"] if out.startswith("{\n") and "accounts" in out else []
        rows = (row for account in accounts for row in account["collections"])
        return {row["name"]: {key: row[key] for key in COUNTS if row[key]} for row in rows}, said + out

    def sync(self, person, *options, url=None, code=0):
        login = ["--password-file", self.password, *self.trust]
        return self.run("dav", person, "--server", url or self.url, *login, *options, code=code)

    def put(self, person, path, text):
        self.old.dav(person.address, "PUT", path, text)

    def describe(self, person, path, name, color, method="PROPPATCH"):
        properties = f"<d:displayname>{name}</d:displayname><i:calendar-color>{color}</i:calendar-color>"
        root = "d:propertyupdate" if method == "PROPPATCH" else "c:mkcalendar"
        self.old.dav(person.address, method, path, document(root, f"<d:set><d:prop>{properties}</d:prop></d:set>"))


def calendars(person):
    """{display name: path}"""
    found = person.propfind(person.calendars, "d:displayname", "d:resourcetype", depth=1).resources()
    paths = [path for path, it in found.items() if it["d:resourcetype"].find("c:calendar", NS) is not None]
    return {found[path]["d:displayname"].text: path for path in paths}


def titles(person, path):
    texts = person.objects(path).values()
    return sorted(
        line.split(":")[1] for text in texts for line in text.splitlines() if line.startswith(("SUMMARY", "FN"))
    )


def named(name, text):
    return text.replace("VERSION:2.0", f"VERSION:2.0\r\nX-WR-CALNAME:{name}", 1)


pytestmark = pytest.mark.site(nodes=1, users=1, outside=True)


@pytest.fixture(scope="module")
def office(site, server, stack):
    people = [Person(server) for _ in range(14)]
    return Office(server, people, stack.enter_context(OldOffice(site, [person.address for person in people])))


def test_collections_arrive_with_names_and_colors_and_nobody_is_invited(office):
    ann, bob = office.people.pop(), office.people.pop()
    office.describe(ann, "personal/", "Mine", "#112233ff", "MKCALENDAR")
    office.describe(ann, "a%20b/", "R&amp;D ü", "#445566ff", "MKCALENDAR")
    office.old.dav(ann.address, "MKCOL", "people/", ADDRESS_BOOK)
    office.put(ann, "personal/m@x.ics", meeting("m@x", ann, [bob]))
    office.put(ann, "a%20b/t%20t.ics", task("t", "Ship"))
    office.put(ann, "people/big.vcf", card("big", "Zoë", "NOTE:" + "long " * 30_000))
    expected = {"Mine": {"created": 1}, "R&D ü": {"created": 1}, "people": {"created": 1}}
    equal((office.sync(ann, "--dry-run")[0], list(calendars(ann))), (expected, ["Calendar"]))
    equal(office.sync(ann)[0], expected)
    paths = calendars(ann)
    equal((sorted(paths), paths["Mine"]), (["Mine", "R&D ü"], ann.calendar))
    equal(ann.property(paths["R&D ü"], "i:calendar-color").text, "#445566ff")
    equal(
        [titles(ann, it) for it in (ann.calendar, paths["R&D ü"], ann.address_book)], [["Planning"], ["Ship"], ["Zoë"]]
    )
    other_name = office.url.replace("localhost", "127.0.0.1")
    equal(office.sync(ann, url=other_name)[0], {name: {"present": 1} for name in expected})
    ann.save(meeting("new", ann, [bob], title="New"))
    bob.mail("Invitation: New")
    equal((len(bob.mails()), titles(bob, bob.calendar)), (1, ["New"]))


def test_later_runs_carry_changes_and_undo_nothing(office):
    ann = office.people.pop()
    office.describe(ann, "personal/", "Mine", "#111111ff", "MKCALENDAR")
    for name in "gone", "dropped", "used":
        office.describe(ann, f"{name}/", name, "#111111ff", "MKCALENDAR")
        office.put(ann, f"{name}/{name}.ics", event(name, name))
    for uid in "abcdefg":
        office.put(ann, f"personal/{uid}.ics", event(uid, uid))
    office.sync(ann)
    paths = calendars(ann)
    for uid in "cde":
        ann.save(event(uid, f"{uid} here"))
    ann.remove("f")
    ann.delete(paths["dropped"]).expect(204)
    ann.put(paths["used"] + "own.ics", event("own", "own")).expect(201)
    ann.proppatch(ann.calendar, "<d:displayname>Renamed</d:displayname>").expect(207)
    for uid in "acfh":
        office.put(ann, f"personal/{uid}.ics", event(uid, f"{uid} there"))
    for path in "personal/b.ics", "personal/d.ics", "gone/", "used/":
        office.old.dav(ann.address, "DELETE", path)
    office.describe(ann, "personal/", "Other", "#222222ff")
    expected = {
        "Renamed": {"created": 1, "updated": 1, "deleted": 1, "present": 1, "kept": 3},
        "dropped": {"kept": 1},
        "(deleted at the source)": {"deleted": 2},
    }
    equal(office.sync(ann, "--dry-run")[0], expected)
    counts, said = office.sync(ann)
    equal(counts, expected)
    has(said, '"c there" differs at the source', "dropped: it was deleted here")
    equal(titles(ann, ann.calendar), ["a there", "c here", "d here", "e here", "g", "h there"])
    equal((sorted(calendars(ann)), titles(ann, paths["used"])), (["Renamed", "used"], ["own"]))
    equal(ann.property(ann.calendar, "i:calendar-color").text, "#222222ff")
    equal(office.sync(ann)[0], {"Renamed": {"present": 3, "kept": 3}, "dropped": {"kept": 1}})
    office.server.admin("undelete", ann, "--mailbox", "Calendars", "--yes")
    assert {"b", "gone"} <= {title for path in calendars(ann).values() for title in titles(ann, path)}


def test_a_source_that_lists_nothing_deletes_nothing(office):
    ann = office.people.pop()
    office.old.add_collections(ann.address)
    office.sync(ann)
    office.old.dav(ann.address, "DELETE", "work/first.ics")
    office.old.dav(ann.address, "DELETE", "people/")
    has(office.sync(ann)[1], "lists nothing in it", "lists no address books")
    equal([len(ann.members(it)) for it in (ann.calendar, ann.address_book)], [1, 1])


def test_a_master_user_imports_a_domain(office):
    ann, bob = office.people.pop(), office.people.pop()
    for person in ann, bob:
        office.old.add_collections(person.address)
    has(office.run("dav", ann, "--server", office.url, *office.master, code=2)[1], "{user}")
    office.run("dav", "--domain", DOMAIN, "--server", office.url + "/{user}/", "--exclude", "People", *office.master)
    for person in ann, bob:
        equal((titles(person, person.calendar), person.members(person.address_book)), ([f"first of {person}"], []))
    wrong = ["--password-file", office.file("wrong", "wrong"), *office.trust]
    has(office.run("dav", ann, "--server", office.url, *wrong, code=1)[1], "refused the login")
    has(office.run("dav", ann, "--server", office.url, "--password-file", office.password, code=1)[1], "--ca-file")


class Flaky(HttpHandler):
    """A calendar without reports, whose listing may be cut short. An object that is None cannot be read."""

    objects, end = {}, ""

    def do_PROPFIND(self):
        self.read_body()
        found = {"/c/": "<resourcetype><collection/><calendar/></resourcetype>", **dict.fromkeys(self.objects, "")}
        rows = (
            f"<response><href>{href}</href><propstat><prop>{it}</prop></propstat></response>"
            for href, it in found.items()
        )
        self.reply(207, f"<multistatus xmlns='DAV:'>{''.join(rows)}{self.end}</multistatus>")

    def do_REPORT(self):
        self.read_body()
        self.reply(500)

    def do_GET(self):
        self.reply(*((200, self.objects[self.path]) if self.objects[self.path] else (403,)))


def test_a_broken_object_or_a_cut_listing_is_reported(office):
    ann = office.people.pop()
    Flaky.objects = {"/c/a": event("a", "a"), "/c/b": named("x\r\nMETHOD:PUBLISH", event("b", "b"))}
    Flaky.objects |= {"/c/bad": event("bad", start="soon"), "/c/locked": None}
    with TcpServer(Flaky) as source:
        url = f"http://127.0.0.1:{source.port}/c/"
        counts, said = office.sync(ann, url=url, code=1)
        equal(counts, {"c": {"created": 2}})
        has(said, "c: bad: ", "c: locked: GET /c/locked got 403")
        Flaky.objects = {"/c/a": event("a", "a")}
        Flaky.end = "<response><href>/c/</href><status>HTTP/1.1 507 Insufficient Storage</status></response>"
        has(office.sync(ann, url=url, code=1)[1], "lists only a part")
        equal(titles(ann, calendars(ann)["c"]), ["a", "b"])
        Flaky.end = ""
        equal(office.sync(ann, url=url)[0], {"c": {"present": 1, "deleted": 1}})


class Guarded(Flaky):
    """The same behind Digest or OAuth. A nonce or a token lasts for two requests."""

    objects, end = {"/c/a": event("a", "a"), "/c/b": event("b", "b")}, ""
    scheme, uses, seen, grants = "Digest", 0, set(), []
    # What the web server in front of it answers for /.well-known/.
    well_known = 404

    def is_allowed(self, scheme, credentials):
        secret = str(Guarded.uses // 2)
        if scheme != "Digest":
            return (scheme, credentials) == (self.scheme, secret)

        def md5(*parts):
            return hashlib.md5(":".join(parts).encode()).hexdigest()

        it = parse_keqv_list(parse_http_list(credentials))
        login, request = md5(it["username"], "Baikal, DAV", PASSWORD), md5(self.command, self.path)
        return it["response"] == md5(login, secret, it["nc"], it["cnonce"], "auth", request)

    def parse_request(self):
        super().parse_request()
        if self.command == "POST":
            return True
        scheme, _, credentials = self.headers.get("Authorization", "").partition(" ")
        self.seen.add(scheme)
        if self.path.startswith("/.well-known/"):
            self.read_body()
            self.reply(self.well_known)
            return False
        if self.is_allowed(scheme, credentials):
            Guarded.uses += 1
            return True
        self.read_body()
        challenge = f'{self.scheme} realm="Baikal, DAV",qop="auth",nonce="{Guarded.uses // 2}"'
        self.reply(401, headers={"WWW-Authenticate": challenge})
        return False

    def do_POST(self):
        self.grants.append(parse_qs(self.read_body().decode()))
        self.reply(200, json.dumps({"access_token": str(Guarded.uses // 2)}))


@contextlib.contextmanager
def guarded(office, scheme, has_tls):
    Guarded.scheme, Guarded.seen = scheme, set()
    with TcpServer(Guarded, tls=server_context(*office.issued) if has_tls else None) as source:
        yield f"{'https' if has_tls else 'http'}://localhost:{source.port}"


def test_a_server_that_wants_digest_gets_it(office):
    ann = office.people.pop()
    runs = (False, {"created": 2}, {"", "Digest"}), (True, {"present": 2}, {"Basic", "Digest"})
    for has_tls, counts, schemes in runs:
        with guarded(office, "Digest", has_tls) as url:
            options = ["dav", ann, "--server", url + "/c/", "--ca-file", office.authority, "--password-file"]
            equal(office.run(*options, office.password)[0], {"c": counts})
            has(office.run(*options, office.file("wrong", "wrong"), code=1)[1], "check the login name and the password")
            equal(Guarded.seen, schemes)


def test_a_missing_well_known_url_does_not_reveal_the_password(office):
    ann = office.people.pop()
    for status in 404, 405, 403, 200, 500:
        Guarded.well_known = status
        with guarded(office, "Digest", False) as url:
            office.sync(ann, url=url)
            equal(Guarded.seen, {"", "Digest"}, status)


def test_a_server_that_wants_oauth_gets_fresh_tokens(office):
    ann = office.people.pop()
    with guarded(office, "Bearer", True) as url:
        options = ["dav", ann, "--server", url + "/c/", "--ca-file", office.authority]
        has(office.run(*options, "--password-file", office.password, code=1)[1], "--token-url")
        key = {"client_email": "app@test", "private_key": (office.old.here / "key.pem").read_text(), "token_uri": url}
        by_key = ["--service-account-file", office.file("key.json", json.dumps(key))]
        equal(office.run(*options, *by_key)[0], {"c": {"created": 2}})
        claims = json.loads(base64.urlsafe_b64decode(Guarded.grants[-1]["assertion"][0].split(".")[1] + "=="))
        has(claims["sub"] + claims["scope"], ann.address, "auth/calendar", "auth/carddav")
        client = ["--token-url", url, "--client-id", "app"]
        by_token = [*client, "--refresh-token-file", office.file("token", "refresh")]
        equal(office.run(*options, *by_token)[0], {"c": {"present": 2}})
        equal(Guarded.grants[-1]["refresh_token"], ["refresh"])
        # Each of these would give all accounts the same data, or show a token to others.
        has(office.run(*options, *client, "--password-file", office.password, code=2)[1], "{user}")
        has(office.run("dav", "--domain", DOMAIN, "--server", url, *by_token, code=2)[1], "one account")
        has(office.run("dav", ann, "--server", url.replace("https", "http"), *by_key, code=2)[1], "https://")


def test_files_are_imported_by_the_command_and_the_webmail(office):
    ann, bob = office.people.pop(), office.people.pop()

    def export(person, title, phone):
        team = named("Team", event("t", "Team day").replace("DTSTAMP:2026", f"DTSTAMP:202{phone}"))
        main = named(person, event("m", title))
        return zipped({f"{person}.ics": main, "t@group.ics": team, "all.csv": CONTACTS.format(phone).encode("cp1252")})

    def run(title, phone):
        return office.run("groupware", ann, "--path", office.file("export.zip", export(ann, title, phone)))[0]

    equal(run("One", 1), {name: {"created": 1} for name in ("Calendar", "Team", "Contacts")})
    ann.save(event("m", "Mine"))
    equal(run("Two", 2), {"Calendar": {"kept": 1}, "Team": {"present": 1}, "Contacts": {"updated": 1}})
    has("".join(ann.objects(ann.address_book).values()), "FN:Jörg Müller", "TEL;TYPE=CELL:2")
    for kind in "calendar", "addressbook":
        query = urlencode({"kind": kind, "id": f"{bob}/default"})
        response = bob.user.browser().http("POST", f"/mail/api/collections/import?{query}", export(bob, "One", 1))
        has(" ".join(response.expect(200).json()["reasons"]), "import it into")
    equal(
        {name: titles(bob, path) for name, path in calendars(bob).items()}, {"Calendar": ["One"], "Team": ["Team day"]}
    )
    equal(titles(bob, bob.address_book), ["Jörg Müller"])


def test_dovecots_scripts_go_on_sorting(office):
    ann, bob = office.people.pop(), office.people.pop()
    script = 'require "fileinto"; if header :is "subject" "x" { fileinto "No.Such"; } fileinto "Projects.Roof";'
    for person in ann, bob:
        with imaplib.IMAP4(*office.old.imap, timeout=120) as client:
            client.login(person.address, PASSWORD)
            ok(client.create("Projects.Roof"))
        office.old.put_script(person.address, script)
        office.server.admin(
            "import", "imap", person, "--server", f"localhost:{office.old.ports['imaps']}", *office.master
        )
    by_server = [ann, "--server", f"localhost:{office.old.ports['sieve']}", *office.master]
    for person, arguments in (ann, by_server), (bob, [bob, "--path", office.old.here / "homes/{local}"]):
        counts, said = office.run("sieve", *arguments)
        equal(counts, {"Scripts": {"created": 1}})
        has(said, '"Projects.Roof" as "Projects/Roof"', '"No.Such" goes to INBOX')
        person.user.deliver(message())
        roof = person.user.mailbox("Roof")
        wait_for("the message", lambda user=person.user, roof=roof: user.get("Mailbox", roof)["totalEmails"] == 1)
        equal(office.run("sieve", *arguments)[0], {"Scripts": {"present": 1}})
    office.old.put_script(ann.address, "keep;")
    equal(office.run("sieve", *by_server)[0], {"Scripts": {"updated": 1}})
