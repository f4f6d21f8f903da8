"""What the status, the console, the trace, the daily report and commands say, compared with what is the case."""

import contextlib
import json
import shutil
import signal
import smtplib
from pathlib import Path

import pytest
from harness.certificates import server_context
from harness.mocks import HttpHandler, TcpServer
from harness.parameters import options
from harness.waiting import wait_for
from harness.webadmin import console
from testsite import DOMAIN, message, need, ok, run_program

NOTHING = "nothing changed"


def report(site):
    return site.json("daily-report", "show", "--today")


def says(site, number, *parts):
    """Waits until the status has all these parts, and returns it."""
    seen = []

    def has_all():
        seen.append(site.ask(number, "status", check=False)[1])
        return all(part in seen[-1] for part in parts)

    with contextlib.suppress(TimeoutError):
        wait_for("the status", has_all, 60, 1)
    assert all(part in seen[-1] for part in parts), f"{parts}:\n{seen[-1]}"
    return seen[-1]


two_sites = pytest.mark.site(nodes=2, sites=2, users=4, outside=True)
pytestmark = pytest.mark.site(nodes=3, outside=True)


@pytest.fixture(scope="module")
def web(site):
    return console(site, "owner")


def test_a_missing_backup_is_not_all_well(site, web):
    assert "there is no backup" in report(site)["subject"], report(site)
    assert "no check has found" not in web.get("/").expect(200, "There is no backup").text


def test_the_trace_names_each_folder_once(site):
    script = site.dir / "rules.sieve"
    for ident, rules, expected in (
        ("plain", "keep;", [(1, "INBOX")]),
        ("filed", 'fileinto "Junk"; fileinto :create "New";', [(1, "Junk, New")]),
        ("missing", 'fileinto "Nowhere";', [(1, "INBOX")]),
        ("copied", f'fileinto "Archive"; redirect "{site.user(2)}";', [(1, "Archive"), (2, "INBOX")]),
        ("redirected", f'redirect "{site.user(2)}";', [(2, "INBOX")]),
    ):
        script.write_text('require ["fileinto", "mailbox"];' + rules)
        site.ask(1, "sieve", "put", "main", script, "--account", site.user(1), "--activate")
        site.deliver(1, [1], message(ident))
        wait_for("the queue", lambda: site.status(1)["queue"] == 0, 30, 0.5)
        lines = site.ask(1, "trace", "--message-id", f"{ident}@outside.test").splitlines()
        found = [line.split("to the mailbox of ")[1].strip() for line in lines if " delivered " in line]
        assert found == [f"{site.user(user)}, in {folder}" for user, folder in expected], "\n".join(lines)
    assert report(site)["counts"]["junk"] == 1


def test_a_full_mailbox_is_reported_until_it_has_room(site, web):
    site.deliver(1, [3], message("large", 8000))
    site.ask(1, "account", "quota", site.user(3), "10000")
    with contextlib.suppress(smtplib.SMTPRecipientsRefused):
        site.deliver(1, [3], message("more", 4000))
    says(site, 1, f"MAILBOX_FULL: mail for {site.user(3)}")
    assert "MAILBOX_FULL" in report(site)["text"]
    web.get("/").expect(200, "A mailbox is full")
    site.ask(1, "account", "quota", site.user(3), "20000")
    assert "MAILBOX_FULL" not in site.codes(1)


