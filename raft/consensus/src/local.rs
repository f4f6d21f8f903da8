//! Groups without replication: each command is applied at once, in memory. For tests of what stands above consensus.
//!
//! The state machine is the real one. A group can be made unavailable, as one without a majority is; it can be made to
//! hang: what is proposed to it then is committed late, after its maker has given up; and the replica here can fall behind,
//! as that of a node does which hears late of what others had committed. It can also be an island, as far as one state can be both
//! sides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use core_types::{Batch, GroupId, Incarnation, KvEngine, NodeId, Slot};
use parking_lot::{Mutex, RwLock};
use state::{Command, Effect, MachineKind, MemoryEngine, Outcome};
use tokio::sync::broadcast;
use tokio::time::Instant;

use crate::{Alone, Consensus, Membership, ProposeError, QueryError, ReadFn, Unavailable};

/// See the module.
pub struct LocalGroups {
    /// Voters and learners.
    members: Mutex<(Vec<NodeId>, Vec<NodeId>)>,
    groups: BTreeMap<GroupId, Local>,
    cut: Mutex<BTreeSet<GroupId>>,
    /// Groups that hang, with what was proposed to them meanwhile.
    hanging: Mutex<BTreeMap<GroupId, Vec<Command>>>,
    /// Groups without a majority that take all the time they are given to say so.
    silent: Mutex<BTreeSet<GroupId>>,
    /// What happens with a group's next command.
    next: Mutex<BTreeMap<GroupId, Next>>,
    /// Groups of which this node has no replica yet.
    absent: Mutex<BTreeSet<GroupId>>,
    /// Groups that go on here without their majority.
    alone: Mutex<BTreeMap<GroupId, Alone>>,
    /// Groups of which something large is being written.
    writing: Mutex<BTreeSet<GroupId>>,
    /// The feature level that the gate sees.
    level: AtomicU32,
    rounds: AtomicU32,
    leader: Mutex<Option<NodeId>>,
}

enum Next {
    LosesLeader,
    CatchesUp,
    HasNoRoom,
}

struct Local {
    engine: MemoryEngine,
    /// Held while the state is read or changed. While the replica is behind: the older state that reads see.
    behind: RwLock<Option<MemoryEngine>>,
    effects: broadcast::Sender<Arc<[Effect]>>,
}

impl LocalGroups {
    /// The directory group and mailbox groups 1 to `mailbox_groups`, all empty.
    #[must_use]
    pub fn new(node: NodeId, mailbox_groups: u32) -> Self {
        let local = || Local {
            engine: MemoryEngine::default(),
            behind: RwLock::default(),
            effects: broadcast::channel(64).0,
        };
        let groups = (0..=mailbox_groups).map(|group| (GroupId(group), local())).collect();
        Self {
            members: Mutex::new((vec![node], Vec::new())),
            groups,
            cut: Mutex::default(),
            hanging: Mutex::default(),
            silent: Mutex::default(),
            next: Mutex::default(),
            absent: Mutex::default(),
            alone: Mutex::default(),
            writing: Mutex::default(),
            level: AtomicU32::new(state::FEATURE_LEVEL),
            rounds: AtomicU32::new(0),
            leader: Mutex::default(),
        }
    }

    /// How many proposals and read barriers there were since the last call. Each would be a round between nodes.
    pub fn take_rounds(&self) -> u32 {
        self.rounds.swap(0, Ordering::Relaxed)
    }

    /// Names the leader of all groups. At first, none is known.
    pub fn set_leader(&self, node: NodeId) {
        *self.leader.lock() = Some(node);
    }

    /// Sets the cluster's feature level, which is the newest one at first.
    pub fn set_level(&self, level: u32) {
        self.level.store(level, Ordering::Relaxed);
    }

    /// From now on this node answers for a group by itself and takes its changes, or only shows it, or has its majority again.
    pub fn set_alone(&self, group: GroupId, takes_changes: Option<bool>) {
        let mut alone = self.alone.lock();
        match takes_changes {
            Some(takes_changes) => {
                let since = Instant::now();
                let takeover = since + core_types::limits::QUEUE_TAKEOVER;
                alone.insert(
                    group,
                    Alone {
                        since,
                        takeover,
                        takes_changes,
                    },
                )
            }
            None => alone.remove(&group),
        };
    }

    /// Says whether something large is being written: nobody can read the group's rows meanwhile.
    pub fn set_writing(&self, group: GroupId, is_writing: bool) {
        let mut writing = self.writing.lock();
        if is_writing {
            writing.insert(group);
        } else {
            writing.remove(&group);
        }
    }

