//! Email/get and Email/parse (RFC 8621 4.2 and 4.9).
//!
//! A blob is opened only for properties that the stored structure lacks. Messages are read one at a time.

use std::collections::{BTreeMap, BTreeSet};

use emails::{Email, Snapshot, ThreadId};
use jmap_message::{Reader, Selection};
use jmap_proto::{Date, GetArguments, GetResponse, MethodError, OBJECTS_IN_GET_MAX, Object};
use mailstore::{ReadAhead, StoreError};
use mime::Structure;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::blob::{self, Blob};
use crate::{Call, Context, Error, Reply, verdict};

pub(crate) async fn get(call: &mut Call, mut arguments: Object) -> Reply {
    let [default @ .., _] = METADATA;
    // RFC 8620 1.8.
    let is_extended = call.uses(crate::display::CAPABILITY);
    let mut known = if is_extended {
        METADATA.to_vec()
    } else {
        default.to_vec()
    };
    known.extend(call.uses(super::snooze::CAPABILITY).then_some(super::snooze::PROPERTY));
    if call.uses(super::smime::CAPABILITY) {
        let [standard @ .., own] = super::smime::PROPERTIES;
        known.extend(standard.into_iter().chain(is_extended.then_some(own)));
    }
    let selection = Selection::take(&mut arguments, &known, &default)?;
    let GetArguments { account_id, ids, .. } = GetArguments::parse(arguments)?;
    let snapshot = call.context.emails.snapshot(&call.account(&account_id).await?).await?;
    let ids = ids.unwrap_or_else(|| {
        snapshot
            .ids()
            .take(OBJECTS_IN_GET_MAX + 1)
            .map(emails::email_id)
            .collect()
    });
    check_count(ids.len())?;
    let (mut found, mut not_found) = (Vec::new(), Vec::new());
    for id in ids {
        match emails::parse_email_id(&id).and_then(|id| snapshot.email(id)) {
            Some(email) => found.push(email),
            None => not_found.push(id),
        }
    }
    let mut list = objects(&call.context, &snapshot, &selection, &found).await?;
    if selection.metadata().any(|name| name == super::snooze::PROPERTY) {
        super::snooze::describe(snapshot.mail(), &found, &mut list).await?;
    }
    let emails = (found.as_slice(), list.as_mut_slice());
    Box::pin(super::smime::describe(
        &call.context,
        snapshot.mail(),
        &selection,
        emails,
    ))
    .await?;
    Ok(GetResponse {
        account_id,
        state: snapshot.state(),
        list,
        not_found,
    }
    .into_value())
}

