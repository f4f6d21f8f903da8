//! Dialling: one task for each node that somebody wants to reach. It keeps a connection on each path that is due ([`crate::paths`]),
//! at the address that the directory has now, backs off from 50 ms to 2 s with jitter, and has each connection worked once it stands.
//!
//! Within a site there is one path. Between sites the node with the lower id dials, and the other one what is missing after a while.
//! Where UDP does not work between two uplinks, their TCP path is due as well.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use core_types::NodeId;
use quinn::{ClientConfig, Connection, ConnectionError, Endpoint};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::clones::{self, Cloned};
use crate::frame::{self, FRAME_VERSION, Frame, Hello, Status};
use crate::link::{CloseCode, Link, read_answer, write_frame};
use crate::paths::{End, Path, Paths};
use crate::peer::Peer;
use crate::peers::{PeerLocation, RemoteUplink};
use crate::port::Port;
use crate::refusals::{ValidityRefusal, explain, is_given_up};
use crate::serve::run_link;
use crate::tcp::Tunnel;
use crate::tls;
use crate::transport::Inner;
use crate::wan::WanState;

/// Keeps a node connected for as long as it is wanted. Ends when the transport shuts down.
pub(crate) async fn keep_connected(inner: Arc<Inner>, peer: Arc<Peer>) {
    let mut courses = DialStates::default();
    let mut attempts = JoinSet::new();
    while !inner.is_closing() {
        let look_again = if peer.is_wanted() {
            courses.begin_due(&inner, &peer, &mut attempts)
        } else {
            None
        };
        tokio::select! {
            biased;
            // The directory or the wish changed, or a connection that the other node had dialled is over.
            () = peer.wake.notified() => courses.at_once(),
            // A path became better or worse.
            () = peer.look.notified() => {}
            Some(ended) = attempts.join_next() => {
                if let Ok((path, life)) = ended {
                    courses.ended(&path, life, inner.entropy.below(1 << 16));
                }
            }
            () = sleep_until(look_again.unwrap_or_else(Instant::now)), if look_again.is_some() => {}
        }
    }
}

/// The dial state of each path, and how long uplinks have been failing.
#[derive(Default)]
struct DialStates {
    paths: BTreeMap<Path, DialState>,
    /// By whether the uplink is this node's, and its name.
    lacking: BTreeMap<(bool, Arc<str>), Option<Instant>>,
    /// Since when nothing has led to the other site that costs nothing.
    none: Option<Instant>,
    /// Since when each UDP path that is due has not worked.
    udp_down: BTreeMap<Path, Option<Instant>>,
}

#[derive(Default)]
struct DialState {
    failures: u32,
    not_before: Option<Instant>,
    /// An attempt is under way, or its connection stands.
    is_busy: bool,
    /// Something changed meanwhile: the next attempt need not wait.
    is_hurried: bool,
    /// Since when the path has lacked a connection.
    lacks: Option<Instant>,
    /// Since when it has had one for nothing.
    surplus: Option<Instant>,
}

impl DialStates {
    fn at_once(&mut self) {
        for course in self.paths.values_mut() {
            course.not_before = None;
            course.is_hurried = course.is_busy;
        }
    }

    /// An attempt is over, or its connection after `life`. One that broke at once is not tried again at once, whoever is in a hurry.
    fn ended(&mut self, path: &Path, life: Option<Duration>, random: u64) {
        let Some(course) = self.paths.get_mut(path) else { return };
        (course.is_busy, course.surplus) = (false, None);
        let lived = life.is_some_and(|life| life >= SHORT_LIFE);
        course.failures = if lived { 0 } else { course.failures.saturating_add(1) };
        let at_once = (std::mem::take(&mut course.is_hurried) && life.is_none()) || lived;
        course.not_before = (!at_once).then(|| Instant::now() + back_off(course.failures, random));
    }

