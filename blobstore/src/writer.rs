//! Taking a message in, piece by piece, whatever its length: hashed and compressed once.
//!
//! Memory: [`core_types::limits::MESSAGE_MEMORY_BYTES_MAX`] while the message comes in. A few writers at a time get
//! a buffer for a whole frame; the others keep the rest in a scratch file. A full frame is compressed in one job of the
//! pool (some 2 MiB while it runs). A writer or a [`Sealed`] that is dropped takes its files with it.
//!
//! Not here: durability (see `store`).

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use core_types::limits::{BLOB_BYTES_MAX, BLOB_FRAME_BYTES};
use core_types::{BlobId, BlockingPool, BoxFuture};
use tokio::sync::OwnedSemaphorePermit;

use crate::error::BlobError;
use crate::files::{Files, Source, Stored, TempFile};
use crate::format::{self, Encoder, Table};
use crate::puts::Puts;
use crate::reader::BlobReader;
use crate::run::{compute, run};

/// Takes one message in.
pub struct BlobWriter {
    files: Arc<Files>,
    memory_max: usize,
    frame_buffer: Option<OwnedSemaphorePermit>,
    buffer: Vec<u8>,
    raw_len: u64,
    spool: Option<Spool>,
    /// A job was given up or failed: what was written is not known.
    broken: bool,
}

/// A whole message, hashed and encoded, not durable yet. Clones share its bytes.
#[derive(Clone, Debug)]
pub struct Sealed {
    stored: Stored,
    encoded: Encoded,
    /// On its way to nodes, or there.
    puts: Puts,
    is_file: bool,
}

/// Where a sealed message's encoding is.
#[derive(Clone, Debug)]
pub enum Encoded {
    /// A small one: the whole file in memory.
    Memory(Bytes),
    /// A large one: a temporary file of the store.
    TempFile(TempHandle),
}

/// Keeps a temporary file while anybody holds it.
#[derive(Clone, Debug)]
pub struct TempHandle(pub(crate) Arc<TempFile>);

/// What a large message has on disk so far.
pub(crate) struct Spool {
    encoder: Encoder,
    target: TempFile,
    scratch: Option<TempFile>,
    scratch_len: usize,
}

impl BlobWriter {
    pub(crate) fn new(files: Arc<Files>, memory_max: usize) -> Self {
        Self {
            files,
            // Pieces have to fill frames exactly.
            memory_max: memory_max.clamp(1, BLOB_FRAME_BYTES),
            frame_buffer: None,
            buffer: Vec::new(),
            raw_len: 0,
            spool: None,
            broken: false,
        }
    }

    /// Octets so far.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.raw_len
    }

    /// Whether nothing was written yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.raw_len == 0
    }

    /// Octets of the message in memory now.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    /// Takes the next octets.
    ///
    /// # Errors
    /// [`BlobError::TooLarge`] above [`BLOB_BYTES_MAX`], [`BlobError::Full`]; the writer is of no use after an error.
    pub fn write<'a>(&'a mut self, mut bytes: &'a [u8]) -> BoxFuture<'a, Result<(), BlobError>> {
        Box::pin(async move {
            if self.broken {
                return Err(BlobError::Closed);
            }
            if self.raw_len.saturating_add(bytes.len() as u64) > BLOB_BYTES_MAX {
                self.broken = true;
                return Err(BlobError::TooLarge(BLOB_BYTES_MAX));
            }
            self.raw_len += bytes.len() as u64;
            while !bytes.is_empty() {
                if self.piece_room() == 0 && self.frame_buffer.is_none() {
                    self.try_take_frame_buffer();
                }
                if self.piece_room() == 0 {
                    self.spill().await?;
                }
                let room = self.piece_room().min(bytes.len());
                let (head, rest) = bytes.split_at(room);
                if self.buffer.capacity() - self.buffer.len() < head.len() {
                    let more = (self.buffer.len() + head.len())
                        .next_power_of_two()
                        .min(self.memory_max);
                    self.buffer.reserve_exact(more.saturating_sub(self.buffer.len()));
                }
                self.buffer.extend_from_slice(head);
                bytes = rest;
            }
            Ok(())
        })
    }

    /// Ends the message.
    ///
    /// # Errors
    /// As [`BlobWriter::write`].
    pub async fn finish(mut self) -> Result<Sealed, BlobError> {
        if self.broken {
            return Err(BlobError::Closed);
        }
        let buffer = std::mem::take(&mut self.buffer);
        let spool = self.spool.take();
        // A sealed message may be kept for long, so only a small one stays in memory.
        if spool.is_none() && self.frame_buffer.is_none() {
            let (id, table, file) =
                compute(&self.files.pool, buffer.len() as u64, move || format::encode(&buffer)).await??;
            return Ok(Sealed::memory(id, table, file.into()));
        }
        let files = Arc::clone(&self.files);
        run(&self.files.pool, move || {
            spool.map_or_else(|| Spool::new(&files), Ok)?.end(&buffer)
        })
        .await?
    }

    fn try_take_frame_buffer(&mut self) {
        self.frame_buffer = Arc::clone(&self.files.frame_buffers).try_acquire_owned().ok();
        if self.frame_buffer.is_some() {
            self.memory_max = BLOB_FRAME_BYTES;
            self.buffer.reserve_exact(BLOB_FRAME_BYTES - self.buffer.len());
        }
    }

    /// Octets that the buffer may still take: never past the end of a frame.
    fn piece_room(&self) -> usize {
        let on_disk = self.spool.as_ref().map_or(0, |spool| spool.scratch_len);
        let frame_room = BLOB_FRAME_BYTES.saturating_sub(on_disk + self.buffer.len());
        (self.memory_max - self.buffer.len()).min(frame_room)
    }

    async fn spill(&mut self) -> Result<(), BlobError> {
        self.broken = true;
        let (files, mut buffer, spool) = (
            Arc::clone(&self.files),
            std::mem::take(&mut self.buffer),
            self.spool.take(),
        );
        let (buffer, spool) = run(&self.files.pool, move || {
            let mut spool = match spool {
                Some(spool) => spool,
                None => Spool::new(&files)?,
            };
            spool.add(&files, &buffer)?;
            buffer.clear();
            Ok::<_, BlobError>((buffer, spool))
        })
        .await??;
        self.buffer = buffer;
        self.spool = Some(spool);
        self.broken = false;
        Ok(())
    }
}

