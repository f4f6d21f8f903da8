//! Groups of several nodes in one process: real logs on a disk in memory, requests that can be cut between any two nodes.
//!
//! Time is tokio's, paused: it runs ahead whenever all nodes wait.

mod cluster;
mod commit_delay;
mod compaction;
mod copies;
mod faults;
mod followers;
mod forwarding;
mod full_disk;
mod interrupted;
mod joint;
mod journal_branches;
mod large_merges;
mod late_merges;
mod log_damage;
mod looks;
mod piggyback;
pub(crate) mod queues;
mod quiescence;
mod recovery;
mod repair;
mod restart;
mod retire;
mod rows_of_the_catalogue;
mod second_faults;
mod sites;
mod stand_ins;
mod survivors;
mod takeover;
mod uid_jumps;
mod write_back;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::{Disk, GroupId, Incarnation, KvEngine, NodeId, OpId, SiteId, UnixMillis};
use parking_lot::Mutex;
use platform::{FaultyDisk, InlinePool, SeededEntropy};
use state::{Command, DirectoryOp, KeptEngine, MachineKind, Op};
use tokio::time::timeout;
use transport::{CallError, Class, Refused, Rpc, Service, ServiceId};

use crate::config::{Config, GroupError, Proposed, Timers};
use crate::frame::Carried;
use crate::group::Group;
use crate::groups::{Dependencies, Groups};
use crate::log::{LogConfig, SharedLog};
use crate::replica::ApplyFn;

pub(super) const GROUP: GroupId = GroupId(0);
pub(super) const LIFE: Incarnation = Incarnation(1);
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// Says of a frame whether its answer is lost.
type Loses = fn(&[u8]) -> bool;

/// All nodes and the ways between them.
#[derive(Default)]
pub(super) struct Net {
    services: Mutex<BTreeMap<NodeId, Arc<dyn Service>>>,
    /// Who answers [`ServiceId::ISLAND`].
    islands: Mutex<BTreeMap<NodeId, Arc<dyn Service>>>,
    /// Nodes that leave such requests unanswered.
    hanging: Mutex<BTreeSet<NodeId>>,
    /// Nodes that refuse connections while they are unreachable.
    refusing: Mutex<BTreeSet<NodeId>>,
    cut: Mutex<BTreeSet<(NodeId, NodeId)>>,
    /// Nodes at another site, and how long the way there takes.
    far: Mutex<BTreeMap<NodeId, Duration>>,
    /// Requests whose frame this says yes to are carried out, but their answers are lost.
    loses_answer: Mutex<Option<Loses>>,
    /// Nodes that hear of their leaders, and get no entries.
    lagging: Mutex<BTreeSet<NodeId>>,
    /// Nodes that are known to stand together at a second site.
    abroad: Mutex<BTreeSet<NodeId>>,
    /// Nodes behind a metered line.
    metered: Mutex<BTreeSet<NodeId>>,
    /// What was asked between the two sites.
    crossed: Mutex<Vec<crate::frame::Request>>,
    /// While this is set, it collects all Raft requests.
    recorded: Mutex<Option<Vec<crate::frame::Frame>>>,
    /// Nodes that decode only the requests of version 0.1, while requests are recorded.
    older: Mutex<BTreeSet<NodeId>>,
}

/// How many entries a request carries.
pub(crate) fn entries_in(request: &crate::frame::Request) -> usize {
    use crate::frame::Request;
    match request {
        Request::Append(append) | Request::HandedDown { append, .. } => append.entries.len(),
        Request::Bundle(bundle) => bundle
            .entries
            .iter()
            .filter(|entry| matches!(entry, Carried::Whole(_)))
            .count(),
        _ => 0,
    }
}

fn brings_entries(request: &[u8]) -> bool {
    let request = crate::frame::decode::<crate::frame::Frame>(request).unwrap().request;
    matches!(request, crate::frame::Request::AppendWithBlobs { .. })
        || matches!(request, crate::frame::Request::Append(append) if !append.entries.is_empty())
}

