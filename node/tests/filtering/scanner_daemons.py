"""Debian's clamd, clamav-milter, rspamd, spamd and Amavis, each with a configuration of its own and no network tests.

They run as `nobody`, on loopback. The caller provides a network namespace that has nothing else.
"""

import base64
import contextlib
import grp
import hashlib
import os
import pwd
import shutil
import signal
import socket
import subprocess

from harness.waiting import wait_for
from testsite import DOMAIN, need

EICAR = base64.b64decode("WDVPIVAlQEFQWzRcUFpYNTQoUF4pN0NDKTd9JEVJQ0FSLVNUQU5EQVJELUFOVElWSVJVUy1URVNULUZJTEUhJEgrSCo=")
VIRUS = "Test.Eicar"
USER = pwd.getpwnam("nobody")
PORTS = {"rspamd": 35333, "rspamd-milter": 35332, "spamd": 35783, "amavis": 35024}


class Daemon:
    """A program in a process group of its own. `address` is what `everpost scanner add` takes."""

    def __init__(self, root, name):
        self.name, self.dir, self.child = name, root / name, None
        self.address = f"127.0.0.1:{PORTS[name]}" if name in PORTS else str(self.dir / "socket")
        self.dir.mkdir()
        shutil.chown(self.dir, USER.pw_uid, USER.pw_gid)

    def write(self, name, text):
        (self.dir / name).write_text(text)
        return self.dir / name

    def run(self, program, *arguments):
        self.command = [need(program), *map(str, arguments)]
        self.start()
        return self

    def start(self):
        with open(self.dir / "output.log", "ab") as log:
            self.child = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.dir,
                env={"PATH": os.environ["PATH"], "HOME": str(self.dir)},
                start_new_session=True,
                user=USER.pw_uid,
                group=USER.pw_gid,
                extra_groups=[],
            )
        try:
            wait_for(self.name, self.listens, 180, 0.2)
        except BaseException:
            self.kill()
            raise

    def listens(self):
        assert self.child.poll() is None, (self.dir / "output.log").read_text()[-3000:]
        return self.accepts()

    def accepts(self):
        with contextlib.suppress(OSError), self.connect():
            return True

    def connect(self):
        if self.name in PORTS:
            return socket.create_connection(("127.0.0.1", PORTS[self.name]))
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(self.address)
        return connection

    def signal(self, number):
        os.killpg(self.child.pid, number)

    def kill(self):
        if self.child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self.signal(signal.SIGKILL)
            self.child.wait()
            wait_for(f"the end of {self.name}", lambda: not self.accepts(), 10)


def clamd(root, limit="1M"):
    it = Daemon(root, "clamd")
    it.write("test.hdb", f"{hashlib.md5(EICAR).hexdigest()}:{len(EICAR)}:{VIRUS}\n")
    config = it.write(
        "clamd.conf",
        f"Foreground yes\nDatabaseDirectory {it.dir}\nTemporaryDirectory {it.dir}\nLocalSocket {it.address}\n"
        f"LocalSocketMode 666\nStreamMaxLength {limit}\nSelfCheck 0\n",
    )
    return it.run("clamd", "--config-file", config)


def clamav_milter(root, scanner, name="clamav-milter", reply="RejectMsg Infected with %v"):
    it = Daemon(root, name)
    config = it.write(
        "milter.conf",
        f"Foreground yes\nMilterSocket {it.address}\nMilterSocketMode 666\nClamdSocket unix:{scanner.address}\n"
        f"TemporaryDirectory {it.dir}\nOnInfected Reject\n{reply}\nAddHeader Replace\n",
    )
    return it.run("clamav-milter", "--config-file", config)


