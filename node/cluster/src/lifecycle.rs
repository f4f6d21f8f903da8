//! Start and stop order of a node's replicas and background tasks.
//!
//! The futures are boxed so that the tasks are compiled in this crate, and not again in each crate that starts a node.

use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, GroupId, Incarnation, limits};
use raft::{FailedReplica, Group, OpenError};
use state::MachineKind;
use tokio::task::JoinSet;
use transport::{Rpc as _, ServiceId};

use crate::maintenance::{self, manifests};
use crate::membership::{fence, join, watch};
use crate::repair::{self, incarnations, rollback};
use crate::{Cluster, StartError, certificate, clocks, placement, report, survival, upgrade, uplinks};

impl Cluster {
    /// Opens this node's replicas and spawns the background tasks into `tasks`. May wait for other nodes indefinitely.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start<'a>(self: &'a Arc<Self>, tasks: &'a mut JoinSet<()>) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            rollback::start(self, tasks).await;
            // No group votes here before this node has heard whether it was further than its disk says.
            fence::first_round(self).await;
            tasks.spawn(fence::run(Arc::clone(self)));
            // Before the first op, which would carry a wrong clock's time.
            clocks::compare(self).await;
            tasks.spawn(clocks::run(Arc::clone(self)));
            // Before anything that waits for a peer, which would refuse an expired certificate.
            tasks.spawn(certificate::run(Arc::clone(self)));
            self.open_directory(tasks).await?;
            self.bootstrap(tasks).await?;
            tasks.spawn(repair::run(Arc::clone(self)));
            let rejoined = watch::finish_rejoin(self).await;
            rejoined.map_err(|error| StartError::File(error.to_string()))?;
            watch::refresh_members(self).await;
            if let Some(reason) = self.health.removal.reason() {
                return Err(StartError::Removed(reason));
            }
            self.transport
                .register_join(Arc::new(join::JoinHandler(Arc::clone(self))));
            let placed = watch::placed_groups(self).await;
            for (group, incarnation) in placed {
                if self.groups.group(group).is_some() {
                    continue;
                }
                // One group that cannot be opened here does not keep the others, nor the front ends, from working.
                if let Err(error) = self.open_group(group, incarnation, MachineKind::Mailbox, tasks).await {
                    self.report_open_error(group, &error);
                }
            }
            tasks.spawn(watch::follow_directory(Arc::clone(self)));
            tasks.spawn(watch::watch_membership(Arc::clone(self)));
            tasks.spawn(upgrade::run(Arc::clone(self)));
            uplinks::spawn_all(self, tasks);
            tasks.spawn(placement::run(Arc::clone(self)));
            maintenance::spawn_all(self, tasks);
            // Nobody is shown anything before what was done here without the others is known again.
            self.survivors.resume_all().await;
            // Nor does it say before that what it has: it might be removed with it.
            self.transport
                .register(ServiceId::REPORT, Arc::new(report::ReportService(Arc::clone(self))));
            self.transport
                .register(ServiceId::ISLAND, Arc::new(self.survivors.clone()));
            tasks.spawn(survival::run(Arc::clone(self)));
            tasks.spawn(placement::retire::run(Arc::clone(self)));
            tasks.spawn(incarnations::run(Arc::clone(self)));
            crate::sites::spawn_all(self, tasks);
            rollback::until_settled(self).await;
            watch::apply_lifecycle_state(self).await;
            Ok(())
        })
    }

    /// Transfers leaderships, ends `tasks`, syncs everything and closes the transport.
    pub fn stop<'a>(self: &'a Arc<Self>, tasks: &'a mut JoinSet<()>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.transfer_leadership().await;
            let close = async {
                tasks.shutdown().await;
                if let Err(error) = self.groups.checkpoint().await {
                    tracing::warn!(%error, "cannot sync the index; it will be recovered from the log");
                }
                let replicas = self.groups.list();
                self.groups.shutdown().await;
                replicas
            };
            let Ok(replicas) = tokio::time::timeout(INDEX_TIMEOUT, close).await else {
                // Nothing was acknowledged on it: the next start finds what a crash would have left.
                tracing::error!("timeout while closing the index; the node stops without closing it");
                return;
            };
            let _ = tokio::time::timeout(STOP_TIMEOUT, self.store.blobs().flush()).await;
            let _ = tokio::time::timeout(STOP_TIMEOUT, self.log.finish_blobs()).await;
            manifests::finish(self, &replicas).await;
            self.transport.shutdown().await;
            tracing::info!("stopped");
        })
    }

    /// Opens the replica of a group and everything that goes with it.
    pub(crate) async fn open_group(
        self: &Arc<Self>,
        group: GroupId,
        incarnation: Incarnation,
        kind: MachineKind,
        tasks: &mut JoinSet<()>,
    ) -> Result<Group, StartError> {
        match self.groups.open_group(group, incarnation, kind).await {
            Ok(opened) => {
                self.health.clear_open_error(group);
                self.spawn_group_tasks(&opened, kind, tasks);
                Ok(opened)
            }
            Err(error) => {
                if let OpenError::NeedsRepair { reason, .. } = &error {
                    let failed = FailedReplica {
                        group,
                        incarnation,
                        kind,
                        reason: reason.clone(),
                    };
                    let remains = self.groups.remains(raft::log::GroupKey { group, incarnation }).await;
                    match remains {
                        Ok(raft::Remains::Empty) if group != GroupId::DIRECTORY => self.repairs.add_empty(failed),
                        _ => self.repairs.add(failed, false),
                    }
                }
                Err(StartError::Storage("group", error.to_string()))
            }
        }
    }

    /// Starts what goes with a replica for as long as it is here.
    pub(crate) fn spawn_group_tasks(self: &Arc<Self>, opened: &Group, kind: MachineKind, tasks: &mut JoinSet<()>) {
        let group = opened.group();
        let store = self.store.clone();
        tasks.spawn(async move { store.follow(group).await });
        tasks.spawn(manifests::write(Arc::clone(self), group, opened.incarnation(), kind));
        tasks.spawn(maintenance::copies::run(Arc::clone(self), group));
    }

    /// One group that is not open here does not keep the others from working.
    pub(crate) fn report_open_error(&self, group: GroupId, error: &StartError) {
        // One that is repaired was told of.
        if !self.repairs.contains(group) && self.health.set_open_error(group, error.to_string()) {
            tracing::error!(%group, %error, "cannot open the group; retrying");
        }
    }

    /// Opens the directory, without which there is nothing to do, and has it repaired first where it needs that.
    async fn open_directory(self: &Arc<Self>, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let group = GroupId::DIRECTORY;
        let kind = MachineKind::Directory;
        let incarnation = self.groups.latest(group);
        match self.open_group(group, incarnation, kind, tasks).await {
            Ok(_) => Ok(()),
            Err(_) if self.repairs.contains(group) => {
                if let Some(opened) = repair::until_open(self, group).await {
                    self.spawn_group_tasks(&opened, kind, tasks);
                    repair::until_current(self, group).await;
                }
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Hands every group that this node leads to another live voter, so that nobody has to wait for an election.
    async fn transfer_leadership(&self) {
        let led = self.groups.list().into_iter().filter(Group::is_leader);
        let transfers = led.map(|group| async move {
            let mut voters = group.membership().voters.into_iter();
            let to = voters.find(|node| *node != self.identity.node() && self.transport.is_reachable(*node));
            if let Some(to) = to {
                let _ = tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, group.transfer_leader(to)).await;
            }
        });
        futures_util::future::join_all(transfers).await;
    }
}

/// How long the blob journal may take to become files when the node stops. What is left is taken up at the next start.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node that stops waits for its index, which may hang: long enough for one write that is only slow, and one
/// more.
const INDEX_TIMEOUT: Duration = Duration::from_secs(2 * limits::INDEX_WRITE_TIME_MAX.as_secs());
/// How long a leader may take to hand over.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
