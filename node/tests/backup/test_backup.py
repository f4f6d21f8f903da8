"""`everpost backup` create, list, verify and prune, and the schedule. Backups are read here without Everpost."""

import os
import resource
import signal
import subprocess
import threading
import time
from pathlib import Path

import pytest
import timing
from harness.bucket import MockBucket
from harness.parameters import Parameters
from harness.waiting import wait_for
from testsite import DOMAIN, memory, message, need, ok, run_program

from backup.targets import backup, catalog, fill, mailboxes, refused

S3_ENVIRONMENT = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "NO_PROXY": "127.0.0.1"}
PARAMS = Parameters(messages=600)  # the size of the case `measured`


def checks(site):
    return {check["code"] for check in site.status(1)["checks"] if check["code"].startswith("BACKUP")}


def message_file(target, entry):
    return target / "messages" / entry["blob"][:2] / f"{entry['blob']}.eml.zst"


pytestmark = [pytest.mark.site(nodes=1, users=2), pytest.mark.environment(**S3_ENVIRONMENT)]


def test_a_backup_is_incremental_private_and_readable(site):
    target, text = site.dir / "plain", message("plain")
    assert not checks(site) and "none yet" in site.ask(1, "status")
    with site.imap(1, 1) as client:
        ok(client.create("Old.Mail"))
        ok(client.append("Old.Mail", r"(\Seen $Work)", '"01-Feb-2001 10:00:00 +0000"', text))
        ok(client.append("INBOX", None, None, message("recent")))
        assert "not encrypted" in site.ask(1, "backup", "create", "--to", target, check=False)[2]
        again = backup(site, "create", "--to", target)
        assert again["new_messages"] == 0 and again["messages"] >= 2, again
        [entry] = mailboxes(target, again, site.user(1))["Old.Mail"]
        assert sorted(entry["flags"]) == ["$Work", "\\Seen"], entry
        assert run_program(need("zstd"), "-dc", message_file(target, entry)) == text
        ok(client.select("Old.Mail"))
        ok(client.store("1", "FLAGS", r"(\Flagged)"))
    changed = backup(site, "create", "--to", target)
    assert mailboxes(target, changed, site.user(1))["Old.Mail"][0]["flags"] == ["\\Flagged"]
    assert all(path.stat().st_mode & 0o077 == 0 for path in [target, *target.rglob("*")])
    assert len(backup(site, "list", "--from", target)) == 3
    assert f"{target}; not verified yet" in site.ask(1, "status")

    for exclusion in ("--exclude-folder", "old*"), ("--exclude-older-than", "365d"):
        part = mailboxes(target, backup(site, "create", "--to", target, *exclusion), site.user(1))
        assert part["Old.Mail"] == [] and part["INBOX"], part
        assert mailboxes(target, backup(site, "create", "--to", target), site.user(1))["Old.Mail"]
    for options, included in (("--exclude-account", "USER1@*"), 2), (("--account", site.user(1).upper()), 1):
        index = catalog(target, backup(site, "create", "--to", target, *options)["index"])
        assert list(index["accounts"]) == [site.user(included)], index
    assert backup(site, "create", "--to", target, "--domain", DOMAIN)["scope"] == DOMAIN
    refused(site, 67, "no domain", "create", "--to", target, "--domain", "nowhere.test")


def test_corruption_is_reported_and_repaired_and_prune_frees_files(site):
    target = site.dir / "pruned"
    fill(site, 1, "Pruned", 3)
    entries = mailboxes(target, backup(site, "create", "--to", target), site.user(1))["Pruned"]
    file = message_file(target, entries[0])
    file.write_bytes(file.read_bytes()[:-5])
    refused(site, 1, f"{file} is corrupt", "verify", "--from", target)
    assert checks(site) == {"BACKUP_CORRUPT"}
    backup(site, "create", "--to", target, "--full")
    assert backup(site, "verify", "--from", target)["backups"] == 2
    assert not checks(site) and "; verified " in site.ask(1, "status")

    with site.imap(1, 1) as client:
        ok(client.delete("Pruned"))
    last = backup(site, "create", "--to", target)
    prune = ("prune", "--from", target, "--keep-last", 1)
    refused(site, 2, "--yes", *prune)
    assert len(backup(site, *prune, "--dry-run")["removed"]) == 2 and file.exists()
    assert backup(site, *prune, "--yes")["kept"] == [last["id"]] and not file.exists()
    backup(site, "verify", "--from", target)


