"""The audit log and concurrent edits, on three nodes. With `--param entries=N`, measures searches of a large log."""

import csv
import io
import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webadmin import Api, add_administrator, console, token
from harness.webclient import WebClient
from testsite import DOMAIN, PASSWORD, message

from administration.tenant_site import TenantSite

SECRET = "hunter2-hunter2"
PARAMS = Parameters(entries=int)  # the size of the log to measure


def entries(site, *options, node=1):
    return site.json("audit", *options, node=node)


def version(api, kind, name):
    return {"If-Match": '"' + api.call("POST", "/v1/object-version", {"kind": kind, "name": name})["version"] + '"'}


pytestmark = pytest.mark.site(kind=TenantSite, nodes=3, users=2)


@pytest.fixture(scope="module", autouse=True)
def anna(site):
    add_administrator(site, "anna")
    return token(site, "anna")


def test_acts_reach_every_node(site, anna):
    site.ask(2, "account", "quota", site.user(1), "1000000")
    anna.call("PUT", f"/v1/accounts/{site.user(1).upper()}/quota", {"quota_bytes": 2000000})
    wait_for("both entries", lambda: len(entries(site, "--action", "account.quota", node=3)) == 2, 30, 0.3)
    new, old = entries(site, "--action", "account.quota", node=3)
    assert old["actor"].startswith("unix:") and old["source"] == "socket" and old["node"] != new["node"], old
    expected = {"actor": "anna", "source": "api", "address": "127.0.0.1", "token": "test", "object": site.user(1)}
    expected |= {"outcome": "ok", "old": {"quota_bytes": 1000000}, "new": {"quota_bytes": 2000000}}
    assert new | expected == new and abs(new["time"] / 1000 - time.time()) < 120, new


def test_every_kind_has_a_version(site, anna):
    user, other, alias, team = site.user(1), site.user(2), f"info@{DOMAIN}", f"team@{DOMAIN}"
    account, folder = f"accounts/{user}", {"kind": "backup", "address": str(site.dir / "backups")}
    for kind, name, method, path, body in [
        ("forwarding", user, "PUT", f"{account}/forwarding", {"to": [other], "keep_copy": True}),
        ("access", user, "PUT", f"{account}/send-as", {"grant": [other]}),
        ("vacation", user, "PUT", f"{account}/vacation", {"text": "Away"}),
        ("vacation", user, "DELETE", f"{account}/vacation", None),
        ("alias", alias, "PUT", "aliases", {"address": alias, "targets": [user]}),
        ("list", team, "POST", "lists", {"address": team, "owner": user}),
        ("domain", DOMAIN, "PUT", f"domains/{DOMAIN}/catch-all", {"address": user}),
        ("storage", DOMAIN, "PUT", f"domains/{DOMAIN}/storage", {"compression": False}),
        ("filter", "", "PUT", "filter", {"key": "tag", "values": ["4"]}),
        ("senders", DOMAIN, "PUT", "senders", {"scope": {"domain": DOMAIN}, "block": ["enemy.test"]}),
        ("sieve", user, "PUT", "sieve", {"scope": {"account": user}, "name": "a", "source": "keep;"}),
        ("setting", "pace.*", "PUT", "settings", {"name": "pace.*", "value": "99"}),
        ("route", "a.test", "PUT", "routes", {"domain": "a.test", "route": "mx:"}),
        ("tenant", "shop", "POST", "tenants", {"name": "Shop"}),
        ("branding", "shop", "PUT", "branding", {"tenant": "shop", "branding": {"name": "Shop"}}),
        ("branding", "", "PUT", "branding", {"branding": {"name": "Post"}}),
        ("administrator", "dora", "POST", "administrators", {"name": "Dora", "role": "owner"}),
        ("target", "disk", "PUT", "targets", {"name": "disk", "location": folder}),
    ]:
        condition = version(anna, kind, name)
        answers = [anna.request(method, f"/v1/{path}", body, condition) for _ in range(2)]
        assert [status for status, _ in answers] == [200, 409], (kind, answers)
        stale, done = entries(site, "--actor", "anna", "--limit", 2)
        assert stale["outcome"] == "failed" and done["object"] == name and done["old"] != done["new"], (stale, done)


def test_one_of_simultaneous_edits_wins(site, anna):
    clients = [Api(site.address(node, "admin")[1], anna.token) for node in (1, 2, 3, 1, 2, 3)]
    path = f"/v1/accounts/{site.user(2)}"
    for turn in range(1, 6):
        condition, sizes = version(anna, "quota", site.user(2)), range(turn * 10**6, turn * 10**6 + 6)
        with ThreadPoolExecutor(6) as pool:
            bodies = zip(clients, ({"quota_bytes": size} for size in sizes), strict=True)
            answers = [pool.submit(api.request, "PUT", f"{path}/quota", body, condition) for api, body in bodies]
        statuses = [answer.result()[0] for answer in answers]
        assert sorted(statuses) == [200] + [409] * 5, statuses
        winner = statuses.index(200)
        assert clients[winner].call("GET", path)["quota_bytes"] == sizes[winner]


