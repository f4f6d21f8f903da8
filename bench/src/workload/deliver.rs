//! Workloads over SMTP and LMTP. Connecting is part of the measured time.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Context, Kind, endpoint, verify};
use crate::corpus::Corpus;
use crate::load::Worker;
use crate::smtp::Smtp;

/// Delivers to the accounts in turn. The time ends with the last 250 for LMTP, and when IMAP shows all for SMTP.
pub(super) async fn inbound(context: &Arc<Context>) -> Result<Duration, String> {
    let count = context.options.count;
    let corpus = Arc::new(context.corpus());
    let before = context.total("INBOX").await?;
    let worker = |connection| Inbound {
        client: Client::new(context, connection, INBOUND_SESSION_MESSAGES),
        corpus: Arc::clone(&corpus),
    };
    let mut elapsed = context.drive(count, worker).await?;
    let accepted = Instant::now();
    let mut stored = context.total("INBOX").await?.saturating_sub(before);
    if context.options.kind == Kind::Smtp {
        let timeout = endpoint(&context.target.imap, 0, "imap")?.timeout;
        while stored < count.into() && accepted.elapsed() < timeout {
            sleep(POLL_INTERVAL).await;
            stored = context.total("INBOX").await?.saturating_sub(before);
        }
        elapsed += accepted.elapsed();
    }
    verify("the number of stored messages", stored, count.into())?;
    Ok(elapsed)
}

/// Submits short messages for other domains, each connection as one account. The field `X-Bench-Id` numbers them.
pub(super) async fn submit(context: &Arc<Context>) -> Result<Duration, String> {
    let worker = |connection| Submission(Client::new(context, connection, SUBMISSION_SESSION_MESSAGES));
    context.drive(context.options.count, worker).await
}

/// Sends messages in sessions of limited length.
struct Client {
    context: Arc<Context>,
    connection: u32,
    session: Option<Smtp>,
    session_messages: u32,
    sent: u32,
}

impl Client {
    fn new(context: &Arc<Context>, connection: u32, session_messages: u32) -> Self {
        Self {
            context: Arc::clone(context),
            connection,
            session: None,
            session_messages,
            sent: 0,
        }
    }

    async fn send(&mut self, from: &str, to: &str, message: &[u8]) -> Result<(), String> {
        let mut smtp = match self.session.take() {
            Some(smtp) => smtp,
            None => self.connect().await?,
        };
        smtp.deliver(from, to, message).await?;
        self.sent += 1;
        if self.sent.is_multiple_of(self.session_messages) {
            return smtp.quit().await;
        }
        self.session = Some(smtp);
        Ok(())
    }

    async fn connect(&mut self) -> Result<Smtp, String> {
        let (target, connection) = (&self.context.target, self.connection);
        if self.context.options.kind == Kind::Lmtp {
            return Smtp::open(endpoint(&target.lmtp, connection, "lmtp")?, connection, true, None).await;
        }
        let login = target.smtp_auth.then_some(target.account(connection)?);
        Smtp::open(endpoint(&target.smtp, connection, "smtp")?, connection, false, login).await
    }

    async fn quit(&mut self) -> Result<(), String> {
        match self.session.take() {
            Some(smtp) => smtp.quit().await,
            None => Ok(()),
        }
    }
}

struct Inbound {
    client: Client,
    corpus: Arc<Corpus>,
}

impl Worker for Inbound {
    async fn open(&mut self) -> Result<(), String> {
        Ok(())
    }

    async fn operate(&mut self) -> Result<(), String> {
        let context = Arc::clone(&self.client.context);
        let number = context.next();
        let to = &context.target.account(number)?.address;
        let from = match context.target.from.as_str() {
            "" => &context.target.account(self.client.connection)?.address,
            from => from,
        };
        self.client
            .send(from, to, &self.corpus.message(number, to).bytes())
            .await
    }

    async fn close(&mut self) -> Result<(), String> {
        self.client.quit().await
    }
}

struct Submission(Client);

impl Worker for Submission {
    async fn open(&mut self) -> Result<(), String> {
        Ok(())
    }

    async fn operate(&mut self) -> Result<(), String> {
        let number = self.0.context.next();
        let from = self.0.context.target.account(self.0.connection)?.address.clone();
        let to = format!("somebody@domain{}.test", number % DOMAINS);
        let message = format!(
            "From: <{from}>\r\nTo: <{to}>\r\nSubject: one of many\r\nDate: Thu, 01 Jan 2026 00:00:00 +0000\r\n\
             Message-ID: <{number}@example.test>\r\nX-Bench-Id: {number}\r\n\r\n{}",
            format!("This is {number}.\r\n").repeat(40)
        );
        // A mail client retries after a 4xx reply. The pause counts against the server.
        for _ in 1..SUBMISSION_ATTEMPTS {
            match self.0.send(&from, &to, message.as_bytes()).await {
                Err(reply) if reply.starts_with('4') => sleep(SUBMISSION_RETRY_AFTER).await,
                result => return result,
            }
        }
        self.0.send(&from, &to, message.as_bytes()).await
    }

    async fn close(&mut self) -> Result<(), String> {
        self.0.quit().await
    }
}

const INBOUND_SESSION_MESSAGES: u32 = 100;
const SUBMISSION_SESSION_MESSAGES: u32 = 200;
const SUBMISSION_ATTEMPTS: u32 = 10;
const SUBMISSION_RETRY_AFTER: Duration = Duration::from_secs(1);
const DOMAINS: u32 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
