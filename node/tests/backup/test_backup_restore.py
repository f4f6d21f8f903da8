"""A cluster under load is backed up, destroyed and restored, through a folder and through S3; and partial restores."""

import base64
import contextlib
import hashlib
import imaplib
import json
import os
import re
import shutil
import threading
import time

from harness.cluster import assert_same, read_queue
from harness.messages import GTUBE, SENDER, message_from
from harness.parameters import Parameters
from harness.seaweed import CREDENTIALS, Seaweed
from harness.site import http_request
from harness.waiting import wait_for
from migration.sources import mbsync
from testsite import DOMAIN, PASSWORD, message, ok

from backup.clusters import append, expunge, ids_of, kill_when, new_cluster, read_mail, restore

ANN, BOB, BUSY = (f"{name}@{DOMAIN}" for name in ("ann", "bob", "busy"))
EVE, IMPORTED = "eve@other.test", "imported@other.test"
PASSWORDS = {ANN: PASSWORD, BOB: "another one", EVE: "a third", BUSY: PASSWORD}
# Larger than a record that is stored inline.
SCRIPT = 'require "fileinto";\nif header :is "subject" "sorted" { fileinto "v1.2"; }\n' + "# padding\n" * 7000
LIMIT = f"submission.recipients_per_5min.{ANN}"
LONGEST_RECOVERY_JUMP = 32 << 22
PARAMS = Parameters(
    messages=600,  # the messages of the largest account
    nodes=3,  # the nodes of the clusters that use a folder
)


def populate(site, messages):
    for domain in DOMAIN, "other.test":
        site.everpost("domain", "add", domain)
    for address, password in PASSWORDS.items():
        site.everpost("account", "add", address, "--password", password)
    with site.login(1, ANN, timeout=120) as client:
        for name in "Work/2031", "v1.2", "Gone/Kept", "Empty", "Gr&APw-n":
            ok(client.create(name))
        ok(client.delete("Gone"))
        ok(client.subscribe("Work/2031"))
        ok(client.unsubscribe("INBOX"))
        for number in range(6):
            append(client, "INBOX", f"inbox-{number}", r"\Seen $Label1" if number % 2 else "")
            append(client, "Work/2031", f"work-{number}", r"\Answered")
        append(client, "v1.2", "large", size=3_000_000)
        append(client, "Work", "top")
        expunge(client, "INBOX", "2,6")
        ok(client.copy("1", "Gone/Kept"))
        ok(client.xatom("SETMETADATA", "Work", '(/private/comment "mine")'))
    with site.login(1, BOB, PASSWORDS[BOB], timeout=120) as client:
        for start in range(0, messages, 100):
            texts = [message(f"bob-{number}", 600) for number in range(start, min(messages, start + 100))]
            ok(client.xatom("APPEND", b"INBOX" + b"".join(b" {%d+}\r\n%s" % (len(text), text) for text in texts)))
    (site.dir / "script").write_text(SCRIPT)
    digest = base64.b64encode(hashlib.sha1(b"from Dovecot" + b"salt").digest() + b"salt").decode()
    (site.dir / "passwd").write_text(f"{IMPORTED}:{{SSHA}}{digest}\n")
    for command in (
        f"account import {site.dir}/passwd",
        f"sieve put main {site.dir}/script --account {ANN} --activate",
        f"share add {ANN} {BOB} --mailbox Work",
        f"account quota {ANN} 1GiB",
        f"account forward {EVE} --to {ANN} --keep-copy",
        f"alias set info@{DOMAIN} {ANN} {BOB}",
        f"list add all@{DOMAIN} --owner {ANN} {BOB} {EVE}",
        f"domain set other.test --catch-all {EVE}",
        f"setting set postmaster {BUSY}",
        f"setting set {LIMIT} 77",
        "route set routed.test smtp://relay.world.test",
        f"sender block spam.test --account {BOB}",
        "filter set hold 12",
    ):
        site.everpost(*command.split())
    with site.submission(1, ANN) as client:
        text = message_from(ANN, "queued", 2_500_000)
        client.sendmail(ANN, ["far@busy.test"], text)
    site.everpost("setting", "clear", "checks.exempt_networks")
    site.send(SENDER, [BOB], message("held") + GTUBE)
    site.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    assert site.json("hold", "list")["total"] == 1


