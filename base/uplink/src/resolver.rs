//! DNS that fails over with the uplinks.
//!
//! The node's resolver is always asked first: it may know internal names, and DNS lists may answer only it. A public
//! one is asked over the best uplink. One in the LAN may have died with a line, so during an outage the standbys follow:
//! the other configured resolvers, those of the working lines, and the gateways.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use core_types::mutants::{Mutant, is_planted};
use core_types::{BoxFuture, Domain};
use dns::{Addresses, Answer, Dns, DnsError, Dnssec, MailExchanger, RecordType, TrafficCounter, Validated};

use crate::failover::{Attempt, Route};
use crate::stream::SUSPECT_AFTER;
use crate::{Scope, Spec, Uplinks};

impl Uplinks {
    /// A resolver that asks the `configured` servers, or else the system's.
    ///
    /// # Errors
    /// It cannot be set up.
    pub fn dns(self: &Arc<Self>, configured: &[SocketAddr], dnssec: &Dnssec, scope: Scope) -> io::Result<Arc<dyn Dns>> {
        let by_system_routing = |servers: &[SocketAddr]| {
            self.sockets
                .dns(&Spec::default(), servers, dnssec.clone(), &TrafficCounter::default())
        };
        let servers = self.sockets.name_servers(configured);
        let mut resolver = Resolver {
            uplinks: Arc::clone(self),
            scope,
            first: servers.first().map(SocketAddr::ip),
            system: by_system_routing(configured)?,
            public: BTreeMap::new(),
            local: Vec::new(),
            of_lines: BTreeMap::new(),
            epoch: AtomicU64::new(self.epoch()),
            is_first_failing: AtomicBool::new(false),
        };
        for server in servers.iter().skip(1).filter(|server| !self.is_external(server.ip())) {
            resolver.local.push(by_system_routing(&[*server])?);
        }
        for uplink in &self.all {
            let line = &uplink.spec;
            let mut public = servers.clone();
            public.retain(|server| self.is_external(server.ip()) && line.can_reach(server.ip()));
            if !public.is_empty() && line.source.is_some() {
                resolver
                    .public
                    .insert(line.name.clone(), uplink.dns(&public, dnssec.clone())?);
            }
            if !line.resolvers.is_empty() {
                resolver
                    .of_lines
                    .insert(line.name.clone(), uplink.dns(&line.resolvers, dnssec.clone())?);
            }
        }
        Ok(Arc::new(resolver))
    }
}

struct Resolver {
    uplinks: Arc<Uplinks>,
    scope: Scope,
    /// The address of the first server.
    first: Option<IpAddr>,
    /// All servers, by system routing. It follows changes of the system's list.
    system: Arc<dyn Dns>,
    /// The public servers, over each uplink.
    public: BTreeMap<String, Arc<dyn Dns>>,
    /// Each further server in the LAN.
    local: Vec<Arc<dyn Dns>>,
    /// The uplinks' own servers.
    of_lines: BTreeMap<String, Arc<dyn Dns>>,
    epoch: AtomicU64,
    /// Whether the last answer came from a later choice.
    is_first_failing: AtomicBool,
}

impl Resolver {
    /// Whom to ask, in order.
    fn choices(&self) -> Vec<Arc<dyn Dns>> {
        if is_planted(Mutant::DnsIgnoresUplinks) {
            return vec![Arc::clone(&self.system)];
        }
        if self.epoch.swap(self.uplinks.epoch(), Relaxed) != self.uplinks.epoch() {
            let bound = self.public.values().chain(self.of_lines.values());
            bound
                .chain(&self.local)
                .chain([&self.system])
                .for_each(|dns| dns.forget_failures());
        }
        let gateways = self.uplinks.usable_gateways(self.scope);
        let routes = self.first.map(|first| self.uplinks.routes(first, self.scope));
        let mut all = Vec::from_iter(routes.iter().flatten().filter_map(|route| match route {
            Route::System => Some(&self.system),
            Route::Uplink(name) => self.public.get(name).or(Some(&self.system)),
            Route::Gateway(node) => Some(&gateways.iter().find(|gateway| gateway.node == *node)?.dns),
        }));
        if all.is_empty() {
            all.push(&self.system);
        }
        if self.uplinks.needs_standby_resolvers() {
            for line in self.uplinks.preferred().iter().filter(|line| line.is_usable()) {
                if !line.spec.is_metered || !self.uplinks.has_unmetered() {
                    all.extend(self.public.get(&line.spec.name));
                    all.extend(self.of_lines.get(&line.spec.name));
                }
            }
            all.extend(&self.local);
            all.extend(gateways.iter().map(|gateway| &gateway.dns));
        }
        all.push(&self.system);
        let mut choices: Vec<Arc<dyn Dns>> = Vec::new();
        for dns in all {
            if !choices.iter().any(|chosen| Arc::ptr_eq(chosen, dns)) {
                choices.push(Arc::clone(dns));
            }
        }
        choices
    }

    async fn ask<'a, T: Send + 'a>(
        &'a self,
        query: impl Fn(Arc<dyn Dns>) -> BoxFuture<'a, Result<T, DnsError>> + Sync,
    ) -> Result<T, DnsError> {
        let attempt = |(place, dns): (usize, Arc<dyn Dns>)| -> Attempt<'a, _, _> {
            let answer = query(dns);
            Box::pin(async move {
                match answer.await {
                    Err(error) if !error.is_answer() => Err(error),
                    answer => Ok((place, answer)),
                }
            })
        };
        let delay = if self.is_first_failing.load(Relaxed) {
            HEAD_START
        } else {
            SUSPECT_AFTER
        };
        let plan = || self.choices().into_iter().enumerate().map(attempt).collect();
        let no_server = || DnsError::Unavailable("no name server is configured".to_owned());
        let raced = self.uplinks.race(delay, true, plan).await;
        let (place, answer) = raced.map_err(|error| error.unwrap_or_else(no_server))?;
        self.is_first_failing.store(place > 0, Relaxed);
        answer
    }
}

#[async_trait]
impl Dns for Resolver {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.mail_exchangers(domain).await }))
            .await
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.addresses(host).await })).await
    }

    async fn names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.names(address).await })).await
    }

    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.lookup(name, kind).await }))
            .await
    }

    async fn published(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.published(name, kind).await }))
            .await
    }

    async fn published_addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.published_addresses(host).await }))
            .await
    }

    async fn published_names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.published_names(address).await }))
            .await
    }

    async fn validated(&self, name: &str, kind: RecordType) -> Result<Validated, DnsError> {
        self.ask(|dns| Box::pin(async move { dns.validated(name, kind).await }))
            .await
    }
}

/// The lead of a resolver that is failing: enough for one in the LAN to answer for its own zones.
const HEAD_START: Duration = Duration::from_millis(50);
