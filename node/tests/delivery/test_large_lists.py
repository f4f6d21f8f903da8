"""A list with the most members, all remote: the API, the console, SMTP, JMAP and a backup.

See also test_ldap_sync.py.
"""

import collections
import contextlib

import pytest
from harness.jmapclient import Server, User
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import console
from jmap.jmap_outbox import send
from outside import NameServer, Sink
from testsite import DOMAIN, message

LIST = f"all@{DOMAIN}"
MEMBERS = [f"firstname.lastname.{number}@home.test" for number in range(15_000)]


def members(site):
    return sorted(site.json("list", "members", LIST))


pytestmark = pytest.mark.site(users=1, outside=True)


def test_the_console_adds_and_changes_it(site):
    web = console(site, "anna")
    web.get("/lists").expect()
    fields = {"address": LIST, "owner": site.user(1), "posting": "anyone"}
    web.submit("/lists/add", members="\n".join(MEMBERS[1:]), **fields).expect()
    web.get(f"/lists/show?address={LIST}").expect(200, MEMBERS[-1])
    assert "at most 15000" in web.submit("/lists/show", members="\n".join([*MEMBERS, "one.more@home.test"])).text
    web.get(f"/lists/show?address={LIST}")
    web.submit("/lists/show", members="\n".join(MEMBERS)).expect()
    assert members(site) == sorted(MEMBERS)


def test_every_member_gets_mail_by_smtp_and_by_jmap(site):
    def received():
        return collections.Counter(to.decode() for recipients, _ in sink.transactions() for to in recipients)

    server = Server(site)
    with NameServer(site, ["home MX 10 mx.home", "mx.home A 127.0.7.1"]), Sink(site, "127.0.7.1") as sink:
        site.submit(1, [LIST], message("by-smtp"))
        with server.connections:
            send(User(server, site.user(1)), LIST)
        wait_for("the mail", lambda: received().total() >= 2 * len(MEMBERS), 240, 2)
        assert received() == dict.fromkeys(MEMBERS, 2)


def test_one_transaction_cannot_expand_it_without_bound(site):
    with contextlib.closing(site.smtp(1)) as client:
        client.ehlo()
        client.mail("sender@outside.test")
        assert [client.rcpt(f"all+{number}@{DOMAIN}")[0] for number in range(5)] == [250] * 4 + [452]


def test_a_backup_restores_it(site):
    site.ask(1, "backup", "create", "--to", site.dir / "backup")
    with running_site(nodes=1, users=1, outside=True) as new:
        new.ask(1, "backup", "restore", "--from", site.dir / "backup", "--yes")
        assert members(new) == sorted(MEMBERS)
