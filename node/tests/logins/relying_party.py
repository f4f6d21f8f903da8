"""Applications that log in through Everpost with real client libraries, and a load balancer in front of the nodes.

Needs Authlib and social-auth-core on PYTHONPATH.
"""

import itertools
import json
import os
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlencode, urlsplit

import requests
import timing
from authlib.integrations.base_client import BaseApp, FrameworkIntegration, OAuth2Mixin, OpenIDMixin
from authlib.integrations.requests_client import OAuth2Session
from harness.waiting import wait_for
from harness.webclient import WebClient
from social_core.backends.open_id_connect import OpenIdConnectAuth
from social_core.strategy import BaseStrategy
from testsite import PASSWORD
from tls.acme import Forwarder

HOME = "https://app.test/"


def query(url):
    return dict(parse_qsl(urlsplit(url).query))


def destination(page):
    """Where a response sends the browser; empty if it stays."""
    return page.headers.get("Location") or page.headers.get("Refresh", "").removeprefix("0; url=")


class Balancer(Forwarder):
    """Gives each connection to the next node."""

    def __init__(self, site):
        self.site, self.names = site, itertools.count()
        self.use(*range(1, site.count + 1))
        super().__init__(("127.0.0.1", 0), lambda: site.address(next(self.turns), "https"))
        self.issuer = f"https://localhost:{self.port}"
        os.environ.update(REQUESTS_CA_BUNDLE=site.ca, no_proxy="localhost")

    def use(self, *nodes):
        self.turns = itertools.cycle(nodes)

    def change(self, *command):
        """Runs a command, and waits until every node has its effect."""
        printed = self.site.ask(1, "--json", *command)
        wanted = self.applied(1)
        wait_for("the change", lambda: all(self.applied(it) >= wanted for it in range(2, self.site.count + 1)), 60)
        return json.loads(printed)

    def applied(self, node):
        return next(group["applied"] for group in self.site.status(node)["groups"] if group["group"] == 0)

    def user(self, address=None):
        """A browser in which a new user is logged in."""
        web = WebClient(self.port)
        web.address = address or f"person{next(self.names)}@example.test"
        self.change("account", "add", web.address, "--password", PASSWORD)
        web.log_in(web.address, PASSWORD, "/account").expect()
        return web

    def user_info(self, token):
        return requests.get(
            f"{self.issuer}/oidc/userinfo", headers={"Authorization": f"Bearer {token}"}, timeout=timing.limit(60)
        )


class Application(OAuth2Mixin, OpenIDMixin, BaseApp):
    """A newly registered application that uses Authlib, put together as in Authlib's Flask integration."""

    client_cls = OAuth2Session

    def __init__(self, balancer, name, home=HOME, **options):
        self.balancer, self.home, self.callback, self.begun = balancer, home, f"{home}callback?own=1", {}
        saved = balancer.change("application", "set", name, "--redirect-uri", self.callback, "--logout-uri", home)
        super().__init__(
            FrameworkIntegration(name),
            name,
            client_id=saved["application"]["client_id"],
            client_secret=saved["client_secret"],
            server_metadata_url=f"{balancer.issuer}/.well-known/openid-configuration",
            client_kwargs={"scope": "openid email profile", "code_challenge_method": "S256", **options},
        )

    def begin(self, **changes):
        """The path of an authorization request."""
        self.begun = {**self.create_authorization_url(self.callback), **changes}
        return f"{urlsplit(self.begun['url']).path}?{urlencode({**query(self.begun['url']), **changes})}"

    def finish(self, url):
        """The tokens for the URL that the browser has returned to, with the ID token's claims as `userinfo`."""
        answer = query(url)
        assert url.startswith(f"{self.callback}&") and "code" in answer, url
        assert (answer["state"], answer["iss"]) == (self.begun["state"], self.balancer.issuer), answer
        token = self.fetch_access_token(self.callback, code=answer["code"], code_verifier=self.begun["code_verifier"])
        token["userinfo"] = self.parse_id_token(token, self.begun["nonce"])
        return token

    def log_in(self, web, **changes):
        return self.finish(destination(web.get(self.begin(**changes))))

    def answer(self, web, **changes):
        """The parameters with which an authorization request returns."""
        return query(destination(web.get(self.begin(**changes))))

    def grant(self, web, **changes):
        """The form of a token request for a new code."""
        return {
            "code": self.answer(web, **changes)["code"],
            "code_verifier": self.begun["code_verifier"],
            "grant_type": "authorization_code",
            "redirect_uri": self.callback,
            "client_id": self.client_id,
            "client_secret": self.client_secret,
        }

    def redeem(self, form, **changes):
        """The status and the error of a token request."""
        response = requests.post(f"{self.balancer.issuer}/oidc/token", {**form, **changes}, timeout=timing.limit(60))
        assert response.headers["Cache-Control"] == "no-store"
        return response.status_code, response.json().get("error")


class Nonces(dict):
    """The table in which social-auth-core keeps nonces or states."""

    def use(self, *state):
        return self.setdefault(state, True)

    def consume(self, *state):
        return self.pop(state, False)

    def store(self, _, nonce):
        self[nonce.handle] = SimpleNamespace(id=nonce.handle, assoc_type=nonce.assoc_type, is_expired=lambda: False)

    def get(self, handle, **_):
        return [self[handle]]

    def remove(self, handles):
        for handle in handles:
            del self[handle]


class SocialAuth(BaseStrategy):
    """What Django does for social-auth-core's generic backend in Zulip."""

    def __init__(self, application):
        super().__init__(SimpleNamespace(association=Nonces(), nonce=Nonces()))
        self.session, self.data, self.callback = {}, {}, application.callback
        self.session_get, self.session_set = self.session.get, self.session.__setitem__
        self.get_setting = {
            "SOCIAL_AUTH_OIDC_OIDC_ENDPOINT": application.balancer.issuer,
            "SOCIAL_AUTH_OIDC_KEY": application.client_id,
            "SOCIAL_AUTH_OIDC_SECRET": application.client_secret,
        }.__getitem__

    def session_pop(self, name):
        return self.session.pop(name, None)

    def get_request_data(self, **_):
        return self.data

    def build_absolute_uri(self, path=None):
        return path

    def authenticate(self, backend, response, **_):
        return backend.get_user_details(response)

    def log_in(self, web):
        """The user's details."""
        url = urlsplit(OpenIdConnectAuth(self, self.callback).auth_url())
        self.data = query(destination(web.get(f"{url.path}?{url.query}")))
        return OpenIdConnectAuth(self, self.callback).auth_complete()
