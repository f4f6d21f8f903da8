"""Undelete, the retention time, legal holds and purge: on three nodes, and at a second site with a mirror."""

import contextlib
import imaplib
import secrets
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from harness.cluster import read_account
from harness.messages import GTUBE
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, message, need, ok

DATE = '"17-May-2021 08:30:00 +0000"'


def exit_code(site, *arguments):
    return site.ask(1, *arguments, check=False)[0]


def append(client, folder, *idents):
    for ident in idents:
        ok(client.append(folder, r"(\Flagged Work)", DATE, message(ident, 500, f"about {ident}")))


def expunge(client, folder, which="1:*"):
    ok(client.select(folder))
    ok(client.store(which, "+FLAGS", r"(\Deleted)"))
    ok(client.close())


def contents(site, node, user):
    """Each folder's messages in the order of their UIDs."""
    with site.imap(node, user) as client:
        return {name: list(box["messages"].values()) for name, box in read_account(client).items()}


def deleted(site, user, *options):
    found = site.json("purge", site.user(user), "--list", *options)["messages"]
    return sorted(entry["subject"].removeprefix("about ") for entry in found)


def files_with(site, node, marker):
    """The top-level entries of a data directory in which a file has the marker, which is text or bytes."""
    top, found = Path(site.node(node)["dir"]), set()
    marker = marker.encode() if isinstance(marker, str) else marker
    for path in top.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            data = path.read_bytes() if path.is_file() else b""
            if path.name.endswith(".eml.zst"):
                data = decoded(path)
            if marker in data:
                found.add(path.relative_to(top).parts[0])
    return found


def secret_message(ident):
    """A message, and a marker that is in its subject and text only."""
    marker = secrets.token_urlsafe(24).replace("-", "a").replace("_", "b")
    return message(ident, 0, marker) + f"{marker}\r\n".encode(), marker


two_sites = pytest.mark.site(users=2, nodes=1, sites=2)
pytestmark = pytest.mark.site(users=6)


def test_messages_and_folders_come_back(site):
    user = site.user(1)
    with site.imap(2, 1) as client:
        ok(client.create("Projects/2.0"))
        append(client, "INBOX", "kept", "first", "second")
        append(client, "Projects/2.0", "plan", "budget")
        before = contents(site, 1, 1)
        expunge(client, "INBOX", "2:3")
        ok(client.delete("Projects/2.0"))
    assert deleted(site, 1) == ["budget", "first", "plan", "second"]
    assert deleted(site, 1, "--before", "1h") == []
    assert "about plan" in site.ask(3, "undelete", user, "--list", "--since", "1h")
    assert "4 messages" in site.ask(3, "undelete", user, "--dry-run")
    for options, code in ([], 2), (["--since", "7", "--yes"], 2), (["--mailbox", "Nowhere", "--yes"], 67):
        assert exit_code(site, "undelete", user, *options) == code, options
    assert exit_code(site, "undelete", f"nobody@{DOMAIN}", "--yes") == 67
    assert site.json("undelete", user, "--mailbox", "Projects", "--yes", node=3)["messages"] == 2
    assert site.json("undelete", user, "--yes", node=2)["messages"] == 2
    assert contents(site, 3, 1) == before
    with site.imap(1, 1, select="INBOX") as client:
        assert ok(client.uid("SEARCH", "ALL")) == [b"1 4 5"]
        ok(client.copy("1", "INBOX"))
        expunge(client, "INBOX", "4")
    assert "nothing to undelete" in site.ask(1, "undelete", user, "--yes")
    assert site.json("undelete", user, "--yes") == {"messages": 0, "account_restored": False}
    report = site.json("purge", user, "--before", "1h", "--yes")
    assert report["messages"] == 0 and report["done"]


def test_a_retention_time_that_may_mean_days_or_months_is_refused(site):
    for text, code in ("90", 2), ("6m", 2), ("0", 2), ("6 months", 2), ("90d", 0), ("7776000", 0), ("never", 0):
        assert exit_code(site, "setting", "set", "retention.deleted_mail", text) == code, text
    site.ask(1, "setting", "clear", "retention.deleted_mail")


