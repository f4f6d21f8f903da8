"""DANE, MTA-STS and reports against Debian's Postfix, with a signed root zone in BIND.

The root uses NSEC, and `test` uses NSEC3 with opt-out, as the real ones do. Each recipient domain is a zone of its own.
"""

import email
import functools
import gzip
import hashlib
import json
import re
import subprocess
from xml.etree import ElementTree

import pytest
from harness.certificates import server_context
from harness.messages import message_from
from harness.mocks import HttpHandler, TcpServer
from harness.signers import Signers, split_signatures
from harness.site import on_failure
from harness.waiting import wait_for
from outside import Postfix, Program
from testsite import DOMAIN, message, need

TLS, PLAIN, WEB = "127.0.7.1", "127.0.7.2", "127.0.7.3"
HOST = "mx.postfix.test"
USERS = ["anna", "reports", "victim", "bert"]
SIGNED = ["postfix", "dane", "wrong", "bogus", "crowd", "stripped"]
UNSIGNED = ["enforce", "forged", "testing", "plain", "dmarc", "posted"]
# Signed zones as they are found in use. The TLSA records are wrong, so that a deferral shows that they were found.
WRONG = f"TLSA 3 1 1 {'0' * 64}"
WITH_TLSA = {
    "dname": ["@ MX 10 mx", f"mx A {TLS}", "_tcp.mx DNAME _tcp.all", f"_PORT._tcp.all {WRONG}"],
    "cname": ["@ MX 10 mx", f"mx A {TLS}", "_PORT._tcp.mx CNAME tlsa", f"tlsa {WRONG}"],
    "alias": ["@ MX 10 mx", "mx CNAME real", f"real A {TLS}", f"_PORT._tcp.real {WRONG}"],
    "implicit": [f"@ A {TLS}", f"_PORT._tcp {WRONG}"],
    "anyport": ["@ MX 10 mx", f"mx A {TLS}", f"*._tcp.mx {WRONG}"],
}
WITHOUT_TLSA = {
    "absent": ["@ MX 10 mx", f"mx A {TLS}"],
    "renamed": ["@ MX 10 mx.old", "old DNAME New", f"mx.new A {TLS}"],
    "wildcard": ["@ MX 10 mx", f"* A {TLS}"],
    "wildalias": ["@ MX 10 @", f"@ A {TLS}", "* CNAME @"],
    "dangling": ["@ MX 10 mx", f"mx A {TLS}", "_PORT._tcp.mx CNAME nothing"],
}
# The options of ldns-signzone for each kind of denial.
DENIALS = {"nsec": [], "nsec3": ["-n", "-t", "0"], "optout": ["-n", "-p", "-t", "0"]}
# More iterations than the validator's library checks by default.
DENIALS["iterated"] = ["-n", "-t", "150"]
SHAPES = {f"{shape}-{denial}": (shape, denial) for shape in WITH_TLSA | WITHOUT_TLSA for denial in DENIALS}
# The certificate is for HOST, and so is wrong for `mx.forged.test` and `mx.testing.test`.
POLICIES = {
    "enforce": ("enforce", HOST),
    "forged": ("enforce", "mx.forged.test"),
    "testing": ("testing", "mx.testing.test"),
}


def output(*command, **options):
    return subprocess.run([need(command[0]), *map(str, command[1:])], check=True, capture_output=True, **options).stdout


def new_key(directory, zone):
    """The path of a new key's files, without their suffix."""
    return directory / output("ldns-keygen", "-k", "-a", "ECDSAP256SHA256", zone, cwd=directory).decode().strip()


@functools.cache
def root_key(site):
    return new_key(site.outside, ".")


def web_port(site):
    return site.base + 43