def test_a_command_that_did_nothing_says_so(site, web):
    user, other = site.user(4), site.user(2)
    site.ask(1, "list", "add", f"all@{DOMAIN}", "--owner", user, user)
    site.ask(1, "tenant", "add", "acme")
    site.ask(1, "setting", "set", "postmaster", other)
    site.ask(1, "domain", "add", "acme.test")
    wrong = []
    for command in (
        f"account quota {user} 1GB",
        f"account forward {user} --to {other}",
        f"account forward {user} --stop",
        f"account send-as {user} --grant {other}",
        f"account restrict {user} --no-send",
        f"alias set info@{DOMAIN} {user}",
        f"list members all@{DOMAIN} --add {other}",
        f"share add {user} {other}",
        f"legal-hold add {user} --reason case",
        f"domain set {DOMAIN} --catch-all {user}",
        f"filter set hold 12 --domain {DOMAIN}",
        f"sender block spam.test --account {user}",
        f"storage set {DOMAIN} --compression off",
        "domain delegate acme.test --zone mail.acme.test",
        "tenant quota acme --accounts 5",
        "tenant brand acme --name Acme",
        "tenant assign acme.test acme",
        "setting set replace_after 12h",
        "setting clear replace_after",
        f"account disable {user}",
    ):
        first, second = (site.ask(number, *command.split()) for number in (2, 3))
        if NOTHING in first or NOTHING not in second:
            wrong.append((command, first, second))
    for command in (
        f"account enable {other}",
        f"account move {other} --site site-1",
        f"classifier reset {other} --yes",
        "group unpin --group 1",
        f"account vacation {other} --off",
        f"second-factor reset {other} --yes",
        f"domain nsupdate {DOMAIN} --stop",
        "node drain 2 --undo",
        "site fail-back site-1",
    ):
        if NOTHING not in (said := site.ask(1, *command.split(), check=False))[1]:
            wrong.append((command, said))
    assert not wrong, wrong
    for command in f"account enable {other}", f"account move {other} --site site-1", "site fail-back site-1":
        assert site.json(*command.split()) == {"done": True, "unchanged": True}, command
    assert NOTHING not in site.ask(1, "account", "kick", other)
    assert web.get("/accounts").text.count("Disabled") == 1


def test_a_short_lifetime_is_spelled_out(site, web):
    for name, value, words in (
        ("trash_and_junk.expire_after", "6m", "only 6 minutes"),
        ("hold.expire_after", "60", "only 60 seconds"),
        ("retention.deleted_mail", "2h", "only 2 hours"),
    ):
        code, out, err = site.ask(1, "--json", "setting", "set", name, value, check=False)
        assert code == 0 and json.loads(out)["done"] and words in err, (code, out, err)
        web.get(f"/settings/edit?name={name}")
        web.submit("/settings/edit", value="3h").expect(200, "only 3 hours")
        assert site.ask(1, "setting", "set", name, "30d", check=False)[2] == ""
    for command in f"purge {site.user(1)} --before", "hold delete --before", "queue drop --older-than":
        assert "6 minutes ago" in site.ask(1, *command.split(), "6m", "--dry-run", check=False)[2], command


def test_errors_are_in_plain_words(site):
    def error(*arguments):
        return site.ask(1, *arguments, check=False)[2]

    assert "several addresses" in error("alias", "set", f"two@{DOMAIN}", f"{site.user(1)},{site.user(2)}")
    said = error("setting", "set", "replace-aftr", "1d")
    assert "did you mean replace_after?" in said and len(said) < 160, said
    assert (
        " to "
        not in error("node", "remove", "3", "--force", "--dry-run").partition("all the data of")[2].split("\n")[0]
    )
    pem, password = site.dir / "old.pem", site.dir / "password"
    password.write_text("secret")
    run_program(need("openssl"), "req", "-x509", "-nodes", "-subj", "/CN=old", "-keyout", pem, "-out", pem)
    with TcpServer(HttpHandler, tls=server_context(pem)) as server:
        source = ["--server", f"127.0.0.1:{server.port}", "--password-file", password]
        said = site.ask(1, "import", "imap", site.user(2), *source, check=False)
        assert "certificate is self-signed" in str(said), said


