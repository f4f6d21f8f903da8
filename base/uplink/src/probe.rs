//! Probes each uplink against servers that the operator named or that mail uses anyway.
//!
//! A firewall may block any of these servers. So silence counts only from one that the operator named, or that has
//! answered this node before. The time that a probe takes also shows whether a packet was lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use core_types::BoxFuture;
use dns::Dnssec;
use futures_util::future::{join_all, select_ok};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::stream::SUSPECT_AFTER;
use crate::{Scope, State, Uplink, Uplinks};

/// Why a server is probed, the preferred kind first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TargetKind {
    /// The operator named it. Such servers replace all others.
    Configured,
    /// A public resolver of this node. It gets a query, and the other kinds a TCP connection.
    Resolver,
    /// A name server of the zone above the cluster's domain.
    ParentZone,
    /// A smart host. It logs each connection, so it is probed less often.
    SmartHost,
}

/// Whether the uplink of this name has a working path to another site; `None` if no uplink has one.
pub type SitePaths<'a> = &'a (dyn Fn(&str) -> Option<bool> + Sync);

type Target = (TargetKind, SocketAddr);

#[derive(Default)]
pub(crate) struct Targets {
    by_kind: BTreeMap<TargetKind, Vec<SocketAddr>>,
    proven: BTreeSet<SocketAddr>,
}

impl Uplinks {
    /// Replaces the servers of one kind. Unless the operator named them, only those on the Internet count.
    pub fn set_targets(&self, kind: TargetKind, mut servers: Vec<SocketAddr>) {
        servers.retain(|server| kind == TargetKind::Configured || self.sockets.is_on_internet(server.ip()));
        let before = self.targets.lock().by_kind.insert(kind, servers.clone());
        if before.unwrap_or_default() != servers {
            self.all.iter().for_each(|uplink| uplink.suspect());
        }
    }

    /// The current servers that have ever answered. The node stores them, so that it notices an outage after a restart.
    #[must_use]
    pub fn proven_targets(&self) -> BTreeSet<SocketAddr> {
        let targets = self.targets.lock();
        let current = targets.by_kind.values().flatten().copied();
        current.filter(|server| targets.proven.contains(server)).collect()
    }

    /// Notes that these servers have answered.
    pub fn add_proven_targets(&self, servers: &[SocketAddr]) {
        self.targets.lock().proven.extend(servers);
    }

    /// Keeps the states current. It never returns.
    pub fn probe<'a>(&'a self, site_paths: SitePaths<'a>) -> BoxFuture<'a, ()> {
        let probers = Vec::from_iter(
            self.all
                .iter()
                .map(|uplink| Prober::new(self, uplink, site_paths).run()),
        );
        Box::pin(async move {
            join_all(probers).await;
        })
    }

    pub(crate) fn targets_of_kind(&self, kind: TargetKind) -> Vec<SocketAddr> {
        self.targets.lock().by_kind.get(&kind).cloned().unwrap_or_default()
    }

    pub(crate) fn is_smart_host(&self, server: SocketAddr) -> bool {
        self.targets_of_kind(TargetKind::SmartHost).contains(&server)
    }

    /// The first server that answers over a line. `None` if none does, but their silence proves nothing.
    ///
    /// # Errors
    /// Describes a silence that counts.
    pub(crate) async fn answer_over(&self, line: &Uplink) -> Result<Option<SocketAddr>, String> {
        let prober = Prober::new(self, line, &|_| None);
        let (targets, silence_counts) = prober.targets();
        // A mobile connection that has been idle needs time to wake up.
        for _ in 0..2 {
            if let Ok(Some((_, server))) = timeout(ROUND_TIMEOUT, prober.first_answer(&targets)).await {
                return Ok(Some(server));
            }
        }

        if silence_counts {
            return Err(no_answer_from(&targets));
        }
        Ok(None)
    }
}

struct Prober<'a> {
    uplinks: &'a Uplinks,
    uplink: &'a Uplink,
    site_paths: SitePaths<'a>,
    /// Who answered in the last round.
    answered: Option<Target>,
    had_site_path: bool,
    had_answer: bool,
    /// A name server of the parent zone has taken a connection over this line.
    had_connection: bool,
    rounds: usize,
    /// The shortest time in which each server has answered.
    round_trips: BTreeMap<SocketAddr, Duration>,
    /// The line's traffic at the last sample, and its time.
    carried: (u64, Instant),
}

