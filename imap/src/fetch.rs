//! FETCH (RFC 3501 6.4.5).
//!
//! Flags, UIDs, sizes and dates come from the view. Envelopes, structures and header fields come from the cache, or else
//! from column files, the index and the message. A body is written in pieces of a frame behind its announced length.
//!
//! A message that cannot be read gets no response, the others do, and the command ends with `NO [UNAVAILABLE]`
//! (RFC 2180 4.1.2, RFC 5530 3). With NIL or OK, the client would take it for empty or expunged. Once a part of a
//! literal was sent, only the connection's end can say so.
//!
//! `\Seen` is shown in the response that carries the body, and stored after the bodies are sent and before the tagged
//! response. If it cannot be stored, the real flags follow. After CONDSTORE it is shown only once it is stored, since
//! the response must have its MODSEQ (RFC 7162 3.1.4).

mod binary;
mod request;
mod response;
mod structure;

use std::ops::Range;

use core_types::Flags;
use core_types::limits::IMAP_STEP_MESSAGES_MAX;
use imap_proto::command::{FetchItem, FetchModifiers, StoreOp};
use imap_proto::search::PartialRange;
use imap_proto::{Code, SequenceSet};
use mailstore::columns::Kind;
use mailstore::{AccountMail, ReadAhead, ReadFailures, ThreadId, Value};
use state::command::FlagChange;
use state::rows::MessageRow;
use tokio::time::Instant;

use self::request::{Needs, Request};
use self::response::{Content, Response};
use crate::client::Client;
use crate::errors::{Answer, Failure};
use crate::selected::{Expected, Mailbox};
use crate::session::Session;
use crate::steps::Steps;
use crate::store::expected;
use crate::view::Shown;

impl Session {
    pub(crate) async fn fetch(
        &mut self,
        uid: bool,
        set: &SequenceSet,
        items: &[FetchItem],
        modifiers: FetchModifiers,
    ) -> Result<Answer, Failure> {
        self.check_qresync(modifiers.vanished)?;
        let (client, mail, mailbox) = self.selected()?;
        let mut ranges = mailbox.numbers(set, uid)?;
        // RFC 9394 3.4: CHANGEDSINCE filters what PARTIAL has chosen.
        if let Some(partial) = modifiers.partial {
            ranges = page_of(mailbox, ranges, partial);
        }
        if let Some(since) = modifiers.changed_since {
            mailbox.reach(mail, since).await?;
            if modifiers.vanished {
                let vanished = mailbox.vanished_since(mail, set, since).await?;
                client.say_vanished(true, &vanished).await?;
            }
            ranges = mailbox.changed_since(mail, ranges, since).await?;
        }
        // A UIDFETCH response begins with the UID.
        let items = match items.split_first() {
            Some((_, named)) if client.enabled.uid_only && modifiers.is_uid_implied => named,
            _ => items,
        };
        let request = Request::new(items, mailbox, client.enabled.rev2);
        if request.has_content && !ranges.is_empty() {
            // Content is shown only while the store shows the mailbox, whatever is cached.
            mailbox.pull(mail, &Expected::new()).await?;
        }
        // RFC 3501 7.2.6: FLAGS names a keyword before a FETCH response uses it.
        mailbox.tell_keywords(client).await?;
        let mut progress = Progress {
            by_uid: uid,
            ..Progress::default()
        };
        let fetched = match fetch_ranges(client, mail, mailbox, ranges, &request, &mut progress).await {
            Err(Failure::End(end)) => return Err(end.into()),
            fetched => fetched,
        };
        // What was asked for is at the client: that a flag cannot be set now is no reason to say it is not.
        let text = match set_seen(client, mail, mailbox, &progress.seen).await {
            Ok(()) => "FETCH completed",
            Err(Failure::Answer(_) | Failure::Done) => "FETCH completed, but \\Seen could not be set now",
            Err(Failure::End(end)) => return Err(end.into()),
        };
        let untold = mailbox
            .present(&progress.seen)
            .filter(|message| client.enabled.condstore || !message.flags.has(Flags::SEEN));
        for uid in untold.map(|message| message.entry.uid).collect::<Vec<_>>() {
            mailbox.view.resend_flags(uid);
        }
        fetched?;
        if let Some(failure) = progress.failure {
            return Err(failure.into());
        }
        // RFC 2180 4.1: whoever counts in sequence numbers does not know yet that some are gone.
        Ok(Answer::ok(text).noting_expunged(progress.some_gone && !uid))
    }
}

