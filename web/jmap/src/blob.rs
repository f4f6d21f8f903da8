//! Blob ids, and the bytes that they name (RFC 8620 6).
//!
//! An id names an object that the user can read, never a file of the blob store, so knowing one grants nothing.
//!
//! | Id | Content |
//! | --- | --- |
//! | `M` and an email id | The message |
//! | `U` and a record's name | One of the user's uploads |
//! | `S` and a hash | The user's Sieve script with that content |
//! | Any id, `-` and a number | The decoded body of the part with that index in the MIME structure |
//!
//! The parts inside `winmail.dat` and opaque-signed S/MIME are numbered after the last part of that structure.

mod decoded;
mod unwrapped;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use core_types::limits::BLOB_FRAME_BYTES;
use core_types::{BlobId, BoxFuture, EmailId};
use mailstore::{AccountMail, MessageBytes, StoreError};
use memory::Purpose;
use mime::{Encoding, Structure};
use state::records::Value;
use state::rows::MessageRow;

use self::decoded::Decoded;
pub(crate) use self::decoded::Pieces;
pub(crate) use self::unwrapped::{Summaries, summary, unwrap};
use crate::api::ID_BYTES_MAX;
use crate::{Context, User, upload};

pub(crate) fn message_blob_id(row: &MessageRow) -> String {
    format!("M{}", row.email_id)
}

pub(crate) fn script_blob_id(hash: BlobId) -> String {
    format!("S{hash}")
}

/// Bytes to be read in pieces.
#[derive(Clone)]
pub(crate) enum Blob {
    Stored(Arc<MessageBytes>, Range<u64>),
    Decoded(Arc<Decoded>, Range<u64>),
    Memory(Bytes),
    /// A message, followed by the content of its wrappers.
    Extended(Arc<(Self, Bytes)>, Range<u64>),
}

impl Blob {
    pub(crate) fn size(&self) -> u64 {
        match self {
            Self::Stored(_, range) | Self::Decoded(_, range) | Self::Extended(_, range) => range.end - range.start,
            Self::Memory(bytes) => bytes.len() as u64,
        }
    }

    /// The memory that the content of its wrappers takes.
    pub(crate) fn extension_bytes(&self) -> usize {
        match self {
            Self::Extended(both, _) => both.1.len(),
            Self::Stored(..) | Self::Decoded(..) | Self::Memory(_) => 0,
        }
    }

    /// The first piece of a range. It is empty only if the range is.
    pub(crate) async fn read(&self, range: Range<u64>) -> Result<Bytes, StoreError> {
        let piece = match self.slice(range) {
            Self::Memory(bytes) => return Ok(bytes),
            Self::Stored(_, range) | Self::Decoded(_, range) if range.is_empty() => return Ok(Bytes::new()),
            Self::Stored(bytes, range) => bytes.read(range).await?,
            Self::Decoded(decoded, range) => decoded.read(range).await?,
            // A range that starts in the message and ends in the extension.
            Self::Extended(both, range) => both.0.read_boxed(range).await?,
        };
        match piece.is_empty() {
            true => Err(StoreError::Internal("a blob ends early".to_owned())),
            false => Ok(piece),
        }
    }

    fn read_boxed(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(self.read(range))
    }

    /// For a blob that is known to be small.
    pub(crate) async fn read_all(&self) -> Result<Bytes, StoreError> {
        let (mut rest, mut all) = (self.clone(), Vec::with_capacity(self.size() as usize));
        while let Some(piece) = rest.next_piece().await? {
            all.extend_from_slice(&piece);
        }
        Ok(all.into())
    }

    /// Removes and returns the first piece. Other tasks run between pieces, so the caller may process it in place.
    pub(crate) async fn next_piece(&mut self) -> Result<Option<Bytes>, StoreError> {
        if self.size() > PIECE_BYTES {
            tokio::task::yield_now().await;
        }
        let piece = self.read(0..PIECE_BYTES).await?;
        *self = self.slice(piece.len() as u64..u64::MAX);
        Ok((!piece.is_empty()).then_some(piece))
    }

