"""Grants rights on collections, and logs in to the web pages."""

from harness.davclient import document
from harness.jmapclient import Server, User


def browser(user):
    return User(Server(user.site), user.address, node=1).browser()


def grant(owner, path, grantee, privilege):
    ace = f"<d:principal><d:href>{grantee.principal}</d:href></d:principal>"
    ace += f"<d:grant><d:privilege><{privilege}/></d:privilege></d:grant>"
    return owner.request("ACL", path, document("d:acl", f"<d:ace>{ace}</d:ace>"))
