"""Invitations, second factors and sessions of the web pages."""

import re

from logins.credentials import totp

LONG = "correct horse"
RECOVERY = re.compile(r"^\w{4}(?:-\w{4}){3}$", re.MULTILINE)


def invite(site, name, *options):
    return site.json("admin", "add", name, *options)


def administrator(site, name, *options):
    web = site.web_client("admin")
    web.use_link(invite(site, name, *options)["path"], LONG).expect()
    return web


def is_logged_in(web, base=""):
    return web.get(f"{base}/security").expect().path == f"{base}/security"


def enrol(web, password, base=""):
    """Sets up TOTP. Returns the secret, the code that confirmed it, and the recovery codes."""
    action = f"{base}/security/totp"
    web.get(f"{base}/security")
    page = web.follow(action)
    secret = re.search(r"[A-Z2-7]{32}", page.text)[0]
    web.submit(action, code=totp(secret), current="wrong").expect(403, secret)
    web.submit(action, code=totp(secret, 300), current=password).expect(400, secret)
    code = totp(secret)
    codes = RECOVERY.findall(web.submit(action, code=code, current=password).expect().text)
    assert len(set(codes)) == 10, web.page.text
    assert secret not in web.get(page.path).text
    assert is_logged_in(web, base)
    return secret, code, codes


def press(browser, action, **fields):
    for name, text in fields.items():
        browser.type(f'form[action="{action}"] [name={name}]', text)
    browser.click(f'form[action="{action}"] [type=submit]')


def shows(browser, text):
    browser.wait(text, lambda: text in browser.script("return document.body.innerText"), True)
