"""API tokens, `everpost --url`, and the console's link and port in a quickstart."""

import json
import os
import re
import ssl
import subprocess
from hashlib import sha256
from urllib.parse import urlsplit

import pytest
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import ADMIN_PASSWORD, Api, add_administrator, console, token
from harness.webclient import WebClient
from testsite import DOMAIN, PASSWORD, fetch_all, message


def remote(site, secret, *arguments, code=0, trust=None):
    """Runs a command through `--url`; returns all that it prints."""
    trust = ["--api-ca", site.ca] if trust is None else trust
    command = [site.binary, "--url", f"https://{site.node(1)['admin']}/", *trust, *arguments]
    environment = {**os.environ, "EVERPOST_TOKEN": secret}
    done = subprocess.run(command, env=environment, input="", capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, (arguments, done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


def status(api):
    return api.request("GET", "/v1/domains")[0]


pytestmark = pytest.mark.site(nodes=1, users=2)


def test_an_older_quickstart_gets_its_console(site):
    site.everpost("quickstart", "stop")
    path = site.config(1)
    older = re.sub(r"(?m)^(admin|https) = .*\n", "", path.read_text())
    path.write_text(older)
    printed = site.everpost("quickstart", "--detach")
    site.read()
    assert site.info["admin_link"] in printed and path.read_text() == older
    link = urlsplit(site.info["admin_link"])
    assert (link.hostname, link.port) == ("localhost", site.base + 1443)
    client = WebClient(link.port)
    client.use_link(f"{link.path}?{link.query}", ADMIN_PASSWORD).expect()
    assert "admin_link" not in json.loads(site.everpost("--json", "quickstart", "--detach"))
    client.get("/tokens").expect(text="No tokens yet")
    WebClient(site.base + 1444).log_in(site.user(1), PASSWORD, "/account").expect(text=site.user(1))


def test_the_console_creates_and_revokes_a_token(site):
    client = console(site, "anna")
    client.get("/tokens")
    page = client.submit("/tokens/add", name="<b>billing</b>", role="read-only", current=ADMIN_PASSWORD).expect()
    api = Api(client.port, re.search(r"everpost_\w+", page.html)[0])
    assert status(api) == 200
    assert api.request("POST", "/v1/domains", {"domain": "new.test"})[0] == 403
    assert api.token not in client.get("/tokens").expect(text="<b>billing</b>").html
    # The API takes no session cookie.
    client.get("/v1/domains").expect(401)
    client.get("/tokens")
    client.submit("/tokens/remove", id=api.token.split("_")[1]).expect()
    assert status(api) == 401


def test_a_token_never_exceeds_its_administrator(site):
    add_administrator(site, "boris")
    owner = token(site, "admin", "rights")
    owner.call("POST", "/v1/tenants", {"name": "acme"})
    full = token(site, "boris")
    narrow = token(site, "boris", "narrow", "--role", "user-admin", "--tenant", "acme", "--expires", "1h")
    assert full.call("GET", "/v1/domains") and not narrow.call("GET", "/v1/domains")
    (own,) = narrow.call("GET", "/v1/tokens")
    assert narrow.request("DELETE", "/v1/tokens/" + full.token.split("_")[1])[0] == 404
    assert narrow.request("POST", "/v1/tokens", {"name": "more", "role": "owner"})[0] == 403
    assert full.request("POST", "/v1/tokens", {"name": "theirs", "administrator": "admin"})[0] == 403
    child = narrow.call("POST", "/v1/tokens", {"name": "child"})
    assert (child["role"], child["tenant"], child["expires"]) == ("user-admin", "acme", own["expires"])
    for change, expected in [
        ({"role": "user-admin"}, (401, 200)),
        ({"disabled": True}, (401, 401)),
        ({"role": "owner", "disabled": False}, (200, 200)),
    ]:
        owner.call("PUT", "/v1/administrators/boris", change)
        assert (status(full), status(narrow)) == expected, change
    owner.call("DELETE", "/v1/administrators/boris")
    add_administrator(site, "boris")
    assert status(full) == 401


def test_revoking_a_token_revokes_its_descendants(site):
    chain = [token(site, "admin", "first")]
    for name in "second", "third", "fourth":
        chain.append(Api(chain[0].port, chain[-1].call("POST", "/v1/tokens", {"name": name})["secret"]))
    assert [status(api) for api in chain] == [200] * 4
    chain[0].call("DELETE", "/v1/tokens/" + chain[1].token.split("_")[1])
    assert [status(api) for api in chain] == [200, 401, 401, 401]


def test_a_token_expires(site):
    api = token(site, "admin", "short", "--expires", "1s")
    wait_for("the expiry", lambda: status(api) == 401, 30, 0.2)
    assert "expired" in remote(site, api.token, "domain", "list", code=77)
    assert site.everpost("token", "add", "long", "--admin", "admin", "--expires", "367d", check=False)[0] == 2


def test_the_command_line_verifies_the_node(site):
    secret = token(site, "admin", "trust").token
    assert "--api-ca" in remote(site, secret, "status", trust=[], code=69)
    assert "fingerprint" in remote(site, secret, "status", trust=["--api-fingerprint", "0" * 64], code=69)
    pin = sha256(ssl.PEM_cert_to_DER_cert((site.dir / "tls/mail.pem").read_text())).hexdigest()
    assert remote(site, secret, "domain", "list", trust=["--api-fingerprint", pin]) == site.everpost("domain", "list")
    assert "EVERPOST_TOKEN" in remote(site, "", "status", code=2)
    assert "--url" in remote(site, secret, "quickstart", "stop", code=2)
    path = site.dir / "token.txt"
    path.write_text(secret + "\r\n", encoding="utf-16")
    remote(site, "", "token", "remove", "trust", "--yes", "--token-file", path)
    remote(site, secret, "status", code=77)


def test_backup_import_and_export_work_remotely(site):
    secret = token(site, "admin", "transfer").token
    sent = message("large", 3_000_000)
    site.deliver(1, [1], sent)
    remote(site, secret, "export", "maildir", "--account", site.user(1), "--to", site.dir / "maildir")
    remote(site, secret, "import", "maildir", site.user(2), next((site.dir / "maildir").rglob("cur")).parent)
    remote(site, secret, "backup", "create", "--to", site.dir / "backup")
    remote(site, secret, "account", "remove", site.user(2), "--yes")
    remote(site, secret, "backup", "restore", "--from", site.dir / "backup", "--account", site.user(2), "--yes")
    with site.imap(1, 2, select="INBOX") as client:
        ((_, stored),) = fetch_all(client)
    assert stored.endswith(sent)


def test_a_full_restore_keeps_the_token_that_runs_it(site):
    site.deliver(1, [1], message("kept"))
    site.everpost("backup", "create", "--to", site.dir / "full")
    with running_site(nodes=1, users=0) as empty:
        empty.everpost("domain", "remove", DOMAIN, "--yes")
        remote(empty, token(empty, "admin").token, "backup", "restore", "--from", site.dir / "full", "--yes")
        assert empty.find_message(1, 1, "kept")