/// The messages at some positions among those of `ranges` that are not expunged.
fn page_of(mailbox: &Mailbox, ranges: Vec<Range<u32>>, partial: PartialRange) -> Vec<Range<u32>> {
    let is_present = |number: &u32| {
        mailbox
            .view
            .by_sequence_number(*number)
            .is_some_and(|message| !message.gone)
    };
    let (present, offsets) = (ranges.into_iter().flatten().filter(is_present), partial.offsets());
    let mut numbers: Vec<u32> = match partial.from_end {
        true => present.rev().take(offsets.end).skip(offsets.start).collect(),
        false => present.take(offsets.end).skip(offsets.start).collect(),
    };
    numbers.sort_unstable();
    let runs = numbers.chunk_by(|one, next| one + 1 == *next);
    runs.filter_map(|run| Some(*run.first()?..run.last()? + 1)).collect()
}

async fn fetch_ranges(
    client: &mut Client,
    mail: &AccountMail,
    mailbox: &mut Mailbox,
    ranges: Vec<Range<u32>>,
    request: &Request<'_>,
    progress: &mut Progress,
) -> Result<(), Failure> {
    for range in ranges {
        let mut start = range.start;
        while start < range.end {
            let end = range.end.min(start.saturating_add(PAGE));
            fetch_page(client, mail, mailbox, start..end, request, progress).await?;
            if request.names_bytes() {
                mailbox.read_last = end.saturating_sub(1);
            }
            start = end;
            client.pause().await?;
        }
    }
    Ok(())
}

/// What a FETCH came to so far.
#[derive(Default)]
struct Progress {
    /// A UID FETCH, at whose end the client may be told of expunges.
    by_uid: bool,
    /// Sequence numbers of the messages that were shown with a `\Seen` that is still to be stored.
    seen: Vec<u32>,
    some_gone: bool,
    /// An expunged message could not be read. It may no longer be retained, and the others are not tried.
    skips_gone: bool,
    /// Messages whose bytes cannot be had; the others are sent all the same.
    failure: Option<Answer>,
    failures: ReadFailures,
}

/// A run of messages, with the cached values of each item.
struct Page<'a> {
    request: &'a Request<'a>,
    messages: Vec<Shown<'a>>,
    cached: Vec<Vec<Option<Value>>>,
}

impl<'a> Page<'a> {
    fn new(request: &'a Request<'a>, messages: Vec<Shown<'a>>) -> Self {
        let values = |column: &mailstore::Column| column.values(messages.iter().map(|message| message.entry));
        let columns = request.items.iter().map(|item| item.column.as_ref());
        let cached = columns.map(|column| column.map(values).unwrap_or_default()).collect();
        Self {
            request,
            messages,
            cached,
        }
    }

    /// Takes header fields that are not cached from the column files.
    async fn read_stored(&mut self, mail: &AccountMail, mailbox: &Mailbox) {
        for (item, cached) in self.request.items.iter().zip(&mut self.cached) {
            let is_worth = cached.iter().filter(|value| value.is_none()).count() >= STORED_MESSAGES_MIN;
            let Some(names) = is_worth.then(|| item.stored_fields()).flatten() else {
                continue;
            };
            let uids = self.messages.iter().map(|message| message.entry.uid);
            let stored = mail.stored(&mailbox.pulled, Kind::Fields, &mut { uids });
            let stored = stored.await;
            for (message, value) in self.messages.iter().zip(cached).filter(|(_, value)| value.is_none()) {
                if let Some(all) = stored.get(message.entry) {
                    let fields = mime::header_fields(all, names, false);
                    item.keep(message.entry, &fields);
                    *value = Some(fields.into());
                }
            }
        }
    }

