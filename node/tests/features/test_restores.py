"""Restores, migrations and rules find accounts, folders and files by identity, and revive nothing that was revoked."""

import json

import pytest
from harness.jmapclient import User, message
from harness.webadmin import token

pytestmark = pytest.mark.site(nodes=1, users=1)


def subjects(user):
    ids = user.call("Email/query")["ids"]
    return sorted(email["subject"] for email in user.call("Email/get", ids=ids, properties=["subject"])["list"])


def dav(user, method, path, body=None, owner=None, to=None):
    root = f"/dav/files/{(owner or user).address}/"
    return user.http(method, root + path, body, to and {"Destination": root + to})


def share_folder(browser, folder, grantee, rights):
    body = json.dumps({"grantee": grantee.address, "rights": rights})
    browser.http("POST", f"/mail/api/drive/shares?path={folder}", body, {"Content-Type": "application/json"}).expect(
        200
    )


def test_a_namesake_gets_the_leavers_mail_only_on_request(server, tmp_path):
    server.admin("domain", "add", "namesake.test")
    leaver = server.user(address="ann@namesake.test")
    leaver.deliver(message("old"))
    server.admin("backup", "create", "--to", tmp_path, "--domain", "namesake.test")
    server.admin("account", "remove", leaver.address, "--yes")
    newcomer = server.user(address=leaver.address)
    newcomer.deliver(message("new"))
    restore = "backup", "restore", "--from", tmp_path, "--yes"
    server.site.expect_exit(0, *restore, "--domain", "namesake.test", error="ann@namesake.test is left out")
    server.site.expect_exit(73, *restore, "--account", leaver.address, error="--same-person")
    assert subjects(newcomer) == ["new"]
    server.admin(*restore, "--account", leaver.address, "--same-person")
    assert subjects(newcomer) == ["new", "old"]
    # From now on they are one person.
    server.admin(*restore, "--account", leaver.address)


def test_a_removed_account_returns_without_what_was_revoked(server, tmp_path):
    owner, former, current = server.user(), server.user(), server.user()
    browser = owner.browser()
    dav(owner, "MKCOL", "Team").expect(201)
    for colleague in former, current:
        share_folder(browser, "Team", colleague, "read")
        server.admin("share", "add", owner.address, colleague.address)
    server.admin("account", "forward", owner.address, "--to", former.address, "--keep-copy")
    server.admin("backup", "create", "--to", tmp_path, "--account", owner.address)
    share_folder(browser, "Team", former, None)
    server.admin("share", "remove", owner.address, former.address)
    server.admin("account", "forward", owner.address, "--stop")
    server.admin("account", "remove", owner.address, "--yes")
    server.admin("backup", "restore", "--from", tmp_path, "--account", owner.address, "--yes")
    owner.deliver(message("later"))
    for colleague, status, accounts in (former, 404, 1), (current, 207, 2):
        assert colleague.http("PROPFIND", f"/dav/files/{owner.address}/Team/", headers={"Depth": "0"}).status == status
        assert len(User(server, colleague.address).session["accounts"]) == accounts
    assert former.address not in server.admin("account", "forward", owner.address)


def test_a_job_does_not_reach_the_next_holder_of_an_address(server):
    first = server.user()
    account_id = server.json("account", "show", first.address)["id"]
    server.admin("account", "remove", first.address, "--yes")
    server.user(address=first.address)
    connection = server.site.admin_connection(1)
    connection.request("GET", f"/v1/accounts/{first.address}/mail", headers={"Everpost-Account-Id": account_id})
    assert "another account" in connection.getresponse().read().decode()
    connection.close()


def test_a_rule_follows_its_folder(server):
    user = server.user().browser()
    folder = user.create("Mailbox", name="Clients")
    user.web.get("/account/rules")
    user.web.submit("/account/rules", part="subject", text="order", then="move:Clients").expect()
    user.call("Mailbox/set", update={folder: {"name": "Customers"}})
    user.create("Mailbox", name="Clients")
    for count in 1, 2:
        user.deliver(message("order"))
        assert user.get("Mailbox", folder)["totalEmails"] == count
        # Saving the rules again keeps the folder.
        user.web.get("/account/rules")
        user.web.submit("/account/rules", part="subject", text="other", then="move:INBOX").expect()


def test_a_lock_ends_with_its_share(server):
    owner, colleague = server.user().browser(), server.user()
    files = User(server, owner.address)
    dav(files, "MKCOL", "Team").expect(201)
    share_folder(owner, "Team", colleague, "write")
    scope = "<lockscope><exclusive/></lockscope><locktype><write/></locktype>"
    dav(colleague, "LOCK", "Team/plan", f'<lockinfo xmlns="DAV:">{scope}</lockinfo>', owner).expect(201)
    assert b"lock-token-submitted" in dav(files, "PUT", "Team/plan", b"new").expect(423).body
    share_folder(owner, "Team", colleague, None)
    dav(files, "PUT", "Team/plan", b"new").expect(204)


def test_only_an_owner_changes_the_account_of_a_journal(server):
    archive, other = server.user(), server.user()
    server.admin("journal", "set", server.domain, archive.address)
    server.admin("admin", "add", "desk", "--role", "user-admin")
    desk = token(server.site, "desk")
    for method, path, body in ("DELETE", "", None), ("PUT", "/password", {"password": "another long phrase"}):
        assert desk.request(method, f"/v1/accounts/{archive.address}{path}", body)[0] == 403
    assert desk.request("DELETE", f"/v1/accounts/{other.address}")[0] == 200
    server.site.expect_exit(0, "account", "remove", archive.address, "--yes", error="kept a journal")
    server.admin("journal", "remove", server.domain)


def test_an_alias_is_no_pattern(server):
    server.site.expect_exit(0, "alias", "set", f"shop-*@{server.domain}", server.site.user(1), error="no pattern")