    /// Enough of the first octets to tell the type of a file.
    pub(crate) async fn start(&self) -> Result<Bytes, StoreError> {
        self.slice(0..16 << 10).read_all().await
    }

    /// The message in a file, without what precedes its header.
    pub(crate) async fn message(&self) -> Result<Option<Self>, StoreError> {
        let start = jmap_message::message_start(&self.start().await?);
        Ok(start.map(|start| self.slice(start as u64..u64::MAX)))
    }

    pub(crate) fn slice(&self, range: Range<u64>) -> Self {
        let end = range.end.min(self.size());
        let start = range.start.min(end);
        match self {
            Self::Stored(bytes, outer) => Self::Stored(Arc::clone(bytes), outer.start + start..outer.start + end),
            Self::Decoded(decoded, outer) => Self::Decoded(Arc::clone(decoded), outer.start + start..outer.start + end),
            Self::Memory(bytes) => Self::Memory(bytes.slice(start as usize..end as usize)),
            Self::Extended(both, outer) => {
                let ((message, extension), range) = (&**both, outer.start + start..outer.start + end);
                match range.start.checked_sub(message.size()) {
                    Some(start) => Self::Memory(extension.clone()).slice(start..range.end - message.size()),
                    None if range.end <= message.size() => message.slice(range),
                    None => Self::Extended(Arc::clone(both), range),
                }
            }
        }
    }

    async fn decode(self, encoding: Encoding) -> Result<Self, StoreError> {
        // RFC 8621 4.1.4: an unknown encoding is treated as none.
        if !matches!(encoding, Encoding::Base64 | Encoding::QuotedPrintable) {
            return Ok(self);
        }
        let mut decoded = Decoded::new(self, encoding);
        let size = decoded.measure().await?;
        Ok(Self::Decoded(Arc::new(decoded), 0..size))
    }

    pub(crate) async fn scan(mut self, context: &Context) -> Result<Structure, StoreError> {
        let mut scanner = mime::Scanner::new();
        while let Some(piece) = self.next_piece().await? {
            context.pool.run_here(&mut || scanner.feed(&piece));
        }
        Ok(scanner.finish())
    }
}

impl From<MessageBytes> for Blob {
    fn from(bytes: MessageBytes) -> Self {
        let size = bytes.size();
        Self::Stored(Arc::new(bytes), 0..size)
    }
}

/// Reserves the memory to read, convert and store so many bytes as a stream.
pub(crate) async fn reserve_buffers(size: u64) -> Result<(), StoreError> {
    let bytes = STREAM_FRAMES * size.min(BLOB_FRAME_BYTES as u64) as usize;
    memory::reserve(Purpose::Work, bytes)
        .await
        .map_err(|busy| StoreError::Unavailable(busy.to_string()))
}

/// A blob of an account, if it exists and the user may read it.
pub(crate) async fn open(
    context: &Context,
    user: &User,
    mail: &AccountMail,
    id: &str,
) -> Result<Option<Blob>, StoreError> {
    match Box::pin(open_encoded(context, user, mail, id)).await? {
        Some((blob, encoding)) => {
            reserve_buffers(blob.size()).await?;
            blob.decode(encoding).await.map(Some)
        }
        None => Ok(None),
    }
}

/// As [`open`], but the caller removes the transfer encoding.
pub(crate) async fn open_encoded(
    context: &Context,
    user: &User,
    mail: &AccountMail,
    id: &str,
) -> Result<Option<(Blob, Encoding)>, StoreError> {
    Ok(locate(context, user, mail, id, false)
        .await?
        .map(|(blob, encoding, _)| (blob, encoding)))
}

/// The encoded body of a part, and the structure of its message with the content of its wrappers.
pub(crate) async fn open_part(
    context: &Context,
    user: &User,
    mail: &AccountMail,
    id: &str,
) -> Result<Option<(Blob, Structure)>, StoreError> {
    Ok(locate(context, user, mail, id, true)
        .await?
        .and_then(|(blob, _, parent)| Some((blob, parent?.1))))
}

