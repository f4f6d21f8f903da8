"""A domain whose DNS is hosted on BIND: its zone file loads, `domain check` compares it, and RFC 2136 keeps it current.

Three nodes stand behind NAT. The public address of the third is a name of dynamic DNS. BIND runs in this module's
network, which has no route elsewhere.
"""

import json
import time

import pytest
from harness.site import Machines
from harness.waiting import wait_for
from machines import NET
from testsite import DOMAIN, need, run_program

from zones.queries import BOUND, addresses, dig, start_bind

SERVER = f"{NET}.254"
HOST = f"mail.{DOMAIN}"
HEAD = "$TTL 1\n@ SOA ns.dynamic.test. admin.test. 1 3600 600 86400 1\n@ NS ns.dynamic.test.\n"


def settings(number):
    public = "office.dynamic.test" if number == 3 else f"198.18.0.{number}"
    return f'https = "0.0.0.0:443"\npublic = "{public}"\n[relay]\ndns = "{SERVER}"\n'


class Story:
    def __init__(self, site, stack):
        self.site, self.stack, self.here = site, stack, site.dir / "bind"
        self.key = self.here / "everpost.key"

    def check(self):
        code, out, _ = self.site.everpost("--json", "domain", "check", DOMAIN, check=False)
        return code, {(one["name"], one["type"]): one for one in json.loads(out)["findings"] if one["state"] != "ok"}

    def nsupdate(self, key, *options):
        return self.site.everpost(
            "domain", "nsupdate", DOMAIN, "--server", SERVER, "--key-file", key, *options, check=False
        )

    def follows(self, *hosts):
        begin, expected = time.monotonic(), {f"198.18.0.{host}" for host in hosts}
        wait_for(f"the addresses {expected}", lambda: addresses(dig(SERVER, HOST, "A")) == expected, BOUND, 0.5)
        print(f"        after {time.monotonic() - begin:.1f} s (bound {BOUND})", flush=True)


pytestmark = [pytest.mark.site(kind=Machines, users=1, mailbox_groups=1, settings=settings), pytest.mark.own_network]


@pytest.fixture(scope="module")
def story(site, stack):
    return Story(site, stack)


def test_start_bind(story):
    here = story.here
    here.mkdir()
    story.key.write_bytes(run_program(need("tsig-keygen"), "everpost"))
    (here / "dynamic.zone").write_text(f"{HEAD}ns A {SERVER}\noffice A 198.18.0.3\n")
    old = '@ MX 10 old.dynamic.test.\n@ TXT "token=1"\n_dmarc TXT "v=DMARC1; p=reject"\n'
    (here / "domain.zone").write_text(HEAD + old + "mail CNAME old.dynamic.test.\n")
    zone = 'zone "{}" {{ type primary; file "{}"; update-policy {{ grant everpost zonesub ANY; }}; }};\n'
    zones = zone.format("dynamic.test", "dynamic.zone") + zone.format(DOMAIN, "domain.zone")
    start_bind(story.stack, here, SERVER, f'include "{story.key}";\n{zones}', DOMAIN)


def test_zone_file_loads(site, story):
    site.everpost("domain", "record", "add", DOMAIN, "note", "TXT", 'a "quoted"; \\ \u00e4' + "x" * 400)
    site.everpost("domain", "add", "other.test")
    wait_for("the dynamic address", lambda: "198.18.0.3" in site.everpost("domain", "dns", DOMAIN), BOUND, 0.5)

    # A node's dynamic address would soon be wrong in a file, so there it is only a comment.
    for domain, comments in (DOMAIN, [f"; mx3.{DOMAIN}. 30 IN A 198.18.0.3"]), ("other.test", []):
        text = site.everpost("domain", "dns", domain)
        (story.here / "printed.zone").write_text(text)
        loaded = run_program(
            need("named-checkzone"), "-i", "local", "-k", "fail", "-D", domain, story.here / "printed.zone"
        )
        listed = json.loads(site.everpost("--json", "domain", "dns", domain))
        assert list(listed) == ["records"] and all(
            list(record) == ["name", "type", "value"] for record in listed["records"]
        )
        lines = text.splitlines()
        assert [line for line in lines if line.startswith(";") and " IN " in line] == comments, text
        # The file also has an SOA and an NS record.
        loaded_count = sum(b" IN " in line.replace(b"\t", b" ") for line in loaded.splitlines())
        assert loaded_count == len(listed["records"]) - len(comments) + 2, loaded
        assert all(lines[at - 1].startswith("; ") for at, line in enumerate(lines) if " IN " in line), text


