"""Tenant quotas, usage reports, branding, domains that change hands, and the paged account listing."""

import csv
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from harness.certificates import make_certificates
from harness.messages import GTUBE
from harness.parameters import Parameters
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import console
from harness.webclient import WebClient
from logins.ldap_servers import BASE, SERVICE, SERVICE_PASSWORD, Slapd
from logins.ldap_site import person
from testsite import DOMAIN, PASSWORD, message

from administration.tenant_site import Api, Customer, TenantSite

MIB = 2**20
NO_MAIL = {"folders": [], "messages": []}
PARAMS = Parameters(nodes=3)


def tenant(site, name, domain, *options):
    site.add_tenant(name, domain, *options)
    return site.administrator(f"owner@{domain}", "owner", name)


pytestmark = pytest.mark.site(kind=TenantSite, nodes=PARAMS.nodes, users=1)


@pytest.fixture(scope="module", autouse=True)
def prepared(site):
    site.prepare()


def test_quotas_hold_up_the_tree(site):
    top = tenant(
        site,
        "quota",
        "quota.test",
        "--domains",
        "2",
        "--accounts",
        "3",
        "--storage",
        "10MiB",
        "--account-quota",
        "2MiB",
    )
    below = tenant(site, "quota/shop", "shop.test", "--accounts", "100")
    assert "provider" in below("add_domain", domain="more.shop.test", expect=409)["error"]["message"]
    top("import_account", address="a@quota.test")
    assert top("account", "a@quota.test")["quota_bytes"] == 2 * MIB
    top("set_alias", address="free@quota.test", targets=["a@quota.test"])
    below("import_account", address="big@shop.test", quota_bytes=8 * MIB + 1, expect=409)
    with ThreadPoolExecutor(6) as pool:
        results = pool.map(
            lambda number: below.attempt("import_account", None, {"address": f"u{number}@shop.test"})[0], range(6)
        )
        assert sorted(results) == [200] * 2 + [409] * 4
    site.root("add_account", address="b@quota.test", password=PASSWORD, expect=409)
    assert top("import_account", address="a@quota.test")["existed"]
    for size, status in (None, 409), (2**64 - 1, 409), (6 * MIB + 1, 409), (6 * MIB, 200):
        top("set_quota", "a@quota.test", quota_bytes=size, expect=status)
    top("set_domain_tenant", "shop.test", tenant="quota")

    revival = {"address": "a@quota.test", "account_id": top("account", "a@quota.test")["id"], "finish": True, **NO_MAIL}
    top("remove_account", "a@quota.test")
    top("import_account", address="b@quota.test")
    top("undelete", **revival, expect=409)
    site.ask(1, "tenant", "quota", "quota", "--accounts", "none", "--storage", "1G", "--domains", "9")
    site.administrator("postman", "mail-admin", "quota")("undelete", **revival, expect=403)
    top("undelete", **revival)
    code, _, error = site.ask(1, "tenant", "assign", DOMAIN, "quota", check=False)
    assert code == 73 and "needs a quota" in error, (code, error)
    assert site.ask(1, "tenant", "remove", "quota/shop", "--yes", check=False)[0] == 77
    top("remove_administrator", "owner@shop.test")
    site.ask(1, "tenant", "remove", "quota/shop", "--yes")
    assert [it["name"] for it in top("tenants")] == ["quota"]


