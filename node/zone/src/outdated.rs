//! Keeps a node that has missed a key rollover from serving bogus answers.
//!
//! A node whose replica a quorum confirms has the current keys. Any other node asks each zone's parent, and answers
//! SERVFAIL where no DS record is for a key that it has. Resolvers then ask another node. If the parent does not answer
//! either, the zone is served: a lone survivor must keep its domain alive.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use hickory_proto::rr::Name;
use tokio::time::{sleep, timeout};

use crate::stored::{LocalDomain, Snapshot};
use crate::workers::INTERVAL;
use crate::{Zones, parent, peers};

/// Between two confirmations, and between two queries to a parent, in seconds.
const CHECK_SECONDS: u32 = 60;
/// The same while a site has only metered uplinks.
const METERED_CHECK_SECONDS: u32 = 3600;
/// How long a node that starts without a quorum waits for the parents before it serves its zones.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// Zones that are checked at once.
const CONCURRENCY: usize = 8;

/// Maintains `Shared::outdated`.
pub(crate) async fn watch(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dnssec-check");
    let (mut confirmed_at, mut asked_at) = (None, None);
    loop {
        let now = zones.cluster.clock.now().seconds();
        let interval = if peers::any_is_metered(&zones) {
            METERED_CHECK_SECONDS
        } else {
            CHECK_SECONDS
        };
        let is_due = |last: Option<u32>| last.is_none_or(|last| now.abs_diff(last) >= interval);
        if is_due(confirmed_at) {
            let run = worker.start();
            if zones.directory().confirm().await.is_ok() {
                zones.shared().outdated = Some(BTreeSet::new());
                (confirmed_at, asked_at) = (Some(now), None);
            } else if let Some(snapshot) = zones.snapshot().filter(|_| is_due(asked_at)) {
                ask_parents(&zones, &snapshot).await;
                asked_at = Some(now);
            }
            run.finish();
        }
        sleep(INTERVAL).await;
    }
}

async fn ask_parents(zones: &Zones, snapshot: &Snapshot) {
    let mut checks = Vec::new();
    for local in snapshot.domains.values() {
        checks.push(check(zones, local));
    }
    let mut results = stream::iter(checks).buffer_unordered(CONCURRENCY);
    let mut outdated = zones.shared().outdated.clone().unwrap_or_default();
    // The first results are published early, and the others when they are complete.
    for limit in [START_TIMEOUT, Duration::from_secs(CHECK_SECONDS.into())] {
        let collect = async {
            while let Some(result) = results.next().await {
                let Some((apex, is_outdated)) = result else { continue };
                if !is_outdated {
                    outdated.remove(&apex);
                } else if outdated.insert(apex.clone()) {
                    tracing::warn!(zone = %apex, "zone not served: its DS record is for a key that this node lacks");
                }
            }
        };
        let _ = timeout(limit, collect).await;
        zones.shared().outdated = Some(outdated.clone());
    }
}

/// The zone and whether its keys are outdated; `None` if the parent does not answer.
async fn check(zones: &Zones, local: &LocalDomain) -> Option<(Name, bool)> {
    let apex = local.apex();
    let parent = parent::ds_records(zones, &apex).await.ok()?;
    let is_valid = parent.records.is_empty() || local.keys().iter().any(|key| parent.has(&apex, key));
    Some((apex, !is_valid))
}
