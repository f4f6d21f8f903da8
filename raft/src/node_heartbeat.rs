//! Node heartbeats: one request per peer in place of the heartbeats of all idle groups that this node leads.
//!
//! The heartbeats of its active groups leave at the same moment, and so share that request's packet. A site's nodes take
//! that moment from the directory's leader, so that requests and responses share packets too.
//!
//! Of a group's learners at another site, one gets the heartbeat and forwards it. Neither that request nor its response
//! names the learners that confirm, so their size does not depend on the site's.
//!
//! Not here: when a replica quiesces and wakes (`group::quiescence`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use core_types::{GroupId, Incarnation, NodeId, SiteId};
use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use transport::{Class, Rpc};

use crate::frame::{IdleGroup, NodeHeartbeat, Rejection, Reply, Request, Response};
use crate::group::{Group, Member};
use crate::groups::{Groups, Inner};
use crate::log::GroupKey;
use crate::network::exchange;

/// The interval of node heartbeats over a metered route.
pub(crate) const SLOW_INTERVAL: Duration = Duration::from_secs(20);
/// How long one of them counts, provided that the transport reaches the other node.
pub(crate) const SLOW_TIMEOUT: Duration = Duration::from_secs(25);

/// How often a peer gets node heartbeats.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    Normal,
    Slow,
}

/// The node heartbeat in a request, if it is one.
pub(crate) fn of(request: &Request) -> Option<(&NodeHeartbeat, Pace)> {
    match request {
        Request::NodeHeartbeat(heartbeat) => Some((heartbeat, Pace::Normal)),
        Request::SlowNodeHeartbeat(heartbeat) => Some((heartbeat, Pace::Slow)),
        _ => None,
    }
}

/// The moments of this node's heartbeats.
#[derive(Default)]
pub(crate) struct HeartbeatClock {
    /// Notified at each round.
    ticked: Notify,
    /// Notified when the directory's node heartbeat arrives.
    leader_heard: Notify,
}

impl Groups {
    /// Returns at the next round of node heartbeats. A [`Class::Periodic`] request that is sent then shares their packets.
    pub async fn next_heartbeat(&self) {
        let _ = tokio::time::timeout(interval(&self.inner), self.inner.heartbeat_clock.ticked.notified()).await;
    }
}

/// One group's part of the heartbeat for one peer.
struct Part {
    group: Group,
    idle: IdleGroup,
    /// The members for which the peer answers, including itself.
    members: Vec<Member>,
}

/// Sends this node's heartbeats and watches for those of others, until the groups are dropped.
pub(crate) async fn run(inner: Weak<Inner>) {
    let (mut round, mut due) = (0_usize, Instant::now());
    while let Some(inner) = inner.upgrade() {
        let groups = inner.list();
        if Instant::now() >= due {
            (round, due) = (round.wrapping_add(1), Instant::now() + interval(&inner));
            inner.heartbeat_clock.ticked.notify_waiters();
            let rpc = &inner.dependencies.rpc;
            for (peer, parts) in plan(&**rpc, &groups, round) {
                let pace = pace(&**rpc, peer, &parts);
                let mut members = parts.iter().flat_map(|part| &part.members);
                if pace == Pace::Slow && members.all(|member| member.can_wait || !rpc.is_reachable(member.node)) {
                    continue;
                }
                tokio::spawn(send(Arc::clone(rpc), peer, parts, pace, inner.config.rpc_timeout));
            }
            groups.iter().for_each(|group| group.inner.share_heartbeat());
        }
        let deadlines = groups.into_iter().filter_map(|group| group.inner.watch_leader());
        let next = deadlines.fold(due, Instant::min);
        let (clock, interval) = (Arc::clone(&inner.heartbeat_clock), interval(&inner));
        drop(inner);
        if timeout_at(next, clock.leader_heard.notified()).await.is_ok() {
            // If this node's round has only just gone, it is in step already.
            let (now, is_in_step) = (Instant::now(), due > Instant::now() + interval * 9 / 10);
            due = if is_in_step { now + interval } else { now };
        }
    }
}

fn interval(inner: &Inner) -> Duration {
    let config = &inner.config;
    config
        .timers
        .node_heartbeat()
        .min(config.directory_timers.node_heartbeat())
}

/// The voters of a mailbox group keep the normal pace, because survivor mode depends on when they were last heard.
fn pace(rpc: &dyn Rpc, peer: NodeId, parts: &[Part]) -> Pace {
    let may_slow =
        |part: &Part| part.idle.group == GroupId::DIRECTORY || part.members.iter().all(|member| !member.is_voter);
    match rpc.is_metered(peer) && parts.iter().all(may_slow) {
        true => Pace::Slow,
        false => Pace::Normal,
    }
}

