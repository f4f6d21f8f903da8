"""The binary as `sendmail`, run by an ordinary user: with cron's arguments, by PHP and by bsd-mailx."""

import contextlib
import os
import shutil
import subprocess

import pytest
from harness.waiting import wait_for
from testsite import DOMAIN, Skipped, need


def nobody(site, socket="socket"):
    """The options of `subprocess` for a program of an ordinary user."""
    if os.geteuid() != 0:
        raise Skipped("changing the user needs root")
    variables = {"SENDMAIL_SOCKET": site.outside / socket, "MAILRC": site.outside / "mailrc", "LANG": "C.UTF-8"}
    return {"user": "nobody", "env": variables}


def as_nobody(site, *command, text="", socket="socket"):
    return subprocess.run(command, input=text, text=True, capture_output=True, timeout=90, **nobody(site, socket))


def arrived(site, user, subject):
    def found():
        return [text.decode() for text in site.messages(1, user) if f"Subject: {subject}".encode() in text]

    return wait_for(subject, found, 30)[0]


pytestmark = pytest.mark.site(
    nodes=1, users=2, variables={"EVERPOST_LISTEN__SENDMAIL": lambda site: site.outside / "socket"}
)


@pytest.fixture(scope="module")
def link(site):
    # The build directory may be closed to an ordinary user.
    (site.outside / "sendmail").symlink_to(shutil.copy(site.binary, site.outside / "everpost"))
    return site.outside / "sendmail"


def test_cron_reaches_the_postmaster_as_root(site, link):
    site.everpost("setting", "set", "postmaster", site.user(1))
    text = "From: root (Cron Daemon)\nTo: root\nSubject: Cron <root@host> job\n\n10%\r100%\n.\n" + "x" * 3000
    done = as_nobody(site, link, "-FCronDaemon", "-i", "-B8BITMIME", "-oem", "root", text=text)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", ""), done
    stored = arrived(site, 1, "Cron")
    assert f"Return-Path: <nobody@{DOMAIN}>" in stored and f"<root@{DOMAIN}>" in stored and "Message-ID" in stored, (
        stored
    )
    assert stored.endswith("100%\r\n.\r\n" + "x" * 3000 + "\r\n"), stored


def test_php_sends_to_the_header_and_hides_bcc(site, link):
    script = f"exit(mail('{site.user(1)}', 'php', 'Grüße', 'Bcc: {site.user(2)}', '-fshop@{DOMAIN}') ? 0 : 1);"
    done = as_nobody(site, need("php"), "-d", f'sendmail_path="{link} -t -i"', "-r", script)
    assert done.returncode == 0, done
    for stored in arrived(site, 1, "php"), arrived(site, 2, "php"):
        assert f"From: <shop@{DOMAIN}>" in stored and "Bcc" not in stored and "charset=utf-8" in stored, stored


def test_mailx_sends_to_a_bare_name(site, link):
    (site.outside / "mailrc").write_text(f"set sendmail={link}\n")
    done = as_nobody(site, need("bsd-mailx"), "-s", "mailx", "user2", text="hello\n")
    assert done.returncode == 0, done
    assert f"To: <user2@{DOMAIN}>" in arrived(site, 2, "mailx")


def test_smtp_is_spoken_on_standard_input(site, link):
    commands = "EHLO a", f"MAIL FROM:<a@{DOMAIN}>", f"RCPT TO:<{site.user(1)}>", "DATA"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen([link, "-bs"], **nobody(site), **pipes) as child:

        def reply():
            return int(next(line for line in child.stdout if line[3:4] != b"-")[:3])

        codes = [reply()]
        for text in *commands, "Subject: spoken\r\n\r\n.", "QUIT":
            child.stdin.write(f"{text}\r\n".encode())
            codes.append(reply())
    assert (child.returncode, codes) == (0, [220, 250, 250, 250, 354, 250, 221])
    arrived(site, 1, "spoken")


def test_failures_have_the_exit_codes_of_sendmail(site, link):
    for arguments, code in ((), 64), (("-Z", "a"), 64), (("-t",), 65), (("a@b..c",), 65), (("gone", "user2"), 67):
        done = as_nobody(site, site.outside / "everpost", "sendmail", *arguments, text="Subject: partly\n")
        assert done.returncode == code and done.stderr.startswith("sendmail: "), done
    arrived(site, 2, "partly")
    done = as_nobody(site, link, "root", socket="absent")
    assert done.returncode == 75 and "listen.sendmail" in done.stderr, done
    with contextlib.closing(site.smtp(1, "submission")) as client:
        assert client.mail(site.user(1))[0] == 530, "the loopback address is not trusted"
