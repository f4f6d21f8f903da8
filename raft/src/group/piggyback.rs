//! A command that carries its blob, at the proposer, the leader and the followers (ADR 8).
//!
//! It is tried once, and only while all three voters are well. Every other case stores the blob first.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::piggyback::{Blob, BlobSink};
use core_types::limits::BLOB_COPIES;
use core_types::mutants::{self, Mutant};
use core_types::{BlobId, BoxFuture, NodeId};
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::AppendEntriesRequest;
use state::Command;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use transport::{CallError, Class};

use super::{Group, Inner};
use crate::config::Proposed;
use crate::frame::{Attempt, CommittedWithBlob, Rejection, Reply, Request, Response};
use crate::piggyback::{self, Ticket};
use crate::receipts;
use crate::types::{self, EncodedCommand, TypeConfig};

const DECLINED: Attempt<CommittedWithBlob> = Attempt::NotLeader(None);

impl Group {
    /// Asks the current leader once. Anything but `Done` and `Unknown` means that nothing was appended.
    pub(crate) fn propose_piggybacked<'a>(
        &'a self,
        command: &'a Command,
        blob: Blob,
    ) -> BoxFuture<'a, Attempt<CommittedWithBlob>> {
        Box::pin(async move {
            let inner = &self.inner;
            let leader = inner.raft.metrics().borrow_watched().current_leader;
            let (Some(leader), Ok(data), None) = (leader, EncodedCommand::encode(command), inner.replica.closed())
            else {
                return DECLINED;
            };
            let deadline = Instant::now() + inner.config.rpc_timeout;
            if leader == inner.node().0 {
                return inner.lead_piggybacked(command, data, blob, deadline).await;
            }
            tokio::select! {
                biased;
                attempt = inner.forward_piggybacked(NodeId(leader), data, blob, deadline) => attempt,
                () = inner.until_replaced(NodeId(leader)) => Attempt::Unknown,
            }
        })
    }
}