    /// Begins an attempt on each path that is due and has no connection. Returns when to look again.
    fn begin_due(
        &mut self,
        inner: &Arc<Inner>,
        peer: &Arc<Peer>,
        attempts: &mut JoinSet<(Path, Option<Duration>)>,
    ) -> Option<Instant> {
        let there = inner.peers_source.location(peer.node)?;
        let mut links = peer.links();
        links.retain(|link| link.is_open() && !link.is_through_edge());
        let now = Instant::now();
        let mut next = Next { now, at: None };
        if there.uplinks.iter().all(|uplink| uplink.address.is_none()) {
            for gateway in inner.live_first(&there.gateways).into_iter().take(GATEWAYS) {
                inner.want(gateway);
            }
            next.by(now + GATEWAYS_RENEW);
            return next.at;
        }
        let due = if there.is_far {
            self.due_wan(inner, peer, &there, &links, &mut next)
        } else if links.is_empty() {
            vec![Path::default()]
        } else {
            Vec::new()
        };
        let can_dial = |path: &&Path| {
            let remote = there.uplinks.iter().find(|uplink| *uplink.name == *path.theirs);
            inner.port(&path.ours).is_some() && remote.is_some_and(|remote| remote.address.is_some())
        };
        // Most firewalls drop TCP to this port, so its attempts say nothing about the peer.
        let counts = |path: &&Path| !path.is_tcp && !is_up(&links, &path.twin());
        peer.set_dialled(due.iter().filter(counts).filter(can_dial).cloned().collect());
        let is_first = peer.node > inner.node || links.is_empty();
        for path in due {
            let remote = there.uplinks.iter().find(|uplink| *uplink.name == *path.theirs);
            let (Some(port), Some(remote)) = (inner.port(&path.ours), remote) else {
                continue;
            };
            let course = self.paths.entry(path.clone()).or_default();
            if course.is_busy || remote.address.is_none() {
                continue;
            }
            let begin = if is_first {
                now
            } else {
                *course.lacks.get_or_insert(now) + OTHERS_TIMEOUT
            };
            let is_probe = !path.is_tcp && is_up(&links, &path.twin());
            let mut pause = if is_probe { UDP_PROBE_INTERVAL } else { Duration::ZERO };
            if port.is_metered {
                let has_route = inner.reaches_any(&[peer.node]) || inner.reaches_any(&there.neighbours);
                pause = pause.max(metered_pause(course.failures, has_route));
                // The other route may fail meanwhile.
                next.by(now + METERED_RECHECK);
            }
            let begin = course
                .not_before
                .map_or(begin, |not_before| begin.max(not_before + pause));
            if begin > now {
                next.by(begin);
                continue;
            }
            course.is_busy = true;
            let way = DialTarget {
                port,
                remote: remote.clone(),
                is_far: there.is_far,
                is_counted: !path.is_tcp && !is_probe,
                path,
            };
            attempts.spawn(attempt(Arc::clone(inner), Arc::clone(peer), way));
        }
        next.at
    }

