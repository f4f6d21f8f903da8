//! The octets of a new email: composed, imported from a file, or copied. Attachments are streamed.

use std::collections::BTreeSet;

use core_types::UnixMillis;
use core_types::limits::MESSAGE_BYTES_MAX;
use jmap_message::{BlobPart, Draft, FileConverter, Piece};
use jmap_proto::{Object, SetError};
use mailstore::{AccountMail, Ingest, StoreError};
use state::rows::MessageRow;

use super::target::Target;
use crate::blob::{self, Blob};
use crate::{Context, set_error};

/// Returns the properties that the server has filled in.
pub(super) async fn compose(target: &Target<'_>, email: Object, ingest: &mut Ingest) -> Result<Object, SetError> {
    let context = &target.call.context;
    let (now, random) = (
        context.store.clock().now(),
        u128::from_be_bytes(context.store.entropy().bytes()),
    );
    let domain = target.mail.account().address.domain.clone();
    let draft = context
        .blocking(move || Draft::compose(email, now, random, domain.as_str()))
        .await?;
    let mut missing = BTreeSet::new();
    for piece in draft.pieces {
        match piece {
            Piece::Bytes(bytes) => write(context, ingest, &bytes).await.map_err(set_error)?,
            Piece::Blob(part) => match open(target, &part.id).await? {
                Some(blob) => attach(context, ingest, part, blob).await.map_err(set_error)?,
                None => _ = missing.insert(part.id),
            },
        }
    }
    match missing.is_empty() {
        true => Ok(draft.defaults),
        false => Err(SetError::new("blobNotFound").with("notFound", Vec::from_iter(missing))),
    }
}

/// Returns the time of the latest Received field (RFC 8621 4.8).
pub(super) async fn import(target: &Target<'_>, id: &str, ingest: &mut Ingest) -> Result<Option<UnixMillis>, SetError> {
    let blob = open(target, id)
        .await?
        .ok_or_else(|| SetError::invalid_property("blobId", "no such blob"))?;
    let invalid = || {
        SetError::new("invalidEmail")
            .describe("the blob does not start with header fields in ASCII that end in CRLF or LF")
    };
    let mut rest = blob.message().await.map_err(set_error)?.ok_or_else(invalid)?;
    let (context, head) = (&target.call.context, rest.start().await.map_err(set_error)?);
    let (mut converter, mut converted) = (FileConverter::default(), Vec::new());
    while let Some(piece) = rest.next_piece().await.map_err(set_error)? {
        context
            .pool
            .run_here(&mut || converted = converter.push(&piece, rest.size() == 0));
        write(context, ingest, &converted).await.map_err(set_error)?;
    }
    let mut received = mime::fields(&head).filter(|field| field.is("Received"));
    Ok(received.find_map(|field| mime::parse_date(field.value.rsplit(|byte| *byte == b';').next()?)))
}

pub(super) async fn copy(source: &AccountMail, row: &MessageRow, ingest: &mut Ingest) -> Result<(), StoreError> {
    source.store().check_room(row.size).await?;
    ingest.copy_from(&source.open(row).await?, row.blob, 0).await
}

async fn open(Target { call, mail, .. }: &Target<'_>, id: &str) -> Result<Option<Blob>, SetError> {
    blob::open(&call.context, &call.user, mail, &call.resolve(id))
        .await
        .map_err(set_error)
}

async fn attach(context: &Context, ingest: &mut Ingest, mut part: BlobPart, blob: Blob) -> Result<(), StoreError> {
    check_size(ingest, blob.size())?;
    let header = std::mem::take(&mut part.header);
    if part.message_fields.is_some() {
        let file = blob.read_all().await?;
        if let Some(bytes) = context.blocking(move || part.embed(&file)).await {
            return write(context, ingest, &bytes).await;
        }
    }
    check_size(ingest, blob.size() / 57 * 78)?;
    write(context, ingest, &header).await?;
    for start in (0..blob.size()).step_by(PIECE_BYTES) {
        let piece = blob.slice(start..start + PIECE_BYTES as u64).read_all().await?;
        write(
            context,
            ingest,
            &context.blocking(move || mime::compose::transfer::base64(&piece)).await,
        )
        .await?;
    }
    Ok(())
}

async fn write(context: &Context, ingest: &mut Ingest, bytes: &[u8]) -> Result<(), StoreError> {
    check_size(ingest, bytes.len() as u64)?;
    context.store.check_room(bytes.len() as u64).await?;
    for piece in bytes.chunks(PIECE_BYTES) {
        ingest.write(piece).await?;
    }
    Ok(())
}

fn check_size(ingest: &Ingest, more: u64) -> Result<(), StoreError> {
    (ingest.size() + more <= MESSAGE_BYTES_MAX)
        .then_some(())
        .ok_or(StoreError::TooLarge("message"))
}

/// Whole lines of base64, and about one frame of the blob store.
const PIECE_BYTES: usize = 57 * 18_000;
