"""A real Dovecot is imported by IMAP and from its files, mbsync stays in step, and Dovecot serves the exports.

Needs root, for Dovecot. `--param messages=20000` is the full size.
"""

import bz2
import contextlib
import os
import poplib
import shutil
import socket
import time

import pytest
import timing
from harness.dovecot import dovecot
from harness.parameters import Parameters
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, memory, message, ok

from migration.sources import LOCATIONS, assert_kept, contents, login, mbsync, run_json, total, write

FOLDERS = ["Sent", "Work", "Work/v1.2", "Entw&APw-rfe", "Work/~home", "a b", "Empty"]
FLAGS = [r"\Deleted", r"\Seen $Label1", r"\Answered \Draft \Flagged a b", "", r"\Deleted"]
TRAP = b"\r\nFrom nobody Thu Jan  1 00:00:00 1970\r\nSubject: no message\r\n>From quoted\r\n"
PARAMS = Parameters(messages=600, nodes=3)


def fill(old, user, folders):
    """Adds folders, subscriptions, and messages with flags, keywords, dates and gaps between their UIDs."""
    with login(old.address("imap"), user) as client:
        for name in folders:
            ok(client.create(f'"{name}"'))
        for name in folders[1:]:
            ok(client.subscribe(f'"{name}"'))
        for name in ["INBOX"] + [name for name in folders if name != "Empty"]:
            for number, flags in enumerate(FLAGS):
                text = message(f"{user}-{number}", 300) + TRAP
                ok(client.append(f'"{name}"', f"({flags})", f'"1{number}-Feb-2011 10:00:00 +0200"', text))
            ok(client.select(f'"{name}"'))
            ok(client.expunge())


def fill_maildir(old, count):
    for part in "cur", "new", "tmp":
        (old.mail / "old" / part).mkdir(parents=True)
    for number in range(count):
        path = old.mail / "old" / "cur" / f"{1500000000 + number}.M{number}.old:2,{'S' if number % 3 else ''}"
        path.write_bytes(message(number, 4000).replace(b"\r\n", b"\n"))
        os.utime(path, (1500000000 + number,) * 2)
    old.give()
    fill(old, "old", FOLDERS)


def uidls(address, user):
    with contextlib.closing(poplib.POP3(*address, timeout=300)) as client:
        client.user(user)
        client.pass_(PASSWORD)
        found = client.uidl()[1]
        client.quit()
    return found


def append_rate(site, count):
    texts = [message(f"append-{number}", 4000) for number in range(count)]
    with site.imap(1, 8) as client:
        client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        begin = time.monotonic()
        for text in texts:
            ok(client.append("INBOX", None, None, text))
        return count / (time.monotonic() - begin)


def assert_clients_stay_in_step(site, old, user):
    new = site.address(1, "imap"), site.user(user)
    assert_kept(contents(old.address("imap"), "old"), contents(*new))
    assert uidls(site.address(1, "pop3"), site.user(user)) == uidls(old.address("pop3"), "old")
    root = old.here / f"client{user}"
    before = mbsync(root, old.address("imap"), "old")
    assert before and mbsync(root, *new) == before
    site.deliver(1, [user], message(f"later-{user}"))
    after = mbsync(root, *new)
    assert len(after) == len(before) + 1 and set(before) < set(after)
    shutil.rmtree(root)


pytestmark = pytest.mark.site(nodes=PARAMS.nodes, users=8)


@pytest.fixture(scope="module")
def old(stack):
    old = stack.enter_context(dovecot(LOCATIONS))
    fill_maildir(old, PARAMS.messages)
    return old


