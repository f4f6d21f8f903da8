"""Messages for the tests of DKIM, SPF and DMARC."""

from testsite import message

PARTNER = "partner.test"


def letter(ident, author, size=2000):
    return message(ident, size).replace(b"sender@outside.test", author.encode(), 1)
