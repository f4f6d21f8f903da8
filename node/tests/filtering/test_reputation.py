"""What a site remembers of clients with public addresses: their reputation, and that users work there.

It needs root, for a network namespace that has only loopback.
"""

import smtplib

import pytest
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD

from filtering.checks import change, delivered

# Addresses of the test's own loopback interface that do not count as private.
PUBLIC, OFFICE = "192.0.2.7", "192.0.2.8"
pytestmark = [
    pytest.mark.site(users=2, outside=True),
    pytest.mark.own_network(PUBLIC, OFFICE),
    pytest.mark.usefixtures("empty_dns"),
]


@pytest.fixture(scope="module", autouse=True)
def checks(site):
    change(site, "setting", "clear", "checks.exempt_networks")


def test_a_reputation_is_shown_and_reset_on_every_node(site):
    def shown(node, *arguments):
        return site.json("sender", "reputation", *arguments, node=node)

    for number in range(6):
        delivered("Junk", site, PUBLIC, "a@toner.test", node=1 + number % 2, header=b"Subject: ADV: toner\r\n")
    bad = {"sender": PUBLIC, "rating": "bad", "spam": 6, "ham": 0, "rate_limited": False}
    wait_for("the counts of both nodes", lambda: shown(3, PUBLIC) == bad, 30)
    assert shown(3, PUBLIC, "--reset") == bad
    wait_for("the reset", lambda: shown(1, PUBLIC)["spam"] == shown(2, PUBLIC)["spam"] == 0, 30)
    delivered("INBOX", site, PUBLIC, "a@toner.test")
    assert f"{PUBLIC} is neutral (spam: 0, other messages: 1)" in site.ask(1, "sender", "reputation", PUBLIC)
    for text, name in [("<Ann@Far.Test>", "far.test"), ("2001:db8::7", "2001:db8::/64"), ("2001:db8::/64",) * 2]:
        assert shown(1, text)["sender"] == name
    for text in "", "192.0.2.0/24", "192.0.2.999", "a b":
        code, _, error = site.ask(1, "sender", "reputation", text, check=False)
        assert code == 2 and "neither an IP address nor a domain" in error, (text, error)


def test_a_scanner_in_a_users_office_is_no_forgery(site):
    delivered("Junk", site, OFFICE, f"scanner@{DOMAIN}")
    with smtplib.SMTP(*site.address(1, "submission"), "desk.test", 60, (OFFICE, 0)) as client:
        client.starttls()
        client.login(site.user(2), PASSWORD)
        client.sendmail(site.user(2), site.user(1), f"From: {site.user(2)}\r\n\r\nHi")
    delivered("INBOX", site, OFFICE, f"scanner@{DOMAIN}")
