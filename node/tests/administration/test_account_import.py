"""`account import`: lists of users, Dovecot's own hashes, Postfix's aliases and first passwords."""

import email
import json
import re

import pytest
from harness.waiting import wait_for
from outside import NameServer, Sink
from testsite import DOMAIN, message, need, run_program

from administration.imported_accounts import logs_in

SCHEMES = ["BLF-CRYPT", "SHA512-CRYPT", "SHA256-CRYPT", "SSHA", "SSHA512", "ARGON2I", "ARGON2ID", "PLAIN"]
SCHEMES += ["MD5-CRYPT", "PLAIN-MD5", "CRAM-MD5", "PBKDF2", "SCRAM-SHA-256"]
CHOSEN = "seven pale herons wade"


def hashed(scheme, password):
    return run_program(need("doveadm"), "-O", "pw", "-s", scheme, "-p", password).decode().strip()


def import_file(site, content, *options):
    path = site.dir / "accounts.txt"
    path.write_bytes(content)
    return site.ask(1, "account", "import", path, *options)


def replaced(site):
    return sum(path.read_text().count("hash replaced by argon2id") for path in site.dir.rglob("*.log"))


pytestmark = pytest.mark.site(users=1, outside=True)


def test_hashes_work_and_are_replaced_without_ending_the_session(site):
    lines = "".join(f"{scheme.lower()}:{hashed(scheme, 'old ' + scheme)}:1:1::/home::\n" for scheme in SCHEMES)
    assert "13 accounts added" in import_file(site, lines.encode(), "--domain", DOMAIN)
    assert not logs_in(site, 2, "ssha", "old SSHA512")
    sessions = [site.login(2, f"{scheme.lower()}@{DOMAIN}", "old " + scheme) for scheme in SCHEMES]
    wait_for("the hashes are replaced", lambda: replaced(site) == len(SCHEMES) - 1, 60)
    assert all(session.select()[0] == "OK" for session in sessions)
    assert all(logs_in(site, 3, scheme.lower(), "old " + scheme) for scheme in SCHEMES)
    site.ask(1, "account", "passwd", f"ssha@{DOMAIN}", "--password", "new")
    assert "0 accounts added, 13 already there" in import_file(site, lines.encode(), "--domain", DOMAIN)
    assert logs_in(site, 1, "ssha", "new")
    assert not logs_in(site, 1, "ssha", "old SSHA")


def test_one_bad_line_adds_nothing(site):
    good = f"Staff;;\r\nE-Mail;Password;Quota\r\nann@{DOMAIN};secret;1 GB\r\njoe@{DOMAIN};;\r\n"
    bad = f"bob@{DOMAIN};{hashed('PLAIN-MD4', 'x')};\r\neve@elsewhere.test;x;\r\n"
    refusal = ""
    try:
        import_file(site, (good + bad).encode("utf-16"))
    except RuntimeError as error:
        refusal = str(error)
    assert "line 5: the password hash is not" in refusal, refusal
    assert "line 6: domain elsewhere.test" in refusal, refusal
    assert "2 accounts would be added" in import_file(site, good.encode("utf-16"), "--dry-run")
    assert "ann@" not in site.ask(1, "account", "list")
    import_file(site, good.encode("utf-16"))
    assert logs_in(site, 3, "ann", "secret")
    assert not logs_in(site, 3, "joe", "decoy")
    more = (good + bad + f"kim@{DOMAIN};;\r\n").encode()
    report = json.loads(import_file(site, more, "--skip-invalid", "--json"))
    assert [row["address"] for row in report["added"]] == [f"kim@{DOMAIN}"]
    assert [row["line"] for row in report["skipped"]] == [5, 6]


def count(site, user):
    with site.login(1, f"{user}@{DOMAIN}", CHOSEN) as client:
        return int(client.select()[1][0])


