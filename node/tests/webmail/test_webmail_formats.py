"""The reading pane with mail that is not plain MIME: winmail.dat, charsets and bases in HTML, related parts.

Needs what webmail_support.py needs.
"""

import pytest
from harness.jmapclient import equal
from jmap.wrapped_mail import embedded, file, html, leaf, multipart, opaque, outlook, rtf, tnef

from webmail.reading_pane import ReadingPane, picture

HEAD = b"From: Ann Baker <ann@example.net>\r\nTo: bob@example.org\r\nSubject: Plans\r\nMIME-Version: 1.0\r\n"
WIDTHS = "return [...inner.images].map(it => it.naturalWidth)"
TEXT = "Привет, here are the plans"
PAGE_CLASS = ReadingPane
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_winmail_dat_is_opened(page):
    older = embedded(tnef({0x37: "Older plans", 0x5D01: "carl@example.net", 0x1000: "Tiles, not zinc"}))
    winmail = tnef(
        html(f"<p>{TEXT}</p><img alt=Logo src='cid:logo@x'>"),
        file("logo.png", picture(60, 30), "logo@x"),
        file("Смета на ремонт.txt", b"zinc gutters"),
        older,
    )
    for entity in opaque(outlook("", winmail)), outlook(TEXT, winmail):
        page.read(HEAD + entity)
        page.frame_shows(TEXT)
        page.frame_has(WIDTHS, [60])
        page.has(".attachments .file-name", "Смета на ремонт.txt", "Older plans.eml")
        assert not any(TEXT in text for text in page.texts(".message-body")), "the plain text is shown too"
    page.audit("winmail")
    page.click(".attachments .save")
    equal(page.downloaded("Смета на ремонт.txt"), b"zinc gutters")
    page.click(".attachments li:last-child .file")
    page.shows("dialog[open]", "Tiles, not zinc")

    page.read(HEAD + outlook("", tnef(rtf(rb"{\rtf1\ansicpg1251 Only {\b \'e4\'e0}}"))))
    page.frame_has("return inner.querySelector('b').textContent", "да")
    page.lacks(".attachments")

    page.read(HEAD + outlook(TEXT, winmail[:30]))
    page.shows(".message-body", TEXT)
    page.click(".attachments .save")
    equal(page.downloaded("winmail.dat"), winmail[:30])


def test_html_has_its_charset_base_and_preview(page):
    sheet = "".join(f".c{number}{{color:#333}}\r\n" for number in range(5000))
    source = f"""<head><meta charset=windows-1251><base href="https://forum.example/"><style>{sheet}</style></head>
        <p>Заказ готов</p><a href="topic/1">Тема</a>"""
    page.read(HEAD + leaf("text/html", source.encode("cp1251")))
    page.frame_shows("Заказ готов")
    page.frame_has("return inner.links[0].href", "https://forum.example/topic/1")
    page.shows(".row-preview", "Заказ готов Тема")


def test_images_are_found_in_any_order_and_shown_once(page):
    body = leaf("text/html", b"<p>Sale</p><img src='cid:a@x'><img src='http://example.net/b.png'>", "Content-ID: <b@x>")
    images = [
        leaf("image/png", picture(40, 30), "Content-ID: <a@x>"),
        leaf("image/png", picture(50, 30), "Content-Location: http://example.net/b.png"),
    ]
    for entity in (
        multipart("related", *images, body),
        multipart('related; start="<b@x>"', images[0], body, images[1]),
        multipart("mixed", body, *images),
    ):
        page.read(HEAD + entity)
        page.frame_has(WIDTHS, [40, 50])
        page.lacks(".message-body > img:not([hidden]), .attachments")
