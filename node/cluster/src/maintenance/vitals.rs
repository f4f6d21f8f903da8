//! The node health monitor: measures this node's disk and delays, tells the peers, and relieves a sick node.
//!
//! The loop waits for neither the disk nor the index, since either may hang. See `docs/design/sick-nodes.md`.

mod exchange;
mod latency;
mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use core_types::limits::PURGE_DELAY;
use core_types::mutants::{self, Mutant};
use core_types::{GroupId, NodeId, feature_level};
use parking_lot::Mutex;
use raft::DiskProbe;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use transport::{NodeCondition, Peers, Rpc, ServiceId};

use self::exchange::{Announcer, HealthService, Report};
use self::latency::LatencyDetector;
use self::space::SpaceDetector;
use crate::Cluster;

/// A node's measurements of its own health.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    /// Its worst fault.
    pub condition: NodeCondition,
    /// Set while its disk is low on space.
    pub low_space: Option<LowSpace>,
    /// Its typical delay, once it has been slow for long enough to report.
    pub slow_by: Option<Duration>,
    /// Why it cannot write to its disk.
    pub write_error: Option<String>,
}

/// The figures of a disk that is low on space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LowSpace {
    /// The usable space.
    pub free_bytes: u64,
    /// Its share of the disk, if the disk's size is known.
    pub free_percent: Option<u64>,
    /// How long it lasts, if the disk fills steadily and soon.
    pub time_left: Option<Duration>,
}

impl LowSpace {
    /// Whether so little is left that it is an error instead of a warning.
    #[must_use]
    pub fn is_urgent(self) -> bool {
        self.free_bytes < platform::DISK_LOW_BYTES
    }
}

/// Sleeps outside the async runtime, and then sends how late it woke.
pub type ThreadTimer = fn(Duration) -> oneshot::Receiver<Duration>;

/// The last report of each node, including this one, and when it was received.
#[derive(Debug, Default)]
pub struct Reports {
    latest: Mutex<BTreeMap<NodeId, (Report, Instant)>>,
    disk_bytes: Mutex<Option<u64>>,
    /// A peer wants to compare its disk with this one.
    is_probe_requested: AtomicBool,
    /// When this node, with a full disk, last saw a new purge job.
    pub(super) last_purge: Mutex<Option<Instant>>,
    /// Distinguishes this node's own load from stalls of the whole process. A simulated node has none.
    pub thread_timer: OnceLock<ThreadTimer>,
}

impl Reports {
    /// The vitals that a node last reported.
    #[must_use]
    pub fn of(&self, node: NodeId) -> Option<Vitals> {
        self.latest.lock().get(&node).map(|(report, _)| report.vitals.clone())
    }

    /// The size of this node's disk, once it is measured.
    pub(crate) fn disk_bytes(&self) -> Option<u64> {
        *self.disk_bytes.lock()
    }

    fn request_probes(&self) {
        self.is_probe_requested.store(true, Ordering::Relaxed);
    }

    fn recent(&self) -> BTreeMap<NodeId, Report> {
        let reports = self.latest.lock();
        let recent = reports.iter().filter(|(_, (_, at))| at.elapsed() < REPORT_AGE_MAX);
        recent.map(|(node, (report, _))| (*node, report.clone())).collect()
    }
}

/// Whether clients should use another node: this one is sick, and a healthier one of its site accepts mail.
#[must_use]
pub fn should_shed_clients(cluster: &Cluster) -> bool {
    let health = cluster.groups.health();
    let rpc = &cluster.transport;
    let own = health.condition(cluster.identity.node());
    let is_better = |node: NodeId| {
        health
            .announced(node)
            .is_some_and(|other| other < own && other.accepts_writes())
            && !rpc.is_remote(node)
            && rpc.is_reachable(node)
    };
    own != NodeCondition::Healthy && cluster.peers().into_iter().any(is_better)
}

/// Whether this node's free space is below the leader's reserve.
pub(super) fn is_full(cluster: &Cluster) -> bool {
    let vitals = cluster.health.vitals.of(cluster.identity.node()).unwrap_or_default();
    matches!(vitals.condition, NodeCondition::Full | NodeCondition::OutOfSpace)
}

