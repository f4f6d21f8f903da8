"""The policy for public links, calendar feeds and files, of the cluster, a tenant and a domain."""

import contextlib
import smtplib
import subprocess
import time

import pytest
import timing
from harness.jmapclient import equal
from harness.messages import GTUBE
from harness.waiting import wait_for
from logins.web_sessions import administrator

from policies.support import STRONG, Customer, Page, change, served

LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'

pytestmark = pytest.mark.site(nodes=3, users=1)


@pytest.fixture
def acme(server):
    return Customer(server)


def test_links_and_feeds_that_exist_follow_the_switch_of_every_level(server, site, acme):
    ann, stranger = Page(acme.user("ann")), Page(server.user())
    urls, others = (ann.link(), ann.feed()), (stranger.link(), stranger.feed())
    for scope in [], ["--tenant", acme.name], ["--domain", acme.domain]:
        change(site, "policy", "set", *scope, "--links", "off")
        equal(served(site, *urls, *others), [404, 404] + [200 if scope else 404] * 2, scope)
        equal([ann.try_link().status, ann.try_feed().status], [403, 403])
        assert ann.api("drive/links", path="").json()[0]["isSuspended"]
        assert '"hasLinks":false' in ann.browser.web.get("/").html
        change(site, "policy", "set", *scope, "--links", "inherit")
        equal(served(site, *urls), [200, 200])
    acme.set("--links off")
    ann.api("drive/revoke", {"token": urls[0].removeprefix("/s/")}).expect(200)
    ann.try_feed(False).expect(200)
    acme.set("--links on")
    equal(served(site, *urls), [404, 404])


def test_a_longest_life_counts_from_the_creation(site, acme):
    ann = Page(acme.user("ann"))
    old = ann.link(), ann.feed()
    acme.set("--link-lifetime 30d")
    acme.set("--link-lifetime 7d", domain=True)
    for wanted, days in (None, 7), (int(time.time()) + 90 * 86400, 7), (int(time.time()) + 86400, 1):
        expires = ann.try_link(expires=wanted).expect(200).json()["expires"]
        assert abs(expires - time.time() - days * 86400) < 60, (wanted, expires)
    assert all(link["expires"] <= time.time() + 7 * 86400 for link in ann.api("drive/links", path="").json())
    equal(served(site, *old), [200, 200])
    acme.set("--link-lifetime 2s")
    wait_for("the end of the old links", lambda: served(site, *old) == [404, 404], 10, 0.3)
    for text in "30", "0s", "1M", "4000d", "soon":
        site.expect_exit(2, "policy", "set", "--link-lifetime", text, error="--link-lifetime")


def test_a_required_password_must_be_good_also_for_links_that_exist(site, acme):
    ann = Page(acme.user("ann"))
    ann.try_link(password="1").expect(400)
    plain, weak, good, feed = ann.link(), ann.link(password="password1"), ann.link(password=STRONG), ann.feed()
    visitor = site.web_client("https", 3)
    visitor.get(weak)
    visitor.submit(weak, password="password1").expect(200, "Download")
    acme.set("--link-password required")
    equal(served(site, plain, weak, feed, good), [404, 404, 404, 200])
    visitor.get(weak + "?download=1").expect(404)
    visitor.get(good)
    visitor.submit(good, password=STRONG).expect(200, "Download")
    for password in "", "1", "        ", "12345678", "Password1!", "x" * 5000:
        ann.try_link(password=password).expect(400)
    ann.try_feed().expect(403)
    ann.link(password=STRONG)


