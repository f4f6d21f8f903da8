"""App passwords, second factors and sessions in every protocol."""

import contextlib
import re
import socket
import time
from base64 import b64encode

import timing
from testsite import PASSWORD, need, run_program

PAGE = "/account/app-passwords"
# The command that logs in, and the start of a positive reply.
PROTOCOLS = {
    "imap": ("a AUTHENTICATE {} {}", "a OK"),
    "pop3": ("AUTH {} {}", "+OK"),
    "submission": ("AUTH {} {}", "235"),
    "managesieve": ('AUTHENTICATE "{}" "{}"', "OK"),
}


class Session(contextlib.AbstractContextManager):
    """A connection to the last node that has sent an initial SASL response."""

    def __init__(self, site, service, mechanism, response):
        with socket.create_connection(site.address(site.count, service), timeout=timing.limit(30)) as connection:
            self.file = connection.makefile("rwb")
        line = self.read()
        if service == "submission":
            line = self.say("EHLO client.test")
        while line.startswith(('"', "250-")):
            line = self.read()
        command, success = PROTOCOLS[service]
        self.reply = self.say(command.format(mechanism, b64encode(response.encode()).decode()))
        self.is_accepted = self.reply.startswith(success)

    def read(self):
        return self.file.readline().decode().strip()

    def say(self, line):
        self.file.write(f"{line}\r\n".encode())
        self.file.flush()
        return self.read()

    def __exit__(self, *_):
        self.file.close()


@contextlib.contextmanager
def sessions(site, user, password, accepted=True):
    """A session in each protocol."""
    site.ask(1, "ban", "clear", "--all")
    with contextlib.ExitStack() as stack:
        opened = [stack.enter_context(Session(site, name, "PLAIN", f"\0{user}\0{password}")) for name in PROTOCOLS]
        assert all(session.is_accepted == accepted for session in opened), [session.reply for session in opened]
        yield opened


def check(site, user, password, accepted):
    with sessions(site, user, password, accepted):
        pass


def expect_end(opened, reason):
    last_words = [session.file.read().decode() for session in opened]
    assert reason in last_words[0], last_words


def self_service(site, user):
    web = site.web_client("https")
    web.log_in(user, PASSWORD, "/account").expect()
    return web


def turn_on_totp(web):
    """Returns the secret."""
    web.get("/account/security")
    secret = re.search(r"[A-Z2-7]{32}", web.follow("/account/security/totp").text)[0]
    web.submit("/account/security/totp", code=totp(secret), current=PASSWORD).expect()
    return secret


def totp(secret, ahead=0):
    """The code of so many seconds from now."""
    return run_program(need("oathtool"), "--totp", "-b", f"--now=@{int(time.time()) + ahead}", secret).decode().strip()