impl<'a> Prober<'a> {
    fn new(uplinks: &'a Uplinks, uplink: &'a Uplink, site_paths: SitePaths<'a>) -> Self {
        Self {
            uplinks,
            uplink,
            site_paths,
            answered: None,
            had_site_path: false,
            had_answer: false,
            had_connection: false,
            rounds: 0,
            round_trips: BTreeMap::new(),
            carried: (0, Instant::now()),
        }
    }

    async fn run(mut self) {
        let mut changes = self.uplinks.changes();
        loop {
            self.wait_as_spare(&mut changes).await;
            self.round().await;
            self.uplink.probed.send_replace(());
            self.end_stranded_connections().await;
            let ended = Instant::now();
            sleep(if self.uplink.spec.is_metered {
                METERED_PAUSE
            } else {
                PAUSE
            })
            .await;
            while !self.is_spare() {
                let heard_at = self.uplink.facts.lock().heard_at;
                // Traffic proves that the line is up, but not that it is the better one.
                let heard_at = heard_at.filter(|_| !self.has_rival() && !self.is_loss_undecided());
                let due = heard_at.unwrap_or(ended).max(ended) + self.interval();
                if due <= Instant::now() {
                    break;
                }
                tokio::select! {
                    biased;
                    () = self.uplink.suspicion.notified() => break,
                    () = sleep_until(due) => {}
                    // Lines often fail and return together.
                    _ = changes.changed() => if !self.uplink.spec.is_metered { break },
                }
            }
        }
    }

