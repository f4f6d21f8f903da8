"""Files while nodes are killed during uploads, on a lone survivor, and after both sides of a partition changed them."""

import contextlib
import hashlib
import http.client
import itertools
import random
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from groupware.support import bring_back, leave_alone
from harness.filesclient import FilesClient
from harness.jmapclient import equal
from harness.waiting import wait_for


def digest(content):
    return content and hashlib.sha256(content).hexdigest()


class Uploads:
    """Remembers what was sent, and what of it was acknowledged."""

    def __init__(self, user):
        self.user, self.sent, self.acknowledged = user, {}, set()

    def put(self, node, name, size, midway=lambda: None):
        content = random.Random(name).randbytes(size)
        self.sent[name] = digest(content)

        def body():
            yield content[:-1000]
            midway()
            yield content[-1000:]

        with contextlib.suppress(OSError, http.client.HTTPException):
            if self.user.on(node).request("PUT", name, body(), content_length=size).status == 201:
                self.acknowledged.add(name)

    def kill_during_uploads(self, *victims):
        """Kills nodes while a large upload to the first of them, one to node 3, and small ones are under way."""
        label, stop = len(victims), threading.Event()
        barrier = threading.Barrier(2, lambda: self.user.site.kill(*victims), timeout=120)

        def small(node):
            for number in itertools.takewhile(lambda _: not stop.wait(0.1), itertools.count()):
                self.put(node, f"small-{label}-{node}-{number}", 30_000)

        self.put(victims[0], f"before-{label}", 21 << 20)
        with ThreadPoolExecutor(5) as pool:
            background = pool.map(small, (1, 2, 3))
            try:
                list(
                    pool.map(
                        lambda node: self.put(node, f"large-{label}-{node}", 35 << 20, barrier.wait), (victims[0], 3)
                    )
                )
            finally:
                stop.set()
            list(background)
        assert f"before-{label}" in self.acknowledged
        # Its node never had the last bytes.
        del self.sent[f"large-{label}-{victims[0]}"]

    def check(self, node):
        client = self.user.on(node)
        wait_for("the account", lambda: client.request("HEAD", "before-1").status == 200, 90, 0.5)
        found = {name: digest(content) for name, content in client.tree().items()}
        equal(self.acknowledged - set(found), set())
        equal(found.items() - self.sent.items(), set())


pytestmark = [pytest.mark.site(outside=True), pytest.mark.usefixtures("empty_dns")]


def test_acknowledged_files_are_whole_and_no_partial_one_shows(site):
    uploads = Uploads(FilesClient(site, 1))
    uploads.kill_during_uploads(1)
    assert "large-1-3" in uploads.acknowledged, "an upload to a living node has failed"
    uploads.check(2)
    bring_back(site, 1)
    uploads.kill_during_uploads(2, 1)
    uploads.check(3)
    uploads.put(3, "alone", 21 << 20)
    assert "alone" in uploads.acknowledged
    bring_back(site, 1, 2)
    uploads.check(1)
    print(f"        {len(uploads.acknowledged)} of {len(uploads.sent)} acknowledged")


def test_both_sides_versions_are_kept(site):
    user, sides, large = FilesClient(site, 2), ("alone", "two"), bytes(11 << 20)
    user.create({"both.txt": b"old", "same": b"old", "renamed": b"renamed"})
    for side in sides:
        user.create({f"deleted-{side}": b"old", f"replaced-{side}": b"first", f"gone-{side}/": None})
        user.create({f"gone-{side}/sub/": None, f"gone-{side}/old": b"old", f"{side}/": None, f"{side}/a": b"a"})

    def change(client, side, other):
        mark = side.encode()
        client.create({"both.txt": large + mark, "same": b"new", "twin/": None, f"twin/{side}": mark})
        client.create({f"deleted-{other}": mark, f"gone-{other}/sub/new": mark, f"replaced-{side}": b"second"})
        client.create({"kind/": None} if side == "alone" else {"kind": b"a file"})
        client.request("DELETE", f"deleted-{side}").expect(204)
        client.request("DELETE", f"gone-{side}/").expect(204)
        client.move("renamed", f"renamed-{side}").expect(201)
        client.move(f"replaced-{other}", f"saved-{side}").expect(201)
        client.move(f"{side}/", f"{other}/{side}/").expect(201)

    leave_alone(site)
    change(user.on(3), *sides)
    site.kill(3)
    with ThreadPoolExecutor() as pool:
        list(pool.map(site.restart, (1, 2)))
    wait_for("a leader", lambda: user.request("HEAD", "same").status == 200, 90, 0.5)
    change(user, *reversed(sides))
    bring_back(site, 3)
    wait_for("the merge", lambda: user.request("HEAD", "twin/alone").status == 200, 120, 0.5)

    expected = {"both.txt": large + b"alone", "both (conflict copy).txt": large + b"two", "same": b"new"}
    expected["kind (conflict copy)"] = b"a file"
    for side, other in sides, reversed(sides):
        expected |= dict.fromkeys([f"twin/{side}", f"deleted-{other}", f"gone-{other}/sub/new"], side.encode())
        expected |= {f"renamed-{side}": b"renamed", f"replaced-{side}": b"second", f"saved-{side}": b"first"}
    # The sides have moved two folders into each other. One move is undone.
    expected |= {"alone/a": b"a", "alone/two/a": b"a"}
    for node in 1, 2, 3:
        found = {re.sub(r"copy \w+", "copy", path): digest(it) for path, it in user.on(node).tree().items() if it}
        equal(found, {path: digest(content) for path, content in expected.items()})
    for member in user.dav.members(user.root):
        user.request("DELETE", member.removeprefix(user.root)).expect(204)
    equal(user.dav.property(user.root, "d:quota-used-bytes").text, "0")