/// The Email objects, in the same order.
pub(super) async fn objects(
    context: &Context,
    snapshot: &Snapshot,
    selection: &Selection,
    emails: &[Email],
) -> Result<Vec<Value>, Error> {
    // Another site answers with the structures of the following UIDs too.
    let mut emails = Vec::from_iter(emails.iter().enumerate());
    emails.sort_by_key(|(_, email)| email.copies.first().map(|(mailbox, row)| (*mailbox, row.uid)));
    let rows = Vec::from_iter(emails.iter().map(|(_, email)| email.row.clone()));
    let mut messages = ReadAhead::new(snapshot.mail(), &rows);
    let wants = |name| selection.metadata().any(|wanted| wanted == name);
    let (with_verdict, with_thread) = (wants(VERDICT), wants("threadId"));
    let ids = Vec::from_iter(rows.iter().map(|row| row.email_id).filter(|_| with_thread));
    let mut threads = snapshot.threads_by_email(&ids).await?.into_iter();
    let (mut list, mut room) = (BTreeMap::new(), RESPONSE_BYTES_MAX);
    for (index, (position, email)) in emails.into_iter().enumerate() {
        let mut object = metadata(selection, email);
        object.extend(threads.next().map(thread_property));
        if selection.wants_body_values() {
            snapshot.mail().note_read(email.row.blob, email.row.internal_date);
        }
        if selection.needs_message() || with_verdict {
            let (mut structure, blob_id) = (messages.structure(index).await?, blob::message_blob_id(&email.row));
            let (held_bytes, mut unwrapped) = (RESPONSE_BYTES_MAX - room, None);
            let has_wrapper = jmap_message::has_wrapper(&structure);
            let mut summary = Object::new();
            if has_wrapper {
                summary = summarize(context, snapshot, selection, email, &structure, held_bytes).await?;
            }
            if has_wrapper && selection.needs_parts() {
                let message;
                (message, structure) =
                    blob::unwrap(context, messages.open(index).await?.into(), structure, held_bytes).await?;
                unwrapped = Some(message);
            }
            let mut reader = Reader::new(selection, &structure, &blob_id, with_verdict);
            reserve(&reader, room, unwrapped.as_ref()).await?;
            let mut fed = 0;
            if let Some(message) = &unwrapped {
                fed = feed(context, &mut reader, message).await?;
            } else if reader.position().is_some() {
                let opening = match reader.needs_body() {
                    true => messages.open(index),
                    false => messages.open_header(index, &structure),
                };
                match async { feed(context, &mut reader, &opening.await?.into()).await }.await {
                    // One lost message must not break the list that it is in.
                    Err(StoreError::BlobMissing(_)) if !reader.needs_octets() => {}
                    result => fed = result?,
                }
            }
            object.extend(with_verdict.then(|| (VERDICT.to_owned(), verdict::of(reader.header()))));
            object.append(&mut finish(context, reader, fed, &mut room)?);
            object.append(&mut summary);
        }
        list.insert(position, object.into());
        tokio::task::coop::consume_budget().await;
    }
    Ok(list.into_values().collect())
}