def leaf_zones(site):
    public = output("openssl", "x509", "-in", site.authority.dir / f"{HOST}.pem", "-pubkey", "-noout")
    right = hashlib.sha256(output("openssl", "pkey", "-pubin", "-outform", "DER", input=public)).hexdigest()
    tlsa = f"_{site.relay_port}._tcp.mx TLSA 3 1 1"
    zones = {name: ["@ MX 10 mx", f"mx A {TLS}"] for name in SIGNED + UNSIGNED}
    for name in ("dane", "bogus", "crowd", "stripped"):
        zones[name].append(f"{tlsa} {right}")
    zones["wrong"].append(f"{tlsa} {'0' * 64}")
    # The answer needs TCP.
    zones["crowd"] += [f"{tlsa} {number:064x}" for number in range(300)]
    for name in ("plain", "stripped"):
        zones[name][1] = f"mx A {PLAIN}"
    zones["enforce"][0] = f"@ MX 10 {HOST}."
    for name in POLICIES:
        zones[name] += ['_mta-sts TXT "v=STSv1; id=1"', f"mta-sts A {WEB}"]
    for name in ("testing", "wrong"):
        zones[name].append(f'_smtp._tls TXT "v=TLSRPTv1; rua=mailto:reports@{name}.test"')
    url = f"https://mta-sts.testing.test:{web_port(site)}/tlsrpt?key=1"
    zones["posted"].append(f'_smtp._tls TXT "v=TLSRPTv1; rua={url}"')
    zones["dmarc"].append('_dmarc TXT "v=DMARC1; p=none; rua=mailto:reports@dmarc.test,mailto:victim@plain.test"')
    return zones


def name_server(site):
    here = site.outside / "dns"
    here.mkdir()
    files = {}

    def add(zone, records, key=None, *options):
        """Writes a zone, and returns its delegation."""
        files[zone] = here / f"{zone}zone"
        head = [f"$ORIGIN {zone}", "$TTL 1", "@ SOA ns.test. admin.test. 1 3600 600 86400 1", "@ NS ns.test."]
        files[zone].write_text("\n".join([*head, *records, ""]))
        if not key:
            return [f"{zone} NS ns.test."]
        output("ldns-signzone", *options, "-f", files[zone], files[zone], key)
        return [f"{zone} NS ns.test.", key.with_name(f"{key.name}.ds").read_text()]

    cuts = []
    for name, records in leaf_zones(site).items():
        cuts += add(f"{name}.test.", records, name in SIGNED and new_key(here, f"{name}.test."))
    for name, (shape, denial) in SHAPES.items():
        records = [record.replace("PORT", str(site.relay_port)) for record in (WITH_TLSA | WITHOUT_TLSA)[shape]]
        cuts += add(f"{name}.test.", records, new_key(here, f"{name}.test."), *DENIALS[denial])
    glue = "ns.test. A 127.0.0.1"
    add(".", [glue, *add("test.", [glue, *cuts], new_key(here, "test."), *DENIALS["optout"])], root_key(site))
    # The signature is now for another record.
    files["bogus.test."].write_text(files["bogus.test."].read_text().replace("3 1 1 ", "3 0 1 "))
    (here / "named.conf").write_text(
        f'options {{ directory "{here}"; pid-file none; session-keyfile "session.key"; recursion no; notify no;\n'
        f"  dnssec-validation no; listen-on port {site.dns_port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};\n"
        f"  {record_limit()} }};\ncontrols {{ }};\n"
        + "".join(f'zone "{zone}" {{ type primary; file "{path}"; }};\n' for zone, path in files.items())
    )
    server = Program([need("named"), "-g", "-n", "1", "-c", here / "named.conf"], here / "named.log")
    try:
        wait_for("the DNS server", lambda: " running\n" in server.log.read_text(), 20)
        assert "not loaded" not in server.log.read_text(), server.log.read_text()
    except BaseException:
        server.stop()
        raise
    return server


def record_limit():
    """BIND 9.18.28 and later load at most 100 records of a type by default."""
    version = output("named", "-v").split()[1].split(b"-")[0]
    return "max-records-per-type 0;" if [int(part) for part in version.split(b".")] >= [9, 18, 28] else ""


