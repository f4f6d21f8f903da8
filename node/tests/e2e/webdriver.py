"""Headless Chromium, driven through chromedriver's W3C WebDriver protocol."""

import http.client
import json
import os

from outside import Program
from testsite import is_free, need, wait_for

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
ENTER = "\ue007"
OPTIONS = (
    "--headless=new",
    "--window-size=1600,1000",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
)


class BrowserError(Exception):
    """The driver refused a command."""


class Browser(Program):
    """Elements are named by CSS selectors. An action waits until its element can be used."""

    def __init__(self, directory, port, hosts=()):
        """`hosts` are patterns of names that lead to 127.0.0.1, with any certificate."""
        self.port, self.session = port, ""
        # Chromium does not start as root with its sandbox.
        options = [*OPTIONS, f"--user-data-dir={directory}/profile", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        # It reaches nothing but the test's own server.
        rules = [*(f"MAP {host} 127.0.0.1" for host in hosts), "MAP * ~NOTFOUND", "EXCLUDE 127.0.0.1"]
        options += [f"--host-resolver-rules={', '.join(rules)}", *(["--ignore-certificate-errors"] if hosts else [])]
        capabilities = {"alwaysMatch": {"goog:chromeOptions": {"binary": need("chromium"), "args": options}}}
        super().__init__(["env", f"HOME={directory}", need("chromedriver"), f"--port={port}"], directory / "driver.log")
        try:
            wait_for("chromedriver", lambda: not is_free(port), 60)
            self.session = "/" + self.call("POST", "", capabilities=capabilities)["sessionId"]
        except BaseException:
            self.stop()
            raise

    def call(self, method, path, **body):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=180)
        connection.request(method, f"/session{self.session}{path}", json.dumps(body) if method == "POST" else None)
        with connection.getresponse() as response:
            value = json.load(response)["value"]
        if response.status != 200:
            raise BrowserError(value["message"].splitlines()[0])
        return value

    def open(self, url):
        self.call("POST", "/url", url=url)

    def script(self, source, *arguments):
        return self.call("POST", "/execute/sync", script=source, args=arguments)

    def texts(self, selector):
        return self.script(
            "return [...document.querySelectorAll(arguments[0])].map(e => e.textContent.trim())", selector
        )

    def click(self, selector):
        self.act(selector, lambda element: self.call("POST", f"/element/{element}/click"))

    def type(self, selector, text):
        self.act(selector, lambda element: self.call("POST", f"/element/{element}/value", text=text))

    def enter_frame(self, selector):
        self.act(selector, lambda element: self.call("POST", "/frame", id={ELEMENT: element}))

    def leave_frame(self):
        self.call("POST", "/frame", id=None)

    def act(self, selector, action):
        def attempt():
            action(self.call("POST", "/element", using="css selector", value=selector)[ELEMENT])
            return True

        self.wait(selector, attempt, True)

    def wait(self, what, look, expected):
        """Waits until `look` returns `expected`. A page that is still loading may make it fail."""
        seen = None

        def is_so():
            nonlocal seen
            try:
                seen = look()
            except BrowserError as error:
                seen = error
            return seen == expected

        try:
            wait_for(what, is_so, 30, 0.2)
        except TimeoutError:
            page = self.script("return document.body.innerText")
            raise AssertionError(f"{what}: {seen!r}, expected {expected!r}. The page shows:\n{page[:2000]}") from None

    def stop(self):
        try:
            if self.session:
                self.call("DELETE", "")
        finally:
            super().stop()
