//! One connection to another server: carries out what [`smtp_proto::client`] says, within the time limits of RFC 5321 4.5.3.2.
//!
//! While octets leave, replies are read: a server that has enough is heard at once, and neither side waits for the other with
//! full buffers. Not here: which server; what its words mean for a recipient.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use core_types::limits::{
    RELAY_BLOCK_TIMEOUT, RELAY_DATA_TIMEOUT, RELAY_END_OF_DATA_TIMEOUT, RELAY_REPLY_TIMEOUT, SMTP_REPLY_LINE_BYTES_MAX,
};
use listener::{BoxStream, TlsError};
use outbound::tls::{Certificate, Secured};
use rustls::pki_types::CertificateDer;
use smtp_proto::Reply;
use smtp_proto::client::{Action, Client, Config, End, Envelope, Extensions, Input, Phase, Verdict};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::time::Instant;

use crate::outgoing::Outgoing;
use crate::{ClientTls, Permission};

pub(crate) struct Session {
    /// `None` when a handshake has failed.
    stream: Option<BoxStream>,
    client: Client,
    actions: VecDeque<Action>,
    handshake: Handshake,
    /// What the connection itself came to.
    broken: Option<Broken>,
    transactions: u32,
    /// Of the transaction, if there is one.
    times: Option<Times>,
    /// The certificates that the server presented after STARTTLS.
    chain: Vec<CertificateDer<'static>>,
    /// See [`crate::Outcome::tls_problem`].
    pub(crate) tls_problem: Option<String>,
}

/// What a transaction may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    /// Each reply up to DATA; no more than [`RELAY_REPLY_TIMEOUT`].
    pub(crate) reply: Duration,
    /// When nothing is waited for any more.
    pub(crate) end: Instant,
}

/// How STARTTLS goes on.
pub(crate) struct Handshake {
    pub(crate) tls: ClientTls,
    pub(crate) host: String,
    pub(crate) certificate: Certificate,
}

/// Why a session is over.
#[derive(Debug)]
pub(crate) enum Closed {
    /// By what was said.
    Said(End),
    /// By the connection.
    Broken(Broken),
}

/// What happened to a connection.
#[derive(Debug)]
pub(crate) enum Broken {
    /// There never was one.
    NotConnected(String),
    /// TLS came to nothing.
    Handshake(TlsError),
    /// It failed, was closed, or took too long.
    Io(String),
}

impl From<TlsError> for Broken {
    fn from(error: TlsError) -> Self {
        match error {
            // Our own line is no reason to send in clear text, nor to report the server's TLS.
            TlsError::Handshake(error) if error.kind() == io::ErrorKind::NetworkDown => Self::Io(error.to_string()),
            error => Self::Handshake(error),
        }
    }
}

/// Why a message does not leave though the server would take it.
#[derive(Debug)]
pub(crate) enum Withheld {
    /// The message cannot be read now.
    Unreadable(String),
    /// It is another's to send.
    NotPermitted,
    /// The server would not get its time to answer.
    TooLate,
}

/// What a transaction came to.
pub(crate) struct Transacted {
    /// For each recipient, in order.
    pub(crate) verdicts: Vec<Verdict>,
    /// The session is over.
    pub(crate) closed: Option<Closed>,
    pub(crate) withheld: Option<Withheld>,
}

/// What asks something of the caller.
enum Event {
    Ready,
    SendBody,
    Finished(Vec<Verdict>),
    Ended(Closed),
}

impl Session {
    /// Greets the server and does all that comes before the first transaction.
    pub(crate) async fn open(stream: BoxStream, config: Config, handshake: Handshake) -> Result<Self, Closed> {
        let mut session = Self {
            stream: Some(stream),
            client: Client::new(config),
            actions: VecDeque::new(),
            handshake,
            broken: None,
            transactions: 0,
            times: None,
            chain: Vec::new(),
            tls_problem: None,
        };
        loop {
            match session.next().await {
                Event::Ready => return Ok(session),
                Event::Ended(closed) => return Err(closed),
                Event::SendBody | Event::Finished(_) => {}
            }
        }
    }

    /// What the server calls itself.
    pub(crate) fn server_name(&self) -> &str {
        self.client.server_name()
    }

    pub(crate) fn extensions(&self) -> &Extensions {
        self.client.extensions()
    }

    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// See [`Client::tls_refusal`].
    pub(crate) fn tls_refusal(&self) -> Option<&Reply> {
        self.client.tls_refusal()
    }

    /// See [`Client::skipped_login`].
    pub(crate) fn skipped_login(&self) -> bool {
        self.client.skipped_login()
    }

    /// See [`Client::is_secure`].
    pub(crate) fn is_secure(&self) -> bool {
        self.client.is_secure()
    }

