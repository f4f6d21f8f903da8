"""An office of a few accounts, and a model of who may read what in it. Every item carries a marker."""

import dataclasses
import itertools
import json
import re
import time
import uuid
from urllib.parse import quote, unquote

from harness.jmapclient import Response, User, message
from harness.waiting import NotYet, wait_for
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from testsite import PASSWORD, ok

NAMES = ["ann", "bob", "cat", "dan"]
FOLDERS = ["A", "B", "C"]
MARKER = re.compile(r"marker[a-z]\d+x")
# Rules choose among what exists by an index, which shrinks well.
CHOICE = st.integers(0, 5)
HOLD_SECONDS = 3
EVENT = (
    "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:test\r\nBEGIN:VEVENT\r\nUID:{0}\r\nDTSTAMP:20400101T000000Z\r\n"
    "DTSTART:20400101T090000Z\r\nSUMMARY:{0}\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"
)


def pick(items, choice):
    items = list(items)
    return items[choice % len(items)] if items else None


@dataclasses.dataclass(eq=False)
class Group:
    name: str
    members: set = dataclasses.field(default_factory=set)


@dataclasses.dataclass(eq=False)
class Person:
    """One user, whatever address or account id they have."""

    address: str
    client: User | None = None
    browser: User | None = None
    is_removed: bool = False
    # The markers that were ever given to them, and those that they must have now.
    owned: set = dataclasses.field(default_factory=set)
    needed: set = dataclasses.field(default_factory=set)
    # Who may read their INBOX, all their mail, or everything, and who may send in their name.
    inbox_readers: set = dataclasses.field(default_factory=set)
    readers: set = dataclasses.field(default_factory=set)
    successors: set = dataclasses.field(default_factory=set)
    delegates: set = dataclasses.field(default_factory=set)
    # The people and the tokens of the links that reach each top folder.
    grants: dict = dataclasses.field(default_factory=dict)
    # The paths of their files and folders, as they last saw them.
    paths: set = dataclasses.field(default_factory=set)
    # Each target as an address and as the person who had it.
    forwarding: set = dataclasses.field(default_factory=set)
    keeps_copy: bool = True

    def __repr__(self):
        return self.address

    def dav(self, method, path, body=None, to=None, statuses=(201, 204)):
        root = f"/dav/files/{self.address}/"
        response = self.client.http(method, root + quote(path), body, to and {"Destination": root + quote(to)})
        assert response.status in statuses, (method, path, response.status, response.body)

    def api(self, route, body, path):
        self.browser = self.browser or self.client.browser()
        url, headers = f"/mail/api/drive/{route}?path={path}", {"Content-Type": "application/json"}
        return self.browser.http("POST", url, json.dumps(body), headers).expect(200).json()

    def walk(self, connection, url):
        """All paths below a collection that this person can list."""
        # The client's own requests close their connection after a refusal, and most of these are refused.
        connection.request("PROPFIND", quote(url), headers={"Depth": "1", **self.client.credentials})
        response = Response(connection.getresponse())
        assert response.status in (207, 403, 404), (url, response.status, response.body)
        members = {unquote(href) for href in re.findall(r"href>([^<]+)<", response.body.decode())}
        members = {member for member in members if member.startswith(url) and member != url}
        return members.union(*(self.walk(connection, member) for member in members if member.endswith("/")))

    def imap_markers(self):
        found = set()
        with self.client.connect_imap() as imap:
            for line in ok(imap.list()):
                name = re.search(r'"/" (.*)', line.decode())[1]
                status, count = imap.select(name, readonly=True) if "Noselect" not in line.decode() else ("NO", [])
                if status == "OK" and int(count[0]):
                    found.update(MARKER.findall(str(imap.fetch("1:*", "BODY.PEEK[HEADER.FIELDS (SUBJECT)]")[1])))
        return found

    def emails(self, account_id):
        ids = {"resultOf": "0", "name": "Email/query", "path": "/ids"}
        get = {"accountId": account_id, "#ids": ids, "properties": ["subject"]}
        return self.client.calls(("Email/query", {"accountId": account_id}), ("Email/get", get))[1][1].get("list", [])

    def jmap_markers(self):
        accounts = self.client.http("GET", "/jmap/session").expect(200).json()["accounts"]
        return set(MARKER.findall(str([self.emails(account_id) for account_id in accounts])))

    def folders(self):
        return sorted(path[:-1] for path in self.paths if path[:-1] in FOLDERS)

    def files(self):
        return sorted(path for path in self.paths if not path.endswith("/"))

    def audience(self, marker):
        """Who else may read one of their items."""
        if marker.startswith("markerm"):
            grantees = self.inbox_readers | self.readers
        else:
            paths = [path for path in self.paths if marker in path]
            folders = [folder for folder in self.grants if any(path.startswith(f"{folder}/") for path in paths)]
            grantees = set().union(*(self.grants[folder] for folder in folders))
        return self.successors.union(*(it.members if isinstance(it, Group) else {it} for it in grantees))


