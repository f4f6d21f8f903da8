"""Routes through Postfix and an OAuth provider: signatures, senders, logins, `route test` and imported DKIM keys."""

import base64
import itertools
import re

import pytest
from dsn import reports
from harness.messages import message_from
from harness.signers import Signers, split_signatures, txt
from harness.waiting import wait_for
from harness.webadmin import console
from outside import Postfix
from peers import oauth_relay as cloud
from testsite import DOMAIN, need, run_program

HOSTS = {"mx": "127.0.8.1", "first": "127.0.8.2", "second": "127.0.8.3"}
ZONE = [f"far A {HOSTS['mx']}", f"cloud A {cloud.ADDRESS}"]
ANNA = "anna@far.test"
# Each writes the file `private.key`. Those that print or write a DNS record give the expected public key.
KEY_COMMANDS = [
    "openssl genrsa -traditional -out private.key 2048",
    "openssl genrsa -out private.key 4096",
    "openssl genpkey -algorithm rsa -text -out private.key",
    "openssl genpkey -algorithm ed25519 -out private.key",
    "opendkim-genkey -s k && mv k.private private.key && cat k.txt",
    "dknewkey private && cat private.dns",
    "dknewkey --ktype ed25519 private && cat private.dns",
    "rspamadm dkim_keygen -s k -k private.key",
    "rspamadm dkim_keygen -s k -t ed25519 -k private.key",
    "rspamadm dkim_keygen -s k -t ed25519 | tee private.key",
]


class World:
    def __init__(self, site, stack):
        self.site, self.idents = site, (f"id{number}" for number in itertools.count())
        self.publish({})
        listeners = [(HOSTS[name], {"myhostname": f"{name}.far.test"}) for name in ("first", "second")]
        self.postfix = stack.enter_context(Postfix(site, "mx.far.test", ["far.test"], HOSTS["mx"], ["anna"], listeners))
        self.provider = cloud.Provider(site.authority, stack)
        self.signers = Signers(site.outside, "partner.test")
        site.everpost("alias", "set", f"away@{DOMAIN}", ANNA)

    def publish(self, keys):
        self.site.serve_dns([*ZONE, *(txt(*key) for key in keys.items())])

    def keys(self, state="active"):
        return {key["name"]: key["value"] for key in self.site.json("dkim", "list", DOMAIN) if key["state"] == state}

    def route(self, name, host, *options):
        route = f"smtp://{HOSTS[host]}:{self.site.relay_port}" if host in HOSTS else host
        self.site.everpost("route", "set", name, route, *options)
        self.site.wait_equal()

    def file(self, content):
        path = self.site.outside / next(self.idents)
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return path

    def oauth(self, path, *options):
        route = f"smtps://{cloud.USER}@{self.provider.host}"
        self.route("*", route, "--token-url", self.provider.url + path, "--client-id", cloud.CLIENT_ID, *options)

    def letter(self, author=None, size=2000):
        author = author or self.site.user(1)
        return message_from(author, next(self.idents), size)

    def arrived(self, text):
        mark = re.search(rb"X-E2E-Id: \S+\r\n", text)[0]

        def found():
            return [it for it in self.postfix.mail("anna") + self.provider.mail if mark in it]

        return wait_for(mark, found, 20, 0.1)[0]

    def submit(self, text=None):
        text = text or self.letter()
        self.site.submit(1, [ANNA], text)
        return self.arrived(text)

    def receive(self, sender, recipient, text):
        self.site.send(sender, [recipient], text, ["BODY=8BITMIME"])
        return self.arrived(text)

    def submit_with_null_sender(self):
        text = self.letter()
        with self.site.submission(1, self.site.user(1)) as client:
            client.sendmail("", [ANNA], text, ["BODY=8BITMIME"])
        return self.arrived(text)

    def remove_routes(self):
        for route in self.site.json("route", "list"):
            self.site.everpost("route", "remove", route["domain"], "--yes")
        self.site.wait_equal()


