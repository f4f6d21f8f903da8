"""A store that is large enough for routine work to follow the change: starts, checks and backups."""

import json
import shutil
import signal
from pathlib import Path

import pytest
from harness.cluster import Cluster
from harness.waiting import wait_for

MESSAGES = 3000
pytestmark = [pytest.mark.site(kind=Cluster), pytest.mark.story]


def message_files(site, number):
    return sorted(Path(site.node(number)["dir"]).glob("blobs/*/*/*.eml.zst"))


def test_an_import_reaches_three_nodes(site):
    site.start_outside()
    site.add_nodes(3)
    site.add_domain([1])
    site.wait_clean(timeout=180)
    mbox = site.dir / "old.mbox"
    mbox.write_text("".join(f"From a@b Thu Jan  1 00:00:00 2015\nSubject: {n}\n\n{n}\n\n" for n in range(MESSAGES)))
    site.everpost("import", "mbox", site.user(1), mbox, "--mailbox", "INBOX", timeout=600)
    site.wait_clean(timeout=180)
    wait_for("all files", lambda: all(len(message_files(site, n)) == MESSAGES for n in (1, 2, 3)), 60, 0.5)


def test_an_orderly_stop_spares_the_next_start_the_comparison(site):
    checkpoints = Path(site.node(3)["dir"]) / "copies"
    for number in 3, 2:
        site.end(number, signal.SIGTERM)
    assert len(list(checkpoints.glob("[0-9]*"))) == 1
    site.start(3)
    site.wait_for_leaders(3)
    # A node without a checkpoint knows nothing of the copies on node 2, which is down.
    wait_for("the checkpoint to be taken", lambda: not list(checkpoints.iterdir()))
    site.everpost("check", check=False, node=3)
    assert site.status(3)["blobs"]["under_replicated"] == 0
    site.start(2)
    site.wait_clean()


def test_a_directory_that_is_lost_during_the_stop_is_fetched_again(site):
    site.end(3, signal.SIGTERM)
    shutil.rmtree(message_files(site, 3)[MESSAGES // 2].parents[1])
    site.start(3)
    wait_for("the lost files", lambda: len(message_files(site, 3)) == MESSAGES, 30, 0.5)
    site.wait_clean()


def pages(target, backup):
    def catalog(name):
        return json.loads((target / "catalog" / name[:2] / f"{name}.json").read_text())

    [account] = catalog(backup["index"])["accounts"].values()
    return {it["info"]["name"]: (it["pages"], it["count"], it["bytes"]) for it in catalog(account)["mailboxes"]}


def test_an_incremental_backup_equals_a_whole_one(site):
    target, fresh = site.dir / "backup", site.dir / "fresh"
    first = pages(target, site.json("backup", "create", "--to", target, timeout=300))
    with site.imap(2, 1, select="INBOX") as client:
        client.uid("STORE", "5,2990", "+FLAGS", r"(\Flagged)")
        client.uid("STORE", "2900:2950", "+FLAGS", r"(\Deleted)")
        client.expunge()
        client.append("INBOX", None, None, b"Subject: new\r\n\r\nnew\r\n")
    second = site.json("backup", "create", "--to", target, timeout=300)
    assert (second["messages"], second["new_messages"]) == (MESSAGES - 50, 1)
    assert pages(target, second) == pages(fresh, site.json("backup", "create", "--to", fresh, timeout=300))
    assert set(first["INBOX"][0]) & set(pages(target, second)["INBOX"][0])
    site.everpost("backup", "verify", "--from", target, timeout=300)
