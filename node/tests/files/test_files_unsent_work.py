"""A colleague edits a shared folder offline. Nothing that happens to its owner meanwhile destroys that work."""

import itertools
import unicodedata

import pytest
from harness.filesclient import SyncClient
from harness.jmapclient import equal
from harness.waiting import wait_for
from testsite import PASSWORD

from files.desktops import CLIENTS, Desktop, settle

pytestmark = pytest.mark.site(nodes=1, users=1)
NUMBERS = itertools.count(2)
STORED = {"Plans/": None, "Plans/2031/": None, "Plans/a.txt": b"old", "Plans/2031/kept.txt": b"kept"}
UNSENT = {"Plans/a.txt": b"edited", "Plans/new.txt": b"new", "Plans/2031/more/deep.txt": b"deep"}
WORK = {"Plans/2031/kept.txt": b"kept", **UNSENT}


def new_user(site):
    number = next(NUMBERS)
    site.ask(1, "account", "add", site.user(number), "--password", PASSWORD)
    return number


class Share:
    """A folder that a colleague has synced, and has edited since."""

    def __init__(self, site, client):
        self.site, self.owner_number, colleague = site, new_user(site), new_user(site)
        self.owner, self.colleague = site.user(self.owner_number), site.user(colleague)
        SyncClient(site, self.owner_number).create(STORED)
        self.admin("share", "add", self.owner, self.colleague, "--folder", "Plans", "--access", "write")
        self.desktop = Desktop(site, colleague, 1, client)
        self.desktop.write({"own.txt": b"own"})
        settle(self.desktop)

    def admin(self, *arguments):
        return self.site.ask(1, *arguments)

    def edit(self):
        self.desktop.write({f"Shared by {self.owner}/{path}": content for path, content in UNSENT.items()})

    def check_kept(self):
        """While the share is paused, the desktop keeps all, and syncs the rest."""
        self.desktop.write({"own.txt": str(next(NUMBERS)).encode()})
        before = self.desktop.tree()
        for _ in range(2):
            self.desktop.sync(may_fail=True)
        equal(self.desktop.tree(), before)
        equal(SyncClient(self.site, self.desktop.user).read("own.txt"), before["own.txt"])

    def check_sent(self, folder):
        """The desktop and the server have all the work, once, in this folder."""
        self.desktop.forget_errors()
        self.desktop.sync(may_fail=True)
        files = settle(self.desktop)
        del files["own.txt"]
        equal(files, {f"{folder}/{path}": content for path, content in WORK.items()})


@pytest.fixture(params=CLIENTS)
def share(request, site):
    return Share(site, request.param)


@pytest.mark.parametrize(
    ("pause", "resume"),
    [(["disable"], ["enable"]), (["restrict", "--read-only"], ["restrict", "--none"])],
    ids=["disabled", "read_only"],
)
def test_a_paused_share(share, pause, resume):
    share.edit()
    share.admin("account", *pause, share.owner)
    share.check_kept()
    share.admin("account", *resume, share.owner)
    share.check_sent(f"Shared by {share.owner}")


def test_a_successor_who_may_only_read(share):
    share.edit()
    share.admin("account", "hand-over", share.owner, share.colleague, "--access", "read")
    share.check_kept()
    share.admin("account", "enable", share.owner)
    share.check_sent(f"Shared by {share.owner}")


def test_a_transfer(site, share):
    heir = site.user(new_user(site))
    share.edit()
    share.admin("account", "hand-over", share.owner, heir, "--transfer")
    share.check_sent(f"Shared by {heir}/{share.owner}")


def test_a_transfer_to_the_colleague(share):
    share.edit()
    share.admin("account", "hand-over", share.owner, share.colleague, "--transfer")
    share.check_sent(share.owner)


def test_syncing_throughout_a_transfer(site, share):
    heir = site.user(new_user(site))
    share.admin("share", "add", heir, share.colleague, "--calendar", "default")
    share.edit()
    share.admin("account", "hand-over", share.owner, heir, "--transfer", "--no-wait")

    def has_ended():
        share.desktop.sync(may_fail=True)
        return not any(name.startswith(f"Shared by {share.owner}/") for name in share.desktop.tree())

    wait_for("the end of the transfer", has_ended, 60, 0)
    share.check_sent(f"Shared by {heir}/{share.owner}")


def test_a_rename(site, share):
    address = site.user(next(NUMBERS))
    share.edit()
    share.admin("account", "rename", share.owner, address)
    share.check_sent(f"Shared by {address}")


def test_a_restore(site, share):
    """The backup also lacks a file that was sent."""
    backup = site.dir / f"backup-{share.owner}"
    share.admin("backup", "create", "--to", backup, "--account", share.owner)
    share.desktop.write({f"Shared by {share.owner}/Plans/sent.txt": b"sent"})
    settle(share.desktop)
    share.edit()

    share.admin("account", "remove", share.owner, "--yes")
    # Another device of the colleague sees the share end.
    SyncClient(site, share.desktop.user).dav.propfind(SyncClient(site, share.desktop.user).root, "oc:data-fingerprint")
    share.admin("backup", "restore", "--from", backup, "--account", share.owner, "--yes")

    share.desktop.sync(may_fail=True)
    contents = set(settle(share.desktop).values())
    assert {b"sent", *WORK.values()} <= contents, contents


@pytest.mark.parametrize("client", CLIENTS)
def test_a_decomposed_name_that_is_edited_before_its_second_sync(site, client):
    desktop, name = Desktop(site, new_user(site), 1, client), unicodedata.normalize("NFD", "Prüfung.txt")
    # Before a sync that removes a file and keeps none as it is, 3.7 asks the user and waits for ever.
    desktop.write({name: b"first", "other.txt": b"unchanged"})
    desktop.sync()
    (desktop.dir / name).write_bytes(b"second edit")
    desktop.sync(may_fail=True)
    equal(settle(desktop), {"Prüfung.txt": b"second edit", "other.txt": b"unchanged"})