    /// Returns when the uplink is needed. Until then it is only tested now and then.
    async fn wait_as_spare(&self, changes: &mut watch::Receiver<()>) {
        let mut due = Instant::now() + SPARE_RETRY;
        while self.is_spare() {
            self.uplink.set_state(State::Unknown, None);
            let test = async {
                sleep_until(due).await;
                self.uplinks.examine(self.uplink).await
            };
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                result = test => due = Instant::now() + if result.is_err() { SPARE_RETRY } else { SPARE_INTERVAL },
            }
        }
    }

    /// Ends the connections of uplinks that are down, once this uplink or a gateway has shown that it works.
    async fn end_stranded_connections(&self) {
        let mut works = self.uplink.state() == State::Up;
        if self.uplink.state() == State::Down && self.uplink.replacements.receiver_count() > 0 {
            let (gateways, (targets, _)) = (self.uplinks.usable_gateways(Scope::ALL), self.targets());
            let mut attempts = Vec::new();
            for gateway in &gateways {
                attempts.extend(
                    targets
                        .iter()
                        .take(2)
                        .map(|(_, server)| gateway.outbound.connect(*server)),
                );
            }
            works = !attempts.is_empty() && matches!(timeout(2 * ROUND_TIMEOUT, select_ok(attempts)).await, Ok(Ok(_)));
        }
        for uplink in self
            .uplinks
            .all
            .iter()
            .filter(|uplink| works && uplink.state() == State::Down)
        {
            uplink.replacements.send_replace(());
        }
    }

    fn is_spare(&self) -> bool {
        self.uplinks.is_spare(self.uplink)
    }

    /// Whether this uplink and another one are both unmetered.
    fn has_rival(&self) -> bool {
        let unmetered = self.uplinks.all.iter().filter(|uplink| !uplink.spec.is_metered);
        !self.uplink.spec.is_metered && unmetered.count() > 1 && self.is_sampled(self.answered)
    }

    fn is_loss_undecided(&self) -> bool {
        self.uplink.facts.lock().losses.is_undecided() && self.is_sampled(self.answered)
    }

    /// Whether probes of a server measure loss. More of them would cost money, or fill a smart host's log.
    fn is_sampled(&self, target: Option<Target>) -> bool {
        !self.uplink.spec.is_metered && target.is_some_and(|(kind, _)| kind != TargetKind::SmartHost)
    }

    fn interval(&self) -> Duration {
        match (self.uplink.state(), self.answered) {
            (State::Down, _) => DOWN_INTERVAL,
            (_, Some((TargetKind::SmartHost, _))) => SLOW_INTERVAL,
            _ if self.is_loss_undecided() => LOSS_INTERVAL,
            _ if self.uplink.spec.is_metered || self.uplink.spec.source.is_none() => SLOW_INTERVAL,
            _ if self.has_rival() => INTERVAL / 2,
            _ => INTERVAL,
        }
    }

    async fn round(&mut self) {
        let forged = self.uplinks.retest_liars(self.uplink).await;
        let (mut targets, silence_counts) = self.targets();
        let is_suspected = std::mem::take(&mut self.uplink.facts.lock().is_suspected);
        if is_suspected || self.uplink.state() == State::Down || self.is_loss_undecided() {
            self.prefer_connections(&mut targets);
        }

        let begun = Instant::now();
        let answered = timeout(ROUND_TIMEOUT, self.first_answer(&targets)).await.ok().flatten();
        if let (Some(first), Some(answered)) = (targets.first(), answered) {
            self.sample(*first, (answered == *first).then(|| begun.elapsed()));
        }
        self.answered = answered;
        self.had_answer |= answered.is_some();
        self.had_connection |= matches!(answered, Some((TargetKind::ParentZone, _)));
        let site_path = (self.site_paths)(&self.uplink.spec.name);
        self.had_site_path |= site_path == Some(true);
        self.rounds += 1;
        let is_heard = silence_counts && self.uplink.facts.lock().heard_at.is_some_and(|at| at > begun);
        let is_site_link = site_path == Some(true) && !self.had_answer;
        self.uplink.facts.lock().is_site_link = is_site_link;
        if let Some((_, server)) = answered {
            self.uplinks.add_proven_targets(&[server]);
            self.uplink.facts.lock().heard_at = Some(Instant::now());
        }
        let was_up = self.uplink.state() == State::Up;
        let (state, problem) = if let Some(server) = forged {
            let problem = format!("it forges the answers of the name server {server}, as a captive portal does");
            (State::Down, Some(problem))
        } else if answered.is_some() || is_heard || (is_site_link && !silence_counts) {
            (State::Up, None)
        } else if silence_counts {
            (State::Down, Some(no_answer_from(&targets)))
        } else if site_path == Some(false) && self.had_site_path {
            (State::Down, Some("no other site answers".to_owned()))
        } else {
            (State::Unknown, None)
        };
        // The transport counts the failures of paths to other sites.
        if was_up && state == State::Down && silence_counts {
            self.uplink.facts.lock().failures.add();
        }
        self.uplink.set_state(state, problem);
    }

    /// A captive portal may let DNS queries pass. So a line that is in doubt has to carry a connection, if one to a name
    /// server of the parent zone has worked over it. A new firewall rule may block those for good, so that demand ends.
    fn prefer_connections(&mut self, targets: &mut Vec<Target>) {
        if self.uplink.state() == State::Down && !self.uplink.has_changed_within(CONNECTION_DEMAND_TIME) {
            self.had_connection = false;
        }
        if self.had_connection && targets.iter().any(|(kind, _)| *kind == TargetKind::ParentZone) {
            targets.retain(|(kind, _)| *kind != TargetKind::Resolver);
        }
        targets.sort_by_key(|(kind, _)| *kind != TargetKind::ParentZone);
    }

    /// Notes whether the first packet of a probe was lost. `time` is `None` if only another server has answered.
    fn sample(&mut self, target @ (kind, server): Target, time: Option<Duration>) {
        let (sent, received) = self.uplink.traffic.totals();
        let (bytes_before, before) = std::mem::replace(&mut self.carried, (sent + received, Instant::now()));
        let rate = (sent + received - bytes_before) / before.elapsed().as_secs().max(1);
        // Our own transfers delay the probes too.
        if !self.is_sampled(Some(target)) || rate > BUSY_BYTES_PER_SECOND || self.uplink.state() != State::Up {
            return;
        }

        let is_lost = match time {
            Some(time) => {
                let shortest = self.round_trips.entry(server).or_insert(time);
                *shortest = time.min(*shortest);
                time - *shortest
                    >= if kind == TargetKind::Resolver {
                        QUERY_RESENT
                    } else {
                        SYN_RESENT
                    }
            }
            // A server that has failed counts once.
            None if self.round_trips.remove(&server).is_some() => true,
            None => return,
        };
        if self.uplink.facts.lock().losses.add(is_lost) {
            let percent = self.uplink.facts.lock().losses.percent();
            tracing::warn!(
                uplink = self.uplink.spec.name,
                percent,
                "the packet loss of an uplink has changed"
            );
            self.uplink.changes.announce();
        }
    }

    /// The servers of this round, and whether their silence would count.
    fn targets(&self) -> (Vec<Target>, bool) {
        let known = self.uplinks.targets.lock();
        let (mut targets, mut silence_counts) = (Vec::new(), false);
        for (kind, servers) in &known.by_kind {
            let is_configured = *kind == TargetKind::Configured && !servers.is_empty();
            let mut servers = servers.clone();
            servers.retain(|server| self.uplink.spec.can_reach(server.ip()));
            silence_counts |= servers
                .iter()
                .any(|server| is_configured || known.proven.contains(server));
            let turn = self.rounds.checked_rem(servers.len()).unwrap_or(0);
            servers.rotate_left(turn);
            servers.sort_by_key(|server| self.answered != Some((*kind, *server)));
            targets.extend(servers.into_iter().take(SERVERS_PER_KIND).map(|server| (*kind, server)));
            if is_configured {
                return (targets, silence_counts);
            }
        }
        // It shows that the line works when only the resolver is down.
        let last = self.uplink.facts.lock().last_destination.filter(|_| silence_counts);
        let last = last.filter(|last| targets.iter().all(|(_, server)| server != last));
        targets.extend(last.map(|server| (TargetKind::SmartHost, server)));
        (targets, silence_counts)
    }

    /// Asks the first server, and all of them if that one is slow.
    async fn first_answer(&self, targets: &[Target]) -> Option<Target> {
        let mut first = self.ask(*targets.first()?);
        let mut all = Vec::from_iter(targets.iter().map(|target| self.ask(*target)));
        match timeout(SUSPECT_AFTER, &mut first).await {
            Ok(Ok(target)) => return Some(target),
            Ok(Err(())) => {}
            Err(_) => all.push(first),
        }
        select_ok(all).await.ok().map(|(target, _)| target)
    }

    fn ask(&self, target @ (kind, server): Target) -> BoxFuture<'_, Result<Target, ()>> {
        Box::pin(async move {
            let answers = if kind == TargetKind::Resolver {
                let dns = self.uplink.dns(&[server], Dnssec::default());
                dns.map_err(drop)?.ping().await
            } else {
                let connected = self.uplink.connector.connect(server).await;
                connected
                    .inspect(|_| self.uplink.traffic.add(TCP_PROBE_SENT_BYTES, TCP_PROBE_RECEIVED_BYTES))
                    .is_ok()
            };
            answers.then_some(target).ok_or(())
        })
    }
}