def test_a_dead_node_is_one_entry_and_counts_its_files_when_it_returns(site, web):
    site.deliver(1, [2], message("before"))
    wait_for("the files", lambda: site.blob_files(3) and not site.status(3)["blobs"]["journal_backlog"], 60, 1)
    site.end(3, signal.SIGTERM)
    site.deliver(1, [2], message("meanwhile"))
    text = says(site, 1, "): mail works\n", "NODE_UNREACHABLE", "BLOBS_UNDER_REPLICATED")
    assert text.count("\nWARNING") == 1, text
    causes = {check["code"]: check.get("cause") for check in site.status(1)["checks"]}
    assert causes["BLOBS_UNDER_REPLICATED"] == "NODE_UNREACHABLE:node/3", causes
    page = web.get("/").expect(200, "A node is unreachable").text
    plain, _, details = page.partition("Technical details")
    assert "fewer than three copies" not in page and "Start it" not in plain, page
    assert "As a result (BLOBS_UNDER_REPLICATED)" in details, page
    assert "1 problem needs" in report(site)["subject"], report(site)
    site.start(3)
    site.wait_serving(3)
    site.wait_equal()
    wait_for("the count", lambda: site.status(3)["blobs"]["count"] == len(site.blob_files(3)), 30, 1)


def test_a_node_with_closed_replicas_is_not_up(site):
    for number in 2, 3:
        site.end(number, signal.SIGKILL)
    shutil.rmtree(Path(site.node(3)["dir"]) / "log")
    site.start(3)
    says(site, 1, "1 of 3 nodes up, 1 running but impaired; quorum is lost", "(NODE_NOT_SERVING): node 3")
    text = says(site, 3, "mailboxes are unavailable", "1 of 3 nodes up")
    assert "nodes serve the group" not in text, text


def test_a_lost_address_is_reported(site):
    # With the others down, no node dials the address.
    for number in 1, 2, 3:
        site.end(number, signal.SIGKILL)
    path = site.config(1)
    site.edit_config(1, "[listen]", '[listen]\ncluster_advertised = "192.0.2.77:7433"')
    said = site.everpost("config", "check", "--config", path, check=False)
    assert said[0] == 0 and "192.0.2.77 is not an address of this machine" in said[2], said
    site.start(1)
    says(site, 1, "NODE_ADDRESS_LOST")


@two_sites
def test_a_reachable_site_that_cannot_commit_is_reported(site):
    site.ask(1, "setting", "set", "survivor_after", "never")
    site.wait_equal()
    says(site, 1, "): mail works\n")
    site.kill(4)
    text = says(site, 1, "mail works in part", "site site-2 cannot store new mail for 2 of its accounts")
    assert "As a result (SITE_IMPAIRED)" in text, text
    site.ask(1, "setting", "set", "survivor_after", "5")
    says(site, 1, "): mail works\n")


@two_sites
def test_a_survivor_counts_writes_and_no_reads(site):
    def changes():
        return sum(group["alone"]["changes"] for group in site.status(3)["groups"] if group.get("alone"))

    says(site, 3, "in survivor mode")
    with site.imap(3, 2, select="INBOX") as client:
        assert changes() == 0
        ok(client.append("INBOX", None, None, message("alone")))
        ok(client.store("1", "+FLAGS", "\\Flagged"))
        ok(client.create("New"))
    assert changes() == 3


@pytest.mark.own_site(nodes=1, outside=True)
@pytest.mark.skipif(options.engine != "sled", reason="needs --engine sled")
def test_the_advice_for_an_outgrown_index_works(site):
    site.deliver(1, [1], message("first", 0))
    assert "INDEX_ENGINE_OUTGROWN" not in site.codes(1)
    count = 1
    with site.imap(1, 1, timeout=300) as client:
        while count <= 100_000:
            ok(client.select("INBOX"))
            ok(client.copy(f"1:{min(count, 4096)}", "INBOX"))
            count += min(count, 4096)
    says(site, 1, "INDEX_ENGINE_OUTGROWN", 'index_engine = "redb"')
    site.end(1, signal.SIGTERM)
    site.edit_config(1, "", 'index_engine = "redb"\n')
    site.start(1)
    site.wait_serving(1, 600)
    assert "INDEX_ENGINE_OUTGROWN" not in site.codes(1)
    with site.imap(1, 1, timeout=300) as client:
        assert (
            int(wait_for("the rebuild", lambda: (it := client.select("INBOX"))[0] == "OK" and it[1], 600, 2)[0])
            == count
        )
