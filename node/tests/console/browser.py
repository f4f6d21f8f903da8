"""The console in a browser."""

import base64

from harness.webdriver import Browser


class Console(Browser):
    def __init__(self, site, screenshots):
        super().__init__(site.dir, site.base + 1999, hosts=["localhost"])
        self.site, self.screenshots = site, screenshots
        self.resize(1280, 960)

    def visit(self, node, path):
        self.open(f"https://localhost:{self.site.address(node, 'admin')[1]}{path}")

    def shows(self, selector, text):
        self.wait(f"{text!r} in {selector}", lambda: any(text in found for found in self.texts(selector)), True)

    def press(self, keys):
        """Types wherever the focus is."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.call("POST", "/actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def resize(self, width, height):
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.call("POST", "/goog/cdp/execute", cmd="Emulation.setDeviceMetricsOverride", params=metrics)

    def capture(self, name):
        if self.screenshots:
            (self.screenshots / f"console-{name}.png").write_bytes(base64.b64decode(self.call("GET", "/screenshot")))
