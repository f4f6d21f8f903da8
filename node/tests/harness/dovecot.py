"""A real Dovecot, as the source of imports and for comparisons."""

import contextlib
import os
import subprocess
import tempfile
from pathlib import Path

import timing
from testsite import PASSWORD, Skipped, need, run_program

from .mocks import free_ports
from .waiting import wait_for_port

COMMON_CONFIG = """\
base_dir = {here}/run
state_dir = {here}/state
listen = 127.0.0.1
ssl_key = <{here}/key.pem
mail_fsync = never
first_valid_uid = 1
auth_failure_delay = 0
passdb {{
  driver = passwd-file
  args = {here}/masters
  master = yes
}}
service imap-login {{
  inet_listener imap {{
    port = {imap}
  }}
  inet_listener imaps {{
    port = {imaps}
  }}
}}
"""
CONFIG = """\
log_path = {here}/log
protocols = imap pop3
ssl_cert = <{here}/cert.pem
mail_plugins = listescape
namespace inbox {{
  inbox = yes
  separator = /
}}
passdb {{
  driver = static
  args = password={password}
}}
userdb {{
  driver = passwd-file
  args = {here}/users
  default_fields = uid=nobody gid=nogroup home={here}/mail
}}
service pop3-login {{
  inet_listener pop3 {{
    port = {pop3}
  }}
  inet_listener pop3s {{
    port = 0
  }}
}}
"""


class Dovecot:
    """Serves the users of `locations` from `mail`."""

    def __init__(self, here, locations, settings=""):
        self.here, self.mail, self.ports = here, here / "mail", free_ports("imap", "imaps", "pop3")
        here.chmod(0o755)
        self.mail.mkdir()
        self.give()
        key = ["-newkey", "rsa:2048", "-nodes", "-keyout", here / "key.pem"]
        run_program(need("openssl"), "req", "-x509", *key, "-subj", "/CN=old", "-out", here / "cert.pem")
        (here / "users").write_text("".join(f"{user}:::::::userdb_mail={place}\n" for user, place in locations.items()))
        (here / "masters").write_text("admin:{PLAIN}master\n")
        (here / "password").write_text(PASSWORD + "\n")
        (here / "conf").write_text(
            (COMMON_CONFIG + CONFIG).format(here=here, password=PASSWORD, **self.ports) + settings
        )
        self.process = subprocess.Popen([need("dovecot"), "-F", "-c", here / "conf"], env={**os.environ, "TZ": "UTC"})

    def address(self, service):
        return "127.0.0.1", self.ports[service]

    def server(self, service):
        return "{}:{}".format(*self.address(service))

    def give(self):
        run_program("chown", "-R", "nobody:nogroup", self.mail)


@contextlib.contextmanager
def dovecot(*options):
    if os.geteuid() != 0:
        raise Skipped("Dovecot needs root")
    with tempfile.TemporaryDirectory(prefix="everpost-dovecot-") as name:
        server = Dovecot(Path(name), *options)
        try:
            wait_for_port("Dovecot", server.process, server.ports["imap"], 60)
            yield server
        finally:
            server.process.terminate()
            server.process.wait(timing.limit(30))