    /// The server offers TLS, or may do so, and it did not come about: everything goes in clear.
    pub(crate) fn lacks_offered_tls(&self) -> bool {
        (self.extensions().start_tls || self.tls_refusal().is_some()) && !self.client.is_secure()
    }

    /// Whether it is open, and every reply was asked for. One too many would be taken for the answer to the next command, and in the end the
    /// message for sent before the server has decided.
    pub(crate) fn is_quiet(&mut self) -> bool {
        let Some(stream) = self.stream.as_mut().filter(|_| self.actions.is_empty()) else {
            return false;
        };
        let mut octet = [0];
        let mut buffer = ReadBuf::new(&mut octet);
        let mut context = Context::from_waker(Waker::noop());
        Pin::new(stream).poll_read(&mut context, &mut buffer).is_pending()
    }

    /// Messages so far.
    pub(crate) fn transactions(&self) -> u32 {
        self.transactions
    }

    /// One message to some recipients.
    pub(crate) async fn transact(
        &mut self,
        envelope: Envelope,
        message: &Outgoing<'_>,
        permission: &dyn Permission,
        times: Times,
    ) -> Transacted {
        self.transactions += 1;
        self.times = Some(times);
        let mut verdicts = vec![Verdict::Unsettled; envelope.recipients.len()];
        let mut withheld = None;
        self.handle(Input::Begin(Box::new(envelope)));
        loop {
            match self.next().await {
                Event::SendBody => {
                    if let Err(reason) = self.send_message(message, permission).await {
                        withheld = Some(reason);
                        // The only way out of a message that has begun: the server takes nothing that has no end.
                        self.break_off("the message is held back".to_owned());
                    }
                }
                Event::Finished(all) => verdicts = all,
                Event::Ready => {
                    return Transacted {
                        verdicts,
                        closed: None,
                        withheld,
                    };
                }
                Event::Ended(closed) => {
                    return Transacted {
                        verdicts,
                        closed: Some(closed),
                        withheld,
                    };
                }
            }
        }
    }

    /// Says goodbye, and waits a moment for the answer.
    pub(crate) async fn quit(mut self) {
        self.times = None;
        self.handle(Input::Quit);
        let farewell = async { while !matches!(self.next().await, Event::Ended(_)) {} };
        let _ = tokio::time::timeout(QUIT_TIMEOUT, farewell).await;
    }

    /// The message, and its end when that is permitted.
    async fn send_message(&mut self, message: &Outgoing<'_>, permission: &dyn Permission) -> Result<(), Withheld> {
        let (mut reader, mut sent, mut tail) = (message.reader(), 0, Bytes::new());
        while let Some(mut piece) = reader.next().await.map_err(Withheld::Unreadable)? {
            sent += piece.len() as u64;
            if sent == message.size {
                tail = piece.split_off(piece.len().saturating_sub(TAIL_BYTES));
            }
            self.handle(Input::Body(&piece));
            self.flush().await;
            if self.client.phase() != Phase::Caller {
                // The server has answered already, or is gone.
                return Ok(());
            }
        }
        if !permission.may_finish().await {
            return Err(Withheld::NotPermitted);
        }
        let left = self.time_left();
        if left.is_some_and(|left| left < RELAY_END_OF_DATA_TIMEOUT) {
            return Err(Withheld::TooLate);
        }
        self.handle(Input::Body(&tail));
        self.handle(Input::EndOfBody);
        Ok(())
    }

    fn handle(&mut self, input: Input<'_>) {
        let mut actions = Vec::new();
        self.client.handle(input, &mut actions);
        self.actions.extend(actions);
    }

    fn break_off(&mut self, reason: String) {
        self.broken.get_or_insert(Broken::Io(reason));
        self.handle(Input::Disconnected);
    }

    /// Goes on until there is something for the caller.
    async fn next(&mut self) -> Event {
        loop {
            self.flush().await;
            match self.actions.pop_front() {
                None => self.read().await,
                Some(Action::Send(_)) => {}
                Some(Action::StartTls) => self.start_tls().await,
                Some(Action::Ready) => return Event::Ready,
                Some(Action::SendBody) => return Event::SendBody,
                Some(Action::Finished(verdicts)) => return Event::Finished(verdicts),
                Some(Action::Ended(end)) => {
                    return Event::Ended(match (end, self.broken.take()) {
                        (End::Disconnected, Some(broken)) => Closed::Broken(broken),
                        (end, _) => Closed::Said(end),
                    });
                }
            }
        }
    }