@pytest.mark.parametrize("lost", ["messages", "pages", "catalog"])
def test_a_backup_copies_again_what_the_target_has_lost(site, lost):
    target, mailbox = site.dir / f"lost-{lost}", f"Lost-{lost}"
    fill(site, 1, mailbox, 3)
    first = backup(site, "create", "--to", target)
    assert not first["target_was_damaged"]
    account = catalog(target, catalog(target, first["index"])["accounts"][site.user(1)])
    pages = [account["records"], *(page for each in account["mailboxes"] for page in each["pages"])]
    patterns = [f"catalog/*/{page}.json" for page in pages] if lost == "pages" else [f"{lost}/*/*"]
    for file in [file for pattern in patterns for file in target.glob(pattern)]:
        file.unlink()
    # One mailbox has changed, and the others have not.
    fill(site, 1, mailbox, 1)

    second = backup(site, "create", "--to", target)
    assert second["target_was_damaged"] or lost == "catalog"
    assert backup(site, "verify", "--from", target, "--id", second["id"])["messages"] >= 3
    assert not backup(site, "create", "--to", target)["target_was_damaged"]


def test_a_backup_replaces_all_that_a_verification_found_corrupt(site):
    target = site.dir / "rotten"
    fill(site, 1, "Rotten", 150)
    first = backup(site, "create", "--to", target)
    account = catalog(target, catalog(target, first["index"])["accounts"][site.user(1)])
    for file in [*target.glob("messages/*/*"), *target.glob(f"catalog/*/{account['records']}.json")]:
        file.write_bytes(bytes(file.stat().st_size))
    refused(site, 1, "is corrupt", "verify", "--from", target, "--id", first["id"])

    # A backup of another account leaves the list to a later one.
    backup(site, "create", "--to", target, "--account", site.user(2))
    assert backup(site, "create", "--to", target)["new_messages"] >= 150
    assert backup(site, "verify", "--from", target)["backups"] == 3
    assert not (target / "corrupt.json").exists()


def test_an_encrypted_backup_shows_nothing_and_needs_its_key(site):
    target, key, other = site.dir / "encrypted", site.dir / "key", site.dir / "other-key"
    key.write_text(os.urandom(32).hex() + "\n")
    other.write_text(os.urandom(32).hex())
    fill(site, 1, "Secret", 2)
    backup(site, "create", "--to", target, "--key-file", key)
    for path in filter(Path.is_file, target.rglob("*")):
        assert DOMAIN.encode() not in path.read_bytes() and not path.read_bytes().startswith(b"\x28\xb5\x2f\xfd")
    assert backup(site, "verify", "--from", target, "--key-file", key)["messages"] >= 2
    refused(site, 78, "wrong key", "list", "--from", target, "--key-file", other)
    refused(site, 78, "--key-file", "create", "--to", target)
    backup(site, "create", "--to", target, "--key-file", key)


def test_a_bad_or_full_target_is_named_and_holds_no_half_backup(site):
    target = site.dir / "full"
    refused(site, 73, "not empty", "create", "--to", site.dir)
    refused(site, 2, "not supported", "create", "--to", "sftp://127.0.0.1/mail")
    refused(site, 67, "no backup", "list", "--from", target)
    fill(site, 1, "Large", 1, 400_000)

    def limit_files():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))

    arguments = site.command_line("backup", "create", "--to", target)
    done = subprocess.run(arguments, capture_output=True, text=True, preexec_fn=limit_files, timeout=120)
    assert done.returncode == 1 and f"cannot write {target}/" in done.stderr, done.stderr
    assert backup(site, "list", "--from", target) == [] and not list((target / ".tmp").iterdir())
    backup(site, "create", "--to", target)
    backup(site, "verify", "--from", target)


def test_a_target_that_is_not_what_was_meant_is_refused_or_warned_of(site):
    home = site.dir / "home"
    home.mkdir()

    def run(*arguments):
        return subprocess.run(site.command_line(*arguments), capture_output=True, text=True, cwd=home, timeout=120)

    remote = "backup@nas.test:/mail", "nas.test:mail", "smb://nas.test/mail", r"\\nas.test\mail"
    for target, remedy in [*((each, "mount it") for each in remote), ("~/mail", "not expanded")]:
        for command in "backup create --to", "setting set backup.target", "target set nas backup":
            done = run(*command.split(), target)
            assert done.returncode == 2 and remedy in done.stderr, done
    assert run("backup", "create", "--to", "//nas.test/mail").returncode == 2
    assert not list(home.iterdir())

    for target in "mail", "mail-02:30", "./nas.test:mail":
        done = run("backup", "create", "--to", target)
        assert done.returncode == 0 and "the disk that holds the mail" in done.stderr, done
    assert run("backup", "list", "--from", "nas.test:mail").returncode == 0