impl Net {
    /// Records a Raft request, and refuses it if the node is too old for it.
    fn inspect(&self, to: NodeId, request: &[u8]) -> Result<(), CallError> {
        use crate::frame::{Frame, Request, decode};
        let mut recorded = self.recorded.lock();
        let Some(recorded) = recorded.as_mut() else {
            return Ok(());
        };
        let frame: Frame = decode(request).unwrap();
        let is_new = matches!(
            frame.request,
            Request::ProposeAndCommit { .. } | Request::ConfirmedReadIndex { .. }
        );
        recorded.push(frame);
        if is_new && self.older.lock().contains(&to) {
            // The version, then a variant that the type does not have.
            let error = decode::<Request>(&[1, 200, 0, 0, 0]).unwrap_err();
            return Err(CallError::Refused(error.to_string()));
        }
        Ok(())
    }

    pub(super) fn cut_off(&self, node: u64) {
        let all: Vec<NodeId> = self.services.lock().keys().copied().collect();
        for other in all {
            self.cut.lock().extend([(NodeId(node), other), (other, NodeId(node))]);
        }
    }

    pub(super) fn heal(&self) {
        self.cut.lock().clear();
    }

    /// From now on the way to and from a node takes so long.
    pub(super) fn set_far(&self, node: u64, delay: Duration) {
        self.far.lock().insert(NodeId(node), delay);
    }

    /// How long a message is under way between the two.
    fn delay(&self, from: NodeId, to: NodeId) -> Duration {
        let far = self.far.lock();
        let far = [from, to].into_iter().filter_map(|node| far.get(&node));
        far.max().copied().unwrap_or_default()
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        from != to && self.cut.lock().contains(&(from, to))
    }
}

struct LocalRpc {
    node: NodeId,
    net: Arc<Net>,
}

#[async_trait]
impl Rpc for LocalRpc {
    fn node(&self) -> NodeId {
        self.node
    }

    fn remote_site(&self, node: NodeId) -> Option<SiteId> {
        let abroad = self.net.abroad.lock();
        let is_abroad = abroad.contains(&node);
        (is_abroad != abroad.contains(&self.node)).then_some(SiteId(is_abroad.into()))
    }

    async fn call(
        &self,
        to: NodeId,
        _: Class,
        service: ServiceId,
        request: Bytes,
        time_limit: Duration,
    ) -> Result<Bytes, CallError> {
        let mut delay = self.net.delay(self.node, to);
        if self.remote_site(to).is_some() && self.is_reachable(to) && service == ServiceId::RAFT {
            delay += Duration::from_millis(30);
            let frame: crate::frame::Frame = crate::frame::decode(&request).unwrap();
            self.net.crossed.lock().push(frame.request);
        }
        tokio::time::sleep(Duration::from_millis(1) + delay).await;
        if service == ServiceId::RAFT {
            self.net.inspect(to, &request)?;
        }
        let is_of_islands = service == ServiceId::ISLAND;
        if is_of_islands && self.net.hanging.lock().contains(&to) {
            tokio::time::sleep(time_limit).await;
            return Err(CallError::NoAnswer(to));
        }
        let mut service = self.net.services.lock().get(&to).cloned();
        if is_of_islands && service.is_some() {
            service = self.net.islands.lock().get(&to).cloned();
        }
        let Some(service) = service.filter(|_| !self.net.is_cut(self.node, to)) else {
            return Err(CallError::Unreachable(to));
        };
        if self.net.lagging.lock().contains(&to) && !is_of_islands && brings_entries(&request) {
            return Err(CallError::Unreachable(to));
        }
        let is_lost = self
            .net
            .loses_answer
            .lock()
            .is_some_and(|loses| !is_of_islands && loses(&request));
        let from = self.node;
        // A request goes on at the other end when its asker has given it up.
        let served = tokio::spawn(async move {
            let answer = service.serve(from, request).await;
            tokio::time::sleep(delay).await;
            answer
        });
        match timeout(time_limit, served).await {
            Ok(Ok(answer)) if !self.net.is_cut(to, self.node) && !is_lost => {
                answer.map_err(|Refused(reason)| CallError::Refused(reason))
            }
            _ => Err(CallError::NoAnswer(to)),
        }
    }

    fn is_metered(&self, to: NodeId) -> bool {
        let metered = self.net.metered.lock();
        metered.contains(&to) != metered.contains(&self.node)
    }

