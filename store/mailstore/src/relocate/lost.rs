//! Moves a message whose content no node has, so that it does not keep its account from moving.
//!
//! The message arrives without content, and is reported as lost in its new group.

use core_types::{BlobId, GroupId, NodeId, SiteId};
use state::command::Receipts;
use state::mailbox::Reader;
use state::relocation::NewBytes;
use state::rows::NodeRow;
use state::{ReadError, directory};

use super::Mover;
use crate::StoreError;

impl Mover<'_> {
    /// [`Self::bytes`], which does not fail for a lost blob.
    pub(super) async fn bytes_unless_lost(
        &self,
        blob: BlobId,
        size: u64,
        nodes: Vec<NodeId>,
    ) -> Result<(NewBytes, u64, Receipts), StoreError> {
        let copied = self.bytes(blob, size, nodes).await;
        if copied.is_ok() || !self.is_lost(blob).await? {
            return copied;
        }
        tracing::warn!(account = %self.account, %blob, "a lost message is moved without its content");

        // With the structure, clients can still list the message. Only a local replica offers it.
        let mut structure = Vec::new();
        if self.store.is_local(self.from) {
            let stored = self
                .store
                .look_at(self.from, |view| Reader::new(view).structure_of_blob(blob));
            structure = stored.await?.unwrap_or_default();
        }

        // An op's receipts name the voters that have all of its blobs that exist, so a lost one excludes none. Each
        // voter checks a receipt against its own puts, and finds that it lacks this blob.
        let target = self.store.blob_targets(self.to).await?;
        let receipts = Receipts {
            incarnation: target.incarnation,
            membership_index: target.index,
            nodes: target.voters,
            skipped: Vec::new(),
        };
        Ok((NewBytes { blob, structure }, 0, receipts))
    }

    /// Whether this node and every node that may hold a blob say that they lack it. A silent one may have it.
    async fn is_lost(&self, blob: BlobId) -> Result<bool, StoreError> {
        let inner = &self.store.inner;
        let holders = inner.directory.query(|reader| possible_holders(reader, self.from));
        let holders = holders
            .await
            .map_err(|error| StoreError::Unavailable(error.to_string()))?;
        let Some(holders) = holders else {
            return Ok(false);
        };
        if inner.blobs.has(blob).await? {
            return Ok(false);
        }

        for node in holders {
            if node != inner.rpc.node() && inner.fetcher.has_on(node, &[blob]).await != Some(vec![false]) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// All nodes of the sites that hold a group, since they may have files from an earlier placement. `None` while a
/// replaced node's volume may return with more.
fn possible_holders(reader: &directory::Reader<'_>, group: GroupId) -> Result<Option<Vec<NodeId>>, ReadError> {
    let Some(row) = reader.group(group)? else {
        return Ok(None);
    };
    if !reader.replaced_nodes()?.is_empty() {
        return Ok(None);
    }

    let nodes = reader.nodes()?;
    let is_member = |node: &&NodeRow| row.voters.contains(&node.node) || row.learners.contains(&node.node);
    let sites: Vec<SiteId> = nodes.iter().filter(is_member).map(|node| node.site).collect();
    let holders = nodes.iter().filter(|node| sites.contains(&node.site));
    Ok(Some(holders.map(|node| node.node).collect()))
}
