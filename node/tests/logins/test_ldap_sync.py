"""LDAP sources, against Debian's slapd (packages slapd and ldap-utils) and an imitation of other servers.

The cases build on each other.
"""

import signal
import time
from contextlib import closing

import pytest
from harness.certificates import make_certificates
from harness.jmapclient import Server, User
from harness.parameters import Parameters
from harness.waiting import wait_for
from jmap.jmap_outbox import send
from testsite import PASSWORD

from logins.ldap_servers import BASE, SERVICE, SERVICE_PASSWORD, Imitation, Proxy, Slapd, ldif
from logins.ldap_site import LdapSite, at, changes, dn, person

ODD_DN = f"cn=Дорж\\, (Бат)*,{BASE}"
PARAMS = Parameters(
    users=5000,  # at least 600, for two pages
    nodes=3,
)


def group(name, kind="groupOfNames", **attributes):
    return ldif(dn(name), objectClass=[kind, "extensibleObject"], cn=name, **attributes)


def entries(count):
    return "".join(
        [
            *(person(f"p{number}") for number in range(count)),
            person(
                "ann",
                mail=["ann@elsewhere.test", at("Ann"), at("a1")],
                mailLocalAddress=[at("a2"), at("a3")],
                mailQuota="2000000",
            ),
            person("odd", ODD_DN, cn="Дорж, (Бат)*", userPassword="нууц *)(", mailQuota="plenty"),
            person("user1"),
            person("broken", mail="<b>not an address</b>"),
            group("staff", mail=at("staff"), member=[dn("ANN"), dn("inner"), dn("missing")]),
            group("inner", member=[ODD_DN, dn("p1"), dn("staff")]),
            group("unix", "posixGroup", gidNumber="7", mail=at("unix"), memberUid=["p1", "p2"]),
        ]
    )


pytestmark = pytest.mark.site(kind=LdapSite, nodes=PARAMS.nodes, users=2)


@pytest.fixture(scope="module", autouse=True)
def slapd(site, stack):
    directory = site.dir / "slapd"
    directory.mkdir()
    make_certificates(directory)
    site.slapd = stack.enter_context(closing(Slapd(directory, site.base + 1388, entries(PARAMS.users))))
    site.proxy = stack.enter_context(closing(Proxy(site.slapd)))


def test_mistakes_are_explained(site):
    url, starttls = site.proxy.url, f"ldap://127.0.0.1:{site.slapd.port}"
    for arguments, options, text in [
        ([url], {"ca": site.ca}, "unknown authority"),
        ([starttls], {"ca": site.ca}, "unknown authority"),
        ([starttls.replace("127.0.0.1", "localhost")], {}, "not valid for name"),
        ([url], {"ca": site.slapd.config}, "PEM"),
        ([url], {"password": "wrong"}, "refused the service account"),
        ([url], {"domain": "other.test"}, "not local"),
        (["ldap:"], {}, "ldaps://HOST"),
        (["ldap://127.0.0.1:636"], {}, "invalid urls: port 636"),
        ([url, "--group-base-dn", f"{url}/{BASE}"], {}, "invalid group_base_dn"),
        ([url, "--mail-attribute", "(mail=*)"], {}, "invalid mail_attribute"),
        ([url, "--group-filter", "(cn=a"], {}, "invalid group_filter"),
        ([url, "--user-filter", "(cn=a"], {}, "not an LDAP filter"),
        ([url, "--user-filter", "(!" * 9000], {}, "at most 64"),
        ([url, "--group-base-dn", dn("nothing")], {}, "no such entry"),
    ]:
        error = site.add(*arguments, **options, code=2)["error"]["message"]
        assert text in error, error
    assert ("add_account", "ann") in changes(site.add(starttls, "--dry-run"))
    assert site.command("ldap", "list") == [] and at("ann") not in site.listing("account", "state")


