//! One connection: carries out what the machine asks for.
//!
//! Invariants: answers in the order of the commands; nothing is deleted but by [`Action::Commit`]; a large
//! message is in memory only piece by piece; what an idle session holds is its maildrop's list, a few KiB, and at most two
//! small messages that were read ahead.
//!
//! Not here: what is answered to which command ([`crate::proto`]).

mod maildrop;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use core_types::BoxFuture;
use core_types::limits::{DOMAIN_BYTES_MAX, LOCAL_PART_BYTES_MAX, POP3_IDLE_TIMEOUT};
use directory::{Account, Login, LoginError, Revocation, Revoked};
use listener::{BoxStream, Connection, Output, OutputError, Permit, ServerTls, Shutdown, TlsError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use self::maildrop::{MaildropSource, OpenMessage};
use crate::Context;
use crate::proto::{Action, Config, Input, Machine, MessageEncoder, Password, Refusal, Tls, Verdict};
use crate::refusal;

/// Serves a connection until it ends. Neither answers nor panics tell why it ended; the log does.
pub fn serve(connection: Connection, context: Context) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let peer = connection.peer;
        match Session::new(connection, context).run().await {
            Ok(()) => tracing::debug!(%peer, "POP3 session ended"),
            Err(error) => tracing::info!(%peer, %error, "POP3 session failed"),
        }
    })
}

struct Session {
    context: Context,
    machine: Machine,
    stream: BoxStream,
    output: Output,
    peer: SocketAddr,
    /// For STLS.
    tls: Option<Arc<ServerTls>>,
    shutdown: Shutdown,
    /// Who is logged in.
    account: Option<Account>,
    revocation: Revocation,
    /// Boxed: `run` holds the session more than once.
    maildrop: Option<Box<MaildropSource>>,
    /// Opened for RETR or TOP, until it is sent.
    message: Option<OpenMessage>,
    /// Counts the connection.
    permit: Permit,
}

