//! A session at the node: heartbeats, the edge's offers and notices, and its list of members.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use quinn::UdpStats;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::dial::Link;
use super::{Client, Host, REQUEST_TIMEOUT, RETRY_DELAY_MAX};
use crate::protocol::{Notice, Offer, Request, digest, receive, send};
use crate::quic::{IDLE_TIMEOUT_MAX, Stream};
use crate::{Error, Line};

pub(super) struct Session {
    pub(super) link: Link,
    pub(super) control: Stream,
}

/// How closely a session is watched.
pub(super) struct Pace {
    heartbeat: Duration,
    /// From an unanswered heartbeat until the node gives the session up.
    patience: Duration,
    /// Until the edge gives it up.
    pub(super) idle_timeout: Duration,
}

impl Pace {
    pub(super) const fn of(line: &Line) -> Self {
        match line {
            Line::Unmetered(_) => Self {
                heartbeat: Duration::from_secs(2),
                patience: Duration::from_secs(4),
                idle_timeout: Duration::from_secs(20),
            },
            // Often enough for a NAT that forgets UDP after 30 seconds.
            Line::Metered(_) | Line::Neighbour => Self {
                heartbeat: Duration::from_secs(20),
                patience: Duration::from_secs(6),
                idle_timeout: IDLE_TIMEOUT_MAX,
            },
        }
    }
}

impl Client {
    pub(super) async fn serve(self: Arc<Self>, session: Session) -> Error {
        let Session { link, control } = session;
        let members_digest = watch::Sender::new(None);
        let Err(error) = tokio::select! {
            biased;
            ended = self.send_heartbeats(&link) => ended,
            ended = self.accept_offers(&link) => ended,
            ended = read_notices(&link, control, &members_digest) => ended,
            ended = self.update_members(members_digest.subscribe()) => ended,
        };
        error
    }

    async fn send_heartbeats(&self, link: &Link) -> Result<Infallible, Error> {
        let (connection, pace) = (&link.connection, Pace::of(&link.route.line));
        let (mut changes, mut counted) = (self.host.uplinks().changes(), (0, 0));
        let header_bytes = if connection.remote_address().is_ipv4() { 28 } else { 48 };
        let on_wire = |stats: UdpStats| stats.bytes + stats.datagrams * header_bytes;
        loop {
            let probe = pin!(self.probe.notified());
            let (acks, mut waited) = (connection.stats().frame_rx.acks, Duration::ZERO);
            connection
                .send_datagram(Bytes::copy_from_slice(&[self.health.load(Relaxed)]))
                .map_err(Error::failed)?;
            // In steps, so that a pause of this process does not count as the edge's silence.
            while connection.stats().frame_rx.acks == acks {
                if waited >= pace.patience {
                    return Err(Error::Silent);
                }
                if let Some(uplink) = link.route.uplink.as_ref().filter(|_| waited == SUSPECT_AFTER) {
                    uplink.suspect();
                }
                sleep(POLL_INTERVAL).await;
                waited += POLL_INTERVAL;
            }
            if let Some(uplink) = &link.route.uplink {
                uplink.confirm();
                // The uplink counts TCP by itself.
                if link.tunnel.is_none() {
                    let stats = connection.stats();
                    let total = (on_wire(stats.udp_tx), on_wire(stats.udp_rx));
                    uplink.traffic.add(total.0 - counted.0, total.1 - counted.1);
                    counted = total;
                }
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {}
                _ = timeout(pace.heartbeat, probe) => {}
            }
        }
    }

    async fn accept_offers(&self, link: &Link) -> Result<Infallible, Error> {
        let (mut offers, is_metered) = (JoinSet::new(), !link.route.line.is_unmetered());
        loop {
            let stream = Stream::accept(&link.connection).await?;
            while offers.try_join_next().is_some() {}
            let answering = answer_offer(Arc::clone(&self.host), stream, is_metered);
            offers.spawn(timeout(REQUEST_TIMEOUT, answering));
        }
    }

    /// Replaces the edge's list whenever it differs. An outdated replica must not restore a removed node.
    async fn update_members(&self, mut listed: watch::Receiver<Option<[u8; 32]>>) -> Result<Infallible, Error> {
        loop {
            let _ = timeout(MEMBERS_INTERVAL, listed.changed()).await;
            let Some(listed) = *listed.borrow() else { continue };
            let differs = |members: &crate::Members| !members.is_empty() && digest(members) != listed;
            if !self.host.members().await.is_some_and(|members| differs(&members)) {
                continue;
            }
            if !self.host.confirm().await {
                sleep(REQUEST_TIMEOUT).await;
            } else if let Some(members) = self.host.members().await.filter(differs)
                && let Err(error) = self.ask::<()>(Request::SetMembers(members)).await
            {
                tracing::warn!(edge = self.target.name, %error, "cannot update the edge's list of nodes");
                sleep(RETRY_DELAY_MAX).await;
            }
        }
    }
}

async fn read_notices(
    link: &Link,
    mut control: Stream,
    members_digest: &watch::Sender<Option<[u8; 32]>>,
) -> Result<Infallible, Error> {
    loop {
        let notice: Notice = receive(&mut control).await?;
        members_digest.send_replace(Some(notice.members_digest));
        if let Some(uplink) = &link.route.uplink
            && uplink.spec.can_reach(notice.observed)
            && outbound::is_public(notice.observed)
        {
            uplink.set_observed(notice.observed.to_canonical());
        }
        // Bounds the work that an edge can cause.
        sleep(POLL_INTERVAL).await;
    }
}

async fn answer_offer(host: Arc<dyn Host>, mut stream: Stream, is_metered: bool) -> Result<(), Error> {
    match receive(&mut stream).await? {
        Offer::Client { port, from } => {
            let place = match host.listener(port) {
                Some(listener) => listener.reserve_owned().await.ok(),
                None => None,
            };
            send(&mut stream, &place.is_some()).await?;
            if let Some(place) = place {
                place.send((Box::new(stream), outside(from)));
            }
        }
        Offer::Peer { from } => {
            send(&mut stream, &true).await?;
            host.accept_peer(Box::new(stream), outside(from), is_metered);
        }
    }
    Ok(())
}

/// Loopback and private addresses are exempt from limits and checks, so an edge may not report one.
fn outside(reported: SocketAddr) -> SocketAddr {
    let address = match outbound::is_public(reported.ip()) {
        true => reported.ip().to_canonical(),
        false => DUMMY_ADDRESS.into(),
    };
    SocketAddr::new(address, reported.port())
}

/// The IPv4 dummy address of RFC 7600.
const DUMMY_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// From an unanswered heartbeat until the line is probed.
const SUSPECT_AFTER: Duration = POLL_INTERVAL.saturating_mul(6);
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);
