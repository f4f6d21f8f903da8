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
use tokio::time::{Instant, sleep};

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

    /// The same, except that they fail instead of using a metered uplink.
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
            let rank = (uplink.rank(), system.is_none_or(|system| system.spec != uplink.spec));
            ranked.push((rank, Route::Uplink(uplink.spec.name.clone())));
        }
        for gateway in self.usable_gateways(scope) {
            ranked.push((((false, gateway.is_metered, true), true), Route::Gateway(gateway.node)));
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
        if !scope.gateways || self.has_unmetered() {
            return Vec::new();
        }
        let mut gateways = self.gateways.lock().clone();
        gateways.retain(|gateway| scope.metered || !gateway.is_metered);
        gateways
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
            let has_spare = self.all.len() > 1 || !self.gateways.lock().is_empty();
            if has_spare && std::mem::take(&mut may_be_line) {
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
        let raced = self.uplinks.race(SUSPECT_AFTER, may_be_line, || self.plan(to)).await;
        let no_route = || {
            io::Error::new(
                io::ErrorKind::NetworkDown,
                "the uplinks for this address are down, drained or metered",
            )
        };
        raced.map_err(|error| error.unwrap_or_else(no_route))
    }
}

impl Connector {
    fn plan(&self, to: SocketAddr) -> Vec<Attempt<'_, BoxStream, io::Error>> {
        let mut routes = self.uplinks.routes(to.ip(), self.scope);
        let mut detours = self.uplinks.detours.lock();
        detours.retain(|_, (_, since)| since.elapsed() < DETOUR_LIFETIME);
        routes.sort_by_key(|route| detours.get(&to).is_none_or(|(detour, _)| detour != route));
        drop(detours);
        let mut attempts: Vec<Attempt<'_, _, _>> = Vec::new();
        for route in routes {
            let Some(outbound) = self.over(&route) else { continue };
            let is_detour = !attempts.is_empty();
            attempts.push(Box::pin(async move {
                let stream = outbound.connect(to).await?;
                let mut detours = self.uplinks.detours.lock();
                if is_detour && detours.len() < DETOURS_MAX {
                    detours.insert(to, (route, Instant::now()));
                }
                Ok(stream)
            }));
        }
        attempts
    }

    fn over(&self, route: &Route) -> Option<Arc<dyn Outbound>> {
        match route {
            Route::System => Some(self.uplinks.sockets.outbound(&Spec::default())),
            Route::Uplink(name) => Some(self.uplinks.get(name)?.outbound()),
            Route::Gateway(node) => {
                let mut gateways = self.uplinks.usable_gateways(self.scope).into_iter();
                Some(gateways.find(|gateway| gateway.node == *node)?.outbound)
            }
        }
    }
}

/// How long a destination keeps a route that was not the first choice.
const DETOUR_LIFETIME: Duration = Duration::from_secs(60);
const DETOURS_MAX: usize = 256;
