"""An office behind one address: many users with five connections each, and a phone with an old password.

Loopback has no limits, so the program runs in a network namespace of its own.
"""

import asyncio
import base64
import collections
import resource
import socket
import threading

import pytest
import timing
from harness.jmapclient import basic
from harness.parameters import Parameters
from testsite import PASSWORD

OFFICE = "192.0.2.1"
PARAMS = Parameters(users=500)


def exchange(service, user, password):
    """What a client sends, each with the starts of the lines that end the reply."""
    plain = base64.b64encode(f"\0{user}\0{password}".encode()).decode()
    request = f"GET /jmap/session HTTP/1.1\r\nHost: localhost\r\nAuthorization: {basic(user, password)}\r\n"
    return {
        "imaps": [("", "* "), (f"a AUTHENTICATE PLAIN {plain}", ("a ", "* BYE"))],
        "pop3s": [("", "+"), (f"AUTH PLAIN {plain}", ("+", "-"))],
        "submissions": [("", "220 "), ("EHLO desk.test", "250 "), (f"AUTH PLAIN {plain}", ("2", "4", "5"))],
        "https": [(request, "HTTP/")],
    }[service]


def log_in_at_once(site, service, logins):
    """Counts the first two words of the replies. All connections stay open until the last one has its reply."""
    context, writers = site.tls_context(), []

    async def log_in(number, password):
        try:
            reader, writer = await asyncio.open_connection(
                *site.address(1, service), ssl=context, local_addr=(OFFICE, 0), ssl_handshake_timeout=300
            )
            writers.append(writer)
            for command, ends in exchange(service, site.user(number), password):
                writer.write(f"{command}\r\n".encode() if command else b"")
                while not (line := (await reader.readuntil()).decode()).startswith(ends):
                    pass
        except (OSError, EOFError):
            return "closed"
        return " ".join(line.split()[: 1 if service == "pop3s" else 2])

    async def run():
        replies = await asyncio.gather(*(log_in(*login) for login in logins))
        for writer in writers:
            writer.transport.abort()
        return collections.Counter(replies)

    return asyncio.run(asyncio.wait_for(run(), timing.limit(300)))


def bans(site):
    return [ban["network"] for ban in site.json("ban", "list")["bans"]]


SUCCESSES = {"imaps": "a OK", "submissions": "235 2.7.0", "pop3s": "+OK", "https": "HTTP/1.1 200"}
pytestmark = [pytest.mark.site(nodes=1, users=PARAMS.users), pytest.mark.own_network(OFFICE)]


@pytest.fixture(scope="module", autouse=True)
def descriptors(surroundings):
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)


@pytest.fixture(scope="module")
def users():
    return PARAMS.users


def test_an_old_password_bans_nobody(site):
    assert log_in_at_once(site, "https", [(1, "the old password")] * 200) == {"HTTP/1.1 401": 200}
    assert not bans(site)


def test_the_queue_outlasts_slow_logins(site):
    slow = [socket.create_connection(site.address(1, "imaps"), timing.limit(60), (OFFICE, 0)) for _ in range(100)]
    threading.Timer(12, lambda: [connection.close() for connection in slow]).start()
    assert log_in_at_once(site, "imaps", [(1, PASSWORD)] * 5) == {"a OK": 5}


@pytest.mark.parametrize(("service", "success"), SUCCESSES.items(), ids=SUCCESSES)
def test_all_connect_at_once(site, users, service, success):
    replies = log_in_at_once(site, service, [(1 + number // 5, PASSWORD) for number in range(5 * users)])
    assert replies == {success: 5 * users}, replies


def test_a_new_mandatory_factor_bans_nobody(site, users):
    site.ask(1, "login-policy", "set", "--second-factor", "required")
    try:
        replies = log_in_at_once(site, "https", [(1 + number, PASSWORD) for number in range(min(users, 120))])
        assert set(replies) == {"HTTP/1.1 401"} and not bans(site), (replies, bans(site))
    finally:
        site.ask(1, "login-policy", "set", "--second-factor", "optional")
        site.ask(1, "ban", "clear", "--all")


def test_guessing_is_banned(site):
    log_in_at_once(site, "https", [(1, f"guess {number}") for number in range(105)])
    assert bans(site) == ["192.0.2.0/24"]
    assert log_in_at_once(site, "imaps", [(2, PASSWORD)] * 5) == {"a OK": 5}
