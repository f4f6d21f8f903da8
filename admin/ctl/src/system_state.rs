//! Reads and writes everything in a cluster but mailboxes and their messages, for backup and restore.
//!
//! Every request can be repeated without harm, so each is retried while a group has no leader.

use std::time::Duration;

use admin_api::system_state::{AccountRecords, QueuedMessage, RestoreStep, SystemCursor, SystemState};
use admin_api::{Endpoint, endpoints};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::client::Client;
use crate::{Exit, Failure};

/// Reads the directory, and the queue of the node's site. Read mailboxes afterwards, so that a message that leaves the
/// queue meanwhile is found there.
pub async fn read_system(client: &Client) -> Result<SystemState, Failure> {
    let mut state = read_directory(client).await?;
    let mut cursor = SystemCursor::default();
    loop {
        let page = send(client, || endpoints::SYSTEM_QUEUE, &cursor).await?;
        state.queue.extend(page.state.queue);
        cursor.after = page.next;
        if cursor.after.is_none() {
            return Ok(state);
        }
    }
}

/// Reads the directory alone.
pub async fn read_directory(client: &Client) -> Result<SystemState, Failure> {
    let first = send(client, || endpoints::SYSTEM_DIRECTORY, &SystemCursor::default()).await?;
    let (mut state, mut after) = (first.state, first.next);
    while after.is_some() {
        let page = send(client, || endpoints::SYSTEM_DIRECTORY, &SystemCursor { after }).await?;
        state.accounts.extend(page.state.accounts);
        after = page.next;
    }
    Ok(state)
}

/// Reads the records in an account's mailbox group.
pub async fn read_account_records(client: &Client, address: &str) -> Result<AccountRecords, Failure> {
    send(client, || endpoints::ACCOUNT_RECORDS.at(address), &()).await
}

/// Reads the message of a queue entry. `None` if no node has it any more.
pub async fn read_queued(client: &Client, message: &QueuedMessage) -> Result<Option<Bytes>, Failure> {
    let value = send(client, || endpoints::QUEUED_MESSAGE.at(message.blob.as_str()), &()).await?;
    Ok(value.and_then(|value| value.bytes()).map(Bytes::from))
}

/// Carries out one step of a restore. Returns the id of the account that the step adds.
pub async fn write(client: &Client, step: &RestoreStep) -> Result<Option<String>, Failure> {
    send(client, || endpoints::RESTORE, step).await
}

async fn send<Q: Serialize, R: DeserializeOwned>(
    client: &Client,
    endpoint: impl Fn() -> Endpoint<(), Q, R>,
    request: &Q,
) -> Result<R, Failure> {
    let deadline = Instant::now() + RETRY_TIME;
    loop {
        match client.send(endpoint(), request).await {
            Err(failure) if failure.exit == Exit::TryAgain && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// For how long a request is repeated. It outlasts one timeout of the client, and any election.
const RETRY_TIME: Duration = Duration::from_secs(90);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
