//! Dials an edge. The attempts by each line, address and protocol overlap, and the first handshake wins.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use core_types::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use listener::BoxStream;
use outbound::Outbound;
use quinn::{Connection, ConnectionError, Endpoint, EndpointConfig, TokioRuntime, TransportErrorCode};
use ring::signature::Ed25519KeyPair;
use rustls::AlertDescription;
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};
use transport::Tunnel;
use uplink::{State, Uplink};

use super::session::{Pace, Session};
use super::{Client, RETRY_DELAY_MAX};
use crate::protocol::{Answer, Hello, Purpose, TCP_PREFACE, receive, send};
use crate::quic::{self, Stream};
use crate::{Error, Line};

/// One way to the edge.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) line: Line,
    /// `None` through a neighbour, which carries only TCP.
    pub(super) uplink: Option<Arc<Uplink>>,
    outbound: Arc<dyn Outbound>,
}

impl Route {
    fn is_down(&self) -> bool {
        self.uplink.as_ref().is_some_and(|uplink| uplink.state() == State::Down)
    }

    fn is_weak(&self) -> bool {
        self.uplink.as_ref().is_some_and(|uplink| uplink.is_weak())
    }

    fn through_neighbour(outbound: Arc<dyn Outbound>) -> Self {
        Self {
            line: Line::Neighbour,
            uplink: None,
            outbound,
        }
    }
}

/// A QUIC connection to the edge. Dropping it closes the connection, although streams refer to it.
pub(super) struct Link {
    pub(super) connection: Connection,
    pub(super) route: Route,
    pub(super) tunnel: Option<Tunnel>,
}

impl Drop for Link {
    fn drop(&mut self) {
        quic::close(&self.connection);
    }
}

impl Client {
    /// Best first.
    pub(super) fn routes(&self) -> Vec<Route> {
        let uplinks = self.host.uplinks();
        let mut routes = Vec::from_iter(uplinks.preferred().into_iter().map(|uplink| Route {
            line: match uplink.spec.is_metered {
                true => Line::Metered(uplink.spec.name.clone()),
                false => Line::Unmetered(uplink.spec.name.clone()),
            },
            outbound: uplink.outbound(),
            uplink: Some(uplink),
        }));
        if routes.iter().all(Route::is_down) {
            routes.insert(0, Route::through_neighbour(uplinks.outbound()));
        } else if uplinks.get("").is_some() && uplinks.has_gateways() {
            // The default route may pass its probes, and still not lead to the edge.
            routes.push(Route::through_neighbour(uplinks.outbound_by_gateways()));
        }
        routes
    }

    /// Dials by all routes, and starts over when a line goes down or returns.
    pub(super) async fn dial_any(&self, mut failures: u32) -> Result<Session, Error> {
        let mut changes = self.host.uplinks().changes();
        let states = |routes: &[Route]| Vec::from_iter(routes.iter().map(|it| (it.line.clone(), it.is_down())));
        loop {
            let routes = self.routes();
            let before = states(&routes);
            let changed = async { while changes.changed().await.is_ok() && states(&self.routes()) == before {} };
            tokio::select! {
                biased;
                result = self.dial(routes, Purpose::Replace, failures) => return result,
                () = changed => failures = 0,
            }
        }
    }

    /// Waits for a session on a cheaper or sounder line than `current`, or on any other once `current` is drained.
    pub(super) async fn dial_better(&self, current: &Line) -> Session {
        let (mut changes, mut failures) = (self.host.uplinks().changes(), 0_u32);
        loop {
            let mut routes = self.routes();
            let is_in_service = routes.iter().any(|route| route.line == *current);
            let is_weak = routes.iter().any(|route| route.line == *current && route.is_weak());
            let is_better = |route: &Route| (route.line.cost(), route.is_weak()) < (current.cost(), is_weak);
            routes.retain(|route| !route.is_down() && (is_better(route) || !is_in_service));
            if let Ok(session) = self.dial(routes, Purpose::Move, failures).await {
                return session;
            }
            failures = tokio::select! {
                biased;
                Ok(()) = changes.changed() => 0,
                () = sleep(RETRY_DELAY_MAX) => failures.wrapping_add(1),
            };
        }
    }

