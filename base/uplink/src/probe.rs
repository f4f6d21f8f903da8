//! Probes each uplink against servers that the operator named or that mail uses anyway.
//!
//! A firewall may block any of these servers. So silence counts only from one that the operator named, or that has
//! answered this node before.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use core_types::BoxFuture;
use dns::Dnssec;
use futures_util::future::{join_all, select_ok};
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
        let probers = Vec::from_iter(self.all.iter().map(|uplink| {
            let prober = Prober {
                uplinks: self,
                uplink,
                site_paths,
                answered: None,
                had_site_path: false,
                had_answer: false,
                rounds: 0,
            };
            prober.run()
        }));
        Box::pin(async move {
            join_all(probers).await;
        })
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
    rounds: usize,
}

impl Prober<'_> {
    async fn run(mut self) {
        let mut changes = self.uplinks.changes();
        loop {
            while self.is_spare() {
                self.uplink.set_state(State::Unknown, None);
                let _ = changes.changed().await;
            }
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
        self.uplink.spec.is_metered && self.uplinks.has_unmetered()
    }

    fn interval(&self) -> Duration {
        match (self.uplink.state(), self.answered) {
            (State::Down, _) => DOWN_INTERVAL,
            (_, Some((TargetKind::SmartHost, _))) => SLOW_INTERVAL,
            _ if self.uplink.spec.is_metered || self.uplink.spec.source.is_none() => SLOW_INTERVAL,
            _ => INTERVAL,
        }
    }

    async fn round(&mut self) {
        let (begun, (targets, silence_counts)) = (Instant::now(), self.targets());
        let answered = timeout(ROUND_TIMEOUT, self.first_answer(&targets)).await.ok().flatten();
        self.answered = answered;
        self.had_answer |= answered.is_some();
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
        let (state, problem) = if answered.is_some() || is_heard || (is_site_link && !silence_counts) {
            (State::Up, None)
        } else if silence_counts {
            let servers = Vec::from_iter(targets.iter().take(2).map(|(_, server)| server.to_string()));
            (State::Down, Some(format!("no answer from {}", servers.join(" or "))))
        } else if site_path == Some(false) && self.had_site_path {
            (State::Down, Some("no other site answers".to_owned()))
        } else {
            (State::Unknown, None)
        };
        self.uplink.set_state(state, problem);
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

/// How long all servers must stay silent for an uplink to be down.
pub(crate) const ROUND_TIMEOUT: Duration = Duration::from_secs(4);
/// Between the probes of an idle uplink.
const INTERVAL: Duration = Duration::from_secs(6);
/// The same where traffic may be paid for or is logged. Cost: about 1 MB a day.
const SLOW_INTERVAL: Duration = Duration::from_secs(30);
const DOWN_INTERVAL: Duration = Duration::from_secs(3);
/// The least time between two probes, however many requests fail.
const PAUSE: Duration = Duration::from_millis(500);
const METERED_PAUSE: Duration = Duration::from_secs(8);
/// A TCP probe has no payload, so its headers are counted: SYN, ACK, FIN and ACK, with the usual options over IPv4.
const TCP_PROBE_SENT_BYTES: u64 = 60 + 3 * 52;
/// The server's SYN and FIN.
const TCP_PROBE_RECEIVED_BYTES: u64 = 60 + 52;
const SERVERS_PER_KIND: usize = 3;
