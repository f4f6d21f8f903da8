"""A new administrator types the commands of the manual at a terminal, on three Debian machines with systemd.

The commands come from the pages. A code block that is neither used nor listed in NOT_RUN fails. Needs root.
"""

import contextlib
import email.message
import imaplib
import os
import re
import shlex
import shutil
import smtplib
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import timing
from harness.dovecot import COMMON_CONFIG
from harness.guides import ROOT, blocks
from harness.parameters import Parameters
from harness.seaweed import CREDENTIALS
from harness.site import on_failure
from harness.waiting import wait_for
from migration.old_office import RIGHTS
from testsite import PASSWORD, fetch_all, message, ok, run_program

from installation.debian_hosts import ENVIRONMENT, Host
from installation.manual_network import NET, SERVERS, Network

INSTALL, QUICKSTART, PRODUCTION = (f"start/{name}" for name in ("install", "quickstart", "production"))
BACKUP, RESTORE, CUT_OVER = "operations/backup-and-restore", "operations/restore", "guides/cut-over"
ANN = "ann@example.org"
# They need the compiler or the release files. test_packages.py runs `cargo install`, test_release_files.py the last.
NOT_RUN = ("cargo build", "cargo install", "sha256sum")
# test_drill.py runs these.
NOT_RUN += ("read -rsp 'Access key", "everpost setup --restore")
CONFIG, KEY = "/etc/everpost/everpost.toml", "/etc/everpost/backup.key"
QUICKSTART_FILES = "everpost-data/node-3/blobs/*/*/*.eml.zst"
CONFIRM = [("Type restore to continue", "restore")]
PARAMS = Parameters(
    system=Path("target/debian-system"),  # see need_debian_system
    transcript=False,  # print each command and its output
)


