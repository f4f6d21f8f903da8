"""A client for the console and self-service that keeps cookies and sends forms as a browser does, without scripts."""

import http.client
from html.parser import HTMLParser
from urllib.parse import urlencode

import timing

from .certificates import unverified_context


class Page(HTMLParser):
    """A response: `status`, `path`, `headers`, `html`, visible `text`, `links`, and `forms` as (action, fields)."""

    def __init__(self, path, response):
        super().__init__()
        self.path, self.status, self.headers = path, response.status, response.headers
        self.html = response.read().decode(errors="replace")
        self.text, self.links, self.forms = "", [], []
        self.fields, self.select, self.textarea = {}, None, None
        self.feed(self.html)

    def handle_starttag(self, tag, attrs):
        attrs = dict(attrs)
        name, value = attrs.get("name"), attrs.get("value") or ""
        if tag == "a":
            self.links.append(attrs.get("href", ""))
        elif tag == "form":
            self.fields = {}
            self.forms.append((attrs.get("action"), self.fields))
        elif tag == "input" and attrs.get("type") in ("checkbox", "radio"):
            if "checked" in attrs:
                self.fields.setdefault(name, []).append(value)
        elif tag == "input" and name:
            self.fields[name] = value
        elif tag == "select":
            self.select = name
        elif tag == "option" and ("selected" in attrs or self.select not in self.fields):
            self.fields[self.select] = value
        elif tag == "textarea":
            self.textarea, self.fields[name] = name, ""

    def handle_endtag(self, tag):
        self.textarea = None
        if tag == "form":
            self.fields = {}

    def handle_data(self, data):
        if self.textarea:
            self.fields[self.textarea] += data
        if data.strip():
            self.text += data.strip() + "\n"

    def expect(self, status=200, text=""):
        assert self.status == status, f"{self.path}: status {self.status}, expected {status}\n{self.text[-2000:]}"
        assert text in self.text, f"{self.path} does not show {text!r}\n{self.text[-2000:]}"
        return self


class WebClient:
    """One browser on loopback. Each call returns a `Page`, which is also kept as `page`."""

    def __init__(self, port, cookies=(), host="localhost", source="127.0.0.1"):
        self.port, self.cookies, self.host, self.page = port, dict(cookies), host, None
        self.tls, self.source = unverified_context(), source

    def request(self, method, path, body=None, headers=()):
        """Follows redirects within the site."""
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        options = {"context": self.tls, "timeout": timing.limit(60), "source_address": (self.source, 0)}
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, **options)
        try:
            connection.request(
                method, path, body, {"Host": f"{self.host}:{self.port}", "Cookie": cookies, **dict(headers)}
            )
            self.page = Page(path, connection.getresponse())
        finally:
            connection.close()
        for line in self.page.headers.get_all("Set-Cookie", []):
            name, value = line.split(";")[0].split("=", 1)
            self.cookies[name] = value
            if "Max-Age=0" in line:
                del self.cookies[name]
        location = self.page.headers.get("Location", "")
        return self.get(location) if location.startswith("/") else self.page

    def get(self, path):
        return self.request("GET", path)

    def follow(self, prefix):
        """Opens the page's first link that starts like this."""
        links = [link for link in self.page.links if link.startswith(prefix)]
        assert links, f"{self.page.path} has no link to {prefix}\n{self.page.text[-2000:]}"
        return self.get(links[0])

    def post(self, path, fields):
        origin = f"https://{self.host}:{self.port}".removesuffix(":443")
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": origin}
        return self.request("POST", path, urlencode(fields, doseq=True), headers)

    def upload(self, path, fields, field, content):
        """Posts a form with a file in `field`."""
        part = '--boundary\r\nContent-Disposition: form-data; name="{}"{}\r\n\r\n'
        body = "".join(f"{part.format(name, '')}{value}\r\n" for name, value in fields.items() if name != field)
        body = (body + part.format(field, '; filename="a"')).encode() + content + b"\r\n--boundary--\r\n"
        return self.request("POST", path, body, {"Content-Type": "multipart/form-data; boundary=boundary"})

    def submit(self, action, /, **fields):
        """Sends the page's form with this action; of several, the one most like `fields`. `[]` omits a field."""
        forms = [form for target, form in self.page.forms if target == action]
        assert forms, f"{self.page.path} has no form for {action}\n{self.page.text[-2000:]}"
        form = max(forms, key=lambda form: sum(form.get(name) == value for name, value in fields.items()))
        return self.post(action, {**form, **fields})

    def log_in(self, name, password, base=""):
        self.get(f"{base}/login")
        return self.submit(f"{base}/login", name=name, password=password)

    def use_link(self, path, password):
        """Chooses an administrator's password with a one-time link, which logs in."""
        self.get(path)
        return self.submit("/login/link", password=password, repeat=password)
