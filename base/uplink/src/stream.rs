//! TCP connections over one uplink. They count its traffic, vouch for it while data moves, and fail with it.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use core_types::BoxFuture;
use dns::Counted;
use listener::BoxStream;
use outbound::Outbound;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};

use crate::{State, Uplink};

/// The error text of a connection that was given up with its uplink.
pub const WENT_DOWN: &str = "the uplink is down";

impl Uplink {
    /// Connections over this uplink only.
    #[must_use]
    pub fn outbound(self: &Arc<Self>) -> Arc<dyn Outbound> {
        Arc::new(Connector(Arc::clone(self)))
    }
}

struct Connector(Arc<Uplink>);

#[async_trait]
impl Outbound for Connector {
    async fn connect(&self, to: SocketAddr) -> io::Result<BoxStream> {
        let (uplink, mut failures) = (&self.0, self.0.failures.subscribe());
        let is_down = uplink.state() == State::Down && uplink.fails_fast();
        if is_down && uplink.has_changed_within(FAIL_FAST_TIME) {
            return Err(went_down());
        }
        let mut connecting = uplink.connector.connect(to);
        let attempt = pin!(async {
            match timeout(if is_down { DOWN_TIMEOUT } else { SUSPECT_AFTER }, &mut connecting).await {
                Ok(result) => result,
                Err(_) if is_down => Err(went_down()),
                Err(_) => {
                    uplink.suspect();
                    connecting.await
                }
            }
        });
        let stream = tokio::select! {
            biased;
            result = attempt => result?,
            _ = failures.changed() => return Err(went_down()),
        };
        if !uplink.sockets.is_on_internet(to.ip()) {
            return Ok(stream);
        }
        if SMTP_PORTS.contains(&to.port()) && uplink.observed() != Some(to.ip()) {
            uplink.facts.lock().last_destination = Some(to);
        }
        uplink.confirm();
        Ok(Box::new(Tracked {
            stream: uplink.traffic.wrap(stream),
            read_failure: Failure::of(uplink),
            write_failure: Failure::of(uplink),
            uplink: Arc::clone(uplink),
            was_blocked: false,
            awaits_reply: false,
            reply_due: None,
        }))
    }
}

struct Tracked {
    stream: Counted<BoxStream>,
    uplink: Arc<Uplink>,
    /// One for each direction, since different tasks may wait for them.
    read_failure: Failure,
    write_failure: Failure,
    was_blocked: bool,
    awaits_reply: bool,
    reply_due: Option<Pin<Box<Sleep>>>,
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
        Poll::Ready(Err(went_down()))
    }
}

impl AsyncRead for Tracked {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if Pin::new(&mut self.stream).poll_read(context, buffer)?.is_pending() {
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
            return self.read_failure.poll(context);
        }
        (self.awaits_reply, self.reply_due) = (false, None);
        if buffer.filled().len() > before {
            self.uplink.confirm();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Tracked {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Poll::Ready(count) = Pin::new(&mut self.stream).poll_write(context, bytes)? else {
            self.was_blocked = true;
            return self.write_failure.poll(context);
        };
        self.awaits_reply = true;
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

fn went_down() -> io::Error {
    io::Error::new(io::ErrorKind::NetworkDown, WENT_DOWN)
}

const SMTP_PORTS: [u16; 3] = [25, 465, 587];
/// How long a request may go unanswered before its uplink is probed and the next route is tried.
pub(crate) const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// For so long after a failure, connections are refused at once, so that work that had chosen the uplink moves on.
const FAIL_FAST_TIME: Duration = Duration::from_secs(10);
/// Later they get this much time, in case only the probed servers are down.
const DOWN_TIMEOUT: Duration = Duration::from_secs(3);