class PolicyHandler(HttpHandler):
    def do_GET(self):
        mode, mx = POLICIES[self.headers["Host"].split(".")[1]]
        body = f"version: STSv1\r\nmode: {mode}\r\nmx: {mx}\r\nmax_age: 86400\r\n".encode()
        self.reply(200 if self.path == "/.well-known/mta-sts.txt" else 404, body, {"Content-Type": "text/plain"})

    def do_POST(self):
        """Fails the first request."""
        body = self.read_body()
        self.server.posts.append((self.path, self.headers["Content-Type"], body))
        self.reply(201 if len(self.server.posts) > 1 else 503)


def policy_host(site):
    names = [f"mta-sts.{name}.test" for name in POLICIES]
    contexts = {name: server_context(*site.authority.issue(name)) for name in names}
    first = contexts[names[0]]
    first.sni_callback = lambda connection, name, _: setattr(connection, "context", contexts[name])
    return TcpServer(PolicyHandler, WEB, web_port(site), first, posts=[])


def start(site, stack):
    domains = [f"{name}.test" for name in (*SIGNED, *UNSIGNED, *SHAPES)]
    listeners = [(PLAIN, {"smtpd_tls_security_level": "none"})]
    postfix = stack.enter_context(Postfix(site, HOST, domains, TLS, USERS, listeners))
    stack.enter_context(name_server(site))
    site.web = stack.enter_context(policy_host(site))
    site.signers = Signers(site.outside, "unused.test")
    site.everpost("setting", "set", "reports.address", site.user(2))
    site.everpost("setting", "set", "reports.send", "on")
    return postfix


def send(site, name, user="anna", mail=()):
    text = message_from(site.user(1), f"{user}-{name}")
    site.submit(1, [f"{user}@{name}.test"], text, mail=mail)


def has(postfix, name, user="anna"):
    return any(f"X-E2E-Id: {user}-{name}\r\n".encode() in text for text in postfix.mail(user))


def delivers(site, postfix, name):
    send(site, name)
    wait_for(f"mail at {name}.test", lambda: has(postfix, name), 30)


def defers(site, postfix, name, reason, user="anna", mail=()):
    send(site, name, user, mail)
    wait_for(f"{reason} for {name}.test", lambda: reason in str(site.queue(f"{user}@{name}.test")), 30, 0.2)
    assert not has(postfix, name, user)


def held(site, name, node):
    """What a node's `status` says of the mail that a policy holds for a domain."""
    checks = [check for check in site.status(node)["checks"] if check["code"] == "TLS_POLICY_HOLDS_MAIL"]
    return "".join(f"{it['message']} {it['advice']}" for it in checks if f" for {name}.test: " in it["message"])


VARIABLES = {
    "EVERPOST_RELAY__TRUST_ANCHOR": lambda site: f"{root_key(site)}.key",
    "EVERPOST_RELAY__MTA_STS_PORT": web_port,
}
pytestmark = pytest.mark.site(outside=True, variables=VARIABLES)


@pytest.fixture(scope="module")
def postfix(site, stack):
    postfix = start(site, stack)
    with on_failure(lambda: print(postfix.log()[-4000:])):
        yield postfix


def test_postfix_dns_and_the_policy_host_start(postfix):
    """The fixture waits until its servers answer."""


def test_dane_delivers_to_the_right_certificate(site, postfix):
    for name in ("dane", "crowd", "postfix"):
        delivers(site, postfix, name)


def traced(site, name, text):
    wait_for(f"{text} in the trace", lambda: text in site.everpost("trace", "--to", f"anna@{name}.test"), 10, 0.2)


