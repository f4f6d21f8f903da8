//! How much an account may send: counted in its own group, so that it holds over all nodes. While the group does not answer,
//! each node counts for itself, with the same limit: people go on sending, and a stolen password sends at most as much again
//! through each node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::SUBMISSION_WINDOW;
use core_types::{AccountId, BoxFuture, GroupId, UnixMillis, feature_level};
use directory::Account;
use parking_lot::Mutex;
use state::command::Submit;
use state::rows::{QueueEntry, SubmissionRow};
use state::{MailboxOp, Op, Outcome, Refusal};

use crate::sending::Denial;
use crate::{AccountMail, MailStore, PROPOSE_TIMEOUT, StoreError};

/// A message's recipients, as they count against the sender's five-minute limit. Clones are the same charge.
///
/// While the account's group is busy, the op that queues the message counts them. Otherwise an op of their own does, and
/// so proves that the group has a quorum: a message that was offered to a lost quorum would wait for the queue takeover.
#[derive(Clone)]
pub struct RateCharge {
    mail: AccountMail,
    recipients: u32,
    limit: u32,
    overdraft: u32,
    /// `None` until it is counted.
    verdict: Arc<Mutex<Option<Result<(), Denial>>>>,
}

impl RateCharge {
    pub(crate) fn new(mail: AccountMail, recipients: u32, limit: u32, overdraft: u32) -> Self {
        Self {
            mail,
            recipients,
            limit,
            overdraft,
            verdict: Arc::default(),
        }
    }

    /// The sender's group.
    pub(crate) fn group(&self) -> GroupId {
        self.mail.account().group
    }

    /// Whether the count can be left to the op that queues the message. The local replica must show room for it, so that
    /// mail over the limit hardly ever reaches the filter.
    pub(crate) async fn can_wait(&self) -> bool {
        let (store, group, account) = (self.mail.store(), self.group(), self.mail.account().id);
        if !store.is_local(group)
            || !store.inner.last_enqueued.is_recent(group)
            || store.groups().alone(group).is_some()
        {
            return false;
        }
        let (groups, now) = (store.groups(), store.clock().now());
        let row = groups.query(group, |view| state::mailbox::Reader::new(view).submissions(account));
        let has_room = row
            .await
            .is_ok_and(|mut row| row.count(now, self.recipients, self.room()).is_none());
        has_room && (groups.group_level(group).await).is_ok_and(|level| level >= feature_level::SUBMIT)
    }

    /// Counts the recipients, unless that is done.
    ///
    /// # Errors
    /// [`Denial::Limit`], or [`Denial::Store`] if nobody knows.
    pub fn count(&self) -> BoxFuture<'_, Result<(), Denial>> {
        Box::pin(async move {
            if let Some(verdict) = self.verdict.lock().clone() {
                return verdict;
            }
            let (store, account) = (self.mail.store(), self.mail.account());
            let counted = store.count_recipients(account, self.recipients, self.room()).await;
            self.settle(counted)
        })
    }

    /// Why the message was not queued, if this charge is the reason.
    #[must_use]
    pub fn denial(&self) -> Option<Denial> {
        self.verdict.lock().clone()?.err()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.verdict.lock().is_none()
    }

    /// The op that counts the recipients and queues these entries.
    pub(crate) fn submit_op(&self, entries: Vec<QueueEntry>) -> MailboxOp {
        MailboxOp::Submit(Submit {
            account: self.mail.account().id,
            recipients: self.recipients,
            limit: self.room(),
            entries,
        })
    }

    /// Records the result of a count: how long the sender has to wait, if at all.
    pub(crate) fn settle(&self, counted: Result<Option<Duration>, StoreError>) -> Result<(), Denial> {
        let (account, recipients, limit) = (self.mail.account().id, self.recipients, self.limit);
        let verdict = counted.map_err(Denial::Store).and_then(|wait| {
            let Some(wait) = wait else { return Ok(()) };
            tracing::warn!(%account, recipients, limit, "an account exceeded its recipient rate limit");
            let (minutes, seconds) = (SUBMISSION_WINDOW.as_secs() / 60, wait.as_secs() + 1);
            Err(Denial::Limit(format!(
                "You may send to {limit} recipients in {minutes} minutes: try again in {seconds} seconds"
            )))
        });
        self.verdict.lock().insert(verdict).clone()
    }

    fn room(&self) -> u32 {
        self.limit.saturating_add(self.overdraft)
    }
}

impl fmt::Debug for RateCharge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} recipients of account {}",
            self.recipients,
            self.mail.account().id
        )
    }
}

impl MailStore {
    /// Counts recipients to whom an account is about to send. `None`: it may. Otherwise nothing was counted, since within the
    /// window they would be more than `limit`; try again after that time.
    ///
    /// # Errors
    /// [`StoreError`]: nobody knows whether it may.
    async fn count_recipients(
        &self,
        account: &Account,
        recipients: u32,
        limit: u32,
    ) -> Result<Option<Duration>, StoreError> {
        let op = MailboxOp::CountRecipients {
            account: account.id,
            recipients,
            limit,
        };
        // Whoever sends through another site does not wait for his own.
        let timeout = if self.is_local(account.group) || self.has_holder_nearby(account.group).await {
            PROPOSE_TIMEOUT
        } else {
            REMOTE_TIMEOUT
        };
        let proposed = self.propose_within(account.group, Op::Mailbox(op), self.inner.clock.now(), timeout);
        let wait_millis = match proposed.await {
            Ok(Outcome::RecipientsCounted { wait_millis }) => {
                self.inner.last_enqueued.note(account.group);
                wait_millis
            }
            Ok(outcome) => return Err(StoreError::unexpected(&outcome)),
            Err(
                error @ (StoreError::Unavailable(_)
                | StoreError::Unknown
                | StoreError::Refused(Refusal::Held(_) | Refusal::Moved(_))),
            ) => {
                tracing::warn!(account = %account.id, %error, "the recipient rate limit is counted on this node only");
                let now = self.inner.clock.now();
                self.inner.counted_here.count(account.id, now, recipients, limit)
            }
            Err(error) => return Err(error),
        };
        Ok(wait_millis.map(Duration::from_millis))
    }
}

/// How long a group at another site may take to count.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(2);

/// What this node counted alone. Bounded by the accounts that sent within the window, with less than 1 KiB each.
#[derive(Default)]
pub(crate) struct LocalCounts(Mutex<BTreeMap<AccountId, SubmissionRow>>);

impl LocalCounts {
    fn count(&self, account: AccountId, now: UnixMillis, recipients: u32, limit: u32) -> Option<u64> {
        let mut rows = self.0.lock();
        rows.retain(|_, row| row.counts(now));
        rows.entry(account).or_default().count(now, recipients, limit)
    }
}