def test_imap_import_keeps_clients_in_step(site, old, count=PARAMS.messages):
    command = ["import", "imap", site.user(1), "--server", old.server("imaps"), "--user", "old"]
    command += ["--password-file", old.here / "password", "--ca-file", old.here / "cert.pem"]
    all_messages = total(run_json(site, *command, "--dry-run")[0], "copied")
    assert all_messages == count + 3 * len(FOLDERS)
    assert not any(mailbox[3] for mailbox in contents(site.address(1, "imap"), site.user(1)).values())
    begin, peak = time.monotonic(), 0
    with site.spawn(*command) as process:
        while process.poll() is None:
            with contextlib.suppress(OSError, RuntimeError):
                peak = memory(process.pid, "VmHWM")
            time.sleep(0.05)
        assert process.returncode == 0, process.stderr.read()
    # In a small run, creating the mailboxes takes most of the time.
    compares_rates = timing.IS_QUIET and count >= 2000
    rate, append = all_messages / (time.monotonic() - begin), append_rate(site, 2000 if compares_rates else 50)
    node = memory(site.node(1)["pid"], "VmHWM")
    print(f"        import {rate:.0f}/s, APPEND {append:.0f}/s; peak: command {peak:.0f} MiB, node {node:.0f} MiB")
    assert rate >= append or not compares_rates
    assert peak < 256
    assert_clients_stay_in_step(site, old, 1)
    for again in command, ["import", "maildir", site.user(1), old.mail / "old"]:
        account = run_json(site, *again)[0]
        assert (total(account, "copied"), total(account, "present")) == (0, all_messages), account


def test_maildir_import_goes_on_after_a_kill(site, old):
    command = ["import", "maildir", site.user(2), old.mail / "old"]
    with site.imap(1, 2) as client, site.spawn(*command) as process:
        wait_for("the first batch", lambda: b"MESSAGES 0" not in ok(client.status("INBOX", "(MESSAGES)"))[0], 120, 0.01)
        process.kill()
    account = run_json(site, *command)[0]
    assert total(account, "present") and total(account, "copied") and not account["warnings"], account
    assert_clients_stay_in_step(site, old, 2)


def test_dovecot_serves_the_exports(site, old):
    run_json(site, "import", "maildir", site.user(1), old.mail / "old")
    with site.imap(1, 1) as client:
        for name in '"~tilde.dot"', '"Work/.hidden"':
            ok(client.create(name))
            ok(client.subscribe(name))
            ok(client.append(name, r"(\Seen own)", None, message("own") + TRAP))
    ours = contents(site.address(1, "imap"), site.user(1))
    for kind, folder, user in ("maildir", "maildirs", 3), ("mbox", "mboxes", 4):
        command = ["export", kind, "--account", site.user(1), "--to", old.mail / folder]
        run_json(site, *command)
        assert "exists" in run_json(site, *command, exit_code=73)[0]["error"]
        run_json(site, "import", kind, site.user(user), old.mail / folder / site.user(1))
        assert_kept(ours, contents(site.address(1, "imap"), site.user(user)))
        old.give()
        assert_kept(ours, contents(old.address("imap"), kind))
    assert uidls(old.address("pop3"), "maildir") == uidls(site.address(1, "pop3"), site.user(1))


def test_a_list_is_imported_with_a_master_user(site, old):
    fill(old, "small", ["Sent", "Work", "Work/2020", "Left out"])
    rows = f"Moving day;\r\n\r\nLogin;E-Mail\r\nsmall;missing@{DOMAIN}\r\nsmall;{site.user(5)}\r\n"
    (old.here / "list.csv").write_text(rows, encoding="utf-8-sig")
    (old.here / "master").write_text("master\n")
    command = ["import", "imap", "--list", old.here / "list.csv", "--server", old.server("imap"), "--tls", "starttls"]
    command += ["--master-user", "admin", "--pop3-server", old.server("pop3"), "--exclude", "Left out"]
    trust, password = ["--ca-file", old.here / "cert.pem"], ["--password-file", old.here / "master"]
    assert "--ca-file" in run_json(site, *command, *password, exit_code=1)[1]["error"]
    missing, account = run_json(site, *command, *trust, *password, exit_code=67)
    assert missing["error"] and not account["error"]
    source = contents(old.address("imap"), "small")
    del source["Left out"]
    assert_kept(source, contents(site.address(1, "imap"), site.user(5)))
    assert uidls(site.address(1, "pop3"), site.user(5)) == uidls(old.address("pop3"), "small")
    wrong = ["--password-file", old.here / "password"]
    assert "login as small failed" in run_json(site, *command, *trust, *wrong, exit_code=1)[1]["error"]


