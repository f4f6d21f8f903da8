//! What the protocol clients share: a scan's input and result, bounded reads, and streaming.

use std::io;

use bytes::Bytes;
use futures_util::stream;
use listener::BoxStream;
use mailstore::{Ingested, MailStore, MessageBytes, StoreError};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream};

use crate::{Request, Verdict};

/// The score at which a scanner itself calls a message spam.
pub(crate) const SPAM_SCORE: f32 = 5.0;
/// Bounds the score that a scanner can claim.
const SCORE_MAX: f32 = 1000.0;
/// A scanner's text in a verdict or an error. It must fit an SMTP reply.
const TEXT_BYTES_MAX: usize = 200;
/// One line of a reply.
const LINE_BYTES_MAX: u64 = 4096;
/// The header lines of a reply from rspamd or spamd.
const REPLY_FIELDS_MAX: usize = 64;

pub(crate) type Connection = BufStream<BoxStream>;

/// The bytes of a message or file.
pub type Body = stream::BoxStream<'static, Result<Bytes, StoreError>>;

/// One message for one scanner.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) store: &'a MailStore,
    pub(crate) hostname: &'a str,
    pub(crate) request: Request<'a>,
}

/// What one scanner made of it.
pub(crate) struct Scanned {
    pub(crate) verdict: Verdict,
    pub(crate) replacement: Option<Ingested>,
}

/// Why a message was not scanned. Clients may see the text, so it does not name the scanner's address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("the connection failed: {0}")]
    Io(io::Error),
    #[error("the scanner closed the connection")]
    Closed,
    #[error("no result within {0} s")]
    Timeout(u64),
    #[error("unexpected reply: {0}")]
    Unexpected(String),
    #[error("the scanner's reply is too long")]
    Endless,
    #[error("the scanner reports an error: {0}")]
    Reported(String),
    #[error("cannot listen on port {0} for returned mail: {1}")]
    Listen(u16, io::Error),
    #[error("the filter must send mail back to port {0} before it replies, but it only replied: {1}")]
    NotReturned(u16, String),
    /// The scanner works, and another attempt would end in the same way.
    #[error("the message is too large for the scanner")]
    TooLarge,
    #[error("cannot read or store the message: {0}")]
    Store(#[from] StoreError),
}

impl Failure {
    pub(crate) fn unexpected(reply: impl AsRef<[u8]>) -> Self {
        Self::Unexpected(printable(reply))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => Self::Closed,
            _ => Self::Io(error),
        }
    }
}

impl From<Verdict> for Scanned {
    fn from(verdict: Verdict) -> Self {
        Self {
            verdict,
            replacement: None,
        }
    }
}

/// The pieces of a message, each within one frame of its blob.
pub(crate) struct Pieces {
    bytes: MessageBytes,
    blob: core_types::BlobId,
    offset: u64,
}

impl Job<'_> {
    /// Reads the message from an offset on.
    pub(crate) fn pieces(&self, offset: u64) -> Pieces {
        Pieces {
            bytes: self.store.open_ingested(self.request.message),
            blob: self.request.message.blob(),
            offset,
        }
    }

    pub(crate) fn body(&self) -> Body {
        let next = |mut pieces: Pieces| async move { Ok(pieces.next().await?.map(|piece| (piece, pieces))) };
        Box::pin(stream::try_unfold(self.pieces(0), next))
    }

    /// Sends a request header and the whole message.
    pub(crate) async fn send(&self, connection: &mut Connection, head: &str) -> Result<(), Failure> {
        connection.write_all(head.as_bytes()).await?;
        let mut pieces = self.pieces(0);
        while let Some(piece) = pieces.next().await? {
            connection.write_all(piece.as_ref()).await?;
        }
        Ok(connection.flush().await?)
    }
}

impl Pieces {
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        if self.offset >= self.bytes.size() {
            return Ok(None);
        }
        let piece = self.bytes.read(self.offset..self.bytes.size()).await?;
        if piece.is_empty() {
            return Err(StoreError::BlobMissing(self.blob));
        }
        self.offset += piece.len() as u64;
        Ok(Some(piece))
    }
}

pub(crate) async fn send(connection: &mut Connection, bytes: &[u8]) -> Result<(), Failure> {
    connection.write_all(bytes).await?;
    Ok(connection.flush().await?)
}

/// Lets the caller read on after a failed write: a scanner that refuses a message closes early, and may have said why.
pub(crate) fn ignore_close(sent: Result<(), Failure>) -> Result<(), Failure> {
    match sent {
        Err(Failure::Closed) => Ok(()),
        sent => sent,
    }
}

/// Reads one line, and returns it without its end.
pub(crate) async fn read_line(connection: &mut Connection, end: u8) -> Result<String, Failure> {
    let mut line = Vec::new();
    let length = connection.take(LINE_BYTES_MAX).read_until(end, &mut line).await?;
    match line.strip_suffix(&[end]) {
        Some(line) => Ok(String::from_utf8_lossy(line.trim_ascii_end()).into_owned()),
        None if length == 0 => Err(Failure::Closed),
        None => Err(Failure::unexpected(line)),
    }
}

/// Reads `Name: value` lines up to the empty one, and returns the value of one of them.
pub(crate) async fn read_field(connection: &mut Connection, wanted: &str) -> Result<Option<String>, Failure> {
    let mut found = None;
    for _ in 0..REPLY_FIELDS_MAX {
        let line = read_line(connection, b'\n').await?;
        match line.split_once(':') {
            Some((name, value)) if name.eq_ignore_ascii_case(wanted) => found = Some(value.trim().to_owned()),
            None if line.is_empty() => return Ok(found),
            _ => {}
        }
    }
    Err(Failure::Endless)
}

/// One short line of printable ASCII.
pub(crate) fn printable(text: impl AsRef<[u8]>) -> String {
    let shown = |byte: &u8| match byte {
        b'\t' | b'\r' | b'\n' => ' ',
        b' '..=b'~' => char::from(*byte),
        _ => '?',
    };
    text.as_ref()
        .trim_ascii()
        .iter()
        .take(TEXT_BYTES_MAX)
        .map(shown)
        .collect()
}

/// Scales a score so that `threshold` is [`SPAM_SCORE`]. The scanner's own decision wins over the arithmetic.
pub(crate) fn scaled(score: f32, threshold: f32, is_spam: bool) -> Verdict {
    let score = Some(score * SPAM_SCORE / threshold).filter(|score| score.is_finite() && threshold > 0.0);
    let (low, high) = match is_spam {
        true => (SPAM_SCORE, SCORE_MAX),
        false => (-SCORE_MAX, SPAM_SCORE - 0.1),
    };
    Verdict::Score(score.unwrap_or_default().clamp(low, high))
}
