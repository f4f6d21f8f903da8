//! Chooses what to learn: what a user has filed, and as much of the user's good mail as there is spam.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use core_types::{Flags, MailboxGuid, Uid};
use mailstore::{AccountMail, Filed, FiledAction, StoreError, may_be_trash_or_junk, role_of};
use serde::{Deserialize, Serialize};
use spam::{ANALYSIS_BYTES_MAX, Class, Features};
use state::rows::{MailboxRow, MessageRow, SpecialUse};
use tokio::time::Instant;

use super::Classifier;
use super::domains::{Opinion, sender_of};

/// A message to learn.
#[derive(Clone)]
pub(super) struct Lesson {
    pub(super) message: MessageRow,
    pub(super) class: Class,
    /// The class is inferred from the mailbox alone. Such a lesson never overrules the user, and is dropped if a
    /// filter has tagged the message.
    pub(super) is_inferred: bool,
}

/// A message that was read and analysed.
#[derive(Clone)]
pub(super) struct Example {
    pub(super) id: u64,
    pub(super) features: Arc<Features>,
    pub(super) class: Class,
}

/// The messages that a model learned last, oldest first, and whether as spam. Clients often both tag and move a
/// message, and a write may be repeated.
#[derive(Default, Serialize, Deserialize)]
pub struct History(Vec<(u64, bool)>);

impl History {
    fn is_spam(&self, id: u64) -> Option<bool> {
        self.0
            .iter()
            .find(|(known, _)| *known == id)
            .map(|(_, is_spam)| *is_spam)
    }

    pub(super) fn add(&mut self, id: u64, class: Class) {
        self.0.retain(|(known, _)| *known != id);
        self.0.push((id, class == Class::Spam));
        self.0.drain(..self.0.len().saturating_sub(HISTORY_MAX));
    }

    fn missing_ham(&self) -> usize {
        let spam = self.0.iter().filter(|(_, is_spam)| *is_spam).count();
        spam.saturating_sub(self.0.len() - spam).min(LESSONS_MAX)
    }
}

/// Identifies a message's content. Sorting by it shuffles.
pub(super) fn id_of(message: &MessageRow) -> u64 {
    u64::from_le_bytes(message.blob.0.first_chunk().copied().unwrap_or_default())
}

/// What a user's action teaches.
pub(super) async fn from_action(filed: &Filed) -> Result<Vec<Lesson>, StoreError> {
    let mail = &filed.mail;
    let mut lessons = Vec::new();
    match &filed.action {
        FiledAction::Transferred(to, uids) => lessons = from_move(mail, filed.from, *to, uids).await?,
        FiledAction::AppendedJunk(uid) => lessons = arrivals(mail, filed.from, &[*uid], Class::Spam).await?,
        FiledAction::AppendedOrDeleted => {
            for (from, to, uid) in mail.take_moves().await? {
                lessons.extend(from_move(mail, from, to, &[uid]).await?);
            }
        }
        FiledAction::ConfirmedNotJunk(guids) => {
            for guid in guids {
                let found = mail.message_by_guid(*guid).await?;
                lessons.extend(found.map(|(_, row)| reported(row, Class::Ham)));
            }
        }
        FiledAction::MarkedJunk(guids) | FiledAction::MarkedNotJunk(guids) => {
            let is_junk = is_junk(mail.mailbox(filed.from).await?.as_ref());
            // Clients also set these keywords by themselves, to agree with the mailbox.
            if is_junk == matches!(filed.action, FiledAction::MarkedJunk(_)) {
                return Ok(lessons);
            }
            let class = if is_junk { Class::Ham } else { Class::Spam };
            for guid in guids {
                lessons.extend(mail.message_by_guid(*guid).await?.map(|(_, row)| reported(row, class)));
            }
        }
    }
    Ok(lessons)
}

async fn from_move(
    mail: &AccountMail,
    from: MailboxGuid,
    to: MailboxGuid,
    uids: &[Uid],
) -> Result<Vec<Lesson>, StoreError> {
    let (source, target) = (mail.mailbox(from).await?, mail.mailbox(to).await?);
    match (is_junk(source.as_ref()), is_junk(target.as_ref()), target) {
        (false, true, _) => arrivals(mail, to, uids, Class::Spam).await,
        (true, false, Some(target)) if !may_be_discarded(mail, &target).await? => {
            arrivals(mail, to, uids, Class::Ham).await
        }
        _ => Ok(Vec::new()),
    }
}

/// Whether moving mail there may be a way of deleting it.
async fn may_be_discarded(mail: &AccountMail, target: &MailboxRow) -> Result<bool, StoreError> {
    let holds_target = |row: &MailboxRow| row.guid == target.guid || target.name.is_below(&row.name);
    let is_unwanted = |row: &MailboxRow| matches!(row.special_use, Some(SpecialUse::Trash | SpecialUse::Junk));
    Ok(may_be_trash_or_junk(target.name.as_str())
        || mail
            .mailboxes()
            .await?
            .iter()
            .any(|row| holds_target(row) && is_unwanted(row)))
}

