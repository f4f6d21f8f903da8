//! One uplink and its state.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::UPLINK_REST_MAX;
use dns::{Dns, Dnssec, TrafficCounter};
use outbound::Outbound;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::probe::ROUND_TIMEOUT;
use crate::{Changes, Sockets};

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
    changes: Arc<Changes>,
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
}

impl Uplink {
    pub(crate) fn new(sockets: Arc<dyn Sockets>, spec: Spec, changes: Arc<Changes>) -> Self {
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

    /// Lower is better. One that has just returned yields to those that stayed up.
    pub(crate) fn rank(&self) -> (bool, bool, bool) {
        (
            self.state() == State::Down,
            self.spec.is_metered,
            self.has_changed_within(PROBATION),
        )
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

    /// Whether attempts to connect are given up when it fails, because the caller may have another way.
    pub(crate) fn fails_fast(&self) -> bool {
        self.spec.source.is_some() || self.facts.lock().has_alternative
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

const PROBATION: Duration = Duration::from_secs(30);
