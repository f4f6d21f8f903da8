//! Drives account moves. The leader of the destination group runs one task for each account that moves there.
//!
//! A move is resumable at every step, so a task can be aborted or taken over by a new leader. The source's copy is
//! cleared only after the destination has replicated the account.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use core_types::{AccountId, GroupId, NodeId};
use mailstore::StoreError;
use state::rows::RelocationRow;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use transport::Rpc;

use crate::{Cluster, leads};

/// The latest attempt to move one account.
struct MoveTask {
    is_stopped: bool,
    task: AbortHandle,
    /// The earliest time of the next attempt.
    retry_at: Instant,
    /// The pause before `retry_at`. It doubles with each attempt.
    backoff: Duration,
}

pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("account-moves");
    // Each move has its own task, so an account that has left its old group waits for no other. The mail store limits
    // how many are copied at a time.
    let mut tasks = JoinSet::new();
    let mut moves = BTreeMap::<AccountId, MoveTask>::new();
    let mut stray_at = Instant::now() + STRAY_POLL;
    let mut forwarding = None;
    let mut forward_at = Instant::now();
    loop {
        worker.tick(POLL_INTERVAL).await;
        let run = worker.start();
        while tasks.try_join_next().is_some() {}
        let relocations = cluster.store.directory().query(|reader| reader.relocations()).await;
        let Ok(relocations) = relocations.inspect_err(|error| run.fail(error)) else {
            continue;
        };
        let own: Vec<_> = relocations
            .into_iter()
            .filter(|row| leads(&cluster.groups, row.to))
            .filter(|row| !cluster.groups.is_superseded(row.from) && !cluster.groups.is_superseded(row.to))
            .collect();
        let accounts: BTreeSet<AccountId> = own.iter().map(|row| row.account).collect();
        cluster.health.retain_move_errors(&accounts);
        moves.retain(|account, entry| accounts.contains(account) || !entry.task.is_finished());
        for row in own {
            let account = row.account;
            let is_stopped = row.is_stopped;
            let mut backoff = POLL_INTERVAL;
            match moves.get(&account) {
                Some(before) if !before.task.is_finished() && before.is_stopped == is_stopped => continue,
                // The move was stopped or resumed. Abort the task as a crash would, and let a new one act on the new
                // request.
                Some(before) if !before.task.is_finished() => before.task.abort(),
                Some(before) if Instant::now() < before.retry_at && before.is_stopped == is_stopped => continue,
                Some(before) => backoff = (2 * before.backoff).min(BACKOFF_MAX),
                None => {}
            }
            let entry = MoveTask {
                is_stopped,
                task: tasks.spawn(relocate(Arc::clone(&cluster), row)),
                retry_at: Instant::now() + backoff,
                backoff,
            };
            moves.insert(account, entry);
        }
        if forwarding.as_ref().is_none_or(AbortHandle::is_finished) && Instant::now() >= forward_at {
            forwarding = Some(tasks.spawn(merge_forwarded(Arc::clone(&cluster))));
            forward_at = Instant::now() + FORWARD_POLL;
        }
        if Instant::now() >= stray_at {
            clear_stray(&cluster).await;
            stray_at = Instant::now() + STRAY_POLL;
        }
    }
}

async fn relocate(cluster: Arc<Cluster>, row: RelocationRow) {
    let moved = async {
        if cluster.store.relocate(&row).await? {
            wait_until_replicated(&cluster, row.to).await?;
            cluster.store.clear_relocated(&row).await?;
        }
        Ok::<_, StoreError>(())
    };
    let error = moved.await.err();
    if let Some(error) = &error {
        tracing::warn!(
            account = %row.account, from = %row.from, to = %row.to, %error,
            "an account move cannot proceed now"
        );
    }
    cluster
        .health
        .set_move_error(row.account, error.map(|error| error.to_string()));
}

/// Waits until the reachable voters and the mirror have what the group has applied so far, because the source's copy is
/// deleted next. The wait for the voters ends after a timeout.
///
/// Only the leader knows the voters' lag. If this node stops leading, the call fails and the new leader resumes the
/// move.
async fn wait_until_replicated(cluster: &Cluster, group: GroupId) -> Result<(), StoreError> {
    let status = || {
        let status = cluster.groups.group(group).map(|group| group.status());
        let status = status.filter(|status| status.role == raft::Role::Leader);
        status.ok_or_else(|| StoreError::Unavailable(format!("another node leads group {group}")))
    };
    let wanted = status()?.applied.unwrap_or(0);
    let deadline = Instant::now() + REPLICATION_TIMEOUT;
    loop {
        let status = status()?;
        let last = status.committed.or(status.applied).unwrap_or(0).max(wanted);
        // A voter's lag counts back from the end of the log, so it lacks entry `wanted` if the lag reaches further.
        let is_behind = |(node, lag): (&NodeId, &u64)| {
            status.membership.voters.contains(node) && cluster.transport.is_reachable(*node) && last - wanted < *lag
        };
        if !status.lag.iter().any(is_behind) || Instant::now() >= deadline {
            return crate::sites::until_mirrored(cluster, group, wanted)
                .await
                .map_err(|error| StoreError::Unavailable(error.to_string()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Passes on what survivors have merged for accounts that had left the groups that this node leads.
async fn merge_forwarded(cluster: Arc<Cluster>) {
    for group in cluster.groups.list().into_iter().filter(raft::Group::is_leader) {
        let group = group.group();
        if let Err(error) = cluster.store.merge_forwarded(group).await {
            tracing::warn!(%group, %error, "cannot pass a survivor's changes to a moved account now");
        }
    }
}

/// Removes the partial copies of accounts whose moves the directory no longer lists.
async fn clear_stray(cluster: &Cluster) {
    let led = cluster.groups.list().into_iter().filter(raft::Group::is_leader);
    let led = led.map(|group| group.group());
    for group in led.filter(|group| *group != GroupId::DIRECTORY) {
        if let Err(error) = cluster.store.clear_stray(group).await {
            tracing::debug!(%group, %error, "cannot remove the rows of abandoned account moves now");
        }
    }
}

/// Between two reads of the moves, and the first pause before a retry.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause before another attempt.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Between two searches for the rows of abandoned moves.
const STRAY_POLL: Duration = Duration::from_secs(600);
/// Between two searches for a survivor's changes to moved accounts.
const FORWARD_POLL: Duration = Duration::from_secs(5);
/// How long a move waits for a reachable voter that lags.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);
