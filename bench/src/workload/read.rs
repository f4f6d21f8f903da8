//! Workloads of clients that check for mail: IMAP login with SELECT, and POP3 download.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{APPENDED_TO, Context, endpoint, verify};
use crate::load::Worker;
use crate::pop3::Pop3;
use crate::target::pick;

/// Logs in as the accounts in turn and selects INBOX.
pub(super) async fn login(context: &Arc<Context>) -> Result<Duration, String> {
    let mut counts = Vec::new();
    // Every account logs in at every address first, so that password caches are warm.
    for (connection, _) in (0..).zip(&context.target.imap) {
        counts = context.counts(connection, "INBOX").await?;
    }
    let worker = |connection| Login {
        context: Arc::clone(context),
        connection,
        counts: counts.clone(),
    };
    context.drive(context.options.count, worker).await
}

/// Retrieves the messages that `fill` stored, one command at a time, and returns the bytes per second.
pub(super) async fn download(context: &Context) -> Result<f64, String> {
    let (target, count, corpus) = (&context.target, context.options.count, context.corpus());
    let expected = (0..count)
        .map(|number| corpus.message(number, APPENDED_TO).size())
        .sum();
    let mut pop3 = Pop3::open(endpoint(&target.pop3, 0, "pop3")?, 0, target.account(0)?).await?;
    verify("STAT", pop3.count().await?, count)?;
    verify("the length of UIDL", pop3.list_ids().await?, count as usize)?;
    let begin = Instant::now();
    let mut bytes = 0;
    for message in 1..=count {
        bytes += pop3.retrieve(message).await?;
    }
    let elapsed = begin.elapsed();
    pop3.quit().await?;
    verify("the size of the messages", bytes, expected)?;
    Ok(bytes as f64 / elapsed.as_secs_f64())
}

struct Login {
    context: Arc<Context>,
    connection: u32,
    /// The messages in each account's INBOX.
    counts: Vec<u32>,
}

impl Worker for Login {
    async fn open(&mut self) -> Result<(), String> {
        Ok(())
    }

    async fn operate(&mut self) -> Result<(), String> {
        let account = self.context.next();
        let mut imap = self.context.imap(self.connection, account).await?;
        let expected = pick(&self.counts, account).copied().unwrap_or(0);
        verify("EXISTS", imap.select("INBOX").await?, expected)?;
        imap.logout().await
    }

    async fn close(&mut self) -> Result<(), String> {
        Ok(())
    }
}
