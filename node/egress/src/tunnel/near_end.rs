//! The end of a tunnel at the node that has the message.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use outbound::Interruption;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};

/// It fails as the connection of the other node has, where a plain pipe would only close.
pub(super) struct NearEnd {
    pub(super) stream: DuplexStream,
    pub(super) interruption: Arc<OnceLock<Interruption>>,
}

impl AsyncRead for NearEnd {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        match self.interruption.get() {
            Some(interruption) if buffer.filled().len() == before => Poll::Ready(Err((*interruption).into())),
            _ => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for NearEnd {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        Poll::Ready(written.map_err(|error| self.interruption.get().map_or(error, |how| (*how).into())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
