"""Each recipient of one stored message sees its own Delivered-To, by every protocol, and keeps it."""

import contextlib
import os
import poplib

import pytest
from harness.jmapclient import Server, User
from harness.site import running_site
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, need, ok, run_program

MESSAGE = (
    b"From: ann@outside.test\r\nTo: undisclosed-recipients:;\r\nSubject: blind\r\nMIME-Version: 1.0\r\n"
    b"Content-Type: multipart/mixed; boundary=b\r\n\r\n"
    b"--b\r\n\r\nHello.\r\n--b\r\nContent-Type: a/b\r\n\r\ndata\r\n--b--\r\n"
)
ALIASES = {user: f"{name}@{DOMAIN}" for user, name in enumerate(["quokka", "wombat.zoo", "axolotl", "jerboa"], 1)}


def field(address):
    return f"Delivered-To: {address}\r\n".encode()


def send(site, recipients, node=1):
    site.send("ann@outside.test", recipients, MESSAGE, node=node)


def first(site, user):
    text = wait_for("the message", lambda: site.messages(1, user), 60, 0.3)[0]
    assert text.splitlines(True)[1] == field(ALIASES[user]), text
    return text


def activate(site, user, script):
    path = site.dir / "script.sieve"
    path.write_text('require ["fileinto", "editheader"]; ' + script)
    site.ask(1, "sieve", "put", "main", path, "--account", site.user(user), "--activate")
    site.wait_equal()


pytestmark = pytest.mark.site(nodes=1, sites=2, users=7)


@pytest.fixture(scope="module")
def delivered(site):
    """The other site gets its mail from the queue, and its accounts are read without a replica."""
    for user, alias in ALIASES.items():
        site.ask(1, "alias", "set", alias, site.user(user))
    send(site, list(ALIASES.values()))


@pytest.mark.usefixtures("delivered")
def test_one_blob_names_nobody(site):
    (shared,) = {first(site, user).replace(field(to), b"") for user, to in ALIASES.items()}
    assert shared.endswith(MESSAGE) and not any(to.encode() in shared for to in ALIASES.values())
    for node in 1, 2:
        wait_for("the blob files", lambda node=node: not site.status(node)["blobs"]["journal_backlog"], 60, 0.3)
        assert len(site.blob_files(node)) == 1


@pytest.mark.usefixtures("delivered")
def test_imap_fetches_and_searches(site):
    def is_indexed():
        return all(site.json("search", "status", node=node)["indexed"] for node in (1, 2))

    wait_for("the index", is_indexed, 60, 0.3)
    for node in 1, 2:
        for user, to in ALIASES.items():
            text = first(site, user)
            header, _, body = text.partition(b"\r\n\r\n")
            with site.imap(node, user, select="INBOX") as client:
                assert f"RFC822.SIZE {len(text)})".encode() in ok(client.fetch("1", "(RFC822.SIZE)"))[0]
                for section, wanted in {
                    "[]<40.60>": text[40:100],
                    "[HEADER]": header + b"\r\n\r\n",
                    "[HEADER.FIELDS (Delivered-To)]": field(to) + b"\r\n",
                    "[TEXT]": body,
                    "[2]": b"data",
                    "[2.MIME]": b"Content-Type: a/b\r\n\r\n",
                }.items():
                    assert ok(client.fetch("1", f"(BODY.PEEK{section})"))[0][1] == wanted, section
                for key in "HEADER Delivered-To", "TEXT":
                    assert [it for it in ALIASES.values() if ok(client.search(None, key, it.upper()))[0]] == [to], key


@pytest.mark.usefixtures("delivered")
def test_pop3_and_jmap(site):
    for user, to in ALIASES.items():
        text = first(site, user)
        with contextlib.closing(poplib.POP3(*site.address(1, "pop3"))) as client:
            client.user(site.user(user))
            client.pass_(PASSWORD)
            assert client.stat() == (1, len(text)) and client.retr(1)[1] == text.splitlines()
            client.quit()
        jmap = User(Server(site), site.user(user))
        (found,) = jmap.call("Email/query", filter={"header": ["Delivered-To", to]})["ids"]
        email = jmap.get("Email", found, properties=["size", "blobId", "attachments", "header:Delivered-To:asText:all"])
        assert (email["size"], email["header:Delivered-To:asText:all"]) == (len(text), [to])
        assert jmap.download(email["blobId"]).body == text
        assert jmap.download(email["attachments"][0]["blobId"]).body == b"data"


