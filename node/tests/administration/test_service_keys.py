"""DNSSEC, DKIM, SRS, ID token, ACME, backup and storage keys are replaced under load, with one of three nodes down.

BIND serves the signed parent zone, and Unbound validates from the parent's key. All TTLs are the product's: libfaketime
moves the clocks of the nodes and of Unbound's cache together. The module has a network of its own, without a route.
"""

import contextlib
import http.client
import json
import re
import signal
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import pytest
from backup.real_bucket import RealBucket
from backup.targets import backup, fill, refused
from harness.certificates import unverified_context
from harness.cluster import WORLD, Cluster
from harness.seaweed import CREDENTIALS, Seaweed
from harness.site import adjustable_clock
from harness.waiting import in_background, wait_for
from load import Load
from machines import ip
from outside import Program, Sink
from storage import tiers
from testsite import DOMAIN, message, need, ok, run_program
from tls.acme import AUTOCONFIG, MAIL, OTHERS, PEBBLE, AcmeCluster, key_hash
from zones.queries import UNBOUND_SERVER, dig, is_secure, start_bind

NODES, PARENT, RESOLVER = (1, 2, 3), "127.0.0.1", "127.0.0.53"
HOUR = 3600
DS_TTL = 4 * HOUR
UNBOUND_CONF = """
    interface: {resolver}
    do-not-query-localhost: no
    trust-anchor-file: "dsset-test."
stub-zone:
    name: "test"
    stub-addr: {parent}
stub-zone:
    name: "."
    stub-addr: {parent}
"""


def public(node):
    return f"198.18.0.{node}"


def keys(site, kind):
    return [key for key in site.json("key", "list") if key["kind"] == kind]


def rotate(site, kind, *options):
    site.everpost("key", "rotate", kind, "--yes", *options)


def generate(site, name):
    path = site.dir / name
    return path, site.json("key", "generate", path)["key_id"]


def start_load(site):
    site.add_users(range(1, 8))
    site.load = Load(site, 1, pause=0.3)
    site.end(3, signal.SIGTERM)
    site.load.start()
    site.servers.callback(site.load.end)


def nothing_was_refused_or_lost(site):
    load, begin = site.load, time.monotonic()
    wait_for("mail", lambda: load.works((1, 2), begin), 60)
    load.end()
    print(f"        {load.summary()}")
    assert not load.failures.keys() & {1, 2}, load.refusals
    load.check(2)


