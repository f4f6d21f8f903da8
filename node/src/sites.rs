//! What sites do for each other beyond mail: one mirrors another, takes over when that is gone, and sees it out when it is removed.
//!
//! Not here: the ways between them (`uplinks`); which nodes hold replicas (`placement`).

mod ending;
mod lag;
mod takeover;
mod wire;

pub(crate) use ending::{closure, mirror_waits};
pub(crate) use lag::{mirrors, until_mirrored};
pub(crate) use takeover::fail_over;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admin::{AdminError, Kind};
use admin_api::{Check, Mirror};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use transport::ServiceId;

use crate::placement::Known;
use crate::start::Parts;

/// What a node keeps of mirrors.
#[derive(Debug)]
pub(crate) struct Mirrors {
    /// For fetching their bytes: that takes long, and the groups of this site do not wait for it.
    pub(crate) turns: Semaphore,
    /// As of the last look: `status` waits for no other site.
    seen: Mutex<(Vec<Mirror>, Vec<Check>)>,
}

impl Default for Mirrors {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(TURNS),
            seen: Mutex::default(),
        }
    }
}

impl Mirrors {
    fn seen(&self) -> MutexGuard<'_, (Vec<Mirror>, Vec<Check>)> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn checks(&self) -> Vec<Check> {
        self.seen().1.clone()
    }

    /// In Prometheus's text format.
    pub(crate) fn metrics(&self) -> String {
        let name = "everpost_mirror_lag_seconds";
        let mut text = format!("# HELP {name} How long ago a mirror had all changes and bytes.\n# TYPE {name} gauge\n");
        for mirror in &self.seen().0 {
            let lag = mirror
                .lag_seconds
                .map_or_else(|| "+Inf".to_owned(), |lag| lag.to_string());
            text += &format!("{name}{{group=\"{}\"}} {lag}\n", mirror.group);
        }
        text
    }
}

/// Answers other nodes from now on, and looks after the mirrors that concern this site.
pub(crate) fn offer(parts: &Arc<Parts>, tasks: &mut JoinSet<()>) {
    parts
        .transport
        .register(ServiceId::SITES, Arc::new(wire::Answering(Arc::clone(parts))));
    let parts = Arc::clone(parts);
    tasks.spawn(async move {
        loop {
            tokio::time::sleep(LOOK).await;
            if let Err(error) = look(&parts).await {
                tracing::debug!(%error, "the mirrors were not looked at now");
            }
        }
    });
}

async fn look(parts: &Arc<Parts>) -> Result<(), AdminError> {
    let mut known = known(parts).await?;
    known
        .mirrors
        .retain(|(mirror, _)| mirror.concerns(parts.identity.site()));
    takeover::where_due(parts, &known).await;
    let mirrors = lag::of(parts, &known).await?;
    let checks = lag::checks(&mirrors, |group| takeover::has_witness(&known, group));
    *parts.health.mirrors.seen() = (mirrors, checks);
    ending::let_go(parts, &known).await.map_err(failed)
}

async fn known(parts: &Parts) -> Result<Known, AdminError> {
    Known::read(parts).await.map_err(failed)
}

fn failed(reason: String) -> AdminError {
    AdminError::new(Kind::Failed, reason)
}

/// Between two looks.
const LOOK: Duration = Duration::from_secs(3);
/// Mirrors that fetch at a time: one with much to copy does not hold up all others.
const TURNS: usize = 2;
