"""What the browser tests of the webmail share.

They need `npm install --prefix target/clients axe-core`, and chromium with chromium-driver or, for
`--param browser=firefox`, firefox-esr with geckodriver.
"""

import base64
import contextlib
import re

import timing
from harness import firefox
from harness.axe import violations
from harness.davclient import DavClient
from harness.jmapclient import equal
from harness.webdriver import ELEMENT, ENTER, Browser

from webmail.socks import Socks


def stretched(milliseconds):
    """The length of a delay or a long press within which the browser has to get a turn."""
    return milliseconds if timing.IS_QUIET else milliseconds * timing.BUSY_FACTOR


class Page(Browser):
    """The webmail in a browser. `user` is the JMAP client of whoever is logged in."""

    screenshot_prefix = "webmail"

    def __init__(self, server, screenshots=None, port=None, number=0):
        """Browsers that run at the same time have different numbers."""
        self.network = Socks()
        directory = server.site.dir / f"browser-{number}" if number else server.site.dir
        directory.mkdir(exist_ok=True)
        # Another port may belong to a proxy that is still starting.
        trusted = None if port else server.site.address(1, "https")
        super().__init__(directory, server.site.base + 1999 - number, ["localhost"], self.network.port, trusted)
        self.server, self.screenshots, self.user = server, screenshots, None
        self.origin = f"https://localhost:{port or server.port('https')}"

    def log_in(self, user, skip_welcome=True):
        self.open("about:blank")
        self.clear_cookies()
        self.open(self.origin)
        self.type("[name=name]", user.address)
        self.type("[name=password]", user.password + ENTER)
        self.shows("#compose")
        self.user = user
        if skip_welcome:
            self.skip_welcome()

    def dav_of(self, user):
        return DavClient(self.server.site, user.address)

    def stored_preferences(self):
        return self.script("return fetch('/mail/api/preferences').then(it => it.ok ? it.json() : null)")

    def skip_welcome(self):
        """Declines the question of a first login."""
        if self.stored_preferences() == {}:
            self.click("#welcome [type=button]")
            self.wait("the welcome's end", self.stored_preferences, {"welcomed": True})

    def go(self, path="/"):
        self.open(self.origin + path)
        self.shows("#compose")

    def open_app(self, app, query=""):
        self.open(f"{self.origin}/?app={app}{query}")
        self.shows("#create")

    def reload(self):
        self.call("POST", "/refresh")
        self.shows("body:not(.in-view) #compose, #main > .view")

    def stop(self):
        try:
            super().stop()
        finally:
            self.network.stop()

    def clear_cookies(self):
        if self.name == "firefox":
            self.firefox_script(firefox.CLEAR_COOKIES)
        else:
            self.devtools("Network.clearBrowserCookies")

    def clear_cache(self):
        if self.name == "chromium":
            self.devtools("Network.clearBrowserCache")

    def allow(self, permission):
        if self.name == "firefox":
            self.firefox_script(firefox.ALLOW, self.origin, firefox.PERMISSIONS[permission])
        else:
            self.devtools("Browser.grantPermissions", permissions=[permission], origin=self.origin)

    @contextlib.contextmanager
    def latency(self, milliseconds):
        """Adds this much to each round trip, also to those for scripts that an earlier page has loaded."""
        self.network.delay = milliseconds / 2000
        try:
            self.clear_cache()
            yield
        finally:
            self.network.delay = 0

    @contextlib.contextmanager
    def offline(self):
        """Ends the browser's connections, and refuses new ones. `navigator.onLine` stays true.

        The HTTP cache is emptied, so that it cannot stand in for what the webmail must keep on the device.
        """
        self.network.set_online(False)
        try:
            self.clear_cache()
            yield
        finally:
            self.network.set_online(True)

    def pdf(self):
        return base64.b64decode(self.call("POST", "/print"))

    def act_with(self, pointer, *actions):
        source = {"type": "pointer", "id": pointer, "parameters": {"pointerType": pointer}, "actions": actions}
        self.call("POST", "/actions", actions=[source])

    def hover(self, selector):
        def perform(element):
            self.act_with("mouse", {"type": "pointerMove", "origin": {ELEMENT: element}, "x": 0, "y": 0})

        self.act(selector, perform)

    def drag(self, selector, dx, dy, pointer="mouse"):
        """From the middle of the element."""

        def perform(element):
            steps = [{"type": "pointerMove", "origin": {ELEMENT: element}, "x": 0, "y": 0}]
            steps.append({"type": "pointerDown", "button": 0})
            for step in range(5):
                x, y = (total * (step + 1) // 5 - total * step // 5 for total in (dx, dy))
                steps.append({"type": "pointerMove", "origin": "pointer", "x": x, "y": y, "duration": 30})
            steps.append({"type": "pointerUp", "button": 0})
            self.act_with(pointer, *steps)

        self.act(selector, perform)

    def look(self, width=1280, theme="light", language="en"):
        self.resize(width)
        for name, value in ("language", language), ("theme", theme):
            self.call("POST", "/cookie", cookie={"name": name, "value": value, "secure": True})
        self.reload()

    def audit(self, name):
        self.capture(name)
        equal(violations(self), [], name)

    def errors(self):
        """The script errors and policy violations since the last call."""
        if self.name == "firefox":
            # Unlike Chromium, it also logs a JmapError that the page has handled by showing a toast.
            return [it for it in self.firefox_script(firefox.TAKE_ERRORS) if not re.search(r"/jmap.js \d+: Error:", it)]
        log = self.call("POST", "/se/log", type="browser")
        return [entry["message"] for entry in log if entry["source"] in ("javascript", "security", "console-api")]

    def prepare(self):
        """Runs before each test, after the login."""
