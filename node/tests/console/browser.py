"""The console in a browser."""

from harness.webdriver import Browser


class Console(Browser):
    screenshot_prefix = "console"

    def __init__(self, site, screenshots):
        super().__init__(site.dir, site.base + 1999, hosts=["localhost"], trusted=site.address(1, "admin"))
        self.site, self.screenshots = site, screenshots
        self.resize(1280, 960)

    def visit(self, node, path):
        self.open(f"https://localhost:{self.site.address(node, 'admin')[1]}{path}")
