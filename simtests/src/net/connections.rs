//! The TCP connections of one machine, kept as its kernel would: when its process dies, they are closed in the order in which they came.
//!
//! tokio drops the tasks of a runtime in an order that follows their ids, and counts those for the whole process. Were each connection
//! closed with its task, a run would depend on the runs beside it.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::TcpStream;

use crate::trace::Trace;

/// See the module. Clones are the same.
#[derive(Clone)]
pub struct Connections {
    table: Arc<Mutex<Table>>,
    machine: Arc<str>,
    trace: Trace,
}

#[derive(Default)]
struct Table {
    open: BTreeMap<u64, TcpStream>,
    next: u64,
    /// Those below were of a process that has died.
    first_alive: u64,
}

impl Connections {
    /// What the machine of this name writes goes into the trace.
    pub(crate) fn new(machine: &str, trace: Trace) -> Self {
        Self {
            table: Arc::default(),
            machine: machine.into(),
            trace,
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    pub(crate) fn keep(&self, stream: TcpStream) -> Descriptor {
        let mut table = self.table();
        let number = table.next;
        table.next += 1;
        table.open.insert(number, stream);
        Descriptor {
            connections: self.clone(),
            number,
        }
    }

    /// All go with the first one that is dropped: only then turmoil knows on which machine that is.
    pub(crate) fn process_died(&self) {
        let mut table = self.table();
        table.first_alive = table.next;
    }
}

/// What a process has of a connection.
pub(crate) struct Descriptor {
    connections: Connections,
    number: u64,
}

impl Descriptor {
    fn poll<T>(&self, call: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match self.connections.table().open.get_mut(&self.number) {
            Some(stream) => call(Pin::new(stream)),
            None => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        let Table { open, first_alive, .. } = &mut *self.connections.table();
        open.retain(|number, _| number >= first_alive && *number != self.number);
    }
}

impl AsyncRead for Descriptor {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Descriptor {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, octets: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(self.poll(|stream| stream.poll_write(cx, octets)))?;
        let Connections { machine, trace, .. } = &self.connections;
        trace.note(machine, "sent", "by TCP", without_http_head(&octets[..written]));
        Poll::Ready(Ok(written))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(cx))
    }
}

/// hyper dates the answers of the admin API by the operating system's clock. Nobody goes by that.
fn without_http_head(octets: &[u8]) -> &[u8] {
    if !octets.starts_with(b"HTTP/") {
        return octets;
    }
    let end = octets.windows(4).position(|four| four == b"\r\n\r\n");
    &octets[end.unwrap_or(0)..]
}