def test_an_s3_backup_goes_on_after_a_kill_and_through_failures(site):
    fill(site, 1, "Bucket", 100)
    with MockBucket() as server:
        target = f"s3://bucket/a/b?endpoint=http://127.0.0.1:{server.port}"

        def stored():
            return sum("/messages/" in name for name in list(server.objects))

        server.fault = lambda method, key: 403 if "/messages/" in key else None
        refused(site, 1, "cannot write s3://bucket/a/b/messages/", "create", "--to", target)
        killed = threading.Event()
        server.fault = lambda method, key: "/messages/" in key and stored() >= 40 and killed.wait() and 500
        with subprocess.Popen(site.command_line("backup", "create", "--to", target)) as child:
            try:
                wait_for("the first messages", lambda: stored() >= 40, 120)
                refused(site, 75, "a backup is running", "prune", "--from", target, "--yes")
            finally:
                child.kill()
                child.wait()
                killed.set()
        assert backup(site, "list", "--from", target) == []
        before, failed = stored(), set()

        def fail_some_once(method, key):
            if "/messages/0" in key and (method, key) not in failed:
                failed.add((method, key))
                return 503

        server.fault = fail_some_once
        resumed = backup(site, "create", "--to", target)
        assert 0 < resumed["new_messages"] == stored() - before, resumed
        last = backup(site, "create", "--to", target)
        assert backup(site, "prune", "--from", target, "--keep-last", 1, "--yes")["kept"] == [last["id"]]
        assert backup(site, "verify", "--from", target)["messages"] == stored()


def test_commands_use_the_stored_access_key_and_explain_a_refusal(site):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}

    def run(*arguments):
        command = site.command_line("backup", *arguments)
        return subprocess.run(command, capture_output=True, text=True, env=environment, timeout=120)

    with MockBucket(page_size=1000) as server:
        site.ask(1, "setting", "set", "backup.interval", "never")
        site.ask(1, "setting", "set", "backup.target", f"s3://bucket/own?endpoint=http://127.0.0.1:{server.port}")
        try:
            done = run("list")
            assert done.returncode == 78 and "backup.s3_credentials" in done.stderr, done
            site.ask(1, "setting", "set", "backup.s3_credentials", "id:secret")
            for command in "create", "list", "verify", f"restore --account {site.user(2)} --dry-run":
                done = run(*command.split())
                assert done.returncode == 0, done
            server.fault = lambda method, key: 403
            error = run("list").stderr
            assert "the server answered Refused" in error and "<" not in error, error
        finally:
            for name in "target", "s3_credentials", "interval":
                site.ask(1, "setting", "clear", f"backup.{name}", check=False)


def test_a_message_that_is_being_moved_is_in_each_backup_once(site):
    target, stop, moves = site.dir / "moving", threading.Event(), []
    fill(site, 2, "A", 300)
    fill(site, 2, "B", 300)

    def move():
        with site.imap(1, 2) as client:
            while not stop.wait(0.03):
                source, destination = ("A", "B") if len(moves) % 2 else ("B", "A")
                ok(client.select(source))
                moves.append(ok(client.xatom("MOVE", "1:5", destination)))

    mover = threading.Thread(target=move)
    mover.start()
    try:
        snapshots = []
        # A busy machine may need more backups until both the mover and the backup have had their turns.
        for count in range(1, 7 if timing.IS_QUIET else 31):
            snapshots.append(backup(site, "create", "--to", target, "--account", site.user(2)))
            if count >= 6 and len(moves) > 5 and not all(snapshot["busy_accounts"] for snapshot in snapshots):
                break
    finally:
        stop.set()
        mover.join()
    consistent = [snapshot for snapshot in snapshots if not snapshot["busy_accounts"]]
    assert consistent and len(moves) > 5, (snapshots, len(moves))
    for snapshot in consistent:
        found = mailboxes(target, snapshot, site.user(2))
        blobs = [entry["blob"] for entry in found["A"] + found["B"]]
        assert len(blobs) == len(set(blobs)) == 600, len(blobs)
    backup(site, "verify", "--from", target)


