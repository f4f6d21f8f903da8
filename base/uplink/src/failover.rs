//! The order of routes to a destination, and staggered attempts over them, as in RFC 8305 5.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::{BoxFuture, NodeId};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use listener::BoxStream;
use outbound::Outbound;
use tokio::time::{Instant, sleep, sleep_until};

use crate::line::{Rank, Standing};
use crate::stalls::Step;
use crate::stream::SUSPECT_AFTER;
use crate::{Gateway, Spec, State, Uplink, Uplinks};

/// The routes that some traffic may take, besides this node's unmetered uplinks.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Metered uplinks.
    pub metered: bool,
    /// Other nodes. Traffic from another node never goes on to a third, so it cannot loop.
    pub gateways: bool,
}

impl Scope {
    /// Every route.
    pub const ALL: Self = Self {
        metered: true,
        gateways: true,
    };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// System routing, where it takes none of the uplinks.
    System,
    Uplink(String),
    Gateway(NodeId),
}

/// An attempt that has not started.
pub(crate) type Attempt<'a, T, E> = BoxFuture<'a, Result<T, E>>;

impl Uplinks {
    /// Connections over the best route that answers.
    #[must_use]
    pub fn outbound(self: &Arc<Self>) -> Arc<dyn Outbound> {
        self.outbound_within(Scope::ALL)
    }

    /// The same, except that they fail instead of using a metered uplink. Only a smart host or an edge is worth one.
    #[must_use]
    pub fn unmetered_outbound(self: &Arc<Self>) -> Arc<dyn Outbound> {
        self.outbound_within(Scope {
            metered: false,
            gateways: true,
        })
    }

    /// The same within any scope.
    #[must_use]
    pub fn outbound_within(self: &Arc<Self>, scope: Scope) -> Arc<dyn Outbound> {
        let uplinks = Arc::clone(self);
        Arc::new(Connector { uplinks, scope })
    }

    /// Connections through the other nodes of the site, whatever the state of this node's own uplinks.
    #[must_use]
    pub fn outbound_by_gateways(self: &Arc<Self>) -> Arc<dyn Outbound> {
        Arc::new(Neighbours(Arc::clone(self)))
    }