def test_check_finds_the_differences(site, story):
    code, problems = story.check()
    mx = problems[DOMAIN, "MX"]
    assert code == 1 and (mx["state"], mx["found"], mx["wanted"]) == (
        "wrong",
        ["10 old.dynamic.test."],
        [f"10 {HOST}."],
    ), mx
    assert problems[HOST, "A"]["state"] == "missing" and (f"_dmarc.{DOMAIN}", "TXT") not in problems, problems
    assert "found:  10 old.dynamic.test." in site.everpost("domain", "check", DOMAIN, check=False)[1]


def test_wrong_keys_are_refused(story):
    wrong = story.here / "wrong.key"
    for name, cause in (("everpost", "BADSIG"), ("other", "BADKEY")):
        wrong.write_bytes(run_program("tsig-keygen", name))
        code, _, error = story.nsupdate(wrong)
        assert code == 1 and cause in error, error
    code, _, error = story.nsupdate(story.key, "--zone", "test")
    assert code == 1 and "NOTAUTH" in error, error


def test_plan_changes_nothing(site, story):
    for options, expected in ((["--dry-run"], 0), ([], 2)):
        code, _, plan = story.nsupdate(story.key, *options)
        assert code == expected and f"delete {DOMAIN} MX 10 old.dynamic.test." in plan, (code, plan)
        assert f"add    {DOMAIN} MX 10 {HOST}." in plan and "token=1" not in plan, plan
    assert "RFC 2136" not in site.everpost("domain", "dns", DOMAIN)
    assert dig(SERVER, DOMAIN, "MX", "+short") == "10 old.dynamic.test.\n"


def test_records_are_sent(story):
    assert story.nsupdate(story.key, "--yes")[0] == 0
    story.follows(1, 2, 3)
    wait_for("a clean check", lambda: story.check() == (0, {}), 30, 1)
    assert "token=1" in dig(SERVER, DOMAIN, "TXT") and "p=reject" in dig(SERVER, f"_dmarc.{DOMAIN}", "TXT")
    assert dig(SERVER, DOMAIN, "MX", "+short") == f"10 {HOST}.\n"


def test_removed_record_is_deleted(site):
    site.everpost("domain", "record", "remove", DOMAIN, "note", "TXT", "--dry-run")
    assert len(json.loads(site.everpost("--json", "domain", "record", "list", DOMAIN))) == 1
    site.everpost("domain", "record", "remove", DOMAIN, "note", "TXT", "--yes")
    wait_for("the deletion", lambda: "NXDOMAIN" in dig(SERVER, f"note.{DOMAIN}", "TXT"), 20, 0.5)


def test_another_calendar_server_keeps_its_record(site, story):
    name, theirs = f"_caldavs._tcp.{DOMAIN}", "0 1 443 old.dynamic.test."
    assert "path=/dav/" in dig(SERVER, name, "TXT")
    script = f"server {SERVER}\ndelete {name} SRV\nadd {name} 1 SRV {theirs}\nsend\n"
    run_program(need("nsupdate"), "-k", story.key, input=script.encode())
    site.everpost("domain", "record", "add", DOMAIN, "later", "TXT", "updated")
    wait_for("the next update", lambda: "updated" in dig(SERVER, f"later.{DOMAIN}", "TXT"), 20, 0.5)
    assert [dig(SERVER, name, kind, "+short") for kind in ("SRV", "TXT")] == [f"{theirs}\n", ""]
    assert HOST in dig(SERVER, f"_carddavs._tcp.{DOMAIN}", "SRV", "+short") and story.check()[0] == 0


def test_survivor_takes_over(site, story):
    script = f"server {SERVER}\nadd {HOST} 1 AAAA 2001:db8::9\nsend\n"
    run_program(need("nsupdate"), "-k", story.key, input=script.encode())
    site.kill(1, 2)
    story.follows(3)
    assert dig(SERVER, HOST, "AAAA", "+short") == ""
    assert "ip4:198.18.0.1 " in dig(SERVER, DOMAIN, "TXT")


def test_changed_address_enters(story):
    script = f"server {SERVER}\ndelete office.dynamic.test A\nadd office.dynamic.test 1 A 198.18.0.33\nsend\n"
    run_program(need("nsupdate"), "-k", story.key, input=script.encode())
    story.follows(33)


def test_secret_stays_out_of_the_logs(site, story):
    secret = story.key.read_text().split('"')[3]
    assert all(secret not in log.read_text() for log in site.dir.glob("node-*.log"))
