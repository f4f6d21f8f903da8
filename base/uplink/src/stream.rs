//! TCP connections over one uplink. They count its traffic, vouch for it while data moves, and fail when it is down or
//! they stall.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use core_types::BoxFuture;
use dns::Counted;
use listener::BoxStream;
use outbound::{Interruption, Outbound, TcpOptions};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};

use crate::stalls::{Patience, Step};
use crate::{State, Uplink};

impl Uplink {
    /// Connections over this uplink only.
    #[must_use]
    pub fn outbound(self: &Arc<Self>) -> Arc<dyn Outbound> {
        Arc::new(Connector {
            uplink: Arc::clone(self),
            is_trial: false,
        })
    }

    /// The same for a test of the line: they have full-size packets whatever has stalled before, and little patience.
    #[must_use]
    pub fn trial_outbound(self: &Arc<Self>) -> Arc<dyn Outbound> {
        Arc::new(Connector {
            uplink: Arc::clone(self),
            is_trial: true,
        })
    }

    /// Tells all uplinks how far a connection over this one has come.
    fn note_success(&self, server: SocketAddr, step: Step, options: TcpOptions) {
        let patience = match options.stall_timeout {
            Some(_) => Patience::Limited,
            None => Patience::Unlimited,
        };
        let is_small = options.has_small_segments;
        if self.facts.lock().stalls.succeed_here(server, step, patience, is_small) {
            self.announce_stalls();
        }

        let Some(node) = self.node.upgrade().filter(|_| patience == Patience::Limited) else {
            return;
        };
        for other in node.all.iter().filter(|other| other.spec != self.spec) {
            if other.facts.lock().stalls.succeed_elsewhere(server, step) {
                other.announce_stalls();
            }
        }
    }

    pub(crate) fn announce_stalls(&self) {
        let problem = self.facts.lock().stalls.description();
        match problem {
            Some(problem) => tracing::warn!(uplink = self.spec.name, problem, "connections stall on an uplink"),
            None => tracing::info!(uplink = self.spec.name, "connections no longer stall on an uplink"),
        }
        self.changes.announce();
    }
}

struct Connector {
    uplink: Arc<Uplink>,
    is_trial: bool,
}

impl Connector {
    fn options(&self, to: SocketAddr) -> TcpOptions {
        let uplink = &self.uplink;
        if !uplink.sockets.is_on_internet(to.ip()) {
            return TcpOptions::default();
        }
        if self.is_trial {
            return TcpOptions {
                has_small_segments: false,
                stall_timeout: Some(TRIAL_STALL_TIMEOUT),
            };
        }

        let limit = if uplink.has_other_line() {
            STALL_TIMEOUT
        } else {
            ONLY_LINE_STALL_TIMEOUT
        };
        let facts = uplink.facts.lock();
        TcpOptions {
            has_small_segments: facts.stalls.needs_small_packets(),
            stall_timeout: (!facts.stalls.needs_patience(to)).then_some(limit),
        }
    }

    async fn open(&self, to: SocketAddr, options: TcpOptions) -> io::Result<BoxStream> {
        let (uplink, mut failures) = (&self.uplink, self.uplink.failures.subscribe());
        let is_down = uplink.state() == State::Down && uplink.fails_fast();
        if is_down && uplink.has_changed_within(FAIL_FAST_TIME) {
            return Err(Interruption::WentDown.into());
        }

        let mut connecting = uplink.connector.connect_with(to, options);
        let attempt = pin!(async {
            match timeout(if is_down { DOWN_TIMEOUT } else { SUSPECT_AFTER }, &mut connecting).await {
                Ok(result) => result,
                Err(_) if is_down => Err(Interruption::WentDown.into()),
                Err(_) => {
                    uplink.suspect();
                    connecting.await
                }
            }
        });
        tokio::select! {
            biased;
            result = attempt => result,
            _ = failures.changed() => Err(Interruption::WentDown.into()),
        }
    }
}

#[async_trait]
impl Outbound for Connector {
    async fn connect(&self, to: SocketAddr) -> io::Result<BoxStream> {
        let (uplink, options) = (&self.uplink, self.options(to));
        let stream = self.open(to, options).await?;
        if !uplink.sockets.is_on_internet(to.ip()) {
            return Ok(stream);
        }

        if SMTP_PORTS.contains(&to.port()) && uplink.observed() != Some(to.ip()) {
            uplink.facts.lock().last_destination = Some(to);
        }
        uplink.confirm();
        uplink.note_success(to, Step::Connection, options);

        let mut tracked = Tracked {
            stream: uplink.traffic.wrap(stream),
            read_failure: Failure::of(uplink),
            write_failure: Failure::of(uplink),
            uplink: Arc::clone(uplink),
            server: to,
            options,
            step: None,
            unanswered_bytes: 0,
            deadline: None,
            interruption: None,
            was_blocked: false,
            awaits_reply: false,
            reply_due: None,
        };
        if GREETING_PORTS.contains(&to.port()) {
            tracked.step = Some(Step::Greeting);
            // On the only line, there would be nothing to gain.
            if uplink.has_other_line() {
                tracked.set_deadline();
            }
        }
        Ok(Box::new(tracked))
    }
}

struct Tracked {
    stream: Counted<BoxStream>,
    uplink: Arc<Uplink>,
    server: SocketAddr,
    options: TcpOptions,
    /// One for each direction, since different tasks may wait for them.
    read_failure: Failure,
    write_failure: Failure,
    /// What the next bytes from the server complete.
    step: Option<Step>,
    unanswered_bytes: usize,
    /// For the steps in which the server has nothing to work on. Elsewhere only the kernel can tell a stall.
    deadline: Option<Pin<Box<Sleep>>>,
    /// The system reports an error to one direction only.
    interruption: Option<Interruption>,
    was_blocked: bool,
    awaits_reply: bool,
    reply_due: Option<Pin<Box<Sleep>>>,
}