    async fn has_stopped(&self, node: NodeId) -> bool {
        !self.is_reachable(node) && self.net.refusing.lock().contains(&node)
    }

    fn is_reachable(&self, to: NodeId) -> bool {
        !self.net.is_cut(self.node, to) && self.net.services.lock().contains_key(&to)
    }
}

/// What of a node outlives its process.
pub(super) struct Machine {
    pub(super) disk: Arc<FaultyDisk>,
    /// Where sled's index is; without it the index is in memory and gone with the process.
    pub(super) index: Option<PathBuf>,
    /// What is left of an index in memory, which the next boot finds.
    pub(super) left: Option<Arc<KeptEngine>>,
    /// A directory on the real disk, in place of `disk`.
    pub(super) directory: Option<PathBuf>,
    pub(super) apply: ApplyFn,
}

pub(super) struct Cluster {
    pub(super) net: Arc<Net>,
    pub(super) machines: BTreeMap<u64, Machine>,
    pub(super) running: BTreeMap<u64, Groups>,
    logs: BTreeMap<u64, SharedLog>,
    pub(super) config: Config,
    /// For the groups of the nodes that boot from now on.
    pool: Arc<dyn core_types::BlockingPool>,
    seq: u64,
    /// No two logs have the same salt.
    boots: u64,
}

impl Cluster {
    /// Nodes 1 to `nodes`, of which the first `voters` vote in the group.
    pub(super) async fn start(nodes: u64, voters: u64) -> Self {
        Self::start_with(nodes, voters, |_| {}).await
    }

    pub(super) async fn start_with(nodes: u64, voters: u64, configure: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::new(NodeId(0));
        config.timers = Timers {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
        };
        config.directory_timers = config.timers;
        configure(&mut config);
        let mut cluster = Self {
            net: Arc::default(),
            machines: BTreeMap::new(),
            running: BTreeMap::new(),
            logs: BTreeMap::new(),
            config,
            pool: Arc::new(InlinePool),
            seq: 0,
            boots: 0,
        };
        for node in 1..=nodes {
            let machine = Machine {
                disk: Arc::new(FaultyDisk::new()),
                index: None,
                left: None,
                directory: None,
                apply: state::apply,
            };
            cluster.machines.insert(node, machine);
            cluster.boot(node).await;
        }
        cluster
            .group(1)
            .initialize(&(1..=voters).map(NodeId).collect())
            .await
            .unwrap();
        cluster.leader().await;
        cluster
    }

    pub(super) async fn boot(&mut self, node: u64) {
        let groups = self.boot_without_group(node);
        let life = groups.latest(GROUP);
        groups.open_group(GROUP, life, MachineKind::Directory).await.unwrap();
    }

    pub(super) fn boot_without_group(&mut self, node: u64) -> Groups {
        let machine = &self.machines[&node];
        let engine: Arc<dyn KvEngine> = match &machine.index {
            None => machine.left.clone().unwrap_or_default(),
            Some(path) => Arc::new(crate::index::reopen(path, 4 << 20)),
        };
        self.boot_on(node, engine)
    }

    pub(super) fn boot_on(&mut self, node: u64, engine: Arc<dyn KvEngine>) -> Groups {
        self.boots += 1;
        let machine = &self.machines[&node];
        let disk: Arc<dyn Disk> = match &machine.directory {
            None => machine.disk.clone(),
            Some(path) => Arc::new(platform::RealDisk::open(path).unwrap()),
        };
        let log = SharedLog::open(
            disk.clone(),
            Arc::new(InlinePool),
            &SeededEntropy::new(node + 1000 * self.boots),
            LogConfig {
                segment_bytes: 1 << 20,
                ..LogConfig::new(NodeId(node))
            },
        )
        .unwrap();
        self.logs.insert(node, log.clone());
        let rpc = Arc::new(LocalRpc {
            node: NodeId(node),
            net: self.net.clone(),
        });
        let dependencies = Dependencies {
            disk,
            pool: Arc::clone(&self.pool),
            engine,
            rpc,
            log,
        };
        let config = Config {
            node: NodeId(node),
            ..self.config.clone()
        };
        let groups = Groups::with_machine(config, dependencies, machine.apply);
        self.net.services.lock().insert(NodeId(node), Arc::new(groups.clone()));
        self.running.insert(node, groups.clone());
        groups
    }