    /// Best first. Among equals, the system's choice wins, because servers may know this node by that address.
    pub(crate) fn routes(&self, to: IpAddr, scope: Scope) -> Vec<Route> {
        let is_configured = self.get("").is_none();
        if !(self.sockets.is_on_internet(to) || is_configured && self.allow_private) {
            return vec![Route::System];
        }
        let system = self
            .all
            .iter()
            .filter(|uplink| !is_configured || self.sockets.is_system_route(&uplink.spec, to));
        let system = system.min_by_key(|uplink| !uplink.spec.can_reach(to));
        let mut own = self.preferred();
        own.retain(|uplink| uplink.spec.can_reach(to) && (scope.metered || !uplink.spec.is_metered));
        if own
            .iter()
            .any(|uplink| !uplink.spec.is_metered && uplink.state() == State::Up)
        {
            own.retain(|uplink| !uplink.spec.is_metered && uplink.is_usable());
        }
        let mut ranked = Vec::new();
        for uplink in own {
            let mut rank = uplink.rank();
            if self.shares_a_weak_line() {
                rank.standing = Standing::Weak;
            }
            let is_other = system.is_none_or(|system| system.spec != uplink.spec);
            ranked.push(((rank, is_other), Route::Uplink(uplink.spec.name.clone())));
        }
        for gateway in self.usable_gateways(scope) {
            let rank = Rank {
                is_down: false,
                is_metered: gateway.is_metered,
                standing: if gateway.is_weak {
                    Standing::Weak
                } else {
                    Standing::Unproven
                },
            };
            ranked.push(((rank, true), Route::Gateway(gateway.node)));
        }
        // An uplink has one address family. The system routes the other, which shares the fate and the cost of its line.
        let is_open = |line: &Uplink| match line.spec.is_metered {
            true => scope.metered && !self.has_unmetered(),
            false => line.is_usable() || self.is_offline(),
        };
        if system.is_none_or(|line| !line.spec.can_reach(to) && is_open(line)) {
            ranked.push((Default::default(), Route::System));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, route)| route).collect()
    }

    pub(crate) fn usable_gateways(&self, scope: Scope) -> Vec<Gateway> {
        let is_sound = |uplink: &Arc<Uplink>| !uplink.spec.is_metered && uplink.is_usable() && !uplink.is_weak();
        if !scope.gateways || (self.all.iter().any(is_sound) && !self.shares_a_weak_line()) {
            return Vec::new();
        }
        let may_pay = scope.metered && !self.has_unmetered();
        let mut gateways = self.gateways.lock().clone();
        gateways.retain(|gateway| may_pay || !gateway.is_metered);
        gateways
    }

    /// Whether this node has only system routing, which may lead over a line that a gateway avoids.
    fn shares_a_weak_line(&self) -> bool {
        self.get("").is_some() && self.gateways.lock().iter().any(|gateway| gateway.avoids_a_line)
    }

    /// Whether all mail may depend on a server, which makes it worth a metered uplink.
    fn is_essential(&self, server: SocketAddr) -> bool {
        let is_edge = self
            .edges
            .lock()
            .iter()
            .any(|edge| edge.addresses.contains(&server.ip()));
        is_edge || SUBMISSION_PORTS.contains(&server.port()) || self.is_smart_host(server)
    }

    /// The routes that are left for a server when the unmetered uplinks pass their probes, and still do not lead to it.
    fn last_resorts(&self, server: SocketAddr, scope: Scope) -> Vec<Route> {
        let is_essential = self.is_essential(server);
        let mut routes = Vec::new();
        if !self.has_unmetered() || !self.sockets.is_on_internet(server.ip()) {
            return routes;
        }

        if scope.gateways && self.get("").is_some() && (is_essential || self.is_obstructed(server)) {
            let mut gateways = self.gateways.lock().clone();
            gateways.retain(|gateway| is_essential || !gateway.is_metered);
            routes.extend(gateways.iter().map(|gateway| Route::Gateway(gateway.node)));
        }
        if is_essential {
            let mut spares = self.preferred();
            spares.retain(|uplink| uplink.spec.is_metered && uplink.spec.can_reach(server.ip()));
            routes.extend(spares.iter().map(|uplink| Route::Uplink(uplink.spec.name.clone())));
        }
        routes
    }

    /// Whether every unmetered uplink that is in use has let this server down, or is behind a captive portal.
    fn is_obstructed(&self, server: SocketAddr) -> bool {
        let mut lines = self.all.iter().filter(|line| !line.spec.is_metered && line.is_usable());
        lines.all(|line| line.has_liars() || line.facts.lock().stalls.is_obstructed(server))
    }

    /// Notes that a last resort has reached a server, and the unmetered uplinks have not.
    fn blame_unmetered(&self, server: SocketAddr) {
        for line in self
            .all
            .iter()
            .filter(|line| !line.spec.is_metered && line.state() == State::Up)
        {
            let mut facts = line.facts.lock();
            facts.stalls.add(server, Step::Connection, false, true);
            let is_blamed = facts.stalls.succeed_elsewhere(server, Step::Connection);
            drop(facts);
            if is_blamed {
                line.announce_stalls();
            }
        }
    }

    /// Starts the attempts of `plan` one after another, each when the last has failed or has had `delay`, and returns the
    /// first success. It starts over whenever the uplinks change. If all fail and that `may_be_line`, it waits for a
    /// probe, which may open other routes.
    ///
    /// # Errors
    /// The first error; `None` if the plan is empty.
    pub(crate) async fn race<'a, T, E>(
        &self,
        delay: Duration,
        mut may_be_line: bool,
        plan: impl Fn() -> Vec<Attempt<'a, T, E>>,
    ) -> Result<T, Option<E>> {
        let mut changes = self.changes();
        'plan: loop {
            changes.mark_unchanged();
            let (mut waiting, mut running, mut failure) = (plan().into_iter(), FuturesUnordered::new(), None);
            let mut suspicion = std::pin::pin!(sleep(SUSPECT_AFTER));
            let mut has_suspected = false;
            running.extend(waiting.next());
            while !running.is_empty() {
                tokio::select! {
                    biased;
                    Some(result) = running.next() => match result {
                        Ok(value) => return Ok(value),
                        Err(error) => failure = failure.or(Some(error)),
                    },
                    _ = changes.changed() => continue 'plan,
                    () = sleep(delay), if waiting.len() > 0 => {}
                    () = &mut suspicion, if !has_suspected => {
                        has_suspected = true;
                        self.all.iter().for_each(|uplink| uplink.suspect());
                        continue;
                    }
                }
                running.extend(waiting.next());
            }
            if self.has_alternatives() && std::mem::take(&mut may_be_line) {
                join_all(Vec::from_iter(self.all.iter().map(|uplink| uplink.verify()))).await;
            }
            if !changes.has_changed().unwrap_or(false) {
                return Err(failure);
            }
        }
    }
}

struct Connector {
    uplinks: Arc<Uplinks>,
    scope: Scope,
}