def test_status_names_cause_and_cure(site, postfix):
    nodes = range(1, site.count + 1)
    site.everpost("setting", "set", "tls.required.*", "on")
    try:
        for name, cause, cure in (
            ("bogus", "DANE failed", "tls.exempt.bogus.test on"),
            ("forged", "certificate-host-mismatch", "tls.exempt.forged.test on"),
            ("plain", "does not offer TLS", "tls.required.plain.test off"),
        ):
            defers(site, postfix, name, cause, "bert")
            wait_for("the warnings", lambda name=name: all(held(site, name, node) for node in nodes), 20, 0.3)
            said = held(site, name, 2)
            assert cause in said and cure in said, said
            for command in re.findall(r"`everpost ([^`]+)`", said):
                site.everpost(*command.split())
            wait_for("the mail", lambda name=name: has(postfix, name, "bert"), 30)
            wait_for("no warning", lambda name=name: not any(held(site, name, node) for node in nodes), 20, 0.3)
            site.everpost("setting", "clear", cure.split()[0])
    finally:
        site.everpost("setting", "clear", "tls.required.*")


def test_dane_defers(site, postfix):
    defers(site, postfix, "wrong", "tlsa-invalid")
    defers(site, postfix, "bogus", "dnssec-invalid")
    defers(site, postfix, "stripped", "starttls-not-supported")


def test_dane_follows_aliases_and_wildcards(site, postfix):
    def outcomes():
        waiting = site.queue()
        reasons = {name: str([entry for entry in waiting if f"@{name}.test" in str(entry)]) for name in SHAPES}
        found = {name: "delivered" if has(postfix, name) else reason for name, reason in reasons.items()}
        return all(text == "delivered" or "-invalid" in text for text in found.values()) and found

    for name in SHAPES:
        send(site, name)
    found = wait_for("an attempt for each domain", outcomes, 60, 0.5)
    expected = {name: "tlsa-invalid" if shape in WITH_TLSA else "delivered" for name, (shape, _) in SHAPES.items()}
    wrong = [f"{name}: {found[name]}" for name in SHAPES if expected[name] not in found[name]]
    assert not wrong, "\n".join(wrong)


def test_a_sender_cannot_pose_as_a_tls_report(site, postfix):
    """The ENVID that exempts a TLS report from policies, whole and in part."""
    for user, envid in (("victim", "everpost-tls-report"), ("bert", "everpost-tls-report" + "-" * 82)):
        defers(site, postfix, "stripped", "starttls-not-supported", user, [f"ENVID={envid}"])


def test_mta_sts_enforces(site, postfix):
    delivers(site, postfix, "enforce")
    defers(site, postfix, "forged", "certificate-host-mismatch")


def test_mta_sts_testing_mode_delivers(site, postfix):
    delivers(site, postfix, "testing")
    traced(site, "testing", "MTA-STS failed and was not enforced")


def test_clear_text_is_traced_or_forbidden(site, postfix):
    site.everpost("setting", "set", "tls.required.*", "on")
    defers(site, postfix, "plain", "tls.required")
    site.everpost("setting", "clear", "tls.required.*")
    site.everpost("queue", "retry", "--recipient", "anna@plain.test")
    wait_for("mail in clear text", lambda: has(postfix, "plain"), 30)
    traced(site, "plain", "sent in clear text")


def test_a_policy_survives_a_restart(site, postfix):
    site.web.close()
    site.everpost("quickstart", "stop")
    site.restart_all()
    defers(site, postfix, "forged", "certificate-host-mismatch", "victim")


def assert_signed(site, text):
    """dkimpy verifies one signature of each algorithm, with the keys that `dkim list` prints."""
    listed = re.findall(r"(?m)^(\S+)\.\s.*IN TXT (.*)$", site.everpost("dkim", "list", DOMAIN))
    keys = {name: "".join(re.findall('"([^"]*)"', value)) for name, value in listed}
    fields, rest = split_signatures(text.replace(b"\r\n", b"\n"))
    assert sorted(re.search(rb"a=(\w+)-sha256", field)[1] for field in fields) == [b"ed25519", b"rsa"], text
    for field in fields:
        assert f"d={DOMAIN};".encode() in field and site.signers.dkimpy_verifies(field + rest, keys), text