def rspamd(root):
    """With one rule and no modules, so it has no lists, maps or fuzzy servers. It is also a milter."""
    it = Daemon(root, "rspamd")
    rule = it.write(
        "rule.lua",
        "rspamd_config.E2E = {score = 9, callback = function(task) return task:has_header('X-E2E-Spammy') end}\n",
    )
    # Compiling the real list takes many seconds.
    suffixes = it.write("suffixes.dat", "test\n")
    config = it.write(
        "rspamd.conf",
        f'options {{ filters = ""; tempdir = "{it.dir}"; hs_cache_dir = "{it.dir}"; disable_hyperscan = true;\n'
        f'  url_tld = "{suffixes}"; dns {{ nameserver = ["127.0.0.1:35053"]; }} }}\n'
        f'lua = "{rule}";\nlogging {{ type = "console"; level = "warning"; }}\n'
        "actions { reject = 15; add_header = 6; }\n"
        f'worker "normal" {{ bind_socket = "{it.address}"; count = 1; }}\n'
        f'worker "rspamd_proxy" {{ bind_socket = "127.0.0.1:{PORTS["rspamd-milter"]}"; count = 1; milter = true;\n'
        '  upstream "local" { default = true; self_scan = true; } }\n',
    )
    variables = [f"--var={name}={it.dir}" for name in ("DBDIR", "RUNDIR", "LOGDIR", "LOCAL_CONFDIR")]
    return it.run("rspamd", "--no-fork", "--config", config, *variables)


def spamd(root):
    """With two rules, which saves loading the usual thousand."""
    it = Daemon(root, "spamd")
    it.write("test.pre", "loadplugin Mail::SpamAssassin::Plugin::Check\n")
    it.write(
        "test.cf",
        "required_score 5\ndns_available no\nuse_bayes 0\nbody GTUBE /GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL/\n"
        "score GTUBE 1000\nheader E2E exists:X-E2E-Spammy\nscore E2E 7\n",
    )
    paths = [f"--configpath={it.dir}", f"--siteconfigpath={it.dir}", "--syslog=stderr", "--nouser-config"]
    return it.run("spamd", "--local", f"--listen={it.address}", "--max-children=2", *paths)


def amavis(root, scanner):
    """Debian's defaults with clamd. As there, it returns mail to the port after its own."""
    it = Daemon(root, "amavis")
    for name in ("tmp", "db", "virusmails"):
        (it.dir / name).mkdir()
        shutil.chown(it.dir / name, USER.pw_uid, USER.pw_gid)
    # Amavis refuses a file that its user could change.
    config = root / "amavis.conf"
    config.write_text(
        f"$MYHOME = '{it.dir}'; $TEMPBASE = $ENV{{TMPDIR}} = '{it.dir}/tmp'; $db_home = '{it.dir}/db';\n"
        f"$daemon_user = 'nobody'; $daemon_group = '{grp.getgrgid(USER.pw_gid).gr_name}';\n"
        f"$mydomain = '{DOMAIN}'; $myhostname = 'amavis.{DOMAIN}'; @local_domains_acl = ('.');\n"
        "$path = '/usr/sbin:/usr/bin:/sbin:/bin'; $file = 'file';\n"
        "do '/etc/amavis/conf.d/20-debian_defaults' or die $@;\n"
        f"$inet_socket_port = {PORTS['amavis']}; $inet_socket_bind = '127.0.0.1'; $DO_SYSLOG = 0; $enable_db = 0;\n"
        "$forward_method = $notify_method = 'smtp:*:*';\n"
        "# The nodes share this Amavis.\n$smtp_connection_cache_on_demand = $smtp_connection_cache_enable = 0;\n"
        "$banned_filename_re = new_RE(qr'\\.banned$');\n"
        "@bypass_spam_checks_maps = (1);\n"
        f"@av_scanners = (['clamd', \\&ask_daemon, [\"CONTSCAN {{}}\\n\", '{scanner.address}'],\n"
        "  qr/\\bOK$/m, qr/\\bFOUND$/m, qr/^.*?: (?!Infected Archive)(.*) FOUND$/m]);\n1;\n",
    )
    return it.run("amavisd", "-c", config, "foreground")
