"""An office on Debian's Postfix, Dovecot and Radicale, set up as docs/guides/cut-over.md asks."""

import base64
import contextlib
import http.client
import ssl

from harness.dovecot import COMMON_CONFIG
from harness.mocks import free_ports
from harness.waiting import wait_for
from outside import Postfix, Program, listens
from testsite import PASSWORD, need, run_program

DOMAIN = "office.test"
MASTER_PASSWORD = "the master's password"
SMTP_ADDRESS = "127.0.2.1"

DOVECOT = """\
log_path = {here}/dovecot.log
protocols = imap lmtp sieve
ssl_cert = <{here}/old.pem
mail_location = maildir:~/Maildir
postmaster_address = postmaster@office.test
namespace inbox {{
  inbox = yes
  mailbox Sent {{
    special_use = \\Sent
    auto = subscribe
  }}
}}
protocol lmtp {{
  mail_plugins = sieve
}}
passdb {{
  driver = passwd-file
  args = {here}/users.txt
}}
userdb {{
  driver = passwd-file
  args = {here}/users.txt
  override_fields = uid=nobody gid=nogroup home={here}/homes/%n
}}
service managesieve-login {{
  inet_listener sieve {{
    port = {sieve}
  }}
}}
service lmtp {{
  inet_listener lmtp {{
    port = {lmtp}
  }}
}}
"""

RADICALE = """\
[server]
hosts = 127.0.0.1:{dav}
ssl = True
certificate = {here}/old.pem
key = {here}/key.pem
[auth]
type = htpasswd
htpasswd_filename = {here}/htpasswd
htpasswd_encryption = plain
[rights]
type = from_file
file = {here}/rights
[storage]
filesystem_folder = {here}/collections
"""

RIGHTS = """\
[migration]
user: admin
collection: .*
permissions: Rr
[own]
user: .+
collection: {user}(/.*)?
permissions: RWrw
"""

ADDRESS_BOOK = """<mkcol xmlns="DAV:"><set><prop><resourcetype><collection/>
<addressbook xmlns="urn:ietf:params:xml:ns:carddav"/></resourcetype></prop></set></mkcol>"""


class OldOffice:
    """Its directory `here` has the files that an administrator brings: users.txt, admin.txt and old.pem."""

    def __init__(self, site, users, domain=DOMAIN):
        self.site, self.users, self.domain, self.here = site, users, domain, site.outside / "old"
        self.servers, self.ports = contextlib.ExitStack(), free_ports("imap", "imaps", "sieve", "lmtp", "dav")
        self.imap, self.smtp = ("127.0.0.1", self.ports["imap"]), (SMTP_ADDRESS, site.relay_port)
        (self.here / "homes").mkdir(parents=True)
        run_program("chown", "nobody:nogroup", self.here / "homes")
        key = ["-newkey", "rsa:2048", "-nodes", "-keyout", self.here / "key.pem"]
        names = ["-subj", "/CN=localhost", "-addext", f"subjectAltName=DNS:localhost,DNS:old.{domain},IP:127.0.0.1"]
        run_program(need("openssl"), "req", "-x509", *key, *names, "-out", self.here / "old.pem")
        hashed = run_program("openssl", "passwd", "-6", PASSWORD).decode().strip()
        files = {
            "users.txt": "".join(f"{user}:{{SHA512-CRYPT}}{hashed}::::::\n" for user in users),
            "masters": f"admin:{{PLAIN}}{MASTER_PASSWORD}\n",
            "admin.txt": f"{MASTER_PASSWORD}\n",
            "htpasswd": "".join(f"{user}:{PASSWORD}\n" for user in users) + f"admin:{MASTER_PASSWORD}\n",
            "rights": RIGHTS,
            "dovecot.conf": (COMMON_CONFIG + DOVECOT).format(here=self.here, **self.ports),
            "radicale.conf": RADICALE.format(here=self.here, **self.ports),
        }
        for name, text in files.items():
            (self.here / name).write_text(text)

    def __enter__(self):
        with contextlib.ExitStack() as servers:
            dovecot = [need("dovecot"), "-F", "-c", self.here / "dovecot.conf"]
            servers.enter_context(Program(dovecot, self.here / "dovecot.log"))
            radicale = [need("radicale"), "--config", self.here / "radicale.conf"]
            servers.enter_context(Program(radicale, self.here / "radicale.log"))
            settings = {"virtual_transport": f"lmtp:inet:[127.0.0.1]:{self.ports['lmtp']}"}
            names = [user.split("@")[0] for user in self.users]
            host = f"old.{self.domain}"
            self.postfix = Postfix(self.site, host, [self.domain], SMTP_ADDRESS, names, settings=settings)
            servers.enter_context(self.postfix)
            with (self.postfix.here / "etc" / "master.cf").open("a") as services:
                services.write("lmtp unix - - n - - lmtp\n")
            self.postfix.run("reload")
            wait_for("the old servers", lambda: all(listens("127.0.0.1", it) for it in self.ports.values()), 120)
            self.servers = servers.pop_all()
        return self

    def __exit__(self, *_):
        self.servers.close()

    def is_idle(self):
        """Whether Postfix has delivered all that it has accepted."""
        queues = [self.postfix.here / "queue" / name for name in ("incoming", "active", "deferred")]
        return not any(path.is_file() for queue in queues for path in queue.rglob("*"))

    def put_script(self, user, text):
        doveadm = [need("doveadm"), "-c", self.here / "dovecot.conf", "sieve", "put", "-u", user, "-a", "rules"]
        run_program(*doveadm, input=text.encode())

    def dav(self, user, method, path, body=""):
        tls = ssl.create_default_context(cafile=self.here / "old.pem")
        login = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        with contextlib.closing(http.client.HTTPSConnection("localhost", self.ports["dav"], context=tls)) as client:
            client.request(method, f"/{user}/{path}", body.encode(), {"Authorization": f"Basic {login}"})
            response = client.getresponse()
            assert response.status < 300, (method, path, response.status, response.read())

    def add_collections(self, user):
        self.dav(user, "MKCALENDAR", "work/")
        self.dav(user, "MKCOL", "people/", ADDRESS_BOOK)
        card = f"BEGIN:VCARD\r\nVERSION:3.0\r\nUID:card\r\nFN:Friend of {user}\r\nN:Friend;;;;\r\nEND:VCARD\r\n"
        self.dav(user, "PUT", "people/card.vcf", card)
        self.add_event(user, "first")

    def add_event(self, user, name):
        event = ["BEGIN:VEVENT", f"UID:{name}", "DTSTAMP:20300101T090000Z", "DTSTART:20300102T090000Z"]
        event += [f"SUMMARY:{name} of {user}", "END:VEVENT"]
        lines = ["BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:-//test//EN", *event, "END:VCALENDAR", ""]
        self.dav(user, "PUT", f"work/{name}.ics", "\r\n".join(lines))