/// Lessons of the messages that have just got these UIDs.
async fn arrivals(
    mail: &AccountMail,
    mailbox: MailboxGuid,
    uids: &[Uid],
    class: Class,
) -> Result<Vec<Lesson>, StoreError> {
    mail.sync().await?;
    let span = |uids: &[Uid]| {
        uids.last()
            .zip(uids.first())
            .map_or(0, |(last, first)| last.0.abs_diff(first.0))
    };
    // The new UIDs of one op are consecutive, so a small move takes one read.
    let step = if span(uids) < WINDOW { uids.len().max(1) } else { 1 };
    let mut lessons = Vec::new();
    for uids in uids.chunks(step) {
        let first = uids.first().copied().unwrap_or_default();
        let rows = mail.messages(mailbox, first, span(uids) as usize + 1).await?;
        lessons.extend(
            rows.into_iter()
                .filter(|row| uids.contains(&row.uid))
                .map(|row| reported(row, class)),
        );
    }
    Ok(lessons)
}

fn reported(message: MessageRow, class: Class) -> Lesson {
    Lesson {
        message,
        class,
        is_inferred: false,
    }
}

fn is_junk(mailbox: Option<&MailboxRow>) -> bool {
    mailbox.and_then(role_of) == Some(SpecialUse::Junk)
}

/// The mail in Junk. The user has not confirmed what is unread there.
pub(super) async fn from_junk(mail: &AccountMail) -> Result<Vec<Lesson>, StoreError> {
    let junk = latest(mail, |mailbox| role_of(mailbox) == Some(SpecialUse::Junk)).await?;
    let lesson = |message: MessageRow| Lesson {
        is_inferred: !message.flags.has(Flags::SEEN),
        class: Class::Spam,
        message,
    };
    Ok(junk.into_iter().map(lesson).collect())
}

/// The latest mail in Sent.
pub(super) async fn sent(mail: &AccountMail) -> Result<Vec<MessageRow>, StoreError> {
    latest(mail, |mailbox| role_of(mailbox) == Some(SpecialUse::Sent)).await
}

impl Classifier {
    /// Notes the senders of mail that a user has filed away from INBOX. The model learns nothing from that.
    pub(super) async fn note_kept(&self, filed: &Filed) -> Result<(), StoreError> {
        let FiledAction::Transferred(to, uids) = &filed.action else {
            return Ok(());
        };
        let mail = &filed.mail;
        let is_from_inbox = mail.mailbox(filed.from).await?.is_some_and(|it| it.name.is_inbox());
        let Some(target) = mail.mailbox(*to).await?.filter(|_| is_from_inbox) else {
            return Ok(());
        };
        if may_be_discarded(mail, &target).await? {
            return Ok(());
        }

        let uids = uids.get(..KEPT_MAX).unwrap_or(uids);
        for lesson in arrivals(mail, *to, uids, Class::Ham).await? {
            let header = mail.read_header(&lesson.message, HEADER_BYTES_MAX).await?;
            if let Some(sender) = sender_of(&header).filter(|_| !is_tagged(&header)) {
                self.note_opinion(mail.account(), &sender, Opinion::Kept);
            }
        }
        Ok(())
    }

    /// Reads the lessons that `history` lacks, and ham to match the spam. Adds them to it and returns them shuffled.
    pub(super) async fn gather(
        &self,
        mail: &AccountMail,
        lessons: &[Lesson],
        history: &mut History,
    ) -> Result<Vec<Example>, StoreError> {
        let mut examples = self.read_lessons(mail, lessons, LESSONS_MAX, history).await?;
        let missing = history.missing_ham();
        if missing > 0 {
            let now = self.0.store.clock().now();
            let is_kept = |message: &MessageRow| {
                let is_old = message.internal_date.saturating_add(HAM_AGE_MILLIS) <= now;
                message.flags.has(Flags::ANSWERED) || (message.flags.has(Flags::SEEN) && is_old)
            };
            let is_inbound =
                |mailbox: &MailboxRow| mailbox.name.is_inbox() || role_of(mailbox) == Some(SpecialUse::Archive);
            let received = as_ham(latest(mail, is_inbound).await?.into_iter().filter(is_kept));
            let learned = self
                .read_lessons(mail, &received, missing - missing / 4, history)
                .await?;
            // Sent mail lacks the header fields of delivery. With too much of it, they would come to mean spam.
            let limit = (learned.len() / 3).min(missing / 4);
            let own = self
                .read_lessons(mail, &as_ham(sent(mail).await?), limit, history)
                .await?;
            let rest = missing / 4 - own.len();
            examples.extend(learned.into_iter().chain(own));
            examples.extend(self.read_lessons(mail, &received, rest, history).await?);
        }
        examples.sort_by_key(|example| example.id);
        Ok(examples)
    }