/// Monitors this node for as long as it runs.
pub(super) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("node-health");
    let service = HealthService(Arc::clone(&cluster));
    cluster.transport.register(ServiceId::HEALTH, Arc::new(service));
    let boot = u64::from_le_bytes(cluster.entropy.as_ref().bytes());
    let mut monitor = Monitor::default();
    let mut announcer = Announcer::default();
    let mut transfers = Transfers::default();
    for (sequence, interval) in (0_u64..).zip(INTERVALS_MILLIS.into_iter().cycle()) {
        monitor.start_probe(&cluster, sequence);
        let due = Instant::now() + Duration::from_millis(interval) * monitor.slowdown();
        let timer = cluster.health.vitals.thread_timer.get();
        let timer = timer.map(|start| start(due - Instant::now()));
        sleep_until(due).await;
        let lateness = due.elapsed();
        let stall = match timer {
            Some(timer) => timer.await.unwrap_or(lateness),
            None => lateness,
        };
        // The thread's timer is late only if the process stalled. Any further delay was spent behind this node's own
        // tasks.
        monitor.latency.record_backlog(lateness.saturating_sub(stall));
        let _run = worker.start();
        announcer.poll_calls();
        let recent = cluster.health.vitals.recent();
        let is_peer = |node: NodeId| node != cluster.identity.node() && !cluster.transport.is_remote(node);
        let near = recent.iter().filter(|(node, _)| is_peer(**node));
        let baseline = near.filter_map(|(_, report)| report.worst_delay).min();
        monitor.log_delay = cluster.log.take_write_delay();
        let vitals = monitor.sample(lateness, announcer.network_delay(&cluster), baseline);
        *cluster.health.vitals.disk_bytes.lock() = monitor.disk_bytes;
        let worst_delay = monitor.local_delays.into_iter().max();
        let report = Report {
            boot,
            sequence,
            vitals,
            worst_delay: worst_delay.filter(|_| monitor.writing_samples >= BASELINE_SAMPLES_MIN),
            is_suspect: monitor.latency.is_suspect(),
            can_survive: BTreeMap::new(),
        };
        exchange::record(&cluster, cluster.identity.node(), report.clone());
        if is_exchange_enabled(&cluster) {
            announcer.announce(&cluster, &report);
            shed_load(&cluster, &recent, &mut transfers);
        }
    }
}

/// The leadership transfers in flight.
#[derive(Default)]
struct Transfers {
    groups: BTreeSet<GroupId>,
    tasks: JoinSet<GroupId>,
}

/// Transfers leaderships to healthier voters. Suspends a sick replica if another voter can serve its group in survivor
/// mode, and resumes it later.
fn shed_load(cluster: &Cluster, reports: &BTreeMap<NodeId, Report>, transfers: &mut Transfers) {
    while let Some(Ok(id)) = transfers.tasks.try_join_next() {
        transfers.groups.remove(&id);
    }
    let own = cluster.health.vitals.of(cluster.identity.node()).unwrap_or_default();
    // A short stall costs less than the wait for survivor mode.
    let is_lasting = own.condition != NodeCondition::Stalled || own.slow_by.is_some();
    let last_purge = *cluster.health.vitals.last_purge.lock();
    let needs_quorum =
        own.condition == NodeCondition::OutOfSpace && last_purge.is_some_and(|at| at.elapsed() < PURGE_QUORUM_TIME);
    for group in cluster.groups.list() {
        let id = group.group();
        group.review_suspension(needs_quorum, &|voter| {
            // Mail that only this node has must stay visible.
            cluster.store.groups().alone(id).is_none()
                && is_lasting
                && reports
                    .get(&voter)
                    .and_then(|report| report.can_survive.get(&id))
                    .is_some_and(|end| end.is_none() || *end >= group.status().committed)
        });
        if !group.is_suspended()
            && let Some(to) = group.healthier_voter(cluster.identity.node())
            && transfers.groups.insert(id)
        {
            transfers.tasks.spawn(async move {
                match group.transfer_leader(to).await {
                    Ok(()) => tracing::info!(group = %id, %to, "leadership transferred to a healthier node"),
                    Err(error) => tracing::debug!(group = %id, %to, %error, "cannot transfer the leadership"),
                }
                id
            });
        }
    }
}

fn is_exchange_enabled(cluster: &Cluster) -> bool {
    *cluster.members.levels().start() >= feature_level::NODE_HEALTH
}

/// This node's measurements.
#[derive(Default)]
struct Monitor {
    latency: LatencyDetector,
    /// The latest delays without the network's, which may be a peer's fault.
    local_delays: [Duration; latency::WINDOW],
    space: SpaceDetector,
    disk_bytes: Option<u64>,
    /// At most one probe, with the time that it took.
    probe: JoinSet<(DiskProbe, Duration)>,
    probe_started: Option<Instant>,
    /// The longest write of the log during the last sample. While these are quick, a probe needs no sync of its own.
    log_delay: Option<Duration>,
    /// When there was last a reason to probe with writes, and when the log last wrote.
    last_doubt: Option<Instant>,
    last_active: Option<Instant>,
    probes_write: bool,
    /// Consecutive samples during which the disk was written.
    writing_samples: u32,
    /// Consecutive samples during which it was not.
    idle_samples: u32,
    /// Consecutive failed probes, and the last error.
    failures: Option<(u32, String)>,
}

