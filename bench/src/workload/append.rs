//! Workloads that APPEND: the measured one, and the filling of mailboxes for others.

use std::sync::Arc;
use std::time::Duration;

use super::{APPENDED_TO, Context, Kind, verify};
use crate::corpus::{self, Corpus};
use crate::imap::{Imap, Upload, quoted};
use crate::load::Worker;
use crate::operations::session;

/// Appends to a mailbox of each connection's account, which is created if it is missing.
pub(super) async fn run(context: &Arc<Context>) -> Result<Duration, String> {
    let (count, mailbox) = (context.options.count, &context.options.mailbox);
    if !mailbox.eq_ignore_ascii_case("INBOX") {
        for (account, _) in (0..).zip(&context.target.accounts) {
            let mut imap = context.imap(0, account).await?;
            imap.try_command(&format!("CREATE {}", quoted(mailbox))).await?;
            imap.logout().await?;
        }
    }
    let corpus = Arc::new(context.corpus());
    let before = context.total(mailbox).await?;
    let worker = |connection| Appender {
        context: Arc::clone(context),
        corpus: Arc::clone(&corpus),
        connection,
        session: None,
        multiappend: false,
    };
    let operations = match context.options.kind {
        Kind::Fill => count.div_ceil(FILL_BATCH),
        _ => count,
    };
    let elapsed = context.drive(operations, worker).await?;
    let stored = context.total(mailbox).await?.saturating_sub(before);
    verify("the number of stored messages", stored, count.into())?;
    Ok(elapsed)
}

struct Appender {
    context: Arc<Context>,
    corpus: Arc<Corpus>,
    connection: u32,
    session: Option<Imap>,
    multiappend: bool,
}

impl Worker for Appender {
    async fn open(&mut self) -> Result<(), String> {
        let mut imap = self.context.imap(self.connection, self.connection).await?;
        if !imap.has("LITERAL+").await? {
            return Err("this workload needs a server with LITERAL+".to_owned());
        }
        self.multiappend = imap.has("MULTIAPPEND").await?;
        self.session = Some(imap);
        Ok(())
    }

    async fn operate(&mut self) -> Result<(), String> {
        let (options, next) = (&self.context.options, self.context.next());
        let imap = session(self.session.as_mut())?;
        let upload = |number, options| Upload {
            options,
            message: self.corpus.message(number, APPENDED_TO).bytes(),
        };
        if options.kind == Kind::Append {
            return imap
                .upload(&options.mailbox, &[upload(next, " (\\Seen)".to_owned())])
                .await;
        }
        let numbers = next * FILL_BATCH..options.count.min((next + 1) * FILL_BATCH);
        let uploads: Vec<Upload> = numbers
            .map(|number| upload(number, corpus::append_options(number)))
            .collect();
        for command in uploads.chunks(if self.multiappend { uploads.len() } else { 1 }) {
            upload_with_retries(imap, &options.mailbox, command).await?;
        }
        Ok(())
    }

    async fn close(&mut self) -> Result<(), String> {
        session(self.session.as_mut())?.command("LOGOUT").await.map(|_| ())
    }
}

/// A fill is no measurement and can take an hour, so it outlasts a temporary failure (RFC 5530 3).
async fn upload_with_retries(imap: &mut Imap, mailbox: &str, uploads: &[Upload]) -> Result<(), String> {
    for _ in 1..FILL_ATTEMPTS {
        match imap.upload(mailbox, uploads).await {
            Err(reply) if reply.contains(" NO [UNAVAILABLE]") => tokio::time::sleep(FILL_RETRY_AFTER).await,
            result => return result,
        }
    }
    imap.upload(mailbox, uploads).await
}

const FILL_ATTEMPTS: u32 = 30;
const FILL_RETRY_AFTER: Duration = Duration::from_secs(1);
/// Messages per MULTIAPPEND command.
const FILL_BATCH: u32 = 50;
