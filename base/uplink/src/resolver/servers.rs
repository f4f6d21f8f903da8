//! The name servers of a node, and the order in which they are asked.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use core_types::mutants::{Mutant, is_planted};
use dns::{Dns, Dnssec, TrafficCounter};
use parking_lot::Mutex;

use crate::failover::Route;
use crate::honesty::{NameServer, Place};
use crate::{Scope, Spec, Uplink, Uplinks};

/// Whom to ask.
#[derive(Clone)]
pub(super) enum Choice {
    Server(Arc<NameServer>),
    /// Another node, which judges its own name servers.
    Gateway(Arc<dyn Dns>),
}

impl Choice {
    fn dns(&self) -> &Arc<dyn Dns> {
        match self {
            Self::Server(server) => &server.dns,
            Self::Gateway(dns) => dns,
        }
    }

    fn add_to(self, choices: &mut Vec<Self>) {
        if !choices.iter().any(|chosen| Arc::ptr_eq(chosen.dns(), self.dns())) {
            choices.push(self);
        }
    }
}

pub(super) struct Servers {
    scope: Scope,
    dnssec: Dnssec,
    /// The address of the first server.
    first: Option<IpAddr>,
    /// All servers, by system routing. It follows changes of the system's list.
    system: Arc<NameServer>,
    /// The public servers, over each uplink.
    public: BTreeMap<String, Arc<NameServer>>,
    /// Each further server in the LAN.
    local: Vec<Arc<NameServer>>,
    /// By the uplink's name.
    of_lines: Mutex<BTreeMap<String, LineServer>>,
    epoch: AtomicU64,
    turns: AtomicU64,
}

/// An uplink's own name server, with its addresses.
type LineServer = (Vec<SocketAddr>, Arc<NameServer>);

impl Servers {
    pub(super) fn new(uplinks: &Uplinks, configured: &[SocketAddr], dnssec: &Dnssec, scope: Scope) -> io::Result<Self> {
        let by_system_routing = |asked: &[SocketAddr], servers: &[SocketAddr]| {
            let traffic = TrafficCounter::default();
            let dns = uplinks.sockets.dns(&Spec::default(), asked, dnssec.clone(), &traffic)?;
            let is_its_router =
                |line: &&Arc<Uplink>| servers.first().is_some_and(|it| line.spec.resolvers.contains(it));
            let line = uplinks.all.iter().find(is_its_router);
            io::Result::Ok(name_server(
                uplinks,
                dns,
                servers,
                line.map(Arc::as_ref),
                !configured.is_empty(),
            ))
        };
        let servers = uplinks.sockets.name_servers(configured);

        let mut local = Vec::new();
        for server in servers
            .iter()
            .skip(1)
            .filter(|server| !uplinks.is_external(server.ip()))
        {
            local.push(by_system_routing(&[*server], &[*server])?);
        }

        let mut public = BTreeMap::new();
        for line in uplinks.all.iter().filter(|line| line.spec.source.is_some()) {
            let mut reached = servers.clone();
            reached.retain(|server| uplinks.is_external(server.ip()) && line.spec.can_reach(server.ip()));
            if !reached.is_empty() {
                let dns = line.dns(&reached, dnssec.clone())?;
                public.insert(
                    line.spec.name.clone(),
                    name_server(uplinks, dns, &reached, Some(line), true),
                );
            }
        }

        Ok(Self {
            scope,
            dnssec: dnssec.clone(),
            first: servers.first().map(SocketAddr::ip),
            system: by_system_routing(configured, &servers)?,
            public,
            local,
            of_lines: Mutex::default(),
            epoch: AtomicU64::new(uplinks.epoch()),
            turns: AtomicU64::new(uplinks.honesty.turns.load(Relaxed)),
        })
    }