def test_applications_and_backups_are_limited(site):
    owner, other = tenant(site, "busy", "busy.test"), tenant(site, "busy2", "busy2.test")
    owner("add_tenant", name="busy/sub")
    owner("import_account", address="a@busy.test")
    location = {"kind": "backup", "address": str(site.dir / "shared")}
    site.root("set_target", name="shared", location=location, tenants=["busy", "busy2"])

    def set_limits(value):
        for name in "applications", "backups":
            site.root("set_setting", name=f"tenants.max_{name}", value=value)

    def back_up(api, scope):
        job = api("start_job", kind="backup", target="shared", scope=scope)["id"]
        wait_for("the backup", lambda: api("job", job)["state"] != "running", 60, 0.2)
        return api("job", job)

    set_limits("2")
    for name, expect in ("busy/a", 200), ("busy/sub/a", 200), ("busy/sub/b", 409), ("busy/a", 200):
        owner("set_application", application={"name": name, "link": "https://busy.test/"}, expect=expect)
    other("set_application", application={"name": "busy2/a", "link": "https://busy.test/"})
    assert [back_up(owner, scope)["state"] for scope in ("busy.test", "a@busy.test")] == ["done", "done"]
    assert "tenants.max_backups" in back_up(owner, "busy.test")["output"][-1]
    assert back_up(other, "busy2.test")["state"] == back_up(site.root, "busy.test")["state"] == "done"
    set_limits("400")


def test_ldap_keeps_to_the_quota(site):
    owner = tenant(site, "synced", "synced.test", "--accounts", "2", "--account-quota", "1MiB")
    directory = site.dir / "slapd"
    directory.mkdir()
    make_certificates(directory)
    people = "".join(person(f"p{number}@synced.test") for number in range(4))
    with closing(Slapd(directory, site.base + 1388, people)) as slapd:
        source = {
            "name": "synced",
            "preset": "openldap",
            "base_dn": BASE,
            "bind_dn": SERVICE,
            "domains": ["synced.test"],
        }
        source |= {
            "urls": [f"ldaps://127.0.0.1:{slapd.port + 1}"],
            "ca_certificate": (directory / "ca.pem").read_text(),
        }
        site.root("set_ldap_source", source=source, bind_password=SERVICE_PASSWORD)
        _, out, error = site.ask(1, "ldap", "sync", "synced", check=False)
        assert [account["quota_bytes"] for account in owner("accounts")] == [MIB] * 2
        assert "over quota" in out + error, (out, error)
        site.root("remove_ldap_source", "synced")


def test_usage_adds_up_and_pages_are_complete(site):
    top = tenant(site, "Монгол", "usage.test")
    tenant(site, "монгол/a", "usage.test.test")
    addresses = [f"u{number}@{domain}" for domain in ("usage.test", "usage.test.test") for number in range(4)]
    for address in addresses:
        top("import_account", address=address, quota_bytes=MIB)
    site.send("friend@outside.test", addresses[3:6], message("usage"))
    rows = list(csv.DictReader(site.ask(1, "tenant", "usage", "монгол", "--csv").splitlines()))
    assert [(row["tenant"], row["domain"], row["accounts"], row["messages"]) for row in rows] == [
        ("монгол", "", "8", "3"),
        ("монгол", "usage.test", "4", "1"),
        ("монгол/a", "", "4", "2"),
        ("монгол/a", "usage.test.test", "4", "2"),
    ], rows
    assert int(rows[0]["used_bytes"]) == sum(account["used_bytes"] for account in top("accounts")) > 0
    assert site.root("usage")["rows"][0]["accounts"] == len(site.root("accounts"))
    pages = [top("search_accounts", limit=3)]
    while pages[-1]["next"]:
        pages.append(top("search_accounts", limit=3, after=pages[-1]["next"]))
    assert [account["address"] for page in pages for account in page["accounts"]] == addresses
    assert [page["total"] for page in pages] == [8] * 3
    assert top("search_accounts", query=" U2@")["total"] == 2