def test_a_used_mailbox_takes_mail_under_new_uids(site, old):
    site.deliver(1, [6], message("first"))
    fill(old, "small", ["Plain", "Plain/Below"])
    (old.mail / "small" / "new" / "unlisted").write_bytes(b"Subject: unlisted\n\n")
    (old.mail / "small" / "cur" / "link").symlink_to(old.here / "password")
    account = run_json(site, "import", "maildir", site.user(6), old.mail / "small", exit_code=1)[0]
    assert [skipped["item"] for skipped in account["skipped"]] == [str(old.mail / "small" / "cur" / "link")]
    assert "new UIDs" in account["warnings"][0], account
    (old.mail / "small" / "cur" / "link").unlink()
    old.give()
    source, copy = contents(old.address("imap"), "small"), contents(site.address(1, "imap"), site.user(6))
    assert [each[1:] for each in copy.pop("INBOX")[3][1:]] == [each[1:] for each in source.pop("INBOX")[3]]
    assert_kept(source, copy)
    assert total(run_json(site, "import", "maildir", site.user(6), old.mail / "small")[0], "copied") == 0


def test_dovecots_mbox_files_keep_their_uids(site, old):
    fill(old, "boxes", ["Sent", "Work/2020", "Empty"])
    source = contents(old.address("imap"), "boxes")
    run_json(site, "import", "mbox", site.user(7), old.mail / "boxes")
    copy = contents(site.address(1, "imap"), site.user(7))
    # The file of a mailbox that never had a message is empty, so it has no UIDVALIDITY.
    assert (old.mail / "boxes" / "Empty").stat().st_size == 0 and copy["Empty"][2:] == source.pop("Empty")[2:]
    assert_kept(source, copy)
    accounts = run_json(site, "export", "mbox", "--domain", DOMAIN, "--dialect", "mboxrd", "--to", old.here / "domain")
    assert sorted(path.name for path in (old.here / "domain").iterdir()) == [site.user(n) for n in range(1, 9)]
    assert all(total(account, "copied") == total(account, "messages") for account in accounts)


def import_files(site, kind, name, files, *options, exit_code=0):
    return run_json(site, "import", kind, site.user(8), write(site.dir / name, files), *options, exit_code=exit_code)[0]


def test_maildirs_with_the_same_file_names_are_merged(site):
    for name in "one", "another":
        assert total(import_files(site, "maildir", name, {".Merged/cur/1": message(name)}), "copied") == 1


def test_a_compressed_file_is_not_taken_for_a_message(site):
    account = import_files(site, "maildir", "bz", {".Packed/cur/1": bz2.compress(message("x"), 6)}, exit_code=1)
    assert "compressed" in account["skipped"][0]["reason"]


def test_what_is_not_copied_again_is_reported(site):
    files = {".Trial/cur/1": message("trial")}
    import_files(site, "maildir", "trial", files)
    assert not import_files(site, "maildir", "trial", files)["warnings"]
    with site.imap(1, 8) as client:
        ok(client.delete("Trial"))
    assert "lacks 1 message" in str(import_files(site, "maildir", "trial", files)["warnings"])


def test_no_message_of_an_mbox_is_passed_over(site):
    first, second = (b"From a@b Thu Jan  1 00:00:00 1970\nSubject: %d\n" % number for number in (1, 2))
    forged = first + b"Content-Length: %d\n\n" % (len(second) + 6) + b"x\n\n" + second + b"\ny\n"
    files = {"tax.dat": first, "popstate.dat": b"# state", "forged": forged, "undated": first + b"\nFrom a b\nTo: c\n"}
    account = import_files(site, "mbox", "boxes", files, "--dialect", "mboxrd")
    assert {each["name"]: each["copied"] for each in account["mailboxes"]} == {"tax.dat": 1, "forged": 2, "undated": 1}
    assert "undated, at byte 46" in str(account["warnings"]), account


def test_a_rename_does_not_reuse_uids(site):
    files = {f".{name}/dovecot-uidlist": b"3 V14 N2\n1 :m\n" for name in "AB"}
    import_files(site, "maildir", "same", files | {f".{name}/cur/m": message(name) for name in "AB"})
    with site.imap(1, 8) as client:
        assert all(b"UIDVALIDITY 14)" in ok(client.status(name, "(UIDVALIDITY)"))[0] for name in "AB")
        ok(client.delete("A"))
        ok(client.rename("B", "A"))
        assert b"UIDVALIDITY 14)" not in ok(client.status("A", "(UIDVALIDITY)"))[0]


def test_the_replicas_agree(site):
    site.wait_equal(180)