def algorithms(text):
    return re.findall(r"(?msi)^DKIM-Signature:.*?\ba=(\w+)-", text.split(b"\r\n\r\n")[0].decode("latin-1"))


def host_of(text):
    return re.search(rb"by (\w+)\.far\.test", text)[1].decode()


pytestmark = pytest.mark.site(users=1, outside=True)


@pytest.fixture(scope="module")
def world(site, stack):
    return World(site, stack)


@pytest.fixture(autouse=True)
def no_routes(world):
    world.remove_routes()


def test_the_outside_starts(world):
    """The fixture waits until its servers answer."""


@pytest.mark.parametrize("command", KEY_COMMANDS)
def test_an_imported_key_signs(world, command):
    need(command.split()[0])
    selector = next(world.idents)
    here = world.site.outside / selector
    here.mkdir()
    printed = run_program("sh", "-c", command, cwd=here).decode()
    algorithm = "ed25519" if "ed25519" in command else "rsa"
    if command.startswith("openssl"):
        public = run_program("openssl", "pkey", "-in", here / "private.key", "-pubout", "-outform", "DER")
        printed = ";p=" + base64.b64encode(public if algorithm == "rsa" else public[-32:]).decode()
    public = re.search(r";p=([\w+/=]+)", re.sub(r'[\s"]', "", printed))[1]
    record = {f"{selector}._domainkey.{DOMAIN}": f"v=DKIM1; k={algorithm}; p={public}"}
    world.publish(record)
    world.site.json("dkim", "import", DOMAIN, here / "private.key", "--selector", selector)
    world.site.wait_equal()
    assert record.items() <= world.keys().items()
    fields, rest = split_signatures(world.submit().replace(b"\r\n", b"\n"))
    (field,) = (field for field in fields if f"s={selector};".encode() in field)
    assert world.signers.dkimpy_verifies(field + rest, record)


def test_wrong_keys_are_refused(world):
    def openssl(line, text=None):
        return run_program("openssl", *line.split(), input=text)

    key, before = openssl("genrsa 2048"), world.keys()
    world.publish({f"taken._domainkey.{DOMAIN}": "v=DKIM1; p=AAAA"})
    for content, selector, cause in (
        (key, "taken", "DNS does not show"),
        (key, "a; d=b", "selector is malformed"),
        (key[:500], "s", "`END` line"),
        (b"", "s", "no private key"),
        (openssl("pkey -pubout", key), "s", "public key"),
        (openssl("pkey -aes128 -passout pass:word", key), "s", "encrypted"),
        (openssl("genrsa 512"), "s", "1024 to 4096"),
        (openssl("ecparam -genkey -name prime256v1"), "s", "Ed25519 key or RSA"),
    ):
        arguments = "dkim", "import", DOMAIN, world.file(content), "--selector", selector
        code, _, error = world.site.everpost(*arguments, check=False)
        assert code == 2 and cause in error, (cause, code, error)
    assert world.keys() == before


def test_a_smart_host_gets_one_rsa_signature(world):
    assert algorithms(world.submit()) == ["rsa", "ed25519"]
    world.route("*", "first")
    before = world.keys()
    for is_published in False, False, True:
        if is_published:
            world.publish(world.keys("pending"))
        world.site.json("dkim", "rotate", DOMAIN)
        assert (world.keys() != before) == is_published
        world.site.wait_equal()
        for text in world.submit(), world.submit_with_null_sender():
            assert algorithms(text) == ["rsa"] and world.signers.dkimpy_verifies(text, world.keys()), text[:2000]


