"""Active Directory, against a new Samba domain controller from Debian.

It needs root, and the packages samba, samba-ad-provision, samba-dsdb-modules, samba-vfs-modules and ldap-utils. The
cases build on each other.
"""

import hashlib
import re
import ssl
from contextlib import closing

import pytest
from harness.davclient import DavClient
from testsite import DOMAIN

from logins.credentials import check
from logins.gsasl import SCRAM, gsasl, set_scram
from logins.ldap_servers import SERVICE_PASSWORD, Samba, ldif
from logins.ldap_site import LdapSite, at, changes

LDAPS = "ldaps://127.0.0.1"
SECRET = "Correct-h0rse"
NEVER_PINNED = "ab" * 32


def dn(name):
    return f"CN={name},CN=Users,{Samba.BASE}"


def upn(name):
    return f"{name}@{Samba.REALM}"


def contact(name, **attributes):
    return ldif(dn(name), objectClass="contact", **attributes)


def group(name, *members):
    return ldif(dn(name), objectClass="group", sAMAccountName=name, mail=at(name), member=[dn(it) for it in members])


def populate(samba):
    samba.tool("user", "create", "everpost", SERVICE_PASSWORD)
    for name in "ann", "bob", "cat", "dan":
        samba.tool("user", "create", name, SECRET, f"--mail-address={at(name)}")
    for name, value in ("displayName", "Ann Ärmel"), ("telephoneNumber", "+1 555 0100"), ("mobile", "+1 555 0101"):
        samba.replace(dn("ann"), name, value)
    samba.replace(dn("Domain Users"), "mail", at("everybody"))
    entries = [contact("Lawyer", mail="lawyer@outside.test"), contact("Plumber"), contact("Ghost", mail=at("ghost"))]
    entries += [group("all", "Domain Users", "Lawyer"), group("sales", "dan"), group("vacant")]
    samba.modify("".join([*entries, group("partners", "ann", "Lawyer", "Plumber", "Ghost"), group("law", "Lawyer")]))
    # It moves him from the members of sales to those of Domain Users.
    samba.tool("user", "setprimarygroup", "dan", "sales")


def add(site, *arguments, code=0):
    options = ["--preset", "active-directory", "--domain", DOMAIN, "--base-dn", Samba.BASE, "--interval", "1h"]
    options += ["--bind-dn", upn("everpost"), "--password", SERVICE_PASSWORD]
    return site.command("ldap", "add", "office", *arguments, *options, code=code)


def fingerprint(samba):
    digest = hashlib.sha256(ssl.PEM_cert_to_DER_cert(samba.certificate.read_text())).digest()
    return digest.hex(":").upper()


def expect_skipped(report, name, text):
    assert any(line.lower().startswith(dn(name).lower()) and text in line for line in report["skipped"]), report


pytestmark = [pytest.mark.site(kind=LdapSite, nodes=1, users=2), pytest.mark.own_network]


@pytest.fixture(scope="module")
def samba(site, stack):
    samba = stack.enter_context(closing(Samba(site.dir / "samba")))
    populate(samba)
    return samba


def test_the_default_certificate_is_pinned(site, samba):
    for arguments, text in [
        ([], "--fingerprint"),
        (["--server-ca", samba.ca], "--fingerprint"),
        (["--server-ca", samba.certificate], "--fingerprint"),
        (["--fingerprint", NEVER_PINNED], f"not the pinned one: its SHA-256 fingerprint is {fingerprint(samba)}"),
        (["--certificate", samba.ca], "not the pinned one"),
    ]:
        error = add(site, LDAPS, *arguments, code=2)["error"]["message"]
        assert text in error, error
    pins = ["--fingerprint", NEVER_PINNED, "--fingerprint", fingerprint(samba)]
    assert add(site, "ldap://127.0.0.1", *pins, "--dry-run")["users"] == 4
    assert add(site, LDAPS, "--certificate", samba.certificate)["users"] == 4
    assert site.try_login("ann", SECRET) == "OK" and site.sync()["change_count"] == 0


