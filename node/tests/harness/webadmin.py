"""Administrators for end-to-end tests: one who is logged in to the console, and the admin API with a token."""

import json

from .webclient import WebClient

ADMIN_PASSWORD = "correct horse battery"


class Api:
    """The admin API over HTTPS."""

    def __init__(self, port, token):
        self.port, self.token = port, token

    def request(self, method, path, body=None, headers=()):
        """Returns the status and the JSON body."""
        headers = {"Authorization": f"Bearer {self.token}", **dict(headers)}
        page = WebClient(self.port).request(method, path, None if body is None else json.dumps(body), headers)
        return page.status, json.loads(page.html)

    def call(self, method, path, body=None):
        """Returns the JSON body of a request that must succeed."""
        status, answer = self.request(method, path, body)
        assert status == 200, (method, path, status, answer)
        return answer


def add_administrator(site, name, role="owner", tenant=None):
    """Returns the path of the one-time link."""
    options = ["--tenant", tenant] if tenant else []
    return json.loads(site.everpost("--json", "admin", "add", name, "--role", role, *options))["path"]


def console(site, name, role="owner", tenant=None, node=1):
    """A `WebClient` in which a new administrator is logged in."""
    client = site.web_client("admin", node)
    client.use_link(add_administrator(site, name, role, tenant), ADMIN_PASSWORD).expect()
    return client


def token(site, administrator, name="test", *options, node=1):
    """An `Api` with a new token of an existing administrator. `options` are those of `everpost token add`."""
    secret = site.everpost("token", "add", name, "--admin", administrator, *options).strip()
    return Api(site.address(node, "admin")[1], secret)
