//! Reading and decoding a range of a blob in small steps, between which other tasks run.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flate2::{Decompress, FlushDecompress, Status};
use mailstore::{MessageBytes, StoreError};
use mime::TransferDecoder;
use tokio::time::Instant;

use super::{Obstacle, Stop};

/// A blob, and its frame that was read last. Reads that go forward decompress each frame once.
pub(super) struct Source {
    bytes: MessageBytes,
    window: Bytes,
    window_start: u64,
    deadline: Instant,
    last_yield: Instant,
}

impl Source {
    pub(super) fn new(bytes: MessageBytes, deadline: Instant) -> Self {
        Self {
            bytes,
            window: Bytes::new(),
            window_start: 0,
            deadline,
            last_yield: Instant::now(),
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.bytes.size()
    }

    pub(super) fn check_deadline(&self) -> Result<(), StoreError> {
        if Instant::now() >= self.deadline {
            let reason = "the inspection of the attachments took too long";
            return Err(StoreError::Unavailable(reason.to_owned()));
        }
        Ok(())
    }

    /// The start of a range. Empty only if the range is empty or beyond the end.
    pub(super) async fn piece(&mut self, range: Range<u64>) -> Result<Bytes, StoreError> {
        if self.last_yield.elapsed() >= TIME_SLICE {
            tokio::task::yield_now().await;
            self.last_yield = Instant::now();
        }
        self.check_deadline()?;
        if range.is_empty() || range.start >= self.size() {
            return Ok(Bytes::new());
        }
        if !(self.window_start..self.window_start + self.window.len() as u64).contains(&range.start) {
            self.window = self.bytes.read(range.start..self.size()).await?;
            self.window_start = range.start;
        }
        let length = self.window.len();
        let within = |offset: u64| usize::try_from(offset - self.window_start).map_or(length, |at| at.min(length));
        Ok(self.window.slice(within(range.start)..within(range.end)))
    }

    /// `length` bytes, or fewer at the end.
    pub(super) async fn read(&mut self, start: u64, length: u64) -> Result<Vec<u8>, StoreError> {
        let (mut bytes, end) = (Vec::new(), start.saturating_add(length));
        loop {
            let piece = self.piece(start + bytes.len() as u64..end).await?;
            if piece.is_empty() {
                return Ok(bytes);
            }
            bytes.extend_from_slice(&piece);
        }
    }
}

pub(super) enum Decoder<'a> {
    Transfer(TransferDecoder<'a>),
    Inflate(Decompress),
}

/// The decoded content of a range.
pub(super) struct Stream<'a> {
    rest: Range<u64>,
    /// `None` after the end.
    decoder: Option<Decoder<'a>>,
}

impl<'a> Stream<'a> {
    pub(super) fn new(rest: Range<u64>, decoder: Decoder<'a>) -> Self {
        let decoder = Some(decoder);
        Self { rest, decoder }
    }

    /// Decodes up to `step` more bytes, into at most four times as many and perhaps none. `None` at the end.
    pub(super) async fn next(&mut self, source: &mut Source, step: usize) -> Result<Option<Vec<u8>>, Stop> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(None);
        };
        let end = self.rest.end.min(self.rest.start.saturating_add(step as u64));
        let input = source.piece(self.rest.start..end).await?;
        let (output, consumed, is_last) = match decoder {
            Decoder::Transfer(decoder) => {
                let output = decoder.push(&input, input.is_empty()).into_owned();
                (output, input.len() as u64, input.is_empty())
            }
            Decoder::Inflate(inflater) => {
                let (mut output, before) = (Vec::with_capacity(4 * step), inflater.total_in());
                let status = inflater.decompress_vec(&input, &mut output, FlushDecompress::None);
                let consumed = inflater.total_in() - before;
                match status {
                    Ok(Status::StreamEnd) => (output, consumed, true),
                    // An error comes again with the next step. What precedes it can still be extracted.
                    _ if !output.is_empty() => (output, consumed, false),
                    Ok(_) if consumed > 0 => (output, consumed, false),
                    _ => return Err(Stop::At(Obstacle::Unreadable)),
                }
            }
        };
        self.rest.start += consumed;
        if is_last {
            self.decoder = None;
        }
        Ok(Some(output))
    }
}

/// How long an inspection keeps its thread.
const TIME_SLICE: Duration = Duration::from_millis(2);
