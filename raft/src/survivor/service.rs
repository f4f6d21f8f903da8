//! What a node answers to survivors, and to those that have copies of what they did.

use std::sync::Arc;
use std::time::Duration;

use core_types::{GroupId, NodeId};
use state::Command;
use transport::{Handler, Refused};

use super::island::{Island, IslandError};
use super::journal::Header;
use super::wire::{ProxyResult, Request, Response, SurvivorInfo, SurvivorProtocol};
use super::{GroupRouter, Mode};
use crate::log::GroupKey;
use crate::types::EncodedCommand;
use consensus::{ProposeError, Unavailable};

impl Handler<SurvivorProtocol> for GroupRouter {
    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, Refused> {
        self.answer(from, request).await.map_err(Refused)
    }
}

transport::impl_service!(GroupRouter, SurvivorProtocol);

impl GroupRouter {
    async fn answer(&self, from: NodeId, request: Request) -> Result<Response, String> {
        match request {
            Request::Copy {
                header,
                offset,
                bytes,
                is_whole,
            } => {
                if header.island.replica != from {
                    return Err("the sender does not own this survivor-mode journal".to_owned());
                }
                let group = self.inner.groups.group(header.group);
                if group.is_none_or(|group| group.incarnation() != header.incarnation) {
                    return Err("the node is not in that incarnation of the group".to_owned());
                }
                if offset == 0 && matches!(self.inner.copies.find(&header).await, Ok(None)) {
                    // After an early takeover the quorum can be back before this node has missed it.
                    self.inner.doubts.raise(header.group);
                }
                let taken = self.inner.copies.take(&header, offset, bytes, is_whole).await;
                if matches!(self.mode(header.group), Mode::Proxied(_)) {
                    let this = self.clone();
                    // The survivor does not wait for those who look here.
                    tokio::spawn(async move { this.show_copied(&header).await });
                }
                taken.map(Response::Copied).map_err(|error| error.to_string())
            }
            Request::Waiting(group) => {
                self.inner
                    .groups
                    .group(group)
                    .ok_or("the node has no replica of the group")?;
                self.inner.takeovers.note_waiting(group);
                Ok(Response::Noted)
            }
            Request::BarrierAge(group) => {
                let millis = self.inner.doubts.age(group).as_millis();
                Ok(Response::BarrierAge(u64::try_from(millis).unwrap_or(u64::MAX)))
            }
            Request::Has(header) => {
                let has = self.has_here(header).await;
                has.map(Response::Has).map_err(|error| error.to_string())
            }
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
                self.has_unmerged(group, incarnation).await.map(Response::Unmerged)
            }
            Request::End(header) => {
                // While it is merged, and accounts may be shown as the group has them, nobody is told that the island is the latest.
                let island = self.island_of(&header).filter(|island| !island.is_outdated());
                Ok(Response::End(island.map(|island| island.durable_end())))
            }
            Request::AccountUnmerged(group, incarnation, account) => self
                .is_account_unmerged(group, incarnation, account)
                .await
                .map(Response::Unmerged),
            Request::AccountEnd(header, account) => {
                let island = self
                    .island_of(&header)
                    .filter(|island| island.held_for(account, Duration::ZERO).is_zero());
                Ok(Response::End(island.map(|island| island.durable_end())))
            }
            Request::Show { header, mailboxes } => {
                let Some(island) = self.island_of(&header) else {
                    return Ok(Response::Shown(false));
                };
                match island.show(mailboxes).await {
                    Ok(()) => Ok(Response::Shown(true)),
                    Err(IslandError::Sealed) => Ok(Response::Shown(false)),
                    Err(error) => Err(error.to_string()),
                }
            }
            Request::Propose {
                header,
                command,
                is_late,
            } => {
                let command = command.decode().map_err(|error| error.to_string())?;
                Ok(Response::Proposed(self.propose_for(&header, &command, is_late).await))
            }
        }
    }

    /// The island on which this node goes on alone with a group, or which is merged just now.
    fn island(&self, group: GroupId) -> Option<Arc<Island>> {
        self.inner.groups.group(group)?;
        match self.mode(group) {
            Mode::Survivor(island) | Mode::Merging(island) => Some(island).filter(|island| island.is_whole()),
            Mode::Quorate | Mode::Proxied(_) => None,
        }
    }

    fn island_of(&self, header: &Header) -> Option<Arc<Island>> {
        self.island(header.group).filter(|island| island.header == *header)
    }

    /// Entries that this replica had applied when it left the trunk: they are committed.
    async fn entries(&self, header: &Header, after: u64) -> Result<Response, String> {
        let group = self.inner.groups.group(header.group);
        let (Some(group), Some(_)) = (group, self.island_of(header)) else {
            return Err("the island is closed".to_owned());
        };
        let key = GroupKey {
            group: header.group,
            incarnation: header.incarnation,
        };
        let purged = self
            .inner
            .groups
            .inner
            .dependencies
            .log
            .state(key)
            .and_then(|state| state.purged);
        if purged.is_some_and(|purged| purged.index > after) {
            return Err(format!("the log no longer has the entries after {after}"));
        }
        let range = after.saturating_add(1)..header.island.fork.saturating_add(1);
        let (logged, next) = self
            .inner
            .groups
            .inner
            .some_entries(&group.inner.replica, range)
            .await?;
        let commands = logged.iter().map(|logged| EncodedCommand::encode(&logged.command));
        Ok(Response::Entries {
            upto: next.saturating_sub(1),
            commands: commands.collect::<Result<_, _>>().map_err(|error| error.to_string())?,
        })
    }

    /// Carries out a command of somebody at another node.
    async fn propose_for(&self, header: &Header, command: &Command, is_late: bool) -> ProxyResult {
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
