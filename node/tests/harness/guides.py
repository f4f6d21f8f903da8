"""Runs the commands and example files of a guide as they are written, with the host names under `example.org`.

With the marker `own_system`, a module has its own network and mounts.
What a guide writes to the system's directories ends with it.
"""

import os
import re
import shutil
import ssl
import textwrap
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import urlencode, urljoin

import timing
from machines import NET
from outside import Authority
from testsite import PASSWORD, run_program

from .site import Machines
from .waiting import wait_for
from .webclient import Page, WebClient

ROOT = Path(__file__).resolve().parents[3]


def blocks(page):
    """The code blocks of a page of the manual, at the margin or in a numbered step."""
    text = (ROOT / "docs" / f"{page}.md").read_text()
    return [textwrap.dedent(it) for it in re.findall(r"\n\n((?: {4}.*\n+)+)", text)]


def block(guide, text):
    """The one code block of a guide that has this text."""
    (found,) = [it for it in blocks(f"guides/{guide}") if text in it]
    return found


class GuideSite(Machines):
    """Nodes with the standard ports and a trusted certificate. The module's own network is the neighbouring server."""

    def __init__(self, binary, nodes=1, example=None, listen=""):
        self.listen, self.work = listen, Path("/run/guide")
        self.work.mkdir()
        if example:
            shutil.copytree(ROOT / "packaging/examples" / example, self.work, dirs_exist_ok=True)
        authority = Authority(self.work / "ca")
        self.certificate, self.key = authority.issue("example.org", "*.example.org")
        os.environ["SSL_CERT_FILE"] = str(authority.certificate)
        hosts = {"mail": 1, "autodiscover": 1, "mx1": 1, "mx2": 2, "chat": 254, "sync": 254}
        lines = [f"{NET}.{number} {name}.example.org\n" for name, number in hosts.items()]
        Path("/etc/hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))
        Path("/etc/resolv.conf").unlink(missing_ok=True)
        (self.work / "everpost").symlink_to(binary)
        super().__init__(binary, nodes=nodes, users=0)
        self.everpost("domain", "add", "example.org")
        self.everpost("setting", "set", "hostname", "mail.example.org")

    def settings(self, _):
        ports = 'https = "*:443"\nimaps = "*:993"\nsubmissions = "*:465"\n'
        return f'{ports}{self.listen}\n[tls]\ncertificate = "{self.certificate}"\nkey = "{self.key}"\n'

    def restart(self, number, timeout=60):
        super().restart(number, timeout)
        wait_for("HTTPS", lambda: run_program(*self.inside(number), "ss", "-Hltn", "sport = 443"), timeout)

    def user(self, name):
        return name if "@" in name else f"{name}@example.org"

    def new_user(self, name):
        self.everpost("account", "add", self.user(name), "--password", PASSWORD)
        return self.user(name)

    def shell(self, commands, *prefix):
        environment = {**os.environ, "PATH": f"{self.work}:{os.environ['PATH']}", "EVERPOST_DIR": self.node(1)["dir"]}
        command = [*prefix, "bash", "-e", "-o", "pipefail", "-c", commands]
        return run_program(*command, cwd=self.work, env=environment, timeout=300).decode()


def fetch(url, body=None, headers=(), method=None, handlers=()):
    """The response, whatever its status."""
    opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=ssl.create_default_context()), *handlers)
    try:
        return opener.open(urllib.request.Request(url, body, dict(headers), method=method), timeout=timing.limit(120))
    except urllib.error.HTTPError as error:
        return error


class Browser(WebClient):
    """Follows redirects between hosts, and verifies their certificates."""

    def __init__(self, url):
        self.url, self.jar = url, urllib.request.HTTPCookieProcessor()

    def request(self, method, path, body=None, headers=()):
        with fetch(urljoin(self.url, path), body, headers, method, [self.jar]) as response:
            self.url, self.page = response.url, Page(response.url, response)
        refresh = self.page.headers.get("Refresh", "")
        return self.get(refresh.removeprefix("0; url=")) if refresh.startswith("0;") else self.page

    def post(self, path, fields):
        body = urlencode(fields, doseq=True).encode()
        return self.request("POST", path, body, {"Origin": urljoin(self.url, "/").rstrip("/")})
