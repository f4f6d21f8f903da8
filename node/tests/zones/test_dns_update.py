"""A domain whose DNS is hosted on BIND: its zone file loads, `domain check` compares it, and RFC 2136 keeps it current.

Three nodes stand behind NAT. The public address of the third is a name of dynamic DNS. BIND runs in this module's
network, which has no route elsewhere.
"""

import json
import time

import pytest
from machines import NET, Machines
from testsite import DOMAIN, need, run_program, wait_for

from zones.queries import BOUND, addresses, dig, start_bind

SERVER = f"{NET}.254"
HOST = f"mail.{DOMAIN}"
HEAD = "$TTL 1\n@ SOA ns.dynamic.test. admin.test. 1 3600 600 86400 1\n@ NS ns.dynamic.test.\n"


class Office(Machines):
    def settings(self, number):
        public = "office.dynamic.test" if number == 3 else f"198.18.0.{number}"
        return f'https = "0.0.0.0:443"\npublic = "{public}"\n[relay]\ndns = "{SERVER}"\n'

    def found(self, config):
        super().found(config, "--mailbox-groups", 1)


class Story:
    def __init__(self, site, stack):
        self.site, self.stack, self.here = site, stack, site.dir / "bind"
        self.key = self.here / "everpost.key"

    def start_bind(self):
        here = self.here
        here.mkdir()
        self.key.write_bytes(run_program(need("tsig-keygen"), "everpost"))
        (here / "dynamic.zone").write_text(f"{HEAD}ns A {SERVER}\noffice A 198.18.0.3\n")
        old = '@ MX 10 old.dynamic.test.\n@ TXT "token=1"\n_dmarc TXT "v=DMARC1; p=reject"\n'
        (here / "domain.zone").write_text(HEAD + old + "mail CNAME old.dynamic.test.\n")
        zone = 'zone "{}" {{ type primary; file "{}"; update-policy {{ grant everpost zonesub ANY; }}; }};\n'
        zones = zone.format("dynamic.test", "dynamic.zone") + zone.format(DOMAIN, "domain.zone")
        start_bind(self.stack, here, SERVER, f'include "{self.key}";\n{zones}', DOMAIN)

    def zone_file_loads(self):
        self.site.everpost("domain", "record", "add", DOMAIN, "note", "TXT", 'a "quoted"; \\ \u00e4' + "x" * 400)
        self.site.everpost("domain", "add", "other.test")
        for domain in (DOMAIN, "other.test"):
            text = self.site.everpost("domain", "dns", domain)
            (self.here / "printed.zone").write_text(text)
            loaded = run_program(
                need("named-checkzone"), "-i", "local", "-k", "fail", "-D", domain, self.here / "printed.zone"
            )
            listed = json.loads(self.site.everpost("--json", "domain", "dns", domain))
            assert list(listed) == ["records"] and all(
                list(record) == ["name", "type", "value"] for record in listed["records"]
            )
            # The file also has an SOA and an NS record.
            assert (
                sum(b" IN " in line.replace(b"\t", b" ") for line in loaded.splitlines()) == len(listed["records"]) + 2
            ), loaded
            lines = text.splitlines()
            assert all(lines[at - 1].startswith("; ") for at, line in enumerate(lines) if " IN " in line), text

    def check(self):
        code, out, _ = self.site.everpost("--json", "domain", "check", DOMAIN, check=False)
        return code, {(one["name"], one["type"]): one for one in json.loads(out)["findings"] if one["state"] != "ok"}

    def check_finds_the_differences(self):
        code, problems = self.check()
        mx = problems[DOMAIN, "MX"]
        assert code == 1 and (mx["state"], mx["found"], mx["wanted"]) == (
            "wrong",
            ["10 old.dynamic.test."],
            [f"10 {HOST}."],
        ), mx
        assert problems[HOST, "A"]["state"] == "missing" and (f"_dmarc.{DOMAIN}", "TXT") not in problems, problems
        assert "found:  10 old.dynamic.test." in self.site.everpost("domain", "check", DOMAIN, check=False)[1]

    def nsupdate(self, key, *options):
        return self.site.everpost(
            "domain", "nsupdate", DOMAIN, "--server", SERVER, "--key-file", key, *options, check=False
        )

    def wrong_keys_are_refused(self):
        wrong = self.here / "wrong.key"
        for name, cause in (("everpost", "BADSIG"), ("other", "BADKEY")):
            wrong.write_bytes(run_program("tsig-keygen", name))
            code, _, error = self.nsupdate(wrong)
            assert code == 1 and cause in error, error
        code, _, error = self.nsupdate(self.key, "--zone", "test")
        assert code == 1 and "NOTAUTH" in error, error

    def plan_changes_nothing(self):
        for options, expected in ((["--dry-run"], 0), ([], 2)):
            code, _, plan = self.nsupdate(self.key, *options)
            assert code == expected and f"delete {DOMAIN} MX 10 old.dynamic.test." in plan, (code, plan)
            assert f"add    {DOMAIN} MX 10 {HOST}." in plan and "token=1" not in plan, plan
        assert "RFC 2136" not in self.site.everpost("domain", "dns", DOMAIN)
        assert dig(SERVER, DOMAIN, "MX", "+short") == "10 old.dynamic.test.\n"

    def follows(self, *hosts):
        begin, expected = time.monotonic(), {f"198.18.0.{host}" for host in hosts}
        wait_for(f"the addresses {expected}", lambda: addresses(dig(SERVER, HOST, "A")) == expected, BOUND, 0.5)
        print(f"        after {time.monotonic() - begin:.1f} s (bound {BOUND})", flush=True)

    def records_are_sent(self):
        assert self.nsupdate(self.key, "--yes")[0] == 0
        self.follows(1, 2, 3)
        wait_for("a clean check", lambda: self.check() == (0, {}), 30, 1)
        assert "token=1" in dig(SERVER, DOMAIN, "TXT") and "p=reject" in dig(SERVER, f"_dmarc.{DOMAIN}", "TXT")
        assert dig(SERVER, DOMAIN, "MX", "+short") == f"10 {HOST}.\n"

    def removed_record_is_deleted(self):
        self.site.everpost("domain", "record", "remove", DOMAIN, "note", "TXT", "--dry-run")
        assert len(json.loads(self.site.everpost("--json", "domain", "record", "list", DOMAIN))) == 1
        self.site.everpost("domain", "record", "remove", DOMAIN, "note", "TXT", "--yes")
        wait_for("the deletion", lambda: "NXDOMAIN" in dig(SERVER, f"note.{DOMAIN}", "TXT"), 20, 0.5)

    def another_calendar_server_keeps_its_record(self):
        name, theirs = f"_caldavs._tcp.{DOMAIN}", "0 1 443 old.dynamic.test."
        assert "path=/dav/" in dig(SERVER, name, "TXT")
        script = f"server {SERVER}\ndelete {name} SRV\nadd {name} 1 SRV {theirs}\nsend\n"
        run_program(need("nsupdate"), "-k", self.key, input=script.encode())
        self.site.everpost("domain", "record", "add", DOMAIN, "later", "TXT", "updated")
        wait_for("the next update", lambda: "updated" in dig(SERVER, f"later.{DOMAIN}", "TXT"), 20, 0.5)
        assert [dig(SERVER, name, kind, "+short") for kind in ("SRV", "TXT")] == [f"{theirs}\n", ""]
        assert HOST in dig(SERVER, f"_carddavs._tcp.{DOMAIN}", "SRV", "+short") and self.check()[0] == 0

    def survivor_takes_over(self):
        script = f"server {SERVER}\nadd {HOST} 1 AAAA 2001:db8::9\nsend\n"
        run_program(need("nsupdate"), "-k", self.key, input=script.encode())
        self.site.kill(1, 2)
        self.follows(3)
        assert dig(SERVER, HOST, "AAAA", "+short") == ""
        assert "ip4:198.18.0.1 " in dig(SERVER, DOMAIN, "TXT")

    def changed_address_enters(self):
        script = f"server {SERVER}\ndelete office.dynamic.test A\nadd office.dynamic.test 1 A 198.18.0.33\nsend\n"
        run_program(need("nsupdate"), "-k", self.key, input=script.encode())
        self.follows(33)

    def secret_stays_out_of_the_logs(self):
        secret = self.key.read_text().split('"')[3]
        assert all(secret not in log.read_text() for log in self.site.dir.glob("node-*.log"))


pytestmark = [pytest.mark.site(kind=Office, users=1), pytest.mark.own_network]


@pytest.fixture(scope="module")
def story(site, stack):
    return Story(site, stack)


def test_start_bind(story):
    story.start_bind()


def test_zone_file_loads(story):
    story.zone_file_loads()


def test_check_finds_the_differences(story):
    story.check_finds_the_differences()


def test_wrong_keys_are_refused(story):
    story.wrong_keys_are_refused()


def test_plan_changes_nothing(story):
    story.plan_changes_nothing()


def test_records_are_sent(story):
    story.records_are_sent()


def test_removed_record_is_deleted(story):
    story.removed_record_is_deleted()


def test_another_calendar_server_keeps_its_record(story):
    story.another_calendar_server_keeps_its_record()


def test_survivor_takes_over(story):
    story.survivor_takes_over()


def test_changed_address_enters(story):
    story.changed_address_enters()


def test_secret_stays_out_of_the_logs(story):
    story.secret_stays_out_of_the_logs()
