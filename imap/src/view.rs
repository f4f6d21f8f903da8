//! What one session knows of its selected mailbox: sequence numbers, and what the client is still to be told.
//!
//! Invariants (RFC 3501 7.4.1, 5.2, 5.5): a sequence number denotes the same message until an EXPUNGE was sent; the
//! number of messages announced goes down by EXPUNGE only; a message whose flags changed is told of by FETCH. UIDs
//! ascend with sequence numbers, so a message can only arrive behind all that were announced.
//! A pure value: lists in, [`Update`]s out. The list is shared with other sessions; a session keeps only what it has not
//! told yet. Not here: reading the store, the wire.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use core_types::{Flags, Uid};
use imap_proto::SequenceSet;
use mailstore::view::{Entry, Message, MessageList, NewFlags};

use crate::search::Contexts;

/// One session's view.
pub(crate) struct SessionView {
    list: Arc<MessageList>,
    /// The highest UID that was ever announced. The client knows the messages of the list up to it.
    last_uid: Uid,
    /// How many those are.
    announced: usize,
    /// Announced messages that have left the list, not yet told, by UID.
    gone: Vec<Gone>,
    /// Announced messages whose flags changed, not yet told.
    changed: BTreeSet<Uid>,
    /// Messages from here on become `\Recent` in this session when they are announced.
    recent_from: Uid,
    /// The UIDs that are `\Recent`, ascending, and the number of announced messages among them.
    recent: Vec<RangeInclusive<Uid>>,
    recent_count: usize,
    /// The UIDs of `$`, the saved search result (RFC 5182).
    pub(crate) saved: SequenceSet,
    /// The searches whose results the client follows (RFC 5267).
    pub(crate) contexts: Contexts,
}

/// A message of the view.
#[derive(Clone, Copy)]
pub(crate) struct Shown<'a> {
    /// From 1.
    pub(crate) sequence_number: u32,
    pub(crate) entry: &'a Entry,
    pub(crate) flags: &'a Flags,
    /// Whether it is `\Recent` in this session.
    pub(crate) recent: bool,
    /// Whether it is expunged already, which the client does not know yet.
    pub(crate) gone: bool,
}

/// What the client is to be told, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Update {
    Expunge(u32),
    Exists(u32),
    Recent(u32),
    /// The flags of the message with this sequence number.
    Fetch(u32),
}

/// What this session changed itself: the flags that its client expects to find, by UID. It is not told of a message that
/// has just these.
pub(crate) type Expected = NewFlags;

/// Why a list cannot be shown to this client. The session has to end, and the client selects the mailbox again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ViewError {
    /// A message came with a UID that is not above all that were announced.
    OutOfOrder(Uid),
    /// Another message has this UID (rule U1).
    OtherMessage(Uid),
}

/// Sequence numbers of which none denotes a message: BAD (RFC 3501 9 `seq-number`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoSuchMessage;

struct Gone {
    /// Its sequence number less one.
    index: usize,
    entry: Entry,
    flags: Flags,
}

impl SessionView {
    /// The mailbox as SELECT finds it, all of it announced by SELECT's own EXISTS. Messages from `recent_from` on are
    /// `\Recent` in this session.
    pub(crate) fn new(list: Arc<MessageList>, recent_from: Uid) -> Self {
        let mut view = Self {
            list,
            last_uid: Uid(0),
            announced: 0,
            gone: Vec::new(),
            changed: BTreeSet::new(),
            recent_from,
            recent: Vec::new(),
            recent_count: 0,
            saved: SequenceSet::default(),
            contexts: Contexts::default(),
        };
        view.announce();
        view
    }

    /// Messages that the client knows of: its EXISTS.
    pub(crate) fn exists(&self) -> u32 {
        count(self.announced + self.gone.len())
    }

    /// Those of them that are `\Recent` in this session.
    pub(crate) fn recent(&self) -> u32 {
        count(self.recent_count)
    }

    /// The highest UID among the messages that the next updates will announce.
    pub(crate) fn last_unannounced(&self) -> Option<Uid> {
        let last = self.list.last()?.entry.uid;
        (last > self.last_uid).then_some(last)
    }