    /// The paths to another site that need a connection and have none; closes those of this node that are not needed any more.
    fn due_wan(
        &mut self,
        inner: &Inner,
        peer: &Peer,
        there: &PeerLocation,
        links: &[Arc<Link>],
        next: &mut Next,
    ) -> Vec<Path> {
        let theirs: Vec<End> = there.uplinks.iter().map(end_of).collect();
        let paths = Paths::between(&inner.ends(), &theirs);
        let taken: Vec<(Path, &Arc<Link>)> = links.iter().filter_map(|link| Some((link.path()?, link))).collect();
        let works = |path: &Path| {
            let joins = |taken: &Path| taken.ours == path.ours && taken.theirs == path.theirs;
            taken.iter().any(|(taken, link)| joins(taken) && link.is_usable())
        };
        let free: Vec<&Path> = paths.cover.iter().chain(&paths.rest).collect();
        let mut lacking = BTreeSet::new();
        for (is_ours, name) in free.iter().flat_map(|path| ends_of(path)) {
            let has_none = !free
                .iter()
                .any(|path| ends_of(path).contains(&(is_ours, Arc::clone(&name))) && works(path));
            let since = self.lacking.entry((is_ours, Arc::clone(&name))).or_default();
            if next.lasts(since, has_none, LACKING_TIMEOUT) {
                lacking.insert((is_ours, name));
            }
        }
        let mut due = paths.cover.clone();
        let is_wanted = |path: &&Path| ends_of(path).iter().any(|end| lacking.contains(end));
        due.extend(paths.rest.iter().filter(is_wanted).cloned());
        let nothing_works = !free.iter().any(|path| works(path)) && !inner.is_reached_freely(&there.neighbours);
        if next.lasts(&mut self.none, nothing_works, NONE_TIMEOUT) {
            due.extend(paths.metered.iter().cloned());
        }
        // The only one that works for one of its ends stays, though it is not in the cover.
        let is_only = |path: &Path| {
            let others = |end: &(bool, Arc<str>)| {
                let fits = |other: &&&Path| **other != path && ends_of(other).contains(end);
                free.iter().filter(fits).any(|other| works(other))
            };
            free.contains(&path) && !ends_of(path).iter().all(others)
        };
        for (path, _) in taken.iter().filter(|(path, _)| path.is_tcp) {
            if !due.contains(&path.twin()) && is_only(&path.twin()) {
                due.push(path.twin());
            }
        }
        self.add_tcp(inner, links, &mut due, next);
        let has_better = |path: &Path| {
            free.contains(&path) || free.contains(&&path.twin()) || inner.is_reached_freely(&there.neighbours)
        };
        let used = peer.link(inner.node).map(|link| link.serial);
        for (path, link) in &taken {
            let is_surplus = !due.contains(path) && !is_only(path) && (due.iter().any(works) || has_better(path));
            link.far.iter().for_each(|far| far.set_surplus(is_surplus));
            let course = self.paths.entry(path.clone()).or_default();
            if next.lasts(&mut course.surplus, is_surplus && link.dialled, SURPLUS_TIMEOUT) {
                if used == Some(link.serial) || link.is_serving() || link.is_asking() {
                    next.by(next.now + SURPLUS_AGAIN);
                } else {
                    link.close(CloseCode::Done);
                }
            }
        }
        // One that has been silent for a while is dialled again: the other end may have another address by now, or another life.
        let is_dead = |link: &Link, next: &mut Next| {
            let silent = link.far.as_ref().and_then(|far| far.silent_since());
            let Some(until) = silent.map(|since| since + DEAD_AFTER) else {
                return false;
            };
            if !next.is_over(until) {
                next.by(until);
            }
            next.is_over(until)
        };
        due.retain(|path| {
            let mut stands = false;
            for (_, link) in taken.iter().filter(|(taken, _)| taken == path) {
                if !is_dead(link, next) {
                    stands = true;
                } else if link.dialled {
                    link.close(CloseCode::Done);
                }
            }
            !stands
        });
        self.paths.retain(|path, course| {
            if !due.contains(path) {
                course.lacks = None;
            }
            course.is_busy || due.contains(path) || taken.iter().any(|(taken, _)| taken == path)
        });
        due
    }

    /// Adds the TCP path of each UDP path that is due and does not work.
    fn add_tcp(&mut self, inner: &Inner, links: &[Arc<Link>], due: &mut Vec<Path>, next: &mut Next) {
        self.udp_down.retain(|path, _| due.contains(path));
        for path in due.clone() {
            let is_down = inner.port(&path.ours).is_some_and(|port| port.tcp.is_some()) && !is_up(links, &path);
            if next.lasts(self.udp_down.entry(path.clone()).or_default(), is_down, TCP_AFTER) {
                due.push(path.twin());
            }
        }
    }
}

fn is_up(links: &[Arc<Link>], path: &Path) -> bool {
    links
        .iter()
        .any(|link| link.is_usable() && link.path().as_ref() == Some(path))
}

/// Both ends of a path: whether it is this node's, and its name.
fn ends_of(path: &Path) -> [(bool, Arc<str>); 2] {
    [(true, Arc::clone(&path.ours)), (false, Arc::clone(&path.theirs))]
}

/// Now, and the earliest of several later times.
struct Next {
    now: Instant,
    at: Option<Instant>,
}

impl Next {
    fn by(&mut self, time: Instant) {
        self.at = Some(self.at.map_or(time, |known| known.min(time)));
    }

    fn is_over(&self, time: Instant) -> bool {
        time <= self.now
    }

    /// Whether something has held for so long; `since` remembers from when on.
    fn lasts(&mut self, since: &mut Option<Instant>, holds: bool, time_limit: Duration) -> bool {
        *since = holds.then(|| since.unwrap_or(self.now));
        let Some(until) = since.map(|since| since + time_limit) else {
            return false;
        };
        if !self.is_over(until) {
            self.by(until);
        }
        self.is_over(until)
    }
}

pub(crate) fn end_of(uplink: &RemoteUplink) -> End {
    End {
        name: uplink.name.as_str().into(),
        is_metered: uplink.is_metered,
        lets_in: uplink.address.is_some(),
    }
}

/// 50 ms, doubled with each failure up to 2 s, of which a random part between a half and all is waited.
fn back_off(failures: u32, random: u64) -> Duration {
    let step = BACK_OFF_MIN
        .saturating_mul(1 << failures.saturating_sub(1).min(10))
        .min(BACK_OFF_MAX);
    let half = step / 2;
    half + half.mul_f64((random % 1024) as f64 / 1024.0)
}