impl Inner {
    async fn forward_piggybacked(
        &self,
        leader: NodeId,
        command: EncodedCommand,
        blob: Blob,
        deadline: Instant,
    ) -> Attempt<CommittedWithBlob> {
        let timeout = self.config.rpc_timeout;
        // The leader gives up a little earlier than we do, so that its response comes in time.
        let patience = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX) * 9 / 10;
        let request = Request::ProposeWithBlob {
            command,
            blob,
            patience,
        };
        match self.network.call(leader, Class::Store, request, timeout).await {
            Ok(Response::ProposedWithBlob(attempt)) => {
                if let Attempt::Done(done) = &attempt {
                    let commit = types::log_id(done.term, done.proposed.index);
                    self.learn_commit(leader, commit, deadline).await;
                }
                attempt
            }
            Ok(_) | Err(CallError::NoAnswer(_)) => Attempt::Unknown,
            Err(_) => DECLINED,
        }
    }

    /// Answers [`Request::ProposeWithBlob`].
    pub(super) async fn serve_piggybacked(&self, data: EncodedCommand, blob: Blob, deadline: Instant) -> Response {
        Response::ProposedWithBlob(match (data.decode(), self.network.log.blob_sink()) {
            (Ok(command), Some(sink)) if sink.verify(&blob).await => {
                self.lead_piggybacked(&command, data, blob, deadline).await
            }
            _ => DECLINED,
        })
    }

    async fn lead_piggybacked(
        &self,
        command: &Command,
        data: EncodedCommand,
        blob: Blob,
        deadline: Instant,
    ) -> Attempt<CommittedWithBlob> {
        let (id, in_flight) = (blob.id, &self.network.in_flight);
        let Some(sink) = self.network.log.blob_sink() else {
            return DECLINED;
        };
        if piggyback::blob_of(&command.op) != Some(id) || self.other_leader().is_some() {
            return DECLINED;
        }
        if !self.space.admits(&command.op).await || !self.wake_for_write(deadline).await {
            return DECLINED;
        }
        // The gate is held for as long as a membership change takes, and the other path has the time to wait for it.
        let Ok(gate) = self.gate.try_read() else {
            return DECLINED;
        };
        let Some(followers) = self.followers_for(command) else {
            return DECLINED;
        };
        if !sink.reserve(id).await {
            sink.abandon(id);
            return DECLINED;
        }
        let Some((ticket, confirmed)) = in_flight.begin(&data, &blob) else {
            sink.abandon(id);
            return DECLINED;
        };
        let logged = self.network.log.stage_blob(blob);
        let (responder, receiver) = ProgressResponder::complete_only();
        let submitted = self.raft.client_write_ff(data, Some(responder)).await;
        drop(gate);
        let result = match submitted {
            Ok(()) => timeout_at(deadline, receiver).await.ok().and_then(Result::ok),
            Err(_) => None,
        };
        let response = match result {
            Some(Ok(response)) => response,
            Some(Err(ClientWriteError::ForwardToLeader(_))) => {
                in_flight.end(ticket);
                tokio::spawn(logged);
                return DECLINED;
            }
            _ => {
                tokio::spawn(logged);
                return Attempt::Unknown;
            }
        };
        let copies = self.wait_for_copies(&sink, (ticket, id), logged, confirmed, &followers);
        let is_replicated = copies.await;
        if !is_replicated {
            self.sync_commit_if_scarce(response.log_id).await;
        }
        if is_replicated && piggyback::transit_blob(&command.op).is_some() {
            sink.note_transit(id);
        }
        let Some(outcome) = response.data.0 else {
            return Attempt::Unknown;
        };
        Attempt::Done(CommittedWithBlob {
            proposed: Proposed {
                outcome,
                index: response.log_id.index,
            },
            term: response.log_id.leader_id.term,
            is_replicated,
        })
    }

    /// The other voters, if all can be expected to confirm a blob at once and the command's receipts name exactly them.
    fn followers_for(&self, command: &Command) -> Option<BTreeSet<NodeId>> {
        let (membership, rpc) = (self.membership(), &self.network.rpc);
        let mut voters = membership.voters;
        let is_named = |receipts: &state::command::Receipts| {
            let checked = receipts::check(receipts, self.replica.incarnation, membership.index, &voters);
            checked.is_ok() && receipts.nodes.iter().eq(&voters)
        };
        let is_well = |node: &NodeId| {
            let is_near = *node == self.node() || (rpc.is_reachable(*node) && !rpc.is_remote(*node));
            is_near && !self.health().is_sick(*node) && !self.skipped.lock().contains(node)
        };
        let is_usual = voters.len() == BLOB_COPIES
            && voters.iter().all(is_well)
            && command.op.properties().receipts.iter().all(is_named);
        (is_usual && voters.remove(&self.node())).then_some(voters)
    }

    /// Waits, after the commit, for as long as any commit waits for all voters. Returns whether all have the blob.
    async fn wait_for_copies(
        &self,
        sink: &Arc<dyn BlobSink>,
        (ticket, id): (Ticket, BlobId),
        logged: impl Future<Output = bool>,
        mut confirmed: watch::Receiver<BTreeSet<NodeId>>,
        followers: &BTreeSet<NodeId>,
    ) -> bool {
        let deadline = Instant::now() + self.config.all_voters_wait;
        let is_here = timeout_at(deadline, logged).await == Ok(true);
        let all = confirmed.wait_for(|nodes| nodes.is_superset(followers));
        let is_there = matches!(timeout_at(deadline, all).await, Ok(Ok(_)));
        self.network.in_flight.end(ticket);
        for voter in followers.difference(&confirmed.borrow()) {
            sink.note_unconfirmed(self.replica.group, *voter, id);
        }
        if !(is_here && is_there) {
            self.network.in_flight.pause();
        }
        is_here && is_there
    }

    /// Forgets blobs whose proposals gave up before an entry that is now committed was submitted.
    pub(super) fn end_abandoned(&self, abandoned: Vec<(Ticket, BlobId, BTreeSet<NodeId>)>) {
        for (ticket, id, confirmed) in abandoned {
            self.network.in_flight.end(ticket);
            let Some(sink) = self.network.log.blob_sink() else {
                return;
            };
            let voters = self.membership().voters;
            let unconfirmed = voters.difference(&confirmed).filter(|voter| **voter != self.node());
            for voter in unconfirmed {
                sink.note_unconfirmed(self.replica.group, *voter, id);
            }
        }
    }

    /// Answers [`Request::AppendWithBlobs`].
    pub(super) async fn append_with_blobs(
        &self,
        from: NodeId,
        append: AppendEntriesRequest<TypeConfig>,
        mut blobs: Vec<Blob>,
    ) -> Reply {
        let Some(sink) = self.network.log.blob_sink() else {
            return Err(Rejection::Invalid("this node has no blob store".to_owned()));
        };
        if mutants::is_planted(Mutant::PiggybackDropped) {
            blobs.clear();
        }
        for blob in &blobs {
            if !sink.verify(blob).await {
                return Err(Rejection::Invalid(format!("blob {} does not match its hash", blob.id)));
            }
        }
        // Also without room: the entry must not be durable without its blob. The leader then sends no more.
        let mut has_room = true;
        for blob in &blobs {
            has_room &= sink.reserve(blob.id).await;
        }
        let ops = piggyback::commands(&append.entries).filter_map(|(_, command)| command.decode().ok());
        let mut in_transit: Vec<BlobId> = ops.filter_map(|command| piggyback::transit_blob(&command.op)).collect();
        in_transit.retain(|id| blobs.iter().any(|blob| blob.id == *id));
        let logged: Vec<_> = blobs
            .into_iter()
            .map(|blob| self.network.log.stage_blob(blob))
            .collect();
        let reply = self.append(from, append).await;
        let is_logged = join_all(logged).await.into_iter().all(|is_durable| is_durable);
        if is_logged {
            in_transit.into_iter().for_each(|id| sink.note_transit(id));
        }
        match reply? {
            Response::Append(response) if is_logged => Ok(Response::AppendedWithBlobs { response, has_room }),
            _ => Err(Rejection::Closed("its log cannot be written".to_owned())),
        }
    }
}
