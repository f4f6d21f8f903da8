//! Column files: views, thread ids, sort keys and list fields of large mailboxes, on this node's disk.
//! See `docs/design/mailbox-view.md`.
//!
//! They are derived, never synced and never sent. A value is returned only for the UID and blob that it came from, so
//! a file may be missing, corrupt or out of date at any time. The caller derives what it does not get.

mod block;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Arc;

use core_types::{BoxFuture, Uid};
use state::rows::MailboxRow;

use self::block::Block;
pub(crate) use self::writer::Backlog;
pub use self::writer::Writer;
use crate::AccountMail;
use crate::view::{Entry, MailboxView, Version};

/// What is stored of each message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Its [`crate::ThreadId`], big-endian.
    Threads,
    /// What sorting and threading need.
    Summaries,
    /// The fields of [`has_field`], as `mime::header_fields` gives them.
    Fields,
}

/// The values of some ranges of UIDs.
#[derive(Default)]
pub struct Stored {
    /// By their numbers.
    blocks: Vec<(u32, Block)>,
}

impl Stored {
    /// The value of a message.
    #[must_use]
    pub fn get(&self, message: &Entry) -> Option<&[u8]> {
        let number = block::number(message.uid);
        let at = self.blocks.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        self.blocks.get(at)?.1.get(message.uid, &message.blob)
    }
}

/// Whether [`Kind::Fields`] has every header field of this name.
#[must_use]
pub fn has_field(name: &str) -> bool {
    FIELDS.iter().any(|field| field.eq_ignore_ascii_case(name))
}

impl AccountMail {
    /// What this node has stored of these messages of `view`, and of their neighbours.
    pub fn stored<'a>(
        &'a self,
        view: &'a MailboxView,
        kind: Kind,
        uids: &mut dyn Iterator<Item = Uid>,
    ) -> BoxFuture<'a, Stored> {
        let mut numbers = Vec::new();
        if view.messages.len() >= MESSAGES_MIN && self.is_local() {
            let mut last = None;
            numbers.extend(uids.map(block::number).filter(|it| last.replace(*it) != Some(*it)));
            numbers.sort_unstable();
            numbers.dedup();
        }
        Box::pin(self.read_blocks(view, kind, numbers))
    }

    /// The list of a mailbox as this node last stored it. It may be of any earlier time or another history.
    pub(crate) async fn stored_view(&self, row: &MailboxRow) -> Option<Version> {
        (row.message_count as usize >= MESSAGES_MIN && self.is_local()).then_some(())?;
        let (disk, path) = (self.store().spool().disk(), block::view_path(row.guid));
        let read = blobstore::run(self.store().blobs().pool(), move || Version::read(&*disk, &path));
        read.await.ok()?
    }

    async fn read_blocks(&self, view: &MailboxView, kind: Kind, mut numbers: Vec<u32>) -> Stored {
        if numbers.is_empty() {
            return Stored::default();
        }
        // The caller caches those of the fields that its client wants.
        let column = (kind != Kind::Fields).then(|| view.column(&format!("stored {kind:?}")));
        let mut blocks = Vec::with_capacity(numbers.len());
        numbers.retain(|&number| {
            let cached = column.as_ref().and_then(|column| column.block(number));
            cached.map(|bytes| blocks.push((number, Block(bytes)))).is_none()
        });
        if !numbers.is_empty() {
            let (disk, mailbox) = (self.store().spool().disk(), view.mailbox.guid);
            let read = move |number| Some((number, Block::read(&*disk, &block::path(mailbox, number, kind), kind)?));
            let read = blobstore::run(self.store().blobs().pool(), move || {
                numbers.into_iter().filter_map(read).collect::<Vec<_>>()
            });
            for (number, block) in read.await.unwrap_or_default() {
                column.iter().for_each(|it| it.keep_block(number, Arc::clone(&block.0)));
                blocks.push((number, block));
            }
        }
        blocks.sort_unstable_by_key(|(number, _)| *number);
        Stored { blocks }
    }
}

/// A mailbox with fewer messages has no files. Reason: deliveries to it cost nothing more, and it is soon derived.
pub const MESSAGES_MIN: usize = 2000;

/// The time between two sweeps of derived data that read the rows of so many messages: an hour for each 50,000, and at
/// most twelve. It holds for these files and for the full-text index.
#[must_use]
pub fn sweep_period(messages: u64) -> std::time::Duration {
    std::time::Duration::from_secs(3600 * (messages / 50_000).clamp(1, 12))
}

/// What the lists of common clients ask for.
const FIELDS: [&str; 44] = [
    "bcc",
    "cc",
    "content-class",
    "content-description",
    "content-transfer-encoding",
    "content-type",
    "date",
    "disposition-notification-to",
    "followup-to",
    "from",
    "importance",
    "in-reply-to",
    "lines",
    "list-id",
    "list-post",
    "list-subscribe",
    "list-unsubscribe",
    "mail-followup-to",
    "mail-reply-to",
    "message-id",
    "newsgroups",
    "precedence",
    "priority",
    "references",
    "reply-to",
    "return-receipt-to",
    "sender",
    "sensitivity",
    "subject",
    "thread-index",
    "thread-topic",
    "to",
    "x-confirm-reading-to",
    "x-draft-info",
    "x-k9mail-identity",
    "x-label",
    "x-msmail-priority",
    "x-original-to",
    "x-priority",
    "x-spam-flag",
    "x-spam-status",
    "x-uniform-type-identifier",
    "x-universally-unique-identifier",
    "chat-version",
];
