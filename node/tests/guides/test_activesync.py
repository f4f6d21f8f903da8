"""The ActiveSync guide: Horde in Apache in front of a node. It needs root, the guide's packages and libwbxml2-utils."""

import base64
import email
import email.policy
import json
import random
import shutil
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from email.message import EmailMessage
from xml.etree import ElementTree

import pytest
from harness.davclient import event
from harness.guides import GuideSite, block, fetch
from harness.jmapclient import basic, equal
from harness.messages import parse
from harness.waiting import wait_for
from outside import Program
from testsite import ok, run_program

from guides.activesync_device import URL, Device, tags

AUTODISCOVER = "https://autodiscover.example.org/autodiscover/autodiscover"
SCHEMAS = "http://schemas.microsoft.com/exchange/autodiscover/mobilesync"
SUBJECT, TEXT, FILE = "Grüße aus 東京", "Привет, the quarterly figures.", random.Random(1).randbytes(1_000_000)


def start_gateway(site):
    shutil.copyfile(site.certificate, "/etc/ssl/certs/sync.pem")
    shutil.copyfile(site.key, "/etc/ssl/private/sync.key")
    site.shell(f"ln -sf {site.dir}/apache.log /var/log/apache2/error.log")
    site.shell(block("activesync", "a2ensite"))
    site.shell(block("activesync", "login.allowed_networks").replace("192.0.2.10", site.host(254)))
    command = ". /etc/apache2/envvars; mkdir -p $APACHE_RUN_DIR; exec apache2 -D NO_DETACH"
    return Program(["bash", "-c", command], site.dir / "apache.log")


def new_device(site):
    address = site.new_user(uuid.uuid4().hex[:8])
    device = Device(address, site.everpost("app-password", "add", address, "phone").strip())
    device.folder_command("FolderSync")
    return device


def compose(sender, recipient, subject=SUBJECT, text=TEXT, file=None):
    mail = EmailMessage(email.policy.SMTP)
    mail["From"], mail["To"], mail["Subject"] = sender, recipient, subject
    mail["Date"], mail["Message-ID"] = email.utils.formatdate(), f"<{uuid.uuid4()}@example.org>"
    mail.set_content(text)
    if file:
        mail.add_attachment(file, "application", "octet-stream", filename="Übersicht.dat")
    return mail


def deliver(site, device, **parts):
    site.deliver(1, [device.address], bytes(compose("sender@outside.test", device.address, **parts)))


def receive(site, device, **parts):
    """Delivers a message, and returns it as the device gets it."""
    deliver(site, device, **parts)
    (added,) = device.sync()
    return added


def stored(site, address, folder="INBOX"):
    return [parse(text) for text in site.messages(1, address, folder)]


pytestmark = [
    pytest.mark.site(kind=GuideSite, example="horde"),
    pytest.mark.own_system,
    pytest.mark.environment(no_proxy="*"),
]


@pytest.fixture(scope="module", autouse=True)
def gateway(site, stack):
    apache = stack.enter_context(start_gateway(site))
    wait_for("Apache", lambda: apache.child.poll() is not None or run_program("ss", "-Hltn", "sport = 443"))


def test_autodiscover_announces_the_gateway(site):
    def announced():
        schema = f"{SCHEMAS}/responseschema/2006"
        request = tags(Request=tags(EMailAddress=site.user("ann"), AcceptableResponseSchema=schema))
        body = f'<Autodiscover xmlns="{SCHEMAS}/requestschema/2006">{request}</Autodiscover>'
        document = ElementTree.parse(fetch(f"{AUTODISCOVER}.xml", body.encode(), {"Content-Type": "text/xml"}))
        located = json.load(fetch(f"{AUTODISCOVER}.json/v1.0/{site.user('ann')}?Protocol=ActiveSync"))
        path = "Response/Action/Settings/Server[Type='MobileSync']/Url"
        return document.findtext(path, namespaces={"": schema}), located.get("Url")

    equal(announced(), (None, None))
    site.shell(block("activesync", "activesync.gateway"))
    status, _, error = site.everpost("setting", "set", "activesync.gateway", URL, check=False)
    assert status == 2 and "host name" in error, error
    equal(announced(), (URL, URL))


def test_only_mail_is_offered(site):
    types = {"Inbox": 2, "Drafts": 3, "Trash": 4, "Sent": 5, "Outbox": 6, "Junk": 12, "Archive": 12}
    equal(new_device(site).types, types)
    equal(fetch("https://sync.example.org/horde/login.php").status, 404)


