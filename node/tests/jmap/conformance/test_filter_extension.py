"""The filter conditions of our display extension."""

from harness.jmapclient import CORE, equal, message

from jmap.conformance.support import MAIL
from jmap.mail_with_files import winmail, with_file


def subjects(user, **condition):
    ids = user.call("Email/query", filter=condition)["ids"]
    return sorted(it["subject"] for it in user.call("Email/get", ids=ids, properties=["subject"])["list"])


def test_attachments_are_found_by_name_and_type(server):
    user = server.user()
    user.append(with_file("a", "Roof Plan.PDF", "application/pdf"))
    user.append(with_file("b", "Счёт.png", "image/png"))
    user.append(with_file("c", "winmail.dat", "application/ms-tnef", winmail("budget.xlsx")))
    user.append(with_file("d", "winmail.dat", "application/ms-tnef", b"damaged"))
    user.append(message("e", with_file("x", "old plan.pdf").decode(), headers={"Content-Type": "message/rfc822"}))
    # The second round is answered from the cache.
    for name, wanted in [("plan.pdf", "ae"), ("pdf roof", "a"), ("СЧЁТ", "b"), ("budget", "c"), ("winmail", "cd")] * 2:
        equal(subjects(user, attachmentName=name), list(wanted), name)
    equal(subjects(user, attachmentName='"pdf roof"') + subjects(user, attachmentName="image"), [])
    equal(subjects(user, attachmentType="image/"), ["b"])
    equal(subjects(user, operator="NOT", conditions=[{"attachmentName": ".xlsx"}]), list("abde"))
    equal(user.error("Email/query", filter={"attachmentName": 1}), "invalidArguments")
    query = "Email/query", {"filter": {"attachmentName": "a"}}
    equal(user.calls(query, using=[CORE, MAIL])[0][1]["type"], "unsupportedFilter")


def test_whole_addresses_are_found(server):
    user = server.user()
    user.append(message("a", sender="Ann <Ann@example.net>", to="bob@example.net"))
    user.append(message("b", sender='"ann@example.net" <joann@example.net>', headers={"Cc": "x@y.z, ann@example.net"}))
    mine = ["info@example.net", "ann@EXAMPLE.net"]
    equal([subjects(user, **{f"{it}AnyOf": mine}) for it in ("from", "to", "cc", "bcc")], [["a"], [], ["b"], []])
    equal(subjects(user, toAnyOf=["bob@example.net"]), ["a"])
    equal(user.error("Email/query", filter={"fromAnyOf": mine * 251}), "unsupportedFilter")