def test_postfix_aliases_deliver_as_before(site):
    aliases, virtual = site.dir / "aliases", site.dir / "virtual"
    aliases.write_text('abuse: root\nroot: ida,\n  jan\nnobody: /dev/null\nbugs: "|/bin/track", ida\n')
    virtual.write_text(f"second.test anything\n@second.test jan@{DOMAIN}\nlea@{DOMAIN} lea@{DOMAIN} ida@{DOMAIN}\n")
    # Postfix accepts both files.
    config = site.outside / "main.cf"
    config.write_text("myhostname = old.example.test\n")
    for program, path in ("postalias", aliases), ("postmap", virtual):
        run_program(need(program), "-c", config.parent, path)
    site.ask(1, "domain", "add", "second.test")
    users = "user,password,aliases\n" + "".join(f"{name},{CHOSEN},{name}2\n" for name in ("ida", "jan", "lea"))
    options = "--json", "--domain", DOMAIN, "--aliases", aliases, "--aliases", virtual
    report = json.loads(import_file(site, users.encode(), *options))
    assert any("|/bin/track" in note["text"] for note in report["notes"]), report
    with site.smtp(1) as client:
        for recipient in [f"{name}@{DOMAIN}" for name in ("nobody", "abuse", "bugs", "lea2")] + ["any@second.test"]:
            client.sendmail("sender@outside.test", [recipient], message(recipient.split("@")[0]))
    wait_for("the mail arrives", lambda: [count(site, name) for name in ("ida", "jan", "lea")] == [3, 2, 1], 60)
    assert site.json("account", "show", f"nobody@{DOMAIN}")["messages"] == 0
    again = json.loads(import_file(site, users.encode(), *options))
    assert again["added"] == again["aliases"] == [], again


def choose_password(site, path):
    web = site.web_client("https", 2)
    web.get(path).expect(200, "Choose a password")
    web.submit("/account/login/link", password=CHOSEN, repeat=CHOSEN).expect()
    site.web_client("https", 3).get(path).expect(410)


def test_users_of_a_cloud_choose_their_passwords(site):
    text = "First Name [Required],Last Name [Required],Email Address [Required],Password [Required],"
    text += "Org Unit Path [Required],Status [READ ONLY],Change Password at Next Sign-In\r\n"
    text += f"Mia,Moss,mia@{DOMAIN},****,/,Active,False\r\nNed,Nash,ned@{DOMAIN},****,/,Suspended,False\r\n"
    text += f"Oda,Orr,oda@{DOMAIN},only for today,/,Active,True\r\n"
    report = json.loads(import_file(site, text.encode(), "--invite", "--json"))
    assert report["ignored_columns"] == ["Org Unit Path [Required]"]
    shown = site.json("account", "show", f"ned@{DOMAIN}")
    assert (shown["state"], shown["profile"]["name"]) == ("disabled", "Ned Nash")
    assert not logs_in(site, 2, "mia", "****")
    (invitation,) = report["invitations"]
    choose_password(site, invitation["path"])
    assert logs_in(site, 3, "mia", CHOSEN)

    assert not logs_in(site, 2, "oda", "only for today")
    web = site.web_client("https", 2)
    web.log_in(f"oda@{DOMAIN}", "only for today", "/account").expect(200, "is temporary")
    web.get("/account/vacation").expect(200, "is temporary")
    for new, status in ("only for today", 400), (CHOSEN, 200):
        web.submit("/account/security/password", current="only for today", password=new, repeat=new).expect(status)
    assert "is temporary" not in web.get("/account/vacation").expect().text
    assert logs_in(site, 2, "oda", CHOSEN)
    site.ask(2, "account", "expire-password", f"oda@{DOMAIN}")
    assert not logs_in(site, 2, "oda", CHOSEN)


