"""Nextcloud's `nextcloudcmd` keeps two folders equal through two nodes, while nodes are killed and cut off."""

import filecmp
import random
import shutil
import time
from pathlib import Path

import pytest
from harness.certificates import unverified_context
from harness.filesclient import SyncClient
from harness.jmapclient import equal
from harness.parameters import Parameters
from harness.site import Machines, running_site
from harness.waiting import wait_for
from testsite import PASSWORD, memory

from files.desktops import CLIENTS, Desktop, settle

GROWTH_MIB_MAX = 128
PARAMS = Parameters(
    files=10_000,  # the number of files in the unchanged tree, in folders of 100
    mib=1024,  # the size of the large file
)


class Office(Machines):
    def settings(self, number):
        return 'https = "0.0.0.0:443"\n'

    def address(self, number, service):
        return (self.host(number), 443) if service == "https" else super().address(number, service)

    def tls_context(self):
        return unverified_context()


def pair(site, user, nodes=(1, 2)):
    """One desktop with each client."""
    return [Desktop(site, user, node, client) for node, client in zip(nodes, CLIENTS, strict=True)]


def wait_for_service(site, user, *nodes):
    for node in nodes:
        client = SyncClient(site, user, node)
        wait_for(f"node {node}", lambda client=client: client.request("PROPFIND", "").status == 207, 120, 0.5)


def is_alone(site, node):
    return ["alone" in group for group in site.status(node)["groups"][1:]]


pytestmark = [pytest.mark.site(kind=Office, users=6, mailbox_groups=1), pytest.mark.own_network]


def test_create_edit_rename_delete_and_conflict(site):
    one, two = pair(site, 1)
    files = {"plan.txt": b"plan", "empty": b"", "Ажил/Prüfung #1 & 100%.txt": b"test", "Ажил/old/gone.txt": b"gone"}
    one.write(files)
    equal(settle(one, two), files)
    equal((two.dir / "plan.txt").stat().st_mtime, (one.dir / "plan.txt").stat().st_mtime)

    two.write({"plan.txt": b"PLAN"})
    shutil.rmtree(two.dir / "Ажил/old")
    (one.dir / "empty").rename(one.dir / "Ажил/nothing")
    files = {"plan.txt": b"PLAN", "Ажил/nothing": b"", "Ажил/Prüfung #1 & 100%.txt": b"test"}
    equal(settle(one, two), files)

    # Neither side transfers the files of a renamed folder.
    (one.dir / "Ажил").rename(one.dir / "Work")
    equal([url for url in one.sync() + two.sync() if url.endswith((".txt", "nothing"))], [])
    files = {path.replace("Ажил", "Work"): content for path, content in files.items()}
    equal(settle(one, two), files)

    one.write({"plan.txt": b"one", "new.txt": b"new one", "Work/nothing": b"edited"})
    two.write({"plan.txt": b"two", "new.txt": b"new two"})
    (two.dir / "Work/nothing").unlink()
    files |= {"plan.txt": b"one", "plan (conflict).txt": b"two", "Work/nothing": b"edited"}
    equal(settle(one, two), files | {"new.txt": b"new one", "new (conflict).txt": b"new two"})


def test_shared_folders(site):
    owner, member = Desktop(site, 2, 1), Desktop(site, 3, 2, "current")
    team = f"team@{site.user(3).split('@')[1]}"
    owner.write({"Projects/Team/a.txt": b"a", "Projects/secret.txt": b"secret", "Rules/rules.txt": b"rules"})
    member.write({"own.txt": b"own"})
    for desktop in owner, member:
        desktop.sync()
    site.everpost("user-group", "add", team, site.user(3))
    site.everpost("share", "add", site.user(2), f"group:{team}", "--folder", "Projects/Team", "--access", "write")
    site.everpost("share", "add", site.user(2), site.user(3), "--folder", "Rules", "--access", "read")
    site.wait_equal()
    shared = f"Shared by {site.user(2)}"
    files = {"own.txt": b"own", f"{shared}/Projects/Team/a.txt": b"a", f"{shared}/Rules/rules.txt": b"rules"}
    equal(settle(member), files)

    member.write({f"{shared}/Projects/Team/a.txt": b"edited"})
    (member.dir / "own.txt").rename(member.dir / shared / "Projects/Team/given.txt")
    member.sync()
    owner.write({"Rules/new.txt": b"new"})
    expected = {"Projects/Team/a.txt": b"edited", "Projects/Team/given.txt": b"own", "Rules/new.txt": b"new"}
    expected["Rules/rules.txt"] = b"rules"
    equal(settle(owner), expected | {"Projects/secret.txt": b"secret"})
    files = {f"{shared}/{path}": content for path, content in expected.items()}
    equal(settle(member), files)

    # Removing the local copy of the shares deletes nothing of the owner's.
    shutil.rmtree(member.dir / shared)
    member.sync(may_fail=True)
    equal(settle(member), files)
    equal(settle(owner), expected | {"Projects/secret.txt": b"secret"})

    site.everpost("user-group", "members", team, "--remove", site.user(3))
    site.wait_equal()
    equal(settle(member), {path: content for path, content in files.items() if "/Rules/" in path})


