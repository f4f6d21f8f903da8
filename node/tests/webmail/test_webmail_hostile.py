"""Hostile messages run nothing and fetch nothing in the webmail, whatever the user does with them.

Every URL in them leads to a recording server on loopback.
"""

from email.headerregistry import Address
from urllib.parse import quote

import pytest
from harness.jmapclient import equal
from harness.mocks import HttpHandler, TcpServer
from harness.waiting import wait_for

from webmail.reading_pane import PDF, ReadingPane, attach, mail, picture

# It leaves a trace even where it cannot reach the network.
SCRIPT = "localStorage.ran=1;fetch(`URL/script`)"
MARKUP = {
    "scripts": """<script>RUN</script><script src=URL/script></script><body onload="RUN"><img src=x onerror="RUN">
        <details open ontoggle="RUN"></details><input autofocus onfocus="RUN"><p class=bait onclick="RUN">click</p>
        <a class=bait href="java&#10;script:RUN">link</a><img name=body><img name=querySelector>""",
    "forms": """<form action=URL/form><input name=password><button formaction=URL/button><b class=bait>Log in</b>
        </button><input type=image src=URL/input></form>""",
    "navigation": """<base href="javascript://a/%0ARUN//" target=_top>
        <meta http-equiv=refresh content="0;url=URL/refresh">
        <img src=relative><a class=bait href=relative ping=URL/ping>link</a>""",
    "links": "".join(
        f"<link rel={kind} as=image href=URL/{kind}>"
        for kind in ("prefetch", "preload", "preconnect", "prerender", "stylesheet", "icon", "manifest")
    ),
    "embedding": """<iframe src=URL/frame></iframe><iframe srcdoc="<script>RUN</script>"></iframe><embed src=URL/embed>
        <object data=URL/object></object><video poster=URL/poster src=URL/video></video><audio src=URL/audio></audio>
        <picture><source srcset=URL/source><img srcset="URL/srcset 1x"></picture>""",
    "images": """<body background=URL/image-body><img src=URL/image-img><table><td background=URL/image-cell>a</table>
        <p style="background:\\75rl(URL/image-style)">a</p>""",
    "styles": """<style>@import "URL/import"; @font-face { font-family: a; src: url(URL/font) }
        * { font-family: a; cursor: url(URL/cursor), auto } p::after { content: url(URL/content) }
        p { background: image-set("URL/set" 1x); --a: url(URL/variable); list-style: var(--a); display: list-item }
        @media print { b { background: url(URL/print) } } .conversation, .composer { display: none !important }
        i { font-family: "\\3c/style>\\3cimg src=URL/escape>" }</style>
        <p style="position:fixed;inset:0;height:200vh;border-image:url(URL/border)"><b class=bait>over</b></p>""",
    "svg": """<svg onload="RUN"><script>RUN</script><image href="URL/svg"/><use href="URL/use#a"/>
        <foreignObject><img src=URL/foreign></foreignObject></svg><math href=URL/math><mglyph src=URL/glyph></math>
        <img src="data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' onload='RUN'/>">""",
    "mutation": """<noscript><p title="</noscript><img src=x onerror=RUN>"></noscript>
        <svg></p><style><a id="</style><img src=x onerror=RUN>"></svg><!--><img src=x onerror=RUN>-->
        <form><math><mtext></form><form><mglyph><style></math><img src=x onerror=RUN></style>
        <math><mtext><table><mglyph><style><!--</style><img title="--&gt;&lt;img src=URL/mutation onerror=RUN&gt;">""",
}
TEXT = "\"'><img src=URL/text onerror=RUN>"
PAGE = "<html xmlns='http://www.w3.org/1999/xhtml'><script>RUN</script><img src='URL/page'/></html>"
SVG = "<svg xmlns='http://www.w3.org/2000/svg' onload='RUN'><image href='URL/svg'/></svg>"
FILES = [
    ("page.html", "text/html", PAGE),
    ("page.xml", "application/xhtml+xml", PAGE),
    ("drawing.svg", "image/svg+xml", SVG),
    ("drawing.png", "image/svg+xml", SVG),
    ("page.png", "image/png", PAGE),
    ("page.pdf", "text/html", f"<!--%PDF-->{PAGE}"),
    (TEXT, "text/plain", PAGE),
    ("code.txt", "text/javascript", "RUN"),
]
# The reader links a web address that stands in the text.
ACTIVE = """return [...inner.body.querySelectorAll('*')].filter(it =>
    it.matches('script, form, input, button, iframe, object, embed, svg, math, link, meta, base, style, [src]')
    || it.matches('[href]') && !(it.matches('a[href^="http://"]') && it.getAttribute('href') === it.textContent)
    || it.getAttributeNames().some(name => name.startsWith('on'))).map(it => it.outerHTML)"""


