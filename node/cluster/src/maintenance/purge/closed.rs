//! Frees the files of purged mail on a node whose full disk has closed a replica.
//!
//! Such a node can read neither new jobs nor its groups' references, so it asks the nodes of its site for both.
//! Not here: the rest of each job, which the node does once its replicas are open again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use blobstore::{BlobError, IsReferenced};
use consensus::Consensus;
use core_types::limits::PURGE_DELAY;
use core_types::{BlobId, GroupId, NodeId, feature_level};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::{Class, Handler, Peers, Protocol, Refused, Rpc, ServiceId};

use super::{catch_up, check_merged, is_account_arriving};
use crate::Cluster;
use crate::error::{Blocked, ClusterError};
use crate::maintenance::vitals;
use crate::placement::retire::{has_unlisted_data, references};

/// The blobs of a finished job that are unreferenced, according to one or more peers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Unused {
    job: String,
    /// The groups that have a replica on the asking node.
    needed: BTreeSet<GroupId>,
    /// The groups that were read, each after a barrier.
    checked: BTreeSet<GroupId>,
    /// The job's blobs that none of those refers to.
    blobs: BTreeSet<BlobId>,
}

pub(super) struct PurgeProtocol;

impl Protocol for PurgeProtocol {
    /// Asks for the job after this one.
    type Request = String;
    type Response = Result<Option<Unused>, String>;
    const SERVICE: ServiceId = ServiceId(49);
    const VERSION: u8 = 1;
    const REQUEST_BYTES_MAX: u64 = 4096;
}

pub(super) struct PurgeService(pub(super) Arc<Cluster>);

impl Handler<PurgeProtocol> for PurgeService {
    async fn handle(&self, from: NodeId, after: String) -> Result<Result<Option<Unused>, String>, Refused> {
        Ok(answer(&self.0, from, after).await.map_err(|error| error.to_string()))
    }
}

transport::impl_service!(PurgeService, PurgeProtocol);

/// Removes the unreferenced files of the jobs after `last`, and advances `last`. Does nothing unless this node's disk
/// is full and one of its replicas is closed.
pub(super) async fn free_files(cluster: &Cluster, last: &mut String) -> Result<(), ClusterError> {
    let is_closed = |id| cluster.groups.group(id).is_some_and(|it| it.status().closed.is_some());
    while vitals::is_full(cluster)
        && cluster.groups.groups().into_iter().any(is_closed)
        && *cluster.members.levels().start() >= feature_level::PURGE_THROUGH_PEERS
    {
        let asked = Instant::now();
        let Some(unused) = ask_peers(cluster, last).await else {
            break;
        };
        check_merged(cluster).await?;
        if !is_closed(GroupId::DIRECTORY) && has_unlisted_data(cluster).await {
            return Err(Blocked::ReplicasChanging.into());
        }
        let is_spooled = mailstore::is_referenced(cluster.store.groups(), Vec::new(), cluster.store.spool());
        // A blob that was referenced after the answers is protected only while its put is recent.
        let is_referenced: IsReferenced = Arc::new(move |blob| match asked.elapsed() < PURGE_DELAY / 3 {
            true => is_spooled(blob),
            false => Box::pin(async { Err(BlobError::Peer("the other nodes' answers have expired".to_owned())) }),
        });
        let store = cluster.store.blobs();
        let blobs = Vec::from_iter(unused.blobs);
        let left = store.erase_files(&blobs, &is_referenced).await?;
        if left.iter().any(|blob| store.is_recently_put(*blob)) {
            break;
        }
        *last = unused.job;
    }
    Ok(())
}

/// Asks the reachable nodes of this site about the first job after `last`.
async fn ask_peers(cluster: &Cluster, last: &String) -> Option<Unused> {
    let rpc = &*cluster.transport;
    let mut answers = Vec::new();
    for node in cluster.peers() {
        if !rpc.is_remote(node) && rpc.is_reachable(node) {
            match PurgeProtocol::call(rpc, node, Class::Control, last, TIMEOUT).await {
                Ok(Ok(unused)) => answers.extend(unused),
                failure => tracing::debug!(%node, ?failure, "a peer cannot tell which purged blobs are unused"),
            }
        }
    }
    combine(answers, cluster.groups.groups())
}

/// The blobs that all answers call unused, if the answers cover every mailbox group of this node.
fn combine(mut answers: Vec<Unused>, own: Vec<GroupId>) -> Option<Unused> {
    let mut all = answers.pop()?;
    for other in answers.into_iter().filter(|other| other.job == all.job) {
        all.needed.extend(other.needed);
        all.checked.extend(other.checked);
        all.blobs.retain(|blob| other.blobs.contains(blob));
    }
    all.needed.extend(own);
    all.needed.remove(&GroupId::DIRECTORY);
    all.needed.is_subset(&all.checked).then_some(all)
}

/// Checks the first job after `after` against this node's groups. `None` if there is none, or if it is unfinished here.
async fn answer(cluster: &Cluster, from: NodeId, after: String) -> Result<Option<Unused>, ClusterError> {
    let store = &cluster.store;
    let done = store.purge_progress(cluster.identity.node()).await?.done;
    let next = store.purge_jobs().await?.into_iter().find(|job| *job > after);
    let Some(name) = next.filter(|job| done.contains_key(job)) else {
        return Ok(None);
    };
    let job = store.purge_job(&name).await?.ok_or(Blocked::JobRemoved)?;
    let checked = catch_up(cluster, &BTreeSet::from([job.group])).await?;
    if is_account_arriving(cluster).await? {
        return Err(Blocked::AccountArriving.into());
    }
    let is_referenced = references(cluster, checked.clone()).await;
    let mut blobs = BTreeSet::new();
    for blob in &job.blobs {
        if let Some(blob) = BlobId::parse_hex(blob)
            && !is_referenced(blob).await?
        {
            blobs.insert(blob);
        }
    }
    let mut rows = store.directory().query(|reader| reader.groups()).await?;
    rows.retain(|row| row.voters.contains(&from) || row.learners.contains(&from));
    Ok(Some(Unused {
        job: name,
        needed: rows.iter().map(|row| row.group).collect(),
        checked: checked.into_iter().collect(),
        blobs,
    }))
}

const TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_keep_their_bytes() {
        fixtures::v7!().check::<Result<Option<Unused>, String>>("purge-response", PurgeProtocol::VERSION);
    }

    #[test]
    fn a_blob_is_unused_only_if_every_group_of_the_node_says_so() {
        let answer = |job: &str, group, blobs: [u8; 2]| Unused {
            job: job.to_owned(),
            needed: [GroupId::DIRECTORY, GroupId(1), GroupId(2)].into(),
            checked: [GroupId(group)].into(),
            blobs: blobs.map(|byte| BlobId([byte; 32])).into(),
        };
        let unused = |second, own| combine(vec![answer("a", 1, [1, 2]), second], vec![GroupId(own)]).map(|it| it.blobs);
        assert_eq!(unused(answer("a", 2, [2, 3]), 1), Some([BlobId([2; 32])].into()));
        assert_eq!(unused(answer("a", 1, [2, 3]), 1), None);
        assert_eq!(unused(answer("a", 2, [2, 3]), 3), None);
        assert_eq!(unused(answer("b", 2, [2, 3]), 1), None);
    }
}