fn no_answer_from(targets: &[Target]) -> String {
    let servers = Vec::from_iter(targets.iter().take(2).map(|(_, server)| server.to_string()));
    format!("no answer from {}", servers.join(" or "))
}

/// How long all servers must stay silent for an uplink to be down.
pub(crate) const ROUND_TIMEOUT: Duration = Duration::from_secs(4);
/// Between the probes of an idle uplink.
const INTERVAL: Duration = Duration::from_secs(6);
/// The same where traffic may be paid for or is logged. Cost: about 1 MB a day.
const SLOW_INTERVAL: Duration = Duration::from_secs(30);
/// The same after a lost probe, until it is clear whether the line is lossy.
const LOSS_INTERVAL: Duration = Duration::from_secs(1);
/// Between two tests of a spare. Cost: about 1 kB each.
const SPARE_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Before its first test, and after one that has failed.
const SPARE_RETRY: Duration = Duration::from_secs(600);
/// The delay of a probe whose first packet was lost, less a margin: TCP resends after a second, hickory after a third.
const SYN_RESENT: Duration = Duration::from_millis(900);
const QUERY_RESENT: Duration = Duration::from_millis(300);
const BUSY_BYTES_PER_SECOND: u64 = 20_000;
/// How long a line stays down although it passes DNS queries.
const CONNECTION_DEMAND_TIME: Duration = Duration::from_secs(3600);
const DOWN_INTERVAL: Duration = Duration::from_secs(3);
/// The least time between two probes, however many requests fail.
const PAUSE: Duration = Duration::from_millis(500);
const METERED_PAUSE: Duration = Duration::from_secs(8);
/// A TCP probe has no payload, so its headers are counted: SYN, ACK, FIN and ACK, with the usual options over IPv4.
const TCP_PROBE_SENT_BYTES: u64 = 60 + 3 * 52;
/// The server's SYN and FIN.
const TCP_PROBE_RECEIVED_BYTES: u64 = 60 + 52;
const SERVERS_PER_KIND: usize = 3;