def test_a_tenant_only_tightens(site, acme):
    remote = acme.remote()

    def run(*options, command=remote):
        return subprocess.run(
            [*command, "policy", "set", *options], capture_output=True, text=True, timeout=timing.limit(60)
        )

    acme.set("--link-lifetime 30d --temporary-aliases off")
    acme.set("--links off --link-password required", domain=True)
    before = acme.effective()
    for scope in [], ["--tenant", acme.name], ["--domain", acme.domain]:
        for options in ["--link-lifetime", "31d"], ["--temporary-aliases", "on"]:
            answer = run(*scope, *options)
            assert answer.returncode == 77 and "only tighten" in answer.stderr, answer
        inherit = ["--links", "inherit", "--link-lifetime", "inherit", "--link-password", "inherit"]
        equal(run(*scope, *inherit).returncode, 0)
    equal(run("--domain", acme.domain, "--links", "on").returncode, 77)
    equal(run("--domain", "example.test", "--links", "off").returncode, 77)
    equal(run("--files", "off", command=acme.remote("user-admin")).returncode, 77)
    equal(acme.effective(), before)
    equal(run("--link-lifetime", "1d", "--files", "off").returncode, 0)
    equal(acme.effective(), before | {"link_lifetime": 86400, "files": False})
    equal(run("--link-lifetime", "inherit").returncode, 0)
    acme.set("--files inherit")
    equal(acme.effective(), before)
    site.expect_exit(0, "policy", "set", "--domain", acme.domain, "--link-lifetime", "60d", error="stays 30d")
    entries = site.json("audit", "--object", acme.domain)
    assert "policy.set" in str(entries) and "link_password" in str(entries), entries


def test_the_rules_of_a_former_tenant_end_with_it(site, acme):
    subprocess.run([*acme.remote(), "policy", "set", "--domain", acme.domain, "--links", "off"], check=True)
    acme.set("--files off", domain=True)
    site.ask(1, "tenant", "add", "buyer")
    site.ask(1, "tenant", "assign", acme.domain, "buyer")
    equal([acme.effective()[rule] for rule in ("links", "files")], [True, False])


def test_an_account_that_may_not_send_publishes_nothing(site, acme):
    ann = Page(acme.user("ann"))
    address, urls = ann.user.address, (ann.link(), ann.feed())

    def is_barred():
        page = Page(ann.user)
        equal([page.try_link().status, page.try_feed().status], [403, 403])
        wait_for("the end of the links", lambda: served(site, *urls) == [404, 404], 10)

    change(site, "account", "restrict", address, "--no-send")
    is_barred()
    change(site, "account", "restrict", address, "--none")
    equal(served(site, *urls), [200, 200])
    change(site, "filter", "set", "stop-after", "1", "--account", address)
    with contextlib.suppress(smtplib.SMTPDataError):
        site.send(address, ["a@remote.test"], f"From: {address}\r\n\r\n".encode() + GTUBE, login=True)
    wait_for("the stop", lambda: site.json("filter", "show", "--account", address)["stopped"], 30, 0.2)
    is_barred()


def test_files_are_switched_off_for_a_domain_and_kept(server, site, acme):
    other_domain = f"second.{acme.domain}"
    site.ask(1, "domain", "add", other_domain)
    site.ask(1, "tenant", "assign", other_domain, acme.name)
    ann, bob = Page(acme.user("ann")), Page(server.user(address=f"bob@{other_domain}"))
    link = ann.link()
    for owner, guest in (ann, bob), (bob, ann):
        owner.dav("MKCOL", "Team").expect(201)
        owner.api("drive/shares", {"grantee": guest.user.address, "rights": "write"}, path="Team").expect(200)
    ann.dav("LOCK", "Team/plan", LOCK, owner=bob.user).expect(201)
    acme.set("--files off", domain=True)
    for guest, owner in (ann, ann), (ann, bob), (bob, ann):
        assert guest.dav("PROPFIND", "Team/", owner=owner.user, Depth="0").status in (403, 404)
    ann.user.http("PROPFIND", f"/remote.php/dav/files/{ann.user.address}/", headers={"Depth": "0"}).expect(403)
    ann.api("drive/folder", path="").expect(403)
    assert '"hasFiles":false' in ann.browser.web.get("/").html
    equal(served(site, link), [404])
    bob.dav("PUT", "Team/plan", b"mine").expect(204)
    acme.set("--files inherit", domain=True)
    equal(ann.dav("GET", "note").body, b"content")


