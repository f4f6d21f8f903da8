//! The delivery planner: finds out whether an account has scripts, and runs them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use core_types::{AccountId, BlockingPool, BoxFuture};
use directory::{Account, Directory, LookupError};
use groupware::{Groupware, WeakGroupware};
use mailstore::{DeliveryPlan, MailStore, PlanRequest, Planner, StoreError, Verdict};
use parking_lot::{Mutex, MutexGuard};
use sieve::ScriptName;
use state::records::Scope;
use std::collections::BTreeMap;
use tokio::sync::{AcquireError, Semaphore};

use crate::cache::Cache;
use crate::evaluation::Evaluation;
use crate::storage::unavailable;
use crate::{actions, global, marker};

/// Messages for which scripts run at the same time. Each has its header in memory, and may occupy a thread.
const RUNS_MAX: usize = 16;
/// The KiB of all messages that scripts have in memory. A larger message is alone.
pub(crate) const BODY_KIB_MAX: u32 = 64 * 1024;
/// How long a message waits for a script whose blob no node has.
const MISSING_SCRIPT_WAIT: Duration = Duration::from_secs(3600);

/// Whether a message with this submitter and header forges a local domain.
type ForgeryCheck = for<'a> fn(&'a Directory, Option<AccountId>, &'a [u8]) -> BoxFuture<'a, Result<bool, LookupError>>;

/// Runs the administrator's scripts, the user's script and the vacation setting. Install it with
/// [`MailStore::set_planner`].
pub struct SievePlanner {
    pub(crate) pool: Arc<dyn BlockingPool>,
    pub(crate) groupware: WeakGroupware,
    pub(crate) hostname: String,
    pub(crate) forgery_check: ForgeryCheck,
    cache: Mutex<Cache>,
    runs: Semaphore,
    /// The share of each account that has a run.
    account_runs: Mutex<BTreeMap<AccountId, Weak<Semaphore>>>,
    pub(crate) body_kib: Semaphore,
}

/// What applies to an account, as far as this node knows without waiting.
pub(crate) struct Rules {
    pub(crate) before: Vec<ScriptName>,
    pub(crate) after: Vec<ScriptName>,
    /// Whether the account's own records must be read.
    pub(crate) is_personal: bool,
}

impl Rules {
    async fn of(store: &MailStore, account: &Account) -> Result<Self, StoreError> {
        let found = store.directory().query(|reader| {
            let cluster = global::stages_record(reader, &Scope::Cluster)?;
            let domain = global::stages_record(reader, &Scope::Domain(account.address.domain.clone()))?;
            Ok((cluster, domain, marker::is_set(reader, account.id)?))
        });
        let (cluster, domain, is_marked) = found.await.map_err(unavailable)?;
        let [before, after] = global::sequences(cluster.as_ref(), domain.as_ref())?;
        Ok(Self {
            before,
            after,
            is_personal: is_marked || marker::may_be_missing(store, account).await,
        })
    }

    fn is_empty(&self) -> bool {
        !self.is_personal && self.before.is_empty() && self.after.is_empty()
    }
}

impl SievePlanner {
    /// Waits until a run may begin. An account gets a quarter of the runs, so its costly script delays only its own mail.
    pub(crate) async fn take_turn(&self, account: AccountId) -> Result<impl Send + '_, AcquireError> {
        let share = {
            let mut shares = self.account_runs.lock();
            shares.retain(|_, share| share.strong_count() > 0);
            let share = shares.get(&account).and_then(Weak::upgrade);
            let share = share.unwrap_or_else(|| Arc::new(Semaphore::new(RUNS_MAX / 4)));
            shares.insert(account, Arc::downgrade(&share));
            share
        };
        Ok((share.acquire_owned().await?, self.runs.acquire().await?))
    }

    /// A planner that compiles and evaluates scripts on `pool`. The caller keeps `groupware` alive.
    #[must_use]
    pub fn new(
        pool: Arc<dyn BlockingPool>,
        groupware: &Groupware,
        hostname: &str,
        forgery_check: ForgeryCheck,
    ) -> Self {
        Self {
            pool,
            groupware: groupware.downgrade(),
            hostname: hostname.to_owned(),
            forgery_check,
            cache: Mutex::default(),
            runs: Semaphore::new(RUNS_MAX),
            account_runs: Mutex::default(),
            body_kib: Semaphore::new(BODY_KIB_MAX as usize),
        }
    }

    pub(crate) fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock()
    }

    async fn try_plan(&self, store: &MailStore, request: PlanRequest<'_>) -> Result<DeliveryPlan, StoreError> {
        let rules = Rules::of(store, request.account).await?;
        if rules.is_empty() || request.decision.plan == DeliveryPlan::discard() {
            return Ok(request.decision.plan.clone());
        }
        Box::pin(Evaluation::new(self, store, request).plan(rules)).await
    }
}

#[async_trait]
impl Planner for SievePlanner {
    async fn plan(&self, store: &MailStore, request: PlanRequest<'_>) -> Verdict {
        let error = match self.try_plan(store, request).await {
            Ok(plan) => return Verdict::Ready(plan),
            Err(error) => error,
        };
        let waited = store.clock().now().0.saturating_sub(request.message.received_at().0);
        let is_temporary = match error {
            StoreError::Unavailable(_) | StoreError::Unknown => true,
            StoreError::BlobMissing(_) => Duration::from_millis(waited) < MISSING_SCRIPT_WAIT,
            _ => false,
        };
        if is_temporary {
            tracing::debug!(account = %request.account.id, %error, "the Sieve scripts will run from the queue");
            return Verdict::Deferred { notes: String::new() };
        }
        actions::log_error(&request, &error.to_string());
        Verdict::Ready(request.decision.plan.clone())
    }

    async fn has_rules(&self, store: &MailStore, account: &Account) -> bool {
        !Rules::of(store, account).await.is_ok_and(|rules| rules.is_empty())
    }
}
