//! Copies bytes between a TCP connection and a node's stream, in bounded memory.
//!
//! Bytes that a peer does not read use up the window of the node's whole session. So that slow readers cannot stop
//! everyone else, only so many connections may be stalled, and the one that has been stalled longest is closed.

use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use listener::BoxStream;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf, copy, sink, split};
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::timeout;

use crate::quic::{EDGE_WINDOW_BYTES, STREAM_WINDOW_BYTES, Stream};

#[derive(Default)]
pub(super) struct Splicer {
    /// Oldest first. Dropping a sender closes its connection.
    stalled: Mutex<VecDeque<oneshot::Sender<()>>>,
}

impl Splicer {
    /// Ends when the node ends its stream. The node enforces the timeouts of each protocol.
    pub(super) async fn splice(&self, mut outside: BoxStream, mut node: Stream) {
        let (mut reader, mut writer) = split(&mut outside);
        let to_node = async {
            while let Some(bytes) = read(&mut reader).await
                && node.writer.write_chunk(bytes).await.is_ok()
            {}
            let _ = node.writer.finish();
            std::future::pending().await
        };
        let from_node = async {
            loop {
                let mut chunks = [const { Bytes::new() }; CHUNKS_PER_WRITE];
                if node.reader.read_chunks(&mut chunks).await?.is_none() {
                    return io::Result::Ok(());
                }
                let bytes = std::mem::take(&mut chunks).concat();
                self.write(&mut writer, &bytes).await?;
            }
        };
        let ended = tokio::select! {
            biased;
            ended = to_node => ended,
            ended = from_node => ended,
        };
        drop((node, reader, writer));
        if ended.is_ok() {
            close(outside).await;
        }
    }

    async fn write(&self, writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
        // A task that merely has to yield is not stalled.
        let mut writing = pin!(unconstrained(writer.write_all(bytes)));
        if let Some(written) = writing.as_mut().now_or_never() {
            return written;
        }
        tokio::select! {
            biased;
            written = timeout(STALL_TIMEOUT, writing) => written?,
            _ = self.stall() => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    fn stall(&self) -> oneshot::Receiver<()> {
        let ((place, evicted), mut stalled) = (oneshot::channel(), self.stalled.lock());
        stalled.retain(|place| !place.is_closed());
        if stalled.len() >= STALLED_MAX {
            stalled.pop_front();
        }
        stalled.push_back(place);
        evicted
    }
}

/// `None` at the end or on an error. An idle connection holds no buffer.
fn read(reader: &mut (impl AsyncRead + Unpin)) -> impl Future<Output = Option<Bytes>> {
    std::future::poll_fn(move |cx| {
        let mut space = [0; BUFFER_BYTES];
        let mut buffer = ReadBuf::new(&mut space);
        let polled = Pin::new(&mut *reader).poll_read(cx, &mut buffer);
        polled.map(|_| Some(Bytes::copy_from_slice(buffer.filled())).filter(|bytes| !bytes.is_empty()))
    })
}

/// Closing a socket with unread input would reset it, and the peer could lose the last reply.
pub(super) async fn close(mut outside: BoxStream) {
    let _ = outside.shutdown().await;
    let _ = timeout(LINGER_TIME, copy(&mut outside, &mut sink())).await;
}

const BUFFER_BYTES: usize = 4096;
/// A chunk is usually one packet.
const CHUNKS_PER_WRITE: usize = 8;
/// Leaves a third of the window free.
const STALLED_MAX: usize = (EDGE_WINDOW_BYTES / STREAM_WINDOW_BYTES * 2 / 3) as usize;
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
const LINGER_TIME: Duration = Duration::from_secs(2);