impl Monitor {
    /// By how much the time between two samples is multiplied.
    fn slowdown(&self) -> u32 {
        if self.idle_samples >= SLOWDOWN_SAMPLES { 2 } else { 1 }
    }

    fn start_probe(&mut self, cluster: &Cluster, sequence: u64) {
        let started = Instant::now();
        if cluster.health.vitals.is_probe_requested.swap(false, Ordering::Relaxed)
            || self.log_delay >= Some(DOUBTFUL_LOG_DELAY)
            || self.latency.is_suspect()
            || self.failures.is_some()
        {
            self.last_doubt = Some(started);
        }
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| started - at < ACTIVE_FOR);
        self.probes_write = is_recent(self.last_doubt);
        if self.log_delay.is_some() {
            self.last_active = Some(started);
        }
        let is_active = self.probes_write || is_recent(self.last_active);
        (self.writing_samples, self.idle_samples) = match is_active {
            true => (self.writing_samples.saturating_add(1), 0),
            false => (0, self.idle_samples.saturating_add(1)),
        };
        if self.probe.is_empty() && (is_active || sequence.is_multiple_of((IDLE_SAMPLES / self.slowdown()).into())) {
            let probe = cluster.groups.probe_disk(self.probes_write);
            self.probe_started = Some(started);
            self.probe.spawn(async move { (probe.await, started.elapsed()) });
        }
    }

    /// Takes one sample. `lateness` is how late the sampling timer fired, and `baseline` is the worst delay of the
    /// fastest peer.
    fn sample(&mut self, lateness: Duration, network_delay: Duration, baseline: Option<Duration>) -> Vitals {
        let mut disk_delay = self.probe_started.map(|at| at.elapsed()).unwrap_or_default();
        if let Some(Ok((probe, time))) = self.probe.try_join_next() {
            disk_delay = time;
            self.probe_started = None;
            self.disk_bytes = probe.capacity_bytes.or(self.disk_bytes);
            if let Some(free_bytes) = probe.free_bytes {
                self.space.record(Instant::now(), free_bytes, probe.capacity_bytes);
            }
            let count = self.failures.as_ref().map_or(0, |(count, _)| *count);
            self.failures = probe.write_error.map(|error| (count.saturating_add(1), error));
        }
        let log_delay = self.log_delay.filter(|_| !self.probes_write);
        let local_delay = lateness.max(disk_delay).max(log_delay.unwrap_or_default());
        self.local_delays.rotate_right(1);
        self.local_delays[0] = local_delay;
        let speed = self
            .latency
            .record(Instant::now(), local_delay.max(network_delay), baseline);
        let failures = self.failures.clone().filter(|(count, _)| *count >= READ_ONLY_FAILURES);
        let condition = match failures {
            Some(_) => NodeCondition::ReadOnly,
            None if mutants::is_planted(Mutant::FullLeaderStays) => speed,
            None => speed.max(self.space.condition),
        };
        Vitals {
            condition,
            low_space: self.space.low,
            slow_by: self.latency.lasting_delay(),
            write_error: failures.map(|(_, error)| error),
        }
    }
}

/// Between two samples. They vary, so that periodic pauses of the process cannot fall between them.
const INTERVALS_MILLIS: [u64; 5] = [330, 570, 410, 650, 490];
/// An idle node probes its disk once in the time of so many samples, and writes nothing.
const IDLE_SAMPLES: u32 = 4;
/// After so many idle samples, a node takes half as many.
const SLOWDOWN_SAMPLES: u32 = 20;
/// A write of the log that takes so long makes the probes write too.
const DOUBTFUL_LOG_DELAY: Duration = Duration::from_millis(100);
/// How long probes go on after the last reason for them.
const ACTIVE_FOR: Duration = Duration::from_millis(1500);
/// Samples with writes that a node needs before peers compare themselves with it.
const BASELINE_SAMPLES_MIN: u32 = 2;
/// How long a peer's delay and its readiness for survivor mode are relied on.
const REPORT_AGE_MAX: Duration = Duration::from_secs(4);
/// How long a node that is out of space stays in its groups for a purge. New mail may have to wait meanwhile.
const PURGE_QUORUM_TIME: Duration = PURGE_DELAY.saturating_mul(2);
/// Consecutive failed probes after which the disk counts as read-only.
const READ_ONLY_FAILURES: u32 = 3;