def test_lists_are_complete(site):
    lists, users = site.listing("list", "members"), [at(name) for name in ("ann", "bob", "cat", "dan")]
    assert lists == {
        at("everybody"): users,
        at("all"): [*users, "lawyer@outside.test"],
        at("sales"): [at("dan")],
        at("partners"): [at("ann"), "lawyer@outside.test"],
        at("law"): ["lawyer@outside.test"],
    }, lists
    site.submit_to("everybody", "to-everybody")
    site.expect_mail("cat", "to-everybody", SECRET)
    report = site.sync()
    expect_skipped(report, "Plumber", f"left out of {at('partners')}: it has no address")
    expect_skipped(report, "Ghost", f"nobody here has its address {at('ghost')}")
    expect_skipped(report, "Administrator", f"left out of {at('all')}, {at('everybody')}")
    expect_skipped(report, "vacant", "has no member")
    assert "krbtgt" not in str(report)


def test_a_upn_logs_in_everywhere(site, samba):
    check(site, upn("Ann"), SECRET, True)
    phone = site.ask(1, "app-password", "add", at("ann"), "Phone").strip()
    check(site, upn("ann"), phone, True)
    set_scram(site, "on")
    assert gsasl(site, 1, "imap", SCRAM, upn("ann"), phone) and gsasl(site, 1, "imap", SCRAM, at("ann"), phone)
    site.ask(1, "setting", "set", "login.scram", "off")
    assert (
        site.try_login(upn("ann"), "wrong")
        == site.try_login(upn("everpost"), SERVICE_PASSWORD)
        == "AUTHENTICATIONFAILED"
    )
    site.web_client("https").log_in(upn("ann"), SECRET, "/account").expect(200, at("ann"))
    client = DavClient(site, upn("ann"), password=SECRET)
    assert at("ann") in client.get("/jmap/session").text
    assert "/ann" in client.property("/dav/", "d:current-user-principal")[0].text

    samba.replace(dn("ann"), "userPrincipalName", upn("a.aermel"))
    assert changes(site.sync()) == {("remove_login_name", "ann"), ("set_login_name", "a.aermel")}
    assert (site.try_login(upn("a.aermel"), SECRET), site.try_login(upn("ann"), SECRET)) == (
        "OK",
        "AUTHENTICATIONFAILED",
    )


def test_a_upn_takes_nobodys_name(site, samba):
    samba.replace(dn("bob"), "userPrincipalName", site.user(1))
    samba.replace(dn("cat"), "userPrincipalName", "cat@later.test")
    expect_skipped(site.sync(), "bob", f"no login by userPrincipalName: {site.user(1)} is another account")
    assert (site.try_login(site.user(1), SECRET), site.try_login("cat@later.test", SECRET)) == (
        "AUTHENTICATIONFAILED",
        "OK",
    )
    site.ask(1, "domain", "add", "later.test")
    assert site.try_login("cat@later.test", SECRET) == "AUTHENTICATIONFAILED"
    expect_skipped(site.sync(), "cat", "a local domain that the source does not supply")


def test_expired_means_disabled(site, samba):
    phone = site.ask(1, "app-password", "add", at("bob"), "Phone").strip()
    samba.tool("user", "setexpiry", "bob", "--days=1")
    assert site.sync()["change_count"] == 0 and site.try_login("bob", phone) == "OK"
    samba.tool("user", "setexpiry", "bob", "--days=0")
    assert changes(site.sync()) == {("disable_account", "bob")} and site.try_login("bob", phone) != "OK"
    samba.tool("user", "setexpiry", "bob", "--noexpiry")
    assert changes(site.sync()) == {("enable_account", "bob")} and site.try_login("bob", phone) == "OK"


def test_the_address_book_has_names_and_numbers(site, samba):
    site.ask(1, "setting", "set", "global_address_book.enabled", "on")

    def card():
        client = DavClient(site, site.user(1))
        (text,) = (it for it in client.objects(client.address_books + "global/").values() if at("ann") in it)
        return sorted(re.findall(r"^(?:FN|TEL)\b.*?:(.*?)\r?$", text, re.MULTILINE))

    assert card() == ["+1 555 0100", "+1 555 0101", "Ann Ärmel"], card()
    site.ask(1, "account", "set", at("ann"), "--name", "Dr. Ärmel")
    samba.replace(dn("ann"), "telephoneNumber", "+1 555 0102")
    samba.replace(dn("ann"), "mobile")
    assert changes(site.sync()) == {("update_account", "ann")}
    assert card() == ["+1 555 0102", "Dr. Ärmel"], card()


