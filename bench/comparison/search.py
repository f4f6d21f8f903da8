"""Searches for a word that about two messages in three have: beside Dovecot with fts-xapian, and as a mailbox grows."""

import email
import imaplib
import itertools
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager

from . import jmap
from .processes import Failure, host_and_port, note, wait_until_idle
from .servers import DOMAIN, PASSWORD, XAPIAN, Everpost, Server
from .table import Row
from .workloads import Bench, Figures, Workload

# Of the generated mail's bodies. Each search takes the next one, so that no server answers from a cache of results.
WORDS = """deadline schedule customer project quarter forecast shipment payment question agenda proposal hotel flight
    booking confirm cancel problem branch deploy replica leader follower quorum snapshot""".split()
WORDS_PER_ROUND = 3
# fts-xapian indexes about 30 messages a second.
MESSAGES = 3000
SMALLER = 100_000
LARGER = 1_000_000
# No other workload has these seeds, so no server already stores the messages.
SEED = 300
INDEX_TITLE = "The index's size over that of the message files"
INDEX_SHARE_MAX = 0.2


class Searches:
    """The search workloads. They use the INBOX of the last user."""

    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self.user = bench.users
        # By server: the words to come, and for each word the numbers of the messages that have it.
        self.words: dict[str, Iterator[str]] = defaultdict(lambda: itertools.cycle(WORDS))
        self.hits: dict[str, dict[str, set[int]]] = {}

    def beside_xapian(self) -> list[Workload]:
        count = self.bench.scaled(MESSAGES)

        def prepare(server: Server) -> None:
            if server.label not in self.hits:
                note(f"filling and indexing {count:,} messages on {server.label}")
                self.bench.fill(server, self.user, "INBOX", count, "--connections", 1, "--seed", SEED)
                self.hits[server.label] = self.scan(server)

        def by_imap(server: Server, _: int) -> Figures:
            return {"search-common": statistics.median(self.imap_search(server) for _ in range(WORDS_PER_ROUND))}

        def by_jmap(server: Server, _: int) -> Figures:
            assert isinstance(server, Everpost)
            return {
                "search-page": statistics.median(self.pages(server, WORDS_PER_ROUND)),
                "search-page/index": server.index_share(),
            }

        title = f"{count:,} messages: SEARCH TEXT for a common word"
        imap_rows = [Row("search-common", title, "ms", reference=XAPIAN)]
        jmap_rows = [
            Row("search-page", "The first page of that search by JMAP", "ms", reference=XAPIAN),
            Row("search-page/index", INDEX_TITLE, "times", figure_max=INDEX_SHARE_MAX, reference=XAPIAN),
        ]
        return [
            Workload("search-common", imap_rows, by_imap, prepare, peers=(XAPIAN,), only_reads=True),
            Workload("search-page", jmap_rows, by_jmap, prepare, peers=(), only_reads=True),
        ]

    def growth(self) -> list[Workload]:
        """One mailbox is measured, filled to ten times its size, and measured again."""
        sizes = {"smaller": self.bench.scaled(SMALLER), "larger": self.bench.scaled(LARGER)}

        def measure(server: Server, _: int) -> Figures:
            assert isinstance(server, Everpost)
            figures: Figures = {}
            stored = 0
            for seed, (name, count) in enumerate(sizes.items(), SEED):
                note(f"filling the mailbox to {count:,} messages")
                options = ["--sizes", "small", "--connections", 4, "--seed", seed]
                self.bench.fill(server, self.user, "INBOX", count - stored, *options)
                stored = count

                note("waiting for the index")
                self.bench.settle(server)

                figures[f"growth/{name}-first"] = self.first_use(server)
                self.bench.make_cold(server, self.user)
                figures[f"growth/{name}-cold"] = self.first_use(server)

                # The first use leaves the threads to the background.
                wait_until_idle(server.pids, 0)
                figures[f"growth/{name}"] = statistics.median(self.pages(server, 9))
                note(f"{count:,} messages: {figures[f'growth/{name}']:.1f} ms")

            figures["growth/ratio"] = figures["growth/larger"] / figures["growth/smaller"]
            figures["growth/index"] = server.index_share()
            return figures

        rows = [
            Row(f"growth/{name}{suffix}", f"{count:,} messages: the first page{remark}", "ms")
            for suffix, remark in (("-first", " after the import"), ("-cold", " after a restart"), ("", ""))
            for name, count in sizes.items()
        ]
        rows.append(Row("growth/ratio", "The larger mailbox over the smaller", "times", figure_max=3))
        rows.append(Row("growth/index", INDEX_TITLE, "times", figure_max=INDEX_SHARE_MAX))
        return [Workload("growth", rows, measure, rounds_max=1, peers=(), only_reads=True)]

    def scan(self, server: Server) -> dict[str, set[int]]:
        """The right answers, from the messages themselves."""
        with self.inbox(server) as imap:
            responses = imap.fetch("1:*", "(BODY.PEEK[])")[1]

        hits: dict[str, set[int]] = {word: set() for word in WORDS}
        for response in responses:
            if isinstance(response, tuple):
                for word in words_in(response[1]):
                    hits[word].add(int(response[0].split()[0]))
        return hits

    def imap_search(self, server: Server) -> float:
        """The milliseconds of a search for the next word, in a new session."""
        word = next(self.words[server.label])
        with self.inbox(server) as imap:
            begin = time.monotonic()
            status, lines = imap.search(None, "TEXT", word)
            milliseconds = (time.monotonic() - begin) * 1000

        if status != "OK":
            raise Failure(f"SEARCH TEXT {word} was refused: {lines}")
        verify_hits(word, set(map(int, lines[0].split())), self.hits[server.label][word])
        return milliseconds

    def first_use(self, server: Everpost) -> float:
        """The milliseconds of a page and of the list of mailboxes before it, which builds the account's index."""
        with closing(jmap.Client(server, self.user)) as client:
            begin = time.monotonic()
            client.mailbox_id("Junk")
            milliseconds = (time.monotonic() - begin) * 1000

        [page] = self.pages(server, 1)
        return milliseconds + page

    def pages(self, server: Everpost, count: int) -> list[float]:
        """The milliseconds of the first page for each of the next words."""
        words = list(itertools.islice(self.words[server.label], count))
        with closing(jmap.Client(server, self.user)) as client:
            left_out = [client.mailbox_id("Junk"), client.mailbox_id("Trash")]
            pages = [client.search_page(word, left_out) for word in words]

            # A mailbox of a smoke run has too few conversations to fill a page.
            length_min = jmap.PAGE if self.bench.scale >= 1 else 1
            for word, (_, blob_ids) in zip(words, pages, strict=True):
                if not length_min <= len(blob_ids) <= jmap.PAGE:
                    raise Failure(f"the page for {word} has {len(blob_ids)} conversations")
                if not all(word in words_in(client.download(blob_id)) for blob_id in blob_ids):
                    raise Failure(f"the page for {word} has a message without that word")

        return [milliseconds for milliseconds, _ in pages]

    @contextmanager
    def inbox(self, server: Server) -> Iterator[imaplib.IMAP4]:
        try:
            with imaplib.IMAP4(*host_and_port(server.addresses["imap"][0]), timeout=600) as imap:
                imap.login(f"user{self.user}@{DOMAIN}", PASSWORD)
                status, lines = imap.select("INBOX", readonly=True)
                if status != "OK":
                    raise Failure(f"EXAMINE was refused: {lines}")
                yield imap
        except (OSError, imaplib.IMAP4.error) as error:
            raise Failure(f"IMAP failed: {error!r}") from None


def words_in(raw: bytes) -> set[str]:
    """Those of WORDS that are in a message's subject or text parts. The generated mail has them nowhere else."""
    message = email.message_from_bytes(raw)
    contents = [part.get_payload(decode=True) for part in message.walk() if part.get_content_maintype() == "text"]
    texts = [message.get("Subject", "").encode(), *(content for content in contents if isinstance(content, bytes))]
    text = b" ".join(texts).lower()
    return {word for word in WORDS if word.encode() in text}


def verify_hits(word: str, found: set[int], expected: set[int]) -> None:
    if found != expected:
        differences = f"missed {len(expected - found)} of {len(expected)} hits, and added {len(found - expected)}"
        raise Failure(f"SEARCH TEXT {word} {differences}")