    fn cached(&self, item: usize, at: usize) -> Option<&[u8]> {
        self.cached.get(item)?.get(at)?.as_deref()
    }

    fn needs(&self, at: usize) -> Needs {
        let mut needs = Needs::default();
        for (index, item) in self.request.items.iter().enumerate() {
            if self.cached(index, at).is_none() {
                needs.structure |= item.needs.structure;
                needs.bytes |= item.needs.bytes;
                needs.body |= item.needs.body;
            }
        }
        needs
    }

    /// The messages of which something has to be read.
    fn rows_to_read(&self) -> Vec<MessageRow> {
        let messages = self.messages.iter().enumerate();
        let unread = messages.filter(|(at, _)| self.needs(*at) != Needs::default());
        unread.map(|(_, message)| message.message().row()).collect()
    }

    /// Writes the response for the message `at`; `marks`: with `\Seen`.
    async fn respond(
        &self,
        mut response: Response<'_>,
        at: usize,
        marks: Option<&Flags>,
        content: &Content,
    ) -> Result<(), Failure> {
        self.request.check_encodings(content.structure.as_ref())?;
        for (index, item) in self.request.items.iter().enumerate() {
            let is_flags = *item.asked == FetchItem::Flags;
            if let Some(flags) = marks.filter(|_| is_flags || self.request.flags_before == Some(index)) {
                response.write_flags(flags);
                if is_flags {
                    continue;
                }
            }
            response.write(item, self.cached(index, at), content).await?;
        }
        Ok(response.finish().await?)
    }
}

async fn fetch_page(
    client: &mut Client,
    mail: &AccountMail,
    mailbox: &Mailbox,
    numbers: Range<u32>,
    request: &Request<'_>,
    progress: &mut Progress,
) -> Result<(), Failure> {
    let mut messages: Vec<_> = mailbox.shown(numbers.clone()).collect();
    progress.some_gone |= messages.iter().any(|message| message.gone);
    // RFC 2180 4.1.1: a message that was moved or expunged can be read until the client is told. A UID FETCH tells it.
    messages.retain(|message| !(message.gone && request.has_content && progress.by_uid));
    let mut page = Page::new(request, messages);
    page.read_stored(mail, mailbox).await;
    let threads = match request.items.iter().any(|item| *item.asked == FetchItem::ThreadId) {
        true => threads_of(mail, &page.messages).await?,
        false => Vec::new(),
    };
    let mut rows = page.rows_to_read();
    // Whoever takes one message after the other, each with its own command, takes those behind them, too.
    if !rows.is_empty() && mailbox.read_last > 0 && mailbox.read_last.saturating_add(1) == numbers.start {
        let behind = mailbox.shown(numbers.end..mailbox.view.exists().saturating_add(1));
        rows.extend(behind.take(mail.ahead()).map(|message| message.message().row()));
    }
    let mut reader = ReadAhead::new(mail, &rows);
    let (mut out, mut next_row, mut work) = (Vec::new(), 0, 0);
    for (at, &message) in page.messages.iter().enumerate() {
        let (needs, row) = (page.needs(at), next_row);
        next_row += usize::from(needs != Needs::default());
        if message.gone && progress.skips_gone {
            continue;
        }
        let marks = (request.sets_seen && !message.gone && !message.flags.has(Flags::SEEN)).then(|| Flags {
            system: message.flags.system | Flags::SEEN,
            ..message.flags.clone()
        });
        reader.heed(progress.failures);
        let began = Instant::now();
        let fetched = async {
            let mut content = Content {
                thread: threads.get(at).copied().flatten(),
                ..Content::default()
            };
            if needs.structure {
                let mut structure = Box::pin(reader.structure(row)).await?;
                if client.enabled.rev2 && request.names_parts() {
                    Box::pin(open_global_messages(client, mail, message, &mut structure)).await?;
                }
                content.structure = Some(structure);
            }
            if needs.bytes {
                content.bytes = Some(match &content.structure {
                    Some(structure) if !needs.body => reader.open_header(row, structure).await?,
                    _ => reader.open(row).await?,
                });
            }
            if request.reads_body {
                mail.note_read(message.entry.blob, message.entry.internal_date);
            }
            let shown_marks = marks.as_ref().filter(|_| !client.enabled.condstore);
            let response = Response::begin(client, &mut out, message);
            page.respond(response, at, shown_marks, &content).await
        };
        match fetched.await {
            Ok(()) if marks.is_some() => progress.seen.push(message.sequence_number),
            Ok(()) => {}
            Err(Failure::Answer(_)) if message.gone => progress.skips_gone = true,
            Err(Failure::Answer(answer)) if matches!(answer.code, Some(Code::Unavailable | Code::ServerBug)) => {
                progress.failures.note(began.elapsed());
                progress.failure = Some(answer);
            }
            Err(failure) => return Err(failure),
        }
        if needs.bytes {
            pause_after(client, &mut work, message.entry.size).await?;
        }
    }
    Ok(())
}