    /// Of the messages that are not announced yet, those from this UID on become `\Recent`.
    pub(crate) fn set_recent_from(&mut self, uid: Uid) {
        self.recent_from = uid;
    }

    /// Whether a message is expunged and the client does not know yet.
    pub(crate) fn has_gone(&self) -> bool {
        !self.gone.is_empty()
    }

    /// The UIDs of those messages, ascending.
    pub(crate) fn gone_uids(&self) -> impl Iterator<Item = Uid> {
        self.gone.iter().map(|message| message.entry.uid)
    }

    /// The client has wrong flags for this message, and is to be told.
    pub(crate) fn resend_flags(&mut self, uid: Uid) {
        if self.by_uid(uid).is_some_and(|message| !message.gone) {
            self.changed.insert(uid);
        }
    }

    /// The sequence number of the first message without `\Seen` that is not gone.
    pub(crate) fn first_unseen(&self) -> Option<u32> {
        let uid = self.list.get(self.list.first_unseen()?)?.entry.uid;
        Some(self.by_uid(uid)?.sequence_number)
    }

    /// Whether there is anything to tell, if EXPUNGE is allowed.
    pub(crate) fn has_updates(&self) -> bool {
        self.announced < self.list.len() || !self.gone.is_empty() || !self.changed.is_empty()
    }

    /// Goes on to the next list. The numbers of messages that left stay taken until the client may be told. After an
    /// error the view is unchanged.
    pub(crate) fn advance(&mut self, list: Arc<MessageList>, expected: &Expected) -> Result<(), ViewError> {
        if Arc::ptr_eq(&self.list, &list) {
            return Ok(());
        }
        let (mut gone, mut changed) = (Vec::new(), Vec::new());
        for (old, new) in self.list.diff(&list) {
            let uid = old.or(new).map(|message| message.entry.uid);
            let Some(uid) = uid.filter(|uid| *uid <= self.last_uid) else {
                break;
            };
            match (old, new) {
                (None, _) => return Err(ViewError::OutOfOrder(uid)),
                (Some(old), None) => gone.push(Gone {
                    index: self.count_below(uid),
                    entry: *old.entry,
                    flags: old.flags.clone(),
                }),
                (Some(old), Some(new)) if old.entry.guid != new.entry.guid => return Err(ViewError::OtherMessage(uid)),
                (Some(old), Some(new)) => {
                    if old.flags != new.flags && expected.get(&uid).map(Arc::as_ref) != Some(new.flags) {
                        changed.push(uid);
                    }
                }
            }
        }
        self.list = list;
        self.changed.extend(changed);
        if !gone.is_empty() {
            for message in &gone {
                self.changed.remove(&message.entry.uid);
            }
            self.announced -= gone.len();
            self.gone.append(&mut gone);
            self.gone.sort_by_key(|message| message.index);
        }
        Ok(())
    }

    /// What the client is to be told now; it counts as told. `expunge`: whether EXPUNGE is allowed, which it is not
    /// during FETCH, STORE and SEARCH nor without a command under way (RFC 3501 7.4.1; during IDLE it is, RFC 2177).
    pub(crate) fn take_updates(&mut self, expunge: bool) -> Vec<Update> {
        let mut updates = Vec::new();
        if expunge {
            // From the highest number to the lowest, so that none of them changes another.
            for message in std::mem::take(&mut self.gone).iter().rev() {
                self.recent_count -= usize::from(self.is_recent(message.entry.uid));
                updates.push(Update::Expunge(count(message.index + 1)));
            }
        }
        if self.announced < self.list.len() {
            let recent_before = self.recent();
            self.announce();
            updates.push(Update::Exists(self.exists()));
            if self.recent() != recent_before {
                updates.push(Update::Recent(self.recent()));
            }
        }
        let changed = std::mem::take(&mut self.changed).into_iter();
        updates.extend(changed.map(|uid| Update::Fetch(count(self.count_below(uid) + 1))));
        updates
    }

