"""Allow and block lists, DNS and URI lists against BIND, and greylisting across nodes."""

import contextlib
import json
import time

import pytest
import timing
from harness.signers import txt
from harness.waiting import wait_for
from outside import NameServer
from testsite import DOMAIN

from filtering.checks import change, delivered, send

# The greylisting delay in seconds, and so the time in which the other nodes must learn of an attempt.
DELAY = 1
LISTS = "bl.test=127.0.0.[2..9]*10, bl.test=127.0.0.[10..11]*6"
ZONE = [
    "2.0.0.127.bl A 127.0.0.2",
    "1.20.0.127.bl A 127.0.0.4",
    "2.20.0.127.bl A 127.0.0.10",
    "*.refusing A 127.255.255.254",
    "pills.test.uri A 127.0.1.2",
    txt("friend.test", "v=spf1 ip4:127.0.20.1 -all"),
    txt("large.test", "v=spf1 ip4:127.0.33.1 -all"),
]


def refused(expected, *arguments, **options):
    reply, _ = send(*arguments, **options)
    assert reply.startswith(expected), reply


@contextlib.contextmanager
def setting(site, name, value):
    change(site, "setting", "set", name, value)
    try:
        yield
    finally:
        change(site, "setting", "clear", name)


pytestmark = pytest.mark.site(users=4, outside=True)


@pytest.fixture(scope="module", autouse=True)
def checks(site, stack):
    stack.enter_context(NameServer(site, ZONE))
    site.everpost("setting", "clear", "checks.exempt_networks")
    change(site, "setting", "set", "filter.greylist_delay", DELAY)


def test_domain_check_recommends_what_is_not_set(site):
    def recommended():
        return json.loads(site.everpost("--json", "domain", "check", DOMAIN, check=False)[1])["recommendations"]

    assert len(recommended()) == 2
    with setting(site, "filter.greylist", "off"):
        assert ["filter.dns_lists" in advice for advice in recommended()] == [True]


def test_bad_input_is_refused(site):
    for code, *arguments in (
        (2, "sender", "block", "0.0.0.0/0"),
        (2, "sender", "block", "good.test", "not a sender"),
        (2, "sender", "set", "--greylist", "off"),
        (2, "setting", "set", "filter.dns_lists", "bl.test=127.0.0"),
        (67, "sender", "remove", "good.test"),
        (67, "sender", "allow", "a.test", "--account", f"nobody@{DOMAIN}"),
        (67, "sender", "list", "--domain", "foreign.test"),
    ):
        result = site.everpost(*arguments, check=False)
        assert result[0] == code, (arguments, result)
    assert json.loads(site.everpost("--json", "sender", "list"))["entries"] == []


def test_a_users_entry_overrules_the_clusters(site):
    change(site, "sender", "block", "*@Pest.test", "127.0.10.0/24")
    change(site, "sender", "allow", "ann@pest.test", "--account", site.user(2))
    assert "127.0.10.0/24  block" in site.everpost("sender", "list")
    refused("550 5.7.1", site, "127.0.11.1", "ann@pest.test", node=2)
    refused("550 5.7.1", site, "127.0.10.7", "ann@other.test", node=3)
    delivered("INBOX", site, "127.0.10.7", "ann@pest.test", user=2)
    refused("550 5.7.1", site, "127.0.11.1", "bob@pest.test", user=2)
    change(site, "sender", "remove", "pest.test", "127.0.10.0/24")
    delivered("INBOX", site, "127.0.10.7", "bob@pest.test")


def test_members_and_forwarding_accounts_have_a_say(site):
    team, sales, outside = f"team@{DOMAIN}", f"sales@{DOMAIN}", "ann@broken.test"
    change(site, "list", "add", team, "--post", "anyone", "--owner", site.user(1), site.user(1), site.user(2))
    change(site, "alias", "set", sales, site.user(1), outside)
    change(site, "account", "forward", site.user(4), "--to", outside)
    change(site, "sender", "block", "partner.test")
    refused("550 5.7.1", site, "127.0.12.1", "x@partner.test", to=team)
    refused("550 5.7.1", site, "127.0.12.1", "x@partner.test", user=4)
    for user in (2, 4):
        change(site, "sender", "allow", "x@partner.test", "--account", site.user(user))
    delivered("INBOX", site, "127.0.12.1", "x@partner.test", user=2, to=team)
    assert send(site, "127.0.12.1", "x@partner.test", user=4)[0].startswith("250")
    change(site, "sender", "block", "rival.test", "--account", site.user(1))
    refused("550 5.7.1", site, "127.0.12.1", "x@rival.test")
    assert send(site, "127.0.12.1", "x@rival.test", to=sales)[0].startswith("250")
    wait_for("both forwarded messages in the queue", lambda: len(site.queue(outside)) == 2, 30, 0.5)


def test_a_block_that_does_not_refuse_skips_no_other_check(site):
    change(site, "sender", "block", "dull.test", "--account", site.user(3))
    change(site, "filter", "set", "on-blocked", "junk", "--account", site.user(3))
    with setting(site, "filter.dns_lists", LISTS):
        delivered("Junk", site, "127.0.20.3", "ann@dull.test", user=3)
        refused("554 5.7.1", site, "127.0.20.1", "ann@dull.test", user=3)


def test_dns_lists_refuse_or_add_to_the_score(site):
    with setting(site, "filter.dns_lists", LISTS):
        refused("554 5.7.1 Your address 127.0.20.1 is listed by bl.test", site, "127.0.20.1", "ann@other.test")
        assert b"DNSBL_BL_TEST" in delivered("Junk", site, "127.0.20.2", "ann@other.test")
        delivered("INBOX", site, "127.0.20.3", "ann@other.test")
        assert site.checks(1, "DNS_LIST_FAILING") == []


