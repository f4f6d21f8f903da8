//! COMPRESS=DEFLATE (RFC 4978): raw DEFLATE in both directions, inside TLS.
//!
//! Input is inflated one read buffer at a time, as the session asks for it. So every limit on commands and messages
//! counts inflated octets, and a compression bomb holds no more memory than the same octets in clear.

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};
use imap_proto::{Code, Tag};

use crate::errors::{Answer, End, Failure};
use crate::session::Session;

/// The state of both directions.
pub(crate) struct Deflate {
    input: Decompress,
    input_ended: bool,
    /// Made when there is something to send.
    output: Option<Compress>,
    /// Whether `output` holds octets that the client cannot read yet.
    unflushed: bool,
}

impl Session {
    pub(crate) async fn compress(&mut self, tag: &Tag, nothing_follows: bool) -> Result<Answer, Failure> {
        self.login()?;
        if self.client.is_compressed() {
            return Err(Answer::no(Code::CompressionActive, "Compression is on already").into());
        }
        // RFC 4978 3: the client must wait for the answer, so nobody can tell whether such octets are compressed.
        if !nothing_follows || self.client.has_pending() {
            return Err(Answer::bad("Wait for the answer to COMPRESS before the next command").into());
        }
        self.client.answer(tag, &Answer::ok("DEFLATE active")).await?;
        self.client.begin_compression();
        Err(Failure::Done)
    }
}

impl Deflate {
    pub(crate) fn new() -> Self {
        Self {
            input: Decompress::new(false),
            input_ended: false,
            output: None,
            unflushed: false,
        }
    }

    /// Takes octets off `compressed` and returns at most `size_max`; none if more input is needed.
    pub(crate) fn inflate(&mut self, compressed: &mut Vec<u8>, size_max: usize) -> Result<Vec<u8>, End> {
        let mut octets = Vec::with_capacity(size_max);
        while !self.input_ended {
            let before = self.input.total_in();
            // One flush at a time, because what follows UNAUTHENTICATE is not compressed (RFC 8437 4.1).
            let flush = memchr::memmem::find(compressed, FLUSH_END);
            let input = flush.and_then(|at| compressed.get(..at + FLUSH_END.len()));
            let input = input.unwrap_or(compressed.as_slice());
            let status = self.input.decompress_vec(input, &mut octets, FlushDecompress::None);
            self.input_ended = status.map_err(|_| End::Bye("Invalid DEFLATE data"))? == Status::StreamEnd;
            let taken = count(self.input.total_in() - before).min(compressed.len());
            compressed.drain(..taken);
            if !octets.is_empty() || (taken == 0 && !self.input_ended) {
                return Ok(octets);
            }
        }
        Err(End::Bye("The DEFLATE stream has ended"))
    }

    /// Takes octets to send, and returns what is ready.
    pub(crate) fn deflate(&mut self, octets: &[u8]) -> Result<Vec<u8>, End> {
        self.unflushed = true;
        self.run(octets, FlushCompress::None)
    }

    /// The rest of what was taken, so that the client can read all of it.
    pub(crate) fn flush(&mut self) -> Result<Vec<u8>, End> {
        if !std::mem::take(&mut self.unflushed) {
            return Ok(Vec::new());
        }
        self.run(&[], FlushCompress::Sync)
    }

    /// Whether [`Self::release`] would free memory.
    pub(crate) fn can_release(&self) -> bool {
        self.output.is_some() && !self.unflushed
    }

    /// Frees the compressor's tables. A flush ends on a block and an octet boundary, so a new one can continue the stream.
    pub(crate) fn release(&mut self) {
        if self.can_release() {
            self.output = None;
        }
    }

    fn run(&mut self, mut octets: &[u8], flush: FlushCompress) -> Result<Vec<u8>, End> {
        let output = self
            .output
            .get_or_insert_with(|| Compress::new(Compression::new(DEFLATE_LEVEL), false));
        let mut compressed = Vec::new();
        loop {
            compressed.reserve(octets.len().max(1024));
            let before = output.total_in();
            output
                .compress_vec(octets, &mut compressed, flush)
                .map_err(|_| End::Abort("cannot compress a response"))?;
            octets = octets.get(count(output.total_in() - before)..).unwrap_or_default();
            if octets.is_empty() && compressed.len() < compressed.capacity() {
                return Ok(compressed);
            }
        }
    }
}

fn count(octets: u64) -> usize {
    usize::try_from(octets).unwrap_or(usize::MAX)
}

/// How the empty block of a flush ends (RFC 1951 3.2.4). Where it occurs by chance, the input is only split.
const FLUSH_END: &[u8] = b"\0\0\xff\xff";
/// The fastest level that builds Huffman tables for the data, without which base64 does not shrink.
const DEFLATE_LEVEL: u32 = 2;
