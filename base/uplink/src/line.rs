//! One uplink and its state.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use core_types::limits::UPLINK_REST_MAX;
use dns::{Dns, Dnssec, TrafficCounter};
use outbound::Outbound;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::honesty::NameServer;
use crate::probe::ROUND_TIMEOUT;
use crate::quality::{Failures, Losses, Weakness};
use crate::stalls::Stalls;
use crate::{Changes, Sockets, Uplinks};

/// An uplink as it is configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spec {
    /// Empty for system routing.
    pub name: String,
    /// The source address, which may be unspecified; `None` for system routing.
    pub source: Option<IpAddr>,
    /// The network device.
    pub device: Option<String>,
    /// Whether its traffic is paid for.
    pub is_metered: bool,
    /// Resolvers that belong to this line, such as its router.
    pub resolvers: Vec<SocketAddr>,
}

impl Spec {
    /// Whether it has the address family of `to`.
    #[must_use]
    pub fn can_reach(&self, to: IpAddr) -> bool {
        self.source.is_none_or(|source| source.is_ipv6() == to.is_ipv6())
    }
}

/// Whether an uplink reaches the Internet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// There is nothing to probe, or it is a spare metered uplink.
    #[default]
    Unknown,
    /// A server has answered over it lately.
    Up,
    /// No server answered its last probe.
    Down,
}

/// The place of a route; the best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    pub(crate) is_down: bool,
    pub(crate) is_metered: bool,
    pub(crate) standing: Standing,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    #[default]
    Steady,
    /// It has just returned, or is another node's.
    Unproven,
    Weak,
}

/// An ISP line of this node.
pub struct Uplink {
    /// Its configuration.
    pub spec: Spec,
    /// The bytes that it has carried. Users of its sockets add what does not pass [`Self::outbound`].
    pub traffic: TrafficCounter,
    /// Its connections, whatever its state.
    pub(crate) connector: Arc<dyn Outbound>,
    pub(crate) sockets: Arc<dyn Sockets>,
    pub(crate) facts: Mutex<Facts>,
    /// Asks for a probe.
    pub(crate) suspicion: Notify,
    /// Fires after each probe.
    pub(crate) probed: watch::Sender<()>,
    /// Fires when it goes down, which ends attempts to connect.
    pub(crate) failures: watch::Sender<()>,
    /// Fires while it is down and another route is known to work, which ends its open connections. Until then they may
    /// outlast the outage.
    pub(crate) replacements: watch::Sender<()>,
    pub(crate) changes: Arc<Changes>,
    /// All uplinks of the node, this one included.
    pub(crate) node: Weak<Uplinks>,
}

#[derive(Default)]
pub(crate) struct Facts {
    state: State,
    problem: Option<String>,
    /// When it last went down or returned.
    changed_at: Option<Instant>,
    drained_until: Option<Instant>,
    observed: Option<IpAddr>,
    has_alternative: bool,
    pub(crate) is_site_link: bool,
    /// When a server on the Internet was last heard.
    pub(crate) heard_at: Option<Instant>,
    /// The last mail server that accepted a connection.
    pub(crate) last_destination: Option<SocketAddr>,
    /// Whether something has waited for an answer since the last probe began.
    pub(crate) is_suspected: bool,
    pub(crate) failures: Failures,
    pub(crate) losses: Losses,
    pub(crate) stalls: Stalls,
    /// The name servers that lie over it, by their labels.
    pub(crate) liars: BTreeMap<String, Arc<NameServer>>,
    /// Why it failed its last test as a spare.
    pub(crate) spare_problem: Option<String>,
}

impl Uplink {
    pub(crate) fn new(sockets: Arc<dyn Sockets>, spec: Spec, changes: Arc<Changes>, node: Weak<Uplinks>) -> Self {
        Self {
            connector: sockets.outbound(&spec),
            spec,
            traffic: TrafficCounter::default(),
            sockets,
            replacements: watch::Sender::default(),
            facts: Mutex::default(),
            suspicion: Notify::new(),
            probed: watch::Sender::default(),
            failures: watch::Sender::default(),
            changes,
            node,
        }
    }

    /// The result of its probes.
    #[must_use]
    pub fn state(&self) -> State {
        self.facts.lock().state
    }

