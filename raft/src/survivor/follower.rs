//! Serving a group through its survivor: what a node that only follows the group does while there is no majority.
//!
//! It shows the state at which the island left the trunk, which it has itself, with the rows of its copy of the island's journal on top. Before
//! a read that must be the latest the survivor is asked how far its journal is. Changes are asked of the survivor, by their own op
//! ids. What somebody is told here is noted on the island, as if it had been told there: the merge goes by that.
//!
//! Not here: the survivor's answers ([`super::service`]); who goes on when the survivor is lost ([`super::successor`]); what becomes of the copy when
//! the majority is back ([`super::replica_merge`]).

use std::sync::Arc;
use std::time::Duration;

use core_types::{Batch, BlockingPool, DiskError, GroupId, KvRead, NodeId};
use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use state::{ApplyError, Command, Effect, MachineKind, Outcome, Overlay, island};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use transport::{CallError, Class};

use super::changes::Changes;
use super::error::SurvivorError;
use super::exposure::{Exposure, ExposureCheck};
use super::fork::AppliedState;
use super::journal::{Header, Record};
use super::journal_replicas::{Position, SharedJournalReplica};
use super::quorum_loss::{POLL_INTERVAL, voter_status};
use super::wire::{self, ProxyResult, Request, Response, SurvivorInfo};
use super::{GroupRouter, Mode};
use crate::blocking;
use crate::generation::{GroupRows, Pin};
use crate::group::Group;
use crate::recovery::ReplicaError;
use crate::types::EncodedCommand;
use consensus::{ProposeError, ReadFn, Unavailable};

/// Between two attempts to reach a survivor that does not answer, or takes no changes now.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a survivor may take to carry out a change. It is asked again then.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A group as its survivor goes on with it, on a node that follows.
pub(crate) struct Follower {
    pub(crate) header: Header,
    /// Where the island left the trunk, or a little before: what is between is among the changes.
    fork: Pin,
    /// The last entry that this node had applied there.
    pub(super) applied: u64,
    state: Mutex<State>,
    copy: SharedJournalReplica,
    /// When this node began to follow it.
    pub(super) since: Instant,
    /// How often the log had counted the survivor as lost by then.
    lost_episode: u64,
    /// Octets of the journal whose changes are shown.
    upto: watch::Sender<u64>,
    /// Held by who reads the copy.
    reading: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    changes: Changes,
    position: Position,
    /// The number of journal records in `changes`.
    ops: u64,
    /// The last record that changed or showed an account.
    account_revision: u64,
    /// Of which mailboxes the survivor knows that somebody was told.
    shown: Exposure,
    /// Who is to have the bytes of new messages.
    holders: Vec<NodeId>,
}

impl Follower {
    /// Calls `read` with the island's state, and records nothing.
    pub(super) async fn read_internally(&self, read: &mut ReadFn<'_>) {
        let over_fork = &mut |fork: &dyn KvRead| self.locked().changes.over(fork, |now| read(now));
        self.fork.read(over_fork).await;
    }

    /// Whether its fork point stands in these rows.
    fn is_pinned_in(&self, rows: &Arc<GroupRows>) -> bool {
        self.fork.is_of(rows)
    }

    pub(super) fn survivor(&self) -> NodeId {
        self.header.island.replica
    }

    pub(super) fn holders(&self) -> Vec<NodeId> {
        self.locked().holders.clone()
    }

    /// How much the island has taken over from its predecessors, and its own number of records.
    pub(super) fn progress(&self) -> (usize, u64) {
        let state = self.locked();
        let taken = state.changes.over_empty(island::taken_over);
        (taken.map_or(0, |taken| taken.len()), state.ops)
    }

    /// Shows what came to the copy since; what a watcher is told of that.
    async fn catch_up(&self, pool: &dyn BlockingPool) -> Result<Vec<Effect>, DiskError> {
        let _reading = self.reading.lock().await;
        let mut effects = Vec::new();
        loop {
            let position = self.locked().position;
            let copy = Arc::clone(&self.copy).lock_owned().await;
            let (records, next) = blocking::run(pool, move || copy.read(position)).await?;
            if next == position {
                return Ok(effects);
            }
            let mut state = self.locked();
            for Record { rows } in records {
                state.ops += 1;
                if rows
                    .iter()
                    .any(|row| island::part_of(&row.key) == island::Part::Accounts)
                {
                    state.account_revision = state.ops;
                }
                for row in &rows {
                    let after = row.after.as_deref().map(Vec::as_slice);
                    effects.extend(island::effect_of(&row.key, after));
                    state.changes.set(&row.key, after);
                }
            }
            state.position = next;
            self.upto.send_replace(next.end);
        }
    }

