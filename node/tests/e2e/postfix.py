"""Mail between a site and Debian's Postfix, in both directions, by the MX records of a real DNS server.

Postfix has an address for each way to treat a message: with TLS and without, with greylisting, with fewer extensions, and refusing at each
stage of a transaction. What comes back to a sender is read as RFC 3464 wants it.
"""

import contextlib
import quopri
import re
import shutil
import subprocess
import time

from dsn import is_report, report_about, reports
from outside import Greylist, NameServer, OutsideSite, Postfix
from testsite import Run, check_stored, fetch_all, message, need, wait_for

USERS = 26
PEOPLE = ["anna", "bert", "carl", "jürgen", "gone"]
# The ways to refuse, by domain: the address, what is told to smtpd, and the reply.
REFUSING = {
    # RFC 7504: a host that never takes mail. Other refusals in a greeting are of the client's address, and pass.
    "greeting.test": ("127.0.2.11", {"smtpd_client_restrictions": "check_client_access static:{521 5.7.1 Access denied}"}),
    "mail.test": ("127.0.2.12", {"smtpd_sender_restrictions": "reject"}),
    "rcpt.test": ("127.0.2.13", {"smtpd_recipient_restrictions": "reject"}),
    "data.test": ("127.0.2.14", {"smtpd_data_restrictions": "reject"}),
    "dot.test": ("127.0.2.15", {"smtpd_end_of_data_restrictions": "reject"}),
}
SMART_PASSWORD = "s3cret%@:"
PLAIN, GREY, OLD, SUBMISSION, BLOCKING, SMART = (f"127.0.2.{number}" for number in range(2, 8))
RECORDS = [
    "postfix MX 10 mx.postfix",
    "mx.postfix A 127.0.2.1",
    f"plain MX 10 mx.plain\nmx.plain A {PLAIN}",
    f"grey MX 10 mx.grey\nmx.grey A {GREY}",
    f"old MX 10 mx.old\nmx.old A {OLD}",
    f"blocking MX 10 mx.blocking\nmx.blocking A {BLOCKING}",
    # Nobody finds its mail server but by a route.
    f"smart A {SMART}\nhosted TXT none",
    # A host that refuses connections is the best one.
    "several MX 10 nobody.several\nseveral MX 20 mx.postfix\nnobody.several A 127.0.2.99",
    "address A 127.0.2.1",
    "null MX 0 .",
    # More than fits into a datagram of 512 octets, and only the last one is there.
    *(f"crowd MX 10 a-host-with-a-long-name-that-nobody-has-{number}.crowd" for number in range(12)),
    "crowd MX 20 mx.postfix",
    *(f"{domain.split('.')[0]} MX 10 mx.{domain}.\nmx.{domain}. A {address}" for domain, (address, _) in REFUSING.items()),
]
HELD = ["hosted.test", "plain.test", "grey.test", "old.test", "several.test", "address.test", "crowd.test", *REFUSING]


def letter(site, user, to, ident, size=2500):
    """A message of one of our users, as it is to arrive."""
    text = message(ident, size).replace(b"sender@outside.test", site.user(user).encode(), 1)
    return text.replace(b"somebody@example.test", to.encode(), 1)


def send(site, user, to, ident, **options):
    """Submits a message, and gives it back."""
    text = letter(site, user, to, ident)
    site.submit(user, [to], text, **options)
    return text


def arrived(postfix, user, ident, timeout=20):
    """The copies of a message that Postfix's user has: one, if all is well."""
    mark = f"X-E2E-Id: {ident}\r\n".encode()
    copies = lambda: [text for text in postfix.mail(user) if mark in text and not is_report(text)]
    wait_for(f"{ident} at {user}", copies, timeout)
    (text,) = copies()
    return text


def check_arrived(postfix, user, ident, sent):
    text = arrived(postfix, user, ident)
    check_stored(text, sent, also=(b"x-original-to", b"dkim-signature"))
    return text[: len(text) - len(sent)]


def ours_to_postfix(site, postfix):
    sent = send(site, 1, "anna@postfix.test", "to-postfix")
    trace = check_arrived(postfix, "anna", "to-postfix", sent)
    assert trace.startswith(f"Return-Path: <{site.user(1)}>\r\n".encode()), trace
    assert b"using TLSv1" in trace, trace
    sent = send(site, 1, "anna@plain.test", "to-plain", node=2)
    trace = check_arrived(postfix, "anna", "to-plain", sent)
    assert b"using TLSv1" not in trace.split(b"by mx.postfix.test")[0], trace


