"""Backups and undelete while nodes or sites are down, and what a restore brings back beside mailboxes."""

import contextlib
import imaplib
import json
import os
import shutil
import signal
import socket
import subprocess
import time

import timing
from harness.cluster import read_queue
from harness.messages import message_from
from harness.parameters import Parameters
from harness.waiting import wait_for
from testsite import message, ok

from backup.clusters import append, expunge, ids_of, kill_when, new_cluster, read_mail, restore
from backup.targets import backup, catalog, fill, mailboxes, refused
from backup.web_requests import contact, jmap

NOBODY = 65534
PARAMS = Parameters(messages=1000)  # the size of the case `all nodes lost`


@contextlib.contextmanager
def cluster(nodes=1, users=(), far_users=None):
    """With `far_users`, the last node forms a second site."""
    with new_cluster(nodes, listeners={"https": 443}) as site:
        if nodes == 2:
            site.wait_equal()
        if far_users is not None:
            site.everpost("site", "add", "far", "--mailbox-groups", 2)
            site.add_node("far")
        if users:
            site.add_domain(users)
            site.add_users(far_users or (), "--site", "far")
        yield site


def own_message(site, user, ident):
    return message_from(site.user(user), ident, subject=ident)


def send_later(site, user, ident, seconds):
    with site.imap(1, user) as client:
        ok(client.append("Drafts", None, None, own_message(site, user, ident)))
    [email] = jmap(site, user, "Email/query", filter={"subject": ident})["ids"]
    sender = {"email": site.user(user), "parameters": {"HOLDFOR": str(seconds)}}
    submission = {"identityId": jmap(site, user, "Identity/get")["list"][0]["id"], "emailId": email}
    submission["envelope"] = {"mailFrom": sender, "rcptTo": [{"email": f"{ident}@world.test"}]}
    assert jmap(site, user, "EmailSubmission/set", create={"s": submission})["created"]


def mail(site, user, node=1):
    return ids_of(read_mail(site, node, site.user(user)))


def wait_for_mail(site, user, node, expected):
    wait_for(f"{expected} on node {node}", lambda: mail(site, user, node) == expected, 120, 0.5, ignore=[Exception])


def delete_new_message(site, node, user, ident):
    with site.imap(node, user) as client:
        append(client, "INBOX", ident, r"\Flagged")
        expunge(client, "INBOX", "*")


def schedule(site, target, interval):
    target.mkdir()
    # Points would pass for scheduled backups.
    site.everpost("setting", "set", "backup.follow", "off")
    site.everpost("setting", "set", "backup.interval", interval)
    site.everpost("setting", "set", "backup.target", target)


def state(site, node):
    return site.status(node)["backup"] or {}


def create(site, node, target, *options, code=0):
    found, out, error = site.ask(node, "--json", "backup", "create", "--to", target, *options, check=False)
    assert found == code, (found, out, error)
    return json.loads(out)


