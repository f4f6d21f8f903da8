"""SAML single sign-on against pysaml2, also in Chromium.

Needs the Debian packages python3-pysaml2 and xmlsec1, and so runs with /usr/bin/python3.
"""

import http.client
import re
import time
from base64 import b64decode, encodebytes
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

import pytest
import timing
from cryptography.hazmat.primitives.hashes import SHA1, SHA224, SHA256, SHA384, SHA512
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webadmin import console
from harness.webclient import WebClient
from harness.webdriver import ENTER, Browser
from peers.saml_provider import ASSERTION, ISSUER, Provider
from peers.saml_shapes import BOTH, SHAPES, XENC, XENC11, KeyTransport, federation_metadata
from testsite import DOMAIN, need

from logins.credentials import totp, turn_on_totp

REALMS = {"https": "/account", "admin": ""}
RESPONSE_ONLY = {"sign_response": True, "sign_assertion": False}
SIGNATURE = re.compile(r"<(\w+):Signature\b.*?</\1:Signature>", re.DOTALL)
PARAMS = Parameters(xmlsec=Path)  # the xmlsec1 that the nodes use


class Login:
    """A browser that the login page has sent to the provider."""

    def __init__(self, site, service="https", query=""):
        self.site, self.service, self.base = site, service, REALMS[service]
        self.web = site.web_client(service)
        self.web.get(f"{self.base}/login?{query}")
        self.url = self.web.follow(f"{self.base}/login/saml").expect(303).headers["Location"]
        self.cookies = dict(self.web.cookies)

    def post(self, response, node=1, **fields):
        """Posts with the cookies that the browser had before any response."""
        self.web = web = WebClient(self.site.address(node, self.service)[1], self.cookies)
        headers = {"Host": host(self.site, self.service), "Content-Type": "application/x-www-form-urlencoded"}
        headers |= {"Origin": "https://idp.test", "Sec-Fetch-Site": "cross-site"}
        form = urlencode({"SAMLResponse": encodebytes(response.encode()), **fields})
        return web.request("POST", f"{self.base}/login/saml/acs/staff", form, headers)

    def refuses(self, response, reason, node=1):
        self.post(response, node).expect(403, reason)
        assert not any("session" in name for name in self.web.cookies), self.web.cookies


def host(site, service):
    return f"localhost:{site.address(1, service)[1]}"


def log_in(site, provider, user, service="https", **options):
    login = Login(site, service)
    login.post(provider.respond(login.url, user, **options))
    return login.web


def listed(site, node=1):
    return site.json("saml", "list", node=node)


def configure(site, *options):
    """Returns the cluster's metadata."""
    site.ask(1, "saml", "set", "staff", *options)
    wait_for("the change", lambda: listed(site, 1) == listed(site, 2) == listed(site, 3), 10)
    return site.ask(1, "saml", "metadata", "staff")


