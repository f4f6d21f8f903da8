"""A cluster for backups that also serves JMAP and CardDAV."""

import base64
import contextlib
import http.client
import json

from harness.certificates import unverified_context
from testsite import PASSWORD

from backup.clusters import BackupCluster


class WebSite(BackupCluster):
    def configure(self, extra=""):
        number = super().configure(extra)
        address = self.node(number)["https"] = f"{self.host(number)}:{self.base + 1443}"
        config = self.config(number)
        config.write_text(config.read_text().replace("[listen]\n", f'[listen]\nhttps = "{address}"\n'))
        return number

    def web(self, user, method, path, body=None, kind="application/json"):
        login = base64.b64encode(f"{self.user(user)}:{PASSWORD}".encode()).decode()
        client = http.client.HTTPSConnection(*self.address(1, "https"), context=unverified_context())
        with contextlib.closing(client):
            client.request(method, path, body, {"Authorization": f"Basic {login}", "Content-Type": kind})
            response = client.getresponse()
            assert response.status < 300, (method, path, response.status)
            return response.read()

    def jmap(self, user, method, **arguments):
        using = [f"urn:ietf:params:jmap:{name}" for name in ("core", "mail", "submission")]
        arguments["accountId"] = json.loads(self.web(user, "GET", "/jmap/session"))["primaryAccounts"][using[1]]
        body = json.dumps({"using": using, "methodCalls": [[method, arguments, "0"]]})
        return json.loads(self.web(user, "POST", "/jmap/api", body))["methodResponses"][0][1]

    def contact(self, user, method):
        card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:card\r\nFN:Card\r\nN:Card;;;;\r\nEND:VCARD\r\n"
        path = f"/dav/addressbooks/{self.user(user)}/default/card.vcf"
        return self.web(user, method, path, card if method == "PUT" else None, "text/vcard")