def test_a_large_upload_goes_on_through_another_node(site):
    (one, two), client, source = pair(site, 4, (1, 3)), SyncClient(site, 4, 2), random.Random(1)
    with (one.dir / "large.bin").open("wb") as file:
        for _ in range(PARAMS.mib):
            file.write(source.randbytes(1 << 20))
    chunks = dict.fromkeys([f"OWNCLOUD_{it}CHUNK_SIZE" for it in ("", "MIN_", "MAX_")], str(PARAMS.mib * 100_000))

    def received():
        return [part for upload in client.dav.members(client.uploads) for part in client.dav.members(upload)]

    with one.start(**chunks) as process:
        try:
            wait_for("three chunks", lambda: len(received()) >= 3, 600, 0.1)
            site.kill(1)
            assert process.wait(600) != 0, "the upload has ended before the node was killed"
        finally:
            process.kill()
    wait_for_service(site, 4, 2, 3)
    kept = received()
    equal(client.tree(), {})
    before = {}
    for pid in site.node(2)["pid"], site.node(3)["pid"]:
        Path(f"/proc/{pid}/clear_refs").write_text("5")
        before[pid] = memory(pid, "VmRSS")
    one.use(2)
    begin, requests = time.monotonic(), one.sync(**chunks)
    equal([url for url in requests if url.endswith(tuple(kept))], [])
    two.sync()
    growth = [round(memory(pid, "VmHWM") - start) for pid, start in before.items()]
    print(f"        {len(kept)} chunks kept, {time.monotonic() - begin:.0f} s, memory grew by {growth} MiB")
    assert filecmp.cmp(one.dir / "large.bin", two.dir / "large.bin", shallow=False)
    assert max(growth) < GROWTH_MIB_MAX
    equal(client.dav.members(client.uploads), [])
    site.restart(1)
    site.wait_equal(600)


def test_no_edit_is_lost_in_a_partition(site):
    one, two = pair(site, 5, (1, 3))
    files = {"deep/er/both.txt": b"old", "deleted.txt": b"old", "from/box/kept.txt": b"old", "to/x": b"x"}
    one.write(files | {"gone-1.txt": b"old", "gone-2.txt": b"old"})
    settle(one, two)
    site.wait_equal()
    site.cut([1, 2], [3])
    try:
        wait_for("survivor mode", lambda: all(is_alone(site, 3)), 120, 0.5)
        wait_for_service(site, 5, 1, 3)
        one.write({"deep/er/both.txt": b"one", "twin/one.txt": b"one", "twin/same.txt": b"one"})
        two.write({"deep/er/both.txt": b"two", "twin/two.txt": b"two", "twin/same.txt": b"two"})
        two.write({"deleted.txt": b"edited", "from/box/kept.txt": b"edited", "from/box/added.txt": b"added"})
        for path in one.dir / "deleted.txt", one.dir / "gone-1.txt", two.dir / "gone-2.txt":
            path.unlink()
        (one.dir / "from/box").rename(one.dir / "to/box")
        for desktop in one, two, one, two:
            desktop.sync()
        assert "twin/two.txt" not in one.tree()
    finally:
        site.heal()
    wait_for("the merge", lambda: not any(is_alone(site, 3)), 180, 0.5)
    site.wait_equal(180)
    wait_for_service(site, 5, 1, 3)
    expected = {"deep/er/both.txt": b"two", "deep/er/both (conflict).txt": b"one", "deleted.txt": b"edited"}
    expected |= {"twin/one.txt": b"one", "twin/two.txt": b"two", "twin/same.txt": b"two"}
    expected |= {"twin/same (conflict).txt": b"one", "to/box/kept.txt": b"edited", "to/box/added.txt": b"added"}
    equal(settle(one, two), expected | {"to/x": b"x"})


def test_an_unchanged_tree_takes_few_requests(site):
    client, desktop = SyncClient(site, 6), Desktop(site, 6, 2)
    client.create({"Many/": None, "Many/0/": None} | {f"Many/0/{number}": b"%d" % number for number in range(100)})
    for number in range(1, PARAMS.files // 100):
        client.request("COPY", "Many/0/", destination=f"{client.url}Many/{number}/").expect(201)
    assert len(desktop.sync()) > PARAMS.files
    equal(len(desktop.tree()), PARAMS.files)
    unchanged = desktop.sync()
    client.create({"Many/0/7": b"edited"})
    changed = desktop.sync()
    print(f"        {len(unchanged)} requests without a change, {len(changed)} with one")
    assert 0 < len(unchanged) <= 10, unchanged
    equal(len(changed), len(unchanged) + 3, changed)
    equal((desktop.dir / "Many/0/7").read_bytes(), b"edited")


def test_local_copies_outlast_an_outage_and_a_restore():
    with running_site(nodes=1, sites=3, users=1) as site:
        owner, shared, backup = SyncClient(site, 2), f"Shared by {site.user(2)}/Team", site.dir / "backup"
        site.ask(1, "account", "add", site.user(2), "--password", PASSWORD, "--site", "site-2")
        owner.create({"Team/": None, "Team/a.txt": b"a"})
        site.ask(1, "share", "add", site.user(2), site.user(1), "--folder", "Team", "--access", "write")
        desktop, files = Desktop(site, 1, 1), {"own.txt": b"old", f"{shared}/a.txt": b"a"}
        desktop.write({"own.txt": b"old"})
        equal(settle(desktop), files)

        site.json("backup", "create", "--to", backup, "--account", site.user(1))
        desktop.write({"own.txt": b"newer", "later.txt": b"later"})
        desktop.sync()
        site.ask(1, "account", "remove", site.user(1), "--yes")
        site.json("backup", "restore", "--from", backup, "--account", site.user(1), "--yes")
        site.ask(1, "share", "add", site.user(2), site.user(1), "--folder", "Team", "--access", "write")
        equal(settle(desktop), files | {"later.txt": b"later", "own (conflict).txt": b"newer"})

        site.kill(2)
        desktop.write({"during.txt": b"during"})
        files = desktop.tree()
        desktop.sync(may_fail=True)
        equal((desktop.tree(), SyncClient(site, 1).read("during.txt")), (files, b"during"))