def instant(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%S.1234567Z", time.gmtime(time.time() + seconds))


def changed(text, pattern, replacement):
    result = re.sub(pattern, replacement, text, flags=re.DOTALL)
    assert result != text, pattern
    return result


# The nodes find only the programs that the test links into their folder.
pytestmark = pytest.mark.site(variables={"PATH": lambda site: str(site.dir)})


@pytest.fixture(scope="module")
def provider(site):
    return Provider(site.dir, site.base + 1446)


@pytest.fixture(scope="module")
def xmlsec():
    return Path(PARAMS.xmlsec or need("xmlsec1")).absolute()


def test_metadata_are_exchanged(site, provider, xmlsec):
    path, metadata = site.dir / "idp.xml", provider.metadata()
    options = ["--metadata", path, "--domain", DOMAIN, "--user-host", f"https://{host(site, 'https').upper()}/mail"]

    def refused(text, reason):
        path.write_text(text)
        code, _, error = site.ask(1, "saml", "set", "staff", *options, check=False)
        assert code == 2 and reason in error, (code, error)

    assert "XMLSEC_MISSING" not in str(site.status(1))
    refused(metadata, "needs the program xmlsec1")
    (site.dir / "xmlsec1").symlink_to(xmlsec)
    refused("<html></html>", "exactly one SAML 2.0 identity provider")
    refused(metadata[:-5], "cannot read the XML")
    refused(changed(metadata, "HTTP-Redirect", "SOAP"), "HTTP-Redirect")
    refused(changed(metadata, '"signing"', '"encryption"'), "signing certificates")
    refused(changed(metadata, "https://idp", "http://idp"), "https://HOST")
    path.write_text(metadata, encoding="utf-16")
    configure(site, *options)
    site.web_client("admin").get("/login/saml?provider=staff").expect(403, "this host")
    assert "/login/saml" not in WebClient(site.address(1, "https")[1], host="other.test").get("/account/login").html
    own = configure(site, "--console-host", host(site, "admin"))
    assert site.web_client("https", 2).get("/account/login/saml/metadata/staff").html == own.strip()
    provider.register(own)
    site.ask(1, "admin", "add", f"anna@{DOMAIN}")
    return True


def test_chromium_logs_in_through_a_provider_on_another_site(site):
    with Browser(site.dir, site.base + 1999, hosts=["localhost", "idp.test"]) as browser:
        for service, path, user in ("https", "/account/rules", site.user(1)), ("admin", "/domains", f"anna@{DOMAIN}"):
            url = f"https://{host(site, service)}{path}"
            browser.open(url)
            browser.click("a[href*='/login/saml']")
            browser.type("[name=user]", user + ENTER)
            browser.wait("the return", lambda: browser.call("GET", "/url"), url)
            browser.wait("the name", lambda user=user: user in browser.texts("body")[0], True)
    assert "SAML" in console(site, "auditor").get("/audit?action=login").text


def test_the_response_the_assertion_or_both_may_be_signed(site, provider):
    user = site.user(1)
    attributes = {"displayName": ['Änne <&> "Ли"\n\t'], "isMemberOf": [f"group {it}" for it in range(300)]}
    for options in {}, RESPONSE_ONLY, {"sign_response": True}:
        log_in(site, provider, user, attributes=attributes, **options).page.expect(text=user)
    # Default namespaces as in Entra ID and AD FS, a list of prefixes, space around a value, and a fast clock.
    login = Login(site)
    response = provider.respond(login.url, user, {"sn": ["Lee"]})
    for found, uri in (
        (ASSERTION, "urn:oasis:names:tc:SAML:2.0:assertion"),
        (SIGNATURE, "http://www.w3.org/2000/09/xmldsig#"),
    ):
        text, prefix = found.search(response).group(0, 1)
        response = response.replace(text, text.replace(f"{prefix}:", "").replace(" ", f' xmlns="{uri}" ', 1))
    prefixes = r'\1><InclusiveNamespaces xmlns=\2 PrefixList="xs xsi"/></Transform>'
    response = changed(response, r'(<Transform Algorithm=("[^"]*c14n#"))/>', prefixes)
    response = changed(response.replace(user, f"\n  {user}\n"), 'NotBefore="[^"]*', f'NotBefore="{instant(40)}')
    login.post(provider.sign_again(response).replace("\n", "\r\n")).expect(text=user)


def test_the_layouts_of_common_providers_are_accepted(site, provider):
    path, user = site.dir / "federation.xml", site.user(1)
    path.write_text(federation_metadata(provider), encoding="utf-8")
    own = configure(site, "--metadata", path, "--encryption", "on")
    assert len(listed(site)[0]["certificates"]) == 1
    certificate = b64decode(re.search("<X509Certificate>([^<]*)", own)[1])
    try:
        for shape in SHAPES.values():
            login = Login(site)
            response = shape.respond(provider, login.url, user.title())
            login.refuses(response.replace(user.title(), site.user(2)), "signature is wrong")
            login.post(response).expect(text=user)
            login, shape = Login(site), shape if "Response" in shape.signed else replace(shape, signed=BOTH)
            login.post(shape.respond(provider, login.url, user, certificate)).expect(text=user)
    finally:
        configure(site, "--encryption", "off")


def test_rsa_oaep_takes_its_digest_and_mask_from_the_response(site, provider):
    user, oaep = site.user(1), f"{XENC11}rsa-oaep"
    own = configure(site, "--encryption", "on")
    certificate = b64decode(re.search("<X509Certificate>([^<]*)", own)[1])

    def respond(transport):
        login = Login(site)
        return login, SHAPES["Keycloak"].respond(provider, login.url, user, certificate, transport)

    try:
        for transport in (
            KeyTransport(oaep, SHA256, SHA256),  # Keycloak's default
            KeyTransport(oaep, None, None),
            KeyTransport(oaep, None, SHA224),
            KeyTransport(oaep, SHA512, SHA384),
            KeyTransport(oaep, SHA384, SHA512),
            KeyTransport(oaep, SHA256, SHA1),
            KeyTransport(oaep, SHA1, None, b"\xfflabel"),
            KeyTransport(digest=SHA256),
        ):
            login, response = respond(transport)
            login.post(response).expect(text=user)
        assert f'"{oaep}"' in own
        for transport, reason in (
            (KeyTransport(f"{XENC}rsa-1_5"), "use RSA-OAEP"),
            (KeyTransport(mask=SHA256), "choose rsa-oaep with SHA-256"),
        ):
            login, response = respond(transport)
            login.refuses(response, reason)
        configure(site, "--encryption", "off")
        configure(site, "--encryption", "on")
        login, response = respond(KeyTransport(oaep, SHA256, SHA256))
        login.refuses(response, "cannot decrypt")
    finally:
        configure(site, "--encryption", "off")


def test_unsigned_altered_and_additional_assertions_are_refused(site, provider):
    login, user, other = Login(site), site.user(1), site.user(2)
    login.refuses(provider.respond(login.url, user, sign_assertion=False), "neither the response nor")
    for options in RESPONSE_ONLY, {"sign_response": True}, {}:
        response = provider.respond(login.url, user, **options)
        login.refuses(response.replace(user, other), "signature is wrong")
        signed = ASSERTION.search(response)[0]
        extra = SIGNATURE.sub("", signed).replace(user, other)
        for both in extra + signed, signed + extra, f"<a>{signed}</a>{extra}":
            login.refuses(response.replace(signed, both), "exactly one assertion")
    for pattern, replacement, reason in (
        (' URI="#', ' URI="#other', "does not refer"),
        ("xmldsig#enveloped-signature", "xmldsig#base64", "not supported"),
        ("rsa-sha256", "hmac-sha256", "not supported"),
        (r"\?>", "?><!DOCTYPE a>", "DTD"),
        ("status:Success", "status:RequestDenied", "RequestDenied"),
        ('Destination="', 'Destination="x', "destination"),
        (user, "<a>" * 40, "nested too deeply"),
    ):
        login.refuses(changed(response, pattern, replacement), reason)
    longer = provider.respond(login.url, f"{other}.org")
    login.refuses(longer.replace(other, f"{other}<!---->"), "none of the provider's domains")
    login.post(response).expect(text=user)


def test_a_signed_assertion_must_be_current_and_for_this_login(site, provider):
    login, other = Login(site), Login(site)
    response = provider.respond(login.url, site.user(1))
    for pattern, replacement, reason in (
        ('(Conditions [^>]*NotOnOrAfter=")[^"]*', rf"\g<1>{instant(-62)}", "assertion has expired"),
        ('(Data [^>]*NotOnOrAfter=")[^"]*', rf"\g<1>{instant(-62)}", "assertion has expired"),
        ("AuthnInstant=", f'SessionNotOnOrAfter="{instant(-62)}" AuthnInstant=', "assertion has expired"),
        (' NotOnOrAfter="[^"]*"', "", "never expires"),
        ('NotBefore="[^"]*', f'NotBefore="{instant(600)}', "not valid yet"),
        ("/saml/staff<", "/saml/other<", "audience"),
        ("AudienceRestriction", "ProxyRestriction", "audience"),
        ('Recipient="', 'Recipient="x', "recipient"),
        ('(Data [^>]*)InResponseTo="[^"]*"', r"\1", "another browser"),
        (ISSUER, "urn:other", "issuer"),
        ("cm:bearer", "cm:holder-of-key", "bearer"),
        ("AuthnStatement", "Statement", "AuthnStatement"),
    ):
        login.refuses(provider.sign_again(changed(response, pattern, replacement)), reason)
    other.refuses(response, "another browser")
    ids = [provider.parse(it.url)["in_response_to"] for it in (login, other)]
    other.refuses(response.replace(*ids, 1), "another browser")
    other.cookies = {}
    other.refuses(response, "another browser")
    login.post(provider.sign_again(response)).expect(text=site.user(1))


def test_any_node_takes_a_response_but_only_once(site, provider):
    for service, user in ("admin", f"anna@{DOMAIN}"), ("https", site.user(1)):
        login = Login(site, service)
        response = provider.respond(login.url, user)
        login.post(response, 3).expect(text=user)
        for node in 1, 2, 3:
            login.refuses(response, "already used", node)
    login = Login(site)
    response = provider.respond(login.url, user)
    with ThreadPoolExecutor(6) as pool:
        statuses = sorted(pool.map(lambda node: login.post(response, node).status, [1, 2, 3] * 2))
    assert statuses == [200] + [403] * 5, statuses


def test_an_unsolicited_response_only_begins_a_login(site, provider):
    for wanted, reached in ("/account/rules", "/account/rules"), ("//other.test", "/account"):
        login = Login(site)
        login.cookies = {}
        page = login.post(provider.respond(login.url, site.user(2), in_response_to=None), RelayState=wanted).expect(303)
        login.cookies = login.web.cookies
        assert not any("session" in name for name in login.cookies)
        page = login.post(provider.respond(page.headers["Location"], site.user(1)))
        assert page.expect(text=site.user(1)).path == reached


def test_an_applications_demand_for_a_new_login_reaches_the_provider(site, provider):
    for wanted, forced in ("/oidc/authorize?state=a", None), ("/oidc/authorize?prompt=login&state=a", "true"):
        assert provider.request(Login(site, query=urlencode({"next": wanted})).url).force_authn == forced, wanted


def test_the_address_may_be_an_attribute(site, provider):
    one, two = site.user(1), site.user(2)
    log_in(site, provider, "opaque", attributes={"mail": ["me@private.test", one]}).page.expect(text=one)
    log_in(site, provider, "opaque", attributes={"mail": [one, two]}).page.expect(403, "several addresses")
    log_in(site, provider, "opaque").page.expect(403, "no address")
    log_in(site, provider, one, attributes={"mail": [two]}).page.expect(text=one)
    configure(site, "--address-attribute", "upn")
    log_in(site, provider, one, attributes={"upn": [two]}).page.expect(text=two)
    log_in(site, provider, one).page.expect(403, "no address in upn")
    configure(site, "--address-attribute", "")


def test_domains_tenants_and_second_factors_hold(site, provider):
    site.ask(1, "tenant", "add", "acme")
    site.ask(1, "domain", "add", "acme.test")
    site.ask(1, "tenant", "assign", "acme.test", "acme")
    site.ask(1, "admin", "add", "own@acme.test", "--tenant", "acme")
    site.ask(1, "admin", "add", "cluster@acme.test")
    site.ask(1, "account", "disable", site.user(4))
    log_in(site, provider, "own@acme.test", "admin").page.expect(403, "domains")
    configure(site, "--domain", f"{DOMAIN},acme.test")
    for user, status in ("own@acme.test", 200), ("cluster@acme.test", 403), (site.user(1), 403):
        log_in(site, provider, user, "admin").page.expect(status, user)
    log_in(site, provider, site.user(4)).page.expect(403, site.user(4))
    assert "SAML" in site.ask(1, "domain", "remove", "acme.test", "--yes", check=False)[2]
    secret = turn_on_totp(log_in(site, provider, site.user(3)))
    web = log_in(site, provider, site.user(3))
    web.submit("/account/login/verify", code=totp(secret, 30)).expect(text=site.user(3))


def test_sha1_needs_consent(site, provider):
    for option in "sign_alg", "digest_alg":
        log_in(site, provider, site.user(1), **{option: None}).page.expect(403, "SHA-1")
    configure(site, "--allow-sha1", "on")
    log_in(site, provider, site.user(1), sign_alg=None, digest_alg=None).page.expect(text=site.user(1))


def test_assertions_may_be_encrypted_in_a_signed_response(site, provider):
    user, options = site.user(1), {"encrypt_assertion": True, "sign_response": True}
    own = configure(site, "--encryption", "on")
    assert configure(site, "--label", "Staff") == own
    provider.register(own)
    log_in(site, provider, user, **options).page.expect(text=user)
    log_in(site, provider, user, encrypt_assertion=True).page.expect(403, "must be signed")
    login, certificate = Login(site), b64decode(re.search("<X509Certificate>([^<]*)", own)[1])
    response = provider.respond(login.url, "opaque", {"mail": [user]}, **RESPONSE_ONLY)
    login.post(provider.encrypt_with_gcm(response, certificate), 2).expect(text=user)
    for state, reason in ("off", "encryption is off"), ("on", "cannot decrypt"):
        configure(site, "--encryption", state)
        log_in(site, provider, user, **options).page.expect(403, reason)
    provider.register(configure(site, "--encryption", "off"))


def test_only_configured_certificates_count_and_they_roll_over(site, provider):
    own = configure(site)

    def accepts(key):
        provider.register(own, key)
        page = log_in(site, provider, site.user(1)).page
        assert page.status == 200 or "signature is wrong" in page.text, page.text
        return page.status == 200

    assert not accepts("second")
    configure(site, "--certificate", site.dir / "second.pem", "--certificate", site.dir / "tls.pem")
    assert [accepts(key) for key in ("first", "second", "tls")] == [False, True, True]
    provider.published = ["tls", "second"]
    configure(site, "--metadata", f"https://127.0.0.1:{provider.port}/metadata", "--metadata-ca", site.dir / "tls.pem")
    assert [accepts(key) for key in ("first", "second", "tls")] == [False, True, True]
    provider.published = ["first"]
    wait_for("the new certificate", lambda: accepts("first"), 60, 1)
    assert not accepts("second")
    provider.close()
    assert "cannot fetch" in site.ask(2, "saml", "test", "staff", check=False)[2]
    provider.register(own)
    login = Login(site)
    login.post(provider.respond(login.url, site.user(1)), 2).expect(text=site.user(1))


def test_wrong_responses_from_one_network_do_not_keep_others_out(site, provider):
    login, link = Login(site), site.dir / "xmlsec1"
    wrong = provider.respond(login.url, site.user(1)).replace(site.user(1), site.user(2))
    headers = {"Host": host(site, "https"), "Content-Type": "application/x-www-form-urlencoded"}
    headers["Cookie"] = "; ".join(f"{name}={value}" for name, value in login.cookies.items())

    def post(_):
        options = {"context": login.web.tls, "source_address": ("127.0.1.1", 0), "timeout": timing.limit(60)}
        client = http.client.HTTPSConnection("127.0.0.1", login.web.port, **options)
        form = urlencode({"SAMLResponse": encodebytes(wrong.encode())})
        client.request("POST", "/account/login/saml/acs/staff", form, headers)
        return client

    fast = link.rename(site.dir / "fast")
    try:
        link.write_text(f'#!/bin/sh\n/bin/sleep 1\nexec {fast} "$@"\n')
        link.chmod(0o755)
        response = provider.respond(login.url, site.user(1))
        with ThreadPoolExecutor(8) as pool:
            clients = list(pool.map(post, range(40)))
        login.post(response).expect(text=site.user(1))
        assert {client.getresponse().status for client in clients} == {403}
    finally:
        fast.replace(link)


def test_a_node_without_xmlsec1_says_so(site, provider):
    hidden = (site.dir / "xmlsec1").rename(site.dir / "hidden")
    try:
        wait_for("the health check", lambda: "XMLSEC_MISSING" in str(site.status(1)), 30)
        log_in(site, provider, site.user(1)).page.expect(403, "needs the program xmlsec1")
    finally:
        hidden.rename(site.dir / "xmlsec1")
    wait_for("its end", lambda: "XMLSEC_MISSING" not in str(site.status(1)), 60)


def test_a_survivor_logs_people_in_and_no_node_takes_a_replay(site, provider):
    site.ask(1, "setting", "set", "survivor_after", 5)
    earlier, used = Login(site), []
    spent = provider.respond(earlier.url, site.user(1))
    earlier.post(spent, 2).expect(text=site.user(1))
    site.wait_equal()
    site.kill(2, 3)
    try:
        wait_for("survivor mode", lambda: "GROUP_ALONE" in str(site.status(1)), 120, 1)
        earlier.post(spent).expect(503)
        for service, user in ("https", site.user(1)), ("admin", f"anna@{DOMAIN}"):
            login = Login(site, service)
            response = provider.respond(login.url, user)
            login.post(response).expect(text=user)
            login.refuses(response, "already used")
            used.append((login, response))
    finally:
        site.restart(2, 120)
        site.restart(3, 120)
    site.wait_equal(120)
    for login, response in used:
        login.refuses(response, "already used")
        login.refuses(response, "another node", 2)
        login.cookies = {name: value.split(".")[0] for name, value in login.cookies.items()}
        login.refuses(response, "another browser", 2)


def test_the_console_manages_providers(site, provider):
    web = console(site, "owner")
    web.get("/oidc")
    form = dict(web.follow("/oidc/saml").expect(text=ISSUER).forms)["/oidc/saml/add"]
    form |= {"domains": DOMAIN, "user_hosts": "mail.test"}
    web.upload("/oidc/saml/add", form | {"name": "Staff"}, "metadata", provider.metadata().encode()).expect(400)
    stale = web.upload("/oidc/saml/add", form | {"name": "second"}, "metadata", provider.metadata().encode())
    stale.expect(text="https://mail.test/account/login/saml/acs/second")
    web.submit("/oidc/saml/save", user_hosts="other.test").expect(text="https://other.test/account")
    assert 'entityID="https://mail.test/saml/second"' in web.follow("/oidc/saml/metadata").html
    web.page = stale
    web.submit("/oidc/saml/save", label="Lost").expect(409)
    web.get("/oidc/saml")
    web.submit("/oidc/saml/test", name="second").expect(text="usable")
    web.submit("/oidc/saml/remove", name="second").expect()
    login = Login(site)
    site.ask(1, "saml", "remove", "staff", "--yes")
    login.refuses(provider.respond(login.url, site.user(1)), "no SAML provider")
    assert listed(site) == []
