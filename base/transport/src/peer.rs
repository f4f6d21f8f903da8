//! What is known of one other node: its connections, and how dialling it goes.
//!
//! There is one connection per path, and one path within a site. When both nodes dial at once there are two for a moment: the one
//! that the lower id dialled is used by both sides, the other one still answers what is under way and is closed soon after.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;

use core_types::NodeId;
use core_types::limits::{LANES_MAX, UPLINKS_MAX};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::link::{CloseCode, Link, PerClass};
use crate::paths::Path;
use crate::refusals::ValidityRefusal;
use crate::rpc::Class;
use crate::seal::PeerKeys;
use crate::selection::{self, Candidate, Trust};
use crate::stopped::StopSigns;

/// One other node.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    links: Mutex<Vec<Arc<Link>>>,
    dial: Mutex<Dial>,
    /// Wakes the task that dials: it need not wait any longer.
    pub(crate) wake: Notify,
    /// Has the task that dials look again at which paths need a connection.
    pub(crate) look: Notify,
    ways: Mutex<WanPaths>,
    /// This node's requests to the peer that are under way.
    pub(crate) calls: PerClass<AtomicU32>,
    /// See [`crate::Rpc::repeat_count`].
    pub(crate) repeat_count: AtomicU64,
    pub(crate) keys: PeerKeys,
    pub(crate) stop_signs: StopSigns,
}

/// The paths to a node at another site.
#[derive(Default)]
struct WanPaths {
    /// Those that can be dialled from here and are due, and those of them that failed since one succeeded or all had failed.
    dialled: BTreeSet<Path>,
    failed: BTreeSet<Path>,
    trust: BTreeMap<Path, Trust>,
    used: Option<Used>,
    /// The connection that is kept ready beside it.
    standby: Option<u64>,
}

impl WanPaths {
    fn candidate(&self, link: &Link, now: Instant) -> Candidate {
        Candidate {
            serial: link.serial,
            is_silent: !link.is_usable(),
            is_late: link.is_late(),
            is_lossy: link.far.as_ref().is_some_and(|far| far.is_lossy()),
            // One of which nobody knows yet where it leads waits until that is told.
            is_trusted: link.path().is_some_and(|path| self.is_trusted(&path, now)),
            is_metered: link.is_metered(),
            is_surplus: link.far.as_ref().is_some_and(|far| far.is_surplus()),
            is_tcp: link.far.as_ref().is_some_and(|far| far.is_tcp),
            rtt: link.connection.rtt(),
        }
    }

    fn is_trusted(&self, path: &Path, now: Instant) -> bool {
        self.trust.get(path).is_none_or(|trust| trust.is_good(now))
    }

    /// Tells each connection whether it is one of the best two. `candidates` are those of `links`, in their order.
    fn heat(&mut self, links: &[Arc<Link>], candidates: &[Candidate], used: &Link) {
        let way = used.path().unwrap_or_default();
        let shared = |link: &Arc<Link>| {
            link.path().map_or(2, |path| {
                u8::from(path.ours == way.ours) + u8::from(path.theirs == way.theirs)
            })
        };
        let all = candidates.iter().copied().zip(links.iter().map(shared));
        let others: Vec<_> = all.filter(|(candidate, _)| candidate.serial != used.serial).collect();
        self.standby = selection::standby(&others, self.standby);
        for link in links {
            let is_hot = link.serial == used.serial || Some(link.serial) == self.standby;
            link.far.iter().for_each(|far| far.set_hot(is_hot));
        }
    }
}

/// The connection that carries the requests.
#[derive(Clone, Debug)]
pub(crate) struct Used {
    serial: u64,
    path: Path,
    /// Since when it does.
    pub(crate) since: Instant,
    /// Why it took over; empty for the first one.
    pub(crate) reason: &'static str,
}