def test_first_sync(site, count=PARAMS.users):
    report = site.add(site.proxy.url)
    assert (report["users"], report["groups"], report["skipped_count"]) == (count + 3, 2, 4), report
    assert report["skipped"][-1].startswith(f"{dn('missing')}: left out of {at('staff')}"), report
    accounts, aliases, lists = site.objects()
    assert all(accounts[at(f"p{number}")] == "active" for number in range(count))
    assert aliases[at("a1")] == aliases[at("a2")] == [at("ann")], aliases
    assert lists == {at("staff"): [at("ann"), at("odd"), at("p1")], at("unix"): [at("p1"), at("p2")]}, lists
    assert site.listing("account", "quota_bytes")[at("ann")] == 2000000
    assert site.sync()["change_count"] == 0
    for address, reader in ("a2", "ann"), ("staff", "p1"):
        site.submit_to(address, f"to-{address}")
        site.expect_mail(reader, f"to-{address}")
    site.add(site.proxy.url, name="second", code=73)


def test_passwords(site):
    assert site.try_login("odd", "нууц *)(") == site.try_login("user1", PASSWORD) == "OK"
    assert site.try_login("p2", "wrong") == site.try_login("user1") == "AUTHENTICATIONFAILED"
    # This slapd accepts a bind with an empty password.
    assert site.try_login("p2", "") != "OK"
    site.command("account", "passwd", at("p2"), "--password", "local", code=77)
    site.slapd.modify(f"dn: {dn('p3')}\nchangetype: modrdn\nnewrdn: cn=moved\ndeleteoldrdn: 1\n")
    assert site.try_login("p3") == "OK"
    site.submit_to("user1", "before-adoption")
    assert changes(site.add(site.proxy.url, "--replace", "--adopt")) == {
        ("adopt_account", "user1"),
        ("update_account", "p3"),
    }
    site.expect_mail("user1", "before-adoption")


def test_changes_follow(site):
    phones = {name: site.ask(1, "app-password", "add", at(name), "Phone").strip() for name in ("p1", "ann")}
    site.ask(1, "account", "disable", at("p5"))
    site.ask(1, "alias", "set", at("manual"), at("ann"))
    site.slapd.replace(dn("ann"), "mailLocalAddress", at("a3"), at("a4"))
    site.slapd.replace(dn("ann"), "mailQuota", "3000000")
    site.slapd.replace(dn("p4"), "mail", at("married"))
    site.slapd.delete(dn("p1"))
    expected = {("remove_alias", "a2"), ("set_alias", "a4"), ("update_account", "ann"), ("rename_account", "married")}
    expected |= {("disable_account", "p1"), ("change_list", "staff"), ("change_list", "unix")}
    assert changes(site.sync("--dry-run")) == expected
    assert changes(site.sync()) == expected
    accounts, aliases, lists = site.objects()
    assert accounts[at("p1")] == accounts[at("p5")] == "disabled"
    assert aliases[at("p4")] == [at("married")] and at("a2") not in aliases and at("manual") in aliases
    assert lists[at("unix")] == [at("p2")]
    assert site.listing("account", "quota_bytes")[at("ann")] == 3000000

    site.slapd.modify(person("p1", userPassword="namesake"))
    assert any("earlier entry" in line for line in site.sync()["skipped"])
    assert site.try_login("p1", "namesake") != "OK"
    assert ("enable_account", "p1") in changes(site.sync("--relink", "--yes"))
    site.expect_mail("p1", "to-staff", "namesake")
    assert site.try_login("p1", phones["p1"], site.count) == "AUTHENTICATIONFAILED"
    assert site.try_login("ann", phones["ann"]) == "OK"


def test_a_new_entry_with_a_leavers_dn_does_not_get_the_account(site):
    site.slapd.modify(person("leaver"))
    site.sync()
    site.slapd.delete(dn("leaver"))
    site.slapd.modify(person("leaver", userPassword="newcomer"))
    assert site.try_login("leaver", "newcomer") == "AUTHENTICATIONFAILED"
    site.slapd.delete(dn("leaver"))
    site.sync()
    site.ask(1, "account", "remove", at("leaver"), "--yes")


