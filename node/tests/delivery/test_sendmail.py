"""The binary as `sendmail`, run by an ordinary user: with cron's arguments, by PHP and by bsd-mailx."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from harness.waiting import wait_for
from testsite import DOMAIN, Site, Skipped, fetch_all, need


class LocalSite(Site):
    def __init__(self, binary, **options):
        self.public = Path(tempfile.mkdtemp(prefix="everpost-sendmail-"))
        self.public.chmod(0o755)
        self.link = self.public / "sendmail"
        super().__init__(binary, **options)

    def environment(self):
        return {"EVERPOST_LISTEN__SENDMAIL": str(self.public / "socket")}

    def close(self, keep):
        super().close(keep)
        shutil.rmtree(self.public)

    def as_nobody(self, *command, text="", socket="socket"):
        if os.geteuid() != 0:
            raise Skipped("changing the user needs root")
        if not self.link.exists():
            # The build directory may be closed to that user.
            self.link.symlink_to(shutil.copy(self.binary, self.public / "everpost"))
        variables = {
            "SENDMAIL_SOCKET": str(self.public / socket),
            "MAILRC": str(self.public / "mailrc"),
            "LANG": "C.UTF-8",
        }
        return subprocess.run(
            command, input=text, text=True, capture_output=True, user="nobody", env=variables, timeout=90
        )

    def arrived(self, user, subject):
        def found():
            with self.imap(1, user, select="INBOX") as client:
                return [text.decode() for _, text in fetch_all(client) if f"Subject: {subject}".encode() in text]

        return wait_for(subject, found, 30)[0]


pytestmark = pytest.mark.site(kind=LocalSite, nodes=1, users=2)


def test_cron_reaches_the_postmaster_as_root(site):
    site.everpost("setting", "set", "postmaster", site.user(1))
    text = "From: root (Cron Daemon)\nTo: root\nSubject: Cron <root@host> job\n\n10%\r100%\n.\n" + "x" * 3000
    done = site.as_nobody(site.link, "-FCronDaemon", "-i", "-B8BITMIME", "-oem", "root", text=text)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", ""), done
    stored = site.arrived(1, "Cron")
    assert f"Return-Path: <nobody@{DOMAIN}>" in stored and f"<root@{DOMAIN}>" in stored and "Message-ID" in stored, (
        stored
    )
    assert stored.endswith("100%\r\n.\r\n" + "x" * 3000 + "\r\n"), stored


def test_php_sends_to_the_header_and_hides_bcc(site):
    script = f"exit(mail('{site.user(1)}', 'php', 'Grüße', 'Bcc: {site.user(2)}', '-fshop@{DOMAIN}') ? 0 : 1);"
    done = site.as_nobody(need("php"), "-d", f'sendmail_path="{site.link} -t -i"', "-r", script)
    assert done.returncode == 0, done
    for stored in site.arrived(1, "php"), site.arrived(2, "php"):
        assert f"From: <shop@{DOMAIN}>" in stored and "Bcc" not in stored and "charset=utf-8" in stored, stored


def test_mailx_sends_to_a_bare_name(site):
    (site.public / "mailrc").write_text(f"set sendmail={site.link}\n")
    done = site.as_nobody(need("bsd-mailx"), "-s", "mailx", "user2", text="hello\n")
    assert done.returncode == 0, done
    assert f"To: <user2@{DOMAIN}>" in site.arrived(2, "mailx")


def test_smtp_is_spoken_on_standard_input(site):
    lines = [
        "EHLO a",
        f"MAIL FROM:<a@{DOMAIN}>",
        f"RCPT TO:<{site.user(1)}>",
        "DATA",
        "Subject: spoken",
        "",
        ".",
        "QUIT",
    ]
    script = 'sleep 1; for line; do printf "%s\\r\\n" "$line"; sleep 0.3; done'
    done = site.as_nobody("/bin/sh", "-c", f"({script}) | {site.link} -bs", "sh", *lines)
    assert done.returncode == 0 and done.stdout.startswith("220") and "\n221" in done.stdout, done
    site.arrived(1, "spoken")


def test_failures_have_the_exit_codes_of_sendmail(site):
    for arguments, code in ((), 64), (("-Z", "a"), 64), (("-t",), 65), (("a@b..c",), 65), (("gone", "user2"), 67):
        done = site.as_nobody(site.public / "everpost", "sendmail", *arguments, text="Subject: partly\n")
        assert done.returncode == code and done.stderr.startswith("sendmail: "), done
    site.arrived(2, "partly")
    done = site.as_nobody(site.link, "root", socket="absent")
    assert done.returncode == 75 and "listen.sendmail" in done.stderr, done
    with contextlib.closing(site.smtp(1, "submission")) as client:
        assert client.mail(site.user(1))[0] == 530, "the loopback address is not trusted"