def test_secrets_stay_out(site, anna):
    route, address = f"smtps://me:{SECRET}@relay.test", f"new@{DOMAIN}"
    anna.call("POST", "/v1/accounts", {"address": address, "password": SECRET})
    anna.call("PUT", "/v1/routes", {"domain": "b.test", "route": route})
    anna.call("PUT", "/v1/settings", {"name": "route.c.test", "value": route})
    assert anna.request("PUT", "/v1/routes", {"domain": "b.test", "route": f"me:{SECRET}"})[0] == 400
    for body in {"password": SECRET, "extra": SECRET}, [SECRET], SECRET:
        site.root.request("PUT", f"/v1/accounts/{address}/password", json.dumps(body))
    link = add_administrator(site, "erik")
    log = json.dumps(entries(site))
    assert "me:***@relay.test" in log and log.count("account.password") == 3, log
    assert not [secret for secret in (SECRET, anna.token, link[-20:], "$argon2") if secret in log]


def test_tenants_see_their_own(site, anna):
    def owner(name):
        anna.call("POST", "/v1/tenants", {"name": "acme"})
        add_administrator(site, name, tenant="acme")
        return token(site, name)

    def seen(api, **search):
        return api.call("POST", "/v1/audit/search", search)["entries"]

    boris = owner("boris")
    anna.call("POST", "/v1/domains", {"domain": "acme.test"})
    anna.call("PUT", "/v1/domains/acme.test/tenant", {"tenant": "acme"})
    assert boris.request("POST", "/v1/domains", {"domain": "more.test"})[0] == 403
    anna.call("POST", "/v1/accounts", {"address": "a@acme.test", "password": PASSWORD})
    assert boris.request("GET", "/v1/settings")[0] == 403
    found = [(it["actor"], it["action"], it["outcome"]) for it in seen(boris)[:3]]
    assert found == [
        ("boris", "read.settings", "denied"),
        ("(provider)", "account.add", "ok"),
        ("boris", "domain.add", "denied"),
    ]
    assert DOMAIN not in json.dumps(seen(boris)) and not seen(boris, text="anna")
    assert boris.request("POST", "/v1/audit/search", {"tenant": "shop"})[0] == 404
    assert boris.request("POST", "/v1/object-version", {"kind": "quota", "name": site.user(1)})[0] == 404
    for path in "accounts/a@acme.test", "domains/acme.test", "administrators/boris", "tenants/acme":
        anna.call("DELETE", f"/v1/{path}")
    assert not seen(owner("clara"), text="acme.test") and seen(anna, tenant="acme", text="acme.test")


def test_logins_and_exports(site):
    browser, name = console(site, "fred"), "=1+1;=2+2\t=3+3\n\x1b[2J<b>"
    WebClient(browser.port).log_in(name, SECRET)
    wait_for("the failed login", lambda: entries(site, "--action", "login", "--outcome", "denied"), 20, 0.2)
    site.ask(1, "site", "add", name, check=False)
    table = site.ask(1, "audit")
    assert "\\u{1b}" in table and "\x1b" not in table and SECRET not in table, table
    assert "<b>" not in browser.get("/audit").expect(200, "<b>").html
    for text in site.ask(1, "audit", "--csv"), browser.get("/audit/export?format=csv").html:
        assert not re.search(r'[;\t\n]"*=', text), text
        cells = [cell for row in csv.reader(io.StringIO(text)) for cell in row]
        assert any(cell.startswith("'=1+1") for cell in cells) and not any(cell.startswith("=") for cell in cells)
    assert (
        json.loads(browser.get("/audit/export?format=json&actor=fred").html) == entries(site, "--actor", "fred") != []
    )
    assert site.ask(1, "audit", "--since", "soon", check=False)[0] == 2


def test_a_backup_is_recorded_and_reads_the_log_separately(site, anna):
    site.deliver(1, [2], message("kept"))
    site.ask(1, "backup", "create", "--to", site.dir / "backups")
    assert entries(site, "--action", "mail.read", "--object", site.user(2))
    kinds = {record["kind"] for record in anna.call("POST", "/v1/system/directory", {})["state"]["records"]}
    assert "administrator" in kinds and "audit" not in kinds, kinds


