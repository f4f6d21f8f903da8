//! Which messages were announced to an IMAP session, so that only one session sees each as `\Recent` (RFC 3501 2.3.2).
//!
//! A replicated write for each announcement would cost as much as the delivery. So each node keeps what it knows in
//! memory, and asks one voter of the group, the same for all nodes. Without an answer it goes by its own knowledge: a
//! message is recent if the server cannot tell.

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::limits::IMAP_RECENT_MAILBOXES_MAX;
use core_types::{BoxFuture, GroupId, MailboxGuid, NodeId, Uid, feature_level};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::SILENCE_MEMORY;
use super::wire::{self, Operation, Request};
use crate::{AccountMail, MailStore};

#[derive(Default)]
pub(crate) struct Announced {
    /// For each mailbox, the first UID that is not known to be announced.
    mailboxes: Mutex<BTreeMap<MailboxGuid, Uid>>,
    /// When a node last failed to answer.
    failures: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Announced {
    /// Notes that the UIDs below `until` are announced, and returns the first that was not before.
    pub(super) fn advance(&self, mailbox: MailboxGuid, until: Uid) -> Uid {
        let mut mailboxes = self.mailboxes.lock();
        let first = mailboxes.get(&mailbox).copied().unwrap_or_default();
        if until > first {
            if mailboxes.len() >= IMAP_RECENT_MAILBOXES_MAX && !mailboxes.contains_key(&mailbox) {
                mailboxes.pop_first();
            }
            mailboxes.insert(mailbox, until);
        }
        first
    }

    fn has_failed(&self, node: NodeId) -> bool {
        let at = self.failures.lock().get(&node).copied();
        at.is_some_and(|at| at.elapsed() < SILENCE_MEMORY)
    }
}

impl AccountMail {
    /// The first UID that is recent for a session that is told of the messages below `next`. If it `claims` them, they
    /// are recent for no other session. 0 if nothing was ever announced.
    pub fn first_recent(&self, mailbox: MailboxGuid, next: Uid, claims: bool) -> BoxFuture<'_, Uid> {
        Box::pin(async move {
            let (store, group) = (self.store(), self.group());
            let announced = &store.inner.announced;
            let until = if claims { next } else { Uid(0) };
            let known = announced.advance(mailbox, until);
            if known.max(Uid(1)) >= next {
                return known;
            }
            let Some(node) = store.recent_keeper(group).await else {
                return known;
            };
            let request = Request {
                group,
                timeout: u64::try_from(ANSWER_TIMEOUT.as_millis()).unwrap_or(u64::MAX),
                ask: Operation::Announce {
                    mailbox,
                    until: until.max(known),
                },
            };
            let answer = timeout(ANSWER_TIMEOUT, store.call_node(node, &request, ANSWER_TIMEOUT)).await;
            let bytes = answer.ok().and_then(Result::ok);
            let Some(first) = bytes.and_then(|bytes| wire::decode::<Uid>(&bytes).ok()) else {
                announced.failures.lock().insert(node, Instant::now());
                return known;
            };
            announced.advance(mailbox, first);
            first.max(known)
        })
    }
}

impl MailStore {
    /// The node that keeps a group's announcements for all, unless that is this one.
    async fn recent_keeper(&self, group: GroupId) -> Option<NodeId> {
        let (rpc, announced) = (&self.inner.rpc, &self.inner.announced);
        if self.inner.groups.level().await.ok()? < feature_level::SHARED_RECENT {
            return None;
        }
        let mut voters = self.directory().query(|reader| reader.group(group)).await.ok()??.voters;
        let turn = usize::try_from(group.0).ok()?.checked_rem(voters.len())?;
        voters.rotate_left(turn);
        // A slow keeper would hold up each announcement of new mail.
        voters.sort_by_key(|node| self.node_condition(*node));
        let is_up = |node: &NodeId| *node == rpc.node() || (rpc.is_reachable(*node) && !announced.has_failed(*node));
        voters.into_iter().find(is_up).filter(|node| *node != rpc.node())
    }
}

/// A session waits this long at most before it is told of new mail.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_announced_never_becomes_less() {
        let (announced, mailbox) = (Announced::default(), MailboxGuid([1; 16]));
        assert_eq!(announced.advance(mailbox, Uid(5)), Uid(0));
        assert_eq!(announced.advance(mailbox, Uid(3)), Uid(5));
        assert_eq!(announced.advance(mailbox, Uid(0)), Uid(5));
    }
}
