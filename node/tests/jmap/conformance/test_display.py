"""The extension that serves sanitised HTML."""

from email.message import EmailMessage
from email.policy import SMTP

from harness.jmapclient import equal, message

from jmap.conformance.support import DISPLAY, fetch


def html_part(user):
    mail = EmailMessage(SMTP)
    html = "<p onclick=a()>Привет</p><img src=cid:logo@example.net><img src=https://example.net/pixel>"
    mail.set_content(html, "html", charset="koi8-r", cte="base64")
    mail.add_related(b"the logo", "image", "png", cid="<logo@example.net>")
    return user.get("Email", user.append(bytes(mail)))["htmlBody"][0]["blobId"]


def test_html_is_decoded_and_names_its_images(server):
    user = server.user()
    html = fetch(user, html_part(user)).expect(200).body.decode()
    assert "<p>Привет</p>" in html, html
    equal(user.http("GET", html.split('src="')[1].split('"')[0]).body, b"the logo")


def test_remote_images_need_the_users_request(server):
    user = server.user()
    part = html_part(user)
    for images, site, shown in ("local", None, False), ("remote", "cross-site", False), ("remote", "same-origin", True):
        response = fetch(user, part, images, headers={"Sec-Fetch-Site": site}).expect(200)
        policy = response.headers["Content-Security-Policy"]
        equal((b"example.net" in response.body, "https:" in policy), (shown, shown))
        assert policy.startswith("sandbox ") and "default-src 'none'" in policy and "script" not in policy, policy
    fetch(user, part, "all").expect(400)


def test_html_needs_the_right_to_read(server):
    owner, other = server.user(), server.user()
    part = html_part(owner)
    fetch(owner, part, headers={"Authorization": None}).expect(401)
    fetch(other, part).expect(404)
    owner.imap().create("Public")
    owner.share("Public", other, "lr")
    fetch(other, part, owner=owner).expect(404)
    owner.share("INBOX", other, "lr")
    fetch(other, part, owner=owner).expect(200)


def test_only_html_parts_are_served(server):
    user = server.user()
    blob_id = user.append(message())
    for suffix in "", "-0", "-9", "-x", "-":
        fetch(user, blob_id + suffix).expect(404)


def test_html_is_sanitised_for_the_editor(server):
    user = server.user()
    url = user.session["capabilities"][DISPLAY]["sanitizeUrl"]
    response = user.http("POST", url, b"<script>a</script><b>" + b"x" * 100_000).expect(200)
    equal(response.json(), {"html": f"<b>{'x' * 100_000}</b>"})
    user.http("POST", url, bytes(32 * 1024 * 1024 + 1)).expect(413)