def test_the_schedule_reports_a_failure_and_then_backs_up_verifies_and_prunes(site):
    target = site.dir / "scheduled"
    for name, value in ("target", "relative"), ("time", "25:00"), ("keep", "30"):
        assert site.ask(1, "setting", "set", f"backup.{name}", value, check=False)[0] == 2
    refused(site, 2, "only 360 seconds", "prune", "--from", target, "--keep", "6m", "--yes")
    for name, value in ("interval", "10s"), ("keep", "10s"), ("exclude_folders", "A, B"), ("target", f"{target}/"):
        site.ask(1, "setting", "set", f"backup.{name}", value)
    wait_for("the failure", lambda: checks(site) == {"BACKUP_FAILED", "BACKUP_OVERDUE"}, 60, 0.5)
    target.mkdir()
    wait_for("a verified backup", lambda: site.status(1)["backup"]["verified"], 120, 0.5)
    first = min((target / "snapshots").iterdir())
    wait_for("the prune", lambda: not first.exists(), 120, 0.5)
    site.ask(1, "setting", "set", "backup.interval", "1d")
    assert not checks(site)
    assert backup(site, "list")[-1]["exclusions"]["folders"] == ["A", "B"]
    site.ask(1, "setting", "set", "backup.interval", "never")
    if os.geteuid() == 0:
        admin_socket = Path(site.node(1)["dir"]) / "admin.sock"
        os.chown(admin_socket, 12345, -1)
        try:
            refused(site, 77, "sudo -u '#12345'", "create")
            backup(site, "create", "--to", site.dir / "not-scheduled")
        finally:
            os.chown(admin_socket, 0, -1)


def test_a_message_that_the_node_cannot_read_makes_the_backup_incomplete(site):
    target = site.dir / "incomplete"
    fill(site, 2, "Lost", 2, 2_000_000)
    entries = mailboxes(target, backup(site, "create", "--to", target), site.user(2))["Lost"]
    file = wait_for("the file", lambda: site.blob_files(1).get(f"{entries[0]['blob']}.eml.zst"), 60)
    content = file.read_bytes()
    file.unlink()
    target = site.dir / "incomplete-2"
    refused(site, 1, 'cannot read 1 of the messages in "Lost"', "create", "--to", target)
    [snapshot] = backup(site, "list", "--from", target)
    assert snapshot["problems"] and mailboxes(target, snapshot, site.user(2))["Lost"] == entries[1:]
    backup(site, "verify", "--from", target)
    file.write_bytes(content)
    assert mailboxes(target, backup(site, "create", "--to", target), site.user(2))["Lost"] == entries


def test_a_restore_repairs_a_message_whose_content_is_lost(site):
    target = site.dir / "repair"
    fill(site, 2, "Repaired", 2, 2_000_000)
    entries = mailboxes(target, backup(site, "create", "--to", target), site.user(2))["Repaired"]
    file = wait_for("the file", lambda: site.blob_files(1).get(f"{entries[0]['blob']}.eml.zst"), 60)
    file.unlink()
    restore = ("restore", "--from", target, "--account", site.user(2), "--mailbox", "Repaired")

    assert backup(site, *restore, "--dry-run")["repaired"] == 1 and not file.exists()
    report = backup(site, *restore, "--yes")
    assert (report["messages"], report["repaired"], report["present"]) == (0, 1, 1), report
    with site.imap(1, 2) as client:
        assert ok(client.select("Repaired")) == [b"2"]
        ok(client.uid("FETCH", str(entries[0]["uid"]), "(BODY.PEEK[])"))
    assert backup(site, *restore, "--yes")["repaired"] == 0


def test_measured(site, count=PARAMS.messages):
    """An unchanged cluster takes under 10 s, and no command more than 256 MiB."""
    target = site.dir / "measured"
    fill(site, 1, "Measured", count, 4000)
    seconds = {}
    steps = {"first": ("create", "--to"), "unchanged": ("create", "--to"), "verify": ("verify", "--from")}
    for name, arguments in steps.items():
        begin = time.monotonic()
        with subprocess.Popen(site.command_line("backup", *arguments, target), stderr=subprocess.DEVNULL) as child:
            _, status, usage = os.wait4(child.pid, 0)
        seconds[name], peak = time.monotonic() - begin, usage.ru_maxrss / 1024
        print(f"        {name}: {count} messages, {seconds[name]:.2f} s, {peak:.0f} MiB", flush=True)
        assert status == 0 and peak < 256
    print(f"        node: {memory(site.node(1)['pid'], 'VmHWM'):.0f} MiB at its peak")
    assert seconds["unchanged"] < timing.limit(10)
