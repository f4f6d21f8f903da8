"""Console logins, commands, uploads and tables."""

import json
import re

from harness.webclient import WebClient
from testsite import DOMAIN


def ask(site, *arguments):
    return json.loads(site.ask(1, "--json", *arguments))


def administrator(site, name, *options):
    web = WebClient(site.address(1, "admin")[1])
    web.use_link(ask(site, "admin", "add", name, *options)["path"], "correct horse battery").expect()
    return web


def upload(web, content, **fields):
    fields = {**dict(web.get("/accounts/import").forms)["/accounts/import"], "domain": DOMAIN, **fields}
    return web.upload("/accounts/import", fields, "file", content)


def rows(web):
    return re.findall(r'name="id" value="([^"]+)"', web.page.html)
