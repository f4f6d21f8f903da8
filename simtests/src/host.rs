//! A simulated computer with one node: what stays when the node dies, and how it comes up again.

mod images;
mod index;
mod joining;
mod mount;
mod tuning;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster::StartError;
use cluster::environment::{Environment, Network, Tuning};
use config::{Config, Listen, PasswordHash, PlainLogin, Uplink};
use consensus::Consensus;
use core_types::{Clock, Disk, Entropy, GroupId, KvEngine, KvRead, NodeId, OpenMode, UnixMillis};
use futures_util::FutureExt;
use mailstore::MailStore;
use node::Node;
use oracle::schedule::Stored;
use parking_lot::{Mutex, MutexGuard};
use platform::{CallClass, CallEvent, FaultyDisk, SeededEntropy};
use raft::index::WriteBack;
use raft::survivor::GroupRouter;
use raft::{Groups, inspection};
use state::KeptEngine;
use state::rows::{QueueEntry, QueuedRecipient};
use tokio::sync::mpsc;

use self::images::Image;
use self::mount::Mount;
pub(crate) use self::tuning::{COLLECT, GRACE};
pub use self::tuning::{draw_knobs, tuning};
pub use self::volume::{Volume, read_file};
use crate::inspect::leaks::Remains;
use crate::net::connections::Connections;
use crate::net::line::device_name;
use crate::net::{SimNetwork, Weather};
use crate::os::EPOCH_SECONDS;
use crate::outside::Outside;
use crate::pool::SimPool;
use crate::rot;
use crate::trace::Trace;

/// Ports of every node.
pub mod port {
    /// SMTP.
    pub const SMTP: u16 = 25;
    /// Submission.
    pub const SUBMISSION: u16 = 587;
    /// LMTP.
    pub const LMTP: u16 = 24;
    /// IMAP.
    pub const IMAP: u16 = 143;
    /// POP3.
    pub const POP3: u16 = 110;
    /// The admin API.
    pub const ADMIN: u16 = 80;
    /// The other nodes.
    pub const CLUSTER: u16 = 433;
    /// Nodes of other sites, by the first line; those of further ones follow.
    pub const UPLINK: u16 = 400;
    /// From where a node joins.
    pub const JOINING: u16 = 434;
}

/// Octets up to which a blob goes through the journal: few, so that both ways are gone.
pub const INLINE_BYTES: usize = 8 * 1024;

/// A computer.
#[derive(Clone)]
pub struct Host(Arc<Inner>);

struct Inner {
    number: u64,
    seed: u64,
    address: IpAddr,
    groups: u32,
    /// In how many places nodes stand, each with as many of the groups.
    places: u32,
    /// The lines of its site by which it is reached, the first one first.
    lines: Vec<u64>,
    trace: Trace,
    disk: FaultyDisk,
    weather: Weather,
    outside: Outside,
    connections: Connections,
    clock: Arc<Skew>,
    lives: AtomicU64,
    tuning: Tuning,
    token: Mutex<Option<String>>,
    watch: Arc<Watch>,
    state: Mutex<State>,
}

struct State {
    engine: Arc<KeptEngine>,
    /// What the running process has on top of `engine`.
    write_back: Weak<WriteBack>,
    running: Option<Running>,
    /// Of the process that runs, or is the next to.
    is_dead: Arc<AtomicBool>,
    control: Option<mpsc::UnboundedSender<Control>>,
    /// Why the node stopped by itself, each time, and which faults its disk had while that life lasted.
    ended: Vec<(String, Vec<String>)>,
    /// The node's id, once it has one.
    node_id: Option<u64>,
    /// The cluster has removed the node.
    removed: bool,
    /// See [`Host::rejoin`].
    rejoins: bool,
    /// See [`Host::keep_index`].
    keeps_index: bool,
    /// The first life on this disk does not found the cluster.
    wiped: bool,
    /// The disk and the index as they were, now and then.
    images: Vec<Image>,
    /// What may be left of lives that are over, and the parts of the present one.
    remains: Vec<Remains>,
    /// See [`Host::odd`].
    odd: BTreeSet<GroupId>,
}