def sent_report(site, postfix, mark):
    """Returns the one message with this mark that reaches Postfix, and its attachment unpacked."""
    for node in range(1, site.count + 1):
        site.ask(node, "report", "send")
    (text,) = wait_for("the report", lambda: [text for text in postfix.mail("reports") if mark in text], 30)
    assert_signed(site, text)
    return text, gzip.decompress(email.message_from_bytes(text).get_payload()[1].get_payload(decode=True))


def read_back(site, text, domain):
    """Delivers a report to the designated address, and returns what `report show` makes of it."""
    site.deliver(1, [2], text)
    (listed,) = json.loads(site.everpost("--json", "report", "list", "--domain", domain))["reports"]
    assert listed["id"] in site.everpost("report", "list") and domain in site.everpost("report", "show", listed["id"])
    assert any(stored.endswith(text[-200:]) for stored in site.messages(2, 2))
    return json.loads(site.everpost("--json", "report", "show", listed["id"]))


def test_tls_failures_are_reported(site, postfix):
    """The report for `wrong.test` arrives although that domain fails DANE."""
    expected = [("testing", "sts", "certificate-host-mismatch"), ("wrong", "tlsa", "tlsa-invalid")]
    for name, policy_type, result in expected:
        text, content = sent_report(site, postfix, f"TLS-Report-Domain: {name}.test".encode())
        (policy,) = json.loads(content)["policies"]
        assert (policy["policy"]["policy-type"], policy["policy"]["policy-domain"]) == (policy_type, f"{name}.test")
        assert policy["summary"] == {"total-successful-session-count": 0, "total-failure-session-count": 1}, policy
        assert read_back(site, text, f"{name}.test")["rows"][0]["result"] == result


def test_a_tls_report_is_posted_and_retried(site, postfix):
    def send_reports():
        for node in range(1, site.count + 1):
            site.ask(node, "report", "send")

    delivers(site, postfix, "posted")
    with policy_host(site) as web:
        for count in (1, 2, 2):
            send_reports()
            assert len(web.posts) == count, web.posts
    path, media_type, body = web.posts[1]
    assert (path, media_type) == ("/tlsrpt?key=1", "application/tlsrpt+gzip")
    (policy,) = json.loads(gzip.decompress(body))["policies"]
    assert (policy["policy"]["policy-type"], policy["policy"]["policy-domain"]) == ("no-policy-found", "posted.test")
    assert policy["summary"] == {"total-successful-session-count": 1, "total-failure-session-count": 0}, policy


def test_without_enforcement_failures_are_recorded(site, postfix):
    site.everpost("setting", "set", "tls.exempt.wrong.test", "on")
    site.everpost("queue", "retry", "--recipient", "anna@wrong.test")
    wait_for("mail at the exempt domain", lambda: has(postfix, "wrong"), 30)
    traced(site, "wrong", "DANE failed and was not enforced")
    site.everpost("setting", "set", "tls.enforce_policies", "off")
    site.retry_queue()
    wait_for("all deferred mail", lambda: all(has(postfix, name) for name in ("bogus", "stripped", "forged")), 30)


def test_dmarc_results_are_reported(site, postfix):
    site.everpost("setting", "clear", "checks.exempt_networks")
    site.send("anna@dmarc.test", [site.user(3)], message("dmarc").replace(b"outside.test", b"dmarc.test"))
    text, content = sent_report(site, postfix, b"Report Domain: dmarc.test")
    report = ElementTree.fromstring(content)
    assert report.findtext("policy_published/domain") == "dmarc.test", content
    assert [report.findtext(f"record/row/{name}") for name in ("source_ip", "count")] == ["127.0.0.1", "1"], content
    assert b"victim@plain.test" not in text
    site.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    assert read_back(site, text, "dmarc.test")["failed"] == 1