def test_a_device_introduces_itself(site):
    device = new_device(site)
    options = fetch(URL, headers={"Authorization": basic(device.address, device.password)}, method="OPTIONS")
    equal(options.headers["MS-ASProtocolVersions"].split(",")[-1], "14.1")
    request = tags(DeviceInformation=tags(Set=tags(Model="Test", OS="Test 1")), UserInformation=tags(Get=""))
    equal(device.call("Settings", "Settings", request).findtext("DeviceInformation/Status"), "1")


def test_html_and_invitations_arrive(site):
    device = new_device(site)
    mail = compose("sender@outside.test", device.address)
    mail.add_alternative(f"<p><b>{TEXT}</b></p>", "html")
    invitation = event("a", "Review", "ORGANIZER:mailto:sender@outside.test", f"ATTENDEE:mailto:{device.address}")
    invitation = invitation.replace("BEGIN:VEVENT", "METHOD:REQUEST\r\nBEGIN:VEVENT")
    mail.add_alternative(invitation, "calendar", params={"method": "REQUEST"})
    site.deliver(1, [device.address], bytes(mail))
    (added,) = device.sync()
    equal(added.findtext(".//MessageClass"), "IPM.Schedule.Meeting.Request")
    item, inbox = added.findtext("ServerId"), device.folders["Inbox"]
    for body_type, expected in (2, f"<b>{TEXT}</b>"), (4, mail["Message-ID"]):
        options = tags("AirSync", MIMESupport=2) + tags("AirSyncBase", BodyPreference=tags(Type=body_type))
        request = tags(Store="Mailbox") + tags("AirSync", CollectionId=inbox, ServerId=item) + tags(Options=options)
        assert expected in device.call("ItemOperations", "ItemOperations", tags(Fetch=request)).findtext(".//Body/Data")
    accept = tags(Request=tags(UserResponse=1, CollectionId=inbox, RequestId=item))
    # The gateway has no calendar, and refuses the answer.
    device.call("MeetingResponse", "MeetingResponse", accept, status="2")


def test_a_full_folder_arrives_in_pages(site):
    device = new_device(site)
    with site.imap(1, device.address) as client:
        for number in range(150):
            ok(client.append("INBOX", None, None, bytes(compose(device.address, device.address, f"No. {number}"))))
    pages = [[it.findtext(".//Subject") for it in device.sync()] for _ in range(3)]
    equal(([len(it) for it in pages], len(set().union(*pages))), ([100, 50, 0], 150))


def test_mail_and_attachments_arrive(site):
    device = new_device(site)
    added = receive(site, device, file=FILE)
    found = [added.findtext(f".//{it}").strip() for it in ("Subject", "Body/Data", "DisplayName", "Read")]
    equal(found, [SUBJECT, TEXT, "Übersicht.dat", "0"])
    reference = tags("AirSyncBase", FileReference=added.findtext(".//FileReference"))
    answer = device.call("ItemOperations", "ItemOperations", tags(Fetch=tags(Store="Mailbox") + reference))
    assert base64.b64decode(answer.findtext(".//Data")) == FILE
    equal(device.sync(), [])


def test_flags_go_both_ways(site):
    device = new_device(site)
    item = receive(site, device).findtext("ServerId")
    flags = tags("Email", Read=1, Flag=tags(FlagStatus=2))
    device.sync(commands=tags(Change=tags(ServerId=item, ApplicationData=flags)))
    device.sync()
    with site.imap(1, device.address, select="INBOX") as client:
        equal(ok(client.search(None, "SEEN FLAGGED")), [b"1"])
        ok(client.store("1", "FLAGS", "()"))
        (change,) = device.sync()
        equal((change.tag, change.findtext(".//Read"), change.findtext(".//FlagStatus", "0")), ("Change", "0", "0"))
        ok(client.store("1", "FLAGS", r"(\Deleted)"))
        ok(client.expunge())
    equal([(it.tag, it.findtext("ServerId")) for it in device.sync()], [("Delete", item)])


def test_mail_is_moved_and_deleted(site):
    device = new_device(site)
    moved, deleted = (receive(site, device, subject=it).findtext("ServerId") for it in ("moved", "deleted"))
    move = tags(SrcMsgId=moved, SrcFldId=device.folders["Inbox"], DstFldId=device.folders["Junk"])
    device.call("MoveItems", "Move", tags(Move=move), status="3")
    device.sync(commands=tags(Delete=tags(ServerId=deleted)))
    subjects = [[it["Subject"] for it in stored(site, device.address, name)] for name in ("INBOX", "Junk", "Trash")]
    equal(subjects, [[], ["moved"], ["deleted"]])