def unset(site, name):
    """As in a cluster that is older than the setting. `setting clear` refuses that."""
    body = json.dumps({"setting": [name, None]})
    status, answer = http_request(site.admin_connection(1), "POST", "/v1/system/restore", body)
    assert status == 200, answer


def read_system(site):
    """What clients and the administrator see, without the account that is under load."""
    seen = {address: read_mail(site, 1, address, PASSWORDS[address]) for address in (ANN, BOB, EVE)}
    for command in "domain list", "alias list", "list list", "setting list", "route list", "dkim list", "sender list":
        seen[command] = site.json(*command.split(), *(["--account", BOB] if command == "sender list" else []))
    accounts = site.json("account", "list")
    seen["accounts"] = [[it[key] for key in ("address", "id", "quota_bytes", "forwarding", "state")] for it in accounts]
    seen["script"] = site.everpost("sieve", "show", "main", "--account", ANN)
    seen["shares"] = site.json("share", "list")
    seen["metadata"] = read_comment(site)
    seen["queue"] = {ident: [it["blob"], it["from"], it["recipients"]] for ident, it in read_queue(site).items()}
    seen["held"] = [entry["id"] for entry in site.json("hold", "list")["messages"]]
    return seen


def read_comment(site):
    with site.login(1, ANN, timeout=120) as client:
        ok(client.xatom("GETMETADATA", "Work", "/private/comment"))
        return repr(client.response("METADATA")[1])


def take_uid_next(seen):
    return {(address, name): box.pop("uidnext") for address in (ANN, BOB, EVE) for name, box in seen[address].items()}


@contextlib.contextmanager
def under_load(site):
    """Delivers to one account and moves its messages. Yields the ids that were acknowledged so far."""
    acknowledged, errors, stop = [], [], threading.Event()

    def work():
        try:
            with site.login(site.count, BUSY, timeout=120) as client:
                while not stop.wait(0.1):
                    ident = f"load-{len(acknowledged)}"
                    site.send_to(BUSY, ident)
                    acknowledged.append(ident)
                    ok(client.select("INBOX"))
                    if len(acknowledged) % 3 == 0:
                        ok(client.uid("MOVE", "1:*", "Archive"))
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        wait_for("some load", lambda: errors or len(acknowledged) > 3, 60)
        yield acknowledged
    finally:
        stop.set()
        thread.join()
    assert not errors, errors


def whole_system(work, target, has_begun, nodes):
    with new_cluster(nodes) as old:
        populate(old, PARAMS.messages)
        unset(old, "trash_and_junk.expire_after")
        files = mbsync(work / "mbsync", old.address(1, "imap"), ANN)
        before = read_system(old)
        with under_load(old) as acknowledged:
            kill_when(old, has_begun, "backup", "create", "--to", target)
            required = set(acknowledged)
            old.everpost("backup", "create", "--to", target, timeout=1800)
        assert "of this cluster" in restore(old, target, "--yes", code=77)
        old.send_to(ANN, "lost")
        lost_uid = max(map(int, read_mail(old, 1, ANN)["INBOX"]["messages"]))
    with new_cluster(nodes) as new:
        new.everpost("domain", "add", DOMAIN)
        new.everpost("account", "add", ANN, "--password", "from the setup")

        def is_half_way():
            return any(it["address"] == BOB and it["messages"] for it in new.json("account", "list"))

        kill_when(new, is_half_way, "backup", "restore", "--from", target, "--yes")
        with contextlib.suppress(imaplib.IMAP4.error):
            new.login(1, BOB, PASSWORDS[BOB], timeout=120)
            raise AssertionError("a client saw half an account")
        with contextlib.closing(new.smtp(1)) as client:
            client.mail("sender@outside.test")
            assert client.rcpt(BOB)[0] // 100 == 4
        assert "An interrupted restore goes on." in restore(new, target, "--yes")["notes"]
        after = read_system(new)
        old_next, new_next = take_uid_next(before), take_uid_next(after)
        assert_same(after, before, "system")
        assert all(new_next[key] > old_next[key] + LONGEST_RECOVERY_JUMP for key in old_next)
        assert len(after["queue"]) == len(after["held"]) == 1
        assert all(entry["held"] for entry in read_queue(new).values())
        loaded = ids_of(read_mail(new, nodes, BUSY))
        assert len(loaded) == len(set(loaded)) and required <= set(loaded), (required, loaded)
        assert mbsync(work / "mbsync", new.address(nodes, "imap"), ANN) == files
        assert restore(new, target, "--yes")["messages"] == 0
        it_works_again(new, lost_uid)