/// `preview` and `hasAttachment` of a message with a wrapper, as far as they are wanted.
async fn summarize(
    context: &Context,
    snapshot: &Snapshot,
    selection: &Selection,
    email: &Email,
    stored: &Structure,
    held_bytes: usize,
) -> Result<Object, StoreError> {
    let summary = || Box::pin(blob::summary(context, snapshot.mail(), &email.row, held_bytes));
    let mut object = Object::new();
    if selection.wants("preview") && stored.preview.is_empty() {
        object.insert("preview".to_owned(), summary().await?.preview.into());
    }
    if selection.wants("hasAttachment") {
        let has_attachment = match jmap_message::has_stored_attachment(stored) {
            Some(known) => known,
            None => summary().await?.has_attachment,
        };
        object.insert("hasAttachment".to_owned(), has_attachment.into());
    }
    Ok(object)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ParseArguments {
    account_id: String,
    blob_ids: BTreeSet<String>,
}

pub(crate) async fn parse(call: &mut Call, mut arguments: Object) -> Reply {
    let selection = Selection::take(&mut arguments, &METADATA, &[])?;
    let ParseArguments { account_id, blob_ids } = jmap_proto::parse(arguments)?;
    check_count(blob_ids.len())?;
    let (context, mail) = (&call.context, call.account(&account_id).await?);
    let (mut parsed, mut not_parsable, mut not_found) = (Object::new(), Vec::new(), Vec::new());
    let mut room = RESPONSE_BYTES_MAX;
    for id in blob_ids {
        let Some(blob) = blob::open(context, &call.user, &mail, &id).await? else {
            not_found.push(id);
            continue;
        };
        // The parts of a stored email are numbered by its stored structure, which covers the whole blob.
        let message = match emails::parse_email_id(&id) {
            Some(_) => Some(blob.clone()),
            None => blob.message().await?,
        };
        let Some(message) = message else {
            not_parsable.push(id);
            continue;
        };
        let structure = message.clone().scan(context).await?;
        let (message, structure) = blob::unwrap(context, message, structure, RESPONSE_BYTES_MAX - room).await?;
        let mut reader = Reader::new(&selection, &structure, &id, false);
        reserve(&reader, room, Some(&message)).await?;
        let fed = feed(context, &mut reader, &message).await?;
        let mut object = finish(context, reader, fed, &mut room)?;
        let thread = match selection.metadata().any(|name| name == "threadId") {
            true => Some(mail.thread_for(&structure).await?.to_string()),
            false => None,
        };
        object.extend(selection.metadata().map(|name| match name {
            "threadId" => (name.to_owned(), thread.as_deref().into()),
            "blobId" => (name.to_owned(), id.as_str().into()),
            "size" => (name.to_owned(), blob.size().into()),
            _ => (name.to_owned(), Value::Null),
        }));
        parsed.insert(id, object.into());
    }
    Ok(Value::from_iter([
        ("accountId", Value::from(account_id)),
        ("parsed", (!parsed.is_empty()).then_some(parsed).into()),
        ("notParsable", (!not_parsable.is_empty()).then_some(not_parsable).into()),
        ("notFound", (!not_found.is_empty()).then_some(not_found).into()),
    ]))
}

/// The wanted properties that an email's rows hold.
fn metadata(selection: &Selection, email: &Email) -> Object {
    let property = |name: &str| {
        let value = match name {
            "id" => emails::email_id(email.id).into(),
            "blobId" => blob::message_blob_id(&email.row).into(),
            "mailboxIds" => email
                .copies
                .iter()
                .map(|(mailbox, _)| (emails::mailbox_id(*mailbox), true))
                .collect(),
            "keywords" => emails::keywords(&email.flags)
                .into_iter()
                .map(|keyword| (keyword, true))
                .collect(),
            "size" => email.row.size.into(),
            "receivedAt" => json!(Date::from(email.row.internal_date)),
            _ => return None,
        };
        Some((name.to_owned(), value))
    };
    selection.metadata().chain(["id"]).filter_map(property).collect()
}

fn thread_property(id: ThreadId) -> (String, Value) {
    ("threadId".to_owned(), id.to_string().into())
}

/// Reserves memory for the response so far, which has left `room`, and for the next message.
async fn reserve(reader: &Reader<'_>, room: usize, message: Option<&Blob>) -> Result<(), memory::Busy> {
    let bytes = reader.memory_bytes() + message.map_or(0, Blob::extension_bytes);
    memory::reserve(memory::Purpose::Work, RESPONSE_BYTES_MAX - room + bytes).await
}

/// Returns the number of octets that it has fed.
async fn feed(context: &Context, reader: &mut Reader<'_>, blob: &Blob) -> Result<usize, StoreError> {
    let mut fed = 0;
    while let Some(position) = reader.position().filter(|position| *position < blob.size()) {
        let piece = blob.read(position..u64::MAX).await?;
        compute(context, piece.len(), &mut || reader.feed(&piece));
        fed += piece.len();
    }
    Ok(fed)
}

fn finish(context: &Context, mut reader: Reader<'_>, fed: usize, room: &mut usize) -> Result<Object, MethodError> {
    let mut object = None;
    compute(context, fed, &mut || object = reader.finish(room));
    let advice = "the response would be too large; ask for fewer emails or properties, or set maxBodyValueBytes";
    object.ok_or_else(|| MethodError::new("requestTooLarge").describe(advice))
}

fn compute(context: &Context, bytes: usize, job: &mut dyn FnMut()) {
    if bytes > SMALL_BYTES {
        context.pool.run_here(job)
    } else {
        job()
    }
}

fn check_count(count: usize) -> Result<(), MethodError> {
    if count > OBJECTS_IN_GET_MAX {
        return Err(MethodError::new("requestTooLarge").describe(format!("more than {OBJECTS_IN_GET_MAX} emails")));
    }
    Ok(())
}

const VERDICT: &str = "everpost:senderAuthentication";
/// The properties that `jmap_message` leaves to us. All but the last are returned by default.
pub(super) const METADATA: [&str; 8] = [
    "id",
    "blobId",
    "threadId",
    "mailboxIds",
    "keywords",
    "size",
    "receivedAt",
    VERDICT,
];
/// The memory of one response. The text of the largest message fits.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Decoding less than this is not worth another thread.
const SMALL_BYTES: usize = 64 << 10;