impl Tracked {
    fn set_deadline(&mut self) {
        if self.options.stall_timeout.is_some() {
            self.deadline = Some(Box::pin(sleep(OPENING_TIMEOUT)));
        }
    }

    fn note_written(&mut self, bytes: &[u8]) {
        let is_hello = self.unanswered_bytes == 0 && matches!(bytes, [TLS_HANDSHAKE, 3, _, _, _, CLIENT_HELLO, ..]);
        self.unanswered_bytes = self.unanswered_bytes.saturating_add(bytes.len());
        self.awaits_reply = true;

        if is_hello {
            self.step = Some(Step::Handshake);
            self.set_deadline();
        } else if self.unanswered_bytes >= FULL_PACKET_BYTES {
            self.step = Some(Step::Transfer);
        } else {
            self.step.get_or_insert(Step::Command);
        }
    }

    fn note_reply(&mut self) {
        (self.unanswered_bytes, self.deadline) = (0, None);
        self.uplink.confirm();
        if let Some(step) = self.step.take() {
            self.uplink.note_success(self.server, step, self.options);
        }
    }

    /// Turns an error that the path may have caused into an [`Interruption`].
    fn explain(&mut self, error: io::Error) -> io::Error {
        let Some(step) = self.step else { return error };
        let state = self.uplink.state();
        let interruption = match error.kind() {
            // After a timeout, the system reports the last ICMP error if there was one.
            ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => match state {
                State::Down => Interruption::WentDown,
                State::Up | State::Unknown => {
                    let (stalls, is_small) = (&mut self.uplink.facts.lock().stalls, self.options.has_small_segments);
                    stalls.add(self.server, step, is_small, state == State::Up);
                    Interruption::Stalled
                }
            },
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe if step == Step::Transfer => {
                self.uplink.facts.lock().stalls.add_reset(self.server);
                Interruption::Broke
            }
            _ => return error,
        };
        self.step = None;
        self.interruption = Some(interruption);
        interruption.into()
    }

    fn poll_silence(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.awaits_reply) && self.reply_due.is_none() {
            self.reply_due = Some(Box::pin(sleep(SUSPECT_AFTER)));
        }
        if self
            .reply_due
            .take_if(|due| due.as_mut().poll(context).is_ready())
            .is_some()
        {
            self.uplink.suspect();
        }
        if self
            .deadline
            .take_if(|due| due.as_mut().poll(context).is_ready())
            .is_some()
        {
            return Poll::Ready(Err(self.explain(ErrorKind::TimedOut.into())));
        }
        self.read_failure.poll(context)
    }
}

/// The next failure of an uplink; `None` once it has happened.
struct Failure(Option<BoxFuture<'static, ()>>);

impl Failure {
    fn of(uplink: &Uplink) -> Self {
        let mut failures = uplink.replacements.subscribe();
        Self(Some(Box::pin(async move {
            let _ = failures.changed().await;
        })))
    }

    fn poll<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if let Some(failure) = &mut self.0 {
            ready!(failure.as_mut().poll(context));
            self.0 = None;
        }
        Poll::Ready(Err(Interruption::WentDown.into()))
    }
}

impl AsyncRead for Tracked {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        // What a server said before it reset the connection can still be read.
        if buffer.filled().len() > before {
            (self.awaits_reply, self.reply_due) = (false, None);
            self.note_reply();
            return polled;
        }

        match (self.interruption, polled) {
            (Some(interruption), _) => Poll::Ready(Err(interruption.into())),
            (None, Poll::Ready(result)) => Poll::Ready(result.map_err(|error| self.explain(error))),
            (None, Poll::Pending) => self.poll_silence(context),
        }
    }
}

impl AsyncWrite for Tracked {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(interruption) = self.interruption {
            return Poll::Ready(Err(interruption.into()));
        }
        let Poll::Ready(result) = Pin::new(&mut self.stream).poll_write(context, bytes) else {
            self.was_blocked = true;
            return self.write_failure.poll(context);
        };
        let count = result.map_err(|error| self.explain(error))?;

        self.note_written(bytes.get(..count).unwrap_or_default());
        // Only acknowledgements make room in a full send buffer. So an upload that crowds out the probes keeps its line.
        if std::mem::take(&mut self.was_blocked) {
            self.uplink.confirm();
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

const SMTP_PORTS: [u16; 3] = [25, 465, 587];
/// Those at which the server speaks first.
const GREETING_PORTS: [u16; 2] = [25, 587];
/// The types of a TLS record and of its message (RFC 8446 5.1 and 4).
const TLS_HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
/// The payload of a packet of 1,500 bytes.
const FULL_PACKET_BYTES: usize = 1460;
/// How long a request may go unanswered before its uplink is probed and the next route is tried.
pub(crate) const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// For so long after a failure, connections are refused at once, so that work that had chosen the uplink moves on.
const FAIL_FAST_TIME: Duration = Duration::from_secs(10);
/// Later they get this much time, in case only the probed servers are down.
const DOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// For a greeting or the start of TLS. Postfix's postscreen delays its greeting by six seconds.
const OPENING_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the server may take no data. It covers six retransmissions.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The same where a connection should outlast a reconnection of the line.
const ONLY_LINE_STALL_TIMEOUT: Duration = Duration::from_secs(45);
const TRIAL_STALL_TIMEOUT: Duration = Duration::from_secs(6);
