//! Survivor failover: a node that proxied a group through a failed survivor becomes its successor.
//!
//! The successor starts an island of its own, in its own UID lane, that includes all that was replicated from the
//! first. Clients therefore find everything that was acknowledged while this node was in sync. The first survivor may
//! be alive behind a partition, or return, and continue its own island. Both islands are merged, in any order.
//!
//! Among the nodes that have applied the log up to the fork point, the one with the longest journal replica succeeds.
//! The others find it as they found the first survivor.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use core_types::{Batch, GroupId, KvRead, NodeId, Slot, UidValidity};
use serde_bytes::ByteBuf;
use state::island::IslandAccount;
use state::overlay::Changed;
use state::{Command, GroupOp, MailboxOp, Op, Outcome, Overlay, apply_on_island};
use tokio::time::Instant;

use super::election::fellow_voters;
use super::error::{MergeError, SurvivorError};
use super::follower::Follower;
use super::island::Island;
use super::journal::{Header, Record, Row};
use super::merge::MERGE_TIMEOUT;
use super::quorum_loss::{Detector, Settings, last_quorum_contact};
use super::{GroupRouter, Mode};
use crate::generation::Pin;
use crate::group::Group;
use crate::recovery::ReplicaError;

/// The size at which the inherited rows are split into another journal record.
const RECORD_BYTES: usize = 1024 * 1024;

impl GroupRouter {
    /// Becomes the successor if the survivor has been silent for long enough. `is_answered` means that a survivor or a
    /// quorum has just answered.
    pub(super) async fn succeed_survivor(
        &self,
        group: &Group,
        detector: &mut Detector,
        settings: Settings,
        is_answered: bool,
    ) {
        let Some(after) = settings.after.filter(|_| !is_answered && !settings.is_non_member) else {
            detector.heard = Instant::now();
            return;
        };
        let silence = detector.heard.elapsed();
        let timeout = detector.quorum_timeout(after, after);
        let (followed, wait) = match self.mode(group.group()) {
            Mode::Proxied(survivor) => (Some(survivor), timeout),
            // This process has not followed the survivor, so its journal replica may be stale.
            _ => (None, timeout.max(settings.after_if_stale)),
        };
        if !detector.is_resumed || followed.is_none() && self.usable_journal_replicas(group).await.is_empty() {
            return;
        }
        let wait = match self.inner.countdowns.is_skipped(group.group()) {
            true => self.shortest_wait(group.group(), after).await,
            false => wait,
        };
        if silence < wait {
            detector.countdown = detector.heard.checked_add(wait);
            return;
        }
        if let Some(heard) = last_quorum_contact(group, true).await {
            detector.heard = detector.heard.max(heard);
            return;
        }
        let survivor = match followed {
            None => self.restore_follower(group).await.map(Arc::new),
            followed => followed,
        };
        let Some(survivor) = survivor else { return };
        // Wait one more timeout for a node with a longer journal replica, and then go ahead without it.
        let is_late = silence >= wait.saturating_add(timeout);
        if (is_late || self.is_best_successor(group, &survivor).await)
            && self.begin(group, Some(&survivor), false).await
        {
            detector.island_starts.push(Instant::now());
        }
    }

    /// The islands that have a journal replica here and fork exactly at this replica's applied state.
    async fn usable_journal_replicas(&self, group: &Group) -> Vec<Header> {
        let copies = self
            .inner
            .journal_replicas
            .list(Some(group.group()))
            .await
            .unwrap_or_default();
        let here = (group.incarnation(), group.inner.replica.applied());
        let headers = copies.into_iter().map(|(header, _)| header);
        headers
            .filter(|header| (header.incarnation, Some(header.island.fork)) == here)
            .collect()
    }

    /// Loads an island from its journal replica, without its survivor. From a line of successors it takes the last.
    pub(super) async fn restore_follower(&self, group: &Group) -> Option<Follower> {
        let mut restored = Vec::new();
        for header in self.usable_journal_replicas(group).await {
            match self.follow(group, header, Vec::new()).await {
                Ok(follower) => restored.push(follower),
                Err(error) => {
                    let reason = error.to_string();
                    tracing::warn!(group = header.group.0, reason, "cannot load a journal replica");
                }
            }
        }
        restored.into_iter().max_by_key(Follower::progress)
    }

    /// Whether this node is at the fork point, and has the longest journal replica among the nodes that are.
    async fn is_best_successor(&self, group: &Group, survivor: &Follower) -> bool {
        let Ok(Some(records)) = self.inner.journal_replicas.record_count(&survivor.header).await else {
            return false;
        };
        let is_level = survivor.applied == survivor.header.island.fork;
        is_level
            && self
                .has_longest_replica(group, &survivor.header, records, |peer| peer.is_level)
                .await
    }

    /// The initial records of a successor's island: the predecessor's changes, and the effect of `TakeOver`.
    pub(super) async fn inherited_records(
        &self,
        group: &Group,
        survivor: &Follower,
        (pin, applied): (&Pin, u64),
        slot: Slot,
    ) -> Result<Vec<Record>, SurvivorError> {
        if applied != survivor.applied {
            return Err(SurvivorError::NotAtForkPoint);
        }
        let (changes, revision) = survivor.replicated_changes(&*group.inner.replica.pool).await?;
        let island = survivor.header.island;
        let command = self
            .inner
            .own_command(Op::Mailbox(MailboxOp::TakeOver { island, revision }));
        let mut records = Err(ReplicaError::Unreadable.into());
        pin.read(&mut |fork| records = takeover_records(fork, &changes, slot, &command))
            .await;
        records
    }

