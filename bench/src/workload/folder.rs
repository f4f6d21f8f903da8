//! Commands on one large mailbox, each timed in a new session.
//!
//! The right answers follow from the corpus. They are counts and sums, because a parallel fill stores the messages in
//! any order.

use std::time::Duration;

use clap::ValueEnum;
use memchr::memmem::Finder;
use tokio::time::Instant;

use super::{APPENDED_TO, Context, name, verify};
use crate::corpus::{Corpus, RARE_WORD, is_rare};
use crate::imap::{Imap, Response, quoted};
use crate::report::Figure;

/// One timed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Step {
    /// SELECT.
    Select,
    /// SELECT with QRESYNC, when nothing has changed.
    Resync,
    /// SORT by date, the newest first.
    SortDate,
    /// SORT by subject.
    SortSubject,
    /// THREAD REFERENCES.
    Thread,
    /// FETCH of flags and ENVELOPE.
    Envelope,
    /// FETCH of a client's list view: flags, size, date and nine header fields.
    List,
    /// FETCH of BODYSTRUCTURE.
    Structure,
    /// FETCH of whole messages.
    Bodies,
    /// SEARCH SUBJECT.
    SearchSubject,
    /// SEARCH SENTSINCE.
    SearchSince,
    /// SEARCH HEADER List-Id.
    SearchHeader,
    /// SEARCH TEXT for a rare word.
    SearchText,
    /// One STORE that adds two flags to all messages.
    StoreAdd,
    /// One STORE that removes them.
    StoreRemove,
    /// A STORE for each of 1,000 messages that changes a flag.
    StoreEach,
    /// The same commands after `store-each`, when they change nothing.
    StoreAgain,
    /// COPY of all messages.
    Copy,
    /// STORE of `\Deleted` and EXPUNGE, on copies of 1,000 messages.
    Expunge,
    /// The same on copies of all messages.
    ExpungeAll,
}

/// Runs the steps in order.
pub(super) async fn run(context: &Context) -> Result<Vec<Figure>, String> {
    let steps = match context.options.steps.as_slice() {
        [] => Step::value_variants(),
        steps => steps,
    };
    // These also work on mail that `fill` did not store, and start without delay.
    let expected = if steps.iter().all(|step| matches!(step, Step::Select | Step::Resync)) {
        Expected::default()
    } else {
        Expected::of(&context.corpus(), context.options.count)
    };
    let mut figures = Vec::new();
    for step in steps {
        let name = name(step);
        let elapsed = measure(context, *step, &expected)
            .await
            .map_err(|error| format!("{name}: {error}"))?;
        figures.push(Figure {
            name,
            value: elapsed.as_secs_f64() * 1000.0,
            unit: "ms",
        });
    }
    Ok(figures)
}

/// Sums over the messages of a filled mailbox.
#[derive(Default)]
struct Expected {
    bytes: u64,
    /// Of the numbers in the Message-ID fields.
    numbers: u64,
    multiparts: u64,
    subject_hits: u64,
    since_hits: u64,
    header_hits: u64,
}

impl Expected {
    fn of(corpus: &Corpus, count: u32) -> Self {
        let mut sums = Self::default();
        for number in 0..count {
            let message = corpus.message(number, APPENDED_TO);
            sums.bytes += message.size() as u64;
            sums.numbers += u64::from(number);
            sums.multiparts += u64::from(message.is_multipart());
            sums.subject_hits += u64::from(message.subject.contains("benchmark"));
            sums.since_hits += u64::from(message.sent >= OCTOBER_2020);
            sums.header_hits += u64::from(message.list == Some("cluster"));
        }
        sums
    }
}

