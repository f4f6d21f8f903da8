//! The tree inside a site: a node gives an append to its own replica and to eight others, each of which sees to its share of the rest.
//!
//! A node needs no replica and no disk to hand on.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use core_types::{NodeId, limits};
use futures_util::future::{join, join_all};
use tokio::time::{Instant, timeout, timeout_at};
use transport::{CallError, Class};

use super::{Append, Tree, millis, recent};
use crate::frame::{self, Bundle, BundleResult, Carried, Frame, Rejection, Reply, Request, Response};
use crate::log::GroupKey;
use crate::network::exchange;

/// Nodes to which one hands on.
const DEGREE: usize = 8;

impl Tree {
    /// Answers a frame. `here` is this node's replica: it is told whose request it is.
    pub(crate) async fn serve<F: Future<Output = Reply>>(
        &self,
        from: NodeId,
        frame: Frame,
        here: impl FnOnce(NodeId, Request) -> F,
    ) -> Reply {
        let key = GroupKey {
            group: frame.group,
            incarnation: frame.incarnation,
        };
        let (append, targets, time_limit) = match frame.request {
            Request::Bundle(bundle) if bundle.vote.leader_id.voted_for == from.0 => match self.unpack(&bundle).await? {
                Some(append) => (append, bundle.targets, bundle.patience),
                None => return Ok(Response::LacksEntries),
            },
            // A neighbour is trusted with the leader's name, as it is when the transport takes a hop through it.
            Request::HandedDown {
                append,
                targets,
                patience: time_limit,
            } if self.rpc.remote_site(from).is_none() => (append, targets, time_limit),
            Request::Bundle(_) | Request::HandedDown { .. } => {
                return Err(Rejection::Invalid(format!(
                    "node {from} sent a request on behalf of another node"
                )));
            }
            request => return here(from, request).await,
        };
        let leader = NodeId(append.vote.leader_id.voted_for);
        if self.rpc.remote_site(leader).is_none() || targets.len() > limits::TREE_NODES_MAX {
            return Err(Rejection::Invalid(
                "a bundle from this site, or for too many nodes".to_owned(),
            ));
        }
        let (this, begun) = (self.rpc.node(), Instant::now());
        let deadline = begun + Duration::from_millis(time_limit).min(self.timeout);
        let own = async {
            // Nothing is taken from a leader that is behind the fence, whoever brings it.
            if !targets.contains(&this) || !self.rpc.admits(leader) {
                return None;
            }
            match timeout_at(deadline, here(leader, Request::Append(append.clone()))).await {
                Ok(Ok(Response::Append(response))) => Some(BundleResult::Said(Ok(response))),
                Ok(Ok(_)) => None,
                Ok(Err(rejection)) => Some(BundleResult::Said(Err(rejection))),
                Err(_) => Some(BundleResult::Late),
            }
        };
        let is_below =
            |node: &NodeId| *node != this && self.rpc.remote_site(*node).is_none() && self.rpc.is_reachable(*node);
        let below: Vec<NodeId> = targets.iter().copied().filter(is_below).collect();
        let branches = below.chunks(below.len().div_ceil(DEGREE).max(1));
        let branches = join_all(branches.map(|branch| self.hand_down(key, &append, branch, deadline)));
        let (branches, own) = join(branches, own).await;
        let mut fates: BTreeMap<NodeId, BundleResult> =
            targets.iter().map(|node| (*node, BundleResult::Direct)).collect();
        fates.extend(branches.into_iter().flatten().chain(own.map(|fate| (this, fate))));
        let took = millis(begun.elapsed());
        Ok(Response::Gathered { fates, took })
    }

    /// The append that a bundle stands for; `None` when it names an entry that is not here.
    async fn unpack(&self, bundle: &Bundle) -> Result<Option<Append>, Rejection> {
        for carried in &bundle.entries {
            if let Carried::Whole(entry) = carried {
                let name = recent::name(entry);
                self.kept
                    .send_modify(|kept| kept.put(name, entry.clone(), entry.len(), limits::TREE_KEPT_BYTES_MAX));
            }
        }
        let (mut kept, mut found) = (self.kept.subscribe(), None::<Vec<Bytes>>);
        let complete = kept.wait_for(|kept| {
            let entries = bundle.entries.iter().map(|carried| match carried {
                Carried::Whole(entry) => Some(entry.clone()),
                Carried::Named(name) => kept.get(name).cloned(),
            });
            found = entries.collect();
            found.is_some()
        });
        // It may have overtaken the longer one that brings them.
        drop(timeout(self.timeout / 2, complete).await);
        let Some(found) = found else { return Ok(None) };
        if found.iter().map(|entry| entry.len() as u64).sum::<u64>() > limits::FRAME_BYTES_MAX {
            return Err(Rejection::Invalid("too many entries for one frame".to_owned()));
        }
        let entries: Result<_, _> = found.iter().map(|entry| frame::decode(entry)).collect();
        Ok(Some(Append {
            vote: bundle.vote,
            prev_log_id: bundle.prev_log_id,
            entries: entries.map_err(|error| Rejection::Invalid(error.to_string()))?,
            leader_commit: bundle.leader_commit,
        }))
    }

    /// Has the first node of a branch that will do it see to those after it. Who is not in the result was not reached.
    async fn hand_down(
        &self,
        key: GroupKey,
        append: &Append,
        mut branch: &[NodeId],
        deadline: Instant,
    ) -> BTreeMap<NodeId, BundleResult> {
        let class = if append.entries.is_empty() {
            Class::Control
        } else {
            Class::Log
        };
        while let Some((head, rest)) = branch.split_first() {
            let left = deadline.saturating_duration_since(Instant::now());
            let request = Request::HandedDown {
                append: append.clone(),
                targets: branch.to_vec(),
                // What the others said has to be here in time, though one says nothing.
                patience: millis(if rest.is_empty() { left } else { left * 3 / 4 }),
            };
            match exchange(&*self.rpc, key, *head, class, request, left).await {
                Ok(Ok(Response::Gathered { mut fates, .. })) => {
                    fates.retain(|node, _| branch.contains(node));
                    return fates;
                }
                Ok(_) | Err(CallError::Unreachable(_) | CallError::Refused(_) | CallError::TooLarge(_))
                    if Instant::now() < deadline =>
                {
                    branch = rest
                }
                _ => {
                    let rest = rest.iter().map(|node| (*node, BundleResult::Again));
                    return rest.chain([(*head, BundleResult::Late)]).collect();
                }
            }
        }
        BTreeMap::new()
    }
}
