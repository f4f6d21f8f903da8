//! One request: the ways that it takes until somebody answers or its time is up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use core_types::NodeId;
use core_types::limits::FRAME_BYTES_MAX;
use tokio::time::{Instant, sleep};

use crate::frame::{Request, Route, Status};
use crate::link::{Link, RequestError, Stage};
use crate::peer::Peer;
use crate::protocol::NO_SERVICE;
use crate::rpc::{CallError, Class, ServiceId};
use crate::seal::{Exchange, Response};
use crate::transport::Inner;
use crate::wan;

/// One request on its way.
pub(crate) struct Call<'a> {
    pub(crate) inner: &'a Arc<Inner>,
    pub(crate) peer: &'a Arc<Peer>,
    pub(crate) class: Class,
    /// See [`crate::Rpc::call_by`].
    pub(crate) lane: usize,
    pub(crate) service: ServiceId,
    pub(crate) request: Bytes,
    pub(crate) stage: &'a Stage,
}

/// Where a request goes next.
enum NextHop {
    Over(Arc<Link>),
    Wait,
    None,
}

impl Call<'_> {
    pub(crate) async fn run(&self) -> Result<Bytes, CallError> {
        if self.inner.peers_source.is_remote(self.peer.node) {
            self.send_sealed().await
        } else {
            self.send(self.service, &self.request).await
        }
    }

    async fn send_sealed(&self) -> Result<Bytes, CallError> {
        let (from, to) = (self.inner.node, self.peer.node);
        let keys = self.inner.peers_source.seal_keys();
        // Once more, where the other one says that it has other keys.
        for _ in 0..2 {
            let Some(key) = self.peer.keys.best_of(&keys) else {
                break;
            };
            let exchange = Exchange::begin(key, (from, to), self.inner.entropy.as_ref());
            let sealed = exchange.seal_request(self.service, &self.request);
            let sealed = sealed.ok_or(CallError::TooLarge(self.request.len() as u64))?;
            match exchange.open_answer(self.send(ServiceId::SEALED, &sealed).await?) {
                Some(Response::Opened(status, body)) => return answered(to, status, body),
                Some(Response::OtherKeys(ids)) => {
                    self.peer.keys.hear(ids);
                    self.stage.reset();
                }
                // It was changed on the way.
                None => return Err(CallError::NoAnswer(to)),
            }
        }
        tracing::debug!(node = %to, "no key for what crosses sites is known to both");
        Err(if self.stage.is_uncertain() {
            CallError::NoAnswer(to)
        } else {
            CallError::Unreachable(to)
        })
    }

    async fn send(&self, service: ServiceId, request: &Bytes) -> Result<Bytes, CallError> {
        let to = self.peer.node;
        let mut changes = self.inner.changes.subscribe();
        let attempts = self.peer.dial().attempts;
        let time_limit = Instant::now() + DIRECT_TIMEOUT;
        let (mut failed_relays, mut hedges) = (BTreeSet::new(), 0);
        let may_repeat = service == ServiceId::SEALED && self.service.may_repeat();
        loop {
            changes.mark_unchanged();
            match self.next_hop(attempts, time_limit, &failed_relays) {
                NextHop::None if self.stage.is_uncertain() => return Err(CallError::NoAnswer(to)),
                NextHop::None => return Err(CallError::Unreachable(to)),
                NextHop::Wait => {
                    tokio::select! {
                        biased;
                        _ = changes.changed() => {}
                        // A relay that was passed over is taken then, and who does not come is given up.
                        () = sleep(DIRECT_TIMEOUT) => {}
                    }
                }
                NextHop::Over(link) => {
                    let relayed = link.node != to;
                    let header = self.header(&link, service);
                    let asked = wan::ask(self.inner, &link, header, request.clone(), self.stage);
                    let answer = tokio::select! {
                        biased;
                        answer = asked => answer,
                        // What becomes of this one is not waited for: it is asked again, another way.
                        () = self.until_path_changes(&link, &failed_relays, hedges < HEDGES_MAX), if may_repeat => {
                            hedges += 1;
                            self.repeat();
                            continue;
                        }
                    };
                    match answer {
                        Ok((Status::Unreachable, _)) if relayed => {
                            failed_relays.insert(link.node);
                            self.stage.reset();
                        }
                        // The relay's own way there has died.
                        Ok((Status::NoAnswer, _)) if relayed && may_repeat && hedges < HEDGES_MAX => {
                            hedges += 1;
                            self.repeat();
                        }
                        Ok((status, body)) => return answered(to, status, body),
                        Err(RequestError::Unsent) => {
                            if relayed {
                                failed_relays.insert(link.node);
                            }
                            self.stage.reset();
                            // The link is closed: let its owner notice.
                            tokio::task::yield_now().await;
                        }
                        Err(RequestError::Lost) if may_repeat && !link.is_open() => {
                            self.repeat();
                            tokio::task::yield_now().await;
                        }
                        Err(RequestError::Lost) => return Err(CallError::NoAnswer(to)),
                        Err(RequestError::TooLarge(bytes)) => return Err(CallError::TooLarge(bytes)),
                    }
                }
            }
        }
    }

    fn repeat(&self) {
        self.peer.repeat_count.fetch_add(1, Ordering::AcqRel);
        self.stage.repeat();
    }

    /// Returns when the way over this connection has failed and there is another one, or, if `is_hasty`, is late and there is one that is not.
    async fn until_path_changes(&self, link: &Link, failed_relays: &BTreeSet<NodeId>, is_hasty: bool) {
        let mut changes = self.inner.changes.subscribe();
        loop {
            changes.mark_unchanged();
            let has_failed =
                !link.is_usable() || (link.node != self.peer.node && !self.inner.relays_to(link, self.peer.node));
            if has_failed || (is_hasty && link.is_late()) {
                let is_better = |other: Arc<Link>| other.serial != link.serial && (has_failed || !other.is_late());
                if self.peer.usable_for(self.class).is_some_and(is_better)
                    || self.relay(failed_relays).is_some_and(is_better)
                {
                    return;
                }
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn relay(&self, failed: &BTreeSet<NodeId>) -> Option<Arc<Link>> {
        self.inner.relay_for(self.class, self.peer.node, failed)
    }

    fn header(&self, link: &Link, service: ServiceId) -> Request {
        let to = self.peer.node;
        Request {
            class: self.class,
            service,
            route: if link.node == to {
                Route::Direct
            } else {
                Route::Relay(to)
            },
            timeout: self.stage.deadline.time_for_peer(),
        }
    }

    fn next_hop(&self, attempts: u64, time_limit: Instant, failed_relays: &BTreeSet<NodeId>) -> NextHop {
        if let Some(side) = self.lane.checked_sub(1)
            && let Some(link) = self.peer.side_lanes().into_iter().nth(side)
        {
            return NextHop::Over(link);
        }
        let direct = self.peer.link_for(self.inner.node, self.class);
        if direct.is_none() && self.class == Class::Bulk && self.peer.usable().is_some_and(|link| link.is_metered()) {
            return self.relay(failed_relays).map_or(NextHop::None, NextHop::Over);
        }
        if let Some(link) = direct.clone().filter(|link| link.is_usable()) {
            let costs = link
                .far
                .as_ref()
                .is_some_and(|far| far.is_surplus() && far.is_metered());
            let relay = (costs || link.is_late()).then(|| self.relay(failed_relays)).flatten();
            return NextHop::Over(relay.filter(|relay| !relay.is_late()).unwrap_or(link));
        }
        let dial = self.peer.dial();
        let there = self.inner.peers_source.location(self.peer.node).unwrap_or_default();
        let can_dial = there.uplinks.iter().any(|uplink| uplink.address.is_some());
        let relay = self.relay(failed_relays);
        let is_on_demand = self
            .inner
            .peers_source
            .connects_on_demand(self.inner.node, self.peer.node);
        if is_on_demand && relay.is_none() {
            self.inner.want(self.peer.node);
        }
        if let Some(link) = relay
            && (is_on_demand || direct.is_some() || dial.failures > 0 || !can_dial || Instant::now() >= time_limit)
        {
            return NextHop::Over(link);
        }
        // Silent, but there is nothing better.
        if let Some(link) = direct {
            return NextHop::Over(link);
        }
        // Between sites there is always another path to try again.
        let fails = dial.failures > 0 && (dial.dialling == 0 || there.is_far);
        let is_lost = dial.attempts != attempts || fails || (!can_dial && self.inner.is_cut_off(&there));
        if is_lost || self.inner.is_closing() {
            return NextHop::None;
        }
        NextHop::Wait
    }
}

pub(crate) fn answered(to: NodeId, status: Status, body: Bytes) -> Result<Bytes, CallError> {
    let text = || String::from_utf8_lossy(&body).into_owned();
    match status {
        Status::Done => Ok(body),
        Status::Refused => Err(CallError::Refused(text())),
        Status::Unsupported => Err(CallError::Refused(format!("{NO_SERVICE} {to}: {}", text()))),
        Status::Busy => Err(CallError::Busy(to)),
        Status::TooLarge => {
            let bytes = body
                .first_chunk()
                .map_or(FRAME_BYTES_MAX, |bytes| u64::from_le_bytes(*bytes));
            Err(CallError::TooLarge(bytes))
        }
        Status::Unreachable => Err(CallError::Unreachable(to)),
        Status::NoAnswer => Err(CallError::NoAnswer(to)),
    }
}

/// How long a request waits for the first dial before it takes a hop through another node.
const DIRECT_TIMEOUT: Duration = Duration::from_millis(200);
/// A request that was asked again so often is not for lateness, or on a relay's word. Reason: lines that are full are late in turn, and a
/// node that is overloaded says what a relay says that has lost its way.
const HEDGES_MAX: u32 = 4;
