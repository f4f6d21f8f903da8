"""Finds the pages of the console and of self-service by following their links."""

from urllib.parse import parse_qs, urlsplit


def crawl(web, *starts):
    """Yields one HTML page for each path and set of query parameters. Every link must work."""
    waiting, seen = [(start, "the start") for start in starts], set()
    while waiting:
        link, source = waiting.pop(0)
        url = urlsplit(link)
        kind = url.path, frozenset(parse_qs(url.query))
        if kind in seen or url.netloc or not url.path.startswith("/"):
            continue
        seen.add(kind)
        page = web.get(url._replace(fragment="").geturl())
        assert page.status == 200, f"{link}, from {source}: status {page.status}\n{page.text[-500:]}"
        if page.headers.get_content_type() == "text/html":
            waiting += [(found, page.path) for found in page.links]
            yield page
