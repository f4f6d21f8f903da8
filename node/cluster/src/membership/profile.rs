//! A node's roles, failure domain, disk size and encryption, which it publishes as directory records.

use config::Role;
use core_types::feature_level;
use directory::{RecordError, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::directory::{Reader, front_only_key};
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope, Value};
use state::rows::{NodeDuty, NodeRow};
use state::{DirectoryOp, ReadError};

use transport::Peers as _;

use crate::Cluster;

/// What a node has published. The record is named by the node's id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProfile {
    /// Empty until the node has run at feature level 6.
    pub roles: Vec<String>,
    /// The label that it shares with the nodes of its site that may fail together with it.
    pub failure_domain: Option<String>,
    /// The size of its data disk, from feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<u64>,
    /// Whether it encrypts its data directory. Older nodes do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
}

impl RecordType for NodeProfile {
    const KIND: &'static str = "node-profile";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// A node's profile, or the default if it has no valid one.
///
/// # Errors
/// [`ReadError`].
pub fn read(reader: &Reader<'_>, node: &NodeRow) -> Result<NodeProfile, ReadError> {
    let name = node.node.to_string();
    let record = reader.record(&Scope::Cluster, &RecordKey::new(NodeProfile::KIND, &name))?;
    let profile = record.and_then(|record| match &record.value {
        Value::Bytes(bytes) => Typed::<NodeProfile>::decode(&name, Some((record.version, bytes))).ok(),
        Value::Blob { .. } => None,
    });
    Ok(profile.map(|profile| profile.value).unwrap_or_default())
}

/// Sets or deletes the marker of a front-only node. `apply` needs a marker because it never decodes a record.
pub(super) fn marker(node_key: &[u8; 32], is_front_only: bool) -> DirectoryChange {
    DirectoryChange {
        scope: Scope::Cluster,
        key: front_only_key(node_key),
        expected: Expected::Any,
        value: is_front_only.then(|| b"{}".to_vec()),
    }
}

/// Writes this node's profile if it differs from its configuration. Needs feature level 6.
pub(crate) async fn publish(cluster: &Cluster) -> Result<(), RecordError> {
    let directory = cluster.store.directory();
    let config = &cluster.config;
    let node = cluster.identity.node();
    let found = directory.query(|reader| {
        let Some(row) = reader.node(node)? else { return Ok(None) };
        let mut needs_bootstrap_node = false;
        for founding in reader.foundings()?.iter().filter(|founding| founding.node.is_none()) {
            let group = reader.group(founding.group)?;
            needs_bootstrap_node |= group.is_some_and(|group| group.site == Some(row.site));
        }
        Ok(Some((
            row.key,
            reader.is_front_only(&row)?,
            needs_bootstrap_node && !reader.is_leaving(node)?,
        )))
    });
    let Some((key, is_marked, needs_bootstrap_node)) = found.await? else {
        return Ok(());
    };
    let roles = [(Role::Store, "store"), (Role::Front, "front")];
    let roles = roles.iter().filter(|(role, _)| config.has_role(*role));
    let mut record = directory
        .load::<NodeProfile>(&Scope::Cluster, &node.to_string())
        .await?;
    let has_sizes = *cluster.members.levels().start() >= feature_level::DISK_SIZES;
    let measured = cluster.health.vitals.disk_bytes().filter(|_| has_sizes);
    let profile = NodeProfile {
        roles: roles.map(|(_, name)| (*name).to_owned()).collect(),
        failure_domain: config.failure_domain.clone(),
        disk_bytes: size_to_publish(record.value.disk_bytes, measured),
        // A node starts only if its data directory matches this key, or the lack of one.
        encrypted: Some(config.encryption_key_file.is_some()),
    };
    if record.value != profile || is_marked != config.is_front_only() {
        record.value = profile;
        let change = DirectoryChange {
            scope: Scope::Cluster,
            key: record.key().clone(),
            expected: record.expected(),
            value: Some(record.encode()?),
        };
        directory
            .change_records(vec![change, marker(&key, config.is_front_only())])
            .await?;
    } else if needs_bootstrap_node && !is_marked {
        // The site had only front-only nodes until now. This op gives its groups to this node.
        let duty = NodeDuty::Active;
        directory.propose(DirectoryOp::SetNodeDuty { node, duty }).await?;
    }
    Ok(())
}

/// The size of a pooled file system varies with its neighbours, so only a change by more than a tenth is published.
fn size_to_publish(published: Option<u64>, measured: Option<u64>) -> Option<u64> {
    match (published, measured) {
        (Some(published), Some(measured)) if published.abs_diff(measured) <= published / 10 => Some(published),
        _ => measured.or(published),
    }
}
