"""The routes of the web listeners, as the Rust sources declare them. Not a test."""

import re
from pathlib import Path

WEB = Path(__file__).resolve().parents[3] / "web"
# The listeners and prefixes at which the routes of a file may be mounted. The first entry that fits its path applies.
MOUNTS = {
    "console/": [("admin", "")],
    "http/src/plain.rs": [("http", ""), ("https", "")],
    "login/src/office.rs": [("https", "")],
    "login/": [("admin", ""), ("https", "/account")],
    "nextcloud/src/login_flow.rs": [("https", ""), ("https", "/connect")],
    "provider/": [("https", ""), ("https", "/oidc")],
    "selfservice/": [("https", "/account")],
    "ui/": [("admin", ""), *(("https", prefix) for prefix in ("", "/account", "/oidc", "/s", "/connect"))],
    "webmail/src/drive/link_page.rs": [("https", "/s")],
    "webmail/src/lib.rs": [("https", "")],
    "webmail/": [("https", "/mail/api")],
    "": [("https", "")],
}
# The paths that the sources compute, and those in which a placeholder takes only some values.
COMPUTED = {
    "&path": ["/autodiscover/autodiscover.xml"],
    '&format!("{CONSUMER_PATH}{{name}}")': ["/login/saml/acs/{name}"],
}
VALUES = {"{prefix}": ["", "/index.php"], "/ocs/{version}": ["/ocs/v1.php", "/ocs/v2.php"]}
# It answers every request with 404.
UNKNOWN = "/ocs/{version}/{*rest}"


def declared_routes():
    """For each path and method in the sources: its file, and the (listener, path, method) at which it may be served."""
    for file in sorted(WEB.glob("*/src/**/*.rs")):
        name, source = file.relative_to(WEB).as_posix(), file.read_text().split("\nmod tests {")[0]
        if "tests" in name:
            continue
        mounts = next(mounts for prefix, mounts in MOUNTS.items() if name.startswith(prefix))
        for expression, handlers in route_calls(source):
            for path in paths(expression, file):
                for method in methods(handlers):
                    yield name, [(listener, prefix + path, method) for listener, prefix in mounts]


def route_calls(source):
    """The two arguments of each call of axum's `route`."""
    for call in re.finditer(r"(?<!self)\.route\(\s*(.+?),\s*", source):
        depth, end = 1, call.end()
        while depth:
            depth, end = depth + (source[end] == "(") - (source[end] == ")"), end + 1
        yield call[1], source[call.end() : end]


def paths(expression, file):
    if expression in COMPUTED:
        return COMPUTED[expression]
    literal = re.search(r'"(.*)"', expression)
    found = [literal[1] if literal else constant(expression, file)]
    if found == [UNKNOWN]:
        return []
    for placeholder, values in VALUES.items():
        if placeholder in found[0]:
            return [found[0].replace(placeholder, value) for value in values]
    return found


def constant(expression, file):
    """A constant of this file, or of the nearest module that has the given name."""
    *modules, name = expression.split("::")
    files = [folder / f"{modules[-1]}.rs" for folder in (file.with_suffix(""), *file.parents)] if modules else [file]
    sources = "".join(it.read_text() for it in files if it.exists())
    found = re.search(rf'const {name}: &str = "(.*)";', sources)
    assert found, f"{file}: add the path {expression} to COMPUTED"
    return found[1]


def methods(handlers):
    """A handler of all methods is one of WebDAV."""
    found = re.findall(r"(?:^|\.|::)(get_post|get|post|put|delete)\(", handlers)
    return sorted({method.upper() for names in found for method in names.split("_")}) or ["PROPFIND"]
