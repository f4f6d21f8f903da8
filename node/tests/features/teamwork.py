"""The office with a group, a sync client for each person, and documents that are open in an editor."""

import dataclasses
from urllib.parse import quote

from harness.davclient import DavClient
from harness.filesclient import SyncClient
from harness.wopi import Document
from hypothesis import strategies as st
from hypothesis.stateful import precondition, rule
from testsite import ok

from features.office import CHOICE, MARKER, Group, Office, Person, pick

SHARED = "Shared by "


class Desktop(SyncClient):
    """A sync client that keeps what it has downloaded."""

    def __init__(self, site, address, known):
        self.site, self.dav, self.root = site, DavClient(site, address), f"/remote.php/dav/files/{address}/"
        self.known = self.pull(known)

    def pull(self, known, folder=""):
        is_paused = folder.startswith(SHARED) and folder.count("/") == 1
        is_paused = is_paused and self.request("PROPFIND", folder, depth=0).status == 503
        return {} if is_paused else super().pull(known, folder)


@dataclasses.dataclass(eq=False)
class Editing:
    person: Person
    marker: str
    document: Document
    is_revoked: bool = False


class Teamwork(Office):
    def __init__(self, server):
        super().__init__(server)
        self.group, self.editings = Group(f"team@{self.domain}"), []
        # By person: what their sync client has, and the markers that they read after the last step.
        self.downloads, self.seen = {}, {}
        # The files that were saved again, and the people whose grants a removal has ended.
        self.edited, self.revived = set(), set()

    def add(self, address):
        super().add(address)
        if len(self.people) == 2:
            self.admin("user-group", "add", self.group.name, address)
            self.group.members.add(self.people[-1])

    def secure(self, person):
        super().secure(person)
        for editing in self.editings:
            editing.is_revoked |= editing.person is person

    def revive(self, person, address):
        super().revive(person, address)
        self.revived.add(person)

    @precondition(lambda self: self.active())
    @rule(who=CHOICE)
    def join_or_leave_group(self, who):
        person = pick(self.active(), who)
        if person in self.group.members:
            self.leave_group(person)
        else:
            self.admin("user-group", "members", self.group.name, "--add", person.address)
            self.group.members.add(person)

    def leave_group(self, person):
        options = {"check": person not in self.revived}
        self.admin("user-group", "members", self.group.name, "--remove", person.address, **options)
        self.group.members.remove(person)

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE)
    def share_or_unshare_folder_with_group(self, who, which):
        person = pick(self.active(), who)
        if folder := pick(person.folders(), which):
            audience = person.grants.setdefault(folder, set())
            rights = None if self.group in audience else "read"
            person.api("shares", {"grantee": f"group:{self.group.name}", "rights": rights}, folder)
            audience ^= {self.group}

    @precondition(lambda self: self.active())
    @rule(who=CHOICE)
    def share_inbox_with_group(self, who):
        person = pick(self.active(), who)
        with person.client.connect_imap() as imap:
            ok(imap.setacl("INBOX", f"group:{self.group.name}", "lr"))
        person.inbox_readers.add(self.group)

    @precondition(lambda self: self.active())
    @rule(who=CHOICE, which=CHOICE, prefers_shared=st.booleans())
    def open_document(self, who, which, prefers_shared):
        person = pick(self.active(), who)
        files = [(owner, path) for owner in self.active() for path in owner.files()]
        files = [(owner, path) for owner, path in files if MARKER.search(path)[0] in self.seen[person]]
        if found := pick([it for it in files if prefers_shared and it[0] is not person] or files, which):
            owner, path = found
            person.browser = person.browser or person.client.browser()
            document = Document.open(person.browser, path, owner.client.account_id[1:])
            self.editings.append(Editing(person, MARKER.search(path)[0], document))

    @precondition(lambda self: self.editings)
    @rule(which=CHOICE)
    def save_document(self, which):
        editing = pick(self.editings, which)
        response = editing.document.save(f"{editing.marker} {next(self.numbers)}".encode())
        assert response.status in (200, 401, 403, 404), (response.status, response.body)
        if response.status == 200:
            assert editing.marker in editing.person.owned, f"{editing.person} saves a file that they may only read"
            self.edited.add(editing.marker)

    def read_everything(self):
        self.seen = super().read_everything()
        for person in self.active():
            self.check_sync_client(person)
            self.check_group_folders(person)
        for editing in self.editings:
            self.check_editor(editing)
        return self.seen

    def check_sync_client(self, person):
        """A client that follows ETags has the files that WebDAV lists, with their current content."""
        known = self.downloads[person] = Desktop(self.server.site, person.address, self.downloads.get(person, {})).known
        own = {path: content for path, (_, content) in known.items() if not path.startswith(SHARED)}
        assert set(own) == person.paths, f"the sync client of {person} differs"
        files = {marker for marker in self.seen[person] if marker.startswith("markerf")}
        assert set(MARKER.findall(" ".join(known))) == files, f"the sync client of {person} has other shares"
        for path, content in own.items():
            if self.edited.intersection(MARKER.findall(path)):
                assert content == person.client.http("GET", quote(f"/dav/files/{person.address}/{path}")).body

    def check_group_folders(self, person):
        for owner in self.active() if person in self.group.members - self.revived else ():
            for path in owner.files() if owner not in self.revived else ():
                if self.group in owner.grants.get(path.split("/")[0], ()):
                    assert MARKER.search(path)[0] in self.seen[person], f"the member {person} lacks {path} of {owner}"

    def check_editor(self, editing):
        """A token gives its own file, and only while its user could read that in other ways."""
        response, person = editing.document.read(), editing.person
        assert response.status in (200, 401, 404), (response.status, response.body)
        if response.status == 200:
            assert person.client and not editing.is_revoked, f"the token of {person} outlasts their login"
            assert MARKER.findall(response.body.decode()) == [editing.marker], "a token has passed to another file"
            assert editing.marker in self.seen[person], f"the token of {person} outlasts their right"