    /// Sends what is to be sent next, in one piece; then what a reply brought up that came meanwhile.
    async fn flush(&mut self) {
        loop {
            let mut octets = Vec::new();
            while let Some(Action::Send(more)) = self.actions.front_mut() {
                if octets.is_empty() {
                    octets = std::mem::take(more);
                } else {
                    octets.append(more);
                }
                self.actions.pop_front();
            }
            if octets.is_empty() {
                return;
            }
            if self.broken.is_none() {
                self.write(&octets).await;
            }
        }
    }

    async fn write(&mut self, octets: &[u8]) {
        let Some(mut stream) = self.stream.take() else { return };
        let written = self.write_all(&mut stream, octets).await;
        self.stream = Some(stream);
        if let Err(error) = written {
            // What the server said before it closed is worth more than that it did.
            while self.client.phase() != Phase::Ended {
                self.read_within(FINAL_REPLY_TIMEOUT, &error.to_string()).await;
            }
        }
    }

    async fn write_all(&mut self, stream: &mut BoxStream, mut octets: &[u8]) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut buffer = [0; SMTP_REPLY_LINE_BYTES_MAX];
        loop {
            let step = async {
                tokio::select! {
                    biased;
                    read = reader.read(&mut buffer) => Step::Read(read),
                    written = write_some(&mut writer, octets) => Step::Written(written),
                }
            };
            match tokio::time::timeout(RELAY_BLOCK_TIMEOUT, step).await {
                Ok(Step::Read(read)) => {
                    self.take_read(read, &buffer);
                    if self.client.phase() == Phase::Ended {
                        return Ok(());
                    }
                }
                Ok(Step::Written(written)) => match written? {
                    0 => return Ok(()),
                    length => octets = octets.get(length..).unwrap_or_default(),
                },
                Err(_) => {
                    self.break_off(format!("the server read nothing for {RELAY_BLOCK_TIMEOUT:?}"));
                    return Ok(());
                }
            }
        }
    }

    fn take_read(&mut self, read: io::Result<usize>, buffer: &[u8]) {
        match read {
            Ok(0) => self.break_off("the server closed the connection".to_owned()),
            Ok(length) => self.handle(Input::Bytes(buffer.get(..length).unwrap_or_default())),
            Err(error) => self.break_off(error.to_string()),
        }
    }

    async fn read(&mut self) {
        let timeout = match self.client.phase() {
            Phase::Data => RELAY_DATA_TIMEOUT,
            Phase::EndOfData => RELAY_END_OF_DATA_TIMEOUT,
            Phase::Reply | Phase::Caller | Phase::Ended => self.times.map_or(RELAY_REPLY_TIMEOUT, |times| times.reply),
        };
        let left = self.time_left();
        match left.filter(|left| *left < timeout) {
            Some(left) => self.read_within(left, "the time for this attempt is over").await,
            None => self.read_within(timeout, &format!("no reply within {timeout:?}")).await,
        }
    }

    fn time_left(&self) -> Option<Duration> {
        self.times
            .map(|times| times.end.saturating_duration_since(Instant::now()))
    }

    async fn read_within(&mut self, timeout: Duration, too_late: &str) {
        let mut buffer = [0; SMTP_REPLY_LINE_BYTES_MAX];
        let read = match &mut self.stream {
            Some(stream) => tokio::time::timeout(timeout, stream.read(&mut buffer)).await,
            None => Ok(Ok(0)),
        };
        match read {
            Ok(read) => self.take_read(read, &buffer),
            Err(_) => self.break_off(too_late.to_owned()),
        }
    }

    async fn start_tls(&mut self) {
        let Some(stream) = self.stream.take() else { return };
        let Handshake { tls, host, certificate } = &self.handshake;
        match tls.connect(stream, host, *certificate).await {
            Ok(Secured { stream, chain }) => {
                (self.stream, self.chain) = (Some(stream), chain);
                self.handle(Input::TlsDone);
            }
            Err(error) => {
                self.broken = Some(error.into());
                self.handle(Input::Disconnected);
            }
        }
    }
}

enum Step {
    Read(io::Result<usize>),
    Written(io::Result<usize>),
}

/// 0 when everything has left.
async fn write_some(writer: &mut (impl tokio::io::AsyncWrite + Unpin), octets: &[u8]) -> io::Result<usize> {
    if octets.is_empty() {
        writer.flush().await?;
        return Ok(0);
    }
    match writer.write(octets).await {
        Ok(0) => Err(io::ErrorKind::WriteZero.into()),
        written => written,
    }
}

/// What is kept back of a message until its end is permitted. It fits the network's buffers, so that the permission is no older
/// than the end.
const TAIL_BYTES: usize = 16 * 1024;
/// How long the answer to QUIT is waited for.
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the last words of a server are waited for that does not read any more.
const FINAL_REPLY_TIMEOUT: Duration = Duration::from_secs(1);