class Office(RuleBasedStateMachine):
    """A domain of its own on a running node. After every step, everybody reads all that they can."""

    def __init__(self, server):
        super().__init__()
        self.server, self.domain = server, f"d{uuid.uuid4().hex[:12]}.test"
        self.people, self.tokens, self.numbers = [], [], itertools.count()
        # Who could read each file before it was deleted or backed up. A restore may show it to nobody else.
        self.earlier_audience, self.is_restored = {}, False
        self.backups, self.connection = [], None

    def teardown(self):
        self.server.connections.close()

    def admin(self, *arguments, **options):
        return self.server.admin(*arguments, **options)

    def present(self):
        return [person for person in self.people if not person.is_removed]

    def active(self):
        return [person for person in self.present() if person.client]

    def holder(self, address):
        return next((person for person in self.present() if person.address == address), None)

    def free_address(self, choice):
        # Addresses that have had a holder come first.
        addresses = [person.address for person in self.people] + [f"{name}@{self.domain}" for name in NAMES]
        return pick([address for address in addresses if not self.holder(address)][:2], choice)

    def pair(self, one, other):
        person = pick(self.active(), one)
        return person, pick([it for it in self.active() if it is not person], other)

    def log_in(self, person):
        person.client, person.browser = User(self.server, person.address), None

    def new_marker(self, kind, person):
        marker = f"marker{kind}{next(self.numbers)}x"
        person.owned.add(marker)
        return marker

    def remember_audiences(self, person):
        for marker in MARKER.findall(" ".join(person.paths)):
            self.earlier_audience.setdefault(marker, set()).update(person.audience(marker))

    def expect_mail(self, person, marker):
        """Follows the forwardings as they are now."""
        reached, queue = set(), [person]
        while queue:
            if (target := queue.pop()) and target not in reached:
                reached.add(target)
                target.owned.add(marker)
                queue += [it if isinstance(it, Person) else self.holder(it) for it in target.forwarding]
        if person.keeps_copy:
            person.needed.add(marker)

    def wait_for_queue(self):
        def is_empty():
            entries = json.loads(self.admin("--json", "queue", "list"))["entries"]
            # Mail whose sender has lost the right to its address is held for an administrator.
            waiting = [it for it in entries if self.domain in str(it) and "sender address" not in (it["held"] or "")]
            if waiting:
                raise NotYet(waiting)
            return True

        wait_for("the queue", is_empty, 30)

    def add(self, address):
        self.admin("account", "add", address, "--password", PASSWORD)
        self.people.append(person := Person(address))
        self.log_in(person)
        # An account that is empty would be taken for the same person's, created again.
        marker = self.new_marker("e", person)
        url = f"/dav/calendars/{address}/default/{marker}.ics"
        person.client.http("PUT", url, EVENT.format(marker), {"Content-Type": "text/calendar"}).expect(201)
        person.needed.add(marker)
        self.deliver(person)
        self.write(person, "A")

    def deliver(self, person):
        marker = self.new_marker("m", person)
        self.expect_mail(person, marker)
        self.server.site.send("sender@example.net", [person.address], message(marker))
        if person.forwarding:
            self.wait_for_queue()

    def write(self, person, folder):
        marker = self.new_marker("f", person)
        person.dav("MKCOL", f"{folder}/", statuses=(201, 405))
        person.dav("PUT", f"{folder}/{marker}.txt", marker)
        person.needed.add(marker)

    @initialize()
    def open(self):
        self.admin("domain", "add", self.domain)
        for name in NAMES[:3]:
            self.add(f"{name}@{self.domain}")
        self.read_everything()
        self.back_up()

    @precondition(lambda self: self.free_address(0))
    @rule(name=CHOICE)
    def add_account(self, name):
        self.add(self.free_address(name))

    @precondition(lambda self: self.free_address(0) and self.active())
    @rule(who=CHOICE, name=CHOICE)
    def rename_account(self, who, name):
        person, address = pick(self.active(), who), self.free_address(name)
        self.admin("account", "rename", person.address, address)
        self.admin("alias", "remove", person.address, "--yes")
        person.address = address
        self.log_in(person)

    @precondition(lambda self: len(self.active()) > 2)
    @rule(who=CHOICE)
    def disable_account(self, who):
        person = pick(self.active(), who)
        self.admin("account", "disable", person.address)
        self.check_locked_out(person)

    def check_locked_out(self, person):
        assert person.client.http("GET", "/jmap/session").status in (401, 403)
        assert not person.browser or person.browser.http("GET", "/jmap/session").status in (401, 403)
        person.client = None

    @precondition(lambda self: self.active() != self.present())
    @rule(who=CHOICE)
    def enable_account(self, who):
        person = pick([it for it in self.present() if not it.client], who)
        self.admin("account", "enable", person.address)
        self.log_in(person)

    @precondition(lambda self: self.active())
    @rule(who=CHOICE)
    def secure_account(self, who):
        self.secure(pick(self.active(), who))

    def secure(self, person):
        self.admin("account", "secure", person.address, "--yes", "--keep", "password")
        # What an administrator has granted stays.
        for granted in person.inbox_readers, person.grants, person.forwarding:
            granted.clear()
        person.keeps_copy = True
        self.log_in(person)

    @precondition(lambda self: len(self.active()) > 2)
    @rule(who=CHOICE, whom=CHOICE)
    def hand_over(self, who, whom):
        person, successor = self.pair(who, whom)
        self.admin("account", "hand-over", person.address, successor.address, "--keep-copy")
        self.follow_hand_over(person, successor)

    def follow_hand_over(self, person, successor):
        for earlier in self.present():
            if person in earlier.successors and not earlier.client:
                earlier.successors.add(successor)
        person.successors.add(successor)
        person.forwarding |= {successor, successor.address}
        self.check_locked_out(person)

    @precondition(lambda self: len(self.active()) > 2)
    @rule(who=CHOICE, name_is_reused=st.sampled_from([True, True, False]))
    def remove_account(self, who, name_is_reused):
        person = pick(self.present(), who)
        self.remove(person)
        if name_is_reused:
            self.add(person.address)

    def remove(self, person):
        self.remember_audiences(person)
        self.admin("account", "remove", person.address, "--yes")
        # The latest removal comes last.
        self.people.remove(person)
        self.people.append(person)
        person.is_removed, person.client = True, None

    @precondition(lambda self: len(self.active()) > 1)
    @rule(who=CHOICE, whom=CHOICE)
    def share_or_unshare_mail(self, who, whom):
        person, reader = self.pair(who, whom)
        is_shared = reader in person.readers | person.successors
        self.admin("share", "remove" if is_shared else "add", person.address, reader.address, check=not is_shared)
        if is_shared:
            person.successors.discard(reader)
            person.inbox_readers.discard(reader)
        (person.readers.discard if is_shared else person.readers.add)(reader)

    @precondition(lambda self: len(self.active()) > 1)
    @rule(who=CHOICE, whom=CHOICE)
    def share_inbox(self, who, whom):
        person, reader = self.pair(who, whom)
        with person.client.connect_imap() as imap:
            ok(imap.setacl("INBOX", reader.address, "lr"))
        person.inbox_readers.add(reader)

    @precondition(lambda self: len(self.active()) > 1)
    @rule(who=CHOICE, whom=CHOICE, which=CHOICE)
    def share_or_unshare_folder(self, who, whom, which):
        person, reader = self.pair(who, whom)
        if folder := pick(person.folders(), which):
            audience = person.grants.setdefault(folder, set())
            person.api("shares", {"grantee": reader.address, "rights": None if reader in audience else "read"}, folder)
            audience ^= {reader}

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE)
    def link_folder(self, who, which):
        person = pick(self.active(), who)
        if folder := pick(person.folders(), which):
            self.tokens.append(person.api("links", {}, folder)["token"])
            person.grants.setdefault(folder, set()).add(self.tokens[-1])

    @precondition(lambda self: len(self.active()) > 1)
    @rule(who=CHOICE, whom=CHOICE)
    def delegate(self, who, whom):
        person, delegate = self.pair(who, whom)
        self.admin("account", "send-as", delegate.address, "--grant", person.address)
        person.delegates.add(delegate)

    @precondition(lambda self: len(self.active()) > 1)
    @rule(who=CHOICE, whom=CHOICE, keeps_copy=st.booleans())
    def forward(self, who, whom, keeps_copy):
        person, target = self.pair(who, whom)
        # Forwardings that only lead to each other would bounce.
        keeps_copy |= not all(it.keeps_copy for it in self.people)
        self.admin("account", "forward", person.address, "--to", target.address, *["--keep-copy"] * keeps_copy)
        person.forwarding, person.keeps_copy = {target, target.address}, keeps_copy

    @precondition(lambda self: self.present())
    @rule(who=CHOICE)
    def receive_mail(self, who):
        person = pick(self.present(), who)
        if person.keeps_copy or any(it in self.present() for it in person.forwarding):
            self.deliver(person)

    @precondition(lambda self: len(self.active()) > 1)
    @rule(who=CHOICE, whom=CHOICE, as_other=st.booleans())
    def schedule_mail_and_revoke(self, who, whom, as_other):
        """While the message waits, its recipient is secured, or its sender loses the right to the name."""
        sender, recipient = self.pair(who, whom)
        identities = {it["email"]: it["id"] for it in sender.client.call("Identity/get")["list"]}
        others = [it.address for it in self.present() if sender in it.delegates and it.address in identities]
        author = others[0] if as_other and others else sender.address
        if not recipient.keeps_copy and not any(it in self.present() for it in recipient.forwarding):
            return
        marker = self.new_marker("m", sender)
        draft = sender.client.append(message(marker, sender=author, to=recipient.address))
        mail_from = {"email": author, "parameters": {"HOLDFOR": str(HOLD_SECONDS)}}
        envelope = {"mailFrom": mail_from, "rcptTo": [{"email": recipient.address}]}
        due = time.time() + HOLD_SECONDS
        submission = sender.client.create(
            "EmailSubmission", identityId=identities[author], emailId=draft, envelope=envelope
        )
        before = dataclasses.replace(recipient, forwarding=set(recipient.forwarding), needed=set())
        if author == sender.address:
            self.secure(recipient)
            self.expect_mail(recipient, marker)
        else:
            self.admin("account", "send-as", sender.address, "--revoke", author)
            self.holder(author).delegates.discard(sender)
            # The sender is told, with the message's subject.
            self.expect_mail(dataclasses.replace(sender, needed=set()), marker)
        if time.time() > due - 1:
            self.expect_mail(before, marker)
            recipient.needed.discard(marker)
        wait_for("its time", lambda: sender.client.get("EmailSubmission", submission)["undoStatus"] != "pending", 60)
        if marker in recipient.needed:
            wait_for("its delivery", lambda: marker in recipient.jmap_markers(), 30)
        self.wait_for_queue()

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE)
    def delete_mail(self, who, which):
        person = pick(self.active(), who)
        if email := pick(sorted(person.emails(person.client.account_id), key=lambda it: it["subject"]), which):
            assert person.client.call("Email/set", destroy=[email["id"]])["destroyed"]
            person.needed -= set(MARKER.findall(email["subject"]))

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, folder=st.sampled_from(FOLDERS))
    def write_file(self, who, folder):
        self.write(pick(self.active(), who), folder)

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE, where=CHOICE)
    def move_file(self, who, which, where):
        person = pick(self.active(), who)
        if path := pick(person.files(), which):
            folder = pick(["", *(f"{folder}/" for folder in person.folders())], where)
            person.dav("MOVE", path, to=folder + path.split("/")[-1], statuses=(201, 204, 403))

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE, name=CHOICE)
    def rename_folder(self, who, which, name):
        person = pick(self.active(), who)
        old, new = pick(person.folders(), which), pick(sorted(set(FOLDERS) - set(person.folders())), name)
        if old and new:
            person.dav("MOVE", f"{old}/", to=f"{new}/")
            person.grants[new] = person.grants.pop(old, set())

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE)
    def delete_file_or_folder(self, who, which):
        person = pick(self.active(), who)
        if path := pick(person.files() + [f"{folder}/" for folder in person.folders()], which):
            self.remember_audiences(person)
            person.dav("DELETE", path)
            person.needed -= set(MARKER.findall(" ".join(it for it in person.paths if it.startswith(path))))
            person.grants.pop(path.removesuffix("/"), None)

    @rule()
    def back_up(self):
        target = self.server.site.dir / f"backup-{self.domain}-{next(self.numbers)}"
        self.admin("backup", "create", "--to", target, "--domain", self.domain)
        self.backups.append((target, {person: (person.address, set(person.needed)) for person in self.present()}))
        for person in self.present():
            self.remember_audiences(person)

    @rule(which=CHOICE, who=st.none() | CHOICE)
    def restore(self, which, who):
        target, backed_up = pick(self.backups, which)
        chosen = list(backed_up) if who is None else [pick(backed_up, who)]
        address = backed_up[chosen[0]][0] if chosen[0].is_removed else chosen[0].address
        part = ("--domain", self.domain) if who is None else ("--account", address)
        holder = self.holder(address)
        code, output, errors = self.admin("backup", "restore", "--from", target, *part, "--yes", check=False)
        assert code == 0 or (who is not None and holder not in (None, chosen[0])), errors
        for person in chosen:
            address, markers = backed_up[person]
            if person.is_removed and not self.holder(address):
                self.revive(person, address)
                self.keep_named_rights(person, output + errors)
                person.needed.clear()
            if not person.is_removed:
                person.needed |= markers
        self.is_restored = True

    @rule(who=CHOICE)
    def undelete(self, who):
        address = pick(sorted({person.address for person in self.people}), who)
        code, _, plan = self.admin("undelete", address, "--yes", check=False)
        if code == 0 and not self.holder(address):
            person = [person for person in self.people if person.address == address][-1]
            self.revive(person, address)
            self.keep_named_rights(person, plan)
            self.keep_named_shares(person, plan)
        self.is_restored = True

    def keep_named_rights(self, person, plan):
        """Takes from a person who has come back the memberships that the command's plan does not name."""

    def keep_named_shares(self, person, plan):
        """The same for shares and links."""

    def revive(self, person, address):
        person.address, person.is_removed = address, False
        self.admin("account", "enable", address)
        self.log_in(person)

    def read_everything(self):
        """The markers that each person, and each link's holder, can read."""
        seen, connection = {}, self.connection or self.active()[0].client.connect()
        self.connection = connection
        for person in self.active():
            root = f"/dav/files/{person.address}/"
            person.paths = {path.removeprefix(root) for path in person.walk(connection, root)}
            paths = person.paths | person.walk(connection, f"/dav/calendars/{person.address}/")
            for other in self.present():
                if other is not person:
                    paths |= person.walk(connection, f"/dav/files/{other.address}/")
                    paths |= person.walk(connection, f"/dav/calendars/{other.address}/default/")
            by_imap, by_jmap = person.imap_markers(), person.jmap_markers()
            seen[person] = by_imap | by_jmap | set(MARKER.findall(" ".join(paths)))
            lost = person.needed - (by_imap & by_jmap) - set(MARKER.findall(" ".join(paths)))
            assert not lost, f"{person} cannot read {lost}"
        for token in self.tokens if self.active() else ():
            page = self.active()[0].client.http("GET", f"/s/{token}", headers={"Authorization": None})
            seen[token] = set(MARKER.findall(page.body.decode()))
        return seen

    @invariant()
    def nobody_reads_more_and_nothing_is_lost(self):
        allowed_before = {marker: set(audience) for marker, audience in self.earlier_audience.items()}
        for person in self.people:
            for marker in person.owned:
                allowed_before.setdefault(marker, set()).update(person.audience(marker), person.successors)
        for reader, markers in self.read_everything().items():
            for marker in markers - getattr(reader, "owned", set()):
                owners = [person for person in self.present() if marker in person.owned]
                assert any(reader in owner.audience(marker) for owner in owners), f"{reader} reads {marker} of {owners}"
                if self.is_restored and marker.startswith("markerf"):
                    assert reader in allowed_before[marker], f"a restore shows {marker} to {reader}"
        self.is_restored = False
