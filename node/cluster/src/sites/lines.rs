//! Tells the transport what it needs to know about lines: the edges, changes of uplinks, and `mirror.metered`.

use std::sync::Arc;

use admin_error::AdminError;
use admin_types::settings::MIRROR_METERED;
use consensus::Consensus as _;
use core_types::{Disk, GroupId};

use crate::Cluster;
use crate::files::{self, EDGES};

impl Cluster {
    /// Sets the `host:port` of the edges that relay between sites. They are saved, because a node without a directory
    /// may
    /// need an edge to get one. For the same reason, a directory that is still catching up removes none.
    pub fn set_edge_addresses(&self, mut addresses: Vec<String>) {
        let known = self.transport.edges();
        if !self.groups.can_serve(GroupId::DIRECTORY) {
            addresses.retain(|address| !known.contains(address));
            addresses.extend_from_slice(&known);
        }
        if addresses != known {
            if let Err(error) = files::write_value(self.disk.as_ref(), EDGES, &addresses) {
                tracing::warn!(%error, "cannot save the addresses of the edges");
            }
            self.transport.set_edges(addresses);
        }
    }
}

/// The addresses of the edges as of the last run, or from the join token.
pub(crate) fn saved_edges(disk: &dyn Disk) -> Vec<String> {
    let saved = files::read_value(disk, EDGES);
    let saved = saved.inspect_err(|error| tracing::warn!(%error, "cannot read the addresses of the edges"));
    saved.ok().flatten().unwrap_or_default()
}

/// Ends the transport's backoff, which is long on a metered uplink, whenever an uplink changes its state.
pub(super) async fn redial_on_changes(cluster: Arc<Cluster>) {
    let mut changes = cluster.uplinks.changes();
    while changes.changed().await.is_ok() {
        cluster.transport.peers_changed();
    }
}

pub(super) async fn apply_mirror_setting(cluster: &Cluster) -> Result<(), AdminError> {
    let setting = cluster.setting(MIRROR_METERED.name).await?;
    cluster
        .transport
        .allow_metered_mirrors(setting.as_deref() == Some("on"));
    Ok(())
}
