"""A SAML identity provider made of pysaml2, which logs in whoever types a name."""

import re
from urllib.parse import parse_qsl, urlsplit

from harness.certificates import server_context, write_self_signed
from harness.mocks import HttpHandler, TcpServer
from saml2 import BINDING_HTTP_POST, BINDING_HTTP_REDIRECT, saml, xmldsig
from saml2.config import IdPConfig
from saml2.metadata import entity_descriptor
from saml2.server import Server
from saml2.xml import schema
from testsite import need, run_program

ISSUER = "urn:example:idp"
ASSERTION = re.compile(r"<(\w+):Assertion .*</\1:Assertion>", re.DOTALL)
ENCRYPTED = """<EncryptedData xmlns="http://www.w3.org/2001/04/xmlenc#" xmlns:d="http://www.w3.org/2000/09/xmldsig#">
<EncryptionMethod Algorithm="http://www.w3.org/2009/xmlenc11#aes128-gcm"/><d:KeyInfo><EncryptedKey>
<EncryptionMethod Algorithm="http://www.w3.org/2001/04/xmlenc#rsa-oaep-mgf1p"/>
<CipherData><CipherValue/></CipherData></EncryptedKey></d:KeyInfo>
<CipherData><CipherValue/></CipherData></EncryptedData>"""


def validate(document, kind):
    """Checks a document against the schema of OASIS. pysaml2 7.0 has one validator for each kind."""
    getattr(schema, f"schema_saml_{kind}", schema).validate(document)


class Pages(HttpHandler):
    def do_GET(self):
        is_metadata = self.path == "/metadata"
        self.show(self.server.metadata() if is_metadata else '<form method="post"><input name="user"></form>')

    def do_POST(self):
        user = dict(parse_qsl(self.read_body().decode()))["user"]
        response, target = self.server.respond(self.path, user), self.server.parse(self.path)["destination"]
        self.show(self.server.idp.apply_binding(BINDING_HTTP_POST, response, target, response=True)["data"])

    def show(self, html):
        self.reply(200, html, {"Content-Type": "text/html"})


class Provider(TcpServer):
    """Has the keys `first`, `second` and `tls`. `published` names those in its metadata."""

    def __init__(self, directory, port):
        self.dir, self.published, self.idp = directory, ["first"], None
        for key in "first", "second", "tls":
            write_self_signed(directory / f"{key}.pem", directory / f"{key}.key", key)
        super().__init__(Pages, port=port, tls=server_context(directory / "tls.pem", directory / "tls.key"))

    def configuration(self, key, *others, **more):
        endpoints = {"single_sign_on_service": [(f"https://idp.test:{self.port}/sso?a=1&b=2", BINDING_HTTP_REDIRECT)]}
        settings = {"entityid": ISSUER, "service": {"idp": {"endpoints": endpoints}}, "xmlsec_binary": need("xmlsec1")}
        settings |= {"key_file": f"{self.dir}/{key}.key", "cert_file": f"{self.dir}/{key}.pem"}
        settings["additional_cert_files"] = [f"{self.dir}/{other}.pem" for other in others]
        return IdPConfig().load(settings | more)

    def metadata(self):
        return str(entity_descriptor(self.configuration(*self.published)))

    def register(self, metadata, key="first"):
        """Imports the service provider's metadata, and signs with `key` from now on."""
        validate(metadata, "metadata")
        self.idp = Server(config=self.configuration(key, metadata={"inline": [metadata]}))

    def request(self, url):
        request = self.idp.parse_authn_request(dict(parse_qsl(urlsplit(url).query))["SAMLRequest"])
        validate(request.xmlstr.decode(), "protocol")
        return request.message

    def parse(self, url):
        return self.idp.response_args(self.request(url))

    def respond(self, url, user, attributes=None, **options):
        """The response to the request in `url`. By default only its assertion is signed."""
        defaults = {"sign_assertion": True, "sign_alg": xmldsig.SIG_RSA_SHA256, "digest_alg": xmldsig.DIGEST_SHA256}
        kind = saml.NAMEID_FORMAT_EMAILADDRESS if "@" in user else saml.NAMEID_FORMAT_TRANSIENT
        defaults |= {"name_id": saml.NameID(format=kind, text=user), "authn": {"class_ref": saml.AUTHN_PASSWORD}}
        return str(self.idp.create_authn_response(attributes or {}, **self.parse(url) | defaults | options))

    def xmlsec(self, document, options):
        (self.dir / "input.xml").write_text(document)
        return run_program("xmlsec1", *options.split(), "input.xml", cwd=self.dir).decode()

    def sign_again(self, response):
        return self.xmlsec(response, "--sign --privkey-pem first.key --id-attr:ID Response --id-attr:ID Assertion")

    def encrypt_with_gcm(self, response, certificate):
        """pysaml2 itself encrypts only with Triple DES."""
        found = ASSERTION.search(response)
        (self.dir / "plain").write_text(found[0])
        (self.dir / "sp.der").write_bytes(certificate)
        data = self.xmlsec(ENCRYPTED, "--encrypt --pubkey-cert-der sp.der --session-key aes-128 --binary-data plain")
        tag = f"{found[1]}:EncryptedAssertion"
        return self.sign_again(response.replace(found[0], f"<{tag}>{data.split('?>')[1]}</{tag}>"))
