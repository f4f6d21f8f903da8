"""Roundcube in front of a site."""

import contextlib
import json
import sqlite3
from email.header import Header
from pathlib import Path

from harness.waiting import wait_for
from outside import Program
from testsite import Skipped, is_free, need

ROUNDCUBE = Path("/var/lib/roundcube")
# Above the base of the site's ports, below those of its first node.
WEB_PORT, DRIVER_PORT = 80, 81


def letter(sender, recipient, subject, body, *fields):
    head = [f"From: {sender}", f"To: {recipient}", f"Subject: {Header(subject).encode()}", *fields]
    head += ["MIME-Version: 1.0", "Content-Type: text/plain; charset=utf-8", "Content-Transfer-Encoding: 8bit"]
    return "\r\n".join([*head, "", body, ""]).encode()


def start_roundcube(stack, directory, port, **settings):
    """Roundcube under PHP's own web server, with its configuration, database and logs in a new directory."""
    if not (ROUNDCUBE / "plugins/managesieve").exists():
        raise Skipped("roundcube-core or roundcube-plugins is not installed")
    directory.mkdir()
    (directory / "defaults.inc.php").symlink_to(ROUNDCUBE / "config/defaults.inc.php")
    with contextlib.closing(sqlite3.connect(directory / "db")) as database:
        database.executescript((ROUNDCUBE / "SQL/sqlite.initial.sql").read_text())
    config = {
        "db_dsnw": f"sqlite:///{directory}/db",
        "log_dir": str(directory),
        "temp_dir": str(directory),
        "des_key": "a key of twenty-four oct",
        "language": "en_US",
        "enable_spellcheck": False,
        **settings,
    }
    (directory / "config.inc.php").write_text(f"<?php $config = json_decode('{json.dumps(config)}', true);")
    php = [need("php"), "-d", f"sys_temp_dir={directory}", "-S", f"127.0.0.1:{port}", "-t", ROUNDCUBE]
    stack.enter_context(Program(["env", f"ROUNDCUBE_CONFIG_DIR={directory}", *php], directory / "php.log"))
    wait_for("PHP", lambda: not is_free(port), 60)
