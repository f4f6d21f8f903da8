//! The other nodes of the site, which share this node's objects: asking for their claims, and answering them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin_types::settings::{ENCRYPTION_REQUIRED, ON};
use async_trait::async_trait;
use blobstore::{BlobError, BlobStore, Claim, ColdTier, Stub};
use bytes::Bytes;
use core_types::{BlobId, NodeId, SiteId, feature_level};
use directory::Directory;
use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::{Class, Handler, NodeIdentity, Protocol, Refused, Rpc, ServiceId};

use crate::mover::{Objects, Peers};
use crate::{Archive, failed, policy};

pub(crate) struct Site {
    directory: Directory,
    rpc: Arc<dyn Rpc>,
    archive: Arc<Archive>,
    cluster: u128,
    site: SiteId,
    /// The targets of all policies, and when they were read.
    targets: Mutex<Option<(Instant, BTreeSet<String>)>>,
}

impl Site {
    pub(crate) fn new(directory: Directory, rpc: Arc<dyn Rpc>, identity: &NodeIdentity, archive: Arc<Archive>) -> Self {
        Self {
            directory,
            rpc,
            archive,
            cluster: identity.cluster(),
            site: identity.site(),
            targets: Mutex::default(),
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.rpc.node()
    }

    /// The name of this site's object for a blob.
    pub(crate) fn name(&self, target: &str, id: BlobId) -> String {
        self.archive.name(&self.owner(), target, id)
    }

    /// Sets this site's objects apart from those of other sites and clusters.
    pub(crate) fn owner(&self) -> String {
        self.owner_at(self.site)
    }

    /// [`Self::owner`] of any site of this cluster.
    pub(crate) fn owner_at(&self, site: SiteId) -> String {
        format!("{:032x}/{}", self.cluster, site.0)
    }

    /// A node without a key uploads nothing if the cluster requires encryption.
    pub(crate) async fn may_upload(&self) -> Result<bool, BlobError> {
        if !self.archive.key_id().is_empty() {
            return Ok(true);
        }

        let required = self.directory.query(|reader| reader.setting(ENCRYPTION_REQUIRED.name));
        Ok(required.await.map_err(failed)?.as_deref() != Some(ON))
    }

    async fn others(&self) -> Result<Vec<NodeId>, BlobError> {
        let rows = self.directory.query(|reader| reader.nodes()).await.map_err(failed)?;
        let others = rows
            .iter()
            .filter(|row| row.site == self.site && row.node != self.node());
        Ok(others.map(|row| row.node).collect())
    }

    async fn ask(&self, node: NodeId, objects: &Objects) -> Result<Vec<Claim>, BlobError> {
        match ClaimProtocol::call(self.rpc.as_ref(), node, Class::Bulk, objects, TIMEOUT).await {
            Ok(claims) if claims.len() == objects.len() => Ok(claims),
            Ok(_) => Err(failed(format!("node {node} sent an incomplete answer"))),
            Err(error) => Err(failed(format!("waiting for node {node}: {error}"))),
        }
    }

    async fn targets(&self) -> BTreeSet<String> {
        let cached = self.targets.lock().clone();
        if let Some((_, targets)) = cached.filter(|(read, _)| read.elapsed() < TARGETS_AGE_MAX) {
            return targets;
        }
        let policies = policy::read_all(&self.directory).await.unwrap_or_default();
        let targets: BTreeSet<String> = policies.into_values().filter_map(|policy| policy.tier).collect();
        *self.targets.lock() = Some((Instant::now(), targets.clone()));
        targets
    }
}

#[async_trait]
impl Peers for Site {
    async fn claims(&self, objects: &Objects) -> Result<Vec<Vec<Claim>>, BlobError> {
        // A stale directory may lack a node that has joined.
        self.directory.confirm().await.map_err(failed)?;
        let others = self.others().await?;
        try_join_all(others.into_iter().map(|node| self.ask(node, objects))).await
    }
}

#[async_trait]
impl ColdTier for Site {
    async fn get(&self, stub: &Stub) -> Result<Option<Bytes>, BlobError> {
        self.archive.get(stub).await
    }

    async fn put(&self, stub: &Stub, file: Bytes) -> Result<(), BlobError> {
        if !self.may_upload().await? {
            return Err(failed(
                "the cluster requires encryption, so this node without a key uploads no messages",
            ));
        }

        self.archive.put(stub, file).await
    }

    async fn reason_to_wait(&self, stub: &Stub) -> Option<&'static str> {
        objects::reason_to_wait(&stub.target).await
    }

    async fn may_keep_headers(&self) -> bool {
        let level = self.directory.level().await;
        level.is_ok_and(|level| level >= feature_level::COLD_HEADERS)
    }

    /// One node's stub is enough, so that a dead node can be replaced: the object is not deleted while that stub exists.
    async fn locate(&self, id: BlobId) -> Option<Stub> {
        let targets = self.targets().await;
        let objects: Objects = targets.iter().map(|target| (id, self.name(target, id))).collect();
        if objects.is_empty() {
            return None;
        }
        let mut nodes = self.others().await.ok()?;
        nodes.retain(|node| self.rpc.is_reachable(*node));
        let answers = join_all(nodes.into_iter().map(|node| self.ask(node, &objects))).await;
        for (index, (target, (_, name))) in targets.into_iter().zip(objects).enumerate() {
            let claims = || answers.iter().flatten().filter_map(|claims| claims.get(index));
            if let Some(size) = claims().find_map(|claim| claim.stub_size.filter(|_| !claim.has_file))
                && !claims().any(|claim| claim.is_released)
            {
                return Some(Stub { target, name, size });
            }
        }
        None
    }
}

struct ClaimProtocol;

impl Protocol for ClaimProtocol {
    type Request = Objects;
    type Response = Vec<Claim>;
    const SERVICE: ServiceId = ServiceId::TIER;
    const VERSION: u8 = 1;
}

pub(crate) struct ClaimService(pub(crate) BlobStore);

impl Handler<ClaimProtocol> for ClaimService {
    async fn handle(&self, _: NodeId, objects: Objects) -> Result<Vec<Claim>, Refused> {
        self.0.claims(objects).await.map_err(Refused::because)
    }
}

transport::impl_service!(ClaimService, ClaimProtocol);

const TIMEOUT: Duration = Duration::from_secs(15);
/// Repair asks for the targets with each blob.
const TARGETS_AGE_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod format_tests {
    #[test]
    fn a_claim_keeps_its_bytes() {
        fixtures::v5!().check::<blobstore::Claim>("claim", 1);
    }
}