def test_a_domain_that_is_added_again_has_no_history(site):
    old = Customer(site, "old", "former")
    new = tenant(site, "new", "new.test", "--any-domain", "on")
    stays = f"stays@{old.subdomain}"
    old.owner("import_account", address=stays)
    old.owner("change_send_as", stays, grant=[f"@{old.domain}", f"@{old.subdomain}"])
    old.owner("remove_alias", old.alias)
    old.owner("remove_list", old.list)
    for address in old.ann, old.bob, old.gone, old.stopped:
        old.owner("remove_account", address)
    old.owner("remove_domain", old.domain)
    assert old.owner("access", stays)["send_as"] == [f"@{old.subdomain}"]
    new("add_domain", domain=old.domain, expect=403)
    old.owner("remove_account", stays)
    old.owner("remove_domain", old.subdomain)
    new("add_domain", domain=old.domain)
    new("search_deleted", address=old.ann, expect=404)
    new("undelete", address=old.ann, account_id=old.deleted["account_id"], finish=True, **NO_MAIL, expect=404)
    new("import_account", address=old.ann)
    for name, body, key in (
        ("search_deleted", {"address": old.ann}, "other_accounts"),
        ("search_held", {}, "total"),
        ("search_queue", {}, "total"),
        ("trace", {"to": old.ann}, "messages"),
        ("reports", {}, "reports"),
        ("search_audit", {"object": old.bob}, "entries"),
    ):
        assert site.root(name, **body)[key] and not new(name, **body)[key], name
    old.owner("account", old.ann, expect=403)


def test_rights_end_when_a_domain_changes_hands(site):
    seller, buyer = tenant(site, "seller", "seller.test"), tenant(site, "buyer", "buyer.test")
    seller("add_domain", domain="sold.seller.test")
    pair = ["a@seller.test", "a@sold.seller.test"]
    for address in pair:
        seller("import_account", address=address)
    for one, other in pair, pair[::-1]:
        seller("add_share", one, users=[other], rights="lr")
        seller("change_send_as", one, grant=[other])
    site.ask(1, "tenant", "assign", "sold.seller.test", "buyer")
    for api, address in zip((seller, buyer), pair, strict=True):
        assert (api("shares"), api("access", address)["send_as"]) == ([], [])
    seller("add_domain", domain="x.sold.seller.test", expect=403)


def test_undelete_brings_back_no_rights_in_another_tenant(site):
    giver, taker = tenant(site, "giver", "giver.test"), tenant(site, "taker", "taker.test")
    giver("add_domain", domain="given.giver.test")
    removed, colleague, stranger = "a@giver.test", "b@giver.test", "a@given.giver.test"
    giver("import_account", address=removed)
    for other in colleague, stranger:
        giver("import_account", address=other)
        giver("add_share", removed, users=[other], rights="lr")
        giver("add_share", other, users=[removed], rights="lr")
        giver("change_send_as", removed, grant=[other])
    account_id = giver("account", removed)["id"]
    giver("remove_account", removed)
    site.ask(1, "tenant", "assign", "given.giver.test", "taker")
    giver("undelete", address=removed, account_id=account_id, finish=True, **NO_MAIL)
    assert not taker("shares"), taker("shares")
    assert [it["user"] for it in giver("shares")] == [colleague, removed]
    assert giver("access", removed)["send_as"] == [colleague]


def test_a_partial_restore_brings_back_no_rights_in_another_tenant(site, tmp_path):
    lender, heir = tenant(site, "lender", "lender.test"), tenant(site, "heir", "heir.test")
    for domain in "passed.lender.test", "emptied.lender.test":
        lender("add_domain", domain=domain)
    stays, passes, group = "a@lender.test", "a@passed.lender.test", "crew@emptied.lender.test"
    colleagues = {stays: "b@lender.test", passes: "b@passed.lender.test"}
    for address in *colleagues, *colleagues.values():
        lender("import_account", address=address)
    for address in colleagues:
        lender("add_share", address, users=[*colleagues.values()], rights="lr")
        lender("change_send_as", address, grant=[*colleagues.values()])
    lender("add_user_group", name=group, members=[colleagues[stays]])
    lender("change_user_group", group, send_as={"grant": [*colleagues.values()]})
    site.ask(1, "backup", "create", "--to", tmp_path)
    for address in colleagues:
        lender("remove_account", address)
    site.ask(1, "tenant", "assign", "passed.lender.test", "heir")
    restore = "backup", "restore", "--from", tmp_path, "--yes"
    for api, address in (lender, stays), (heir, passes):
        site.ask(1, *restore, "--account", address)
        assert [it["user"] for it in site.root("shares", owner=address)] == [colleagues[address]]
        assert api("access", address)["send_as"] == [colleagues[address]]
    site.ask(1, *restore, "--domain", "emptied.lender.test")
    assert site.root("user_group", group)["send_as"] == [colleagues[stays]]


