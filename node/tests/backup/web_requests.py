"""JMAP and CardDAV requests to node 1 of a cluster that has the listener `https`."""

import http.client
import json

from harness.jmapclient import basic
from harness.site import http_request
from testsite import PASSWORD


def web(site, user, method, path, body=None, kind="application/json"):
    connection = http.client.HTTPSConnection(*site.address(1, "https"), context=site.tls_context())
    headers = {"Authorization": basic(site.user(user), PASSWORD), "Content-Type": kind}
    status, answer = http_request(connection, method, path, body, headers)
    assert status < 300, (method, path, status)
    return answer


def jmap(site, user, method, **arguments):
    using = [f"urn:ietf:params:jmap:{name}" for name in ("core", "mail", "submission")]
    arguments["accountId"] = json.loads(web(site, user, "GET", "/jmap/session"))["primaryAccounts"][using[1]]
    body = json.dumps({"using": using, "methodCalls": [[method, arguments, "0"]]})
    return json.loads(web(site, user, "POST", "/jmap/api", body))["methodResponses"][0][1]


def contact(site, user, method):
    card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:card\r\nFN:Card\r\nN:Card;;;;\r\nEND:VCARD\r\n"
    path = f"/dav/addressbooks/{site.user(user)}/default/card.vcf"
    return web(site, user, method, path, card if method == "PUT" else None, "text/vcard")