/// The threads are those of JMAP.
pub(crate) async fn threads_of(mail: &AccountMail, messages: &[Shown<'_>]) -> Result<Vec<Option<ThreadId>>, Failure> {
    let rows = Vec::from_iter(messages.iter().map(|message| message.message().row()));
    Ok(mail.thread_ids(&rows).await?)
}

/// RFC 9051 7.5.2: message/global has parts, as message/rfc822 has. The index keeps it as one, so the message is scanned.
async fn open_global_messages(
    client: &mut Client,
    mail: &AccountMail,
    message: Shown<'_>,
    structure: &mut mime::Structure,
) -> Result<(), Failure> {
    if !structure
        .parts
        .iter()
        .any(|part| part.content_type.is("message", "global"))
    {
        return Ok(());
    }
    let bytes = mail.open(&message.message().row()).await?;
    let (mut scanner, mut start) = (mime::Scanner::with_global_messages(), 0);
    while start < bytes.size() {
        let piece = bytes.read(start..bytes.size()).await?;
        if piece.is_empty() {
            return Err(mailstore::StoreError::BlobMissing(message.entry.blob).into());
        }
        scanner.feed(&piece);
        start += piece.len() as u64;
        client.pause().await?;
    }
    structure.parts = scanner.finish().parts;
    Ok(())
}

/// Adds a message of `size` octets to the `work` since the last pause, and pauses when that is enough.
pub(crate) async fn pause_after(client: &mut Client, work: &mut u64, size: u64) -> Result<(), Failure> {
    *work = work.saturating_add(size.max(PAUSE_AFTER_BYTES / 32));
    if *work >= PAUSE_AFTER_BYTES {
        *work = 0;
        client.pause().await?;
    }
    Ok(())
}

async fn set_seen(
    client: &mut Client,
    mail: &AccountMail,
    mailbox: &mut Mailbox,
    numbers: &[u32],
) -> Result<(), Failure> {
    let seen = Flags::system(Flags::SEEN);
    let mut steps = Steps::default();
    for step in numbers.chunks(IMAP_STEP_MESSAGES_MAX) {
        steps.next(client).await?;
        let (messages, expected) = (mailbox.guids(step), expected(mailbox, step, StoreOp::Add, &seen));
        mail.store_flags(mailbox.guid, &messages, FlagChange::Add, &seen)
            .await?;
        mailbox.pull(mail, &expected).await?;
    }
    Ok(())
}

/// Messages that are looked up in the cache at once, and between two pauses.
pub(crate) const PAGE: u32 = 500;
/// Fewer messages are read sooner than a column file of header fields.
const STORED_MESSAGES_MIN: usize = 8;
/// Octets of messages that are read between two pauses.
const PAUSE_AFTER_BYTES: u64 = 256 * 1024;