/// What somebody outside waits for at the disk.
#[derive(Debug, Default)]
struct Watch {
    /// A call of such a class below such a prefix.
    trap: Mutex<Option<(String, Vec<CallClass>)>>,
    trapped: AtomicBool,
    /// How often the blob journal or a piggybacked blob was made durable.
    receipts: AtomicU64,
    /// The blob store's count of the latter at the last look.
    piggybacked: AtomicU64,
}

impl Watch {
    fn see(&self, call: &CallEvent<'_>) {
        let is_durable = call.failed.is_none() && call.class == CallClass::Sync;
        if is_durable && call.path.starts_with(Stored::BlobJournal.path_prefix()) {
            self.receipts.fetch_add(1, Ordering::Relaxed);
        }
        let mut trap = self.trap.lock();
        if let Some((prefix, classes)) = trap.as_ref()
            && call.path.starts_with(prefix.as_str())
            && classes.contains(&call.class)
        {
            *trap = None;
            self.trapped.store(true, Ordering::Relaxed);
        }
    }
}

/// What a node is asked to do from outside.
#[derive(Clone, Copy, Debug)]
pub enum Control {
    /// To stop in order.
    Stop,
    /// To hand a group over.
    Transfer(GroupId, NodeId),
    /// To make snapshots of all groups.
    Snapshot,
}

/// How a machine's wall clock is off.
#[derive(Debug, Default)]
struct Skew {
    millis: AtomicI64,
    drift_ppm: AtomicI64,
    drift_since_millis: AtomicI64,
}

/// The parts of a node that runs, for looks from outside.
#[derive(Clone)]
pub struct Running {
    /// Its mail store.
    pub store: MailStore,
    /// Its replicas.
    pub groups: Groups,
    /// Which of them go on without their majorities.
    pub survivors: GroupRouter,
    /// Where its tasks are.
    pub runtime: tokio::runtime::Handle,
}