def test_a_lock_ends_when_its_holder_leaves_the_group(site, acme):
    ann, bob, team = Page(acme.user("ann")), Page(acme.user("bob")), f"team@{acme.domain}"
    site.ask(1, "user-group", "add", team)
    site.ask(1, "user-group", "members", team, "--add", bob.user.address)
    ann.dav("MKCOL", "Team").expect(201)
    ann.api("drive/shares", {"grantee": f"group:{team}", "rights": "write"}, path="Team").expect(200)
    bob.dav("LOCK", "Team/plan", LOCK, owner=ann.user).expect(201)
    ann.dav("PUT", "Team/plan", b"new").expect(423)
    assert b"opaquelocktoken" in ann.dav("PROPFIND", "Team/plan", Depth="0").body
    change(site, "user-group", "members", team, "--remove", bob.user.address)
    assert b"opaquelocktoken" not in ann.dav("PROPFIND", "Team/plan", Depth="0").body
    ann.dav("PUT", "Team/plan", b"new").expect(204)


def test_no_delete_refuses_a_move_over_a_file(site, acme):
    ann = Page(acme.user("ann"))
    for name in "a.txt", "b.odt":
        ann.dav("PUT", name, name.encode()).expect(201)
    change(site, "account", "restrict", ann.user.address, "--no-delete")
    root = f"/dav/files/{ann.user.address}/"
    ann.dav("MOVE", "a.txt", Destination=root + "b.odt").expect(403)
    ann.dav("MOVE", "a.txt", Destination=root + "c.txt").expect(201)
    equal(ann.dav("GET", "b.odt").body, b"b.odt")


def test_the_console_edits_what_its_administrator_may(site, acme):
    acme.set("--link-lifetime 30d")
    console = administrator(site, f"{acme.name}-console", "--tenant", acme.name)
    page = console.get("/policies").expect(200, "30 days")
    assert "example.test" not in page.text
    console.submit("/policies/save", link_lifetime="soon").expect(400, "duration")
    console.submit("/policies/save", link_lifetime="90d").expect(403, "only tighten")
    stale = console.get(f"/policies?domain={acme.domain}").expect()
    console.submit("/policies/save", links="off", link_password="required").expect()
    equal([acme.effective()[rule] for rule in ("links", "link_password", "link_lifetime")], [False, True, 30 * 86400])
    console.page = stale
    console.submit("/policies/save", files="off").expect(409)
    assert console.get("/policies?domain=example.test").status in (403, 404)


def test_policies_are_exported_applied_and_pruned(site, acme):
    ann, file = acme.user("ann").address, site.dir / "policies.toml"
    file.write_text(f"""
        [policies."*"]
        link_lifetime = "52 weeks"
        [policies."tenant:{acme.name}"]
        links = false
        [policies."{acme.domain.upper()}"]
        link_password = "required"
        hyphen_subaddresses = "on"
        [accounts."{ann}"]
        protocols = ["smtp", "IMAP"]
        send_only = true
        end_date = 2999-05-17
    """)
    site.ask(1, "config", "apply", file)
    assert "nothing to change" in site.ask(1, "config", "apply", file)
    equal([acme.effective()[rule] for rule in ("links", "link_password", "link_lifetime")], [False, True, 364 * 86400])
    exported = site.ask(1, "config", "export")
    for line in 'link_lifetime = "364d"', 'links = "off"', 'protocols = "imap, smtp"', 'end_date = "2999-05-17"':
        assert line in exported, exported
    file.write_text(exported)
    assert "nothing to change" in site.ask(1, "config", "apply", file, "--prune", "--yes")
    for text in '[policies."tenant:nobody"]\nlinks = false', '[policies."*"]\nlink_lifetime = "0s"':
        file.write_text(text)
        site.expect_exit(78, "config", "apply", file)
    file.write_text(f'[accounts."{ann}"]\nprotocols = "all"\nsend_only = false\nend_date = "never"\n')
    site.ask(1, "config", "apply", file)
    equal(site.json("account", "policy", ann), {"protocols": None, "send_only": False, "ends": None})
    file.write_text("[policies]\n")
    site.ask(1, "config", "apply", file, "--prune", "--yes")
    assert all(value is None for it in site.json("policy", "show") for value in it["rules"].values())