/// A message and its structure, with the content of its wrappers, for reading many parts.
pub(crate) async fn open_message(
    context: &Context,
    user: &User,
    mail: &AccountMail,
    id: &str,
) -> Result<Option<(Blob, Structure)>, StoreError> {
    let found = locate(context, user, mail, &format!("{id}-0"), true).await?;
    Ok(found.and_then(|(_, _, parent)| parent))
}

async fn locate(
    context: &Context,
    user: &User,
    mail: &AccountMail,
    id: &str,
    wants_all_parts: bool,
) -> Result<Option<(Blob, Encoding, Option<(Blob, Structure)>)>, StoreError> {
    // Leading zeros could make an id of any length, which the URL of each inline image repeats.
    if id.len() > ID_BYTES_MAX {
        return Ok(None);
    }
    // In a deeper id, the last step is not a number.
    let mut steps = id.splitn(1 + NESTING_MAX, '-');
    let mut message = None;
    let root = match steps.next().and_then(|root| root.split_at_checked(1)) {
        Some(("M", id)) => match find_message(context, mail, id).await? {
            Some(row) => {
                mail.note_read(row.blob, row.internal_date);
                Some(mail.open(message.insert(row)).await?.into())
            }
            None => None,
        },
        Some(("U", name)) => open_value(user, upload::find(user, name).await?).await?,
        Some(("S", hash)) if !mail.is_shared() => open_value(user, find_script(mail, hash).await?).await?,
        _ => None,
    };
    let Some(mut blob) = root else { return Ok(None) };
    let (mut encoding, mut parent) = (Encoding::default(), None);
    for step in steps {
        blob = blob.decode(encoding).await?;
        let mut structure = match message.take() {
            Some(row) => mail.structure(&row).await?,
            None => {
                blob = blob.message().await?.unwrap_or(blob);
                blob.clone().scan(context).await?
            }
        };
        let Ok(index) = step.parse::<usize>() else {
            return Ok(None);
        };
        if wants_all_parts || index >= structure.parts.len() {
            (blob, structure) = unwrap(context, blob, structure, 0).await?;
        }
        let Some(part) = structure.parts.get(index) else {
            return Ok(None);
        };
        encoding = part.encoding.clone();
        let body = blob.slice(part.body_start..part.end);
        parent = Some((std::mem::replace(&mut blob, body), structure));
    }
    Ok(Some((blob, encoding, parent)))
}

async fn find_message(context: &Context, mail: &AccountMail, id: &str) -> Result<Option<MessageRow>, StoreError> {
    let Some(id) = EmailId::parse_hex(id) else {
        return Ok(None);
    };
    Ok(context.emails.snapshot(mail).await?.email(id).map(|email| email.row))
}

async fn find_script(mail: &AccountMail, hash: &str) -> Result<Option<Value>, StoreError> {
    let scripts = upload::list(mail, "sieve-script").await?;
    let hash = BlobId::parse_hex(hash);
    Ok(scripts
        .into_iter()
        .map(|script| script.value)
        .find(|value| match value {
            Value::Bytes(bytes) => hash == Some(BlobId::of(bytes)),
            Value::Blob { blob, .. } => hash == Some(*blob),
        }))
}

async fn open_value(user: &User, value: Option<Value>) -> Result<Option<Blob>, StoreError> {
    Ok(match value {
        Some(Value::Bytes(bytes)) => Some(Blob::Memory(bytes.into())),
        Some(Value::Blob { blob, .. }) => Some(user.mail.open_value_blob(blob).await?.into()),
        None => None,
    })
}

/// Parts of parts. Each level costs a scan.
const NESTING_MAX: usize = 16;
/// About a millisecond of decoding.
const PIECE_BYTES: u64 = 256 << 10;
/// Frames of the blob store that a copy has in memory: raw and compressed, on their way in and out, and to replicas.
const STREAM_FRAMES: usize = 8;
