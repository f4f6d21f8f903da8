"""Mail whose bounce is refused has a keeper, and neither a bounce nor a Received field tells private things."""

import pytest
from harness.jmapclient import User, message
from harness.mocks import TXT, SmtpHandler, TcpServer
from harness.waiting import wait_for

pytestmark = pytest.mark.site(
    nodes=1, users=1, resolve=lambda name, kind: ["v=spf1 +all"] if (name, kind) == ("far.test", TXT) else []
)


@pytest.fixture
def taken(server):
    with TcpServer(SmtpHandler, taken=[]) as host:
        server.admin("route", "set", "*", f"smtp://127.0.0.1:{host.port}")
        yield host.taken


def test_submitted_mail_does_not_name_the_users_machine(server, taken):
    user = server.user()
    server.site.send(user.address, ["pat@far.test"], message(sender=user.address), login=True)
    header = wait_for("the message", lambda: taken)[0][1].split(b"\r\n\r\n")[0]
    assert b"Received: from authenticated-user" in header and b"127.0.0.1" not in header


def test_a_bounce_hides_the_forwarding_target(server, taken):
    user = server.user()
    server.admin("account", "forward", user.address, "--to", "gone@private.test")
    user.deliver(message(), "pat@far.test")
    bounce = wait_for("the bounce", lambda: taken)[0][1]
    assert user.address.encode() in bounce and b"private.test" not in bounce


def test_mail_whose_bounce_is_refused_goes_to_the_postmaster(server):
    class Refusing(SmtpHandler):
        def handle(self):
            self.wfile.write(b"220 remote\r\n")
            for line in self.rfile:
                self.wfile.write(b"501 5.5.4 not verified\r\n" if line.startswith(b"MAIL") else b"250 ok\r\n")

    postmaster = User(server, server.site.user(1))
    server.admin("alias", "set", f"info@{server.domain}", "boss@private.test")
    with TcpServer(Refusing) as host:
        server.admin("route", "set", "*", f"smtp://127.0.0.1:{host.port}")
        server.site.send("pat@far.test", [f"info@{server.domain}"], message("Order 4711"))
        wait_for("the message", lambda: postmaster.call("Email/query", filter={"text": "4711"})["ids"])
    assert "not verified" in server.site.checks(1, "MAIL_REPORTS_REFUSED")[0]
    wait_for("an empty queue", lambda: "far.test" not in server.admin("queue", "list"))
