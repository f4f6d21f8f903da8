//! Reads and writes everything in a cluster but mailboxes and their messages, for backup and restore.
//!
//! Every request can be repeated without harm, so each is retried while a group has no leader.

use admin_api::endpoints;
use admin_api::system_state::{
    AccountRecords, GroupMessage, Outages, RestoreStep, SystemCursor, SystemPage, SystemState,
};
use admin_api::transfer::{HeldPage, ListHeld, LoadHeld};
use bytes::Bytes;

use crate::client::{Client, Pending};

/// Reads the directory and the outboxes. A node of version 0.11 reports no outages.
pub fn read_directory(client: &Client) -> Pending<'_, (SystemState, Option<Outages>)> {
    Box::pin(async move {
        let first = client
            .send_idempotent(endpoints::SYSTEM_DIRECTORY, &SystemCursor::default())
            .await?;
        let (mut state, mut after, mut outages) = (first.state, first.next, first.outages);
        while after.is_some() {
            let page = client
                .send_idempotent(endpoints::SYSTEM_DIRECTORY, &SystemCursor { after, outages })
                .await?;
            state.accounts.extend(page.state.accounts);
            state.delayed.extend(page.state.delayed);
            (after, outages) = (page.next, page.outages);
        }
        Ok((state, outages))
    })
}

/// Reads a page of the queue.
pub fn read_queue<'a>(client: &'a Client, cursor: &SystemCursor) -> Pending<'a, SystemPage> {
    client.send_idempotent(endpoints::SYSTEM_QUEUE, cursor)
}

/// Reads a page of the audit log, as the cluster's records.
pub fn read_audit(client: &Client, after: Option<String>) -> Pending<'_, SystemPage> {
    client.send_idempotent(endpoints::SYSTEM_AUDIT, &SystemCursor { after, outages: None })
}

/// Reads a page of what a legal hold keeps.
pub fn read_held<'a>(client: &'a Client, request: &ListHeld) -> Pending<'a, HeldPage> {
    client.send_idempotent(endpoints::READ_LEGAL_HOLD, request)
}

/// Restores a part of what a legal hold kept. Returns whether further steps are needed.
pub fn write_held<'a>(client: &'a Client, request: &LoadHeld) -> Pending<'a, bool> {
    client.send_idempotent(endpoints::LOAD_LEGAL_HOLD, request)
}

/// Reads the records in an account's mailbox group.
pub fn read_account_records<'a>(client: &'a Client, address: &'a str) -> Pending<'a, AccountRecords> {
    client.send_idempotent(endpoints::ACCOUNT_RECORDS.at(address), &())
}

/// Reads a message of a group, or with group 0 of the node's site. `None` if no reachable node can read it.
pub fn read_message<'a>(client: &'a Client, group: u32, blob: &'a str) -> Pending<'a, Option<Bytes>> {
    Box::pin(async move {
        let message = GroupMessage {
            group,
            blob: blob.to_owned(),
        };
        let value = match group {
            0 => client.send_idempotent(endpoints::QUEUED_MESSAGE.at(blob), &()).await?,
            _ => client.send_idempotent(endpoints::GROUP_MESSAGE, &message).await?,
        };
        Ok(value.and_then(|value| value.bytes()).map(Bytes::from))
    })
}

/// Carries out one step of a restore. Returns the id of the account that the step adds.
pub fn write<'a>(client: &'a Client, step: &'a RestoreStep) -> Pending<'a, Option<String>> {
    client.send_idempotent(endpoints::RESTORE, step)
}