/// The extra pause on a metered uplink, where each failed handshake costs about 5 kB.
fn metered_pause(failures: u32, has_route: bool) -> Duration {
    match has_route {
        true if failures >= METERED_SPARE_ATTEMPTS => METERED_SPARE_PAUSE,
        _ => (BACK_OFF_MAX * failures.saturating_sub(METERED_QUICK_ATTEMPTS)).min(METERED_PAUSE_MAX),
    }
}

/// Where an attempt goes.
struct DialTarget {
    port: Arc<Port>,
    remote: RemoteUplink,
    is_far: bool,
    path: Path,
    /// Whether its failure counts towards the peer being unreachable.
    is_counted: bool,
}

/// Dials once, and works the connection until it ends. Says how long it stood, if it did.
async fn attempt(inner: Arc<Inner>, peer: Arc<Peer>, way: DialTarget) -> (Path, Option<Duration>) {
    if way.is_counted {
        peer.change_dial(|dial| dial.dialling = dial.dialling.saturating_add(1));
    }
    let (link, _tunnel) = dial(&inner, &peer, &way).await.unzip();
    if let Some(link) = &link {
        inner.install(&peer, link);
    }
    // Not before it is installed: a waiting request takes an attempt that ended without a link as failed.
    if way.is_counted {
        peer.tried(&way.path, link.is_some());
    }
    inner.bump();
    let Some(link) = link else { return (way.path, None) };
    run_link(&inner, &link).await;
    inner.uninstall(&peer, &link);
    (way.path, Some(link.born.elapsed()))
}

/// A new link, and the TCP connection that carries it, if any.
type Dialled = (Arc<Link>, Option<Tunnel>);

async fn dial(inner: &Arc<Inner>, peer: &Peer, way: &DialTarget) -> Option<Dialled> {
    let listed = dial_at(inner, peer, way, way.remote.address.as_deref()?, false).await;
    if listed.is_some() || !way.remote.name.is_empty() {
        return listed;
    }
    for address in inner.peers_source.other_addresses(peer.node) {
        if let Some(link) = dial_at(inner, peer, way, &address, true).await {
            return Some(link);
        }
    }
    None
}

/// At an address that `is_guessed`, another node may well answer.
async fn dial_at(
    inner: &Arc<Inner>,
    peer: &Peer,
    way: &DialTarget,
    address: &str,
    is_guessed: bool,
) -> Option<Dialled> {
    let addresses = match timeout(RESOLVE_TIMEOUT, inner.resolver.resolve(address)).await {
        Ok(Ok(addresses)) => addresses,
        Ok(Err(error)) => {
            tracing::debug!(node = %peer.node, address, %error, "address not found");
            return None;
        }
        Err(_) => return None,
    };
    for address in addresses {
        match connect(inner, peer, way, address).await {
            Ok(link) => return Some(link),
            Err(Failure::Refusal(_)) if is_guessed => {}
            Err(failure) => failure.record(inner, peer, address),
        }
        if inner.is_closing() {
            break;
        }
    }
    None
}

pub(crate) enum Failure {
    Quiet(String),
    Refusal(String),
    /// The peer says that this node is no member.
    Stranger(String),
    Validity(ValidityRefusal, String),
    /// The peer is connected to another instance of this node.
    Cloned(Cloned),
}

impl Failure {
    pub(crate) fn record(self, inner: &Inner, peer: &Peer, address: SocketAddr) {
        match self {
            Self::Stranger(reason) => {
                peer.change_dial(|dial| dial.refused = Some(Instant::now()));
                inner.refusals.note_stranger(peer.node, address, &reason);
            }
            Self::Validity(side, reason) => {
                peer.change_dial(|dial| dial.validity_refusal = Some((side, Instant::now())));
                inner.refusals.note(address, &reason);
            }
            Self::Cloned(cloned) => _ = inner.cloned.set(cloned),
            // Silence and a refused port are daily business; what the peer's certificate or membership says is not.
            Self::Quiet(reason) => tracing::debug!(node = %peer.node, %address, reason, "not connected"),
            Self::Refusal(reason) => inner.refusals.note(address, &reason),
        }
    }
}

