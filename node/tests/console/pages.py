"""Uploads and tables of the console."""

import re

from testsite import DOMAIN


def upload(web, content, **fields):
    fields = {**dict(web.get("/accounts/import").forms)["/accounts/import"], "domain": DOMAIN, **fields}
    return web.upload("/accounts/import", fields, "file", content)


def rows(web):
    return re.findall(r'name="id" value="([^"]+)"', web.page.html)