impl Spool {
    fn new(files: &Files) -> Result<Self, BlobError> {
        Ok(Self {
            encoder: Encoder::default(),
            target: files.create_temp()?,
            scratch: None,
            scratch_len: 0,
        })
    }

    /// Takes a piece that does not reach past the end of the frame.
    fn add(&mut self, files: &Files, piece: &[u8]) -> Result<(), BlobError> {
        if self.scratch_len + piece.len() < BLOB_FRAME_BYTES {
            let scratch = self.scratch.take().map_or_else(|| files.create_temp(), Ok)?;
            let scratch = self.scratch.insert(scratch);
            scratch.file.write_at(self.scratch_len as u64, piece)?;
            self.scratch_len += piece.len();
            return Ok(());
        }
        self.end_frame(piece)
    }

    fn end_frame(&mut self, piece: &[u8]) -> Result<(), BlobError> {
        let mut raw = Cow::Borrowed(piece);
        if let Some(scratch) = self.scratch.as_ref().filter(|_| self.scratch_len > 0) {
            let mut whole = Vec::with_capacity(self.scratch_len + piece.len());
            whole.resize(self.scratch_len, 0);
            scratch.file.read_exact_at(0, &mut whole)?;
            whole.extend_from_slice(piece);
            raw = Cow::Owned(whole);
        }
        if !raw.is_empty() {
            self.target.append(&self.encoder.encode_frame(&raw)?)?;
        }
        self.scratch_len = 0;
        Ok(())
    }

    fn end(mut self, piece: &[u8]) -> Result<Sealed, BlobError> {
        self.end_frame(piece)?;
        let (id, table) = self.encoder.finish();
        self.target.append(&table.encode_skippable())?;
        Ok(Sealed::temp(id, table, self.target))
    }
}

impl Sealed {
    pub(crate) fn memory(id: BlobId, table: Table, file: Bytes) -> Self {
        let source = Source::Memory(file.clone());
        Self {
            stored: Stored {
                id,
                table: Arc::new(table),
                source,
            },
            encoded: Encoded::Memory(file),
            puts: Puts::default(),
            is_file: false,
        }
    }

    /// A whole encoded file from a peer, once every frame is verified against its name.
    pub(crate) async fn verified(pool: &Arc<dyn BlockingPool>, id: BlobId, file: Bytes) -> Result<Self, BlobError> {
        let wrong = move |_| BlobError::WrongHash(id);
        let stored = Stored::from_memory(id, file.clone()).map_err(wrong)?;
        let bytes = stored.table.raw_len.max(file.len() as u64);
        let verify = move || {
            stored.verify().map_err(wrong)?;
            Ok(Self::memory(id, Arc::unwrap_or_clone(stored.table), file))
        };
        compute(pool, bytes, verify).await?
    }

    pub(crate) fn temp(id: BlobId, table: Table, temp: TempFile) -> Self {
        let source = Source::File(Arc::clone(&temp.file));
        Self {
            stored: Stored {
                id,
                table: Arc::new(table),
                source,
            },
            encoded: Encoded::TempFile(TempHandle(Arc::new(temp))),
            puts: Puts::default(),
            is_file: false,
        }
    }

    /// Marks the blob as a part of an uploaded file, which mail overtakes on its way to other nodes.
    #[must_use]
    pub fn of_file(self) -> Self {
        Self { is_file: true, ..self }
    }

    pub(crate) fn is_file(&self) -> bool {
        self.is_file
    }

    /// The message's name.
    #[must_use]
    pub fn id(&self) -> BlobId {
        self.stored.id
    }

    /// Octets of the message.
    #[must_use]
    pub fn raw_len(&self) -> u64 {
        self.stored.table.raw_len
    }

    /// Octets that its file has.
    #[must_use]
    pub fn encoded_len(&self) -> u64 {
        self.stored.table.frames_len() + self.stored.table.encode_skippable().len() as u64
    }

    pub(crate) fn puts(&self) -> &Puts {
        &self.puts
    }

    /// The same message, of whose way to nodes nothing is known.
    pub(crate) fn apart(&self) -> Self {
        Self {
            puts: Puts::default(),
            ..self.clone()
        }
    }

    /// Its encoding.
    #[must_use]
    pub fn encoded(&self) -> &Encoded {
        &self.encoded
    }

    /// Reads it before it is stored, for example to parse it at its delivery.
    #[must_use]
    pub fn reader(&self, store: &crate::BlobStore) -> BlobReader {
        BlobReader::local(store.clone(), self.stored.clone(), Some(self.encoded.clone()))
    }

    pub(crate) fn stored(&self) -> &Stored {
        &self.stored
    }
}