class Recorder(TcpServer):
    """Counts connections too, since a preconnect sends no request."""

    class Handler(HttpHandler):
        def do_GET(self):
            self.server.requests[self.path] = self.headers
            self.reply(200, picture(8, 8))

    def __init__(self):
        super().__init__(self.Handler, connections=0, requests={})

    def verify_request(self, *_):
        self.connections += 1
        return True

    def aim(self, text):
        return text.replace("RUN", SCRIPT).replace("URL", f"http://127.0.0.1:{self.port}")

    def assert_quiet(self, page):
        page.settle()
        equal((self.connections, list(self.requests), page.script("return localStorage.ran")), (0, [], None))
        equal(len(page.call("GET", "/window/handles")), 1)
        equal(page.texts("[onerror]"), [])


def hostile(recorder, *kinds):
    text = recorder.aim(TEXT)
    html = "<h1>Prize &lt;img src=x onerror=RUN&gt;</h1>" + "".join(MARKUP[kind] for kind in kinds)
    name = Address(text, "mallory", "example.net")
    return mail(f"Prize {text}", f"Prize {text}", recorder.aim(html) if kinds else None, From=name, Cc=name)


PAGE_CLASS = ReadingPane
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_reading_printing_and_opening_directly(page):
    recorder = Recorder()
    for kind in MARKUP:
        page.read(hostile(recorder, kind))
        page.frame_shows("Prize")
        equal(page.in_frame(ACTIVE), [], kind)
        page.in_frame("inner.querySelectorAll('.bait').forEach(it => it.click())")
        page.pdf()
        page.prints(lambda: page.choose("print"))
        page.pdf()
        recorder.assert_quiet(page)
        page.open(page.in_frame("return frame.src"))
        page.shows("h1", "Prize")
        recorder.assert_quiet(page)


def test_listing_searching_and_viewing_the_source(page):
    recorder = Recorder()
    page.user.append(bytes(hostile(recorder, *MARKUP)))
    page.read(hostile(recorder))
    for selector in ".conversation h2", ".message-sender", ".plain-text", ".row":
        page.shows(selector, recorder.aim(TEXT))
    page.choose("source")
    page.shows(".viewer pre", "<img src=")
    page.click(".viewer .close")
    page.go("/?q=prize")
    page.shows(".row mark", "Prize")
    recorder.assert_quiet(page)


def test_replying_and_forwarding(page):
    recorder = Recorder()
    for action in "reply_all", "forward":
        page.read(hostile(recorder, *MARKUP))
        page.click(f".message-actions .{action}")
        page.frame_shows("Prize <img", ".composer.ready iframe")
        equal(page.in_frame(ACTIVE, ".composer iframe"), [])
        recorder.assert_quiet(page)