impl From<ConnectionError> for Failure {
    fn from(error: ConnectionError) -> Self {
        if let Some(side) = ValidityRefusal::of(&error) {
            return Self::Validity(side, explain(&error));
        }
        if let Some(cloned) = clones::refusal(&error) {
            return Self::Cloned(cloned);
        }
        match &error {
            _ if is_given_up(&error) => Self::Quiet(error.to_string()),
            ConnectionError::TransportError(_) | ConnectionError::ConnectionClosed(_) => Self::Refusal(explain(&error)),
            ConnectionError::ApplicationClosed(close) if close.reason == crate::accept::NOT_LISTED => {
                Self::Quiet(error.to_string())
            }
            ConnectionError::ApplicationClosed(close) if close.error_code == CloseCode::NotMember.number() => {
                Self::Stranger(error.to_string())
            }
            ConnectionError::ApplicationClosed(_) if !CloseCode::is_harmless(&error) => {
                Self::Refusal(error.to_string())
            }
            _ => Self::Quiet(error.to_string()),
        }
    }
}

async fn connect(inner: &Arc<Inner>, peer: &Peer, way: &DialTarget, address: SocketAddr) -> Result<Dialled, Failure> {
    let tcp = way.port.tcp.as_ref().filter(|_| way.path.is_tcp);
    let mut tunnel = None;
    if let Some(tcp) = tcp {
        tunnel = Some(
            tcp.connect(address, None)
                .await
                .map_err(|error| Failure::Quiet(error.to_string()))?,
        );
        // The peer or the line may just have come back, and UDP with it.
        peer.wake.notify_one();
        sleep(UDP_HEAD_START).await;
        if is_up(&peer.links(), &way.path.twin()) {
            return Err(Failure::Quiet("UDP works".to_owned()));
        }
    }
    let endpoint = tunnel.as_ref().map_or(&way.port.endpoint, |tunnel| &tunnel.endpoint);
    let config = match tcp {
        Some(tcp) => &tcp.client_config,
        None if way.port.is_metered || way.remote.is_metered => &way.port.metered_client,
        None => &way.port.client_config,
    };
    let far = way
        .is_far
        .then(|| WanState::new(way.port.end(), Some(end_of(&way.remote)), tcp.is_some()));
    let link = handshake(inner, peer.node, (endpoint, config), address, far).await?;
    Ok((link, tunnel))
}

/// Authenticates the node at `address` and exchanges hellos with it.
pub(crate) async fn handshake(
    inner: &Inner,
    node: NodeId,
    (endpoint, config): (&Endpoint, &ClientConfig),
    address: SocketAddr,
    far: Option<WanState>,
) -> Result<Arc<Link>, Failure> {
    let connecting = endpoint
        .connect_with(config.clone(), address, &tls::server_name(node))
        .map_err(|error| Failure::Quiet(error.to_string()))?;
    let connection = match timeout(CONNECT_TIMEOUT, connecting).await {
        // Before the handshake has authenticated the peer, its word on this node's membership counts for nothing.
        Ok(Err(error @ ConnectionError::ApplicationClosed(_))) => return Err(Failure::Quiet(error.to_string())),
        Ok(connected) => connected?,
        Err(_) => return Err(Failure::Quiet("timed out".to_owned())),
    };
    let Ok(Some(answer)) = timeout(HELLO_TIMEOUT, send_hello(inner, &connection)).await else {
        if let Some(reason) = connection.close_reason() {
            return Err(reason.into());
        }
        connection.close(CloseCode::BadHello.number(), CloseCode::BadHello.reason());
        return Err(Failure::Refusal(
            "hello timed out, or no common protocol version".to_owned(),
        ));
    };
    refuse_if_too_old(inner, node, &answer, &connection).map_err(Failure::Refusal)?;
    Ok(inner.new_link((node, answer), true, far, connection))
}

async fn send_hello(inner: &Inner, connection: &Connection) -> Option<Hello> {
    let hello = hello(inner, connection);
    let (mut send, mut recv) = connection.open_bi().await.ok()?;
    let header = Frame::Hello.encode().ok()?;
    write_frame(&mut send, &header, frame::encode_body(&hello).ok()?)
        .await
        .ok()?;
    let (status, body): (Status, Bytes) = read_answer(&mut recv).await.ok()?;
    let hello = Hello::decode(&body).ok().filter(|_| status == Status::Done)?;
    has_common_version(&hello).then_some(hello)
}

/// What this node says of itself.
pub(crate) fn hello(inner: &Inner, connection: &Connection) -> Hello {
    Hello {
        boot: inner.boot,
        version_min: FRAME_VERSION,
        version_max: u8::try_from(*inner.peers_source.levels().end()).unwrap_or(u8::MAX),
        observed: connection.remote_address().to_string(),
    }
}