def test_a_whole_restore_keeps_the_owners_grants_across_tenants(tmp_path):
    with running_site(nodes=1, users=1) as old, running_site(nodes=1, users=0) as new:
        old.add_tenant("guest", "guest.test")
        old.ask(1, "account", "add", "a@guest.test", "--password", PASSWORD)
        old.ask(1, "backup", "create", "--to", tmp_path / "first")
        # An account that was once restored by itself looks like one of a partial restore.
        old.ask(1, "account", "remove", "a@guest.test", "--yes")
        old.ask(1, "backup", "restore", "--from", tmp_path / "first", "--yes", "--account", "a@guest.test")
        old.ask(1, "share", "add", "a@guest.test", old.user(1))
        old.ask(1, "backup", "create", "--to", tmp_path / "second")
        new.ask(1, "backup", "restore", "--from", tmp_path / "second", "--yes")
        assert [it["user"] for it in new.json("share", "list")] == [old.user(1)]


def test_the_trace_of_a_tenant_with_many_domains_is_not_crowded_out(site):
    many = tenant(site, "many", "many.test")
    for number in range(11):
        many("add_domain", domain=f"d{number}.many.test")
    sender, recipient = "news@outside.test", "ann@d7.many.test"
    many("import_account", address=recipient)
    for address in recipient, site.user(1):
        site.send(sender, [address], message(address), node=2)
    # Sending so many messages would take minutes, so the neighbour's is repeated in the node's trace.
    event = site.root("trace", to=site.user(1), limit=1)["messages"][0]["events"][0]
    with max(Path(site.node(2)["dir"]).glob("trace/mail-*")).open("a") as file:
        file.writelines(json.dumps(event | {"blob": f"{number:064x}"}) + "\n" for number in range(2100))
    assert site.root("trace", limit=1000, to=DOMAIN)["truncated"]
    for search in {}, {"from": sender}:
        found = many("trace", **search)
        assert [it["events"][0]["recipient"] for it in found["messages"]] == [recipient] and not found["incomplete"]


def test_notices_about_others_go_to_no_tenant(site):
    curious = tenant(site, "curious", "curious.test")
    curious("import_account", address="techadmin@curious.test")
    assert site.root("show_daily_report", today=True)["to"] == f"postmaster@{DOMAIN}"
    site.root("import_account", address=f"techadmin@{DOMAIN}")
    Customer(site, "noisy", "noisy")
    wait_for("the notice of the stop", lambda: site.root("account", f"techadmin@{DOMAIN}")["messages"], 30, 0.2)
    assert curious("account", "techadmin@curious.test")["messages"] == 0


def test_invitations_reveal_no_address_of_another_tenant(site):
    host, other = tenant(site, "host", "host.test"), tenant(site, "private", "private.test")
    host("import_account", address="a@host.test")
    other("import_account", address="user@private.test")
    other("add_list", address="list@private.test", owner="user@private.test", members=["user@private.test"])
    answers = set()
    for name in "user", "list", "nobody":
        to = f"{name}@private.test"
        error = host("invite_account", "a@host.test", send_to=to, expect=400)["error"]["message"]
        [warning] = host("import_account", address=f"{name}@host.test", invite=True, invite_to=to)["warnings"]
        answers.add((error.replace(to, ""), warning.replace(to, "")))
    assert len(answers) == 1 and other("account", "user@private.test")["messages"] == 0, answers
    for api, to in (host, "user@host.test"), (site.root, "user@private.test"):
        assert api("invite_account", "a@host.test", send_to=to)["sent_to"] == to