    /// Why it is down.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.facts.lock().problem.clone()
    }

    /// Whether it reaches other sites and has never reached the Internet, like a leased line. It is no fault that such an
    /// uplink is down.
    #[must_use]
    pub fn is_site_link(&self) -> bool {
        self.facts.lock().is_site_link
    }

    /// Whether it is neither down nor drained.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        self.state() != State::Down && self.drained_for().is_none()
    }

    /// Has it probed now, because something got no answer.
    pub fn suspect(&self) {
        self.facts.lock().is_suspected = true;
        self.suspicion.notify_one();
    }

    /// Notes that a server on the Internet has just answered over it, which saves a probe.
    pub fn confirm(&self) {
        self.facts.lock().heard_at = Some(Instant::now());
        if self.state() == State::Down {
            // The answer may have come back through the router from inside the office.
            self.suspect();
        }
    }

    /// The address at which the Internet sees it.
    #[must_use]
    pub fn observed(&self) -> Option<IpAddr> {
        self.facts.lock().observed
    }

    /// Notes that address.
    pub fn set_observed(&self, address: IpAddr) {
        if self.facts.lock().observed.replace(address) != Some(address) {
            self.changes.announce();
        }
    }

    /// Takes it out of use for a time, at most [`UPLINK_REST_MAX`]; zero puts it back. The node ends a drain by its own
    /// clock, because nobody may be able to reach it.
    pub fn drain(&self, time: Duration) {
        self.facts.lock().drained_until = Some(Instant::now() + time.min(UPLINK_REST_MAX));
        self.changes.announce();
    }

    /// The rest of its drain.
    #[must_use]
    pub fn drained_for(&self) -> Option<Duration> {
        let left = self
            .facts
            .lock()
            .drained_until?
            .saturating_duration_since(Instant::now());
        Some(left).filter(|left| !left.is_zero())
    }

    /// Returns `true` once after each drain has ended.
    pub fn finish_drain(&self) -> bool {
        let ended = self
            .facts
            .lock()
            .drained_until
            .take_if(|until| *until <= Instant::now());
        ended.inspect(|_| self.changes.announce()).is_some()
    }

    /// A resolver that asks these servers over it.
    pub(crate) fn dns(&self, servers: &[SocketAddr], dnssec: Dnssec) -> io::Result<Arc<dyn Dns>> {
        self.sockets.dns(&self.spec, servers, dnssec, &self.traffic)
    }

    /// What is wrong with it although it is not down.
    #[must_use]
    pub fn weaknesses(&self) -> Vec<Weakness> {
        let facts = self.facts.lock();
        if facts.state == State::Down {
            return Vec::new();
        }
        let mut all = Vec::from_iter(facts.liars.keys().cloned().map(Weakness::FalseDns));
        all.extend(facts.stalls.description().map(Weakness::Stalls));
        all.extend(facts.losses.percent().map(Weakness::Lossy));
        all.extend(facts.failures.is_flapping().then_some(Weakness::Flapping));
        all.extend(facts.spare_problem.clone().map(Weakness::DeadSpare));
        all
    }

    /// Whether the other uplinks of its cost come first.
    #[must_use]
    pub fn is_weak(&self) -> bool {
        let facts = self.facts.lock();
        let has_just_returned = facts.changed_at.is_some_and(|at| at.elapsed() < SECOND_PROBATION);
        facts.failures.is_flapping()
            || (facts.failures.recent() > 1 && has_just_returned)
            || facts.losses.percent().is_some()
            || facts.stalls.yields()
            || !facts.liars.is_empty()
    }

    pub(crate) fn has_liars(&self) -> bool {
        !self.facts.lock().liars.is_empty()
    }

    /// Lower is better.
    pub(crate) fn rank(&self) -> Rank {
        let standing = if self.is_weak() {
            Standing::Weak
        } else if self.has_changed_within(PROBATION) {
            Standing::Unproven
        } else {
            Standing::Steady
        };
        Rank {
            is_down: self.state() == State::Down,
            is_metered: self.spec.is_metered,
            standing,
        }
    }

    pub(crate) fn has_changed_within(&self, time: Duration) -> bool {
        self.facts.lock().changed_at.is_some_and(|at| at.elapsed() < time)
    }

    /// Waits for a probe, if one could show that it is no longer up.
    pub(crate) async fn verify(&self) {
        if self.state() == State::Up && !self.spec.is_metered {
            let mut probed = self.probed.subscribe();
            self.suspect();
            let _ = timeout(ROUND_TIMEOUT, probed.changed()).await;
        }
    }

    pub(crate) fn set_has_alternative(&self, has_alternative: bool) {
        self.facts.lock().has_alternative = has_alternative;
    }

    /// Whether the node has another uplink, or a gateway.
    pub(crate) fn has_alternative(&self) -> bool {
        self.facts.lock().has_alternative
    }

    /// Whether that alternative leads over another ISP line.
    pub(crate) fn has_other_line(&self) -> bool {
        let has_gateway = |node: &Uplinks| node.gateways.lock().iter().any(|gateway| gateway.has_other_line);
        let node = self.node.upgrade();
        node.is_some_and(|node| node.all.len() > 1 || has_gateway(&node))
    }

    /// Whether attempts to connect are given up when it fails, because the caller may have another way.
    pub(crate) fn fails_fast(&self) -> bool {
        self.spec.source.is_some() || self.has_alternative()
    }

    pub(crate) fn set_state(&self, state: State, problem: Option<String>) {
        debug_assert_eq!(state == State::Down, problem.is_some());
        let mut facts = self.facts.lock();
        facts.problem.clone_from(&problem);
        let before = std::mem::replace(&mut facts.state, state);
        if before == state {
            return;
        }
        if [before, state].contains(&State::Down) {
            facts.changed_at = Some(Instant::now());
        }
        match state {
            State::Down => facts.stalls.excuse(),
            State::Up => facts.spare_problem = None,
            State::Unknown => {}
        }
        drop(facts);
        match (before, state) {
            (_, State::Down) => tracing::warn!(uplink = self.spec.name, problem, "an uplink is down"),
            (State::Down, State::Up) => tracing::info!(uplink = self.spec.name, "an uplink works again"),
            _ => {}
        }
        if state == State::Down && self.fails_fast() {
            self.failures.send_replace(());
        }
        self.changes.announce();
    }
}

/// How long an uplink that has returned yields to those that stayed up.
const PROBATION: Duration = Duration::from_secs(30);
/// The same after its second failure.
const SECOND_PROBATION: Duration = Duration::from_secs(120);
