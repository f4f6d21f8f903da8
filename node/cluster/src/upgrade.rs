//! Feature levels: which version each member runs, and raising the cluster's level.
//!
//! The directory's level is the cluster's. It is raised only while every member answers and supports the new level.
//! Each node then marks its data directory and refuses older peers, and each leader raises its own group.

use std::sync::Arc;
use std::time::Duration;

use admin_error::AdminError;
use admin_types as api;
use core_types::{BoxFuture, Disk, GroupId};
use mailstore::StoreError;
use serde::{Deserialize, Serialize};
use state::{FEATURE_LEVEL, GroupOp};
use worker::IdleGate;

use crate::error::ClusterError;
use crate::files::{self, FORMAT};
use crate::report::ReportError;
use crate::{Cluster, certificate, report};

/// How often a node compares its data directory and the groups that it leads with the cluster's level.
const INTERVAL: Duration = Duration::from_secs(1);

/// The version that a node runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeVersion {
    /// As `everpost --version` prints it.
    version: String,
    /// The highest feature level that it supports.
    level: u32,
}

impl NodeVersion {
    pub(crate) fn own() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: FEATURE_LEVEL,
        }
    }

    /// The only version that does not know the request for its version.
    pub(crate) fn first_release() -> Self {
        Self {
            version: "0.1.0".to_owned(),
            level: 1,
        }
    }
}

/// Asks every member for its version. Nothing is cached: a node may have been rolled back since it last answered.
///
/// # Errors
/// [`AdminError`] if the directory cannot be read.
pub fn versions(cluster: &Cluster) -> BoxFuture<'_, Result<api::Versions, AdminError>> {
    Box::pin(async move {
        let members = cluster.store.directory().query(|reader| reader.nodes()).await?;
        let asked = members.into_iter().map(|member| async move {
            let answer = report::version(cluster, member.node).await;
            let not_ready = upgrade_blocker(&answer);
            let (version, max_level) = answer.ok().map(|answer| (answer.version, answer.level)).unzip();
            api::NodeVersion {
                node: member.node.0,
                name: member.name,
                version,
                max_level,
                not_ready,
            }
        });
        Ok(api::Versions {
            nodes: futures_util::future::join_all(asked).await,
            level: cluster.store.groups().level().await.map_err(StoreError::from)?,
            target_level: FEATURE_LEVEL,
        })
    })
}

/// Why a node keeps the cluster from being upgraded; `None` if it supports this version's level.
fn upgrade_blocker(answer: &Result<NodeVersion, ReportError>) -> Option<String> {
    match answer {
        Ok(NodeVersion { level, .. }) if *level >= FEATURE_LEVEL => None,
        Ok(NodeVersion { version, level }) => Some(format!(
            "runs version {version}, which supports only feature level {level}: install version {} there",
            NodeVersion::own().version
        )),
        Err(error) => Some(format!(
            "does not answer ({error}): start it, or remove it from the cluster"
        )),
    }
}

/// Raises a group's level, which every member must support.
pub(crate) async fn raise_group(cluster: &Cluster, group: GroupId, level: u32) -> Result<(), StoreError> {
    let op = GroupOp::FeatureLevel { level };
    cluster.store.propose_group_op(group, op).await.map(drop)
}

/// Follows the cluster's level.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("feature-level");
    let mut marked = 1;
    let mut gate = IdleGate::default();
    loop {
        let run = worker.start();
        if let Err(error) = apply_level(&cluster, &mut marked, &mut gate).await {
            run.fail(&error);
            tracing::debug!(%error, "cannot apply the cluster's feature level; retrying");
        }
        run.finish();
        worker.tick(INTERVAL).await;
    }
}

/// Applies the cluster's level to the transport, the data directory and the groups that this node leads. `marked` is
/// the level that the data directory is known to have.
async fn apply_level(
    cluster: &Cluster,
    marked: &mut u32,
    gate: &mut IdleGate<(u32, Vec<GroupId>)>,
) -> Result<(), ClusterError> {
    let groups = cluster.store.groups();
    let level = groups.level().await?;
    cluster.members.raise_level(level);
    if level > *marked {
        mark_data_directory(cluster, level)?;
        *marked = level;
    }
    let mut led = cluster.groups.list();
    led.retain(raft::Group::is_leader);
    if !gate.is_due((level, led.iter().map(raft::Group::group).collect())) {
        return Ok(());
    }
    for group in led {
        if groups.group_level(group.group()).await.is_ok_and(|own| own < level) {
            raise_group(cluster, group.group(), level).await?;
        }
    }
    Ok(())
}

/// Makes older versions refuse the data directory.
fn mark_data_directory(cluster: &Cluster, level: u32) -> Result<(), ClusterError> {
    let disk = cluster.disk.as_ref();
    if stored_level(disk).is_none_or(|stored| stored < level) {
        files::write(disk, FORMAT, format!("{level}\n").as_bytes())?;
        tracing::info!(level, "the cluster's feature level applies to this node");
    }
    certificate::rewrite_identity(cluster)
}

/// The level that the data directory is marked with.
pub(crate) fn stored_level(disk: &dyn Disk) -> Option<u32> {
    let bytes = files::read(disk, FORMAT).ok()??;
    let level = std::str::from_utf8(&bytes).ok()?.trim().parse().ok()?;
    (level <= FEATURE_LEVEL).then_some(level)
}

#[cfg(test)]
mod tests {
    use super::NodeVersion;

    #[test]
    fn a_new_level_has_a_new_version_number() {
        assert_ne!(NodeVersion::own().version, NodeVersion::first_release().version);
    }

    #[test]
    fn this_version_reads_the_format_of_its_own_level() {
        assert_eq!(platform::FORMAT_VERSION, state::FEATURE_LEVEL);
    }
}