def the_last_node(work, last):
    with cluster(last, [1, 2, 3, 4]) as site:
        delete_new_message(site, 1, 2, "deleted")
        contact(site, 2, "PUT")
        contact(site, 2, "DELETE")
        site.everpost("account", "quota", site.user(2), "1000")
        with site.imap(1, 1) as client:
            ok(client.create("Folder"))
            append(client, "Folder", "filed")
            ok(client.delete("Folder"))
        schedule(site, work / "scheduled", "20s")
        wait_for("the first backup", lambda: state(site, last).get("verified"), 60, 0.5)
        site.kill(*range(1, last))
        create(site, last, work / "at-once")
        site.deliver(last, [1], message("only-copy"))
        wait_for_mail(site, 1, last, ["only-copy"])
        for user, count in (1, 1), (2, 2), (2, 0):
            assert site.json("undelete", site.user(user), "--yes", node=last)["messages"] == count
        site.ask(last, "account", "passwd", site.user(3), "--password", "set on the survivor")
        site.ask(last, "account", "disable", site.user(4))
        since = time.time() * 1000
        assert "no quorum" in create(site, last, work / "manual")["notes"][0]
        assert create(site, last, work / "one", "--account", site.user(1))["messages"] == 2
        site.ask(last, "job", "start", "backup")
        wait_for("a scheduled backup", lambda: len(newer(site, last, since)) > 1, 90, 1)
        assert state(site, last)["last"] > since
        assert site.ask(last, "purge", site.user(2), "--yes", check=False)[0] == 69
        site.kill(last)
        for node in range(1, last + 1):
            site.start(node)
        wait_for_mail(site, 1, 1, ["filed", "only-copy"])
        wait_for_mail(site, 2, 1, ["deleted"])
        assert site.json("undelete", site.user(2), "--yes")["messages"] == 0
        site.everpost("setting", "clear", "backup.target")
        wait_for("the saved result", lambda: str(work / "manual") in known_targets(site), 60, 1)
    with cluster() as new:
        restore(new, work / "manual", "--yes")
        new.login(1, new.user(3), "set on the survivor", timeout=120).logout()
        with contextlib.suppress(imaplib.IMAP4.error):
            new.imap(1, 4)
            raise AssertionError("the lockout was not restored")
        new.everpost("account", "enable", new.user(4))
        assert mail(new, 4) == []
        assert mail(new, 1) == ["filed", "only-copy"]
        assert "mail.undelete" in new.everpost("audit", "--object", new.user(1))


def newer(site, node, since):
    return [it for it in site.json("backup", "list", node=node) if it["time"] > since and not it["problems"]]


def known_targets(site):
    path = f"{site.node(1)['dir']}/admin.sock"
    return subprocess.check_output(["curl", "-s", "--unix-socket", path, "http://localhost/v1/backups"], text=True)


def test_a_survivor(work):
    the_last_node(work, 3)


def test_one_node_of_two(work):
    the_last_node(work, 2)


def test_two_sites(work):
    target = work / "backup"
    with cluster(1, [1], range(2, 24)) as site:
        for node in 1, 2:
            site.deliver(node, [node], message(f"at-{node}"))
            site.submit(node, [f"from-{node}@busy.test"], own_message(site, node, f"queued-{node}"), node=node)
        site.everpost("legal-hold", "add", site.user(3), "--reason", "case")
        site.everpost("account", "quota", site.user(2), "1GiB")
        delete_new_message(site, 2, 3, "evidence")
        send_later(site, 4, "later", 3600)
        whole = create(site, 1, target)
        create(site, 1, target, "--exclude-folder", "INBOX")
        # A frozen node is like a cut line: it refuses no connection.
        os.kill(site.node(2)["pid"], signal.SIGSTOP)
        site.send_to(site.user(1), "new")
        begin = time.monotonic()
        [problem] = create(site, 1, target, code=1)["problems"]
        print(f"        with a site down: {time.monotonic() - begin:.0f} s")
        assert time.monotonic() - begin < timing.limit(40)
        assert "site far" in problem and "22 accounts is as of" in problem, problem
        create(site, 1, work / "one", "--account", site.user(1))
        os.kill(site.node(2)["pid"], signal.SIGCONT)

        schedule(site, work / "scheduled", "20s")
        wait_for("the first backup", lambda: state(site, 2).get("last"), 90, 0.5)
        site.kill(1)
        assert site.json("undelete", site.user(3), "--yes", node=2)["messages"] == 1
        assert create(site, 2, work / "isolated", code=1)["accounts"] == 22
        wait_for("a scheduled backup", lambda: "site site-1" in (state(site, 2)["failure"] or ""), 120, 1)
        assert mailboxes(work / "scheduled", site.json("backup", "list", node=2)[-1], site.user(3))["INBOX"]
    with cluster() as new:
        report = restore(new, target, "--yes")
        assert [report[key] for key in ("queued", "delayed", "legal_hold")] == [1, 1, 1], report
        assert (mail(new, 1), mail(new, 2)) == (["at-1", "new"], ["at-2"])
        assert 1 << 30 in [it["quota_bytes"] for it in new.json("account", "list")]
    with cluster() as new:
        restore(new, target, "--id", whole["id"], "--yes")
        queued = sorted(it["recipients"] for it in read_queue(new).values())
        assert queued == [["from-1@busy.test"], ["from-2@busy.test"]], queued