class DelegatedCluster(Cluster):
    # A query fails if the clock jumps or the parent restarts while Unbound works on it.
    between_queries = threading.Lock()

    def configure(self, extra=""):
        number = super().configure(extra)
        ip("address", "add", f"{public(number)}/32", "dev", "lo")
        self.node(number)["https"] = https = f"{self.host(number)}:443"
        listen = f'[listen]\ndns = "{public(number)}:53"\npublic = "{public(number)}"\nhttps = "{https}"\n'
        self.edit_config(number, "[listen]\n", listen)
        self.edit_config(number, f"127.0.0.1:{self.dns_port}", RESOLVER)
        return number

    def set_clock(self, seconds):
        self.ahead = seconds
        (self.dir / "clock.new").write_text(f"+{seconds}\n")
        with self.between_queries:
            (self.dir / "clock.new").replace(self.dir / "clock")

    def sign_parent(self, *ds):
        """Publishes these DS records."""
        here = self.outside
        lines = ["$TTL 3600", "@ SOA ns admin 1 3600 600 86400 1", "@ NS ns", f"ns A {PARENT}", f"world A {WORLD}"]
        lines += ["{name}. {type} {value}".format(**record) for record in self.delegation["name_servers"]]
        lines += [f"{DOMAIN}. {DS_TTL} DS {record}" for record in ds]
        (here / "test").write_text("\n".join(lines) + "\n")
        run_program(need("dnssec-signzone"), "-S", "-z", "test", cwd=here)
        with self.between_queries:
            self.parent.close()
            start_bind(self.parent, here, PARENT, 'zone "test" { type primary; file "test.signed"; };', "test")

    def start_unbound(self, extra=""):
        config = self.outside / "unbound.conf"
        config.write_text(
            (UNBOUND_SERVER + UNBOUND_CONF).format(here=self.outside, resolver=RESOLVER, parent=PARENT) + extra
        )
        environment = [f"{name}={value}" for name, value in self.variables.items()] + ["FAKETIME_NO_CACHE=1"]
        program = Program(["env", *environment, need("unbound"), "-d", "-c", config], self.dir / "unbound.log")
        self.unbound = self.servers.enter_context(program)
        wait_for("Unbound", lambda: is_secure(dig(RESOLVER, "test", "SOA")), 30, 0.2)

    def key_tags(self, node):
        return set(re.findall(r"key id = (\d+)", dig(public(node), DOMAIN, "DNSKEY", "+rrcomments")))

    def pass_time(self, hours):
        for _ in range(int(2 * hours)):
            self.set_clock(self.ahead + HOUR // 2)
            time.sleep(3)

    def wait_step(self, text):
        """Seconds pass as minutes, because the leader looks at the parent every five."""

        def reached():
            [key] = keys(self, "dnssec")
            self.set_clock(self.ahead + 30)
            return text in (key["next_step"] or "done") and key

        return wait_for(text, reached, 90, 2)


pytestmark = [
    pytest.mark.site(kind=DelegatedCluster),
    pytest.mark.own_network,
    pytest.mark.environment(**CREDENTIALS),
    pytest.mark.usefixtures("orderly_stop"),
]


def test_the_zone_is_delegated(site):
    site.set_clock(0)
    site.variables = adjustable_clock(site.dir / "clock")
    site.add_nodes(len(NODES))
    site.wait_clean(timeout=180)
    site.everpost("domain", "add", DOMAIN)
    site.everpost("domain", "record", "add", DOMAIN, "*.wild", "TXT", "any")
    wait_for("signed answers", lambda: all(site.key_tags(node) for node in NODES), 60, 0.5)
    site.delegation = site.json("domain", "ds", DOMAIN)
    run_program(need("dnssec-keygen"), "-a", "13", "-f", "KSK", "test", cwd=site.outside)
    site.parent = site.servers.enter_context(contextlib.ExitStack())
    site.sign_parent(site.delegation["ds"])
    site.start_unbound()
    assert is_secure(dig(RESOLVER, DOMAIN, "MX"))
    start_load(site)


def files(target):
    return {path: path.stat().st_ino for path in target.rglob("*.enc")}


def restores(site, snapshot):
    with site.imap(2, 7) as client:
        ok(client.delete("Old"))
    site.ask(1, "backup", "restore", "--id", snapshot["id"], "--account", site.user(7), "--yes")
    with site.imap(2, 7) as client:
        assert ok(client.select("Old")) == [b"1200"]


def test_a_folder_gets_a_new_backup_key_although_the_command_is_killed(site):
    (old, _), (new, _), target = generate(site, "old.key"), generate(site, "new.key"), site.dir / "backups"
    target.mkdir()
    for name, value in ("interval", "never"), ("key_file", old), ("target", target):
        site.everpost("setting", "set", f"backup.{name}", value)
    site.everpost("target", "set", "nas", "backup", target, "--key-file", old)
    fill(site, 7, "Old", 1200)
    times = [backup(site, "create")["time"] for _ in range(2)]
    originals = files(target)
    refused(site, 78, "missing.key", "rotate-key", "--new-key-file", site.dir / "missing.key", "--yes")
    assert backup(site, "rotate-key", "--new-key-file", new, "--dry-run")["backups"] == 2 and files(target) == originals
    with subprocess.Popen(site.command_line("backup", "rotate-key", "--new-key-file", new, "--yes")) as child:
        wait_for("the first copies", lambda: len(files(target)) > len(originals), 120, 0.001)
        child.kill()
    copies = files(target).items() - originals.items()
    assert backup(site, "verify")["backups"] == 2
    site.ask(2, "job", "start", "rotate-key", "--new-key-file", new, "--yes")
    assert copies <= files(target).items() and not files(target).keys() & originals.keys()
    refused(site, 78, "wrong key", "list", "--key-file", old)
    listed = backup(site, "list")
    assert [each["time"] for each in listed] == times and len(site.json("target", "backups", "nas")) == 2
    restores(site, listed[0])
    assert backup(site, "create", "--account", site.user(7))["new_messages"] == 0
    assert not backup(site, "rotate-key", "--new-key-file", new, "--yes")["changed"]


def test_a_versioned_bucket_keeps_nothing_under_the_old_backup_key(site):
    with tempfile.TemporaryDirectory() as folder, Seaweed(Path(folder) / "s3") as server:
        bucket, old, new = RealBucket(server, "rotated", option=""), site.dir / "old.key", site.dir / "new.key"
        made = backup(site, "create", "--to", bucket.target, "--key-file", old, "--account", site.user(4))
        originals = set(bucket.versions(".enc"))
        options = ("--key-file", old, "--new-key-file", new, "--yes")
        assert "versions=erase" in backup(site, "rotate-key", "--from", bucket.target, *options)["warning"]
        assert "warning" not in backup(site, "rotate-key", "--from", f"{bucket.target}&versions=erase", *options)
        assert originals and not originals & set(bucket.versions(".enc"))
        refused(site, 78, "wrong key", "list", "--from", bucket.target, "--key-file", old)
        assert backup(site, "verify", "--from", bucket.target, "--key-file", new)["messages"] == made["messages"] > 0


def test_an_old_srs_address_takes_bounces_until_it_is_revoked(site):
    site.world = site.servers.enter_context(Sink(site, WORLD))
    site.everpost("alias", "set", site.user(9), "ann@world.test")

    def forward(ident):
        site.deliver(1, [9], message(ident))
        return re.search(r"X-Mail-Args: <(SRS0=[^>]*)>", taken(site, ident))[1]

    def bounce(address):
        with site.smtp(1) as client:
            client.mail("")
            return client.rcpt(address)[0]

    old = forward("first")
    rotate(site, "srs")
    new = forward("second")
    assert old != new and (bounce(old), bounce(new)) == (250, 250) and keys(site, "srs")[0]["rotating"]
    rotate(site, "srs", "--domain", DOMAIN, "--revoke")
    assert (bounce(old), bounce(new), bounce(forward("third"))) == (550, 550, 250)


def taken(site, ident):
    def find():
        return [text for _, text in site.world.transactions() if f"X-E2E-Id: {ident}".encode() in text]

    return wait_for(ident, find, 60, 0.2)[0].decode()


def test_leaked_dkim_keys_leave_dns_when_the_new_ones_sign(site):
    def names(*states):
        return {key["name"] for key in site.json("dkim", "list") if key["state"] in states}

    def are_served(wanted):
        return {"v=DKIM1" in dig(public(node), name, "TXT") for name in wanted for node in (1, 2)}

    rotate(site, "dkim")
    active, leaked = names("active"), names("active", "pending")
    rotate(site, "dkim", "--revoke")
    new = names("pending")
    assert len(leaked) == 4 and len(new) == 2 and not new & leaked and names("active") == active
    wait_for("the new records", lambda: are_served(new) == {True}, 60, 0.5)
    wait_for("the switch", lambda: site.everpost("dkim", "rotate", DOMAIN) and names("active") == new, 90, 2)
    wait_for("the withdrawal", lambda: are_served(leaked) == {False}, 60, 0.5)


def fetch_json(address, path, host):
    with contextlib.closing(http.client.HTTPSConnection(*address, context=unverified_context())) as client:
        client.request("GET", path, headers={"Host": host})
        return json.load(client.getresponse())


def test_leaked_id_token_keys_are_no_longer_published(site):
    def published():
        return {key["kid"] for key in fetch_json(site.address(1, "https"), "/oidc/jwks", MAIL)["keys"]}

    site.everpost("application", "set", "chat", "--redirect-uri", "https://chat.test/")
    leaked = published()
    rotate(site, "id-token", "--revoke")
    assert len(leaked) == len(published()) == 2 and not leaked & published()


@contextlib.contextmanager
def validating(site):
    """Keeps asking Unbound for cached names, new names and denials."""
    answers, failures = [], []

    def ask(done):
        while not done.wait(0.3):
            for name, kind, status in (
                (DOMAIN, "MX", "NOERROR"),
                (DOMAIN, "DNSKEY", "NOERROR"),
                (f"n{len(answers)}.wild.{DOMAIN}", "TXT", "NOERROR"),
                (f"n{len(answers)}.{DOMAIN}", "A", "NXDOMAIN"),
            ):
                with site.between_queries:
                    answer = dig(RESOLVER, name, kind, "+tries=3")
                (answers if is_secure(answer, status) else failures).append(answer)

    with in_background(ask):
        yield
    print(f"        {len(answers)} secure answers")
    assert answers and not failures, failures[:2]
    assert "validation failure" not in site.unbound.log.read_text()


def test_unbound_validates_throughout_a_dnssec_rollover(site):
    def short(server, kind):
        return dig(server, DOMAIN, kind, "+short", "+nosplit").strip()

    old = site.delegation["ds"]
    with validating(site):
        rotate(site, "dnssec", "--domain", DOMAIN)
        site.wait_step("is shown at")
        wait_for("both keys", lambda: len(site.key_tags(1) & site.key_tags(2)) == 2, 60, 0.5)
        assert site.json("domain", "ds", DOMAIN)["ds"] == old and not short(public(1), "CDS")
        site.pass_time(1)
        step, new = site.wait_step("replace the DS")["next_step"], site.json("domain", "ds", DOMAIN)
        assert new["ds"] in step and new["ds"] != old
        # The registrar takes longer than all TTLs.
        site.pass_time(7.5)
        assert (short(RESOLVER, "CDS"), short(RESOLVER, "CDNSKEY")) == (new["ds"], new["dnskey"])
        assert "DNSSEC_DS_PENDING" in site.codes(2) and len(site.key_tags(1)) == 2
        findings = json.loads(site.ask(1, "--json", "domain", "check", DOMAIN, check=False)[1])["findings"]
        assert [each["required"] for each in findings if each["type"] == "DS"] == [False], findings
        site.sign_parent(short(RESOLVER, "CDS"))
        site.wait_step("is deleted at")
        assert short(RESOLVER, "DS") == old, "Unbound should still have the old DS record"
        site.pass_time(4.5)
        assert len(site.key_tags(1)) == 2
        site.pass_time(0.5)
        site.tag = site.wait_step("done")["id"]
        wait_for("one key", lambda: site.key_tags(1) == site.key_tags(2) == {new["ds"].split()[0]}, 60, 0.5)
        site.pass_time(1.5)
        assert short(RESOLVER, "DNSKEY") == new["dnskey"] and not short(RESOLVER, "CDS")


def test_nothing_was_refused_or_lost(site):
    nothing_was_refused_or_lost(site)


def test_the_node_that_was_down_never_answers_with_the_old_key(site):
    def answers():
        tags = site.key_tags(3)
        assert tags <= {site.tag}, tags
        return tags

    for node in (1, 2):
        site.end(node, signal.SIGTERM)
    site.start(3)
    wait_for("the refusal", lambda: not answers() and "zone not served" in site.log_since(3, 0), 90)
    for _ in range(25):
        assert "status: SERVFAIL" in dig(public(3), DOMAIN, "MX")
        time.sleep(0.2)
    site.end(3, signal.SIGTERM)

    # Cut off from the parent too, it signs with the old key, as a thief of its disk would.
    site.start(3, EVERPOST_RELAY__DNS="127.0.0.1:9")
    assert wait_for("the old key", lambda: site.key_tags(3), 90, 0.5) == {site.delegation["ds"].split()[0]}
    site.unbound.stop()
    # Otherwise Unbound would wait for a better answer from the stopped nodes.
    site.start_unbound(f'stub-zone:\n    name: "{DOMAIN}"\n    stub-addr: {public(3)}\n')
    wait_for("a bogus answer", lambda: "status: SERVFAIL" in dig(RESOLVER, DOMAIN, "MX"), 120)
    assert "no keys have a DS" in site.unbound.log.read_text()
    site.end(3, signal.SIGTERM)

    for node in (1, 2):
        site.start(node)
    site.wait_for_leaders(1)
    site.start(3)
    wait_for("the new key", answers, 120)


@pytest.mark.own_site(kind=AcmeCluster)
def test_acme_keys_are_replaced_and_the_old_certificate_is_revoked(site):
    def status(certificate):
        serial = run_program("openssl", "x509", "-inform", "DER", "-noout", "-serial", input=certificate).decode()
        path = f"/cert-status-by-serial/{serial.strip().removeprefix('serial=')}"
        return fetch_json((PEBBLE, site.base + 56), path, "ca.test")["Status"]

    def replace(*options):
        before = {key["id"] for key in keys(site, "acme")}
        rotate(site, "acme", *options)
        wait_for("the new keys", lambda: not any(key["rotating"] for key in keys(site, "acme")), 180, 1)
        assert len(before) == 3 and not before & {key["id"] for key in keys(site, "acme")}

    def restart_pebble():
        site.pebble.stop()
        site.start_pebble(lifetime=90 * 24 * HOUR)

    site.start_all()
    restart_pebble()
    site.everpost("setting", "set", "acme.skip_names", ",".join([AUTOCONFIG, *OTHERS]))
    site.everpost("cert", "enable", "--directory", f"https://ca.test:{site.base + 55}/dir")
    wait_for("both certificates", lambda: len(site.wanted("TLSA")) == 4, 180, 1)
    old, leaked = site.wait_served(MAIL), site.wanted("TLSA")
    start_load(site)
    replace("--revoke")
    new = site.served(2, "smtp", MAIL)
    assert key_hash(new) not in str(leaked) and (status(old), status(new)) == ("Revoked", "Valid")
    log = site.pebble.log.read_text()
    assert "rollover-account-key" in log and "2 accounts" not in log
    # The authority no longer accepts the stored account.
    restart_pebble()
    replace()
    nothing_was_refused_or_lost(site)
    site.start(3)
    site.wait_serving(3)
    site.wait_served(MAIL, other_than=old)
    wait_for("the old TLSA records to go", lambda: not site.wanted("TLSA") & leaked, 60, 1)


def use_new_key(site, name):
    """For the nodes that are added from now on. Returns its id."""
    site.top_level_keys = f'encryption_key_file = "{site.dir / name}"\n'
    return json.loads(run_program(site.binary, "--json", "key", "generate", site.dir / name))["key_id"]


@pytest.mark.own_site(kind=Cluster)
def test_the_cold_tier_keeps_nothing_under_a_replaced_key(site):
    old_id, tier, count = use_new_key(site, "old.key"), site.dir / "tier", len(tiers.ALL) - 1
    tier.mkdir()
    site.add_node()
    tiers.fill(site)
    site.everpost("storage", "set", DOMAIN, "--tier", tier, "--after", "30d")
    tiers.move(site, [1], count)
    originals, new_id = files(tier), use_new_key(site, "new.key")
    site.add_node()
    tiers.move(site, [2], count)
    tiers.refused(site, 2, "hexadecimal", "apply", "--erase-key", "old.key", node=2)
    for key_id in old_id, new_id:
        tiers.refused(site, 1, "still uses", "apply", "--erase-key", key_id, node=2)
    site.ask(2, "node", "drain", 1, "--force", "--yes")
    site.ask(2, "node", "remove", 1, "--yes")
    assert len(files(tier)) == 2 * count
    only_copy = min(originals).with_name(f"{min(originals).parent.name * 32}.eml.zst.enc")
    only_copy.write_text("no node has this")
    tiers.refused(site, 1, "1 objects stay", "apply", "--erase-key", old_id, node=2)
    only_copy.unlink()
    site.ask(2, "storage", "apply", "--verify", "--erase-key", old_id)
    assert len(files(tier)) == count and not files(tier).keys() & originals.keys()
    tiers.assert_readable(site, 2)
