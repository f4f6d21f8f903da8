"""From `everpost setup` to mail with an outside Postfix, in a browser and without a shell. Then one thing after the
other breaks, and the console must name it.

Needs what the network tests need, a loop device, libfaketime, chromium, chromium-driver and axe-core.
"""

import email
import re
import time
from pathlib import Path

import pytest
import timing
from harness import mail, providers
from harness.internet import Internet
from harness.parameters import Parameters
from harness.servers import SMART_HOST, SMART_HOST_PASSWORD, Webhook
from harness.waiting import wait_for_network
from harness.webdriver import ENTER

from console.office import ACME, DOMAIN, HOSTNAME, PUBLIC, Office, start_authority

# With `real_time`, the test waits until mail counts as stuck. Otherwise it moves the server's clock.
PARAMS = Parameters(screenshots=Path, real_time=timing.IS_QUIET)
STUCK_MINUTES = 10
REVERSE, BACKUPS = "7.100.51.198.in-addr.arpa", "/var/backups/mail"
pytestmark = pytest.mark.story


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with Internet(tmp_path_factory.mktemp("internet"), PARAMS.binary) as internet:
        authority = start_authority(internet, "acme", "192.0.2.82", is_trusted=True)
        office = Office(internet, PARAMS.screenshots, can_skip_time=not PARAMS.real_time)
        office.authority = authority
        # What the office has before it starts: a web site, a name from its ISP, and a disk for backups.
        office.provider.seed("@ A 192.0.2.99")
        internet.dns.set(REVERSE, "PTR", f"{HOSTNAME}.")
        office.node.run("mkfs.ext4 -q /var/disk.img 200M")
        office.node.run("mkdir /var/backups")
        office.node.run("mount -o loop /var/disk.img /var/backups")
        office.node.run("chown everpost /var/backups")
        yield office


def answer(office, text):
    """Somebody at other.example answers the message with this text. Returns the subject."""
    postfix = office.internet.postfix
    question = email.message_from_string(wait_for_network(text, lambda: postfix.received(text), 120)[-1])
    reply = mail.compose(sender=mail.PARTNER, to=email.utils.parseaddr(question["From"])[1])
    reply.replace_header("Subject", f"Re: {question['Subject']}")
    reply["In-Reply-To"] = question["Message-ID"]
    postfix.send(reply)
    return reply["Subject"]


def fails(office, step, cause, picture):
    browser = office.browser
    browser.step_is(step, "Failed", cause, office.check)
    assert not re.search(r"\bready\b", browser.script("return document.body.innerText"))
    browser.examine(picture)
    result = office.node.run(f"everpost go-live {DOMAIN}", check=False)
    assert result.returncode == 1 and "FAILED" in result.stdout and not re.search(r"\bready\b", result.stdout)


def is_ready(office):
    def verdict():
        office.check()
        return office.browser.texts(".verdict h2") == [f"{DOMAIN} is ready"] or office.browser.steps()

    office.browser.wait("readiness", verdict, True, 240)


def overview(office):
    """The headline, and the states of receiving and sending."""
    office.browser.open(office.console)
    return office.browser.texts(".verdict h2, #overview > .columns > .card .badge")[:3]


def test_an_office_goes_live_in_twelve_pages(office):
    browser = office.browser
    office.log_in()
    assert browser.texts("#overview > .columns > .card .badge")[:2] == ["Not tested", "Not tested"]
    assert browser.texts(".verdict h2")[0] not in ("Mail works", "Mail works, but needs attention")
    assert "Mail with the Internet is not tested yet" in browser.texts(".verdict")[0]
    assert not re.search("FEW_COPIES|everpost |alerts.to", browser.script("return document.body.innerText"))
    browser.examine("overview-new")

    browser.click("main a.primary")
    browser.shows(".notice", "does not know its public address")
    browser.examine("dns-private")
    browser.submit("/go-live/address-lookup", url="https://ip.example.net/")
    browser.submit("/setup/provider", key=providers.TOKEN, server=providers.URL)
    browser.shows("main", "Records that will be added")
    browser.submit("/setup/provider")
    browser.shows(".notice", "being published")
    browser.examine("dns-published")

    browser.click("main a.primary")
    browser.shows("main", f"https://{HOSTNAME}/")
    browser.examine("accounts")
    browser.submit("/accounts/add", name="Ann Lee", address="ann")
    invitation = browser.texts(".copy code")[0]
    browser.click("main a.primary")
    browser.shows("main li", mail.USER)
    browser.click("main a.primary")

    browser.step_is("dns", "Passed")
    browser.examine("first-check")
    browser.submit("/go-live/message", outside=mail.PARTNER)
    browser.step_is("inbound", "Waiting", "not answered yet")
    browser.examine("waiting")
    answer(office, "Test message from")
    browser.step_is("inbound", "Passed", mail.PARTNER)
    browser.submit("/certificates/switch", directory=ACME)
    browser.submit("/alerts", **{"alerts.webhook": Webhook.URL})
    browser.click("#step-backup summary")
    browser.click("[name=place][value=folder]")
    browser.examine("backup-form")
    browser.submit("/backups/setup", folder=BACKUPS)
    browser.click("main a.primary")
    ready = [f"{DOMAIN} is ready"]
    browser.wait("readiness", lambda: browser.texts(".verdict h2") == ready or browser.steps(), True, 240)
    browser.examine("ready")
    assert office.internet.webhook.bodies and office.node.run(f"ls {BACKUPS}").stdout

    browser.open(invitation)
    browser.note_page()
    browser.type("[name=password]", mail.PASSWORD)
    browser.type("[name=repeat]", mail.PASSWORD + ENTER)
    browser.shows("#compose")
    browser.skip_welcome()
    browser.begin(mail.PARTNER + "\n", "Our new address", "Please write to this address from now on.")
    browser.send()
    browser.shows(".row-subject", answer(office, "Our new address"))
    assert office.internet.postfix.last_hop("Subject: Our new address") == (PUBLIC, "mx.other.example")
    print(len(browser.pages), "pages:", sorted(browser.pages))
    assert len(browser.pages) <= 12