def it_works_again(site, lost_uid):
    site.login(1, IMPORTED, "from Dovecot", timeout=120).logout()
    site.send_to(ANN, "new")
    site.send(SENDER, [ANN], message("by-script", subject="sorted"))
    mail = read_mail(site, 1, ANN)
    assert max(map(int, mail["INBOX"]["messages"])) > lost_uid
    assert ids_of({"": mail["v1.2"]}) == ["by-script", "large"]
    site.stop_deferring()
    site.everpost("queue", "release", "--all")
    wait_for("its delivery", lambda: any(b"X-E2E-Id: queued" in it[1] for it in site.busy.transactions()), 60, 0.3)
    assert site.json("hold", "list")["total"] == 1


def test_through_a_folder(work):
    target = work / "backup"
    whole_system(work, target, lambda: any(target.glob("messages/*/*")), PARAMS.nodes)


def test_through_s3(work):
    os.environ.update(CREDENTIALS)
    with Seaweed(work / "s3") as s3:

        def has_begun():
            return sum(path.stat().st_size for path in (work / "s3").glob("*.dat")) > 20_000

        whole_system(work, s3.url("mail"), has_begun, 1)


def test_two_sites_and_many_pages(work):
    def add_site(site):
        site.everpost("site", "add", "far", "--mailbox-groups", 1)
        site.add_node("far")

    def read(site):
        accounts = [[it["address"], it["site"], it["quota_bytes"]] for it in site.json("account", "list")]
        script = site.everpost("sieve", "show", "main", "--account", ANN)
        return [accounts, script, ids_of(read_mail(site, 2, ANN)), sorted(read_queue(site))]

    with new_cluster() as old:
        add_site(old)
        old.add_domain(range(101))
        old.everpost("account", "add", ANN, "--password", PASSWORD, "--site", "far")
        old.everpost("account", "quota", ANN, "1GiB")
        (work / "script").write_text(SCRIPT)
        old.everpost("sieve", "put", "main", work / "script", "--account", ANN)
        with old.login(2, ANN, timeout=120) as client:
            append(client, "INBOX", "far")
        old.everpost("setting", "set", "submission.recipients_per_5min", 1000)
        # One entry for each domain, all in one group. The name server fails for these.
        recipients = [f"x@d{number}.broken.test" for number in range(210)]
        old.submit(1, recipients, message_from(old.user(1), "wide"))
        before = read(old)
        assert len(before[3]) == 210
        old.everpost("backup", "create", "--to", work / "backup", timeout=600)
    with new_cluster() as new:
        add_site(new)
        restore(new, work / "backup", "--yes")
        assert read(new) == before


def test_parts(work):
    target = work / "backup"
    with new_cluster() as site:
        populate(site, 3)
        site.everpost("backup", "create", "--to", target)
        first = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime())
        before, comment = read_mail(site, 1, ANN), read_comment(site)
        shared = read_mail(site, 1, BOB, PASSWORDS[BOB])
        with site.login(1, ANN, timeout=120) as client:
            ok(client.delete("Work/2031"))
            expunge(client, "INBOX", "1,3")
            ok(client.uid("MOVE", "4", "Trash"))
        time.sleep(1.1)
        site.everpost("backup", "create", "--to", target)
        assert restore(site, target, "--account", ANN, "--yes")["messages"] == 0
        ann = [target, "--account", ANN.upper(), "--at", first]
        assert "--yes" in restore(site, *ann, code=2)
        assert "no mailbox" in restore(site, *ann, "--mailbox", "Nothing", "--yes", code=67)
        assert restore(site, *ann, "--dry-run")["messages"] == 8
        assert restore(site, *ann, "--mailbox", "Work", "--into", "Back", "--yes")["messages"] == 6
        assert restore(site, *ann, "--yes")["messages"] == 2
        assert restore(site, *ann, "--yes")["messages"] == 0
        after = read_mail(site, 1, ANN)
        assert ids_of(after) == ids_of(before)
        assert list(after["Back/2031"]["messages"].values()) == list(before["Work/2031"]["messages"].values())
        assert sorted(after["INBOX"]["messages"]) == ["5", "7", "8"]

        site.everpost("account", "remove", ANN, "--yes")
        site.everpost("alias", "remove", f"info@{DOMAIN}", "--yes")
        restore(site, target, "--domain", DOMAIN, "--at", first, "--yes")
        assert ids_of(read_mail(site, 1, ANN)) == ids_of(before)
        assert ids_of(read_mail(site, 1, BOB, PASSWORDS[BOB])) == ids_of(shared) and "top" in ids_of(shared)
        assert read_comment(site) == comment and "mine" in comment
        assert f"info@{DOMAIN}" in site.everpost("alias", "list")