    pub(super) fn dial(
        &self,
        routes: Vec<Route>,
        purpose: Purpose,
        failures: u32,
    ) -> BoxFuture<'_, Result<Session, Error>> {
        Box::pin(async move {
            let link = self.race(&routes, failures).await?;
            let session = timeout(HANDSHAKE_TIMEOUT, self.log_in(link, purpose)).await;
            session.map_err(|_| Error::Silent)?
        })
    }

    async fn race(&self, routes: &[Route], failures: u32) -> Result<Link, Error> {
        let mut attempts = FuturesUnordered::new();
        for (rank, route) in (0..).zip(routes) {
            let is_frugal = !route.line.is_unmetered() && failures % FULL_ATTEMPT_PERIOD >= FULL_ATTEMPTS;
            for (order, &address) in (0..).zip(&self.target.addresses) {
                attempts.push(async move {
                    sleep(LINE_DELAY * rank + ADDRESS_DELAY * order).await;
                    // While the edge is down, a SYN costs a twentieth of QUIC's first packet.
                    if is_frugal {
                        let probed = timeout(PROBE_TIMEOUT, route.outbound.connect(address)).await;
                        probed.map_err(|_| Error::Silent)??;
                    }
                    let link = timeout(HANDSHAKE_TIMEOUT, self.attempt(route, address)).await;
                    link.map_err(|_| Error::Silent)?
                });
            }
        }
        let mut failure = Error::Silent;
        while let Some(result) = attempts.next().await {
            match result {
                Ok(link) => return Ok(link),
                Err(Error::WrongKey) => failure = Error::WrongKey,
                Err(error) => tracing::debug!(edge = self.target.name, %error, "an attempt to connect failed"),
            }
        }
        Err(failure)
    }

    async fn attempt(&self, route: &Route, address: SocketAddr) -> Result<Link, Error> {
        let udp: BoxFuture<'_, Result<Link, Error>> = Box::pin(async move {
            let spec = &route.uplink.as_ref().ok_or(Error::Silent)?.spec;
            let source = spec.source.filter(|source| !source.is_unspecified());
            let source = source.unwrap_or(match address {
                SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
                SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
            });
            let socket = self.host.bind(SocketAddr::new(source, 0), spec.device.as_deref())?;
            let endpoint = Endpoint::new(EndpointConfig::default(), None, socket, Arc::new(TokioRuntime))?;
            self.shake_hands(endpoint, None, route, address).await
        });
        let tcp = Box::pin(async move {
            if route.uplink.is_some() {
                sleep(TCP_DELAY).await;
            }
            let mut stream: BoxStream = route.outbound.connect(address).await?;
            stream.write_all(TCP_PREFACE).await?;
            let tunnel = Tunnel::over(Box::new(stream), address, None)?;
            self.shake_hands(tunnel.endpoint.clone(), Some(tunnel), route, address)
                .await
        });
        match futures_util::future::select_all([udp, tcp]).await {
            (decided @ (Ok(_) | Err(Error::WrongKey)), ..) => decided,
            (Err(error), _, mut other) => other.pop().ok_or(error)?.await,
        }
    }

    async fn shake_hands(
        &self,
        endpoint: Endpoint,
        tunnel: Option<Tunnel>,
        route: &Route,
        address: SocketAddr,
    ) -> Result<Link, Error> {
        let config = quic::client_config(self.target.key, Pace::of(&route.line).idle_timeout)?;
        let connecting = endpoint.connect_with(config, address, "edge").map_err(Error::failed)?;
        let bad_signature = TransportErrorCode::crypto(AlertDescription::DecryptError.into());
        match connecting.await {
            Ok(connection) => Ok(Link {
                connection,
                route: route.clone(),
                tunnel,
            }),
            Err(ConnectionError::TransportError(error)) if error.code == bad_signature => Err(Error::WrongKey),
            Err(error) => Err(Error::failed(error)),
        }
    }

    async fn log_in(&self, link: Link, purpose: Purpose) -> Result<Session, Error> {
        let identity = self.host.identity();
        let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(identity.key().pkcs8()).map_err(Error::failed)?;
        let hello = Hello {
            node: identity.node(),
            key: identity.key().public(),
            key_history: identity.key_history(),
            signature: key.sign(&quic::challenge(&link.connection)?).as_ref().to_vec(),
            line: link.route.line.clone(),
            purpose,
        };
        let mut control = Stream::open(&link.connection).await?;
        send(&mut control, &hello).await?;
        receive::<Answer<()>>(&mut control).await??;
        Ok(Session { link, control })
    }
}

/// The head starts of the better line, of UDP, and of the first address.
const LINE_DELAY: Duration = Duration::from_millis(1200);
const TCP_DELAY: Duration = Duration::from_millis(600);
const ADDRESS_DELAY: Duration = Duration::from_millis(250);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_millis(1900);
/// On a metered line, only the first attempts of each period try UDP although TCP does not answer.
const FULL_ATTEMPTS: u32 = 2;
const FULL_ATTEMPT_PERIOD: u32 = 100;