def test_folders_go_both_ways(site):
    device = new_device(site)
    with site.imap(1, device.address) as client:
        folder = device.folder_command("FolderCreate", ParentId=0, DisplayName="Büro", Type=12).findtext("ServerId")
        ok(client.status("B&APw-ro", "(MESSAGES)"))
        device.folder_command("FolderUpdate", ServerId=folder, ParentId=0, DisplayName="Office")
        ok(client.status("Office", "(MESSAGES)"))
        device.folder_command("FolderDelete", ServerId=folder)
        equal(ok(client.list(pattern="Office")), [None])
        ok(client.create("Projects"))
        ok(client.subscribe("Projects"))
    device.folder_command("FolderSync")
    assert "Projects" in device.folders, device.folders


def test_mail_is_sent_and_filed(site):
    device, recipient, hidden = new_device(site), site.new_user("recipient"), site.new_user("hidden")
    mail = compose(device.address, recipient, file=FILE)
    mail["Bcc"] = hidden
    device.send(mail)
    for address, folder in (recipient, "INBOX"), (hidden, "INBOX"), (device.address, "Sent"):
        (copy,) = wait_for("the message", lambda address=address, folder=folder: stored(site, address, folder))
        equal((copy["Subject"], copy.get_body().get_content().strip()), (SUBJECT, TEXT))
        assert next(copy.iter_attachments()).get_content() == FILE
    equal(stored(site, recipient)[0]["Bcc"], None)
    device.send(compose(hidden, recipient), status="120")
    equal(len(stored(site, recipient)), 1, "a colleague's address as the sender")


def test_mail_is_answered_and_forwarded(site):
    device = new_device(site)
    item = receive(site, device, file=b"figures").findtext("ServerId")
    for command, files in ("SmartReply", []), ("SmartForward", [b"figures"]):
        recipient = site.new_user(command.lower())
        device.send(compose(device.address, recipient, text="See below."), command, item)
        (copy,) = wait_for("the message", lambda recipient=recipient: stored(site, recipient))
        text = "".join(it.get_content() for it in copy.walk() if it.get_content_type() == "text/plain")
        assert "See below." in text and TEXT in text, text
        equal([it.get_content() for it in copy.walk() if it.get_content_maintype() == "application"], files)


def test_mail_is_searched(site):
    device = new_device(site)
    deliver(site, device)
    deliver(site, device, subject="Other", text="Lunch?")
    query = tags(And=tags("AirSync", Class="Email") + tags(FreeText="quarterly"))
    answer = device.call("Search", "Search", tags(Store=tags(Name="Mailbox", Query=query, Options=tags(Range="0-9"))))
    equal([it.text for it in answer.iter("Subject")], [SUBJECT])


def test_new_mail_is_pushed(site):
    device = new_device(site)
    receive(site, device)
    device.sync()
    request = tags(HeartbeatInterval=90, Folders=tags(Folder=tags(Id=device.folders["Inbox"], Class="Email")))
    with ThreadPoolExecutor() as pool:
        ping = pool.submit(device.call, "Ping", "Ping", request, status="2")
        time.sleep(5)
        assert not ping.done(), ping.result()
        deliver(site, device, subject="Pushed")
        equal(ping.result().findtext(".//Folder"), device.folders["Inbox"])
    equal([it.findtext(".//Subject") for it in device.sync()], ["Pushed"])


def test_a_lost_device_and_a_disabled_account_are_shut_out(site):
    lost, disabled = new_device(site), new_device(site)
    site.everpost("app-password", "revoke", lost.address, "phone", "--yes")
    site.everpost("account", "disable", disabled.address)
    for device in lost, disabled:
        equal(device.post("FolderSync", "FolderHierarchy", tags(SyncKey=0)).status, 401)


def test_a_device_continues_after_an_outage(site):
    device = new_device(site)
    receive(site, device)
    site.kill(1)
    status = device.post("FolderSync", "FolderHierarchy", tags(SyncKey=device.folder_key)).status
    site.restart(1)
    equal(status, 401, "what the guide warns of")
    equal(receive(site, device, subject="Later").findtext(".//Subject"), "Later")
