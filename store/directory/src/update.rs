//! Compare-and-set with retries. Every writer of records that may lose a race retries through [`Backoff`].

use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, Entropy};
use state::Refusal;
use state::records::Scope;
use tokio::time::{Instant, sleep};

use crate::{Directory, RecordError, RecordType, Typed};

/// An error that may say that another writer came first.
pub trait Conflict {
    /// Whether nothing was changed, and the same attempt may succeed on newer data.
    fn is_conflict(&self) -> bool;
}

impl Conflict for RecordError {
    fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused(Refusal::RecordConflict(_)))
    }
}

/// The pauses between the attempts of one write: exponential with full jitter, up to a deadline.
pub struct Backoff {
    entropy: Arc<dyn Entropy>,
    longest: Duration,
    /// Counted from the first pause, so that a slow first attempt is retried too.
    deadline: Option<Instant>,
}

impl Backoff {
    /// Pauses, and returns whether there is time for another attempt.
    pub fn wait(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + RETRY_TIME);
            let [share] = self.entropy.bytes();
            sleep(self.longest * u32::from(share) / 256).await;
            self.longest = (self.longest * 2).min(PAUSE_MAX);
            Instant::now() < deadline
        })
    }
}

impl Directory {
    /// Prefer [`Self::update`] and [`Self::retry`], or those of an account.
    #[must_use]
    pub fn backoff(&self) -> Backoff {
        Backoff {
            entropy: Arc::clone(&self.inner.entropy),
            longest: FIRST_PAUSE_MAX,
            deadline: None,
        }
    }

    /// Repeats an attempt that reads and then writes with conditions, while other writers come first. Each repetition
    /// sees all that was acknowledged before it.
    pub async fn retry<T, E, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, E>
    where
        E: Conflict + From<RecordError>,
        F: Future<Output = Result<T, E>>,
    {
        let mut backoff = self.backoff();
        loop {
            match attempt().await {
                Err(error) if error.is_conflict() => {
                    if !backoff.wait().await {
                        return Err(error);
                    }
                }
                result => return result,
            }
            self.confirm().await.map_err(RecordError::from)?;
        }
    }

    /// Edits the current value of a record. `edit` may run several times, and returns whether to save, as this does.
    pub async fn update<T: RecordType, E: From<RecordError>>(
        &self,
        scope: &Scope,
        name: &str,
        edit: impl Fn(&mut Typed<T>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        self.confirm().await.map_err(RecordError::from)?;
        let attempt = || async {
            let mut record = self.load(scope, name).await?;
            match edit(&mut record) {
                Ok(true) => {}
                unsaved => return Ok(unsaved),
            }
            self.save(scope, record).await.map(|()| Ok(true))
        };
        self.retry::<_, RecordError, _>(attempt).await?
    }
}

/// How long a write is retried. It outlasts an election.
const RETRY_TIME: Duration = Duration::from_secs(15);
/// About the time of one write.
const FIRST_PAUSE_MAX: Duration = Duration::from_millis(8);
const PAUSE_MAX: Duration = Duration::from_millis(500);