/// Why a session ended before its time.
#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error("reading: {0}")]
    Read(#[source] std::io::Error),
    #[error("writing: {0}")]
    Write(#[from] OutputError),
    #[error("STLS: {0}")]
    Tls(#[from] TlsError),
    #[error("STLS where there is no certificate")]
    NoTls,
    #[error("{}", .0.text())]
    Revoked(Revoked),
}

/// What comes of an action.
enum Step {
    /// On to the next.
    Done,
    /// Tell the machine.
    Answer(Input<'static>),
    /// The session is over.
    Close,
}

impl Step {
    fn verdict(result: Result<Verdict, Refusal>) -> Self {
        Self::Answer(Input::Verdict(result.unwrap_or_else(Verdict::Refused)))
    }
}

impl Session {
    fn new(connection: Connection, context: Context) -> Self {
        let Connection {
            stream,
            peer,
            secure,
            tls,
            plain_login,
            shutdown,
            permit,
        } = connection;
        let config = Config {
            host: context.host().to_owned(),
            plain_login,
        };
        let tls_state = match &tls {
            _ if secure => Tls::Active,
            Some(_) => Tls::Available,
            None => Tls::Unavailable,
        };
        Self {
            context,
            machine: Machine::new(config, tls_state),
            stream,
            output: Output::default(),
            peer,
            tls,
            shutdown,
            account: None,
            revocation: Revocation::default(),
            maildrop: None,
            message: None,
            permit,
        }
    }

    async fn run(mut self) -> Result<(), SessionError> {
        let mut buffer = vec![0_u8; READ_BYTES];
        let mut actions = Vec::new();
        Box::pin(self.offer_mechanisms()).await;
        let mut input = Input::Connected;
        let mut deadline = Instant::now() + POP3_IDLE_TIMEOUT;
        loop {
            self.machine.handle(input, &mut actions);
            // Only a whole command makes the machine act: octets that trickle in do not keep a session alive.
            let acted = !actions.is_empty();
            let mut answer = None;
            for action in actions.drain(..) {
                // Boxed, so that an idle session does not carry the futures of the store around.
                match Box::pin(self.carry_out_unless_revoked(action)).await? {
                    Step::Done => {}
                    Step::Answer(input) => answer = Some(input),
                    Step::Close => return self.close().await,
                }
            }
            if acted {
                deadline = Instant::now() + POP3_IDLE_TIMEOUT;
            }
            if self.machine.is_closed() {
                return Ok(());
            }
            input = match answer {
                Some(input) => input,
                None => self.read(&mut buffer, deadline).await?,
            };
        }
    }

    async fn read<'b>(&mut self, buffer: &'b mut [u8], deadline: Instant) -> Result<Input<'b>, SessionError> {
        tokio::select! {
            biased;
            flushed = self.output.flush(&mut self.stream) => flushed?,
            reason = self.revocation.revoked() => return Err(SessionError::Revoked(reason)),
        }
        let count = tokio::select! {
            biased;
            reason = self.revocation.revoked() => {
                let last = async {
                    let line = format!("-ERR [SYS/TEMP] {}\r\n", reason.text());
                    self.stream.write_all(line.as_bytes()).await?;
                    self.stream.shutdown().await
                };
                let _ = tokio::time::timeout(REVOKED_CLOSE_TIMEOUT, last).await;
                return Err(SessionError::Revoked(reason));
            }
            () = self.shutdown.stopped() => return Ok(Input::Timeout),
            read = tokio::time::timeout_at(deadline, self.stream.read(buffer)) => match read {
                Ok(read) => read.map_err(SessionError::Read)?,
                Err(_) => return Ok(Input::Timeout),
            },
        };
        Ok(match buffer.get(..count) {
            Some(bytes) if count > 0 => Input::Bytes(bytes),
            _ => Input::Disconnected,
        })
    }

    /// A revoked session ends without UPDATE, and within a response without a word. A QUIT under way gets its answer.
    async fn carry_out_unless_revoked(&mut self, action: Action) -> Result<Step, SessionError> {
        if matches!(action, Action::Commit { .. }) && self.revocation.reason().is_none() {
            self.revocation = Revocation::default();
        }
        let revocation = self.revocation.clone();
        tokio::select! {
            biased;
            reason = revocation.revoked() => Err(SessionError::Revoked(reason)),
            step = self.carry_out(action) => step,
        }
    }

    async fn carry_out(&mut self, action: Action) -> Result<Step, SessionError> {
        Ok(match action {
            Action::Reply(bytes) => {
                self.output.add(&mut self.stream, &bytes).await?;
                Step::Done
            }
            Action::Resume => {
                self.output.flush(&mut self.stream).await?;
                Step::Answer(Input::Resume)
            }
            Action::StartTls => {
                self.start_tls().await?;
                Step::Answer(Input::TlsDone)
            }
            Action::Authenticate { identity, password } => self.authenticate(&identity, &password).await,
            Action::FindSalt(name) => {
                let name = self.context.store().directory().salt_name(&name).await;
                Step::verdict(Ok(Verdict::SaltOf(name)))
            }
            Action::VerifyProof(proof) => self.verify_proof(&proof).await,
            Action::VerifyToken(bearer) => Box::pin(self.verify_token(&bearer)).await,
            Action::OpenMaildrop => self.open_maildrop().await,
            Action::Retrieve { index } => Step::verdict(self.open_message(index, None).await),
            Action::Top { index, lines } => Step::verdict(self.open_message(index, Some(lines)).await),
            Action::SendMessage { encoder, .. } => self.send_message(encoder).await?,
            Action::Commit { deleted } => Step::verdict(self.commit(&deleted).await),
            Action::Close => Step::Close,
        })
    }

    async fn start_tls(&mut self) -> Result<(), SessionError> {
        self.output.flush(&mut self.stream).await?;
        let tls = self.tls.take().ok_or(SessionError::NoTls)?;
        let clear = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        self.stream = tls.accept(clear).await?;
        self.offer_mechanisms().await;
        Ok(())
    }

    async fn offer_mechanisms(&mut self) {
        let bindings = listener::channel_bindings(&self.stream);
        let sasl = self.context.store().directory().sasl_server(bindings).await;
        self.machine.offer(sasl);
    }

    async fn authenticate(&mut self, identity: &str, password: &Password) -> Step {
        let directory = self.context.store().directory();
        let login = tokio::select! {
            biased;
            () = self.shutdown.stopped() => return Step::Answer(Input::Timeout),
            login = directory.log_in(identity, password.expose().as_bytes(), self.peer.ip(), directory::LoginProtocol::Pop3) => login,
        };
        self.take_login(identity, login.map(|login| (login, Verdict::Accepted)))
    }

    async fn verify_proof(&mut self, proof: &sasl::Proof) -> Step {
        let directory = self.context.store().directory();
        let login = tokio::select! {
            biased;
            () = self.shutdown.stopped() => return Step::Answer(Input::Timeout),
            login = directory.log_in_by_proof(proof, self.peer.ip(), directory::LoginProtocol::Pop3) => login,
        };
        self.take_login(proof.name(), login.map(|(login, last)| (login, Verdict::Proven(last))))
    }

    async fn verify_token(&mut self, bearer: &sasl::Bearer) -> Step {
        let directory = self.context.store().directory();
        let login = tokio::select! {
            biased;
            () = self.shutdown.stopped() => return Step::Answer(Input::Timeout),
            login = directory.log_in_by_token(bearer, self.peer.ip(), directory::LoginProtocol::Pop3) => login,
        };
        if matches!(login, Err(LoginError::Wrong)) {
            self.log_failed_login(&bearer.name, Refusal::Credentials);
            return Step::verdict(Ok(Verdict::TokenRefused));
        }
        self.take_login(&bearer.name, login.map(|login| (login, Verdict::Accepted)))
    }

    fn take_login(&mut self, identity: &str, login: Result<(Login, Verdict), LoginError>) -> Step {
        Step::verdict(match login {
            Ok((login, verdict)) => {
                self.machine
                    .set_may_delete(!login.access.read_only && !login.access.no_delete);
                self.permit.log_in(login.account.id);
                self.account = Some(login.account);
                self.revocation = login.revocation;
                Ok(verdict)
            }
            Err(error) => {
                if let LoginError::Unavailable(reason) = &error {
                    tracing::info!(reason, "login is temporarily unavailable");
                }
                let refusal = refusal::of_login(&error);
                self.log_failed_login(identity, refusal);
                Err(refusal)
            }
        })
    }

    async fn open_maildrop(&mut self) -> Step {
        let Some(account) = self.account.take() else {
            return Step::verdict(Err(Refusal::Temporary));
        };
        let opened = tokio::select! {
            biased;
            () = self.shutdown.stopped() => return Step::Answer(Input::Timeout),
            opened = MaildropSource::open(&self.context, &account) => opened,
        };
        let (client, user) = (self.peer.ip().to_canonical(), account.address.to_string());
        Step::verdict(match opened {
            Ok((mut source, entries)) => {
                tracing::info!(protocol = "pop3", %client, outcome = "ok", user, messages = entries.len(), "login");
                self.machine.keep_uidls(std::mem::take(&mut source.kept_uidls));
                self.maildrop = Some(Box::new(source));
                Ok(Verdict::Maildrop(entries))
            }
            Err(refusal) => {
                self.log_failed_login(&user, refusal);
                Err(refusal)
            }
        })
    }

    /// The fields are those of IMAP's line. The client's text is a string field, which the log quotes and escapes.
    fn log_failed_login(&self, name: &str, refusal: Refusal) {
        let outcome = match refusal {
            Refusal::Credentials => "bad_credentials",
            Refusal::Disabled | Refusal::NotAllowed => "disabled",
            Refusal::TooManyLogins => "throttled",
            Refusal::InUse => "too_many_sessions",
            Refusal::Gone | Refusal::Temporary | Refusal::Permanent => "unavailable",
        };
        let client = self.peer.ip().to_canonical();
        let user: String = name.chars().take(LOCAL_PART_BYTES_MAX + 1 + DOMAIN_BYTES_MAX).collect();
        tracing::info!(protocol = "pop3", %client, outcome, user, "login failed");
    }

    async fn open_message(&mut self, index: usize, lines: Option<u64>) -> Result<Verdict, Refusal> {
        let (Some(maildrop), Some(guid)) = (&mut self.maildrop, self.machine.guid(index)) else {
            return Err(Refusal::Temporary);
        };
        // Two, because reading and verifying a message takes longer than a nearby client needs to ask for the next.
        let next = [1, 2].map(|step| self.machine.guid(index.saturating_add(step)));
        self.message = Some(maildrop.open_message(guid, next, lines).await?);
        Ok(Verdict::Accepted)
    }

    /// Sends the open message, as much of it as the encoder wants; reads no more.
    async fn send_message(&mut self, mut encoder: MessageEncoder) -> Result<Step, SessionError> {
        let Some(mut message) = self.message.take() else {
            return Ok(Step::verdict(Err(Refusal::Temporary)));
        };
        let mut encoded = Vec::new();
        while !encoder.is_done() {
            let piece = match message.next().await {
                Ok(Some(piece)) => piece,
                Ok(None) => break,
                // Too late for an answer: the machine closes without the line that ends a message.
                Err(refusal) => return Ok(Step::verdict(Err(refusal))),
            };
            encoded.clear();
            encoder.encode(&piece, &mut encoded);
            self.output.add(&mut self.stream, &encoded).await?;
        }
        encoded.clear();
        encoder.finish(&mut encoded);
        self.output.add(&mut self.stream, &encoded).await?;
        Ok(Step::verdict(Ok(Verdict::Sent)))
    }

    /// Not ended by a shutdown: the client is to be told what became of its deletes.
    async fn commit(&mut self, deleted: &[usize]) -> Result<Verdict, Refusal> {
        let Some(maildrop) = &self.maildrop else {
            return Err(Refusal::Temporary);
        };
        let guids: Vec<_> = deleted.iter().filter_map(|index| self.machine.guid(*index)).collect();
        maildrop.delete(&guids).await.map(|()| Verdict::Accepted)
    }

    async fn close(mut self) -> Result<(), SessionError> {
        self.output.flush(&mut self.stream).await?;
        // The client may be gone already, and what it was to know has been sent.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.stream.shutdown()).await;
        Ok(())
    }
}

/// What is read at once. Cost: this much per session, once more for a line that is not whole yet.
const READ_BYTES: usize = 1024;
/// How long a client may take to take note of the end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a revoked session.
const REVOKED_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
