//! Reads and writes everything in a cluster but mailboxes and their messages, for backup and restore.
//!
//! Every request can be repeated without harm, so each is retried while a group has no leader.

use admin_api::endpoints;
use admin_api::system_state::{AccountRecords, QueuedMessage, RestoreStep, SystemCursor, SystemState};
use bytes::Bytes;

use crate::client::{Client, Pending};

/// Reads the directory, and the queue of the node's site. Read mailboxes afterwards, so that a message that leaves the
/// queue meanwhile is found there.
pub fn read_system(client: &Client) -> Pending<'_, SystemState> {
    Box::pin(async move {
        let mut state = read_directory(client).await?;
        let mut cursor = SystemCursor::default();
        loop {
            let page = client.send_idempotent(endpoints::SYSTEM_QUEUE, &cursor).await?;
            state.queue.extend(page.state.queue);
            cursor.after = page.next;
            if cursor.after.is_none() {
                return Ok(state);
            }
        }
    })
}

/// Reads the directory alone.
pub fn read_directory(client: &Client) -> Pending<'_, SystemState> {
    Box::pin(async move {
        let first = client
            .send_idempotent(endpoints::SYSTEM_DIRECTORY, &SystemCursor::default())
            .await?;
        let (mut state, mut after) = (first.state, first.next);
        while after.is_some() {
            let page = client
                .send_idempotent(endpoints::SYSTEM_DIRECTORY, &SystemCursor { after })
                .await?;
            state.accounts.extend(page.state.accounts);
            after = page.next;
        }
        Ok(state)
    })
}

/// Reads the records in an account's mailbox group.
pub fn read_account_records<'a>(client: &'a Client, address: &'a str) -> Pending<'a, AccountRecords> {
    client.send_idempotent(endpoints::ACCOUNT_RECORDS.at(address), &())
}

/// Reads the message of a queue entry. `None` if no node has it any more.
pub fn read_queued<'a>(client: &'a Client, message: &'a QueuedMessage) -> Pending<'a, Option<Bytes>> {
    Box::pin(async move {
        let value = client
            .send_idempotent(endpoints::QUEUED_MESSAGE.at(message.blob.as_str()), &())
            .await?;
        Ok(value.and_then(|value| value.bytes()).map(Bytes::from))
    })
}

/// Carries out one step of a restore. Returns the id of the account that the step adds.
pub fn write<'a>(client: &'a Client, step: &'a RestoreStep) -> Pending<'a, Option<String>> {
    client.send_idempotent(endpoints::RESTORE, step)
}