    /// The message with this sequence number.
    pub(crate) fn by_sequence_number(&self, sequence_number: u32) -> Option<Shown<'_>> {
        let index = usize::try_from(sequence_number).ok()?.checked_sub(1)?;
        let gone_before = self.gone.partition_point(|message| message.index < index);
        let gone = self.gone.get(gone_before).filter(|message| message.index == index);
        let (entry, flags) = match gone {
            Some(message) => (&message.entry, &message.flags),
            None if index - gone_before >= self.announced => return None,
            None => self
                .list
                .get(index - gone_before)
                .map(|message| (message.entry, message.flags))?,
        };
        Some(Shown {
            sequence_number,
            entry,
            flags,
            recent: self.is_recent(entry.uid),
            gone: gone.is_some(),
        })
    }

    /// The announced message with this UID.
    pub(crate) fn by_uid(&self, uid: Uid) -> Option<Shown<'_>> {
        let message = self.by_sequence_number(count(self.count_below(uid) + 1))?;
        (message.entry.uid == uid).then_some(message)
    }

    /// The messages that a command's set names, ascending, as ranges of sequence numbers, and so bounded by what
    /// exists. UIDs that denote no message are passed over (RFC 3501 6.4.8), and so are sequence numbers past the end.
    pub(crate) fn select(&self, set: &SequenceSet, uid: bool) -> Result<Vec<Range<u32>>, NoSuchMessage> {
        if set.is_saved() {
            return Ok(self.select_uids(&self.saved));
        }
        if uid {
            return Ok(self.select_uids(set));
        }
        let exists = self.exists();
        let ranges = set.resolve((exists > 0).then_some(exists)).into_iter();
        let ranges: Vec<Range<u32>> = ranges
            .map(|range| *range.start()..exists.min(*range.end()).saturating_add(1))
            .filter(|range| !range.is_empty())
            .collect();
        if ranges.is_empty() {
            Err(NoSuchMessage)
        } else {
            Ok(ranges)
        }
    }

    fn select_uids(&self, set: &SequenceSet) -> Vec<Range<u32>> {
        let largest = self.by_sequence_number(self.exists()).map(|last| last.entry.uid.0);
        let number = |uid: Option<u32>| match uid {
            Some(uid) => count(self.count_below(Uid(uid)) + 1),
            None => self.exists().saturating_add(1),
        };
        let ranges = set.resolve(largest).into_iter();
        ranges
            .map(|range| number(Some(*range.start()))..number(range.end().checked_add(1)))
            .filter(|range| !range.is_empty())
            .collect()
    }

    fn announce(&mut self) {
        let Some(last) = self.last_unannounced() else { return };
        let next = Uid(self.last_uid.0 + 1);
        let first = self.recent_from.max(next);
        if first <= last {
            self.recent_count += self.list.len() - self.list.count_below(first);
            match self.recent.last_mut() {
                Some(range) if first == next && *range.end() == self.last_uid => *range = *range.start()..=last,
                _ => self.recent.push(first..=last),
            }
        }
        (self.last_uid, self.announced) = (last, self.list.len());
    }

    /// The number of messages with a lower UID that the client knows of.
    fn count_below(&self, uid: Uid) -> usize {
        self.list.count_below(uid).min(self.announced) + self.gone.partition_point(|message| message.entry.uid < uid)
    }

    fn is_recent(&self, uid: Uid) -> bool {
        let at = self.recent.partition_point(|range| *range.end() < uid);
        self.recent.get(at).is_some_and(|range| range.contains(&uid))
    }
}

impl<'a> Shown<'a> {
    /// Its UID, or else its sequence number.
    pub(crate) fn number(&self, uid: bool) -> u32 {
        if uid { self.entry.uid.0 } else { self.sequence_number }
    }

    pub(crate) fn message(&self) -> Message<'a> {
        Message {
            entry: self.entry,
            flags: self.flags,
        }
    }
}

/// UIDs have 32 bits, so there are no more messages than that.
fn count(messages: usize) -> u32 {
    u32::try_from(messages).unwrap_or(u32::MAX)
}