def test_a_mirror_stands_in(work):
    with cluster(1, [1], [2]) as site:
        site.deliver(2, [2], message("mirrored"))
        site.submit(2, ["far@busy.test"], own_message(site, 2, "queued"), node=2)
        site.everpost("legal-hold", "add", site.user(2), "--reason", "case")
        delete_new_message(site, 2, 2, "evidence")
        site.everpost("mirror", "set", "--site", "far", "--at", "site-1")
        wait_for("the mirror", lambda: all(it["state"] == "current" for it in site.json("mirror", "list")), 120, 1)
        site.kill(2)
        assert "from the mirror" in create(site, 1, work / "backup")["notes"][-1]
    with cluster() as new:
        report = restore(new, work / "backup", "--yes")
        assert [report[key] for key in ("messages", "queued", "legal_hold")] == [1, 1, 1], report


def test_legal_holds_and_the_audit_log(work):
    def deleted(site, user, *options):
        return site.json("undelete", site.user(user), "--yes", *options)["messages"]

    def deletion_times(site):
        return sorted(it["deleted"] for it in site.json("undelete", site.user(1), "--list")["messages"])

    with cluster(1, [1, 2, 3]) as old:
        for user in 1, 2, 3:
            old.deliver(1, [user], message(f"live-{user}"))
            delete_new_message(old, 1, user, f"deleted-{user}")
            contact(old, user, "PUT")
        contact(old, 1, "DELETE")
        fill(old, 1, "Old/Folder", 520)
        fill(old, 1, "Old", 1, 3_000_000)
        with old.imap(1, 1) as client:
            ok(client.delete("Old/Folder"))
            ok(client.delete("Old"))
        for user in 1, 2:
            old.everpost("legal-hold", "add", old.user(user), "--reason", "case")
        [former] = [it["id"] for it in old.json("account", "list") if it["address"] == old.user(2)]
        old.everpost("account", "remove", old.user(2), "--yes")
        old.add_users([2])
        folders, holds = read_mail(old, 1, old.user(1)).keys(), old.json("legal-hold", "list")
        log, times = old.json("audit", "--action", "legal-hold"), deletion_times(old)
        for _ in range(2):
            create(old, 1, work / "backup")
        backup(old, "prune", "--from", work / "backup", "--keep-last", 1, "--yes")
        backup(old, "verify", "--from", work / "backup")
    with cluster() as new:
        assert restore(new, work / "backup", "--dry-run")["legal_hold"] == 524
        kill_when(new, lambda: new.json("legal-hold", "list"), "backup", "restore", "--from", work / "backup", "--yes")
        restore(new, work / "backup", "--yes")
        assert new.json("legal-hold", "list") == holds
        assert len(times) > 520, times
        assert deletion_times(new) == times
        assert new.json("audit", "--action", "legal-hold") == log and len(log) == 2
        assert read_mail(new, 1, new.user(1)).keys() == folders and mail(new, 1) == ["live-1"]
        assert deleted(new, 1, "--mailbox", "Old/Folder") == 520
        assert (deleted(new, 1), deleted(new, 3), mail(new, 2)) == (3, 0, [])
        new.everpost("account", "remove", new.user(2), "--yes")
        assert deleted(new, 2, "--account-id", former) == 1 and mail(new, 2) == ["live-2"]
        assert deleted(new, 2) == 1 and b"FN:Card" in contact(new, 2, "GET")
    with cluster() as new:
        restore(new, work / "backup", "--account", new.user(1), "--yes")
        assert new.json("legal-hold", "list") == holds[:1] and deleted(new, 1, "--mailbox", "INBOX") == 1