    async fn read_lessons(
        &self,
        mail: &AccountMail,
        lessons: &[Lesson],
        limit: usize,
        history: &mut History,
    ) -> Result<Vec<Example>, StoreError> {
        let (mut examples, deadline) = (Vec::new(), Instant::now() + READ_TIME_MAX);
        for lesson in lessons {
            if examples.len() >= limit || Instant::now() >= deadline {
                break;
            }
            let (id, class) = (id_of(&lesson.message), lesson.class);
            let known = history.is_spam(id);
            if known.is_some_and(|is_spam| lesson.is_inferred || is_spam == (class == Class::Spam)) {
                continue;
            }
            // An inferred lesson is not worth a download over a metered uplink.
            if lesson.is_inferred && self.0.store.blobs().reason_to_wait(lesson.message.blob).await.is_some() {
                continue;
            }
            let read = async {
                mail.open(&lesson.message)
                    .await?
                    .read_all(0..ANALYSIS_BYTES_MAX as u64)
                    .await
            };
            let bytes = match read.await {
                Err(StoreError::BlobMissing(_)) => continue,
                bytes => bytes?,
            };
            if lesson.is_inferred && is_tagged(&bytes) {
                continue;
            }
            if let Some((sender, opinion)) = sender_of(&bytes).zip(Opinion::of_lesson(class, lesson.is_inferred)) {
                self.note_opinion(mail.account(), &sender, opinion);
            }
            let received = lesson.message.internal_date;
            let features = self
                .compute(move || Arc::new(spam::analyze(&bytes, received).features))
                .await?;
            history.add(id, class);
            examples.push(Example { id, features, class });
        }
        Ok(examples)
    }
}

fn as_ham(messages: impl IntoIterator<Item = MessageRow>) -> Vec<Lesson> {
    let is_unwanted = |flags: &Flags| {
        let mut names = flags
            .keywords
            .iter()
            .map(|keyword| keyword.as_str().trim_start_matches('$'));
        flags.has(Flags::DELETED) || names.any(|name| name.eq_ignore_ascii_case("junk"))
    };
    let lesson = |message| Lesson {
        message,
        class: Class::Ham,
        is_inferred: true,
    };
    let wanted = messages.into_iter().filter(|message| !is_unwanted(&message.flags));
    wanted.map(lesson).collect()
}

/// About the latest [`WINDOW`] messages of some mailboxes, shuffled.
async fn latest(mail: &AccountMail, is_wanted: impl Fn(&MailboxRow) -> bool) -> Result<Vec<MessageRow>, StoreError> {
    let mut mailboxes = mail.mailboxes().await?;
    mailboxes.retain(|mailbox| mailbox.message_count > 0 && is_wanted(mailbox));
    mailboxes.truncate(MAILBOXES_MAX);
    let mut shuffled = BTreeMap::new();
    for mailbox in mailboxes {
        // UIDs have gaps, so the range grows until it holds enough messages.
        let (mut span, mut rows) = (WINDOW, Vec::new());
        while rows.len() < mailbox.message_count.min(WINDOW / 2) as usize {
            let first = mailbox.uid_next.0.saturating_sub(span);
            rows = mail.messages(mailbox.guid, Uid(first), WINDOW as usize).await?;
            if first == 0 {
                break;
            }
            span = span.saturating_mul(4);
        }
        shuffled.extend(rows.into_iter().map(|row| (id_of(&row), row)));
    }
    Ok(shuffled.into_values().collect())
}

fn is_tagged(message: &[u8]) -> bool {
    let is_tag =
        |field: mime::Field<'_>| field.is("x-spam-flag") && field.value.trim_ascii().eq_ignore_ascii_case(b"yes");
    mime::fields(message).any(is_tag)
}

/// Messages that one account teaches a node in an hour or in one command, besides the ham that matches them.
pub(super) const LESSONS_MAX: usize = 500;
/// Messages of one move whose senders count as kept. Reason: a user who clears out INBOX does not look at each.
const KEPT_MAX: usize = 10;
/// How much of a message is read for its addresses.
pub(super) const HEADER_BYTES_MAX: u64 = 16 * 1024;
/// Messages that a model remembers having learned. Cost: 9 bytes each.
const HISTORY_MAX: usize = 4000;
/// Messages of a mailbox from which a sample is drawn.
const WINDOW: u32 = 2000;
/// Mailboxes of one kind from which it is drawn.
const MAILBOXES_MAX: usize = 4;
/// The age at which read mail counts as ham. Reason: the user has had time to report it.
const HAM_AGE_MILLIS: u64 = 24 * 3600 * 1000;
/// The time for reading one kind of lessons. Reason: a command reads four, and has to answer within a minute.
const READ_TIME_MAX: Duration = Duration::from_secs(10);