class Administrator:
    def __init__(self, args, stack):
        self.args, self.dir = args, Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="everpost-manual-")))
        self.dir.chmod(0o755)
        self.unread = {page: blocks(page) for page in (INSTALL, QUICKSTART, PRODUCTION, BACKUP, RESTORE, CUT_OVER)}
        self.network = Network(self.dir, stack)
        hosts = [Host(args.system.resolve(), self.dir / f"mx{n}", f"{NET}.1{n}", "") for n in (1, 2, 3)]
        self.hosts = [stack.enter_context(host.booted()) for host in hosts]
        self.everywhere(f"echo nameserver {SERVERS} >/etc/resolv.conf")
        roots = self.network.authority.certificate.read_text() + self.network.start_acme()
        self.everywhere(f"echo '{roots}' >>/etc/ssl/certs/ca-certificates.crt")

    def everywhere(self, script):
        return [host.run(script) for host in self.hosts]

    def file(self, path, on=1):
        return Path(f"/proc/{self.hosts[on - 1].pid}/root{path}")

    def read(self, page, text):
        """The next code block with this text, or the first if all have been read."""
        found = next(it for it in self.unread[page] + blocks(page) if text in it)
        with contextlib.suppress(ValueError):
            self.unread[page].remove(found)
        return found

    def follow(self, page, text, **options):
        return self.type(self.read(page, text), **options)

    def quoted(self, page, start):
        """The command in a sentence of the page that begins so."""
        return re.search(f"`({re.escape(start)}[^`]*)`", (ROOT / "docs" / f"{page}.md").read_text())[1]

    def type(self, commands, on=1, answers=(), code=0):
        """Runs commands in root's terminal, and answers each (prompt, line) in turn. Returns what the screen shows."""
        shell = shlex.join(["bash", "-eo", "pipefail", "-c", f"cd\n{commands}"])
        command = [*self.hosts[on - 1].enter(), "timeout", "600", "script", "-qec", shell, "/dev/null"]
        environment = {"PATH": f"/usr/local/bin:{ENVIRONMENT['PATH']}", "HOME": "/root", "TERM": "dumb"}
        screen, answered, answers = b"", 0, list(answers)
        with subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as terminal:
            while output := terminal.stdout.read(65536):
                screen += output
                if answers and answers[0][0].encode() in screen[answered:]:
                    terminal.stdin.write(f"{answers.pop(0)[1]}\n".encode())
                    answered = len(screen)
        screen = screen.decode().replace("\r", "")
        transcript = f"mx{on}# {commands.strip()}\n{screen}[exit {terminal.returncode}]\n"
        if self.args.transcript:
            print(transcript, flush=True)
        assert code in (None, terminal.returncode) and not answers, transcript
        return screen

    def imap(self):
        client = imaplib.IMAP4_SSL(self.hosts[0].address, timeout=120)
        client.login(ANN, PASSWORD)
        return client

    def mail(self, folder="INBOX"):
        with self.imap() as client:
            ok(client.select(folder))
            return fetch_all(client)

    def send(self, address, ident):
        with smtplib.SMTP(address, local_hostname="other.example", timeout=120) as client:
            text = message(ident).replace(b"outside.test", b"other.example")
            client.sendmail("sender@other.example", [ANN], text)

    def answer(self, address):
        """Answers the first message that this address at another provider gets."""

        def taken():
            return [text for to, text in self.network.other_server.transactions() if address.encode() in to]

        text = wait_for(f"a message to {address}", taken, 120)[0]
        question = email.message_from_bytes(text.split(b"\n", 1)[1])
        reply = email.message.EmailMessage()
        reply["From"], reply["To"], reply["Subject"] = address, question["From"], f"Re: {question['Subject']}"
        reply["In-Reply-To"] = question["Message-ID"]
        reply.set_content("It has arrived.")
        with smtplib.SMTP(self.hosts[0].address, local_hostname="other.example", timeout=120) as client:
            client.send_message(reply)

    def curl(self, path, options=""):
        """A request for one of Ann's files."""
        url = f"https://mail.example.org/dav/files/{ANN}/{path}"
        return self.type(f"curl -fsS -u {shlex.quote(f'{ANN}:{PASSWORD}')} {options} {url}")

    def records(self, page):
        zone = self.follow(page, "domain dns")
        return [line for line in zone.splitlines() if re.search(r"^\S+ \d+ IN (?!SOA|NS)", line)]

    def wait_trusted(self, name):
        fetch = f"curl -so /dev/null https://{name}/ && echo trusted || true"
        wait_for(f"a certificate for {name}", lambda: self.hosts[0].run(fetch), 180, 1)

    def new_cluster(self, alerts=""):
        """Returns the administrator's password."""
        self.everywhere(f"systemctl stop everpost; rm -rf /var/lib/everpost {CONFIG}")
        answers = [("alerts go?", alerts), ("DNS lists of", ""), ("ClamAV?", ""), ("Rspamd?", "")]
        answers += [("only server?", "no"), ("stored mail?", "")]
        first = screen = self.follow(PRODUCTION, "--name mx1", answers=answers)
        for number in 2, 3:
            command = self.read(PRODUCTION, "--join").strip().replace("…", screen.rsplit(".", 1)[1].strip())
            assert command in screen, screen
            screen = self.type(command, on=number)
        return re.search(r"Password: +(\S+)", first)[1]


pytestmark = [pytest.mark.story, pytest.mark.own_network, pytest.mark.environment(no_proxy="*")]


@pytest.fixture(scope="module")
def admin():
    with contextlib.ExitStack() as machines:
        admin = Administrator(PARAMS, machines)
        with on_failure(lambda: print(*admin.everywhere("journalctl --no-pager -n 20 -u everpost"), sep="\n")):
            yield admin