def test_shadowexpire_and_gidnumber(site):
    """A posixGroup does not list the users whose gidNumber it is."""
    site.slapd.modify(person("temp", gidNumber="7", shadowExpire="1"))
    site.slapd.modify(person("steady", gidNumber="8", shadowExpire="-1"))
    site.sync()
    accounts, _, lists = site.objects()
    assert (accounts[at("temp")], accounts[at("steady")]) == ("disabled", "active")
    assert at("temp") in lists[at("unix")] and at("steady") not in lists[at("unix")], lists


def test_a_group_of_all_staff_becomes_a_list(site, count=PARAMS.users):
    names, largest = [f"p{number}" for number in range(10, count)], site.proxy.largest
    site.slapd.modify(group("everyone", mail=at("everyone"), member=[dn(name) for name in names[:100]]))
    assert ("add_list", "everyone") in changes(site.sync())
    site.slapd.replace(dn("everyone"), "member", *map(dn, names))
    assert changes(site.sync()) == {("change_list", "everyone")}
    assert sorted(site.listing("list", "members")[at("everyone")]) == sorted(map(at, names))
    begin = time.monotonic()
    site.submit_to("everyone", "to-everyone")
    print(f"        mail to {len(names)} members is accepted after {time.monotonic() - begin:.1f} s", flush=True)
    server = Server(site)
    with server.connections:
        send(User(server, site.user(2)), at("everyone"))

    def all_have_both():
        counts = site.listing("account", "messages")
        return all(counts[at(name)] == 2 for name in names)

    wait_for("two messages for each member", all_have_both, 300, 3)
    site.expect_mail(names[-1], "to-everyone")
    site.slapd.delete(dn("everyone"))
    assert changes(site.sync()) == {("remove_list", "everyone")}
    site.proxy.largest = largest


def test_a_domain_is_removed_only_without_its_source(site):
    site.ask(1, "domain", "add", "empty.test")
    site.add(site.proxy.url, name="empty", domain="empty.test")
    try:
        assert "LDAP source" in site.command("domain", "remove", "empty.test", "--yes", code=77)["error"]["message"]
    finally:
        site.command("ldap", "remove", "empty", "--yes")
    site.command("domain", "remove", "empty.test", "--yes")


def test_slapd_is_killed_in_a_paged_search(site):
    before = site.objects()
    site.proxy.kill_after = site.proxy.largest * 0.9
    try:
        report = site.sync("--force", "--yes", code=1)
        assert "did not finish" in report["error"] and site.slapd.process.poll() is not None, report
        assert site.objects() == before and "LDAP_SYNC_FAILED" in site.codes(site.count)
        site.command("ldap", "test", code=1)
    finally:
        site.slapd.restart()
    assert site.sync()["change_count"] == 0 and "LDAP_SYNC_FAILED" not in site.codes(site.count)


def test_short_answers_remove_nothing(site, count=PARAMS.users):
    before = site.objects()
    site.slapd.restart(total=count - 1)
    assert "limit" in site.sync(code=1)["error"]
    for hidden, missing in [
        (f'dn.children="{BASE}"', "users"),
        ("filter=(|(uid=*1)(uid=*2))", "users"),
        ("attrs=mail", "users"),
        ("attrs=member,memberUid", "group members"),
        ("filter=(|(cn=staff)(cn=unix))", "groups"),
    ]:
        site.slapd.restart(access=f"access to {hidden} by * auth")
        report = site.sync(code=1)
        assert f"{missing} are missing" in report["withheld"] and report["change_count"] == 0, report
    assert site.objects() == before and "LDAP_REMOVALS_WITHHELD" in site.codes(site.count)
    site.sync("--force", code=2)
    assert changes(site.sync("--force", "--yes")) == {("remove_list", "staff"), ("remove_list", "unix")}
    assert site.listing("list", "members") == {} and "LDAP_REMOVALS_WITHHELD" not in site.codes(site.count)
    site.slapd.restart()
    site.sync()

    # The cache vouches for nobody who was missing, until LDAP has accepted the password again.
    site.slapd.close()
    try:
        assert site.try_login("ann") == "UNAVAILABLE"
    finally:
        site.slapd.restart()
    assert site.try_login("ann") == site.try_login("odd", "нууц *)(") == "OK"