#[async_trait]
impl Outbound for Connector {
    async fn connect(&self, to: SocketAddr) -> io::Result<BoxStream> {
        // Many hosts have no route for IPv6, which says nothing about their lines.
        let may_be_line = to.is_ipv4() && outbound::is_public(to.ip());
        let begun = Instant::now();
        let raced = self
            .uplinks
            .race(SUSPECT_AFTER, may_be_line, || self.plan(to, begun))
            .await;
        let no_route = || {
            io::Error::new(
                io::ErrorKind::NetworkDown,
                "the uplinks for this address are down, drained or metered",
            )
        };
        raced.map_err(|error| error.unwrap_or_else(no_route))
    }

    fn distrust(&self, address: SocketAddr) {
        if let Some(Route::Uplink(name)) = self.usual_routes(address).first()
            && let Some(line) = self.uplinks.get(name)
        {
            line.facts.lock().stalls.add_reset(address);
        }
    }
}

impl Connector {
    fn plan(&self, to: SocketAddr, begun: Instant) -> Vec<Attempt<'_, BoxStream, io::Error>> {
        let usual = self.usual_routes(to);
        let mut last_resorts = self.uplinks.last_resorts(to, self.scope);
        last_resorts.retain(|route| !usual.contains(route));

        let mut attempts: Vec<Attempt<'_, _, _>> = Vec::new();
        if self.uplinks.is_obstructed(to) {
            for route in last_resorts.drain(..) {
                attempts.extend(self.attempt(to, route, false));
            }
        }
        for route in usual {
            let is_detour = !attempts.is_empty();
            attempts.extend(self.attempt(to, route, is_detour));
        }
        for attempt in last_resorts
            .into_iter()
            .filter_map(|route| self.attempt(to, route, false))
        {
            attempts.push(Box::pin(async move {
                sleep_until(begun + LAST_RESORT_DELAY).await;
                let stream = attempt.await?;
                self.uplinks.blame_unmetered(to);
                Ok(stream)
            }));
        }
        attempts
    }

    fn usual_routes(&self, to: SocketAddr) -> Vec<Route> {
        let mut routes = self.uplinks.routes(to.ip(), self.scope);

        let mut detours = self.uplinks.detours.lock();
        detours.retain(|_, (_, since)| since.elapsed() < DETOUR_LIFETIME);
        routes.sort_by_key(|route| detours.get(&to).is_none_or(|(detour, _)| detour != route));
        drop(detours);

        routes.sort_by_cached_key(|route| match route {
            Route::Uplink(name) => self
                .uplinks
                .get(name)
                .map_or(0, |line| line.facts.lock().stalls.count(to)),
            Route::System | Route::Gateway(_) => 0,
        });
        routes
    }

    fn attempt(&self, to: SocketAddr, route: Route, is_detour: bool) -> Option<Attempt<'_, BoxStream, io::Error>> {
        let outbound = match &route {
            Route::System => self.uplinks.sockets.outbound(&Spec::default()),
            Route::Uplink(name) => self.uplinks.get(name)?.outbound(),
            Route::Gateway(node) => {
                let gateways = self.uplinks.gateways.lock();
                Arc::clone(&gateways.iter().find(|gateway| gateway.node == *node)?.outbound)
            }
        };
        Some(Box::pin(async move {
            let stream = outbound.connect(to).await?;
            let mut detours = self.uplinks.detours.lock();
            if is_detour && detours.len() < DETOURS_MAX {
                detours.insert(to, (route, Instant::now()));
            }
            Ok(stream)
        }))
    }
}

/// Connections through the other nodes of the site only.
struct Neighbours(Arc<Uplinks>);

#[async_trait]
impl Outbound for Neighbours {
    async fn connect(&self, to: SocketAddr) -> io::Result<BoxStream> {
        let plan = || {
            let mut gateways = self.0.gateways.lock().clone();
            gateways.sort_by_key(|gateway| (gateway.is_metered, gateway.is_weak));
            let attempt =
                |gateway: Gateway| -> Attempt<'_, _, _> { Box::pin(async move { gateway.outbound.connect(to).await }) };
            gateways.into_iter().map(attempt).collect()
        };
        let raced = self.0.race(SUSPECT_AFTER, false, plan).await;
        raced.map_err(|error| error.unwrap_or_else(|| io::ErrorKind::NetworkUnreachable.into()))
    }
}

/// How long a destination keeps a route that was not the first choice.
const DETOUR_LIFETIME: Duration = Duration::from_secs(60);
const DETOURS_MAX: usize = 256;
/// Longer than it takes to notice a line that has just died, and shorter than the time that mail has to connect.
const LAST_RESORT_DELAY: Duration = Duration::from_secs(7);
/// Only a smart host is reached at these.
const SUBMISSION_PORTS: [u16; 2] = [465, 587];