def test_installing(admin):
    """mx3 gets the binary as cargo leaves it."""
    build = [*shlex.split(admin.read(INSTALL, "build-deb"), comments=True), "--binary", admin.args.binary]
    environment = {**os.environ, "DPKG_DEB_COMPRESSOR_TYPE": "none"}
    package = run_program(*build, "--output", admin.dir, cwd=ROOT, env=environment, timeout=600).decode().strip()
    for number in 1, 2:
        shutil.copy(package, admin.file("/root", number))
        assert "Next: everpost setup" in admin.follow(INSTALL, "apt install", on=number)
    run_program("install", "-D", admin.args.binary, admin.file("/root/.cargo/bin/everpost", 3))
    admin.follow(INSTALL, "useradd", on=3)
    assert "`everpost setup`" in admin.type("everpost status", code=69)


def test_the_quickstart(admin):
    for text, *shown in [
        ("--detach", admin.read(QUICKSTART, "NODE  IMAP")),
        ("Subject: hello",),
        ("UID=1", "Is anybody there?"),
        ("kill -9", "Is anybody there?"),
        ("UID=2", "Still there?", "mail works"),
        ("zstd", "Is anybody there?", "Still there?"),
        ("domain add", " IN MX ", "<port>11993</port>"),
        ("quickstart stop", "stopped"),
    ]:
        if text == "zstd":
            wait_for("both files", lambda: len([*admin.file("/root").glob(QUICKSTART_FILES)]) == 2, 45, 1)
        screen = admin.follow(QUICKSTART, text)
        assert all(it in screen for it in shown), screen


def test_creating_the_cluster(admin):
    assert "[listen]" in admin.type(admin.read(PRODUCTION, "--name mx1").strip() + " --dry-run")
    password = admin.new_cluster()
    assert admin.hosts[2].address in admin.type("cd /; everpost domain dns example.org"), "the last node is missing"
    admin.everywhere("systemctl is-enabled everpost; systemctl is-active everpost")
    sample = admin.read(PRODUCTION, "[listen]").replace("192.168.1", NET)
    assert admin.file(CONFIG).read_text().strip() == sample.strip()
    screen = admin.follow(PRODUCTION, "swaks", on=3, answers=[("Password:", password)])
    assert "delivered as" in screen, screen
    assert "CN=mx3.example.org" in screen, screen
    assert "delete the quickstart's" in admin.follow(PRODUCTION, "everpost check", code=69)
    admin.type(f"rm -r everpost-data; echo mistake >>{CONFIG}")
    assert f"not contacted: {CONFIG}" in admin.follow(PRODUCTION, "everpost check", code=69)
    admin.file(CONFIG).write_text(sample)

    def bears_losses():
        return set(re.findall(r"(?m)^\w+(?: +\d+){3} +(\d)", admin.follow(PRODUCTION, "everpost check", code=None)))

    wait_for("three voters in every group", lambda: bears_losses() == {"1"}, 180, 2)


def test_publishing_the_domain(admin):
    admin.follow(PRODUCTION, "account add", answers=[("Password", PASSWORD)])
    admin.follow(PRODUCTION, "domain check", code=1)
    admin.network.publish(admin.records(PRODUCTION))
    admin.follow(PRODUCTION, "domain check")
    admin.follow(PRODUCTION, "cert enable")
    admin.wait_trusted("mail.example.org")
    admin.send(admin.hosts[0].address, "published")
    assert len(admin.mail()) == 1


def test_backing_up(admin):
    with admin.imap() as client:
        ok(client.create("Projects"))
        ok(client.append("Projects", None, None, message("project")))
    admin.curl("Documents", "-X MKCOL")
    admin.curl("Documents/plan.txt", "-X PUT -d saved")
    assert "no problems found" in admin.follow(BACKUP, "key generate")
    admin.network.start_s3()
    to_bucket = admin.read(BACKUP, "s3://").replace("...", "{}").format(*CREDENTIALS.values())
    assert "accounts: 2" in admin.type(to_bucket)
    virtual = admin.read(BACKUP, "addressing=virtual").strip()
    assert "accounts: 2" in admin.type(re.sub("s3://[^']+", virtual, to_bucket))
    assert "backups kept: 1" in admin.follow(BACKUP, "prune")
    admin.follow(BACKUP, "catalog()")
    [(uid, text)] = admin.mail()
    assert admin.file(f"/tmp/inbox/{uid}.eml").read_bytes() == text

    key_id, secret = CREDENTIALS.values()
    screen = admin.follow(BACKUP, "backup.s3_credentials", answers=[("KEY_ID:SECRET: ", f"{key_id}:{secret}")])
    assert f"{key_id}:{secret}" not in screen