def test_every_node_limits_held_mail(site):
    own = tenant(site, "holder", "holder.test")
    own("import_account", address="a@holder.test")
    for node in range(1, site.count + 1):
        site.send("spammer@outside.test", ["a@holder.test", site.user(1)], message(f"held{node}", 0) + GTUBE)
        api, page = Api(site, own.token, node), site.root("search_held")
        assert api("search_held")["total"] == 1
        for group in page["groups"]:
            api("control_held", action="delete", filter={}, as_of=page["now"], group=group)
        assert site.root("search_held")["total"] == page["total"] - 1


def test_users_keep_to_their_account_and_its_restrictions(site):
    owner, held = tenant(site, "users", "users.test"), []
    for address in "a@users.test", "b@users.test":
        owner("add_account", address=address, password=PASSWORD)
        site.send("spammer@outside.test", [address], message(address[0], 0) + GTUBE)
        held.append(owner("search_held", filter={"recipient": address})["messages"][0]["id"])
    for restrictions, action, ident, status in (
        ({}, "release", held[1], 400),
        ({"read_only": True}, "release", held[0], 403),
        ({"no_delete": True}, "delete", held[0], 403),
        ({"no_delete": True}, "release", held[0], 200),
    ):
        owner("change_access", "a@users.test", restrictions=restrictions)
        browser = site.web_client("https")
        browser.log_in("a@users.test", PASSWORD, "/account")
        browser.get(f"/account/held/show?id={held[1]}").expect(404)
        browser.get(f"/account/held/show?id={held[0]}").expect()
        browser.submit(f"/account/held/{action}", id=ident).expect(status)
    assert [it["id"] for it in owner("search_held")["messages"]] == [held[1]]


def test_a_tenant_sets_only_the_listed_filter_keys(site):
    owner = tenant(site, "keys", "keys.test")

    def allowed():
        keys = [it["key"] for it in owner("show_filter", domain="keys.test")["values"]]
        changes = [{"domain": "keys.test", "key": key, "values": []} for key in keys]
        return {it["key"] for it in changes if owner.attempt("change_filter", body=it)[0] == 200}

    own_mail = {"tag", "junk", "hold", "discard", "refuse", "on-blocked", "external-forwarding", "foreign-from"}
    assert allowed() == own_mail
    site.ask(1, "setting", "set", "filter.restrict_tenants", "off")
    assert allowed() == own_mail | {"on-virus", "on-attachment", "attachments", "newsletter"}
    site.ask(1, "setting", "set", "filter.restrict_tenants", "on")


def test_the_console_manages_tenants(site):
    browser = console(site, "browser")
    site.root("add_domain", domain="web.test")
    browser.get("/tenants")
    browser.submit("/tenants/add", name="Web Shop").expect(text="web-shop")
    stale = browser.submit("/tenants/assign", domain="web.test").expect()
    browser.submit("/tenants/quota", accounts="7", storage="2 GiB").expect()
    browser.page = stale
    browser.submit("/tenants/quota", accounts="8").expect(409)
    assert site.root("tenant", "web-shop")["quota"]["accounts"] == 7
    browser.get("/tenants/branding?tenant=web-shop")
    browser.submit("/tenants/branding", color="red;}").expect(400, "not a colour")
    browser.submit("/tenants/branding", name="<b>Shop</b>", color="A0C").expect()
    browser.get("/usage?tenant=web-shop").expect(text="0 / 7")
    assert "web-shop,web.test,1,0," in browser.follow("/usage/export").html

    logo = site.dir / "logo"
    for content, code in (b"<html>", 2), (b"\x89PNG" + bytes(45 * 1024), 2), (b"\x89PNG" + bytes(45 * 1024 - 4), 0):
        logo.write_bytes(content)
        assert site.ask(1, "tenant", "brand", "--logo", logo, check=False)[0] == code
    assert site.json("tenant", "brand", "web-shop")["color"] == "#aa00cc"
    public = site.address(1, "https")[1]
    assert (
        "data:image/png"
        in WebClient(public, host="mail.web.test").get("/account/login").expect(text="<b>Shop</b>").html
    )
    assert "Shop" not in WebClient(public).get("/account/login").expect().text
