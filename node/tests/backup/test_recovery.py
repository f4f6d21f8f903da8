"""The recovery file, and the three ways to restore from it: `setup`, the console and a container's variables."""

import json
import os
import re
import shutil
import signal
from urllib.parse import urlsplit

import pytest
from console.jobs import finish
from harness.cluster import Cluster
from harness.site import running_site
from harness.waiting import in_background, wait_for
from harness.webadmin import ADMIN_PASSWORD, console
from testsite import DOMAIN, PASSWORD, message, ok, run_program

from backup.disasters import NewMachine, offer, settings

ADMIN = f"admin@{DOMAIN}"
MAIL = [message(f"saved-{number}", 20_000) for number in range(300)]

pytestmark = pytest.mark.site(kind=Cluster, hosts="127.0.0.{}", listeners={"admin": 443})


@pytest.fixture(scope="module")
def saved(site):
    """The recovery file of a cluster that has made one encrypted backup to a folder."""
    site.add_node()
    site.add_domain([1])
    site.everpost("account", "add", ADMIN, "--password", PASSWORD)
    with site.imap(1, 1) as client:
        for text in MAIL:
            ok(client.append("INBOX", None, None, text))

    key, target, file = (site.dir / name for name in ("backup.key", "backups", "recovery.json"))
    site.expect_exit(2, "backup", "recovery-file", file, error="backup.target")
    run_program(site.binary, "key", "generate", key)
    site.everpost("backup", "create", "--to", target, "--key-file", key, timeout=170)
    shutil.copytree(target, site.dir / "copy")

    site.everpost("setting", "set", "backup.key_file", key)
    site.expect_exit(0, "setting", "set", "backup.target", target, error="everpost backup recovery-file")
    site.everpost("backup", "recovery-file", file)
    return file


@pytest.fixture
def file(site, saved, work):
    """The same with a copy of the target, since a restored cluster writes to it."""
    shutil.copytree(site.dir / "copy", work / "backups")
    return edited(saved, work / "recovery.json", target=str(work / "backups"))


def edited(source, path, **fields):
    path.write_text(json.dumps(json.loads(source.read_text()) | fields))
    return path


def listing(folder):
    return {path: path.stat().st_mtime_ns for path in folder.rglob("*") if path.is_file()}


def assert_defers(site):
    for address in site.user(1), f"postmaster@{DOMAIN}", "ann@unknown.test":
        assert offer(site, 1, address, "early") == 451, address
    assert "RESTORE_UNFINISHED" in wait_for("the status", lambda: site.codes(1), ignore=[RuntimeError])


def assert_restored(site):
    assert site.messages(1, 1)[: len(MAIL)] == MAIL
    assert offer(site, 1, site.user(1), "late") == 250
    assert offer(site, 1, f"nobody@{DOMAIN}", "late") == 550
    assert "RESTORE_UNFINISHED" not in site.codes(1)


def test_the_file_is_private_and_the_console_offers_the_same(site, saved):
    content = json.loads(saved.read_text())
    assert content["target"] == str(site.dir / "backups")
    assert content["key"] in (site.dir / "backup.key").read_text()
    assert saved.stat().st_mode & 0o777 == 0o600
    site.expect_exit(73, "backup", "recovery-file", saved, error="name a new file")

    web = console(site, "olga")
    web.get("/backups").expect(200, "Download the recovery file")
    assert json.loads(web.submit("/backups/recovery-file").expect().html) == content


def test_a_key_rotation_asks_for_a_new_file(site, file, work):
    run_program(site.binary, "key", "generate", work / "new.key")
    keys = ("--key-file", site.dir / "backup.key", "--new-key-file", work / "new.key")
    rotate = ("backup", "rotate-key", "--from", work / "backups", *keys, "--yes")
    site.expect_exit(0, *rotate, error="Keep a new recovery file", timeout=170)


def test_a_cluster_in_use_takes_no_file(site, file):
    web = console(site, "otto")
    upload(web.get("/setup/restore"), web, file.read_bytes())
    finish(web, "Failed", "nothing was restored")
    assert offer(site, 1, ADMIN, "undisturbed") == 250


def test_a_wrong_file_or_a_dry_run_creates_nothing(file, work):
    (work / "cut.json").write_text(file.read_text()[:40])
    with running_site(NewMachine) as new:
        before = set(new.dir.iterdir())
        for path, code, cause in [
            (work / "missing.json", 2, "missing.json"),
            (work / "cut.json", 2, "not a whole recovery file"),
            (edited(file, work / "key.json", key="0" * 64), 78, "wrong key"),
        ]:
            assert cause in new.set_up("setup", "--restore", path, expect=code).stderr

        plan = new.set_up("setup", "--restore", file, "--dry-run").stderr
        assert f"{len(MAIL)} messages" in plan and "Size: 5.7 MiB" in plan, plan
        assert set(new.dir.iterdir()) == before


def test_mail_is_deferred_across_a_failure_and_a_restart(file, work):
    messages = work / "backups" / "messages"
    messages.rename(work / "away")
    with running_site(NewMachine) as new:
        new.set_up("setup", "--restore", file, "--trial", expect=1)
        assert_defers(new)

        new.end(1, signal.SIGKILL)
        new.start(1)
        assert wait_for("a reply", lambda: offer(new, 1, new.user(1), "early")) == 451
        assert_defers(new)

        (work / "away").rename(messages)
        before = listing(work / "backups")
        new.set_up("setup", "--restore", file, "--trial")
        assert_restored(new)
        assert "backup.target" not in settings(new) and listing(work / "backups") == before
        assert "restored already" in new.set_up("setup", "--restore", file).stderr