def test_giving_files_back_to_the_nodes_user(admin):
    admin.type("systemctl stop everpost; chown -R root /var/lib/everpost/*", on=3)
    admin.follow(INSTALL, "chown -R", on=3)
    assert not admin.type("find /var/lib/everpost/ ! -user everpost", on=3)
    admin.type("systemctl start everpost", on=3)


def test_scheduling_backups(admin):
    for number in 1, 2, 3:
        if number > 1:
            shutil.copy(admin.file(KEY), admin.file(KEY, number))
        admin.follow(BACKUP, "chown", on=number)
        admin.file("/root/typed", number).write_text(admin.read(BACKUP, "[Service]"))
        admin.type(f"EDITOR='cp /root/typed' {admin.quoted(BACKUP, 'systemctl edit')}", on=number)
        admin.follow(BACKUP, "systemctl restart", on=number)
    # Each machine has one disk.
    screen = admin.follow(BACKUP, "backup.target")
    assert screen.count("warning") == screen.count("does not outlast this machine")
    admin.follow(BACKUP, "backup.follow on")
    admin.type("truncate -s 9 /srv/backup/mail/messages/*/*; everpost backup verify", code=1)
    admin.type(admin.quoted(BACKUP, "runuser -u everpost -- everpost") + "; everpost backup verify")
    oldest = admin.type(admin.quoted(BACKUP, "everpost backup list")).splitlines()[1].split()[0]
    remove = admin.quoted(BACKUP, "everpost backup prune").replace("ID", oldest)
    assert f"removed: backup {oldest}" in admin.type(remove, answers=[("Type yes", "yes")])


def test_going_live(admin):
    """Each machine has one disk, so the check refuses the backup. Its /etc/hosts names it otherwise than DNS."""
    with ThreadPoolExecutor() as partner:
        answered = partner.submit(admin.answer, "you@other.example")
        screen = admin.follow(PRODUCTION, "go-live", code=1)
        answered.result()
    passed = re.findall(r"(?m)^ok +(\w+(?: DNS)?) ", screen)
    assert passed == ["DNS", "Reverse DNS", "Sending", "Certificate", "Receiving", "Alerts"], screen
    assert re.search(r"(?m)^FAILED +Backup .*disk", screen), screen


def test_restoring_a_part(admin):
    [(_, text)] = admin.mail("Projects")
    commands = admin.read(RESTORE, "--account").strip().splitlines()
    for command, folder in zip(commands, ("Projects", "Projects", "Restored/Projects"), strict=True):
        with admin.imap() as client:
            ok(client.delete("Projects"))
        admin.type(re.sub(r"--at \d+", "--at 2999", command), answers=CONFIRM)
        assert [it for _, it in admin.mail(folder)] == [text]
    admin.curl("Documents/plan.txt", "-X PUT -d changed")
    admin.follow(RESTORE, "--overwrite", answers=CONFIRM)
    assert admin.curl("Documents/plan.txt") == "saved"


def test_restoring_the_whole_system(admin):
    before = admin.mail()
    admin.type(f"apt purge -y everpost; test -z $(pgrep -x everpost); test ! -e {CONFIG}")
    admin.type("mkdir -p /restore/everpost; cp -r /var/lib/everpost/{manifest,blobs} /restore/everpost")
    admin.follow(INSTALL, "apt install")
    admin.follow(BACKUP, "recover mail")
    admin.type(f"grep {ANN} /restore/out/accounts.tsv; grep -r 'This is published' /restore/out")
    admin.new_cluster(alerts="none")
    admin.follow(RESTORE, "--from", answers=CONFIRM)
    for command in "everpost queue list", "everpost queue release":
        admin.type(admin.quoted(RESTORE, command))
    assert admin.mail() == before
    admin.follow(PRODUCTION, "domain check")
    admin.wait_trusted("mail.example.org")


