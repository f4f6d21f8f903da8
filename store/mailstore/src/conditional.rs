//! Makes the writes of one request depend on the state that it has read (RFC 8620 5.3).
//!
//! The task's ops for the account are wrapped in [`MailboxOp::Conditional`], so `apply` checks the condition. Each
//! outcome has the account's fingerprints before and after its op. If these form a chain, nobody else has written.

use std::sync::Arc;

use core_types::{AccountId, BoxFuture, feature_level};
use parking_lot::Mutex;
pub use state::fingerprint::Coverage;
use state::fingerprint::{Conditional, Fingerprint};
use state::{MailboxOp, Outcome, Refusal};

use crate::remote::Query;
use crate::{AccountMail, StoreError};

tokio::task_local! {
    static GUARD: Arc<Guard>;
}

/// What other clients did during a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interference {
    /// All changes of the covered data were the request's own.
    None,
    /// Another client changed the data before the request did, so the request has changed nothing.
    Refused,
    /// Changes of another client may lie between the request's first read and its last.
    Interleaved,
}

/// Watches the writes of one request to one account.
pub struct Guard {
    account: AccountId,
    coverage: Coverage,
    progress: Mutex<Progress>,
}

struct Progress {
    /// The fingerprint after the request's last write.
    expected: Fingerprint,
    /// Whether another fingerprint refuses a write. That ends with the first change, which cannot be taken back.
    is_condition: bool,
    interference: Interference,
}

impl AccountMail {
    /// Starts a guard, which the request's reads must follow. With `is_condition`, the request changes nothing if
    /// another client changes the data first. `None` while older nodes may be in the cluster.
    pub fn guard(
        &self,
        coverage: Coverage,
        is_condition: bool,
    ) -> BoxFuture<'_, Result<Option<Arc<Guard>>, StoreError>> {
        Box::pin(async move {
            let level = feature_level::CONDITIONAL_WRITES;
            if !self.store().has_level(self.group(), level).await? {
                return Ok(None);
            }
            let progress = Progress {
                expected: self.fingerprint(&coverage).await?,
                is_condition,
                interference: Interference::None,
            };
            Ok(Some(Arc::new(Guard {
                account: self.account().id,
                coverage,
                progress: Mutex::new(progress),
            })))
        })
    }

    pub(crate) async fn fingerprint(&self, coverage: &Coverage) -> Result<Fingerprint, StoreError> {
        let query = Query::Fingerprint(coverage.clone());
        self.look(query, |reader| reader.fingerprint(self.account().id, coverage))
            .await
    }
}

impl Guard {
    /// Runs the request. Tasks that it spawns are not guarded.
    pub fn run<'a, T: Send + 'a>(
        self: Arc<Self>,
        mail: &'a AccountMail,
        request: BoxFuture<'a, T>,
    ) -> BoxFuture<'a, (T, Interference)> {
        Box::pin(async move {
            let result = GUARD.scope(Arc::clone(&self), request).await;
            (result, self.finish(mail).await)
        })
    }

    fn finish<'a>(&'a self, mail: &'a AccountMail) -> BoxFuture<'a, Interference> {
        Box::pin(async move {
            let Progress {
                expected,
                interference,
                is_condition,
            } = *self.progress.lock();
            match interference {
                Interference::None => match mail.fingerprint(&self.coverage).await {
                    Ok(found) if found == expected => Interference::None,
                    // It has changed nothing, perhaps because of the other client's change.
                    Ok(_) if is_condition => Interference::Refused,
                    _ => Interference::Interleaved,
                },
                interference => interference,
            }
        })
    }
}

pub(crate) fn is_guarded() -> bool {
    GUARD.try_with(|_| ()).is_ok()
}

/// Adds the task's condition to an op for its account.
pub(crate) fn wrap(op: MailboxOp) -> MailboxOp {
    match GUARD.try_with(Arc::clone) {
        Ok(guard) if op.changed_accounts() == [guard.account] => {
            let progress = guard.progress.lock();
            MailboxOp::Conditional(Box::new(Conditional {
                account: guard.account,
                coverage: guard.coverage.clone(),
                expected: progress.is_condition.then_some(progress.expected),
                op,
            }))
        }
        _ => op,
    }
}

/// The outcome of the op that was given to [`wrap`]. If an earlier attempt `may_be_done`, a changed state may be its own.
pub(crate) fn unwrap(outcome: Outcome, may_be_done: bool) -> Outcome {
    let Ok(guard) = GUARD.try_with(Arc::clone) else {
        return outcome;
    };
    let mut progress = guard.progress.lock();
    match outcome {
        Outcome::Conditional { before, after, outcome } => {
            if before != progress.expected {
                progress.interference = Interference::Interleaved;
            }
            progress.is_condition &= before == after;
            progress.expected = after;
            return *outcome;
        }
        Outcome::Refused(Refusal::StateChanged) if may_be_done => progress.is_condition = false,
        Outcome::Refused(Refusal::StateChanged) => progress.interference = Interference::Refused,
        _ => {}
    }
    outcome
}

/// The error of a write, or [`StoreError::Unknown`] if an earlier attempt `may_be_done`. After an unknown outcome, a
/// changed state may be the request's own.
pub(crate) fn unless_doubted(may_be_done: bool, error: StoreError) -> StoreError {
    let error = if may_be_done { StoreError::Unknown } else { error };
    if let (StoreError::Unknown, Ok(guard)) = (&error, GUARD.try_with(Arc::clone)) {
        guard.progress.lock().is_condition = false;
    }
    error
}