def upload(page, web, content, **choices):
    (fields,) = [fields for action, fields in page.expect().forms if action == "/setup/restore"]
    return web.upload("/setup/restore", {**fields, **choices}, "file", content)


def test_the_first_page_of_the_console_restores_despite_mail_to_postmaster(file, work):
    with running_site(NewMachine) as new:
        report = json.loads(new.set_up("--json", "setup", "--domain", DOMAIN).stdout)
        new.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
        assert offer(new, 1, f"postmaster@{DOMAIN}", "too-early") == 250

        web, link = new.web_client("admin"), urlsplit(report["admin_link"])
        web.use_link(f"{link.path}?{link.query}", ADMIN_PASSWORD).expect()
        web.get("/").expect(200, "Restore a lost server")
        page = web.follow("/setup/restore")
        upload(page, web, b"not a recovery file").expect(400, "cannot be used")
        upload(page, web, file.read_bytes())
        finish(web, text="The restore has ended")

        assert_restored(new)
        assert new.can_log_in(1, ADMIN) and settings(new)["backup.target"] == str(work / "backups")
        with new.login(1, f"before-restore.{ADMIN}", report["password"]) as client:
            assert ok(client.select("INBOX")) == [b"1"]


def lose_a_message(work):
    """Deletes one from the target. Returns the id of the backup."""
    min(listing(work / "backups" / "messages")).unlink()
    (snapshot,) = (work / "backups" / "snapshots").iterdir()
    return re.match(r".*Z-[0-9a-f]{12}", snapshot.name)[0]


def assert_rehearsed(site, work, before):
    assert len(site.messages(1, 1)) == len(MAIL) - 1
    assert "backup.target" not in settings(site) and listing(work / "backups") == before


def test_the_console_rehearses_with_a_chosen_and_damaged_backup(file, work):
    backup = lose_a_message(work)
    before = listing(work / "backups")
    with running_site(NewMachine) as new:
        report = json.loads(new.set_up("--json", "setup", "--domain", DOMAIN).stdout)
        web, link = new.web_client("admin"), urlsplit(report["admin_link"])
        web.use_link(f"{link.path}?{link.query}", ADMIN_PASSWORD).expect()

        for choices, text in [({"id": "unknown"}, "has no backup"), ({"id": backup}, "choose at /setup/restore")]:
            upload(web.get("/setup/restore"), web, file.read_bytes(), **choices)
            finish(web, "Failed", text)

        upload(web.get("/setup/restore"), web, file.read_bytes(), id=backup, skip_corrupt="on", trial="on")
        finish(web, "Failed", "this is a trial")
        assert_rehearsed(new, work, before)


def test_a_container_rehearses_with_a_chosen_and_damaged_backup(file, work):
    backup = lose_a_message(work)
    before = listing(work / "backups")
    with running_site(Cluster) as new:
        node = new.configure()
        new.variables = {"EVERPOST_BOOTSTRAP__RESTORE_FILE": file, "EVERPOST_BOOTSTRAP__RESTORE_ID": "unknown"}
        init = ("cluster", "init", "--name", "mx1", "--config", new.config(node))
        run_program(new.binary, *init, env=os.environ | new.environment())
        new.start(node)
        wait_for("the failure", lambda: "has no backup" in new.log(node), 120)

        new.end(node, signal.SIGKILL)
        new.variables |= {
            "EVERPOST_BOOTSTRAP__RESTORE_ID": backup,
            "EVERPOST_BOOTSTRAP__RESTORE_SKIP_CORRUPT": "true",
            "EVERPOST_BOOTSTRAP__RESTORE_TRIAL": "true",
        }
        new.start(node)
        wait_for("the end of the restore", lambda: "bootstrap.restore_file has ended" in new.log(node), 240)
        assert_rehearsed(new, work, before)


def test_a_container_restores_from_its_variables_and_goes_on_after_a_restart(file, work):
    secret, key = work / "secret", work / "data.key"
    secret.write_text("s" * 32)
    with running_site(Cluster) as new:
        nodes = [new.configure(), new.configure()]
        new.variables = {
            "EVERPOST_BOOTSTRAP__SECRET_FILE": secret,
            "EVERPOST_BOOTSTRAP__PEERS": ",".join(map(new.host, nodes)),
            "EVERPOST_BOOTSTRAP__PORT": new.cluster_port + 2,
            "EVERPOST_BOOTSTRAP__DOMAIN": "unused.test",
            "EVERPOST_BOOTSTRAP__RESTORE_FILE": edited(file, file, encrypted_at_rest=True),
        }
        with pytest.raises(AssertionError, match="required encryption at rest"):
            init = ("cluster", "init", "--name", "mx1", "--config", new.config(1))
            run_program(new.binary, *init, env=os.environ | new.environment())
        run_program(new.binary, "key", "generate", key)
        new.variables["EVERPOST_ENCRYPTION_KEY_FILE"] = key

        replies = []

        def send(done):
            while not done.wait(0.05):
                replies.extend(offer(new, node, new.user(1), f"meanwhile-{len(replies)}") for node in nodes)

        with in_background(send):
            for node in nodes:
                new.start(node)
            wait_for("the first account", lambda: new.json("account", "list"), 180, 0.05, ignore=[RuntimeError])
            new.end(1, signal.SIGKILL)
            new.start(1)
            wait_for("the end of the restore", lambda: 250 in replies, 240)

        assert 451 in replies and not [code for code in replies if code and code >= 500]
        new.wait_serving(1)
        assert_restored(new)
        assert [it["domain"] for it in new.json("domain", "list")] == [DOMAIN]
        assert settings(new)["encryption.required"] == "on"