impl Host {
    /// A computer with an empty disk. Those of the mailbox groups that are in its place are founded on number 1; the others need a token.
    #[must_use]
    pub fn new(
        (number, address): (u64, IpAddr),
        (seed, tuning): (u64, Tuning),
        (groups, places, lines): (u32, u32, Vec<u64>),
        weather: Weather,
        outside: Outside,
        trace: Trace,
    ) -> Self {
        weather.place(number, address);
        for (line, port) in lines.iter().zip(port::UPLINK..) {
            weather.place_line(*line, number, SocketAddr::new(address, port));
        }
        let disk = FaultyDisk::new();
        disk.reseed(seed.wrapping_mul(7919).wrapping_add(number));
        let (noted, name) = (trace.clone(), format!("node-{number}"));
        let connections = Connections::new(&name, trace.clone());
        let watch = Arc::new(Watch::default());
        let watching = Arc::clone(&watch);
        disk.set_hook(Some(Arc::new(move |call: &CallEvent<'_>| {
            watching.see(call);
            noted.note(&name, "disk", &call.line(), &[]);
        })));
        Self(Arc::new(Inner {
            number,
            seed,
            address,
            groups,
            places,
            lines,
            trace,
            disk,
            weather,
            outside,
            connections,
            clock: Arc::default(),
            lives: AtomicU64::new(0),
            tuning,
            token: Mutex::new(None),
            watch,
            state: Mutex::new(State {
                engine: Arc::default(),
                write_back: Weak::new(),
                running: None,
                is_dead: Arc::default(),
                control: None,
                ended: Vec::new(),
                node_id: None,
                removed: false,
                rejoins: false,
                keeps_index: false,
                wiped: false,
                images: Vec::new(),
                remains: Vec::new(),
                odd: BTreeSet::new(),
            }),
        }))
    }

    /// `node-1`, ...
    #[must_use]
    pub fn name(&self) -> String {
        format!("node-{}", self.0.number)
    }

    /// Its number, which is its node id where nodes join in order.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.0.number
    }

    /// Its address.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        self.0.address
    }

    /// How many mailbox groups there are.
    #[must_use]
    pub fn groups(&self) -> u32 {
        self.0.groups
    }

    /// What may be left of its lives.
    pub fn remains<T>(&self, look: impl FnOnce(&mut Vec<Remains>) -> T) -> T {
        look(&mut self.lock().remains)
    }

    /// Its disk.
    #[must_use]
    pub fn disk(&self) -> &FaultyDisk {
        &self.0.disk
    }

    /// Its node's sizes and intervals.
    #[must_use]
    pub fn tuning(&self) -> &Tuning {
        &self.0.tuning
    }

    /// Sets its wall clock apart from the others.
    pub fn set_skew(&self, millis: i64) {
        self.0.clock.millis.store(millis, Ordering::Relaxed);
    }

    /// Lets its wall clock go wrong from now on, by parts in a million.
    pub fn set_drift(&self, ppm: i64, now: Duration) {
        let now = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
        self.0.clock.drift_since_millis.store(now, Ordering::Relaxed);
        self.0.clock.drift_ppm.store(ppm, Ordering::Relaxed);
    }

    /// Its index comes back broken, which the node finds out: then it is an empty one; or as it once was. The node is down.
    pub fn lose_index(&self, broken: bool, entropy: &dyn Entropy) {
        let mut state = self.lock();
        let left = if broken {
            let all = state.engine.written();
            state
                .engine
                .after(all)
                .inspect(|engine| rot::spoil(engine, self.0.groups, entropy))
        } else {
            state.engine.after_power_loss(entropy)
        };
        let left = left.expect("an index in memory does not fail");
        state.engine = match inspection::verify(&*left) {
            Ok(()) => left,
            Err(_) => Arc::default(),
        };
        state.images.clear();
    }

    /// A row of a mailbox group is another from now on, which nobody can tell by this index alone; gives the group. The node is down.
    ///
    /// Nothing is changed while a replica here began anew and has not caught up: its next opening looks like another beginning
    /// ([`Self::began_anew`]).
    pub fn change_state(&self, entropy: &dyn Entropy) -> Option<GroupId> {
        if self.0.disk.paths().iter().any(|path| path.ends_with(".behind")) {
            return None;
        }
        let mut state = self.lock();
        // Two changes of one group may be three states: the first one may have come to another node by a snapshot.
        let group = rot::mislead(&state.engine, self.0.groups, &state.odd, entropy)?;
        state.odd.insert(group);
        Some(group)
    }

    /// The groups of which its state may be another than that of the others.
    #[must_use]
    pub fn odd(&self) -> BTreeSet<GroupId> {
        self.lock().odd.clone()
    }

    /// Its replica of a group began anew.
    pub fn began_anew(&self, group: GroupId) {
        self.lock().odd.remove(&group);
    }

    /// Asks the node; whether it runs, and hears it.
    pub fn control(&self, control: Control) -> bool {
        let state = self.lock();
        state
            .control
            .as_ref()
            .is_some_and(|sender| sender.send(control).is_ok())
    }

    /// The id that its node has in the cluster, once it has one.
    #[must_use]
    pub fn node_id(&self) -> Option<u64> {
        self.lock().node_id
    }

    /// Whether its node heard that the cluster has removed it: it does not start again.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.lock().removed
    }

    /// A new, empty machine in its place: the next node here joins, when it is given a token. The node is down.
    pub fn wipe(&self) {
        *self.0.token.lock() = None;
        let mut state = self.lock();
        self.0.disk.wipe();
        state.engine = Arc::default();
        state.images.clear();
        state.node_id = None;
        state.removed = false;
        state.rejoins = false;
        state.wiped = true;
        state.odd.clear();
    }

    /// From the next call of such a class on such data on, [`Self::is_trapped`].
    pub fn set_trap(&self, prefix: &str, classes: &[CallClass]) {
        let mut trap = self.0.watch.trap.lock();
        *trap = Some((prefix.to_owned(), classes.to_vec()));
    }

    /// No trap any more.
    pub fn remove_trap(&self) {
        *self.0.watch.trap.lock() = None;
        self.0.watch.trapped.store(false, Ordering::Relaxed);
    }

    /// Whether the disk was called as [`Self::set_trap`] said.
    #[must_use]
    pub fn is_trapped(&self) -> bool {
        self.0.watch.trapped.load(Ordering::Relaxed)
    }

    /// How often it has made bytes of messages durable in its journal.
    #[must_use]
    pub fn receipts(&self) -> u64 {
        let watch = &self.0.watch;
        let now = self
            .running()
            .map_or(0, |running| running.store.blobs().status().piggybacked);
        let more = now.saturating_sub(watch.piggybacked.swap(now, Ordering::Relaxed));
        watch.receipts.fetch_add(more, Ordering::Relaxed) + more
    }

    /// Gives it what it joins with.
    pub fn set_token(&self, token: String) {
        *self.0.token.lock() = Some(token);
    }

    /// The node, while it runs.
    #[must_use]
    pub fn running(&self) -> Option<Running> {
        self.lock().running.clone()
    }

    /// Why it stopped by itself, each time it did, and which faults its disk had while it ran.
    #[must_use]
    pub fn ended(&self) -> Vec<(String, Vec<String>)> {
        self.lock().ended.clone()
    }

    /// How often it was started.
    #[must_use]
    pub fn lives(&self) -> u64 {
        self.0.lives.load(Ordering::Relaxed)
    }

    /// The rows of a group as its index has them, by logical key.
    #[must_use]
    pub fn rows(&self, group: u32) -> BTreeMap<Vec<u8>, Vec<u8>> {
        rot::rows(&*self.index(), GroupId(group))
    }

    /// Its process is gone: call before its tasks are dropped. With `power_loss` its disk loses what was not synced.
    pub fn died(&self, power_loss: bool, entropy: &dyn Entropy) {
        self.tell_outside();
        self.0.connections.process_died();
        let mut state = self.lock();
        std::mem::take(&mut state.is_dead).store(true, Ordering::Relaxed);
        state.write_back = Weak::new();
        state.running = None;
        state.control = None;
        if power_loss {
            self.0.disk.crash(entropy.below(u64::MAX));
            state.engine = state.index_after_power_loss(entropy);
        } else {
            self.0.disk.kill();
        }
    }

    /// Its process has ended: what its state does not say now of recipients in other domains it has forgotten.
    fn tell_outside(&self) {
        let waiting = || {
            let mut entries = Vec::new();
            for group in 1..=self.0.groups {
                entries.extend(self.queue_alone(group)?.unwrap_or_else(|| {
                    let rows = self.rows(group).into_iter();
                    rows.filter(|(key, _)| key.first() == Some(&QUEUE_ROWS))
                        .filter_map(|(key, value)| QueueEntry::from_row(&key, &value).ok())
                        .collect()
                }));
            }
            let waits = |recipient: &QueuedRecipient| recipient.is_waiting().then(|| recipient.address.to_string());
            let recipients = entries.iter().flat_map(|entry| &entry.recipients);
            Some(recipients.filter_map(waits).collect())
        };
        self.0.outside.node_ended(self.0.address, waiting);
    }

    /// The queue of a group that goes on here without its majority: `Some(None)` when it does not, `None` when it cannot be told what of it
    /// will be there after a crash.
    fn queue_alone(&self, group: u32) -> Option<Option<Vec<QueueEntry>>> {
        let Some(running) = self.running() else {
            return Some(None);
        };
        let lonely = running.survivors.island_statuses();
        let Some(lonely) = lonely.iter().find(|lonely| lonely.group == GroupId(group)) else {
            return Some(None);
        };
        let mut entries = None;
        let mut read = |view: &dyn KvRead| entries = state::mailbox::Reader::new(view).queue(None, usize::MAX).ok();
        let shown = running.survivors.read(lonely.group, &mut read).now_or_never();
        shown?.ok().filter(|()| lonely.is_durable)?;
        entries.map(Some)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    /// The computer's software.
    ///
    /// # Errors
    /// Never: how a node ended is kept.
    pub async fn run(self) -> turmoil::Result {
        let (life, before) = (self.0.lives.fetch_add(1, Ordering::Relaxed) + 1, self.0.disk.fired());
        let engine = Arc::clone(&self.lock().engine);
        self.0.trace.note(&self.name(), "boot", &life.to_string(), &[]);
        let machine = self.with_write_back(self.machine(life, engine));
        self.lock().remains.push(parts_of(life, &machine));
        let result = self.live(machine).await;
        self.tell_outside();
        {
            let mut state = self.lock();
            state.write_back = Weak::new();
            state.running = None;
            state.control = None;
        }
        if result.is_ok() {
            self.let_go(life).await;
        }
        let mut state = self.lock();
        if let Err(reason) = result
            && !self.0.disk.is_powered_off()
        {
            self.0.trace.note(&self.name(), "ended", &reason, &[]);
            tracing::error!(node = self.0.number, reason, "the node ended");
            let fired = self.0.disk.fired().into_iter();
            let meanwhile = fired.filter(|(name, count)| before.get(name) != Some(count));
            state.ended.push((reason, meanwhile.map(|(name, _)| name).collect()));
        }
        Ok(())
    }

    /// Gives the tasks of a life that ended in order the time to end, too; what is held then is a leak (I31). Nothing runs on
    /// this host any more afterwards, until it is started again.
    async fn let_go(&self, life: u64) {
        let mut left = LET_GO_WITHIN;
        loop {
            let held = self.remains(|remains| {
                let own = remains.iter_mut().find(|own| own.life == life && own.held() > 0)?;
                own.outlived = left.is_zero();
                Some(())
            });
            if held.is_none() || left.is_zero() {
                return;
            }
            tokio::time::sleep(LET_GO_LOOK).await;
            // What waits for a frozen or slow disk may.
            if self.0.disk.begin_job() == Some(Duration::ZERO) {
                left = left.saturating_sub(LET_GO_LOOK);
            }
        }
    }

    async fn live(&self, machine: Environment) -> Result<(), String> {
        let config = self.config();
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let rejoins = self.lock().rejoins;
        if rejoins || machine.disk.open("identity", OpenMode::Read).is_err() {
            self.become_member(&machine).await?;
        }
        let admin = SocketAddr::from(([0, 0, 0, 0], port::ADMIN));
        let node = match Node::start_with_admin(config, machine, admin).await {
            Ok(node) => node,
            Err(StartError::Removed(reason)) => {
                self.note_removal(&reason);
                return Ok(());
            }
            Err(error) => return Err(text(&error)),
        };
        let running = Running {
            store: node.store(),
            groups: node.groups(),
            survivors: node.survivors(),
            runtime: tokio::runtime::Handle::current(),
        };
        let (sender, mut controls) = mpsc::unbounded_channel();
        {
            let mut state = self.lock();
            // It may have lost its power between getting its identity and saying so.
            state.node_id = Some(running.groups.log().node().0);
            state.running = Some(running);
            state.control = Some(sender);
        }
        loop {
            let control = tokio::select! {
                biased;
                reason = node.failed() => return Err(reason),
                reason = node.removed() => {
                    self.note_removal(&reason);
                    node.stop().await;
                    return Ok(());
                }
                control = controls.recv() => control,
            };
            match control {
                Some(Control::Stop) | None => {
                    node.stop().await;
                    return Ok(());
                }
                Some(Control::Transfer(group, to)) => {
                    if let Some(group) = node.groups().group(group) {
                        tokio::spawn(async move { group.transfer_leader(to).await });
                    }
                }
                Some(Control::Snapshot) => {
                    for group in node.groups().list() {
                        tokio::spawn(async move { group.trigger_snapshot().await });
                    }
                }
            }
        }
    }

    fn machine(&self, life: u64, engine: Arc<KeptEngine>) -> Environment {
        let inner = &self.0;
        let seed = inner
            .seed
            .wrapping_mul(1_000_003)
            .wrapping_add(inner.number * 1009 + life);
        let is_dead = Arc::clone(&self.lock().is_dead);
        Environment {
            disk: Arc::new(Mount {
                disk: inner.disk.clone(),
                is_dead,
            }) as Arc<dyn Disk>,
            pool: Arc::new(SimPool {
                disk: inner.disk.clone(),
                entropy: SeededEntropy::new(seed ^ 0x706f_6f6c),
            }),
            clock: Arc::new(HostClock(Arc::clone(&inner.clock))),
            entropy: Arc::new(SeededEntropy::new(seed)),
            engine: engine as Arc<dyn KvEngine>,
            network: Arc::new(SimNetwork {
                name: self.name(),
                machine: inner.number,
                address: inner.address,
                weather: inner.weather.clone(),
                outside: inner.outside.clone(),
                connections: inner.connections.clone(),
                loopback: Default::default(),
                trace: inner.trace.clone(),
                seed: seed ^ 0x6e65_7477,
            }) as Arc<dyn Network>,
            tuning: inner.tuning.clone(),
        }
    }

    fn uplinks(&self) -> Vec<Uplink> {
        let uplink = |(line, port): (&u64, u16)| Uplink {
            name: format!("line-{line}"),
            listen: SocketAddr::from(([0, 0, 0, 0], port)),
            device: self.0.weather.is_outside_behind_lines().then(|| device_name(*line)),
            advertised: Some(
                self.0
                    .weather
                    .advertised(*line, self.0.number, SocketAddr::new(self.0.address, port)),
            ),
            metered: false,
            hostname: None,
            gateway: None,
            dns: Vec::new(),
            floating: None,
        };
        self.0.lines.iter().zip(port::UPLINK..).map(uplink).collect()
    }

    fn config(&self) -> Config {
        let on = |port| Some(SocketAddr::from(([0, 0, 0, 0], port)));
        Config {
            data_dir: format!("/{}", self.name()).into(),
            hostname: format!("{}.example.test", self.name()),
            roles: vec![config::Role::Store, config::Role::Front],
            failure_domain: None,
            listen: Listen {
                cluster: on(port::CLUSTER),
                cluster_advertised: Some(SocketAddr::new(self.0.address, port::CLUSTER).to_string()),
                smtp: on(port::SMTP),
                submission: on(port::SUBMISSION),
                lmtp: on(port::LMTP),
                imap: on(port::IMAP),
                pop3: on(port::POP3),
                ..Listen::default()
            },
            tls: None,
            plain_login: PlainLogin::Always,
            log: config::Log::default(),
            cache_mib: config::CACHE_MIB_DEFAULT,
            request_memory_mib: None,
            index_cache_mib: Some(1),
            index_engine: config::IndexEngine::default(),
            search_index: false,
            encryption_key_file: None,
            bootstrap: config::Bootstrap::default(),
            password: PasswordHash {
                memory_kib: 8,
                passes: 1,
            },
            relay: config::Relay {
                // All addresses of the simulation are.
                allow_private: true,
                ..config::Relay::default()
            },
            uplinks: self.uplinks(),
        }
    }
}