    /// Returns when so much of the journal is shown here.
    pub(super) async fn wait(&self, end: u64, deadline: Instant) -> bool {
        let mut upto = self.upto.subscribe();
        matches!(
            timeout_at(deadline, upto.wait_for(|upto| *upto >= end)).await,
            Ok(Ok(_))
        )
    }

    /// The survivor's changes, as far as they are here, and the last of its ops that changed or showed something of an account.
    pub(super) async fn replicated_changes(&self, pool: &dyn BlockingPool) -> Result<(Batch, u64), DiskError> {
        self.catch_up(pool).await?;
        let state = self.locked();
        let changes = state
            .changes
            .to_batch()
            .map_err(|error| super::journal::invalid("index", &error))?;
        Ok((changes, state.account_revision))
    }

    fn locked(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl GroupRouter {
    /// Where no leader is heard: looks for a node that goes on alone, and serves the group through it. Where there is a majority again, and the
    /// survivor has merged what it did or does not answer, the majority answers. Whether anybody does.
    pub(super) async fn look_for_survivor(&self, group: &Group) -> bool {
        let id = group.group();
        let followed = match self.mode(id) {
            Mode::Proxied(followed) if followed.is_pinned_in(&group.inner.replica.rows) => Some(followed),
            Mode::Proxied(_) => {
                // The replica was opened anew, or the group began another life.
                self.inner.set_mode(id, Mode::Quorate);
                None
            }
            _ => None,
        };
        let is_learner = !voter_status(group).0;
        if followed.is_none() && is_learner && group.inner.heard_leader() < 2 * POLL_INTERVAL {
            self.set_ahead_of(group, None);
            return true;
        }
        let found = self
            .find_survivor(group, followed.as_ref().map(|followed| followed.survivor()))
            .await;
        let is_found = found.is_some();
        if followed.is_none() && is_learner {
            let island = found.as_ref().map(|found| found.header.island);
            let behind = island.filter(|island| group.inner.replica.applied() > Some(island.fork));
            self.set_ahead_of(group, behind.map(|island| island.replica));
            if behind.is_some() {
                return true;
            }
        }
        match (followed, found) {
            (Some(followed), Some(found)) if followed.header == found.header => {
                followed.locked().holders = found.holders
            }
            (_, Some(found)) => match self.follow(group, found.header, found.holders).await {
                Ok(follower) => {
                    tracing::warn!(
                        group = id.0,
                        survivor = %follower.survivor(),
                        "quorum lost: serving the group through a node in survivor mode"
                    );
                    self.inner.set_mode(id, Mode::Proxied(Arc::new(follower)));
                }
                Err(reason) => {
                    tracing::warn!(
                        group = id.0,
                        reason = reason.to_string(),
                        "cannot serve the group through the node in survivor mode"
                    );
                    return false;
                }
            },
            (Some(followed), None) => {
                let is_back = group.read_barrier(POLL_INTERVAL).await.is_ok();
                if is_back && self.may_return_to_trunk(group, &followed).await {
                    tracing::info!(group = id.0, survivor = %followed.survivor(), "the group has a quorum again");
                    self.inner.set_mode(id, Mode::Quorate);
                }
                return is_back;
            }
            (None, None) if is_learner => self.report_waiting(group).await,
            (None, None) => {}
        }
        is_found
    }

    /// A replica that has applied more than the survivor cannot show its island. The mail store then asks other nodes.
    pub(super) fn set_ahead_of(&self, group: &Group, survivor: Option<NodeId>) {
        let id = group.group();
        let before = match survivor {
            Some(survivor) => self.inner.ahead_of.lock().insert(id, survivor),
            None => self.inner.ahead_of.lock().remove(&id),
        };
        if before != survivor {
            if let Some(survivor) = survivor {
                tracing::warn!(
                    group = id.0,
                    %survivor,
                    "quorum lost: this replica is ahead of the survivor; forwarding requests"
                );
            }
            self.inner.barriers.raise(id);
            group.inner.replica.publish_replaced();
        }
    }

    /// Whether the trunk can be shown to those who were shown the island. It is merged, or not there any more; or the log says that the survivor
    /// is lost, so that it is merged as one of which they may have seen messages vanish.
    async fn may_return_to_trunk(&self, group: &Group, followed: &Follower) -> bool {
        let survivor = followed.survivor();
        if let Some(progress) = self.peer_progress(survivor, &followed.header).await {
            return !progress.is_survivor;
        }
        let episode = self.lost_episode(group.group(), survivor).await;
        !group.membership().voters.contains(&survivor) || episode.is_ok_and(|episode| episode != followed.lost_episode)
    }

    /// The node that goes on alone, this one first.
    async fn find_survivor(&self, group: &Group, first: Option<NodeId>) -> Option<SurvivorInfo> {
        let request = Request::Alone(group.group(), group.incarnation());
        let ask = async |node: NodeId| match self.call_peer(node, &request, POLL_INTERVAL).await {
            Ok(Response::Alone(info)) => info.filter(|info| info.header.island.replica == node),
            _ => None,
        };
        // Also one that has taken a survivor's place.
        let is_asked = |node: &NodeId| Some(*node) == first || group.inner.network.rpc.is_reachable(*node);
        let answers = join_all(group.neighbours().into_iter().filter(is_asked).map(ask)).await;
        // Of several the one that has done the most; they are merged one after the other.
        let rank = |info: &SurvivorInfo| (Some(info.header.island.replica) == first, info.end);
        answers.into_iter().flatten().max_by_key(rank)
    }

    /// Begins to show what a survivor does.
    pub(super) async fn follow(
        &self,
        group: &Group,
        header: Header,
        holders: Vec<NodeId>,
    ) -> Result<Follower, SurvivorError> {
        let replica = &group.inner.replica;
        if replica.closed().is_some() || !replica.has_what_was_before() {
            return Err(SurvivorError::ReplicaIncomplete);
        }
        let copy = self.inner.journal_replicas.find(&header).await?;
        let copy = copy.ok_or(SurvivorError::JournalNotReplicated)?;
        let AppliedState { pin: fork, applied, .. } = AppliedState::pin(replica).await?;
        // Only succession after a restart depends on this.
        let _ = self.sync_commit_position(group).await;
        let missing = self.fetch_missing_commands(&header, applied).await?;
        let mut begun = None;
        fork.read(&mut |view| begun = Some(apply_committed(view, &missing, header.island.replica)))
            .await;
        let (batch, lost_episode) = begun.ok_or(ReplicaError::Unreadable)??;
        let mut changes = self.inner.scratch.changes();
        batch.iter().for_each(|(key, row)| changes.set(key, row));
        let state = State {
            changes,
            holders,
            ..State::default()
        };
        let follower = Follower {
            header,
            fork,
            applied,
            state: Mutex::new(state),
            copy,
            since: Instant::now(),
            lost_episode,
            upto: watch::Sender::new(0),
            reading: tokio::sync::Mutex::default(),
        };
        follower.catch_up(&*replica.pool).await?;
        Ok(follower)
    }

    /// Entries of the trunk that the survivor has applied and this node has not: they are committed.
    async fn fetch_missing_commands(&self, header: &Header, mut applied: u64) -> Result<Vec<Command>, SurvivorError> {
        let fork = header.island.fork;
        if applied > fork {
            return Err(SurvivorError::AheadOfForkPoint { applied, fork });
        }
        let mut missing = Vec::new();
        while applied < fork {
            let request = Request::Entries {
                header: *header,
                after: applied,
            };
            let answer = self.call_peer(header.island.replica, &request, TIMEOUT).await;
            let Response::Entries { upto, commands } = answer? else {
                return Err(SurvivorError::UnexpectedResponse);
            };
            if upto <= applied || upto > fork {
                return Err(SurvivorError::NoEntries { after: applied });
            }
            for command in commands {
                missing.push(command.decode()?);
            }
            applied = upto;
        }
        Ok(missing)
    }

    pub(super) async fn call_peer(
        &self,
        node: NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        let rpc = &*self.inner.groups.inner.dependencies.rpc;
        wire::ask(rpc, node, Class::Store, request, timeout).await
    }

    /// Something came to a copy: who looks at the group here sees it.
    pub(super) async fn publish_replicated(&self, header: &Header) {
        let Mode::Proxied(follower) = self.mode(header.group) else {
            return;
        };
        let Some(group) = self
            .inner
            .groups
            .group(header.group)
            .filter(|_| follower.header == *header)
        else {
            return;
        };
        match follower.catch_up(&*group.inner.replica.pool).await {
            Ok(effects) if effects.is_empty() => {}
            Ok(effects) => group.inner.replica.publish(effects.into()),
            Err(error) => {
                tracing::error!(group = header.group.0, %error, "cannot read the replica of the survivor's journal")
            }
        }
    }

    /// Asks the survivor for a change; `None` when it is to be asked again. Notes in `is_in_doubt` that it may be done.
    pub(super) async fn proxy_propose(
        &self,
        group: GroupId,
        follower: &Follower,
        command: &Command,
        deadline: Instant,
        is_in_doubt: &mut bool,
    ) -> Option<Result<Outcome, ProposeError>> {
        let Ok(encoded) = EncodedCommand::encode(command) else {
            return Some(Err(ProposeError::TooLarge));
        };
        let request = Request::Propose {
            header: follower.header,
            command: encoded,
            is_late: *is_in_doubt,
        };
        let timeout = deadline.saturating_duration_since(Instant::now()).min(TIMEOUT);
        let answer = match self.call_peer(follower.survivor(), &request, timeout).await {
            Ok(Response::Proposed(answer)) => answer,
            Err(CallError::NoAnswer(_)) => {
                *is_in_doubt = true;
                return None;
            }
            Ok(_) | Err(_) => return None,
        };
        Some(match answer {
            ProxyResult::Done(outcome, end) => {
                // Who asked must see it here.
                if follower.wait(end, deadline).await {
                    Ok(outcome)
                } else {
                    Err(ProposeError::Unknown)
                }
            }
            ProxyResult::NotNow => return None,
            ProxyResult::Unavailable(reason) => Err(Unavailable(group, reason).into()),
            ProxyResult::NotEnoughCopies {
                present,
                needed,
                holders,
            } => {
                follower.locked().holders = holders;
                Err(ProposeError::NotEnoughCopies { present, needed })
            }
            ProxyResult::Full => Err(ProposeError::Full),
            ProxyResult::Unknown => Err(ProposeError::Unknown),
        })
    }

    /// Returns when everything is shown here that the survivor has acknowledged; `false` when it does not answer.
    pub(super) async fn proxy_barrier(&self, follower: &Follower, deadline: Instant) -> bool {
        let timeout = deadline.saturating_duration_since(Instant::now()).min(TIMEOUT);
        let request = Request::End(follower.header);
        match self.call_peer(follower.survivor(), &request, timeout).await {
            Ok(Response::End(Some(end))) => follower.wait(end, deadline).await,
            _ => false,
        }
    }

    /// Calls `read` with the island's state. On return the survivor has noted of which mailboxes somebody is told now.
    pub(super) async fn proxy_read(
        &self,
        group: GroupId,
        follower: &Follower,
        read: &mut ReadFn<'_>,
    ) -> Result<(), Unavailable> {
        let mut check = ExposureCheck::default();
        follower
            .fork
            .read(&mut |fork| {
                let state = follower.locked();
                check = state.changes.over(fork, |now| state.shown.track(now, true, read));
            })
            .await;
        if check.to_record.is_empty() {
            return Ok(());
        }
        let request = Request::Show {
            header: follower.header,
            mailboxes: check.to_record.clone(),
        };
        // A survivor that is silent, or merged just now, confirms no look anyway: what goes on without one is not held up for it.
        let is_renewal = check.unrecorded.is_empty();
        let timeout = if is_renewal { POLL_INTERVAL } else { TIMEOUT };
        let answer = self.call_peer(follower.survivor(), &request, timeout).await;
        if is_renewal || matches!(answer, Ok(Response::Shown(true))) {
            follower.locked().shown.mark_recorded(&check.to_record);
            return Ok(());
        }
        let reason = match answer {
            // It is merged now.
            Ok(Response::Shown(false)) if !check.is_changed => {
                return self.check_unrecorded_read(group, check.unrecorded).await;
            }
            Ok(_) => "survivor-mode changes are being merged".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Unavailable(
            group,
            format!("cannot record what was exposed to the client: {reason}"),
        ))
    }
}

/// What these commands change, and how often the survivor counts as lost then.
fn apply_committed(view: &dyn KvRead, commands: &[Command], survivor: NodeId) -> Result<(Batch, u64), ApplyError> {
    let mut state = Overlay::new(view);
    for command in commands {
        let applied = state::apply(&state, MachineKind::Mailbox, command)?;
        state.add(&applied.batch);
    }
    let lost_episode = state::group::Reader::new(&state).replica(survivor)?.lost_episode;
    Ok((state.into_batch(), lost_episode))
}