def postfix_to_ours(site, postfix):
    for to, tls in ((site.user(2), True), (site.user(3), False)):
        ident = f"from-postfix-{tls}"
        sent = message(ident, 30_000)
        postfix.submit("anna@postfix.test", [to], sent)
        user = 2 if tls else 3
        text = wait_for(f"{ident} in INBOX", lambda: [text for text in inbox(site, user) if ident.encode() in text], 20, 0.2)[0]
        check_stored(text, sent)
        assert text.startswith(b"Return-Path: <anna@postfix.test>\r\n"), text[:300]
        assert (b"with ESMTPS" in text.split(b"by mx.postfix.test")[0]) == tls, text[:600]


def inbox(site, user, node=3):
    with site.imap(node, user, select="INBOX") as client:
        texts = [text for _, text in fetch_all(client)]
        client.logout()
    return texts


def greylisted_then_delivered(site, postfix):
    sent = send(site, 4, "anna@grey.test", "grey")
    wait_for("the first attempt", lambda: "Greylisted" in str(site.queue("anna@grey.test")), 20, 0.2)
    time.sleep(1.2)
    site.retry_queue()
    check_arrived(postfix, "anna", "grey", sent)
    wait_for("an empty queue", lambda: not site.queue("anna@grey.test"), 10, 0.2)
    assert not reports(site, 4)


def refused_at_each_stage(site, postfix):
    for user, domain in enumerate(REFUSING, 5):
        send(site, user, f"anna@{domain}", f"refused-{domain}")
    for user, domain in enumerate(REFUSING, 5):
        to = f"anna@{domain}"
        report, recipient = report_about(site, user, to)
        assert recipient["Action"] == "failed" and recipient["Status"] == "5.7.1", recipient.items()
        kind, _, reply = recipient["Diagnostic-Code"].partition(";")
        assert kind == "smtp" and reply.strip()[:3] in ("521", "554") and "ccess denied" in reply, recipient.items()
        assert f"mx.{domain}" in recipient["Remote-MTA"], recipient.items()
        assert f"X-E2E-Id: refused-{domain}".encode() in report.returned, report.returned
        assert to in report.human and "ccess denied" in report.human, report.human


def one_of_several_fails(site, postfix):
    to = ["anna@postfix.test", "nobody@postfix.test", "bert@postfix.test"]
    sent = letter(site, 10, to[0], "several")
    site.submit(10, to, sent)
    for user in ("anna", "bert"):
        check_arrived(postfix, user, "several", sent)
    report, recipient = report_about(site, 10, "nobody@postfix.test")
    assert list(report.recipients) == ["nobody@postfix.test"], report.recipients
    assert recipient["Status"] == "5.1.1" and "User unknown" in recipient["Diagnostic-Code"], recipient.items()


def reports_of_postfix(site, postfix):
    # Taken, and found out later that it cannot be delivered.
    send(site, 11, "gone@postfix.test", "gone")
    report, recipient = report_about(site, 11, "gone@postfix.test")
    assert recipient["Action"] == "failed" and "mx.postfix.test" in report.message["Reporting-MTA"], report.text
    # It offers DSN, so that what the sender asked for is its to tell.
    ident = "success"
    send(site, 11, "carl@postfix.test", ident, mail=["RET=HDRS", "ENVID=order+2B7"], rcpt=["NOTIFY=SUCCESS", "ORCPT=rfc822;karl@postfix.test"])
    arrived(postfix, "carl", ident)
    report, recipient = report_about(site, 11, "carl@postfix.test")
    assert recipient["Action"] == "delivered" and "karl@postfix.test" in recipient["Original-Recipient"], recipient.items()
    assert report.message["Original-Envelope-Id"] == "order+7", report.message.items()
    assert "mx.postfix.test" in report.message["Reporting-MTA"], report.message.items()


