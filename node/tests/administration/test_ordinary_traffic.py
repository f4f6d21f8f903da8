"""Typos, greylisting, spam and wrong passwords raise no alert. `--param=minutes=60` gives the full hour. Needs root."""

import contextlib
import random
import smtplib
import time

import pytest
from harness.parameters import Parameters
from testsite import DOMAIN, message

from .watched import FAR_DOMAINS, PARKED_DOMAIN, WatchedSite

pytestmark = pytest.mark.own_site(kind=WatchedSite)
PARAMS = Parameters(minutes=2)

GTUBE = b"XJS*C4JDBQADN1.NSBN3*2IDNEN*GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X\r\n"
REFUSALS = {
    "typo": "550 5.1.1 The email account that you tried to reach does not exist",
    "nobody": "550 Unrouteable address",
    "full": "452 4.2.2 Mailbox full",
}


class Recipients:
    """Answers RCPT like other people's servers: the first attempt for each `grey` address is greylisted."""

    def __init__(self):
        self.seen = set()

    def __call__(self, line):
        address = line.split("<")[1].split(">")[0]
        if address.startswith("grey") and address not in self.seen:
            self.seen.add(address)
            return f"450 4.2.0 <{address}>: Recipient address rejected: Greylisted"
        return REFUSALS.get(address.split("@")[0])


def events(site, draw):
    """What happens in an office, each with its weight."""
    node, user, far = draw.randint(1, 3), site.user(draw.randint(1, 2)), draw.choice(FAR_DOMAINS)
    ident = f"day-{draw.random()}"
    return [
        (6, lambda: site.send_to(user, ident, node)),
        (4, lambda: site.submit(f"pat@{far}", ident, node)),
        (3, lambda: site.login(node, user).logout()),
        (2, lambda: site.send("ads@spam.test", [user], message(ident) + GTUBE, node=node)),
        (2, lambda: site.send_to(f"nobody@{DOMAIN}", ident, node)),
        (2, lambda: site.can_log_in(node, user, "last year's password")),
        (3, lambda: site.submit(f"{draw.choice(list(REFUSALS))}@{far}", ident, node)),
        (2, lambda: site.submit(f"grey{draw.randrange(1000)}@{far}", ident, node)),
        (1, lambda: site.submit("pat@no-such-domain.test", ident, node)),
        (1, lambda: site.submit(f"pat@{PARKED_DOMAIN}", ident, node)),
    ]


def test_no_alert(site):
    site.prepare()
    site.far.replies["RCPT"] = Recipients()
    draw, end = random.Random(1), time.monotonic() + 60 * PARAMS.minutes

    count = 0
    while time.monotonic() < end:
        weights, actions = zip(*events(site, draw), strict=True)
        with contextlib.suppress(smtplib.SMTPRecipientsRefused, smtplib.SMTPDataError):
            draw.choices(actions, weights)[0]()
        count += 1
        assert site.webhook.texts == []
        time.sleep(draw.expovariate(1 / 3))

    status = site.status(1)
    print(f"        {count} events, {site.far.accepted} messages sent; {status['goals']}", flush=True)
    assert site.far.accepted > 0 and status["checks"] == [], status["checks"]
    assert [status["goals"][goal] for goal in ("receive", "read", "send", "copies")] == ["ok"] * 4