def test_signed_mail_keeps_one_signature(world):
    world.route("*", "first")

    def sign(text):
        return world.signers.dkimpy_sign(text, "rsa", "relaxed/relaxed")

    (world.site.outside / "client").mkdir()
    client = Signers(world.site.outside / "client", DOMAIN)
    text = world.submit(client.dkimpy_sign(world.letter(), "rsa", "relaxed/relaxed"))
    assert algorithms(text) == ["rsa"] and client.dkimpy_verifies(text, client.keys), text[:3000]
    (stale,), _ = split_signatures(world.submit().replace(b"\r\n", b"\n"))
    for signed in sign(world.letter()), sign(sign(world.letter(size=300_000))), stale + world.letter():
        text = world.submit(signed)
        assert algorithms(text) == ["rsa"] and world.signers.dkimpy_verifies(text, world.keys()), text[:3000]
    text = world.receive("bob@partner.test", f"away@{DOMAIN}", sign(world.letter("bob@partner.test")))
    assert algorithms(text) == ["rsa"] and world.signers.dkimpy_verifies(text, world.signers.keys), text[:3000]


def test_the_route_chooses_the_signatures(world):
    for host, choice, wanted in ("first", "both", ["rsa", "ed25519"]), ("first", "none", []), ("mx:", "rsa", ["rsa"]):
        world.route("*", host, "--dkim", choice)
        assert algorithms(world.submit()) == wanted
        tested = world.site.json("route", "test", ANNA, "--from", world.site.user(1))
        assert [name.split("-")[0] for name in tested.get("dkim_keys", [])] == wanted, tested


def test_the_recipient_goes_before_the_sender_and_the_default(world):
    world.route("from:other.test", "second")
    for name, route, host in ("*", "first", "first"), (f"from:{DOMAIN}", "second", "second"), ("far.test", "mx:", "mx"):
        world.route(name, route)
        forwarded = world.receive("bob@partner.test", f"away@{DOMAIN}", world.letter("bob@partner.test"))
        assert [host_of(text) for text in (world.submit(), world.submit_with_null_sender(), forwarded)] == [host] * 3
        assert world.site.json("route", "test", ANNA, "--from", world.site.user(1))["route_of"] == name


def test_route_test_claims_only_what_it_saw(world):
    def test(address):
        return world.site.everpost("route", "test", address, check=False)

    world.route("*", "first")
    delivered = world.postfix.delivered()
    code, out, _ = test(ANNA)
    assert code == 0 and "may still refuse" in out, out
    code, _, error = test("nobody@far.test")
    assert code == 1 and "550" in error, error
    world.submit()
    assert world.postfix.delivered() == delivered + 1
    world.route("*", f"smtp://127.0.8.99:{world.site.relay_port}")
    assert test(ANNA)[0] == 1


def test_no_mx_route_applies_to_a_local_domain(world):
    code, _, error = world.site.everpost("route", "set", DOMAIN, "mx:", check=False)
    assert code == 0 and "no effect" in error, error
    assert "no effect" in world.site.json("route", "list")[0]["problem"]
    tested = world.site.json("route", "test", f"away@{DOMAIN}")
    assert (tested["route"], tested["route_of"]) == ("local", None) and ANNA in tested["notes"][0], tested
    assert world.site.everpost("route", "test", f"nobody@{DOMAIN}", check=False)[0] == 1


def test_oauth_tokens_are_cached_until_revoked(world):
    provider, secret = world.provider, ("--client-secret-file", world.file(cloud.CLIENT_SECRET))
    refresh = "--refresh-token-file", world.file(provider.refresh_token + "\r\n")
    for options in (cloud.MICROSOFT, *secret), (cloud.GOOGLE, *secret, *refresh):
        world.oauth(*options)
        assert world.submit() in provider.mail
        world.site.ask(1, "route", "test", ANNA)
        provider.requests.clear()
        world.site.ask(1, "route", "test", ANNA)
        assert not provider.requests
        provider.tokens.clear()
        world.site.ask(1, "route", "test", ANNA)
        assert len(provider.requests) == 1


