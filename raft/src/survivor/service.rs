//! The survivor RPC service: answers survivors, the nodes that replicate their journals, and the nodes that proxy
//! through them. [`super::wire`] describes each request.

use std::sync::Arc;
use std::time::Duration;

use core_types::{GroupId, NodeId};
use state::Command;
use transport::{Handler, Refused};

use super::error::SurvivorError;
use super::island::{Island, IslandError};
use super::journal::Header;
use super::wire::{ProxyResult, Request, Response, SurvivorInfo, SurvivorProtocol};
use super::{GroupRouter, Mode};
use crate::log::GroupKey;
use crate::types::EncodedCommand;
use consensus::{ProposeError, Unavailable};

impl Handler<SurvivorProtocol> for GroupRouter {
    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, Refused> {
        self.answer(from, request)
            .await
            .map_err(|error| Refused(error.to_string()))
    }
}

transport::impl_service!(GroupRouter, SurvivorProtocol);

impl GroupRouter {
    async fn answer(&self, from: NodeId, request: Request) -> Result<Response, SurvivorError> {
        match request {
            Request::Copy {
                header,
                offset,
                bytes,
                is_whole,
            } => {
                if header.island.replica != from {
                    return Err(SurvivorError::NotJournalOwner);
                }
                let group = self.inner.groups.group(header.group);
                if group.is_none_or(|group| group.incarnation() != header.incarnation) {
                    return Err(SurvivorError::OtherIncarnation);
                }
                if offset == 0 && matches!(self.inner.journal_replicas.find(&header).await, Ok(None)) {
                    // After an early takeover the quorum can be back before this node has missed it.
                    self.inner.barriers.raise(header.group);
                }
                let length = self
                    .inner
                    .journal_replicas
                    .append(&header, offset, bytes, is_whole)
                    .await;
                if matches!(self.mode(header.group), Mode::Proxied(_)) {
                    let this = self.clone();
                    // The survivor's acknowledgement does not wait for the readers at this node.
                    tokio::spawn(async move { this.publish_replicated(&header).await });
                }
                Ok(Response::Copied(length?))
            }
            Request::Waiting(group) => {
                self.inner.groups.group(group).ok_or(SurvivorError::NoReplica)?;
                self.inner.takeovers.note_waiting(group);
                Ok(Response::Noted)
            }
            Request::BarrierAge(group) => {
                let millis = self.inner.barriers.age(group).as_millis();
                Ok(Response::BarrierAge(u64::try_from(millis).unwrap_or(u64::MAX)))
            }
            Request::Has(header) => Ok(Response::Has(self.local_progress(header).await?)),
            Request::Alone(group, incarnation) => {
                let island = self
                    .island(group)
                    .filter(|island| island.header.incarnation == incarnation);
                Ok(Response::Alone(island.map(|island| SurvivorInfo {
                    header: island.header,
                    end: island.durable_end(),
                    holders: island.holders(),
                })))
            }
            Request::Entries { header, after } => self.entries(&header, after).await,
            Request::Unmerged(group, incarnation) => {
                Ok(Response::Unmerged(self.has_unmerged(group, incarnation).await?))
            }
            Request::End(header) => {
                // Once other nodes may show an account as merged, the island is no longer the latest state.
                let island = self.island_of(&header).filter(|island| !island.may_be_partly_merged());
                Ok(Response::End(island.map(|island| island.durable_end())))
            }
            Request::AccountUnmerged(group, incarnation, account) => {
                let is_unmerged = self.is_account_unmerged(group, incarnation, account).await;
                is_unmerged.map(Response::Unmerged).ok_or(SurvivorError::NoLargeMerge)
            }
            Request::AccountEnd(header, account) => {
                let island = self
                    .island_of(&header)
                    .filter(|island| island.read_delay(account, Duration::ZERO).is_zero());
                Ok(Response::End(island.map(|island| island.durable_end())))
            }
            Request::Show { header, mailboxes } => {
                let Some(island) = self.island_of(&header) else {
                    return Ok(Response::Shown(false));
                };
                match island.show(mailboxes).await {
                    Ok(()) => Ok(Response::Shown(true)),
                    Err(IslandError::Sealed) => Ok(Response::Shown(false)),
                    Err(error) => Err(error.into()),
                }
            }
            Request::Propose {
                header,
                command,
                is_late,
            } => {
                let command = command.decode()?;
                Ok(Response::Proposed(
                    self.propose_proxied(&header, &command, is_late).await,
                ))
            }
        }
    }

    /// The island from which this node serves a group, including one that is being merged.
    fn island(&self, group: GroupId) -> Option<Arc<Island>> {
        self.inner.groups.group(group)?;
        match self.mode(group) {
            Mode::Survivor(island) | Mode::Merging(island) => Some(island).filter(|island| island.can_serve()),
            Mode::Quorate | Mode::Proxied(_) => None,
        }
    }

    /// The same, if it is the island that `header` names.
    fn island_of(&self, header: &Header) -> Option<Arc<Island>> {
        self.island(header.group).filter(|island| island.header == *header)
    }

    /// One batch of the commands between `after` and the fork point. This replica has applied them, so they are
    /// committed.
    async fn entries(&self, header: &Header, after: u64) -> Result<Response, SurvivorError> {
        let group = self.inner.groups.group(header.group);
        let (Some(group), Some(_)) = (group, self.island_of(header)) else {
            return Err(SurvivorError::IslandClosed);
        };
        let key = GroupKey {
            group: header.group,
            incarnation: header.incarnation,
        };
        let inner = &self.inner.groups.inner;
        let purged = inner.dependencies.log.state(key).and_then(|state| state.purged);
        if purged.is_some_and(|purged| purged.index > after) {
            return Err(SurvivorError::EntriesPurged { after });
        }
        let range = after.saturating_add(1)..header.island.fork.saturating_add(1);
        let (logged, next) = inner.read_commands(&group.inner.replica, range).await?;
        let commands = logged.iter().map(|logged| EncodedCommand::encode(&logged.command));
        Ok(Response::Entries {
            upto: next.saturating_sub(1),
            commands: commands.collect::<Result<_, _>>()?,
        })
    }

    /// Applies a command that another node has proxied. `is_late` means that an earlier attempt may have taken effect.
    async fn propose_proxied(&self, header: &Header, command: &Command, is_late: bool) -> ProxyResult {
        let Some(island) = self.island_of(header) else {
            return ProxyResult::NotNow;
        };
        match self
            .inner
            .propose_on_island(header.group, &island, command, is_late)
            .await
        {
            None => ProxyResult::NotNow,
            Some(Ok(outcome)) => ProxyResult::Done(outcome, island.durable_end()),
            Some(Err(ProposeError::Unavailable(Unavailable(_, reason)))) => ProxyResult::Unavailable(reason),
            Some(Err(ProposeError::NotEnoughCopies { present, needed })) => ProxyResult::NotEnoughCopies {
                present,
                needed,
                holders: island.holders(),
            },
            Some(Err(ProposeError::Full)) => ProxyResult::Full,
            Some(Err(_)) => ProxyResult::Unknown,
        }
    }
}