    /// Power loss.
    pub(super) async fn crash(&mut self, node: u64) {
        self.net.services.lock().remove(&NodeId(node));
        self.machines[&node].disk.crash_strictly();
        let groups = self.running.remove(&node).unwrap();
        groups.shutdown().await;
        self.logs.remove(&node);
    }

    /// An orderly stop.
    pub(super) async fn stop(&mut self, node: u64) {
        self.net.services.lock().remove(&NodeId(node));
        let groups = self.running.remove(&node).unwrap();
        groups.shutdown().await;
        self.logs.remove(&node);
    }

    pub(super) fn log(&self, node: u64) -> SharedLog {
        self.logs[&node].clone()
    }

    pub(super) fn group(&self, node: u64) -> Group {
        self.running[&node].group(GROUP).unwrap()
    }

    /// The leader that a majority follows.
    pub(super) async fn leader(&self) -> u64 {
        for _ in 0..2000 {
            for node in self.running.keys() {
                let is_alone = self
                    .running
                    .keys()
                    .all(|other| other == node || self.net.is_cut(NodeId(*node), NodeId(*other)));
                let group = self.group(*node);
                if (!is_alone || self.running.len() == 1)
                    && group.is_leader()
                    && group.confirm_leadership(Duration::from_millis(200)).await
                {
                    return *node;
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!(
            "no leader: {:?}",
            self.running
                .keys()
                .map(|node| self.group(*node).status())
                .collect::<Vec<_>>()
        );
    }

    pub(super) fn command(&mut self, name: &str, value: &str) -> Command {
        self.seq += 1;
        Command {
            op_id: OpId {
                node: NodeId(99),
                boot: 7,
                seq: self.seq,
            },
            settled_below: self.seq,
            time: UnixMillis(1_700_000_000_000 + self.seq),
            op: Op::Directory(DirectoryOp::SetSetting {
                name: name.to_owned(),
                value: Some(value.to_owned()),
            }),
        }
    }

    pub(super) async fn set(&mut self, node: u64, name: &str, value: &str) -> Result<Proposed, GroupError> {
        let command = self.command(name, value);
        self.group(node).propose(&command, TIMEOUT).await
    }

    /// What the replica of a node shows now.
    pub(super) async fn shown(&self, node: u64, name: &str) -> Option<String> {
        let mut value = None;
        self.group(node)
            .read(&mut |view| value = state::directory::Reader::new(view).setting(name).unwrap())
            .await
            .unwrap();
        value
    }

    /// Waits until something holds.
    pub(super) async fn until(&self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        for _ in 0..3000 {
            if holds(self) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let all: Vec<_> = self.running.keys().map(|node| self.group(*node).status()).collect();
        panic!("{what} does not come true: {all:#?}");
    }

    /// Waits until all running replicas have applied what the leader has, and compares their states.
    pub(super) async fn settle(&self) {
        let leader = self.leader().await;
        self.group(leader).read_barrier(TIMEOUT).await.unwrap();
        let index = self.group(leader).status().applied.unwrap();
        let mut states = Vec::new();
        for node in self.running.keys() {
            self.group(*node).wait_applied(index, TIMEOUT).await.unwrap();
            let mut digests = None;
            self.group(*node)
                .read(&mut |view| {
                    digests = Some((
                        state::digest::stored(view).unwrap(),
                        state::digest::recomputed(view).unwrap(),
                    ));
                })
                .await
                .unwrap();
            let (stored, recomputed) = digests.unwrap();
            assert_eq!(stored, recomputed, "node {node}");
            states.push(stored);
        }
        assert!(states.windows(2).all(|pair| pair[0] == pair[1]), "states differ");
    }
}

/// Asserts that a node's replica needs a repair, and returns the reason.
async fn refused(cluster: &Cluster, node: u64) -> String {
    let opened = cluster.running[&node].open_group(GROUP, LIFE, MachineKind::Directory);
    match opened.await {
        Err(crate::OpenError::NeedsRepair { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}