def test_oauth_failures_defer(world):
    site, text = world.site, world.letter()
    world.oauth(cloud.MICROSOFT, "--client-secret-file", world.file("hunter2 wrong"))
    site.submit(1, [ANNA], text)
    wait_for("the deferral", lambda: "invalid_client" in str(site.queue()), 20, 0.2)
    for outage, reason in (
        ((503, b"<html>"), "503"),
        ((200, b"<html>"), "no bearer token"),
        ((200, b" " * 100_000), "larger than"),
        ((200, {"access_token": "hunter2-unknown"}), "Authentication unsuccessful"),
    ):
        world.provider.outage = outage
        site.retry_queue()
        wait_for(reason, lambda reason=reason: reason in str(site.queue()), 20, 0.2)
    world.provider.outage = None
    world.route(
        "*", world.site.json("route", "list")[0]["route"], "--client-secret-file", world.file(cloud.CLIENT_SECRET)
    )
    site.retry_queue()
    assert world.arrived(text) in world.provider.mail and not reports(site, 1)


def test_the_console_sets_routes_and_imports_keys(world):
    web, provider = console(world.site, "root"), world.provider
    fields = dict(web.get(f"/domains/dkim?domain={DOMAIN}").forms)["/domains/dkim/import"]
    fields |= {"selector": "web", "force": "on"}
    web.upload("/domains/dkim/import", fields, "key", (world.site.outside / "rsa.pem").read_bytes())
    web.page.expect(200, "signatures fail until DNS shows this key at web._domainkey")
    web.get(f"/domains/dkim?domain={DOMAIN}").expect(200, "web._domainkey")
    web.get("/queue/routes")
    login = {"user": cloud.USER, "client_id": cloud.CLIENT_ID, "token_url": provider.url + cloud.MICROSOFT}
    route = {"scheme": "smtps", "host": provider.host, "password": cloud.CLIENT_SECRET}
    web.submit("/queue/routes", domain=DOMAIN, by_sender="on", **route, **login).expect(200, f"Mail from {DOMAIN}")
    assert "hunter2" not in web.follow("/queue/routes/edit").html
    web.submit("/queue/routes", **route).expect()
    web.submit("/queue/routes/test", **{"to": ANNA, "from": world.site.user(1)}).expect(200, "may still refuse")
    world.site.wait_equal()
    text = world.submit()
    assert text in provider.mail and b"s=web;" in text


def test_a_rotated_refresh_token_reaches_every_node(world):
    provider = world.provider
    provider.requests.clear()
    provider.lifetime = 0
    world.oauth(cloud.MICROSOFT, "--refresh-token-file", world.file(provider.refresh_token))
    for node in 1, 1, 2, 3:
        world.site.ask(node, "route", "test", ANNA)
    world.route("other.test", "mx:")
    world.site.kill(3)
    world.site.restart(3)
    world.site.ask(3, "route", "test", ANNA)
    assert len({form["refresh_token"] for form in provider.requests}) == 5
    provider.lifetime = 3599


def test_secrets_are_never_shown(world):
    world.oauth(cloud.GOOGLE, "--password-file", world.file("hunter2"), "--refresh-token-file", world.file("hunter2"))
    key = world.site.outside / "ed25519.key"
    world.site.json("dkim", "import", DOMAIN, key, "--selector", "audited", "--force")
    assert world.site.everpost("dkim", "import", DOMAIN, key, "--selector", "?", check=False)[0] == 2
    refused = f"smtp://u:hunter2:hunter2@h?token_url={world.provider.url}"
    assert world.site.everpost("route", "set", "*", refused, check=False)[0] == 2
    shown = [str(world.site.json(*line.split())) for line in ("route list", "setting list", "audit --limit 500")]
    assert all(cloud.CLIENT_ID in text for text in shown) and "audited" in shown[2]
    for text in shown + [path.read_text(errors="replace") for path in world.site.dir.rglob("*.log")]:
        assert "hunter2" not in text and "PRIVATE KEY" not in text and key.read_text() not in text
