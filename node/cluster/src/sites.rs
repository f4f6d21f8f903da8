//! What sites do for each other beyond mail: one mirrors another, takes over when that is gone, and sees it out when it is removed.
//!
//! Not here: the ways between them (`uplinks`); which nodes hold replicas (`placement`).

mod decommission;
mod failover;
mod lag;
pub(crate) mod lines;
pub(crate) mod seal_keys;
pub(crate) mod unknown_groups;
mod wire;

pub use decommission::{closure, mirror_waits};
pub use failover::fail_over;
pub use lag::mirrors;
pub(crate) use lag::until_mirrored;

use std::sync::Arc;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use admin_types::{Check, Mirror};
use core_types::NodeId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;
use transport::{Rpc as _, ServiceId};

use crate::Cluster;
use crate::placement::Known;

/// What a node keeps of mirrors.
#[derive(Debug)]
pub struct Mirrors {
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
        self.seen.lock()
    }

    /// The health checks of the mirrors.
    pub fn checks(&self) -> Vec<Check> {
        self.seen().1.clone()
    }

    /// The mirrors that concern this site, as of the last poll.
    pub fn list(&self) -> Vec<Mirror> {
        self.seen().0.clone()
    }
}

/// Answers other nodes from now on, and looks after the mirrors that concern this site.
pub(crate) fn offer(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    cluster
        .transport
        .register(ServiceId::SITES, Arc::new(wire::SitesService(Arc::clone(cluster))));
    tasks.spawn(lines::redial_on_changes(Arc::clone(cluster)));
    let cluster = Arc::clone(cluster);
    let worker = cluster.workers.register("mirrors");
    tasks.spawn(async move {
        let mut last_poll = None;
        loop {
            worker.tick(POLL_INTERVAL).await;
            let run = worker.start();
            if let Err(error) = look(&cluster, &mut last_poll).await {
                run.fail(&error);
                tracing::debug!(%error, "the mirrors were not looked at now");
            }
        }
    });
}

/// When the mirrors' lag was last polled, and the nodes that were behind a metered line then.
type LastPoll = Option<(Instant, Vec<NodeId>)>;

async fn look(cluster: &Arc<Cluster>, last_poll: &mut LastPoll) -> Result<(), AdminError> {
    let mut known = known(cluster).await?;
    known
        .mirrors
        .retain(|(mirror, _)| mirror.concerns(cluster.identity.site()));
    failover::where_due(cluster, &known).await;
    lines::apply_mirror_setting(cluster).await?;
    let nodes = known
        .mirrors
        .iter()
        .flat_map(|(mirror, row)| known.nodes_at(mirror.sides(row).1));
    let metered: Vec<NodeId> = nodes.filter(|node| cluster.transport.is_metered(*node)).collect();
    let is_recent = last_poll
        .as_ref()
        .is_some_and(|(at, nodes)| *nodes == metered && at.elapsed() < METERED_POLL_INTERVAL);
    if metered.is_empty() || !is_recent {
        let mirrors = lag::of(cluster, &known).await?;
        let checks = lag::checks(&mirrors, |group| failover::has_witness(&known, group));
        *cluster.health.mirrors.seen() = (mirrors, checks);
        *last_poll = Some((Instant::now(), metered));
    }
    decommission::let_go(cluster, &known).await.map_err(failed)
}

async fn known(cluster: &Cluster) -> Result<Known, AdminError> {
    Known::read(cluster).await.map_err(failed)
}

fn failed(reason: String) -> AdminError {
    AdminError::new(Kind::Failed, reason)
}

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Between two polls of the lag while a mirror is behind a metered line.
const METERED_POLL_INTERVAL: Duration = Duration::from_secs(600);
/// Mirrors that fetch at a time: one with much to copy does not hold up all others.
const TURNS: usize = 2;
