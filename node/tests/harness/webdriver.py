"""Headless Chromium or Firefox, driven through the W3C WebDriver protocol."""

import base64
import hashlib
import http.client
import json
import os
import ssl

import timing
from outside import Program
from testsite import is_free, need, run_program

from . import firefox
from .waiting import NotYet, wait_for

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
BACKSPACE, TAB, ENTER, SHIFT, CONTROL, ESCAPE = "\ue003", "\ue004", "\ue007", "\ue008", "\ue009", "\ue00c"
END, HOME, RIGHT, DOWN, DELETE = "\ue010", "\ue011", "\ue014", "\ue015", "\ue017"
# Chromium and Firefox add these to a file's name until its download ends.
UNFINISHED_SUFFIXES = (".crdownload", ".part")
UNUSED_FEATURES = (
    "InitialWebUI",
    "MediaRouter",
    "OptimizationHints",
    "PreloadTopChromeWebUI",
    "SpareRendererForSitePerProcess",
    "Translate",
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup",
    "WebUIOmniboxPopup",
)
OPTIONS = (
    "--headless=new",
    "--window-size=1600,1000",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    # These save CPU time: no emulated GPU, no animation frames, and no processes for the browser's own interface.
    "--disable-software-rasterizer",
    "--disable-smooth-scrolling",
    "--force-prefers-reduced-motion",
    "--disable-features=" + ",".join(UNUSED_FEATURES),
)


def key_hash(address):
    """The hash of the public key in a server's certificate, in the form that Chromium takes."""
    certificate = ssl.get_server_certificate(address, timeout=timing.limit(30)).encode()
    key = run_program(need("openssl"), "x509", "-pubkey", "-noout", input=certificate).decode()
    der = base64.b64decode("".join(line for line in key.splitlines() if not line.startswith("-")))
    return base64.b64encode(hashlib.sha256(der).digest()).decode()


def chromium_capabilities(directory, hosts, proxy_port, downloads, trusted, resolved_hosts=()):
    options = [*OPTIONS, f"--user-data-dir={directory}/profile"]
    options += [f"--ignore-certificate-errors-spki-list={key_hash(trusted)}"] if trusted else []
    # Chromium does not start as root with its sandbox.
    options += ["--no-sandbox"] if os.geteuid() == 0 else []
    # It reaches nothing but the test's own server.
    rules = [*(f"MAP {host} 127.0.0.1" for host in hosts), "MAP * ~NOTFOUND", "EXCLUDE 127.0.0.1"]
    rules += [f"EXCLUDE {host}" for host in resolved_hosts]
    options += [f"--host-resolver-rules={', '.join(rules)}", *(["--ignore-certificate-errors"] if hosts else [])]
    proxy = [f"--proxy-server=socks5://127.0.0.1:{proxy_port}", "--proxy-bypass-list=<-loopback>"]
    options += proxy if proxy_port else ["--no-proxy-server"]
    preferences = {"download.default_directory": str(downloads)}
    preferences["profile.default_content_setting_values.automatic_downloads"] = 1
    return {"goog:chromeOptions": {"binary": need("chromium"), "args": options, "prefs": preferences}}


class BrowserError(Exception):
    """The driver refused a command."""