    /// Adds the predecessors' changes to a successor's count, from their journal replicas.
    pub(super) async fn count_inherited(&self, island: &Island) {
        let taken = island.taken_over().unwrap_or_default();
        if taken.is_empty() && island.writes().inherited == 0 {
            return;
        }
        let copies = &self.inner.journal_replicas;
        let mut counts = Vec::new();
        for (header, copy) in copies.list(Some(island.header.group)).await.unwrap_or_default() {
            if header.incarnation != island.header.incarnation {
                continue;
            }
            let count = copies.count_changes(&copy).await;
            // The island does not name a predecessor that touched no account.
            let is_unnamed = !count.has_accounts && header.island.fork == island.header.island.fork;
            if is_unnamed || taken.iter().any(|(id, ..)| *id == header.island) {
                counts.push(count);
            }
        }
        island.inherit_writes(&counts);
    }

    /// Records this node as lost before its first merge, if the trunk's leader may not have done so.
    ///
    /// The log must show that clients may have seen the trunk during the outage. A leader records only silent voters,
    /// so a successor that is a learner always records itself. A voter does so if the trunk may not have been down.
    pub(super) async fn record_own_absence(&self, group: &Group) -> Result<(), MergeError> {
        let id = group.group();
        let replica = group.inner.config.node;
        if group.membership().voters.contains(&replica) && !self.may_be_overlooked(group).await {
            return Ok(());
        }
        group.read_barrier(MERGE_TIMEOUT).await?;
        let episode = self.lost_episode(id, replica).await?.saturating_add(1);
        match self
            .propose_to_trunk(id, Op::Group(GroupOp::ReplicaLost { replica, episode }))
            .await
        {
            Some(Outcome::Done) => Ok(()),
            other => Err(MergeError::AbsenceNotRecorded(other.map(Box::new))),
        }
    }

    /// Marks the predecessors of a merged island as merged too, up to the revisions that it inherited.
    pub(super) async fn mark_predecessors_merged(&self, id: GroupId, island: &Island) -> Result<(), MergeError> {
        let mut branches = BTreeMap::new();
        for (predecessor, account, revision) in island.taken_over()? {
            let taken = match branches.entry((predecessor, revision)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(unknown) => {
                    let history = island.journal_history(predecessor, revision)?;
                    *unknown.insert(self.claim_branch(id, predecessor, &history).await?)
                }
            };
            if self.merged_up_to(id, &taken, account).await? < Some(revision) {
                // An empty submission advances the merged revision, and changes nothing else.
                let empty = IslandAccount {
                    island: taken,
                    revision,
                    lost_episode: 0,
                    account,
                    uid_validity_last: UidValidity(0),
                    mailboxes: Vec::new(),
                    messages: Vec::new(),
                    subscriptions: Vec::new(),
                    records: None,
                    origin: None,
                    special_uses: state::island::SpecialUses::new(),
                };
                self.merge_account(id, &empty, &|| {}).await?;
            }
        }
        Ok(())
    }

    /// The nodes to which this node ships its journal: the site's learners, and the voters that are no quorum
    /// together with this node. For a learner, those are all voters.
    pub(super) fn shipping_targets(group: &Group) -> impl Iterator<Item = NodeId> + use<> {
        let node = group.inner.config.node;
        let membership = group.membership();
        let mut targets = match membership.voters.contains(&node) {
            true => fellow_voters(&membership, node),
            false => membership.voters,
        };
        targets.extend(membership.learners);
        group
            .neighbours()
            .into_iter()
            .filter(move |other| targets.contains(other))
    }
}

/// Applies the `TakeOver` command on top of a predecessor's changes, and packs all changed rows into journal records.
fn takeover_records(
    fork: &dyn KvRead,
    changes: &Batch,
    slot: Slot,
    command: &Command,
) -> Result<Vec<Record>, SurvivorError> {
    let view = Changed {
        base: fork,
        batch: changes,
    };
    let applied = apply_on_island(&view, slot, command)?;
    if applied.outcome != Outcome::Done {
        return Err(SurvivorError::TakeOverRefused(Box::new(applied.outcome)));
    }
    let mut state = Overlay::new(fork);
    state.add(changes);
    state.add(&applied.batch);
    let mut records = Vec::new();
    let mut record = Record::default();
    let mut bytes = 0;
    for (key, after) in state.batch().iter() {
        let before = fork.get(key)?;
        bytes += key.len() + before.as_ref().map_or(0, Vec::len) + after.map_or(0, <[u8]>::len);
        record.rows.push(Row {
            key: ByteBuf::from(key),
            before: Some(before.map(ByteBuf::from)),
            after: after.map(ByteBuf::from),
        });
        if bytes >= RECORD_BYTES {
            records.push(std::mem::take(&mut record));
            bytes = 0;
        }
    }
    records.push(record);
    Ok(records)
}
