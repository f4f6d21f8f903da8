"""An ActiveSync 14.1 device (MS-ASHTTP, MS-ASCMD). libwbxml's programs translate between XML and WBXML."""

import base64
import re
import uuid
from urllib.parse import urlencode
from xml.etree import ElementTree

from harness.guides import fetch
from harness.jmapclient import basic, equal
from testsite import run_program

URL = "https://sync.example.org/Microsoft-Server-ActiveSync"
DOCTYPE = '<!DOCTYPE ActiveSync PUBLIC "-//MICROSOFT//DTD ActiveSync//EN" "http://www.microsoft.com/">'
PLAIN_TEXT = '<BodyPreference xmlns="AirSyncBase:"><Type>1</Type></BodyPreference>'


def tags(namespace=None, **contents):
    """XML elements in this order. The contents are XML too."""
    xmlns = f' xmlns="{namespace}:"' if namespace else ""
    return "".join(f"<{name}{xmlns}>{content}</{name}>" for name, content in contents.items())


class Device:
    def __init__(self, address, password):
        self.address, self.password, self.id = address, password, uuid.uuid4().hex
        self.folder_key, self.folders, self.types, self.keys = "0", {}, {}, {}

    def post(self, command, namespace, content):
        document = f'<?xml version="1.0"?>{DOCTYPE}<{command} xmlns="{namespace}:">{content}</{command}>'
        body = run_program("xml2wbxml", "-n", "-a", "-o", "-", "-", input=document.encode())
        query = urlencode({"Cmd": command, "User": self.address, "DeviceId": self.id, "DeviceType": "Test"})
        headers = {
            "Authorization": basic(self.address, self.password),
            "Content-Type": "application/vnd.ms-sync.wbxml",
            "MS-ASProtocolVersion": "14.1",
        }
        return fetch(f"{URL}?{query}", body, headers)

    def call(self, command, namespace, content, status="1"):
        """The response, without namespaces. An empty one means success."""
        with self.post(command, namespace, content) as response:
            body = response.read()
            assert response.status == 200 and body[:1] in b"\3", (command, response.status, body[:2000])
        text = f"<{command}>{tags(Status=1)}</{command}>".encode()
        if body:
            text = run_program("wbxml2xml", "-l", "ACTIVESYNC", "-m", "0", "-k", "-o", "-", "-", input=body)
        answer = ElementTree.fromstring(re.sub(rb' xmlns="[^"]*"', b"", text))
        equal(answer.findtext(".//Status"), status, text[:2000])
        return answer

    def folder_command(self, command, **contents):
        answer = self.call(command, "FolderHierarchy", tags(SyncKey=self.folder_key, **contents))
        self.folder_key = answer.findtext("SyncKey")
        for folder in answer.iter("Add"):
            name = folder.findtext("DisplayName")
            self.folders[name], self.types[name] = folder.findtext("ServerId"), int(folder.findtext("Type"))
        return answer

    def sync(self, folder="Inbox", commands=""):
        """Sends the device's changes, and returns the server's."""
        if folder not in self.keys:
            self.exchange(folder, "")
        changes = tags(DeletesAsMoves=1, GetChanges=1, WindowSize=100, Options=PLAIN_TEXT)
        return self.exchange(folder, changes + (tags(Commands=commands) if commands else ""))

    def exchange(self, folder, content):
        collection = tags(SyncKey=self.keys.get(folder, 0), CollectionId=self.folders[folder]) + content
        answer = self.call("Sync", "AirSync", tags(Collections=tags(Collection=collection)))
        self.keys[folder] = answer.findtext(".//SyncKey") or self.keys[folder]
        return answer.findall(".//Commands/*")

    def send(self, mail, command="SendMail", source=None, status="1"):
        content = tags(ClientId=uuid.uuid4().hex, SaveInSentItems="")
        if source:
            content += tags(Source=tags(FolderId=self.folders["Inbox"], ItemId=source))
        self.call(command, "ComposeMail", content + tags(MIME=base64.b64encode(bytes(mail)).decode()), status)