    /// Whom to ask, in order.
    pub(super) fn choices(&self, uplinks: &Uplinks) -> Vec<Choice> {
        let system = Choice::Server(Arc::clone(&self.system));
        if is_planted(Mutant::DnsIgnoresUplinks) {
            return vec![system];
        }
        self.forget_what_is_outdated(uplinks);

        let (gateways, mut choices) = (uplinks.usable_gateways(self.scope), Vec::new());
        for route in self
            .first
            .into_iter()
            .flat_map(|first| uplinks.routes(first, self.scope))
        {
            let choice = match route {
                Route::System => Some(system.clone()),
                Route::Uplink(name) => Some(Choice::Server(Arc::clone(
                    self.public.get(&name).unwrap_or(&self.system),
                ))),
                Route::Gateway(node) => {
                    let gateway = gateways.iter().find(|gateway| gateway.node == node);
                    gateway.map(|gateway| Choice::Gateway(Arc::clone(&gateway.dns)))
                }
            };
            choice.into_iter().for_each(|choice| choice.add_to(&mut choices));
        }
        if choices.is_empty() {
            choices.push(system.clone());
        }

        if uplinks.needs_standby_resolvers() {
            self.add_standbys(uplinks, &mut choices);
        }
        system.add_to(&mut choices);
        choices
    }

    pub(super) fn add_standbys(&self, uplinks: &Uplinks, choices: &mut Vec<Choice>) {
        let mut lines = uplinks.preferred();
        lines.retain(|line| line.is_usable());
        let has_free_dns = lines.iter().any(|line| !line.spec.is_metered && !line.has_liars());

        let mut servers = Vec::new();
        for line in lines.iter().filter(|line| !line.spec.is_metered || !has_free_dns) {
            servers.extend(self.public.get(&line.spec.name).cloned());
            servers.extend(self.of_line(uplinks, line));
        }
        servers.extend(self.local.iter().cloned());

        for server in servers {
            Choice::Server(server).add_to(choices);
        }
        for gateway in uplinks.usable_gateways(self.scope) {
            Choice::Gateway(gateway.dns).add_to(choices);
        }
    }

    fn of_line(&self, uplinks: &Uplinks, line: &Uplink) -> Option<Arc<NameServer>> {
        let (addresses, mut of_lines) = (line.resolvers(), self.of_lines.lock());
        if let Some((_, server)) = of_lines.get(&line.spec.name).filter(|(known, _)| *known == addresses) {
            return Some(Arc::clone(server));
        }
        if addresses.is_empty() {
            return None;
        }

        let dns = line.dns(&addresses, self.dnssec.clone());
        let dns = dns.inspect_err(|error| tracing::warn!(uplink = line.spec.name, %error, "cannot set up a resolver"));
        let server = name_server(uplinks, dns.ok()?, &addresses, Some(line), true);
        of_lines.insert(line.spec.name.clone(), (addresses, Arc::clone(&server)));
        Some(server)
    }

    fn forget_what_is_outdated(&self, uplinks: &Uplinks) {
        let (epoch, turns) = (uplinks.epoch(), uplinks.honesty.turns.load(Relaxed));
        let has_lied = self.turns.swap(turns, Relaxed) != turns;
        if self.epoch.swap(epoch, Relaxed) == epoch && !has_lied {
            return;
        }

        let of_lines = self.of_lines.lock();
        let bound = self.public.values().chain(of_lines.values().map(|(_, server)| server));
        for server in bound.chain(&self.local).chain([&self.system]) {
            match has_lied {
                true => server.dns.forget_answers(),
                false => server.dns.forget_failures(),
            }
        }
    }
}

/// `is_configured`: the operator has named these servers, and not the system.
fn name_server(
    uplinks: &Uplinks,
    dns: Arc<dyn Dns>,
    servers: &[SocketAddr],
    line: Option<&Uplink>,
    is_configured: bool,
) -> Arc<NameServer> {
    let place = match servers.first().map(SocketAddr::ip) {
        Some(first) if uplinks.sockets.is_on_internet(first) => Place::Internet,
        Some(first) if first.is_loopback() && is_configured => Place::Local,
        _ => Place::Lan,
    };
    Arc::new(NameServer {
        dns,
        label: Vec::from_iter(servers.iter().map(|server| server.ip().to_string())).join(", "),
        place,
        line: line.map(|line| line.spec.name.clone()),
        tested: tokio::sync::Mutex::default(),
    })
}
