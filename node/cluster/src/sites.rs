//! Coordination between sites: mirror lag, failover, decommissioning, and site encryption keys.
//!
//! Not here: the links between sites (`uplinks`), and which nodes hold replicas (`placement`).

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
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;
use transport::{Rpc as _, ServiceId};
use worker::IdleGate;

use crate::Cluster;
use crate::error::ClusterError;
use crate::placement::ClusterLayout;

#[derive(Debug, Default)]
struct MirrorFindings {
    mirrors: Vec<Mirror>,
    checks: Vec<Check>,
}

/// This node's state for mirrors.
#[derive(Debug)]
pub struct Mirrors {
    /// Limits the mirrors that fetch blobs at a time. They have their own limit, because a slow link must not delay
    /// local groups.
    pub(crate) permits: Semaphore,
    /// The result of the last poll, so that `status` never waits for another site.
    latest: Mutex<MirrorFindings>,
}

impl Default for Mirrors {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(CONCURRENT_FETCHES),
            latest: Mutex::default(),
        }
    }
}

impl Mirrors {
    /// The health checks of the mirrors.
    pub fn checks(&self) -> Vec<Check> {
        self.latest.lock().checks.clone()
    }

    /// The mirrors that concern this site, as of the last poll.
    pub fn list(&self) -> Vec<Mirror> {
        self.latest.lock().mirrors.clone()
    }
}

/// Registers the service for other nodes, and starts polling the mirrors that concern this site.
pub(crate) fn spawn_all(cluster: &Arc<Cluster>, tasks: &mut JoinSet<()>) {
    cluster
        .transport
        .register(ServiceId::SITES, Arc::new(wire::SitesService(Arc::clone(cluster))));
    tasks.spawn(lines::redial_on_changes(Arc::clone(cluster)));
    let cluster = Arc::clone(cluster);
    let worker = cluster.workers.register("mirrors");
    tasks.spawn(async move {
        let (mut last_poll, mut gate) = (None, IdleGate::default());
        let mut may_have_mirrors = true;
        loop {
            worker.tick(POLL_INTERVAL).await;
            if !gate.is_due(cluster.directory_index()) && !may_have_mirrors {
                continue;
            }
            let run = worker.start();
            let polled = poll_mirrors(&cluster, &mut last_poll).await;
            may_have_mirrors = !matches!(polled, Ok(0));
            if let Err(error) = polled {
                run.fail(&error);
                tracing::debug!(%error, "cannot poll the mirrors now");
            }
        }
    });
}

/// When the mirrors' lag was last polled, and the nodes that were behind a metered line then.
type LastPoll = Option<(Instant, Vec<NodeId>)>;

/// Starts the failovers that are due, refreshes the mirrors' lag, and deletes the replicas of ended mirrors.
/// Returns the number of mirrors that concern this site.
async fn poll_mirrors(cluster: &Arc<Cluster>, last_poll: &mut LastPoll) -> Result<usize, AdminError> {
    let mut layout = read_layout(cluster).await?;
    layout
        .mirrors
        .retain(|(mirror, _)| mirror.concerns(cluster.identity.site()));
    failover::fail_over_if_due(cluster, &layout).await;
    lines::apply_mirror_setting(cluster).await?;
    let nodes = layout
        .mirrors
        .iter()
        .flat_map(|(mirror, row)| layout.nodes_at(mirror.sides(row).1));
    let metered: Vec<NodeId> = nodes.filter(|node| cluster.transport.is_metered(*node)).collect();
    let is_recent = last_poll
        .as_ref()
        .is_some_and(|(at, nodes)| *nodes == metered && at.elapsed() < METERED_POLL_INTERVAL);
    if metered.is_empty() || !is_recent {
        let mirrors = lag::mirror_statuses(cluster, &layout).await?;
        let checks = lag::checks(&mirrors, |group| failover::has_witness(&layout, group));
        *cluster.health.mirrors.latest.lock() = MirrorFindings { mirrors, checks };
        *last_poll = Some((Instant::now(), metered));
    }
    decommission::remove_ended_mirrors(cluster, &layout)
        .await
        .map_err(failed)?;
    Ok(layout.mirrors.len())
}

async fn read_layout(cluster: &Cluster) -> Result<ClusterLayout, AdminError> {
    ClusterLayout::read(cluster).await.map_err(failed)
}

fn failed(error: ClusterError) -> AdminError {
    AdminError::new(Kind::Failed, error.to_string())
}

/// Between two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Between two polls of the lag while a mirror is behind a metered line.
const METERED_POLL_INTERVAL: Duration = Duration::from_secs(600);
/// The mirrors that fetch blobs at a time. With more than one, a large mirror does not hold up all others.
const CONCURRENT_FETCHES: usize = 2;