@pytest.mark.usefixtures("delivered")
def test_fetchmail_finds_the_recipient(site):
    (host, port), config = site.address(1, "pop3"), site.dir / "fetchmailrc"
    config.write_text(
        f'poll {host} service {port} protocol pop3 no dns envelope "Delivered-To" localdomains {DOMAIN}\n'
        f'  user "{site.user(3)}" password "{PASSWORD}" to * here sslproto "" keep\n'
        f'  mda "cat > /dev/null; echo %T > {site.dir}/recipient"\n'
    )
    config.chmod(0o600)
    options = "-f", config, "--nosyslog", "-i", site.dir / "ids", "--pidfile", site.dir / "fetchmail.pid"
    run_program(need("fetchmail"), *options, env={**os.environ, "HOME": str(site.dir)})
    assert (site.dir / "recipient").read_text().split() == [ALIASES[3]]


@pytest.mark.usefixtures("delivered")
def test_copies_and_moves_keep_the_bytes(site):
    text, user = first(site, 1), site.user(1)
    with site.imap(1, 1, select="INBOX") as client:
        ok(client.copy("1", "Drafts"))
        ok(client.select("Drafts"))
        ok(client.uid("MOVE", "1:*", "Archive"))
        ok(client.setacl("Archive", site.user(2), "lrswi"))
    site.wait_equal()
    with site.imap(1, 2, select=f'"Other Users/{user}/Archive"') as client:
        ok(client.copy("1", "Archive"))
    site.expunge_inbox(1, 1)
    site.ask(1, "undelete", user, "--yes")
    sites = {it["address"]: it["site"] for it in site.json("account", "list")}
    site.ask(1, "account", "move", user, "--site", *set(sites.values()) - {sites[user]})
    for node in 1, 2:
        site.kill(node)
        site.restart(node)
    site.wait_equal()
    assert site.messages(1, 1) == site.messages(2, 1, "Archive") == site.messages(1, 2, "Archive") == [text]


@pytest.mark.usefixtures("delivered")
def test_export_backup_and_restore(site):
    before, target = {user: first(site, user) for user in ALIASES}, site.dir / "backup"
    site.ask(1, "export", "maildir", "--account", site.user(3), "--to", site.dir / "export")
    (file,) = [*(site.dir / "export").rglob("cur/*"), *(site.dir / "export").rglob("new/*")]
    assert file.read_bytes().splitlines() == before[3].splitlines()
    site.ask(1, "legal-hold", "add", site.user(4), "--reason", "case")
    site.expunge_inbox(1, 4)
    site.ask(1, "backup", "create", "--to", target)
    site.ask(1, "backup", "verify", "--from", target)
    with running_site(nodes=1, users=1) as new:
        new.ask(1, "backup", "restore", "--from", target, "--yes")
        new.ask(1, "undelete", site.user(4), "--yes")
        assert {user: first(new, user) for user in ALIASES} == before
        new.stop()
        run_program(new.binary, "recover", "mail", "--from-blobs", new.node(1)["dir"], "--to", site.dir / "recovered")
    files = list((site.dir / "recovered").rglob("cur/*"))
    assert len(files) >= len(ALIASES) and all(f",S={file.stat().st_size}:" in file.name for file in files)


@pytest.mark.usefixtures("delivered")
def test_scripts_and_a_full_shared_mailbox(site):
    site.ask(1, "share", "add", site.user(5), site.user(6), "--access", "write")
    activate(site, 6, f'fileinto "Shared/{site.user(5)}/Archive";')
    activate(site, 7, 'addheader "X-Seen" "yes"; fileinto "Archive";')
    for node in 1, 2:
        send(site, [site.user(6), site.user(7)], node)
    for owner, user in (5, 6), (7, 7):
        wait_for("the copies", lambda owner=owner: len(site.messages(1, owner, "Archive")) == 2, 60, 0.3)
        assert [text.count(field(site.user(user))) for text in site.messages(1, owner, "Archive")] == [1, 1]
    site.ask(1, "account", "quota", site.user(5), "100")
    for node in 1, 2:
        send(site, [site.user(6)], node)
    wait_for("two messages and a notice", lambda: len(site.messages(1, 6)) == 3, 60, 0.3)
    (notice,) = [text for text in site.messages(1, 6) if not text.endswith(MESSAGE)]
    assert b"account is full" in notice and f"Shared/{site.user(5)}/Archive".encode() in notice, notice


@pytest.mark.own_site(users=2)
def test_a_survivor_and_the_merge(site):
    site.wait_equal()
    site.kill(1, 2)

    def is_served(user):
        with contextlib.suppress(Exception), site.imap(3, user) as client:
            return client.subscribe("Archive")[0] == "OK"

    wait_for("the survivor", lambda: is_served(1) and is_served(2), 90, 1)
    send(site, [site.user(1), site.user(2)], 3)
    alone = wait_for("the message", lambda: site.messages(3, 2), 60, 0.3)
    assert field(site.user(2)) in alone[0]
    site.restart_nodes(1, 2)
    site.wait_equal(120)
    assert site.messages(1, 2) == alone