def test_removals_record_the_old_value(site):
    root, domain, address, user = site.root, "old.test", "a@old.test", site.user(1)
    site.prepare()
    root("add_domain", domain=domain)
    root("import_account", address=address, quota_bytes=4711000)
    root("add_share", address, users=[user], rights="lr")
    root("add_app_password", address, name="phone")
    root("add_own_record", domain, name="note", type="TXT", value="hello")
    root("add_legal_hold", address=address, reason="lawsuit", since=0)
    spare = root("add_token", name="spare", administrator="anna")["id"]
    for action, operation, name, body, old in [
        ("share.remove", "remove_share", address, {"users": [user]}, '"lr"'),
        ("app-password.revoke", "revoke_app_passwords", address, {"names": ["phone"]}, "phone"),
        ("domain.record.remove", "remove_own_records", domain, {"name": "note", "type": "TXT"}, "hello"),
        ("legal-hold.remove", "remove_legal_hold", address, {}, "lawsuit"),
        ("token.remove", "remove_token", spare, {}, "spare"),
        ("account.remove", "remove_account", address, {}, "4711000"),
        ("domain.remove", "remove_domain", domain, {}, domain),
    ]:
        root(operation, name, **body)
        (entry,) = entries(site, "--action", action, "--limit", 1)
        assert old in json.dumps(entry.get("old")) and not entry.get("new"), entry


def test_acts_without_a_quorum_arrive_later(site):
    site.kill(2, 3)
    site.ask(1, "search", "rebuild")
    (entry,) = entries(site, "--action", "search.rebuild")
    code, text, _ = site.ask(1, "--json", "audit", "--verify", check=False)
    assert code == 75 and len(json.loads(text)["unchecked"]) == 3, text
    site.kill(1)
    site.restart_all()
    wait_for("the entry", lambda: entries(site, "--action", "search.rebuild", node=3) == [entry], 60, 0.5)
    wait_for("a clean check", lambda: site.ask(1, "check", check=False)[0] == 0, 60, 1)


def test_a_changed_file_is_found_from_another_node(site):
    wait_for("all nodes", lambda: site.ask(3, "audit", "--verify", check=False)[0] != 75, 60, 1)
    result = site.json("audit", "--verify", node=3)
    assert result["entries"] > 0 == result["unchained"] and len(result["nodes"]) == 3, result
    browser = console(site, "gina", node=2)
    browser.get("/audit")
    browser.submit("/audit/verify").expect(200, "No change")
    site.ask(1, "domain", "add", "verify.test")
    (entry,) = wait_for("the entry", lambda: entries(site, "verify", node=3), 30, 0.3)
    folder = Path(site.node(1)["dir"]) / "audit"
    (file,) = [it for it in folder.iterdir() if "verify.test" in it.read_text()]
    file.write_text(file.read_text().replace("verify.test", "forged.test"))
    code, text, _ = site.ask(3, "audit", "--verify", check=False)
    assert code == 1 and file.name in text and entries(site, "verify") == [entry], text
    browser.get("/audit")
    browser.submit("/audit/verify").expect(200, file.name)
    (folder / f"{file.name}.altered").unlink()
    site.ask(3, "audit", "--verify")


@pytest.mark.own_site(kind=TenantSite, nodes=1, users=2)
@pytest.mark.skipif(not PARAMS.entries, reason="a measurement, with --param entries=N")
def test_searches_of_a_large_log(site, count=PARAMS.entries):
    """Writes journal files as a node would have over 300 days, and has them replicated."""
    browser = console(site, "fred")
    (model,) = entries(site, "--action", "admin.add", "--limit", 1)
    folder, files = Path(site.node(1)["dir"]) / "audit", count // 100
    for number in range(files):
        start, lines = (model["time"] // 86400000 - 1 - number % 300) * 86400000 + number // 300 * 100000, []
        for millis in sorted(random.sample(range(start, start + 100000), 100)):
            entry = {"id": f"{millis:012x}{number:016x}", "time": millis, "tenant": f"t{random.randrange(100)}"}
            lines.append(json.dumps(model | entry | {"object": site.user(random.randrange(50000))}, separators=",:"))
        (folder / "new").write_text("\n".join(lines) + "\n")
        (folder / "new").rename(folder / f"{2**48 - 1 - start:012x}-{number}.administrators")
    site.ask(1, "search", "rebuild")
    wait_for("replication", lambda: len(list(folder.iterdir())) <= 4, 600, 1)
    for query in "", "before=200d", "tenant=t77", "text=user4711@", "text=nowhere":
        begin = time.monotonic()
        browser.get(f"/audit?{query}").expect()
        print(f"        /audit?{query}: {(time.monotonic() - begin) * 1000:.0f} ms")
    begin = time.monotonic()
    site.ask(1, "audit", "--verify")
    print(f"        audit --verify: {(time.monotonic() - begin) * 1000:.0f} ms")
    assert len({entry["id"] for entry in entries(site, "--before", "today", "--object", "user")}) == files * 100