def test_previewing_and_opening_attachments(page):
    recorder = Recorder()
    message = mail("Files")
    for name, kind, content in FILES:
        attach(message, recorder.aim(name), kind, recorder.aim(content).encode())
    message.add_attachment(hostile(recorder, *MARKUP))
    parts = page.user.get("Email", page.read(message))["attachments"]
    for number in range(1, len(FILES) + 2):
        page.click(f".attachments li:nth-child({number}) button")
        page.shows(".viewer :is(pre, .notice, iframe)", "")
        recorder.assert_quiet(page)
        page.click(".viewer .close")
    for number, (part, (_, kind, content)) in enumerate(zip(parts, FILES, strict=False)):
        url = f"{page.origin}/jmap/download/{page.user.account_id}/{part['blobId']}/{number}.bin?type={quote(kind)}"
        # Firefox's driver would wait for a page, which a download never brings.
        page.script("location.assign(arguments[0])", url)
        # Firefox gives an image the extension of its type.
        file = wait_for("the download", lambda n=number: page.finished_downloads(f"{n}.*"))[0]
        equal(page.downloaded(file.name).decode(), recorder.aim(content))
    # The last file is a script, and the page's policy allows scripts from our origin.
    load = """const src = arguments[0];
        const script = document.head.appendChild(Object.assign(document.createElement('script'), {src}));
        const ends = [script, new Worker(src)].map(it => new Promise(done => {
            it.onload = it.onerror = event => done(event.message ?? event.type) }));
        const isRefusal = error => /403|MIME|during installation/.test(error) || `${error}`;
        return Promise.all([...ends, navigator.serviceWorker.register(src).catch(isRefusal)])"""
    equal(page.script(load, url), ["error", "error", True])
    recorder.assert_quiet(page)
    equal([error for error in page.errors() if "Refused to execute script" not in error], [])


def test_misleading_file_names_are_exposed(page):
    message = mail("Names")
    for name in "invoice\u202efdp.exe", f"scan.pdf{' ' * 30}.html", "../../setup.exe.", "report.v2.pdf":
        attach(message, name, "application/pdf", PDF)
    page.read(message)
    equal(page.texts(".file-name"), ["invoice_fdp.exe", "scan.pdf .html", ".._.._setup.exe", "report.v2.pdf"])
    real = "Misleading name: the real type is "
    warnings = [text.partition(" · ")[2] for text in page.texts(".file small")]
    equal(warnings, [f"{real}.exe", f"{real}.html", "A program: it can harm your computer", ""])


def test_the_frame_holds_without_the_sanitiser(page):
    recorder = Recorder()
    page.read(mail("Empty", html="<p>Empty"))
    page.frame_shows("Empty")
    assert "script" not in page.in_frame("return frame.sandbox.value")
    # No policy stops a preconnect or a link that is clicked, so those depend on the sanitiser.
    markup = recorder.aim("".join(MARKUP[kind] for kind in ("forms", "images", "styles", "svg", "scripts")))
    page.in_frame(
        """const {body} = inner;
        body.append(inner.createRange().createContextualFragment(arguments[1]));
        body.querySelectorAll('.bait').forEach(it => it.click());
        return Promise.allSettled([...inner.images].map(it => it.decode())).then(() => null)""",
        argument=markup,
    )
    page.settle()
    assert any("Content Security Policy" in error.replace("-", " ") for error in page.errors())
    recorder.assert_quiet(page)


def test_show_images_fetches_the_images_and_nothing_else(page):
    recorder = Recorder()
    page.read(hostile(recorder, "images", *MARKUP))
    page.frame_shows("Prize")
    recorder.assert_quiet(page)
    page.click(".show_images")
    # The recorder has a private address, which the proxy refuses.
    page.shows(".load_directly")
    recorder.assert_quiet(page)
    page.click(".load_directly")
    images = {f"/image-{name}" for name in ("body", "img", "cell", "style")}
    wait_for("the images", lambda: images <= set(recorder.requests))
    page.settle()
    equal(set(recorder.requests), images)
    assert recorder.connections
    equal({(fields["Referer"], fields["Cookie"]) for fields in recorder.requests.values()}, {(None, None)})
    equal(page.script("return localStorage.ran"), None)
    equal([error for error in page.errors() if "Mixed Content" not in error], [])


def test_a_link_opens_in_a_tab_that_knows_nothing_of_ours(page):
    recorder, ours = Recorder(), page.call("GET", "/window")
    link = "<a href=link target=_top rel=opener style=display:block>Visit<img src=image></a>"
    page.read(mail("Link", html=recorder.aim(f"<base href=URL/ target=_top>{link}")))
    page.frame_shows("Visit")
    recorder.assert_quiet(page)
    page.click(".html-part iframe")
    equal(wait_for("the visit", lambda: recorder.requests.get("/link"))["Referer"], None)
    (tab,) = wait_for("the tab", lambda: set(page.call("GET", "/window/handles")) - {ours})
    page.call("POST", "/window", handle=tab)
    equal(page.script("return opener === null"), True)
    page.call("DELETE", "/window")
    page.call("POST", "/window", handle=ours)