async fn measure(context: &Context, step: Step, expected: &Expected) -> Result<Duration, String> {
    let (mailbox, count) = (&context.options.mailbox, context.options.count);
    let mut imap = context.imap(0, 0).await?;
    let begin = Instant::now();
    let exists = imap.select(mailbox).await?;
    let selected = begin.elapsed();
    verify("EXISTS", exists, count)?;
    let mut folder = Folder { imap, count };
    let elapsed = match step {
        Step::Select => selected,
        Step::Resync => resync(context).await?,
        Step::SortDate => folder.order("SORT", "(REVERSE DATE)").await?,
        Step::SortSubject => folder.order("SORT", "(SUBJECT)").await?,
        Step::Thread => folder.order("THREAD", "REFERENCES").await?,
        Step::Envelope => {
            // The Message-ID is the last member of an envelope (RFC 3501 7.4.2).
            let id = |response: &Response| {
                response
                    .text
                    .rsplit(|byte| *byte == b'<')
                    .next()
                    .map_or(0, leading_number)
            };
            let sums = [("the sum of the Message-IDs", expected.numbers)];
            folder
                .fetch("1:* (FLAGS UID ENVELOPE)", sums, |response| [id(response)])
                .await?
        }
        Step::List | Step::Bodies => {
            let (id, size) = (Finder::new("Message-ID: <"), Finder::new("RFC822.SIZE "));
            let terms = |response: &Response| {
                let bytes = match step {
                    Step::List => number_after(&size, &response.text),
                    _ => response.literals.len() as u64,
                };
                [number_after(&id, &response.literals), bytes]
            };
            let items = match step {
                Step::List => format!("1:* {LIST_VIEW}"),
                _ => format!("1:{count} (UID BODY.PEEK[])"),
            };
            let sums = [
                ("the sum of the Message-IDs", expected.numbers),
                ("the total size", expected.bytes),
            ];
            folder.fetch(&items, sums, terms).await?
        }
        Step::Structure => {
            let multipart = Finder::new("BODYSTRUCTURE ((");
            let terms = |response: &Response| [u64::from(multipart.find(&response.text).is_some())];
            let sums = [("the number of multiparts", expected.multiparts)];
            folder.fetch("1:* (UID BODYSTRUCTURE)", sums, terms).await?
        }
        Step::SearchSubject => folder.search("SUBJECT benchmark", expected.subject_hits).await?,
        Step::SearchSince => folder.search("SENTSINCE 1-Oct-2020", expected.since_hits).await?,
        Step::SearchHeader => folder.search("HEADER List-Id cluster", expected.header_hits).await?,
        Step::SearchText => {
            let hits = (0..count).filter(|number| is_rare(*number)).count();
            folder.search(&format!("TEXT {RARE_WORD}"), hits as u64).await?
        }
        Step::StoreAdd => folder.store_all('+', "ANSWERED KEYWORD $Yard").await?,
        Step::StoreRemove => folder.store_all('-', "UNANSWERED UNKEYWORD $Yard").await?,
        Step::StoreEach | Step::StoreAgain => folder.store_each(step == Step::StoreEach).await?,
        Step::Copy => folder.copy(&format!("{mailbox}-copy")).await?,
        Step::Expunge => folder.expunge(mailbox, count.min(EXPUNGE_MESSAGES)).await?,
        Step::ExpungeAll => folder.expunge(mailbox, count).await?,
    };
    folder.imap.logout().await?;
    Ok(elapsed)
}

/// One session learns the mailbox's state, and the next one reconnects with it (RFC 7162 3.2.5).
async fn resync(context: &Context) -> Result<Duration, String> {
    let select = async |parameters: &str| {
        let mut imap = context.imap(0, 0).await?;
        let enabled = imap.command("ENABLE QRESYNC").await?.untagged;
        let is_enabled = enabled.iter().any(|line| line.contains("QRESYNC"));
        verify("whether QRESYNC is enabled", is_enabled, true)?;
        let command = format!("SELECT {}{parameters}", quoted(&context.options.mailbox));
        let begin = Instant::now();
        let text = imap.command(&command).await?.untagged.join("\n");
        let elapsed = begin.elapsed();
        imap.logout().await?;
        Ok::<_, String>((text, elapsed))
    };
    let state = |text: &str| {
        let [validity, modseq] = ["[UIDVALIDITY ", "[HIGHESTMODSEQ "].map(Finder::new);
        let text = text.as_bytes();
        format!("{} {}", number_after(&validity, text), number_after(&modseq, text))
    };
    let known = state(&select("").await?.0);
    let (text, elapsed) = select(&format!(" (QRESYNC ({known}))")).await?;
    verify("UIDVALIDITY and HIGHESTMODSEQ", state(&text), known)?;
    let changes = text.matches(" FETCH (").count() + text.matches("VANISHED ").count();
    verify("the number of changes", changes, 0)?;
    Ok(elapsed)
}

/// A session with the mailbox selected.
struct Folder {
    imap: Imap,
    count: u32,
}

impl Folder {
    async fn timed(&mut self, command: &str, visit: impl FnMut(&Response)) -> Result<Duration, String> {
        let begin = Instant::now();
        self.imap.each(command, visit).await?;
        Ok(begin.elapsed())
    }

    /// There must be one response for each message, and their `terms` must add up to `expected`.
    async fn fetch<const N: usize>(
        &mut self,
        arguments: &str,
        expected: [(&str, u64); N],
        terms: impl Fn(&Response) -> [u64; N],
    ) -> Result<Duration, String> {
        let (mut responses, mut sums) = (0, [0_u64; N]);
        let visit = |response: &Response| {
            if response.text.split(|byte| *byte == b' ').nth(2) == Some(b"FETCH") {
                responses += 1;
                for (sum, term) in sums.iter_mut().zip(terms(response)) {
                    *sum = sum.wrapping_add(term);
                }
            }
        };
        let elapsed = self.timed(&format!("FETCH {arguments}"), visit).await?;
        verify("the number of FETCH responses", responses, self.count)?;
        for (sum, (what, expected)) in sums.into_iter().zip(expected) {
            verify(what, sum, expected)?;
        }
        Ok(elapsed)
    }

    async fn search(&mut self, keys: &str, expected: u64) -> Result<Duration, String> {
        let mut uids = Vec::new();
        let visit = |response: &Response| {
            uids.extend_from_slice(response.text.strip_prefix(b"* SEARCH").unwrap_or_default());
        };
        let elapsed = self.timed(&format!("UID SEARCH {keys}"), visit).await?;
        let hits = uids.split(|byte| *byte == b' ').filter(|uid| !uid.is_empty()).count();
        verify(&format!("the number of hits of SEARCH {keys}"), hits as u64, expected)?;
        Ok(elapsed)
    }