def test_links_are_mailed_and_name_the_listener(site):
    def link_in_mail(to):
        (text,) = wait_for(to, lambda: [text for named, text in sink.transactions() if named == [to.encode()]], 60)
        assert b"DKIM-Signature" in text, text
        body = email.message_from_bytes(text[text.index(b"\nFrom: ") + 1 :]).get_payload(decode=True).decode()
        origin = f"https://localhost:{site.address(1, 'https')[1]}"
        return re.search(re.escape(origin) + r"(/account/login/link\S+)", body)[1]

    def imported(*options):
        return json.loads(import_file(site, text.encode(), "--json", "--domain", DOMAIN, *options))

    text = "Email Address,Recovery Email,Home Secondary Email\numa,,uma@home.test\nval,,\nwes,none,\n"
    with NameServer(site, ["home MX 10 mx.home", "mx.home A 127.0.7.1"]), Sink(site, "127.0.7.1") as sink:
        assert [row["invite_to"] for row in imported("--invite", "--dry-run")["added"]] == [None] * 3
        report = imported("--send-invitations")
        assert [link["sent_to"] for link in report["invitations"]] == ["uma@home.test", None, None], report
        assert [note["line"] for note in report["notes"] if "not mailed" in note["text"]] == [3, 4], report
        choose_password(site, link_in_mail("uma@home.test"))
        site.ask(1, "account", "invite", f"val@{DOMAIN}", "--send-to", "val@home.test")
        choose_password(site, link_in_mail("val@home.test"))
    assert logs_in(site, 2, "uma", CHOSEN) and logs_in(site, 2, "val", CHOSEN)


def test_docker_mailserver_brings_its_quotas_and_domain_aliases(site):
    accounts, virtual = site.dir / "postfix-accounts.cf", site.dir / "postfix-virtual.cf"
    accounts.write_text("".join(f"{name}@{DOMAIN}|{hashed('SHA512-CRYPT', CHOSEN)}\n" for name in ("xia", "yan")))
    (site.dir / "dovecot-quotas.cf").write_text(f"Xia@{DOMAIN}:10M\ngone@{DOMAIN}:1G\n")
    virtual.write_text(f"help@{DOMAIN} xia@old.test\n@old.test @{DOMAIN}\n")
    site.ask(1, "domain", "add", "old.test")
    command = "--json", "account", "import", accounts, "--aliases", virtual
    report = json.loads(site.ask(1, *command))
    assert [row["quota_bytes"] for row in report["added"]] == [10 << 20, None], report
    assert [note["line"] for note in report["notes"]] == [2], report
    with site.smtp(1) as client:
        for recipient in "xia@old.test", f"help@{DOMAIN}":
            client.sendmail("sender@outside.test", [recipient], message(recipient.split("@")[0]))
    wait_for("the mail arrives", lambda: count(site, "xia") == 2, 60)
    assert json.loads(site.ask(1, *command))["aliases"] == []


def test_the_console_maps_columns_and_invites(site):
    web = site.web_client("admin")
    link = site.json("admin", "add", "owner", "--role", "owner")
    web.use_link(link["path"], "correct horse battery").expect()

    def upload(content, **fields):
        form = dict(web.get("/accounts/import").forms)["/accounts/import"]
        return web.upload("/accounts/import", {**form, "domain": DOMAIN, **fields}, "file", content)

    upload(b"Postfach;Wer;Raum\npia;<b>Pia;12\nrex;Rex;14\n", invite="on").expect(200, "Choose the column")
    page = web.submit("/accounts/import/columns", **{"column-1": "address", "column-2": "name"})
    page.expect(200, "<b>Pia").expect(200, "Ignored columns: Raum")
    page = web.submit("/accounts/import/run").expect()
    while "/accounts/import/run" in dict(page.forms):
        page = web.submit("/accounts/import/run").expect()
    choose_password(site, re.search(r"/account/login/link\S+", page.text)[0])
    assert logs_in(site, 1, "pia", CHOSEN)
    upload(b"desk: pia, /var/log/desk\n", contents="aliases").expect(200, "the file /var/log/desk")
    web.submit("/accounts/import/run").expect()
    assert f"desk@{DOMAIN}" in site.ask(1, "alias", "list")
    web.get(f"/accounts/invite?address=rex@{DOMAIN}")
    page = web.submit("/accounts/invite", send_to=f"pia@{DOMAIN}").expect(200, "works once").expect(200, "Mailed to")
    wait_for("the mailed link", lambda: count(site, "pia") == 1, 60)
    choose_password(site, re.search(r"/account/login/link\?token=[\w.-]+", page.html)[0])
    assert logs_in(site, 1, "rex", CHOSEN)