def test_delayed_mail(work):
    # The backup must come before the first of these times, and the restore between the two.
    overdue_seconds, future_seconds = (8, 50) if timing.IS_QUIET else (25, 100)
    with cluster(1, [1]) as old:
        send_later(old, 1, "future", future_seconds)
        send_later(old, 1, "overdue", overdue_seconds)
        snapshot = create(old, 1, work / "backup")
        assert len(catalog(work / "backup", snapshot["system"])["delayed"]) == 2
    time.sleep(overdue_seconds)
    with cluster() as new:
        restore(new, work / "backup", "--yes")
        [entry] = wait_for("the overdue message", lambda: read_queue(new), 20, 0.5).values()
        assert entry["held"] and entry["recipients"] == ["overdue@world.test"] and not new.world.transactions()
        assert sorted(it["undoStatus"] for it in jmap(new, 1, "EmailSubmission/get")["list"]) == ["final", "pending"]
        [sent] = wait_for("the future message", new.world.transactions, 70, 1)
        assert b"X-E2E-Id: future" in sent[1]


def test_an_unreadable_message_does_not_stop_the_schedule(work):
    target = work / "scheduled"
    with cluster(1, [1]) as site:
        fill(site, 1, "Lost", 1, 2_000_000)
        site.submit(1, ["far@busy.test"], own_message(site, 1, "queued") + message("body", 2_000_000))
        wait_for("the files", lambda: len(site.blob_files(1)) == 2, 60)
        for file in site.blob_files(1).values():
            file.write_bytes(file.read_bytes()[:-5000] + bytes(5000))
        site.deliver(1, [1], message("sound"))
        schedule(site, target, "3650d")
        wait_for("the verification", lambda: state(site, 1).get("verified"), 90, 0.5)
        [first] = backup(site, "list")
        assert first["messages"] == 1 and len(first["problems"]) == 2 and state(site, 1)["failure"], first
        # New settings cause a retry.
        site.everpost("setting", "set", "backup.keep", "10s")
        log = site.dir / "node-1.log"
        wait_for("the retry", lambda: log.read_text().count("the scheduled backup failed") > 1, 60, 0.5)
        assert backup(site, "list") == [first]
        site.everpost("setting", "set", "backup.interval", "10s")
        wait_for("the prune", lambda: not list(target.glob(f"snapshots/{first['id']}*")), 90, 0.5)


def test_prune_and_restore_choose_the_backup_with_the_mail(work):
    target = work / "backup"
    with cluster(1, [1]) as old:
        old.deliver(1, [1], message("precious"))
        whole = create(old, 1, target)["id"]
        create(old, 1, target, "--exclude-folder", "INBOX")
        assert "folder INBOX" in old.everpost("backup", "list", "--from", target)
        assert whole in backup(old, "prune", "--from", target, "--keep-last", 1, "--yes")["kept"]
    with cluster(1, [1]) as new:
        new.everpost("setting", "set", "backup.target", target)
        wait_for("the empty backup", lambda: state(new, 1).get("verified"), 60, 0.5)
        refused(new, 67, "no backup", "restore", "--id", "unknown", "--yes")
        assert backup(new, "restore", "--yes")["backup"] == whole and mail(new, 1) == ["precious"]
        create(new, 1, work / "own")
        new.everpost("account", "remove", new.user(1), "--yes")
        create(new, 1, work / "own")
        new.add_users([1])
        create(new, 1, work / "own")
        assert restore(new, work / "own", "--account", new.user(1), "--yes")["messages"] == 1


def test_further_exclusions_do_not_satisfy_the_schedule(work):
    target = work / "not-mounted"
    with cluster(1, [1]) as site:
        for name, value in ("exclude_folders", "Junk"), ("exclude_older_than", "90d"), ("target", target):
            site.everpost("setting", "set", f"backup.{name}", value)
        wait_for("the failure", lambda: state(site, 1).get("failure"), 60, 0.5)
        create(site, 1, target, "--exclude-folder", "INBOX")
        assert state(site, 1)["failure"] and not state(site, 1)["last"]
        assert backup(site, "create")["time"] == state(site, 1)["last"] and not state(site, 1)["failure"]