    fn is_writing(&self, group: GroupId) -> bool {
        let writing = self.writing.lock();
        writing.contains(&group)
    }

    /// Says whether this node has a replica of a group. It is what it is, whoever is told of it.
    pub fn set_here(&self, group: GroupId, is_here: bool) {
        let mut absent = self.absent.lock();
        if is_here {
            absent.remove(&group);
        } else {
            absent.insert(group);
        }
    }

    /// With these voters in every group's membership, so that blobs have places to be. What is proposed is applied here
    /// all the same.
    #[must_use]
    pub fn with_voters(self, voters: Vec<NodeId>) -> Self {
        self.set_members(voters, Vec::new());
        self
    }

    /// From now on every group has these voters and learners.
    pub fn set_members(&self, voters: Vec<NodeId>, learners: Vec<NodeId>) {
        *self.members.lock() = (voters, learners);
    }

    /// Makes a group unavailable, or available again.
    pub fn set_available(&self, group: GroupId, available: bool) {
        let mut cut = self.cut.lock();
        if available {
            cut.remove(&group);
            self.silent.lock().remove(&group);
        } else {
            cut.insert(group);
        }
    }

    /// Writes rows behind the state machine's back, as a damaged disk does.
    ///
    /// # Errors
    /// [`Unavailable`], when there is no such group.
    pub fn damage(&self, group: GroupId, rows: &Batch) -> Result<(), Unavailable> {
        let written = self.local(group)?.engine.write(rows);
        written.map_err(|error| Unavailable(group, error.to_string()))
    }

    /// Makes a group unavailable, so that whoever asks it waits in vain until its timeout.
    pub fn fall_silent(&self, group: GroupId) {
        self.set_available(group, false);
        self.silent.lock().insert(group);
    }

    async fn keep_waiting(&self, group: GroupId, time_limit: Duration) {
        let is_silent = self.silent.lock().contains(&group);
        if is_silent {
            tokio::time::sleep(time_limit).await;
        }
    }

    /// The group's leader commits the next command and dies, the one after it knows another membership, and then there is none.
    pub fn lose_leader_at_next(&self, group: GroupId) {
        self.set_next(group, Next::LosesLeader);
    }

    /// The next command is of this node itself: once it has its answer, the replica here is not behind any more.
    pub fn catch_up_with_next(&self, group: GroupId) {
        self.set_next(group, Next::CatchesUp);
    }

    /// The next command finds the leader's disk full, and the one after it does not.
    pub fn refuse_next(&self, group: GroupId) {
        self.set_next(group, Next::HasNoRoom);
    }

    fn set_next(&self, group: GroupId, next: Next) {
        self.next.lock().insert(group, next);
    }

    fn take_next(&self, group: GroupId) -> Option<Next> {
        self.next.lock().remove(&group)
    }

    /// From now on what is proposed to the group is taken, and not decided before the proposer's timeout.
    pub fn hang(&self, group: GroupId) {
        let mut hanging = self.hanging.lock();
        hanging.entry(group).or_default();
    }

    /// The group goes on, and first decides what it has taken, in that order; the outcomes, which nobody waits for any more.
    ///
    /// # Errors
    /// [`Unavailable`], when one cannot be applied.
    pub fn go_on(&self, group: GroupId) -> Result<Vec<Outcome>, Unavailable> {
        let mut hanging = self.hanging.lock();
        let late = hanging.remove(&group).unwrap_or_default();
        late.iter().map(|command| self.apply(group, command)).collect()
    }

    /// From now on reads see the group as it is now, until the next read barrier. What is proposed meanwhile is committed, as
    /// if other nodes had proposed it.
    ///
    /// # Errors
    /// [`Unavailable`], when there is no such group.
    pub fn fall_behind(&self, group: GroupId) -> Result<(), Unavailable> {
        let local = self.local(group)?;
        let mut behind = local.behind.write();
        let mut all = Batch::default();
        for (key, value) in local.engine.entries() {
            all.put(key, value);
        }
        let older = MemoryEngine::default();
        older
            .write(&all)
            .map_err(|error| Unavailable(group, error.to_string()))?;
        *behind = Some(older);
        Ok(())
    }

    /// Whether the group hangs; if so it has taken the command.
    fn is_taken(&self, group: GroupId, command: &Command) -> bool {
        let mut hanging = self.hanging.lock();
        let taken = hanging.get_mut(&group).map(|taken| taken.push(command.clone()));
        taken.is_some()
    }