/// How dialling goes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dial {
    /// Until when somebody wants the connection.
    wanted_until: Option<Instant>,
    /// Whether the task that dials has been started.
    started: bool,
    /// How often every path failed since the last success.
    pub(crate) failures: u32,
    /// How often an attempt succeeded, or every path failed.
    pub(crate) attempts: u64,
    /// Attempts that are under way.
    pub(crate) dialling: u32,
    /// When the peer said last that this node is no member, if it has not taken a connection since.
    pub(crate) refused: Option<Instant>,
    /// The same for a certificate that was refused as expired or not yet valid.
    pub(crate) validity_refusal: Option<(ValidityRefusal, Instant)>,
    /// When this node last refused a second instance of the peer.
    pub(crate) cloned: Option<(crate::Cloned, Instant)>,
}

/// For how long such a word counts: several attempts. Reason: a peer that is gone may have had an old list of members.
const REFUSAL_COUNTS: Duration = Duration::from_secs(15);

impl Dial {
    pub(crate) fn recent_validity_refusal(&self) -> Option<ValidityRefusal> {
        let (side, at) = self.validity_refusal?;
        (at.elapsed() < REFUSAL_COUNTS).then_some(side)
    }

    /// Whether the peer says that this node is no member.
    pub(crate) fn is_stranger(&self) -> bool {
        self.refused.is_some_and(|refused| refused.elapsed() < REFUSAL_COUNTS)
    }
}