def postfix_hears_who_is_not_here(site, postfix):
    postfix.submit("bert@postfix.test", ["nobody@example.test", site.user(12)], message("half", 1500))
    report = wait_for("a report for bert", lambda: [text for text in postfix.mail("bert") if is_report(text)], 20)[0]
    assert b"nobody@example.test" in report and b"550 5.1.1" in report and site.user(12).encode() not in report, report
    wait_for("the other recipient's copy", lambda: inbox(site, 12), 20, 0.2)


def every_byte(site, postfix):
    """Two messages that are not like others: large, and with a line that is longer than SMTP's DATA carries."""
    large = letter(site, 13, "anna@postfix.test", "large", 4_000_000)
    long_line = letter(site, 13, "anna@postfix.test", "long-line") + b"x" * 5000 + b"\r\n.\r\n..\r\nend\r\n"
    for text in (large, long_line):
        site.submit(13, ["anna@postfix.test"], text)
    check_arrived(postfix, "anna", "large", large)

    # The long line is converted (RFC 5321 4.5.3.1.6), and decodes to the same bytes.
    text = arrived(postfix, "anna", "long-line")
    assert max(map(len, text.split(b"\r\n"))) <= 998
    header, body = text.split(b"\r\n\r\n", 1)
    sent_header, sent_body = long_line.split(b"\r\n\r\n", 1)
    fields = sent_header.replace(b"Encoding: 8bit", b"Encoding: quoted-printable").split(b"\r\n")
    assert set(fields) <= set(header.split(b"\r\n")), header
    assert quopri.decodestring(body) == sent_body


def other_scripts(site, postfix):
    to = "jürgen@postfix.test"
    sent = send(site, 14, to, "utf8", mail=["SMTPUTF8"])
    check_arrived(postfix, "jürgen", "utf8", sent)
    # A server that does not know them: the sender is told, in a form that carries the address.
    send(site, 14, "jürgen@old.test", "utf8-old", mail=["SMTPUTF8"])
    report, recipient = report_about(site, 14, "jürgen@old.test")
    assert recipient["Status"] == "5.6.7", recipient.items()


def tls_or_nothing(site, postfix):
    """RFC 8689: Postfix 3.7 does not know REQUIRETLS, so that nothing may be handed to it."""
    send(site, 15, "anna@postfix.test", "requiretls", mail=["REQUIRETLS"])
    _, recipient = report_about(site, 15, "anna@postfix.test")
    assert recipient["Action"] == "failed" and recipient["Status"] == "5.7.30", recipient.items()
    assert not any(b"X-E2E-Id: requiretls\r\n" in text for text in postfix.mail("anna"))


def what_dns_says(site, postfix):
    for domain in ("several", "address", "crowd"):
        sent = send(site, 16, f"bert@{domain}.test", f"dns-{domain}")
        check_arrived(postfix, "bert", f"dns-{domain}", sent)
    for domain, status in (("null", "5.1.10"), ("missing", "5.1.2")):
        send(site, 17, f"anna@{domain}.test", f"dns-{domain}")
        _, recipient = report_about(site, 17, f"anna@{domain}.test")
        assert recipient["Status"] == status, recipient.items()
    # An error of the DNS server, or no answer at all: nothing is known, and the message waits.
    for domain in ("broken", "silent"):
        send(site, 18, f"anna@{domain}.test", f"dns-{domain}")
    for domain in ("broken", "silent"):
        tried = lambda: "DNS does not answer" in str(site.queue(f"anna@{domain}.test"))
        wait_for(f"an attempt for {domain}.test", tried, 60, 0.5)
    assert not reports(site, 18)


def blocked_for_now(site, postfix):
    send(site, 19, "anna@blocking.test", "blocked")
    wait_for("the first attempt", lambda: "Access denied" in str(site.queue("anna@blocking.test")), 20, 0.2)
    assert not reports(site, 19)


def by_a_smart_host(site, postfix):
    """It wants TLS, a name and a password; its password is changed on the way."""
    route, password = f"smtp+starttls://everpost@smart.test:{site.relay_port}", site.outside / "password"
    password.write_text("an old one\n")
    site.everpost("route", "set", "hosted.test", route, "--password-file", password)
    send(site, 20, "anna@hosted.test", "smart")
    wait_for("an attempt with the old password", lambda: "535" in str(site.queue("anna@hosted.test")), 20, 0.2)
    password.write_text(f"{SMART_PASSWORD}\n")
    site.everpost("route", "set", "hosted.test", route, "--password-file", password)
    site.retry_queue()
    arrived(postfix, "anna", "smart")
    assert "sasl_username=everpost" in postfix.log()