def test_an_allow_entry_overrules_dns_lists_unless_the_sender_is_forged(site):
    change(site, "sender", "allow", "friend.test", "--account", site.user(2))
    with setting(site, "filter.dns_lists", "bl.test*10"):
        delivered("INBOX", site, "127.0.20.1", "ann@friend.test", user=2)
        refused("554 5.7.1", site, "127.0.20.2", "ann@friend.test", user=2)


def test_a_forgery_of_our_domain_goes_to_junk(site):
    assert b"FROM_OWN_DOMAIN_FORGED" in delivered("Junk", site, "127.0.22.1", site.user(2))


def test_replies_and_correspondents_are_favoured(site):
    spammy = b"Subject: ADV: toner\r\n"
    assert b"SENDER_DOMAIN_MISSING" in delivered("Junk", site, "127.0.23.1", "ann@penpal.test", header=spammy)
    with site.submission(1, site.user(1)) as client:
        client.sendmail(site.user(1), "ann@penpal.test", f"From: {site.user(1)}\r\nMessage-ID: <q@a.test>\r\n\r\nHi")
    delivered("INBOX", site, "127.0.23.1", "ann@penpal.test", header=spammy)
    delivered("INBOX", site, "127.0.23.1", "bob@penpal.test", header=spammy + b"In-Reply-To: <q@a.test>\r\n")
    delivered("Junk", site, "127.0.23.1", "ann@penpal.test", user=2, header=spammy)


def test_a_listed_link_goes_to_junk(site):
    with setting(site, "filter.uri_lists", "uri.test*6"):
        assert b"URIBL_URI_TEST" in delivered(
            "Junk", site, "127.0.21.1", "a@other.test", link="http://www.pills.test/a"
        )
        delivered("INBOX", site, "127.0.21.1", "a@other.test", link="http://www.books.test/a")


def test_failing_lists_refuse_nothing_and_are_reported(site):
    with setting(site, "filter.dns_lists", "refusing.test*10, bl.silent.test*10"):
        delivered("INBOX", site, "127.0.22.1", "ann@other.test")
        wait_for("both health checks", lambda: len(site.checks(1, "DNS_LIST_FAILING")) == 2, 30, 0.5)
        assert "public resolvers" in " ".join(site.checks(1, "DNS_LIST_FAILING"))
        code, table, _ = site.ask(1, "sender", "test-lists", check=False)
        assert code == 1 and "public resolvers" in table and "does not answer" in table, table
    wait_for("the end of the health checks", lambda: not site.checks(1, "DNS_LIST_FAILING"), 30, 0.5)


def test_a_greylisted_sender_that_retries_at_another_node_is_accepted(site):
    with setting(site, "filter.greylist", "on"):
        refused("451 4.7.1 Greylisted", site, "127.0.30.1", "ann@new.test", node=1)
        time.sleep(timing.limit(DELAY))
        delivered("INBOX", site, "127.0.30.2", "ann@new.test", node=2)
        time.sleep(timing.limit(DELAY))
        delivered("INBOX", site, "127.0.30.3", "bob@new.test", user=3, node=3)
        refused("451 4.7.1 Greylisted", site, "127.0.31.1", "ann@new.test", node=3)


def test_a_restarted_node_knows_who_was_greylisted(site):
    with setting(site, "filter.greylist", "on"):
        refused("451 4.7.1 Greylisted", site, "127.0.32.1", "ann@new.test", node=3)
        time.sleep(timing.limit(DELAY))
        site.kill(3)
        site.restart(3)
        site.wait_equal()
        time.sleep(timing.limit(2))
        delivered("INBOX", site, "127.0.32.1", "ann@new.test", node=3)


def test_large_senders_and_exempt_accounts_are_not_greylisted(site):
    change(site, "sender", "set", "--account", site.user(3), "--greylist", "off")
    with setting(site, "filter.greylist", "on"), setting(site, "filter.large_senders", "large.test"):
        delivered("INBOX", site, "127.0.33.1", "ann@large.test")
        refused("451 4.7.1 Greylisted", site, "127.0.34.1", "ann@large.test")
        delivered("INBOX", site, "127.0.35.1", "ann@new.test", user=3)


def test_large_senders_are_loaded_from_files(site):
    names, networks = site.dir / "whitelist_clients", site.dir / "networks.txt"
    names.write_text("# pools\nslow.test\nlarge.test\n/^MX\\d+\\.pool\\.test$/\n")
    networks.write_text("127.0.37\r\n", encoding="utf-16")
    change(site, "sender", "large", "load", names, networks)
    networks.write_text("127.0.38\n127.0.39.0/24 REJECT\n")
    code, _, error = site.ask(1, "sender", "large", "load", networks, check=False)
    assert code == 2 and "networks.txt, line 2" in error, error
    assert site.ask(3, "sender", "large", "list").split()[1:] == ["127.0.37.0/24", "large.test", "slow.test"]
    with setting(site, "filter.greylist", "on"):
        delivered("INBOX", site, "127.0.37.9", "ann@customer.test", node=2)
        delivered("INBOX", site, "127.0.33.1", "ann@large.test")
        refused("451 4.7.1 Greylisted", site, "127.0.38.1", "ann@large.test", node=2)
        change(site, "sender", "large", "clear")
        refused("451 4.7.1 Greylisted", site, "127.0.37.9", "ann@customer.test", node=2)