def restart_last_node(site):
    """It forgets its logins, so that only the replicated hashes are left."""
    site.sync()
    site.kill(site.count)
    site.restart(site.count)


def test_logins_while_slapd_hangs_or_is_down(site):
    node = site.count
    assert site.try_login("p6") == site.try_login("p7") == site.try_login("p8") == "OK"
    restart_last_node(site)
    site.slapd.replace(dn("p8"), "userPassword", "changed")
    assert site.try_login("p8", node=node) == "AUTHENTICATIONFAILED"
    try:
        site.slapd.process.send_signal(signal.SIGSTOP)
        assert site.try_login("p6", node=node) == "OK"
        assert "LDAP_UNREACHABLE" in site.codes(site.count)
        site.slapd.close()
        assert (
            site.try_login("p7", "wrong", node)
            == site.try_login("p8", node=node)
            == site.try_login("p9", node=node)
            == "UNAVAILABLE"
        )
        # The bind that hung has taken longer than this.
        site.command("login-policy", "set", "--ldap-cache", "2s")
        assert site.try_login("p7", node=node) == "UNAVAILABLE"
        site.command("login-policy", "set", "--ldap-cache", "none")
        assert site.try_login("p7", node=node) == "OK"
        site.submit_to("a1", "in-outage")
        site.expect_mail("ann", "in-outage")
    finally:
        site.slapd.restart()
    assert site.try_login("p9", node=node) == "OK" and "LDAP_UNREACHABLE" not in site.codes(site.count)


def test_active_directory(site):
    users = {dn(f"w{n}"): {"mail": f"w{n}@ad.test", "objectGUID": bytes([0xFF, n]), "password": "pw"} for n in range(5)}
    proxies = ["smtp:old@ad.test", "SMTP:W0@ad.test", "sip:phone@ad.test", "X500:/o=Example"]
    users[dn("w0")].update(mail=[], proxyAddresses=proxies, mDBOverHardQuotaLimit="1024", userAccountControl="66048")
    users[dn("w1")].update(userAccountControl="514")
    site.ask(1, "domain", "add", "ad.test")
    with closing(
        Imitation(site.slapd.dir, users, {dn("all"): {"mail": "all@ad.test", "member": list(users)}})
    ) as server:
        assert site.add(server.url, name="ad", preset="active-directory", domain="ad.test")["skipped"] == []
        accounts, aliases, lists = site.objects()
        assert accounts["w1@ad.test"] == "disabled" and len(lists["all@ad.test"]) == 5
        assert aliases["old@ad.test"] == ["w0@ad.test"] and "phone@ad.test" not in aliases
        assert site.listing("account", "quota_bytes")["w0@ad.test"] == 1024 * 1024
        assert site.try_login("w0@ad.test", "pw", site.count) == "OK"
        users[dn("w0")].update(password="new", pwdLastSet="2")
        users[dn("w1")].update(userAccountControl="512")
        assert changes(site.sync(name="ad")) == {("update_account", "w0"), ("enable_account", "w1")}
        assert site.try_login("w0@ad.test", "pw", site.count) == "AUTHENTICATIONFAILED"
        # Samba's schema lacks Exchange's targetAddress.
        server.contacts[dn("c")] = {"mail": "lawyer@ad.test", "targetAddress": "SMTP:lawyer@outside.test"}
        server.groups[dn("all")]["member"].append(dn("c"))
        site.sync(name="ad")
        assert site.listing("list", "members")["all@ad.test"][5:] == ["lawyer@outside.test"]
        server.drops_ranges = True
        assert "only a part" in site.sync(name="ad", code=1)["error"]
        assert not server.was_referral_followed()
        site.ask(1, "ldap", "remove", "ad", "--yes")
    site.ask(1, "account", "passwd", "w1@ad.test", "--password", "local")
    assert site.try_login("w1@ad.test", "local") == "OK"