fn plan(rpc: &dyn Rpc, groups: &[Group], round: usize) -> BTreeMap<NodeId, Vec<Part>> {
    let mut plan: BTreeMap<NodeId, Vec<Part>> = BTreeMap::new();
    for group in groups {
        let Some((idle, members)) = group.inner.lead_idle() else {
            continue;
        };
        let mut add = |peer, members| {
            let group = group.clone();
            plan.entry(peer).or_default().push(Part { group, idle, members });
        };
        let mut sites: BTreeMap<SiteId, Vec<Member>> = BTreeMap::new();
        for member in members {
            match rpc.remote_site(member.node).filter(|_| !member.is_voter) {
                Some(site) => sites.entry(site).or_default().push(member),
                None => add(member.node, vec![member]),
            }
        }
        for learners in sites.into_values() {
            if let Some(relay) = choose_relay(rpc, &learners, round) {
                add(relay, learners);
            }
        }
    }
    plan
}

/// The first reachable learner that has confirmed. While there is none, they take turns.
fn choose_relay(rpc: &dyn Rpc, learners: &[Member], round: usize) -> Option<NodeId> {
    let reachable = || learners.iter().filter(|learner| rpc.is_reachable(learner.node));
    let confirmed = reachable().find(|learner| learner.is_confirmed);
    let relay = confirmed.or_else(|| reachable().nth(round.checked_rem(reachable().count())?))?;
    Some(relay.node)
}

async fn send(rpc: Arc<dyn Rpc>, peer: NodeId, parts: Vec<Part>, pace: Pace, timeout: Duration) {
    let forwarded = parts.iter().filter(|part| part.members.len() > 1);
    let heartbeat = NodeHeartbeat {
        leader: rpc.node(),
        groups: parts.iter().map(|part| part.idle).collect(),
        forward: forwarded.map(|part| part.idle.group).collect(),
    };
    let sent = Instant::now();
    let Some(unconfirmed) = call(&*rpc, peer, heartbeat, pace, timeout).await else {
        return;
    };
    for Part { group, idle, members } in parts {
        let confirms = |node: NodeId| rpc.admits(node) && !unconfirmed.contains(&(idle.group, node));
        // A relay that does not confirm has forwarded nothing.
        let answers: Vec<_> = members
            .iter()
            .map(|member| (member.node, confirms(peer) && confirms(member.node)))
            .collect();
        group.inner.note_confirmations(idle, sent, pace, &answers);
    }
}

/// The replicas that do not confirm; `None` without a response.
async fn call(
    rpc: &dyn Rpc,
    peer: NodeId,
    heartbeat: NodeHeartbeat,
    pace: Pace,
    timeout: Duration,
) -> Option<BTreeSet<(GroupId, NodeId)>> {
    let unused = GroupKey {
        group: GroupId::DIRECTORY,
        incarnation: Incarnation(0),
    };
    let request = match pace {
        Pace::Normal => Request::NodeHeartbeat(heartbeat),
        Pace::Slow => Request::SlowNodeHeartbeat(heartbeat),
    };
    match exchange(rpc, unused, peer, Class::Periodic, request, timeout).await {
        Ok(Ok(Response::Unconfirmed(replicas))) => Some(replicas),
        _ => None,
    }
}

/// Answers a node heartbeat.
pub(crate) async fn serve(inner: &Inner, from: NodeId, heartbeat: &NodeHeartbeat, pace: Pace) -> Reply {
    let (rpc, leader) = (&*inner.dependencies.rpc, heartbeat.leader);
    // As in the relay tree: only a node of this site forwards, and only for a leader at another.
    let is_forwarded = !rpc.is_remote(from) && rpc.is_remote(leader) && heartbeat.forward.is_empty();
    if !(from == leader || is_forwarded) || !rpc.admits(leader) {
        return Err(Rejection::Invalid(format!(
            "node {from} sent a heartbeat on behalf of node {leader}"
        )));
    }
    if heartbeat.groups.iter().any(|idle| idle.group == GroupId::DIRECTORY) {
        inner.heartbeat_clock.leader_heard.notify_one();
    }
    let checks = heartbeat.groups.iter().map(|idle| async move {
        let group = inner.group(idle.group)?;
        group.inner.confirm_idle(leader, *idle, pace).await.then_some(group)
    });
    let confirmed = join_all(checks).await;
    let mut unconfirmed = BTreeSet::new();
    let mut onward: BTreeMap<NodeId, Vec<IdleGroup>> = BTreeMap::new();
    for (idle, group) in heartbeat.groups.iter().zip(confirmed) {
        let Some(group) = group else {
            unconfirmed.insert((idle.group, rpc.node()));
            continue;
        };
        if heartbeat.forward.contains(&idle.group) {
            // This replica has the leader's log, and so its membership.
            let learners = group.membership().learners.into_iter();
            for learner in learners.filter(|node| *node != rpc.node() && !rpc.is_remote(*node)) {
                onward.entry(learner).or_default().push(*idle);
            }
        }
    }
    let timeout = interval(inner).min(inner.config.rpc_timeout) / 2;
    let forwards = onward.into_iter().map(|(learner, groups)| async move {
        let all = groups.iter().map(|idle| (idle.group, learner)).collect();
        let heartbeat = NodeHeartbeat {
            leader,
            groups,
            forward: BTreeSet::new(),
        };
        call(rpc, learner, heartbeat, pace, timeout).await.unwrap_or(all)
    });
    unconfirmed.extend(join_all(forwards).await.into_iter().flatten());
    Ok(Response::Unconfirmed(unconfirmed))
}