def test_a_removed_account_comes_back(site):
    user, script = site.user(2), site.dir / "main.sieve"
    script.write_text('require "fileinto"; fileinto "Empty";')
    with site.imap(1, 2) as client:
        ok(client.create("Empty"))
        append(client, "INBOX", "old", "letter")
        append(client, "Sent", "reply")
        expunge(client, "INBOX", "1")
        validity = read_account(client)["INBOX"]["uidvalidity"]
    site.ask(1, "sieve", "put", "main", script, "--account", user, "--activate")
    site.ask(1, "account", "quota", user, "1GB")
    site.ask(1, "account", "restrict", user, "--no-send")
    before, shown = contents(site, 1, 2), site.json("account", "show", user)
    site.ask(1, "account", "remove", user, "--yes")
    with contextlib.suppress(imaplib.IMAP4.error):
        site.imap(1, 2)
        raise AssertionError("a removed account logs in")
    site.ask(1, "alias", "set", user, site.user(1))
    assert exit_code(site, "undelete", user, "--yes") == 73
    site.ask(1, "alias", "remove", user, "--yes")
    assert site.json("undelete", user, "--yes", node=2) == {"messages": 2, "account_restored": True}
    assert contents(site, 2, 2) == before
    assert site.json("account", "show", user, node=2) == shown
    site.deliver(2, [2], message("filed"))
    with site.imap(2, 2) as client:
        folders = read_account(client)
        assert b"\\Sent" in b" ".join(ok(client.list()))
    assert folders["INBOX"]["uidvalidity"] > validity and len(folders["Empty"]["messages"]) == 1
    assert deleted(site, 2) == ["old"]


def test_only_a_legal_hold_stops_expiry(site):
    settings = "retention.deleted_mail", "trash_and_junk.expire_after", "hold.expire_after"
    site.ask(1, "legal-hold", "add", site.user(3).upper(), "--reason", "case 7")
    assert [hold["reason"] for hold in site.json("legal-hold", "list")] == ["case 7"]
    site.ask(1, "filter", "set", "hold", "100")
    for user in 3, 4:
        site.deliver(1, [user], message(f"spam-{user}", 0) + GTUBE)
        with site.imap(1, user) as client:
            ok(client.create("Gone"))
            for folder in "INBOX", "Trash", "Gone":
                append(client, folder, f"{folder}-{user}")
            expunge(client, "INBOX")
            ok(client.delete("Gone"))
    site.ask(1, "account", "add", f"gone@{DOMAIN}", "--password", PASSWORD)
    site.ask(1, "account", "remove", f"gone@{DOMAIN}", "--yes")
    assert exit_code(site, "purge", site.user(3), "--yes") == 77

    def left(user):
        held = site.json("hold", "list", "--recipient", site.user(user))["total"]
        return held, len(contents(site, 1, user)["Trash"]), len(deleted(site, user))

    assert left(3) == left(4) == (1, 1, 2)
    for name in settings:
        site.ask(1, "setting", "set", name, "10s")
    wait_for("the expiry", lambda: left(4) == (0, 0, 0), 120, 2)
    assert left(3) == (1, 1, 2)
    assert exit_code(site, "undelete", f"gone@{DOMAIN}", "--yes") == 67
    site.ask(1, "legal-hold", "remove", site.user(3), "--yes")
    wait_for("the expiry after the hold", lambda: left(3) == (0, 0, 0), 120, 2)
    for name in settings:
        site.ask(1, "setting", "set", name, "30d")