def test_the_overview_and_the_command_agree(office):
    assert overview(office)[1:] == ["Works", "Works"]
    assert not office.browser.texts("main a.primary")
    office.browser.examine("overview-works")
    assert f"{DOMAIN} is ready. Users log in at https://{HOSTNAME}/" in office.node.everpost(f"go-live {DOMAIN}")
    result = office.node.json(f"go-live {DOMAIN}")
    assert result["ready"] and [step["state"] for step in result["steps"]] == ["ok"] * 7
    for arguments, code in [
        ("unknown.example", 67),
        (f"{DOMAIN} --to {mail.USER}", 2),
        (f"{DOMAIN} --to no-address", 2),
        (f"{DOMAIN} --to {mail.PARTNER} --from nobody@{DOMAIN}", 67),
        (f"{DOMAIN} --to {mail.PARTNER} --from {mail.PARTNER}", 67),
    ]:
        assert office.node.run(f"everpost go-live {arguments}", check=False).returncode == code, arguments


def test_a_wrong_mx_record_is_named(office):
    office.internet.dns.set(DOMAIN, "MX", "10 mx.other.example.")
    fails(office, "dns", f"{DOMAIN} (MX)", "broken-dns")
    assert overview(office)[:2] == ["Mail is impaired", "Does not work"]
    office.internet.dns.set(DOMAIN, "MX", f"10 {HOSTNAME}.")
    is_ready(office)


def test_missing_and_foreign_reverse_dns_is_named(office):
    office.internet.dns.set(REVERSE, "PTR")
    fails(office, "reverse_dns", f"{PUBLIC} has no name", "broken-reverse")
    assert overview(office) == ["Mail is impaired", "Works", "Does not work"]
    office.internet.dns.set(REVERSE, "PTR", "dsl-7.isp.example.")
    fails(office, "reverse_dns", "is dsl-7.isp.example, not", "foreign-reverse")
    office.internet.dns.set(REVERSE, "PTR", f"{HOSTNAME}.")
    is_ready(office)


def test_a_closed_port_25_is_named(office):
    router = office.line.router
    router.run("nft add table ip closed")
    router.run("nft add chain closed forward { type filter hook forward priority 1 ; }")
    router.run(f"nft add rule closed forward ip daddr {office.node.address} tcp dport 25 drop")
    fails(office, "inbound", "cannot reach your port 25", "broken-inbound")
    router.run("nft delete table ip closed")
    is_ready(office)


def test_a_failing_backup_is_named(office):
    office.node.run(f"chmod 0 {BACKUPS}")
    office.node.run("everpost job start backup", check=False)
    fails(office, "backup", "cannot be relied on", "broken-backup")
    office.node.run(f"chmod 700 {BACKUPS}")
    office.node.everpost("job start backup")
    is_ready(office)


def test_a_backup_beside_the_mail_or_in_memory_is_named(office):
    node, browser = office.node, office.browser
    node.run("install -d -o everpost /var/copy /run/copy")
    node.run("ln -s /var/copy /var/backups/link")
    for folder, cause in ("/var/backups/link", "on the disk that holds the mail"), ("/run/copy", "lost with a restart"):
        node.everpost(f"setting set backup.target {folder}")
        fails(office, "backup", cause, "backup-same-disk")
    browser.submit("/backups/setup", folder=BACKUPS)
    is_ready(office)


