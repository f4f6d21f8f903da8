"""What the browser tests need of Firefox beyond WebDriver. The scripts run in the browser's own window."""

import shutil
from pathlib import Path

from testsite import need

INSTALLED_DRIVER = Path(__file__).resolve().parents[3] / "target/geckodriver/bin/geckodriver"
# The window has a least width, but the element that holds the page has none.
RESIZE = """
const [width, height] = [...arguments].map(pixels => `${pixels}px`);
Object.assign(gBrowser.selectedBrowser.style, {minWidth: width, maxWidth: width, minHeight: height, maxHeight: height});
"""
CLEAR_COOKIES = "Services.cookies.removeAll()"
ALLOW = """
const principal = Services.scriptSecurityManager.createContentPrincipalFromOrigin(arguments[0]);
Services.perms.addFromPrincipal(principal, arguments[1], Services.perms.ALLOW_ACTION);
"""
PERMISSIONS = {"notifications": "desktop-notification"}
# Uncaught errors and policy violations of web pages.
TAKE_ERRORS = """
const messages = Services.console.getMessageArray();
Services.console.reset();
return messages
    .filter(it => it instanceof Ci.nsIScriptError && !it.isFromChromeContext)
    .filter(it => !(it.flags & (Ci.nsIScriptError.warningFlag | Ci.nsIScriptError.infoFlag)))
    .filter(it => /^(content javascript|CSP)/.test(it.category) && !/^(resource|chrome|moz-)/.test(it.sourceName))
    .map(it => `${it.sourceName} ${it.lineNumber}: ${it.errorMessage}`);
"""


def driver(directory):
    program = shutil.which(INSTALLED_DRIVER) or need("geckodriver")
    return [program, "--allow-system-access", f"--profile-root={directory}"]


def capabilities(hosts, proxy_port, downloads, preferences):
    preferences = {
        "browser.download.dir": str(downloads),
        "browser.download.folderList": 2,
        "browser.download.alwaysOpenPanel": False,
        # Headless Firefox would say that there is no mouse.
        "ui.primaryPointerCapabilities": 6,
        "ui.allPointerCapabilities": 6,
        "dom.w3c_touch_events.enabled": 1,
        # It reaches nothing but the test's own servers.
        "network.proxy.type": 1,
        "network.proxy.socks": "127.0.0.1",
        "network.proxy.socks_port": proxy_port,
        "network.proxy.socks5_remote_dns": True,
        "network.proxy.allow_hijacking_localhost": True,
        "network.proxy.failover_direct": False,
        "network.manage-offline-status": False,
        **preferences,
    }
    program = shutil.which("firefox") or need("firefox-esr")
    options = {"binary": str(Path(program).resolve()), "args": ["-headless", "--width=1700", "--height=1400"]}
    return {"acceptInsecureCerts": bool(hosts), "moz:firefoxOptions": {**options, "prefs": preferences}}