def test_migrating_a_domain(admin):
    """The old server's clients call it mail.example.org."""
    assert admin.read(CUT_OVER, "[migration]").strip() in RIGHTS
    master = admin.read(CUT_OVER, "passdb").strip().replace("{", "{{").replace("}", "}}")
    assert master.replace("/etc/dovecot", "{here}") in COMMON_CONFIG
    host, clients, mx = f"old A {SERVERS}", f"mail A {SERVERS}", "@ MX 10 mail"
    admin.network.publish([host, clients, mx])
    old = admin.network.start_old_server([ANN, "admin@example.org"])
    old.add_collections(ANN)
    admin.send(SERVERS, "before")
    admin.new_cluster()
    for name in "users.txt", "admin.txt", "old.pem":
        shutil.copy(old.here / name, admin.file("/root"))
    admin.follow(CUT_OVER, "set hostname")
    assert "would be copied" in admin.follow(CUT_OVER, "--dry-run")
    headings = admin.read(CUT_OVER, "DELIVERY").splitlines()[0].split()
    assert headings in [line.split() for line in admin.follow(CUT_OVER, "migration start").splitlines()]
    records = admin.records(CUT_OVER)
    admin.network.publish([host, clients, mx, *(it for it in records if re.search(' IN A |"v=(spf|DKIM|DMARC)', it))])
    admin.follow(PRODUCTION, "cert enable")
    admin.wait_trusted("post.example.org")
    failing = r"mta-sts\S+ +failing"
    wait_for("the unpublished name", lambda: re.search(failing, admin.hosts[0].run("everpost cert list")), 180, 1)
    admin.network.publish([host, clients, *(it for it in records if not re.search(" IN SRV |^auto", it))])
    admin.type(admin.quoted(CUT_OVER, "everpost cert renew").replace("NAME", "mta-sts.example.org"))
    admin.wait_trusted("mta-sts.example.org")
    assert "Cut over: 1" in admin.follow(CUT_OVER, f"cut-over example.org {ANN}")
    admin.send(admin.hosts[0].address, "pilot")
    assert re.search(f"{ANN} +old +2 +2 +2 ", admin.follow(CUT_OVER, "migration back"))
    _, *kick = shlex.split(admin.quoted(CUT_OVER, "doveadm"))
    with contextlib.closing(imaplib.IMAP4(*old.imap, timeout=timing.limit(60)).sock) as session:
        session.sendall(f"a LOGIN {ANN} {PASSWORD}\r\n".encode())
        assert b"a OK" in session.recv(4096)
        assert ANN.encode() in run_program("doveadm", "-c", old.here / "dovecot.conf", *kick)
    assert "All are cut over" in admin.follow(CUT_OVER, "migration cut-over")
    admin.network.publish([host, "mail CNAME post", *records])
    admin.type(admin.quoted(CUT_OVER, "everpost setting set acme"))
    admin.wait_trusted("mail.example.org")
    admin.send(SERVERS, "late")
    wait_for("the old server's queue", old.is_idle, 60)
    verify = admin.quoted(CUT_OVER, "migration verify").replace("DOMAIN", "example.org")
    assert re.search(f"{ANN} +here +3 +3 ", admin.type(f"everpost {verify}"))
    assert "is finished" in admin.follow(CUT_OVER, "migration finish", answers=[("Type yes to continue", "yes")])
    assert len(admin.mail()) == 3
    admin.type("everpost tenant add acme")
    admin.follow(CUT_OVER, "target set")


def test_no_code_block_is_left_out(admin):
    left = [it for page in admin.unread.values() for it in page if not it.startswith(NOT_RUN)]
    assert not left, left