    /// SORT or THREAD of all messages, which must name each exactly once.
    async fn order(&mut self, command: &str, by: &str) -> Result<Duration, String> {
        let (start, mut text) = (format!("* {command}"), Vec::new());
        let visit = |response: &Response| {
            text.extend_from_slice(response.text.strip_prefix(start.as_bytes()).unwrap_or_default());
        };
        let elapsed = self.timed(&format!("{command} {by} UTF-8 ALL"), visit).await?;
        let words = text
            .split(|byte| !byte.is_ascii_digit())
            .filter(|word| !word.is_empty());
        let mut numbers: Vec<u64> = words.map(leading_number).collect();
        numbers.sort_unstable();
        let is_complete = numbers.into_iter().eq(1..=u64::from(self.count));
        verify(&format!("whether {command} names each message once"), is_complete, true)?;
        Ok(elapsed)
    }

    /// Afterwards, all messages must match the search keys `after`.
    async fn store_all(&mut self, sign: char, after: &str) -> Result<Duration, String> {
        let elapsed = self
            .timed(&format!("STORE 1:* {sign}FLAGS.SILENT (\\Answered $Yard)"), |_| ())
            .await?;
        self.search(after, self.count.into()).await?;
        Ok(elapsed)
    }

    async fn store_each(&mut self, clear_first: bool) -> Result<Duration, String> {
        let count = self.count.min(STORE_EACH_MESSAGES);
        let flagged = format!("1:{count} FLAGGED");
        if clear_first {
            self.imap
                .command(&format!("STORE 1:{count} -FLAGS.SILENT (\\Flagged)"))
                .await?;
            self.search(&flagged, 0).await?;
        }
        let begin = Instant::now();
        for message in 1..=count {
            self.imap
                .each(&format!("STORE {message} +FLAGS.SILENT (\\Flagged)"), |_| ())
                .await?;
        }
        let elapsed = begin.elapsed();
        self.search(&flagged, count.into()).await?;
        Ok(elapsed)
    }

    /// Copies to a new mailbox, and deletes that again.
    async fn copy(&mut self, mailbox: &str) -> Result<Duration, String> {
        let name = quoted(mailbox);
        self.imap.command(&format!("CREATE {name}")).await?;
        let elapsed = self.timed(&format!("COPY 1:{} {name}", self.count), |_| ()).await?;
        let copies = self.imap.status(mailbox).await?;
        self.imap.command(&format!("DELETE {name}")).await?;
        verify("the number of copies", copies, self.count)?;
        Ok(elapsed)
    }

    /// Copies the first messages to a new mailbox, and deletes them there.
    async fn expunge(&mut self, source: &str, count: u32) -> Result<Duration, String> {
        let mailbox = format!("{source}-expunge");
        let name = quoted(&mailbox);
        self.imap.command(&format!("CREATE {name}")).await?;
        self.imap.command(&format!("COPY 1:{count} {name}")).await?;
        verify("the number of copies", self.imap.select(&mailbox).await?, count)?;
        tokio::time::sleep(AFTER_COPY).await;
        let mut responses = 0;
        let visit = |response: &Response| responses += u32::from(response.text.trim_ascii_end().ends_with(b" EXPUNGE"));
        let marking = self.timed("STORE 1:* +FLAGS.SILENT (\\Deleted)", |_| ()).await?;
        let elapsed = marking + self.timed("EXPUNGE", visit).await?;
        self.imap.command("CLOSE").await?;
        let left = self.imap.status(&mailbox).await?;
        self.imap.command(&format!("DELETE {name}")).await?;
        verify("the number of EXPUNGE responses", responses, count)?;
        verify("the number of messages left", left, 0)?;
        Ok(elapsed)
    }
}

/// The number after the first occurrence of `key`, or 0.
fn number_after(key: &Finder<'_>, text: &[u8]) -> u64 {
    key.find(text)
        .and_then(|start| text.get(start + key.needle().len()..))
        .map_or(0, leading_number)
}

fn leading_number(text: &[u8]) -> u64 {
    let digits = text.iter().take(18).take_while(|byte| byte.is_ascii_digit());
    digits.fold(0, |number, digit| number * 10 + u64::from(digit - b'0'))
}

const LIST_VIEW: &str = "(UID RFC822.SIZE FLAGS INTERNALDATE \
    BODY.PEEK[HEADER.FIELDS (From To Cc Subject Date Message-ID References In-Reply-To Content-Type)])";
const STORE_EACH_MESSAGES: u32 = 1000;
const EXPUNGE_MESSAGES: u32 = 1000;
/// Keeps what a server still writes of the COPY out of the time of the EXPUNGE.
const AFTER_COPY: Duration = Duration::from_secs(1);
/// The start of 1 October 2020, in seconds since 1970.
const OCTOBER_2020: u64 = 1_601_510_400;