impl Peer {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node,
            links: Mutex::default(),
            dial: Mutex::default(),
            wake: Notify::new(),
            look: Notify::new(),
            ways: Mutex::default(),
            keys: PeerKeys::default(),
            stop_signs: StopSigns::default(),
            calls: PerClass::default(),
            repeat_count: AtomicU64::new(0),
        }
    }

    pub(crate) fn dial(&self) -> Dial {
        *self.dial.lock()
    }

    pub(crate) fn change_dial(&self, change: impl FnOnce(&mut Dial)) {
        change(&mut self.dial.lock());
    }

    /// From now on these paths are dialled.
    pub(crate) fn set_dialled(&self, paths: BTreeSet<Path>) {
        self.ways.lock().dialled = paths;
    }

    /// An attempt on a path is over. One that failed says nothing of the peer while others were not tried.
    pub(crate) fn tried(&self, path: &Path, succeeded: bool) {
        let mut ways = self.ways.lock();
        ways.failed.insert(path.clone());
        let is_over = succeeded || ways.dialled.is_subset(&ways.failed);
        if is_over {
            ways.failed.clear();
        }
        drop(ways);
        self.change_dial(|dial| {
            dial.dialling = dial.dialling.saturating_sub(1);
            if is_over {
                dial.attempts = dial.attempts.wrapping_add(1);
                dial.failures = if succeeded { 0 } else { dial.failures.saturating_add(1) };
            }
        });
    }

    /// Somebody wants to reach this node; `true` when the task that dials has to be started.
    pub(crate) fn want(&self) -> bool {
        let now = Instant::now();
        let mut dial = self.dial.lock();
        let was_wanted = dial.wanted_until.is_some_and(|until| until > now);
        dial.wanted_until = Some(now + WANTED);
        let start = !std::mem::replace(&mut dial.started, true);
        drop(dial);
        if !was_wanted {
            self.wake.notify_one();
        }
        start
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.dial().wanted_until.is_some_and(|until| until > Instant::now())
    }

    /// The connection to use, even when it has been silent.
    pub(crate) fn link(&self, own: NodeId) -> Option<Arc<Link>> {
        let links = self.links();
        if links.iter().any(|link| link.far.is_some()) {
            return self.choose(links);
        }
        best(&links, |link| {
            (link.is_usable(), self.is_preferred(own, link), link.serial)
        })
    }

    /// A connection that has not been silent.
    pub(crate) fn usable(&self) -> Option<Arc<Link>> {
        let mut links = self.links();
        if links.iter().any(|link| link.far.is_some()) {
            return self.choose(links).filter(|link| link.is_usable());
        }
        links.retain(|link| link.is_usable());
        links.into_iter().max_by_key(|link| link.serial)
    }

    /// The connection for a request of this class, even when it has been silent.
    pub(crate) fn link_for(&self, own: NodeId, class: Class) -> Option<Arc<Link>> {
        self.allowed(self.link(own)?, class)
    }

    /// One for it that has not been silent.
    pub(crate) fn usable_for(&self, class: Class) -> Option<Arc<Link>> {
        self.allowed(self.usable()?, class)
    }

    /// Bulk never takes what is paid for, but any other connection that is not silent.
    fn allowed(&self, best: Arc<Link>, class: Class) -> Option<Arc<Link>> {
        if class != Class::Bulk || !best.is_metered() {
            return Some(best);
        }
        let (mut links, now) = (self.links(), Instant::now());
        links.retain(|link| link.is_usable() && !link.is_metered());
        let ways = self.ways.lock();
        let candidates: Vec<Candidate> = links.iter().map(|link| ways.candidate(link, now)).collect();
        let serial = selection::choose(&candidates, None)?;
        links.into_iter().find(|link| link.serial == serial)
    }

    /// The connections that may carry parts of a body beside the one in use: good ones that cost nothing.
    pub(crate) fn side_lanes(&self) -> Vec<Arc<Link>> {
        let Some(used) = self.usable() else { return Vec::new() };
        let (mut links, now) = (self.links(), Instant::now());
        let ways = self.ways.lock();
        let mut taken = BTreeSet::from([used.path()]);
        links.retain(|link| link.far.is_some() && ways.candidate(link, now).is_good() && taken.insert(link.path()));
        links.truncate(LANES_MAX - 1);
        links
    }

    /// This connection may have failed, and those that rest with it.
    pub(crate) fn probe_others(&self, failing: &Link) {
        for link in self.links() {
            if link.serial != failing.serial && link.may_idle() && link.is_usable() {
                link.far.iter().for_each(|far| far.probe_now());
            }
        }
    }

    /// Whether a path has worked for long enough since it last did not.
    pub(crate) fn is_trusted(&self, path: &Path) -> bool {
        let ways = self.ways.lock();
        ways.is_trusted(path, Instant::now())
    }

    /// The paths that are dialled and have no connection.
    pub(crate) fn lacking(&self) -> Vec<Path> {
        let taken = self.links().iter().filter_map(|link| link.path()).collect();
        let ways = self.ways.lock();
        ways.dialled.difference(&taken).cloned().collect()
    }

    /// The best of several connections to another site.
    fn choose(&self, mut links: Vec<Arc<Link>>) -> Option<Arc<Link>> {
        let now = Instant::now();
        let mut ways = self.ways.lock();
        links.retain(|link| link.is_open());
        let candidates: Vec<Candidate> = links.iter().map(|link| ways.candidate(link, now)).collect();
        let used = ways.used.as_ref().map(|used| used.serial);
        let current = ways
            .used
            .as_ref()
            .map(|used| (used.serial, now.saturating_duration_since(used.since)));
        let serial = selection::choose_or_take_over(&candidates, current, ways.standby)?;
        let chosen = Arc::clone(links.iter().find(|link| link.serial == serial)?);
        ways.heat(&links, &candidates, &chosen);
        if used != Some(serial) {
            let path = chosen.path().unwrap_or_default();
            let reason = ways
                .used
                .as_ref()
                .map_or("", |used| reason(&candidates, used.serial, serial));
            if let Some(before) = ways.used.as_ref().filter(|before| before.path != path) {
                tracing::info!(
                    node = %self.node,
                    uplink = &*path.ours,
                    to = &*path.theirs,
                    tcp = path.is_tcp,
                    before = &*before.path.ours,
                    before_to = &*before.path.theirs,
                    reason,
                    "switched to another path to a node"
                );
            }
            ways.used = Some(Used {
                serial,
                path,
                since: now,
                reason,
            });
        }
        Some(chosen)
    }

    /// The connection that carries the requests to another site, as of the last request.
    pub(crate) fn used(&self) -> Option<(u64, Used)> {
        let ways = self.ways.lock();
        ways.used.clone().map(|used| (used.serial, used))
    }

    /// How often a path failed lately, each time soon after the last one.
    pub(crate) fn failures(&self, path: &Path) -> u32 {
        let ways = self.ways.lock();
        ways.trust.get(path).map_or(0, |trust| trust.failures(Instant::now()))
    }

    /// A path to another site works, or does not.
    pub(crate) fn judge(&self, path: Path, works: bool) {
        let mut ways = self.ways.lock();
        if ways.trust.len() >= PATHS_MAX {
            // Uplinks that were renamed again and again.
            ways.trust.clear();
        }
        let trust = ways.trust.entry(path).or_default();
        if works {
            trust.find(Instant::now());
        } else {
            trust.lose(Instant::now());
        }
        drop(ways);
        if works {
            self.look.notify_one();
        } else {
            // The others are wanted at once.
            self.wake.notify_one();
        }
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().clone()
    }

    /// Takes a new connection; connections of an earlier boot of the peer are over. `true` when there are several now.
    pub(crate) fn add(&self, link: &Arc<Link>) -> bool {
        self.stop_signs.connected();
        let mut links = self.links.lock();
        let (same, earlier): (Vec<_>, Vec<_>) = links.drain(..).partition(|other| other.boot == link.boot);
        *links = same;
        links.push(Arc::clone(link));
        let several = links.len() > 1;
        drop(links);
        for other in earlier {
            other.close(CloseCode::Duplicate);
        }
        several
    }

    pub(crate) fn remove(&self, link: &Link) {
        self.stop_signs.disconnected(link);
        self.links.lock().retain(|other| other.serial != link.serial);
    }

    /// Closes all connections of a path but the one that both sides use. Between sites that waits until none is silent: the other side may
    /// not know of the silence. Returns whether it has to be done again.
    pub(crate) fn prune(&self, own: NodeId) -> bool {
        let links = self.links();
        let paths: BTreeSet<Path> = links.iter().filter_map(|link| link.path()).collect();
        let mut again = false;
        for path in paths {
            let same: Vec<Arc<Link>> = links
                .iter()
                .filter(|link| link.is_open() && link.path().as_ref() == Some(&path))
                .cloned()
                .collect();
            if same.len() > 1 && same.iter().any(|link| link.far.is_some() && !link.is_usable()) {
                again = true;
                continue;
            }
            // Not by silence: that may look different from the other side.
            let kept = best(&same, |link| (true, self.is_preferred(own, link), link.serial));
            let kept = kept.map(|link| link.serial);
            for link in same.iter().filter(|link| Some(link.serial) != kept) {
                link.close(CloseCode::Duplicate);
            }
        }
        again
    }

    fn is_preferred(&self, own: NodeId, link: &Link) -> bool {
        link.dialled == (own < self.node)
    }
}

