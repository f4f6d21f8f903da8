//! The nodes that were removed without a person's consent, because they started with an empty data directory.
//!
//! The volume may only have been unmounted, and may hold mail that no other node has. So the directory keeps a record
//! of each such node. It raises a health check, and it lets the old volume rejoin by itself.
//!
//! Invariant: the record is written before the removal. It is deleted only when the node runs as a member again, or
//! when a person confirms the loss.
//!
//! Not here: the removal and the rejoin, which the unattended start does.

use std::sync::Arc;
use std::time::Duration;

use admin_error::{AdminError, Kind};
use admin_types::lost::ReplacedNode;
use core_types::{BoxFuture, NodeId};
use directory::{RecordError, RecordType};
use serde::{Deserialize, Serialize};
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope};
use state::rows::NodeDuty;
use state::{DirectoryOp, Outcome, ReadError};

use crate::Cluster;

/// The record of an automatic replacement. It is named by the id of the node that is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The node's name.
    pub name: String,
}

impl RecordType for Replacement {
    const KIND: &'static str = state::records::REPLACED_NODE;
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// Records that a node is about to be removed without a person's consent.
pub fn record(cluster: &Cluster, node: NodeId, name: String) -> BoxFuture<'_, Result<(), RecordError>> {
    Box::pin(async move {
        let directory = cluster.store.directory();
        directory.confirm().await?;
        let mut record = directory
            .load::<Replacement>(&Scope::Cluster, &node.to_string())
            .await?;
        record.value.name = name;
        directory.save(&Scope::Cluster, record).await
    })
}

/// The replaced nodes that have not come back, and whose loss nobody has confirmed.
pub fn list(cluster: &Cluster) -> BoxFuture<'_, Result<Vec<ReplacedNode>, AdminError>> {
    Box::pin(async move {
        let rows = cluster
            .store
            .directory()
            .query(|reader| reader.replaced_nodes())
            .await?;
        let replaced = rows.into_iter().map(|row| ReplacedNode {
            node: row.node.0,
            name: row.name,
            removed: row.removed.0,
        });
        Ok(replaced.collect())
    })
}

/// Whether a node has such a record. Unlike [`list`], this stays true after a rejoin until the node runs.
pub fn may_rejoin(cluster: &Cluster, node: NodeId) -> BoxFuture<'_, Result<bool, AdminError>> {
    Box::pin(async move {
        Ok(cluster
            .store
            .directory()
            .query(|reader| has_record(reader, node))
            .await?)
    })
}

/// Deletes a replaced node's record on a person's word that its volume is lost.
pub fn confirm_loss(cluster: &Cluster, node: NodeId) -> BoxFuture<'_, Result<(), AdminError>> {
    Box::pin(async move {
        cluster.store.directory().confirm().await?;
        if list(cluster).await?.iter().all(|replaced| replaced.node != node.0) {
            let text = format!("node {node} was not replaced automatically, or its loss is confirmed already");
            return Err(AdminError::new(Kind::NoSuchObject, text));
        }
        Ok(delete_record(cluster, node).await?)
    })
}

/// Runs once after a start. If this node was replaced and is a member again, it returns to service.
///
/// Its record can go then, because the usual health checks and guards cover the changes that it has yet to merge.
pub fn finish_return(cluster: Arc<Cluster>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        while let Err(error) = return_to_service(&cluster).await {
            tracing::debug!(error = error.message, "cannot check yet whether this node was replaced");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    })
}

async fn return_to_service(cluster: &Cluster) -> Result<(), AdminError> {
    let node = cluster.identity.node();
    let directory = cluster.store.directory();
    directory.confirm().await?;
    let record = directory
        .load::<Replacement>(&Scope::Cluster, &node.to_string())
        .await?;
    let member = directory.query(|reader| reader.node(node)).await?;
    let Some(member) = member.filter(|_| record.version().is_some()) else {
        return Ok(());
    };

    // Under another name it runs beside its replacement, and stays drained.
    if member.name == record.value.name {
        let duty = NodeDuty::Active;
        if let Outcome::Refused(refusal) = directory.propose(DirectoryOp::SetNodeDuty { node, duty }).await? {
            return Err(refusal.into());
        }
    }
    tracing::info!("this node was replaced while its volume was away, and is back");
    Ok(delete_record(cluster, node).await?)
}

async fn delete_record(cluster: &Cluster, node: NodeId) -> Result<(), RecordError> {
    let change = DirectoryChange {
        scope: Scope::Cluster,
        key: key(node),
        expected: Expected::Any,
        value: None,
    };
    cluster.store.directory().change_records(vec![change]).await.map(drop)
}

fn has_record(reader: &Reader<'_>, node: NodeId) -> Result<bool, ReadError> {
    Ok(reader.record(&Scope::Cluster, &key(node))?.is_some())
}

fn key(node: NodeId) -> RecordKey {
    RecordKey::new(Replacement::KIND, &node.to_string())
}

/// Between two attempts while the directory has no quorum.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