/// Who holds the parts of a machine that one life of a node was given.
fn parts_of(life: u64, machine: &Environment) -> Remains {
    let (disk, pool) = (Arc::downgrade(&machine.disk), Arc::downgrade(&machine.pool));
    let (clock, entropy) = (Arc::downgrade(&machine.clock), Arc::downgrade(&machine.entropy));
    let network = Arc::downgrade(&machine.network);
    Remains {
        life,
        outlived: false,
        parts: vec![
            ("disk", Box::new(move || disk.strong_count())),
            ("pool", Box::new(move || pool.strong_count())),
            ("clock", Box::new(move || clock.strong_count())),
            ("entropy", Box::new(move || entropy.strong_count())),
            ("network", Box::new(move || network.strong_count())),
        ],
    }
}

/// The wall clock of one computer: simulated time, and what it is off.
struct HostClock(Arc<Skew>);

impl Clock for HostClock {
    fn now(&self) -> UnixMillis {
        let since = turmoil::sim_elapsed().map_or(0, |at| i64::try_from(at.as_millis()).unwrap_or(i64::MAX));
        let skew = &self.0;
        let drifting = since - skew.drift_since_millis.load(Ordering::Relaxed);
        let drifted = drifting * skew.drift_ppm.load(Ordering::Relaxed) / 1_000_000;
        let now = EPOCH_SECONDS * 1000 + since + skew.millis.load(Ordering::Relaxed) + drifted;
        UnixMillis(u64::try_from(now).unwrap_or(0))
    }

    fn confirmed(&self) -> UnixMillis {
        UnixMillis(0)
    }
}

/// How long the parts of a node that stopped in order may be held on a disk that works: closed connections of QUIC, which hold the
/// clock, last for three times the probe timeout (RFC 9000, 10.2), and longer where datagrams are late.
const LET_GO_WITHIN: Duration = Duration::from_secs(30);
/// Between two looks whether they are.
const LET_GO_LOOK: Duration = Duration::from_millis(10);
/// What the keys of queue entries begin with.
const QUEUE_ROWS: u8 = 0x1B;