def test_an_alert_that_does_not_arrive_is_named(office):
    office.node.everpost("setting set alerts.webhook https://gone.example.net/hook")
    office.browser.step_is("alerts", "Not tested", reload=office.check)
    office.browser.submit("/go-live/alert")
    fails(office, "alerts", "did not reach its destination", "broken-alerts")
    office.browser.submit("/alerts", **{"alerts.webhook": Webhook.URL})
    is_ready(office)


def test_a_certificate_of_an_authority_for_tests_is_named(office):
    start_authority(office.internet, "staging", "192.0.2.83", is_trusted=False)
    office.node.everpost("setting set acme.directory https://staging.example.net/dir")
    fails(office, "certificate", f"do not trust the certificate for {HOSTNAME}", "untrusted-certificate")
    office.browser.shows("#step-certificate", "which is no trusted root")
    office.browser.submit("/certificates/switch", directory=ACME)
    is_ready(office)


def test_a_certificate_that_cannot_be_ordered_is_named(office):
    office.authority.power_off()
    office.node.everpost(f"setting set hostname post.{DOMAIN}")
    fails(office, "certificate", f"post.{DOMAIN} could not be ordered", "broken-certificate")
    office.node.everpost(f"setting set hostname {HOSTNAME}")
    is_ready(office)


def test_a_blocked_port_25_is_named_and_all_retried_mail_shows_it(office):
    office.line.block("tcp dport 25")
    office.blocked = time.monotonic()
    office.subjects = [office.node.submit() for _ in range(4)]
    browser = office.browser
    browser.wait("the delay", lambda: overview(office), ["Some mail is delayed", "Works", "Disturbed"])
    browser.examine("overview-delayed")
    fails(office, "outbound", "blocks port 25", "broken-outbound")

    browser.open(f"{office.console}/queue")
    browser.click("[data-select-all]")
    browser.click(".bulk form:has([value=retry]) > button")
    due = "return [...document.querySelectorAll('tbody td:last-child time')].map(it => it.dataset.millis > Date.now())"
    browser.shows(".notice", "Done")
    browser.wait("four attempts in the future", lambda: browser.script(due), [True] * 4)
    browser.shows(".notice", "reached no server for other.example")
    browser.examine("queue")


def test_stuck_mail_raises_an_alert_within_15_minutes(office):
    if PARAMS.real_time:
        left = 15 * 60 - (time.monotonic() - office.blocked)
    else:
        office.skip_minutes(STUCK_MINUTES)
        left = (15 - STUCK_MINUTES) * 60
    wait_for_network("the alert", lambda: office.internet.webhook.received("MAIL_STUCK"), left, pause=2)
    assert overview(office) == ["Mail is impaired", "Works", "Does not work"]
    office.browser.examine("overview-stuck")


def test_a_relay_cures_it_on_the_spot(office):
    browser, relay = office.browser, {"host": "smtp.provider.example:465", "user": "office"}
    office.check()
    browser.submit("/relay", password="wrong", **relay)
    browser.step_is("outbound", "Failed", "relay does not take")
    browser.resize(360, 900)
    browser.click("#step-outbound summary")
    browser.examine("relay-phone")
    browser.resize(1280, 900)
    browser.submit("/relay", password=SMART_HOST_PASSWORD, **relay)
    office.node.everpost("queue retry --all")
    for subject in office.subjects:
        assert office.internet.postfix.last_hop(subject)[1] == "smtp.provider.example"
    browser.step_is("outbound", "Not tested")
    browser.submit("/go-live/message")
    answer(office, "Test message from")
    browser.step_is("inbound", "Passed")
    assert browser.steps()["outbound"][0] == "Passed" and "a relay sends" in browser.steps()["reverse_dns"][1]


def test_an_spf_record_without_the_relay_is_named(office):
    browser, dns, term = office.browser, office.internet.dns, "include:_spf.senders.example.net"
    dns.set("_spf.senders.example.net", "TXT", f'"v=spf1 ip4:{SMART_HOST} -all"')
    fails(office, "dns", "does not allow the relay smtp.provider.example", "spf-unknown")
    assert overview(office) == ["Mail is impaired", "Works", "Does not work"]
    office.check()
    browser.submit("/go-live/spf", terms="my provider")
    browser.shows("form", "Enter something like")
    browser.submit("/go-live/spf", terms=f"v=spf1 {term} ~all")
    is_ready(office)
    assert any(term in value for value in office.provider.values("@", "TXT")), "the cluster publishes it"

    dns.set(DOMAIN, "TXT", '"v=spf1 mx ip4:192.0.2.99 -all"')
    fails(office, "dns", "leaves out the relay smtp.provider.example", "spf-omitted")
    assert browser.texts("#step-dns .copy code") == [f"v=spf1 mx ip4:192.0.2.99 {term} -all"]
    assert office.node.run(f"everpost domain check {DOMAIN}", check=False).returncode == 1
    dns.set(DOMAIN, "TXT", f'"v=spf1 mx ip4:192.0.2.99 {term} -all"')
    is_ready(office)