    fn apply(&self, group: GroupId, command: &Command) -> Result<Outcome, Unavailable> {
        let local = self.local(group)?;
        let kind = if group == GroupId::DIRECTORY {
            MachineKind::Directory
        } else {
            MachineKind::Mailbox
        };
        let applied = {
            let _order = local.behind.write();
            let failed = |error: String| Unavailable(group, error);
            let applied = match self.alone(group) {
                Some(_) => state::apply_on_island(&local.engine, Slot(1), command),
                None => state::apply(&local.engine, kind, command),
            };
            let applied = applied.map_err(|error| failed(error.to_string()))?;
            local
                .engine
                .write(&applied.batch)
                .map_err(|error| failed(error.to_string()))?;
            applied
        };
        let _ = local.effects.send(applied.effects.into());
        Ok(applied.outcome)
    }

    fn local(&self, group: GroupId) -> Result<&Local, Unavailable> {
        self.groups
            .get(&group)
            .ok_or_else(|| Unavailable(group, "no replica on this node".to_owned()))
    }

    fn majority(&self, group: GroupId) -> Result<&Local, Unavailable> {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        if self.cut.lock().contains(&group) {
            return Err(Unavailable(group, "no majority".to_owned()));
        }
        self.local(group)
    }
}

impl Local {
    fn catch_up(&self) {
        *self.behind.write() = None;
    }
}

#[async_trait]
impl Consensus for LocalGroups {
    fn groups(&self) -> Vec<GroupId> {
        let absent = self.absent.lock();
        let here = self.groups.keys().filter(|group| !absent.contains(group));
        here.copied().collect()
    }

    async fn propose(&self, group: GroupId, command: Command, timeout: Duration) -> Result<Outcome, ProposeError> {
        if let Some(refusal) = <dyn Consensus>::check_level(self, group, command.op.level()).await? {
            return Ok(Outcome::Refused(refusal));
        }
        self.keep_waiting(group, timeout).await;
        self.majority(group)?;
        if self.is_taken(group, &command) {
            tokio::time::sleep(timeout).await;
            return Err(ProposeError::Unknown);
        }
        let next = self.take_next(group);
        if matches!(next, Some(Next::HasNoRoom)) {
            return Err(ProposeError::Full);
        }
        let outcome = self.apply(group, &command)?;
        match next {
            Some(Next::LosesLeader) => {
                self.set_available(group, false);
                return Err(ProposeError::StaleAndUnknown);
            }
            Some(Next::CatchesUp) => self.local(group)?.catch_up(),
            Some(Next::HasNoRoom) | None => {}
        }
        Ok(outcome)
    }

    async fn read_barrier(&self, group: GroupId, timeout: Duration) -> Result<(), Unavailable> {
        self.keep_waiting(group, timeout).await;
        self.majority(group)?.catch_up();
        Ok(())
    }

    fn may_skip_barrier(&self, group: GroupId) -> bool {
        !self.cut.lock().contains(&group) && self.alone(group).is_none()
    }

    async fn group_level(&self, _group: GroupId) -> Result<u32, QueryError> {
        Ok(self.level.load(Ordering::Relaxed))
    }

    fn leader(&self, _: GroupId) -> Option<NodeId> {
        *self.leader.lock()
    }

    fn has_led_within(&self, group: GroupId, _: Duration) -> bool {
        self.leader(group).is_some() && !self.cut.lock().contains(&group)
    }

    fn alone(&self, group: GroupId) -> Option<Alone> {
        let alone = self.alone.lock();
        alone.get(&group).copied()
    }

    async fn read(&self, group: GroupId, read: &mut ReadFn<'_>) -> Result<(), Unavailable> {
        let local = self.local(group)?;
        while self.is_writing(group) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let behind = local.behind.read();
        read(behind.as_ref().unwrap_or(&local.engine));
        Ok(())
    }

    fn effects(&self, group: GroupId) -> Result<broadcast::Receiver<Arc<[Effect]>>, Unavailable> {
        Ok(self.local(group)?.effects.subscribe())
    }

    fn membership(&self, group: GroupId) -> Result<Membership, Unavailable> {
        self.local(group)?;
        let (voters, learners) = self.members.lock().clone();
        Ok(Membership {
            incarnation: Incarnation(1),
            index: 0,
            voters,
            learners,
        })
    }
}