def test_a_trial_restore_sends_no_heartbeat(work):
    with cluster(1, [1]) as old, socket.create_server(("127.0.0.1", 0)) as monitor:
        old.everpost("setting", "set", "alerts.heartbeat", f"http://127.0.0.1:{monitor.getsockname()[1]}/t0ken")
        old.everpost("setting", "set", "alerts.to", old.user(1))
        create(old, 1, work / "backup")
        with cluster() as new:
            report, settings = str(restore(new, work / "backup", "--yes")), str(new.json("setting", "list"))
    assert "alerts.to" in settings and "alerts.heartbeat" not in settings, settings
    assert "alerts.heartbeat" in report and "t0ken" not in report, report


def test_a_target_is_tested_when_it_is_set(work):
    def warning(*command):
        code, _, error = site.ask(2, *command, check=False)
        assert code == 0, error
        return error

    def is_only_on_the_same_disk(error):
        return error.count("warning") == 1 and "is on the disk that holds the mail" in error

    target = work / "parent" / "mail"
    set_target = ("setting", "set", "backup.target", target)
    with cluster(2, [1]) as site:
        site.everpost("setting", "set", "backup.interval", "never")
        assert f"node 1: cannot use {target}: it does not exist" in warning(*set_target)
        assert is_only_on_the_same_disk(warning("target", "set", "new", "backup", target)) and not target.exists()
        assert "not empty" in warning("target", "set", "used", "backup", site.dir)
        create(site, 1, target)
        assert [path.stat().st_mode & 0o777 for path in (target.parent, target)] == [0o755, 0o700]
        assert is_only_on_the_same_disk(warning(*set_target))
        assert "no-key" in warning("setting", "set", "backup.key_file", work / "no-key")
        assert is_only_on_the_same_disk(warning("setting", "clear", "backup.key_file"))
        if os.geteuid() == 0:
            run_as_nobody(site, 1)
            assert f"cannot enter {work};" in warning(*set_target)
            work.chmod(0o755)
            assert f"chown -R {NOBODY} {target}" in warning(*set_target)
            subprocess.run(["chown", "-R", str(NOBODY), target], check=True)
            assert is_only_on_the_same_disk(warning(*set_target))


def run_as_nobody(site, node):
    site.end(node, signal.SIGTERM)
    binary, wrapper = shutil.copy(site.binary, site.dir / "everpost"), site.dir / "as-nobody"
    wrapper.write_text(f'#!/bin/sh\nexec setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups {binary} "$@"\n')
    wrapper.chmod(0o755)
    subprocess.run(["chown", "-R", str(NOBODY), site.node(node)["dir"]], check=True)
    site.start(node, wrapper)
    site.wait_for_leaders(node)
    wait_for("the node", lambda: site.json("job", "list", node=2)["complete"], 60, 0.5)


def test_all_nodes_lost(work, record_property):
    """Measures from the first command on new machines until every account reads its old mail and gets new mail."""
    users, each = range(1, 11), PARAMS.messages // 10
    with cluster(1, users) as old:
        for user in users:
            fill(old, user, "INBOX", each, 4000)
        create(old, 1, work / "backup")
    begin = time.monotonic()
    with cluster(3) as new:
        ready = time.monotonic()
        restore(new, work / "backup", "--yes")
        new.deliver(2, users, message("new"))
        for user in users:
            with new.imap(3, user) as client:
                assert int(ok(client.select("INBOX"))[0]) == each + 1
        total = time.monotonic() - begin
        record_property("outages/all-nodes-lost", total)
        print(
            f"        {each * 10} messages: {total:.0f} s without mail, {ready - begin:.0f} s of it for three new nodes"
        )