def test_a_renamed_user_keeps_the_account(site, samba):
    site.submit_to("dan", "before-the-rename")
    site.expect_mail("dan", "before-the-rename", SECRET)
    names = ["--force-new-cn=Dan Berg", "--samaccountname=berg", f"--upn={upn('berg')}", f"--mail-address={at('berg')}"]
    samba.tool("user", "rename", "dan", *names)
    expected = {("rename_account", "berg"), ("update_account", "berg")}
    expected |= {("remove_login_name", "dan"), ("set_login_name", "berg")}
    assert changes(site.sync("--dry-run")) == expected and at("dan") in site.listing("account", "state")
    assert changes(site.sync()) == expected and site.sync()["change_count"] == 0
    site.submit_to("dan", "after-the-rename")
    for name in "berg", upn("berg"), "dan":
        site.expect_mail(name, "before-the-rename", SECRET)
        site.expect_mail(name, "after-the-rename", SECRET)
    assert site.listing("list", "members")[at("sales")] == [at("berg")]

    # The sync has made the new address an alias, and the entry goes on listing the old one.
    samba.replace(dn("cat"), "proxyAddresses", f"SMTP:{at('cat')}", f"smtp:{at('kate')}")
    assert changes(site.sync()) == {("set_alias", "kate")}
    samba.replace(dn("cat"), "mail", at("kate"))
    assert changes(site.sync("--dry-run")) == changes(site.sync()) == {("rename_account", "kate")}
    samba.replace(dn("cat"), "proxyAddresses")
    assert changes(site.sync()) == {("remove_alias", "cat")}

    for taken in "user1", "dan", "sales":
        samba.replace(dn("cat"), "mail", at(taken))
        report = site.sync("--dry-run")
        expect_skipped(report, "cat", f"{at('kate')} is not renamed: {at(taken)} is in use")
        assert report["change_count"] == 0, report
    samba.replace(dn("cat"), "mail", at("kate"))


def test_the_console_keeps_the_pins(site, samba):
    web = site.web_client("admin")
    web.use_link(site.command("admin", "add", "olga", "--role", "owner")["path"], "correct horse").expect()
    web.get("/ldap/show?name=office").expect(200, "left out of")
    web.get("/ldap/edit?name=office").expect(200, fingerprint(samba))
    web.submit("/ldap/edit", fingerprints="AB:CD").expect(400, "invalid fingerprints")
    printed = f"{NEVER_PINNED}\r\nsha256 Fingerprint={fingerprint(samba)}\r\n"
    web.submit("/ldap/edit", fingerprints=printed).expect()
    assert site.command("ldap", "list")[0]["source"]["fingerprints"] == [":".join(["AB"] * 32), fingerprint(samba)]


def test_large_groups_are_read_whole(site, samba):
    """More members than fit in a page or in one of Windows Server's ranges. Samba sends no ranges unasked."""
    names = [f"c{number}" for number in range(1600)]
    samba.modify("".join(contact(name, mail=f"{name}@outside.test") for name in names))
    samba.modify(group("crowd", *names) + group("thousand", *names[600:]))
    site.sync()
    members = site.listing("list", "members")
    assert set(members[at("crowd")]) == {f"{name}@outside.test" for name in names}
    assert set(members[at("thousand")]) == {f"{name}@outside.test" for name in names[600:]}


def test_a_tenant_has_no_foreign_upn(site, samba):
    samba.replace(dn("cat"), "userPrincipalName", "cat@foreign.test")
    samba.replace(dn("bob"), "userPrincipalName", f"bob@corp.{DOMAIN}")
    site.sync()
    assert site.try_login("cat@foreign.test", SECRET) == "OK"
    site.ask(1, "tenant", "add", "acme")
    site.ask(1, "tenant", "assign", DOMAIN, "acme")
    assert site.try_login("cat@foreign.test", SECRET) == "AUTHENTICATIONFAILED"
    expect_skipped(site.sync(), "cat", "which a tenant's login names must be")
    assert site.try_login(f"bob@corp.{DOMAIN}", SECRET) == "OK"