def one_message_can_be_followed(site, postfix):
    """From the end of data to what the other side replied, by one id in the log."""
    send(site, 20, "anna@postfix.test", "followed")
    arrived(postfix, "anna", "followed")
    logs = lambda: [line for path in sorted(site.dir.rglob("*.log")) for line in path.read_text(errors="replace").splitlines()]
    finished = lambda: [line for line in logs() if "attempt finished" in line and "<followed@" in line]
    (line,) = wait_for("the attempt's line", finished, 10, 0.2)
    ident = re.search(r"queue_id=(\S+)", line)[1]
    assert "mx.postfix.test" in line and "250 2.0.0 Ok: " in line and 'outcome="sent"' in line, line
    assert [line for line in logs() if "message taken" in line and ident in line], ident


def nobody_has_it_twice(site, postfix):
    for user in PEOPLE:
        idents = [re.search(rb"X-E2E-Id: (\S+)", text)[1] for text in postfix.mail(user) if not is_report(text)]
        assert len(idents) == len(set(idents)), (user, idents)


def smart_host(site):
    """What a listener has that takes mail only from who logs in, and lets nobody log in without TLS."""
    here = site.outside / "sasl"
    here.mkdir()
    (here / "smtpd.conf").write_text(f"pwcheck_method: auxprop\nauxprop_plugin: sasldb\nmech_list: PLAIN LOGIN\nsasldb_path: {here}/users\n")
    new = [need("saslpasswd2"), "-p", "-c", "-f", here / "users", "-u", "mx.postfix.test", "everpost"]
    subprocess.run(new, input=SMART_PASSWORD, text=True, check=True)
    shutil.chown(here / "users", "postfix")
    certificate, key = site.authority.issue("smart.test")
    return {
        "smtpd_sasl_auth_enable": "yes",
        "smtpd_tls_auth_only": "yes",
        "smtpd_tls_chain_files": f"{key}, {certificate}",
        "smtpd_relay_restrictions": "permit_sasl_authenticated, reject",
    }


def start_postfix(site, stack):
    stack.enter_context(NameServer(site, RECORDS))
    grey = stack.enter_context(Greylist(site))
    submission = {"mynetworks": "127.0.0.0/8", "smtpd_relay_restrictions": "permit_mynetworks, reject_unauth_destination"}
    listeners = [
        (PLAIN, {"smtpd_tls_security_level": "none"}),
        (GREY, {"smtpd_recipient_restrictions": f"reject_unauth_destination, check_policy_service {grey.address}"}),
        (OLD, {"smtpd_discard_ehlo_keywords": "smtputf8, 8bitmime, chunking, dsn, starttls"}),
        (SUBMISSION, submission),
        (BLOCKING, {"smtpd_client_restrictions": "reject"}),
        (SMART, smart_host(site)),
        *REFUSING.values(),
    ]
    routes = {"gone@postfix.test": "gone:", site.user(3): f"plain:[127.0.0.1]:{site.address(1, 'smtp')[1]}"}
    postfix = stack.enter_context(
        Postfix(site, "mx.postfix.test", ["postfix.test", *HELD], "127.0.2.1", PEOPLE, listeners, routes=routes, submission=SUBMISSION)
    )
    # Where Debian's Postfix looks for it, with the first client.
    (postfix.here / "etc" / "sasl").symlink_to(site.outside / "sasl")
    return postfix


def main():
    run = Run(__doc__)
    run.parse()
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(run.site(OutsideSite, users=USERS))
        postfix = site and run.case("postfix and DNS start", start_postfix, site, stack)
        if postfix:
            for test in (
                ours_to_postfix, postfix_to_ours, greylisted_then_delivered, refused_at_each_stage, one_of_several_fails,
                reports_of_postfix, postfix_hears_who_is_not_here, every_byte, other_scripts, tls_or_nothing, what_dns_says, blocked_for_now,
                by_a_smart_host, one_message_can_be_followed, nobody_has_it_twice,
            ):
                run.case(test.__name__.replace("_", " "), test, site, postfix)
            if run.failed:
                print(postfix.log()[-6000:])
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