class Browser(Program):
    """Elements are named by CSS selectors. An action waits until its element can be used."""

    name, firefox_preferences = "chromium", ()
    screenshots, screenshot_prefix = None, "page"
    # Those of the `hosts` for which Chromium asks the DNS.
    resolved_hosts = ()

    def __init__(self, directory, port, hosts=(), proxy_port=None, trusted=None):
        """`hosts` are patterns of names that lead to 127.0.0.1, with any certificate. Firefox needs a SOCKS proxy.

        Chromium caches nothing from a server whose certificate it has only excused, and so loads and compiles all
        scripts for each page. It does cache what comes from the address `trusted`, as a user's browser would.
        """
        self.port, self.session, self.downloads = port, "", directory / "downloads"
        self.downloads.mkdir(exist_ok=True)
        if self.name == "firefox":
            driver = firefox.driver(directory)
            wanted = firefox.capabilities(hosts, proxy_port, self.downloads, dict(self.firefox_preferences))
        else:
            driver = [need("chromedriver")]
            wanted = chromium_capabilities(directory, hosts, proxy_port, self.downloads, trusted, self.resolved_hosts)
        capabilities = {"alwaysMatch": {**wanted, "timeouts": {"script": timing.limit(30) * 1000}}}
        super().__init__(["env", f"HOME={directory}", *driver, f"--port={port}"], directory / "driver.log")
        try:
            wait_for("the browser's driver", lambda: not is_free(port), 60)
            self.session = "/" + self.call("POST", "", capabilities=capabilities)["sessionId"]
        except BaseException:
            self.stop()
            raise

    def call(self, method, path, **body):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=timing.limit(180))
        connection.request(method, f"/session{self.session}{path}", json.dumps(body) if method == "POST" else None)
        with connection.getresponse() as response:
            value = json.load(response)["value"]
        if response.status != 200:
            raise BrowserError((value["message"] or value["error"]).splitlines()[0])
        return value

    def open(self, url):
        self.call("POST", "/url", url=url)

    def script(self, source, *arguments):
        return self.call("POST", "/execute/sync", script=source, args=arguments)

    def firefox_script(self, source, *arguments):
        """Runs in the browser's own window, with its privileges."""
        self.call("POST", "/moz/context", context="chrome")
        try:
            return self.script(source, *arguments)
        finally:
            self.call("POST", "/moz/context", context="content")

    def finished_downloads(self, pattern="[!.]*"):
        """The downloaded files whose names match. Chromium begins a download in a hidden file."""
        return [it for it in self.downloads.glob(pattern) if it.suffix not in UNFINISHED_SUFFIXES]

    def texts(self, selector):
        source = "return [...document.querySelectorAll(arguments[0])].map(e => e.textContent.trim())"
        # Firefox answers null if the page is left meanwhile.
        while (found := self.script(source, selector)) is None:
            pass
        return found

    def click(self, selector):
        self.act(selector, lambda element: self.call("POST", f"/element/{element}/click"))

    def type(self, selector, text):
        self.act(selector, lambda element: self.call("POST", f"/element/{element}/value", text=text))

    def shows(self, selector, text=""):
        self.wait(f"{text!r} in {selector}", lambda: any(text in found for found in self.texts(selector)), True)

    def has(self, selector, *texts):
        """Waits until the selected elements have exactly these texts."""
        self.wait(selector, lambda: self.texts(selector), list(texts))

    def lacks(self, selector):
        self.has(selector)

    def keys(self, text, holding=None):
        """Types wherever the focus is."""
        steps = [(kind, key) for key in text.replace("\n", ENTER) for kind in ("keyDown", "keyUp")]
        steps = [("keyDown", holding), *steps, ("keyUp", holding)] if holding else steps
        actions = [{"type": kind, "value": key} for kind, key in steps]
        self.call("POST", "/actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def devtools(self, command, **parameters):
        return self.call("POST", "/goog/cdp/execute", cmd=command, params=parameters)

    def replace(self, selector, text):
        """Types over the content of a field."""
        self.click(selector)
        self.keys("a", CONTROL)
        self.keys(text)

    def resize(self, width, height=800):
        if self.name == "firefox":
            self.firefox_script(firefox.RESIZE, width, height)
            self.wait("the size", lambda: self.script("return [innerWidth, innerHeight]"), [width, height])
        else:
            metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
            self.devtools("Emulation.setDeviceMetricsOverride", **metrics)

    def capture(self, name):
        if self.screenshots:
            image = base64.b64decode(self.call("GET", "/screenshot"))
            (self.screenshots / f"{self.screenshot_prefix}-{name}.png").write_bytes(image)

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

        def is_so():
            if (seen := look()) != expected:
                raise NotYet(seen)
            return True

        try:
            wait_for(what, is_so, 30, 0.2, ignore=[BrowserError])
        except TimeoutError as error:
            page = self.script("return document.body.innerText")
            raise AssertionError(f"{error}, expected {expected!r}. The page shows:\n{page[:2000]}") from None

    def stop(self):
        try:
            if self.session:
                self.call("DELETE", "")
        finally:
            super().stop()