def test_freeipa_from_the_console_on_schedule_and_with_a_spare_server(site):
    web = site.web_client("admin")
    web.use_link(site.command("admin", "add", "olga", "--role", "owner")["path"], "correct horse").expect()
    web.get("/ldap/show?name=office").expect(200, "<b>not an address</b>")
    site.ask(1, "domain", "add", "ipa.test")
    users = {dn("i"): {"mail": "i@ipa.test", "ipaUniqueID": "1", "password": "pw", "krbPrincipalName": "i@REALM.TEST"}}
    users[dn("j")] = {"mail": "j@ipa.test", "ipaUniqueID": "2", "krbPrincipalExpiration": "20010909014640Z"}
    users[dn("k")] = {"mail": "k@ipa.test", "ipaUniqueID": "3", "krbPrincipalExpiration": "soon"}
    with (
        closing(Imitation(site.slapd.dir, users, {})) as spare,
        closing(Imitation(site.slapd.dir, users, {})) as server,
    ):
        web.get("/ldap/edit")
        fields = {"name": "ipa", "preset": "freeipa", "urls": f"{server.url}, {spare.url}", "domains": "ipa.test"}
        fields |= {"base_dn": BASE, "bind_dn": SERVICE, "ca_certificate": (site.slapd.dir / "ca.pem").read_text()}
        web.submit("/ldap/edit", **fields, bind_password="wrong").expect(400, "refused the service account")
        web.submit("/ldap/edit", bind_password=SERVICE_PASSWORD).expect()
        assert SERVICE_PASSWORD not in web.follow("/ldap/edit").html
        web.submit("/ldap/edit", interval="10").expect()
        wait_for("the sync", lambda: "In sync" in web.get("/ldap/show?name=ipa").text, 60, 0.3)
        assert site.listing("account", "state")["j@ipa.test"] == "disabled"
        web.get("/ldap/show?name=ipa").expect(200, "invalid krbPrincipalExpiration")
        web.submit("/ldap/test").expect(200, "Every server answered")
        web.submit("/ldap/preview").expect(200, "No changes")
        server.finish_request = lambda client, _: client.sendall(b"not LDAP\r\n")
        assert site.try_login("i@ipa.test", "pw") == site.try_login("i@REALM.TEST", "pw") == "OK"
        users[dn("i")]["nsAccountLock"] = "TRUE"
        wait_for("a scheduled sync", lambda: "Disable account: i@" in web.get("/ldap/show?name=ipa").text, 60, 0.5)
        assert site.listing("account", "state")["i@ipa.test"] == "disabled"
        assert "ipa.test" not in web.submit("/ldap/remove").expect().text
    audit = site.ask(1, "--json", "audit", "ldap")
    assert "system:ldap" in audit and "ldap.add" in audit
    assert SERVICE_PASSWORD not in audit + site.ask(1, "--json", "ldap", "list") + site.log(1)


@pytest.mark.skipif(PARAMS.nodes != 3, reason="needs three nodes")
def test_a_sync_without_one_node_and_logins_without_two(site):
    site.kill(1)
    site.slapd.modify(person("late"))
    wait_for("a sync without node 1", lambda: site.ask(3, "ldap", "sync", check=False)[0] == 0, 120, 1)
    site.kill(2)
    assert site.try_login("late", node=3) == "OK"
    site.slapd.close()
    assert site.try_login("odd", "нууц *)(", 3) == "OK"