def test_purge_erases_also_on_a_node_that_was_down(site):
    (secret, marker), (shared, shared_marker) = secret_message("secret"), secret_message("shared")
    site.deliver(1, [5], secret)
    site.deliver(1, [5, 6], shared)
    for node in 1, 2, 3:
        wait_for("the index", lambda node=node: site.json("search", "status", node=node)["state"] == "ready", 60, 0.5)
        wait_for("the files", lambda node=node: {"blobs", "log"} <= files_with(site, node, marker), 30, 1)
    (blob,) = [name.split(".")[0] for name, path in site.blob_files(1).items() if marker.encode() in decoded(path)]
    search_key = bytes.fromhex(blob)[:16]
    for node in 1, 2, 3:
        wait_for("the search index", lambda node=node: "search" in files_with(site, node, search_key), 60, 1)
    wait_for("the manifest", lambda: "manifest" in files_with(site, 1, blob), 30, 1)
    with site.imap(1, 5) as client:
        expunge(client, "INBOX")
    site.kill(3)
    report = site.json("purge", site.user(5), "--yes", "--wait", "0")
    assert report["messages"] == 2 and not report["done"]
    assert deleted(site, 5) == []
    assert "not erased yet" in site.ask(1, "purge", "--status")
    site.restart(3)
    wait_for("the erasure", lambda: site.json("purge", "--status")["done"], 200, 2)
    assert [node["shared"] for node in site.json("purge", "--status")["nodes"]] == [1, 1, 1]
    for node in 1, 2, 3:
        assert files_with(site, node, marker) <= {"index"}, files_with(site, node, marker)
        assert "manifest" not in files_with(site, node, blob)
        assert "search" not in files_with(site, node, search_key)
        assert shared_marker in contents(site, node, 6)["INBOX"][0]["text"]
        with site.imap(node, 6, select="INBOX") as client:
            assert ok(client.search(None, "BODY", shared_marker)) == [b"1"]
    # The guide's way to clear the index.
    site.kill(2)
    shutil.rmtree(Path(site.node(2)["dir"]) / "index")
    site.restart(2)
    site.wait_equal()
    assert files_with(site, 2, marker) == set()


def decoded(path):
    return subprocess.run([need("zstd"), "-dcf", path], capture_output=True, check=True).stdout


def user_at(site, name):
    address = next(row["address"] for row in site.json("account", "list") if row["site"] == name)
    return int(address.removeprefix("user").split("@")[0])


@two_sites
def test_erasure_waits_for_an_account_that_moves_in(site):
    user, other = user_at(site, "site-1"), user_at(site, "site-2")
    mover = site.user(other)
    secret, marker = secret_message("moving")
    site.deliver(1, [user], secret)
    # The move stalls while one of the account's files cannot be read. A missing one would count as lost.
    site.deliver(2, [other], message("missing"))
    wait_for("the file", lambda: site.blob_files(2), 30, 1)
    time.sleep(2)
    (path,) = site.blob_files(2).values()
    hidden = path.rename(site.dir / "hidden")
    path.mkdir()
    site.ask(1, "account", "move", mover, "--site", "site-1", "--no-wait")
    site.ask(1, "purge", site.user(user), "--live", "--mailbox", "INBOX", "--yes", "--wait", "0")

    def state():
        return site.json("purge", "--status")["nodes"][0]

    def segments():
        return sorted(Path(site.node(1)["dir"]).glob("log/*.seg"))

    wait_for("the first attempt", lambda: state()["problem"] or not state()["pending"], 150, 2)
    assert "being moved" in (state()["problem"] or "") and "blobs" in files_with(site, 1, marker), state()
    compacted = segments()
    site.ask(1, "account", "move", mover, "--stop", "--no-wait")
    wait_for("the erasure", lambda: not state()["pending"], 150, 2)
    assert files_with(site, 1, marker) <= {"index"}
    assert compacted and segments() == compacted, "the retry has compacted the log again"
    path.rmdir()
    hidden.rename(path)


@two_sites
def test_another_site_undeletes_and_its_mirror_is_purged(site):
    user = user_at(site, "site-1")
    home = site.user(user)
    secret, marker = secret_message("secret")
    with site.imap(1, user) as client:
        append(client, "INBOX", "letter")
        expunge(client, "INBOX")
    assert site.json("undelete", home, "--yes", node=2)["messages"] == 1
    site.ask(1, "mirror", "set", "--account", home, "--at", "site-2")
    site.deliver(1, [user], secret)
    wait_for("the mirror's copy", lambda: "blobs" in files_with(site, 2, marker), 90, 1)
    assert site.ask(2, "purge", home, "--live", "--yes", check=False)[0] == 2
    begin = time.monotonic()
    report = site.json("purge", home, "--live", "--message-id", "secret@outside.test", "--yes", node=2)
    print(f"        erased after {time.monotonic() - begin:.0f} s")
    assert report["messages"] == 1 and report["done"]
    for node in 1, 2:
        assert files_with(site, node, marker) <= {"index"}, files_with(site, node, marker)
    assert len(contents(site, 1, user)["INBOX"]) == 1
    site.ask(1, "account", "remove", home, "--yes")
    assert site.json("purge", home, "--yes", "--wait", "0", node=2)["messages"] == 1
    assert exit_code(site, "undelete", home, "--yes") == 67
