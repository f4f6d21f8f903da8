"""VacationResponse (RFC 8621 8)."""

from harness.jmapclient import equal
from harness.messages import parse

from jmap.jmap_outbox import draft, identity, received, refusal, update

KIND, ID = "VacationResponse", "singleton"
OFF = {"id": ID, "isEnabled": False, **dict.fromkeys(["fromDate", "toDate", "subject", "textBody", "htmlBody"])}


def setting(server, user):
    return server.json("account", "vacation", user.address)


def test_vacation_is_the_setting_of_the_command_line(server):
    user = server.user()
    equal(user.call(f"{KIND}/get")["list"], [OFF])
    state = user.state(KIND)
    server.admin("account", "vacation", user.address, "--subject", "Away", "--text", "Back soon", "--days", "3")
    texts = {"subject": "Away", "textBody": "Back soon"}
    equal(user.get(KIND, ID), {**OFF, **texts, "isEnabled": True})
    equal(user.error(f"{KIND}/set", ifInState=state), "stateMismatch")
    equal(update(user, KIND, ID, isEnabled=False), None)
    equal((setting(server, user), user.get(KIND, ID)), (None, {**OFF, **texts}))
    dates = {"isEnabled": True, "fromDate": "2100-01-01T00:00:00Z", "toDate": "2100-01-02T00:00:00Z"}
    equal(update(user, KIND, ID, **dates), None)
    equal(user.get(KIND, ID), {**OFF, **texts, **dates})
    wanted = {"subject": "Away", "text": "Back soon", "days": 3, "from": 4102444800000, "until": 4102531200000}
    equal(setting(server, user), wanted)


def test_vacation_replies_in_html(server):
    user, sender = server.user(), server.user()
    text = "я" * 4090
    response = {"isEnabled": True, "subject": "Away", "htmlBody": f"<b>{text}</b>"}
    equal(update(user, KIND, ID, **response), None)
    equal(user.get(KIND, ID), {**OFF, **response})
    sender.create("EmailSubmission", identityId=identity(sender), emailId=draft(sender, user.address))
    reply = parse(received(sender))
    equal((reply["Subject"], [it.get_content() for it in reply.iter_parts()]), ("Away", [text, response["htmlBody"]]))
    server.admin("account", "vacation", user.address, "--text", "Plain")
    equal(user.get(KIND, ID), {**OFF, "isEnabled": True, "textBody": "Plain"})
    equal(update(user, KIND, ID, textBody=None, htmlBody="Gr&uuml;&szlig;e"), None)
    equal(setting(server, user)["text"], "Grüße")


def test_vacation_errors(server):
    user = server.user()
    equal(refusal(user, KIND, isEnabled=True)["type"], "singleton")
    equal(user.call(f"{KIND}/set", destroy=[ID])["notDestroyed"][ID]["type"], "singleton")
    equal(update(user, KIND, "other", isEnabled=True), "notFound")
    backwards = {"fromDate": "2100-01-02T00:00:00Z", "toDate": "2100-01-01T00:00:00Z"}
    for patch in [{"subject": "a\r\nBcc: b"}, {"toDate": "soon"}, {"id": "other"}, backwards]:
        equal(update(user, KIND, ID, isEnabled=True, **patch), "invalidProperties")
    equal(update(user, KIND, ID, isEnabled=True, textBody="x" * 8193), "tooLarge")
    equal(user.get(KIND, ID), OFF)
