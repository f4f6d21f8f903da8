"""What verifying and signing cost: the delivery rate with each, as a share of the rate without, within one run.

In: smtp-source sends a message with an RSA and an Ed25519 signature, checked and exempt in turn. Out: it sends from a
trusted network until the queue is empty, with dkim.sign on and off in turn. The goal is a ratio of at least 0.67; the
program only reports it. Use an optimised binary.
"""

import contextlib
import statistics
import subprocess
import time

from authentication import PARTNER, letter
from outside import NameServer, OutsideSite, Sink
from signers import ALGORITHMS, Signers, txt
from testsite import Run, need, ok, wait_for

USERS, SINK = 6, "127.0.7.1"


def pour(site, args, text, sender, recipient):
    """Sends the message from one smtp-source for each user, spread over the nodes."""
    file = site.outside / "letter"
    file.write_bytes(text.replace(b"\r\n", b"\n"))
    options = ["-d", "-m", args.messages // USERS, "-s", args.sessions // USERS, "-F", file, "-f", sender]
    sources = []
    for user in range(1, USERS + 1):
        host, port = site.address(1 + user % site.count, "smtp")
        command = [need("smtp-source"), *map(str, options), "-t", recipient(user), f"{host}:{port}"]
        sources.append(subprocess.Popen(command))
    assert not any([source.wait() for source in sources])


def compare(site, args, what, settings, work):
    """`settings` are the arguments of `everpost setting` without and with the feature."""
    rates = ([], [])
    for turn in range(args.rounds):
        # The order alternates, so that a growing store favours neither.
        for is_on in (turn % 2, 1 - turn % 2):
            site.everpost("setting", *settings[is_on])
            site.wait_equal()
            begin = time.monotonic()
            check = work(is_on)
            rates[is_on].append(args.messages // USERS * USERS / (time.monotonic() - begin))
            check()
    without, with_it = map(statistics.median, rates)
    print(f"        {what}: {with_it:.0f} a second, {without:.0f} without; ratio {with_it / without:.2f}", flush=True)


def verifying(site, args, signers):
    text = letter("in", f"ann@{PARTNER}", args.size)
    for algorithm in ALGORITHMS:
        text = signers.dkimpy_sign(text, algorithm, "relaxed/relaxed")

    def work(is_on):
        def check():
            with site.imap(1, 1, select="INBOX") as client:
                header = ok(client.fetch("*", "(BODY.PEEK[HEADER])"))[0][1]
            assert header.count(b"dkim=pass") == 2 * is_on, header

        pour(site, args, text, f"ann@{PARTNER}", site.user)
        return check

    exempt = "checks.exempt_networks"
    compare(site, args, "verifying", (("set", exempt, "127.0.0.0/8"), ("clear", exempt)), work)


def signing(site, args, sink):
    text = letter("out", site.user(1), args.size)
    site.everpost("setting", "set", "relay.trusted_networks", "127.0.0.0/8")

    def work(is_on):
        start = sink.file.stat().st_size if sink.file.exists() else 0

        def check():
            found = sink.file.read_bytes()[start:].count(b"\nDKIM-Signature: ")
            assert found == 2 * is_on * (args.messages // USERS * USERS), found

        pour(site, args, text, site.user(1), lambda user: f"bob@domain{user}.test")
        wait_for("an empty queue", lambda: not site.queued(), 600, 0.2)
        return check

    compare(site, args, "signing", (("set", "dkim.sign", "off"), ("set", "dkim.sign", "on")), work)


def start_outside(site, stack):
    signers = Signers(site.outside, PARTNER)
    zone = [f"domain{user} 300 MX 10 mx.sink" for user in range(1, USERS + 1)] + [f"mx.sink 300 A {SINK}"]
    zone += [txt(PARTNER, "v=spf1 ip4:127.0.0.0/8 -all"), txt(f"_dmarc.{PARTNER}", "v=DMARC1; p=reject")]
    stack.enter_context(NameServer(site, zone + signers.records()))
    return signers, stack.enter_context(Sink(site, SINK, backlog=1000))


def main():
    run = Run(__doc__)
    for name, default in (("messages", 3000), ("size", 10_000), ("sessions", 48), ("rounds", 3)):
        run.parser.add_argument(f"--{name}", type=int, default=default)
    args = run.parse()
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(run.site(OutsideSite, users=USERS))
        if outside := site and run.case("the outside starts", start_outside, site, stack):
            run.case("verifying", verifying, site, args, outside[0])
            run.case("signing", signing, site, args, outside[1])
    run.finish()


if __name__ == "__main__":
    main()