/// Closes the connection to a node that does not support the cluster's feature level. The reason travels with the close,
/// so the old node logs it too.
pub(crate) fn refuse_if_too_old(
    inner: &Inner,
    node: NodeId,
    theirs: &Hello,
    connection: &Connection,
) -> Result<(), String> {
    let (level, supported) = (*inner.peers_source.levels().start(), u32::from(theirs.version_max));
    if supported >= level {
        return Ok(());
    }
    let reason = format!(
        "node {node} is too old: it supports feature level {supported}, and the cluster is at level {level}. Install \
         everpost {} or later on node {node} and restart it",
        env!("CARGO_PKG_VERSION")
    );
    connection.close(CloseCode::BadHello.number(), reason.as_bytes());
    Err(reason)
}

/// Whether both nodes read some version of frames.
pub(crate) fn has_common_version(hello: &Hello) -> bool {
    (hello.version_min..=hello.version_max).contains(&FRAME_VERSION)
}

const BACK_OFF_MIN: Duration = Duration::from_millis(50);
const BACK_OFF_MAX: Duration = Duration::from_secs(2);
/// Attempts over a metered uplink before it slows down, and the longest pause, while the site is unreachable.
const METERED_QUICK_ATTEMPTS: u32 = 20;
const METERED_PAUSE_MAX: Duration = Duration::from_secs(120);
/// The same while there is another route to the site.
const METERED_SPARE_ATTEMPTS: u32 = 3;
const METERED_SPARE_PAUSE: Duration = Duration::from_secs(1800);
const METERED_RECHECK: Duration = Duration::from_secs(1);
/// A connection that ends earlier was no success.
const SHORT_LIFE: Duration = Duration::from_secs(1);
pub(crate) const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the node with the higher id leaves a path to the other one, once there is any connection.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an uplink may be without a path that works before it is tried with all of the other end.
const LACKING_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a connection may be silent before its path is dialled again. Requests go another way long before.
pub(crate) const DEAD_AFTER: Duration = Duration::from_secs(2);
/// Between two looks whether a connection that is not needed any more is idle.
const SURPLUS_AGAIN: Duration = Duration::from_secs(5);
/// How long a UDP path may fail before TCP is dialled.
const TCP_AFTER: Duration = Duration::from_secs(1);
/// How long a new TCP connection waits for UDP. QUIC repeats its first datagram after a second (RFC 9002 6.2.2).
const UDP_HEAD_START: Duration = Duration::from_millis(1500);
/// The pause between two attempts at UDP while TCP works.
const UDP_PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// How long no path may work before money is spent.
const NONE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a path keeps its connection when it is not needed any more: as long as the path that took over is on probation.
const SURPLUS_TIMEOUT: Duration = Duration::from_secs(30);
/// Nodes of a site through which those are reached that let nobody in. Two, so that one may die.
const GATEWAYS: usize = 2;
/// Between two times that they are asked for, well within the time for which a connection is kept up.
const GATEWAYS_RENEW: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_breaks_at_once_is_not_made_again_at_once() {
        let mut courses = DialStates::default();
        let path = Path::default();
        let mut waits = |life: Option<Duration>, is_hurried: bool| {
            courses.paths.entry(path.clone()).or_default().is_busy = true;
            if is_hurried {
                courses.at_once();
            }
            courses.ended(&path, life, 0);
            courses.paths.values().any(|course| course.not_before.is_some())
        };
        assert!(
            waits(None, false) && !waits(None, true),
            "the address may be another one now"
        );
        assert!(waits(Some(SHORT_LIFE / 2), false) && waits(Some(SHORT_LIFE / 2), true));
        assert!(!waits(Some(SHORT_LIFE), false));
    }

    #[test]
    fn the_back_off_grows_from_50_ms_to_2_s_and_varies() {
        for random in [0, 17, 1023, u64::MAX] {
            for failures in 1..40 {
                let wait = back_off(failures, random);
                assert!(wait >= BACK_OFF_MIN / 2 && wait <= BACK_OFF_MAX, "{wait:?}");
            }
            assert!(back_off(1, random) <= BACK_OFF_MIN);
            assert!(back_off(9, random) >= BACK_OFF_MAX / 2);
        }
        assert_ne!(back_off(5, 1), back_off(5, 1000));
    }
}