fn best(links: &[Arc<Link>], rank: impl Fn(&Link) -> (bool, bool, u64)) -> Option<Arc<Link>> {
    links
        .iter()
        .filter(|link| link.is_open())
        .max_by_key(|link| rank(link))
        .cloned()
}

/// Why one connection took over from another.
fn reason(candidates: &[Candidate], before: u64, now: u64) -> &'static str {
    let find = |serial: u64| candidates.iter().find(|candidate| candidate.serial == serial);
    match (find(before), find(now)) {
        (None, _) => "the connection closed",
        (Some(before), _) if before.is_silent => "the path is unresponsive",
        (Some(before), _) if before.is_late => "the path timed out",
        (Some(before), _) if before.is_lossy => "high packet loss",
        (Some(before), Some(now)) if before.is_metered && !now.is_metered => "an unmetered path works again",
        (Some(before), Some(now)) if before.is_tcp && !now.is_tcp => "UDP works again",
        (Some(before), Some(now)) if !before.is_trusted && now.is_trusted => "a preferred path works again",
        _ => "another path is faster",
    }
}

/// Paths that are remembered for one node.
const PATHS_MAX: usize = UPLINKS_MAX * UPLINKS_MAX;
/// How long a connection is kept up after somebody last wanted it.
const WANTED: Duration = Duration::from_secs(60);