def test_bad_backups(work):
    good, bad = work / "good", work / "bad"
    with new_cluster() as site:
        populate(site, 3)
        site.everpost("backup", "create", "--to", good)
        for key in "right", "wrong":
            site.everpost("key", "generate", work / key)
        site.everpost("backup", "create", "--to", work / "encrypted", "--key-file", work / "right")
    with new_cluster() as site:
        untouched = site.json("setting", "list")

        def refused(pattern, change, *options):
            shutil.rmtree(bad, ignore_errors=True)
            shutil.copytree(good, bad)
            path = max(bad.glob(pattern), key=lambda it: it.stat().st_size)
            path.write_bytes(change(path.read_bytes()))
            assert path.name in restore(site, bad, "--yes", *options, code=1)

        refused("everpost-backup.json", lambda data: re.sub(rb'"format": ?1', b'"format":99', data))
        refused("snapshots/*", lambda data: data[:-10])
        refused("catalog/*/*", lambda data: data.replace(b"a", b"b", 1))
        refused("messages/*/*", lambda data: data[: len(data) // 2])
        assert "wrong key" in restore(site, work / "encrypted", "--key-file", work / "wrong", "--yes", code=78)
        assert restore(site, work / "encrypted", "--key-file", work / "right", "--dry-run")["messages"] == 16
        assert "no backup" in restore(site, work / "nothing", "--yes", code=67)
        assert "no suitable backup" in restore(site, good, "--at", "2001-01-01", "--yes", code=67)
        assert (site.json("domain", "list"), site.json("setting", "list")) == ([], untouched)

        site.everpost("domain", "add", DOMAIN)
        site.everpost("account", "add", BOB, "--password", "mine")
        with site.login(1, BOB, "mine", timeout=120) as client:
            append(client, "INBOX", "precious")
        assert "holds mail" in restore(site, good, "--yes", code=73)
        assert ids_of(read_mail(site, 1, BOB, "mine")) == ["precious"]
        site.everpost("account", "remove", BOB, "--yes")

        refused("messages/*/*", lambda data: data[: len(data) // 2], "--skip-corrupt")
        found = ids_of(read_mail(site, 1, ANN))
        assert "top" in found and "large" not in found


def test_a_second_restore_and_a_lone_account(work):
    with new_cluster() as site:
        populate(site, 3)
        for target in "first", "second":
            site.everpost("backup", "create", "--to", work / target)
        site.everpost("backup", "create", "--to", work / "ann", "--account", ANN)
        before = ids_of(read_mail(site, 1, ANN))
    with new_cluster() as site:
        restore(site, work / "first", "--yes")
        site.everpost("account", "remove", ANN, "--yes")
        notes = restore(site, work / "ann", "--account", ANN, "--yes")["notes"]
        assert ids_of(read_mail(site, 1, ANN)) == before
        assert "top" in ids_of(read_mail(site, 1, BOB, PASSWORDS[BOB]))
        assert f"The account {ANN} is created, with its old password." in notes
        assert LIMIT in site.everpost("setting", "list")
        for address in PASSWORDS:
            site.everpost("account", "remove", address, "--yes")
        assert "start a new cluster" in restore(site, work / "second", "--yes", code=73)
