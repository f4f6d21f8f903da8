"""Files, links, versions and room bookings that test_upgrade.py writes through old and new nodes. Not a test."""

import copy
import json
from dataclasses import dataclass, field
from urllib.parse import quote, urlencode

from groupware.invitation_support import meeting, parameters, unfold
from harness.cluster import Cluster, assert_same
from harness.davclient import DavClient
from harness.filesclient import FilesClient
from harness.jmapclient import Server, User
from harness.waiting import wait_for
from testsite import DOMAIN

ROOM = f"room@{DOMAIN}"
OWNER, GUEST = 21, 22


class WebCluster(Cluster):
    """The web clients connect to `localhost`, so each node serves HTTPS on a port of its own there."""

    def __init__(self, binary, https=True):
        super().__init__(binary)
        self.https = https

    def configure(self, extra=""):
        number = super().configure(extra)
        if self.https:
            self.node(number)["https"] = f"127.0.0.1:{self.base + 1443 + number}"
            self.edit_config(number, "[listen]\n", f'[listen]\nhttps = "{self.node(number)["https"]}"\n')
        return number


@dataclass
class Book:
    """What was acknowledged. Contents are by path, by the token of a link, and by the id of a version or deletion."""

    tree: dict = field(default_factory=dict)
    links: dict = field(default_factory=dict)
    revoked: list = field(default_factory=list)
    versions: dict = field(default_factory=dict)
    deleted: dict = field(default_factory=dict)
    shared: list = field(default_factory=list)
    meetings: list = field(default_factory=list)


class Office:
    """One user's files and meetings. Each round changes what the earlier rounds wrote, through two nodes in turn."""

    def __init__(self, cluster, book=None):
        self.cluster, self.book, self.rounds = cluster, copy.deepcopy(book) or Book(), 0

    def set_up(self, sites):
        """With two sites, the guest lives on the second."""
        self.cluster.add_users([OWNER], "--site", "site-1")
        self.cluster.add_users([GUEST], "--site", f"site-{sites}")
        self.cluster.everpost("account", "add", ROOM, "--shared", "--site", f"site-{sites}")
        self.cluster.everpost("account", "resource", ROOM, "room")
        self.create(1, {"Team/": None, "Team/plan.txt": b"the first plan"})
        self.link(1, "Team/plan.txt")

    def files(self, node):
        return FilesClient(self.cluster, OWNER, node)

    def api(self, node, method, route, body=None, **query):
        server = Server(self.cluster)
        with server.connections:
            browser = User(server, self.cluster.user(OWNER), node=node).browser()
            text = json.dumps(body or {}) if method == "POST" else None
            path = f"/mail/api/drive/{route}?{urlencode(query)}"
            return browser.http(method, path, text, {"Content-Type": "application/json"}).expect(200).json()

    def retained(self, node, versions):
        listed = self.api(node, "GET", "deleted", path="", versions=json.dumps(versions))
        return {item["id"] for item in listed["items"]}

    def create(self, node, items):
        self.files(node).create(items)
        self.book.tree |= items

    def link(self, node, path):
        token = self.api(node, "POST", "links", path=path)["token"]
        self.book.links[token] = path
        return token

    def overwrite(self, node, path, content):
        old = self.book.tree[path]
        self.create(node, {path: content})
        (version,) = self.retained(node, versions=True) - self.book.versions.keys()
        self.book.versions[version] = old

    def delete(self, node, path):
        self.files(node).request("DELETE", path).expect(204)
        (deletion,) = self.retained(node, versions=False) - self.book.deleted.keys()
        self.book.deleted[deletion] = self.book.tree.pop(path)

    def move(self, node, source, target):
        def moved(path):
            return target + path.removeprefix(source) if path.startswith(source) else path

        self.files(node).move(source, target).expect(201)
        self.book.tree = {moved(path): content for path, content in self.book.tree.items()}
        self.book.links = {token: moved(path) for token, path in self.book.links.items()}
        self.book.shared = list(map(moved, self.book.shared))

    def work(self, one, other):
        self.rounds += 1
        folder, earlier = f"Round {self.rounds}/", f"Round {self.rounds - 1}/"
        names = ("report.txt", "draft.txt", "Entwürfe/idea.txt")
        contents = {folder + name: (folder + name).encode() for name in names}
        self.create(one, {folder: None, f"{folder}Entwürfe/": None, **contents})
        self.link(one, f"{folder}report.txt")
        self.overwrite(other, f"{folder}report.txt", f"a revised report {self.rounds}".encode())
        self.overwrite(one, "Team/plan.txt", f"plan {self.rounds}".encode())
        self.api(other, "POST", "shares", {"grantee": self.cluster.user(GUEST), "rights": "read"}, path=folder[:-1])
        self.book.shared.append(folder)
        token = self.link(other, "Team/plan.txt")
        self.api(one, "POST", "revoke", {"token": token}, path="Team/plan.txt")
        del self.book.links[token]
        self.book.revoked.append(token)
        if earlier in self.book.tree:
            self.delete(other, f"{earlier}draft.txt")
            self.move(one, earlier, f"Team/{earlier}")
        self.book_room(one, other)

    def book_room(self, one, other):
        """The room accepts the owner's meeting, and declines the guest's at the same time."""
        start = f"209001{self.rounds:02}T090000Z"
        for user, node, answer in (OWNER, one, "ACCEPTED"), (GUEST, other, "DECLINED"):
            client, uid = DavClient(self.cluster, self.cluster.user(user), node), f"meeting-{self.rounds}-{user}"
            client.put(f"{client.calendar}{uid}.ics", meeting(uid, client.address, [ROOM], start=start)).expect(201)
            wait_for(f"{answer} in {uid}", lambda it=(node, user, uid), to=answer: self.answer(*it) == to, 120, 0.3)
            self.book.meetings.append((user, uid, answer))

    def answer(self, node, user, uid):
        client = DavClient(self.cluster, self.cluster.user(user), node)
        return parameters(unfold(client.get(f"{client.calendar}{uid}.ics").expect(200).text), ROOM)[0]

    def check(self, node, retained=True, whole=True):
        """Without `whole`, it reads only what the last round has changed. A backup has no `retained` files."""
        book, files, guest = self.book, self.files(node), DavClient(self.cluster, self.cluster.user(GUEST), node)
        last = slice(None if whole else -2, None)
        for folder in [""] if whole else book.shared[last]:
            below = {path: content for path, content in book.tree.items() if path.startswith(folder) and path != folder}
            assert_same(files.tree(folder), below, f"files on node {node}")
        # The first link is that of the plan, which every round saves.
        links = list(book.links.items())
        for token, path in dict(links[:1] + links[last]).items():
            assert guest.get(f"/s/{token}?download=1", authorization=None).expect(200).body == book.tree[path], path
        for token in book.revoked[last]:
            guest.get(f"/s/{token}?download=1", authorization=None).expect(404)
        for path in (f"{folder}report.txt" for folder in book.shared[last]):
            assert guest.get(files.root + quote(path)).expect(200).body == book.tree[path], path
        guest.get(f"{files.root}Team/plan.txt").expect(404)
        for user, uid, answer in book.meetings[last]:
            assert self.answer(node, user, uid) == answer, uid
        if retained:
            assert self.retained(node, versions=True) == book.versions.keys()
            assert self.retained(node, versions=False) == book.deleted.keys()

    def restore_all(self, node):
        """Every earlier version and every deleted file comes back with its content."""
        for ident, content in (self.book.versions | self.book.deleted).items():
            path = self.api(node, "POST", "deleted", path="", id=ident)["path"]
            assert self.files(node).read(path) == content, (ident, path)
