//! GET, PUT, DELETE, COPY and MOVE of calendar objects and vCards.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{AppendHeaders, IntoResponse, Response};
use core_types::limits::VOBJECT_BYTES_MAX;
use groupware::{Condition, Entry, Kind, Written};
use scheduling::Writer;

use crate::conditions::{is_unmodified, quoted};
use crate::error::{Error, Result};
use crate::output;
use crate::request::Request;
use crate::resource::{Binding, Resource};

pub(crate) async fn get(request: Arc<Request>, binding: &Binding, name: &str) -> Result<Response> {
    let kind = binding.collection.kind;
    let mut object = binding.collection.get(name).await?.ok_or_else(Error::not_found)?;
    let tags = tags(kind, &object.entry, true);
    if is_unmodified(&request.headers, Some(&object.entry.etag))? {
        return Ok((StatusCode::NOT_MODIFIED, tags).into_response());
    }
    let version = request.card_version(request.header("accept").and_then(preferred_card_version));
    if let Some(version) = version.filter(|_| kind == Kind::AddressBook) {
        let bytes = object.bytes;
        object.bytes = request
            .groupware()
            .blocking(move || version.convert(&bytes).unwrap_or(bytes))
            .await;
    }
    let varies = (kind == Kind::AddressBook).then_some([("vary", "accept, user-agent")]);
    let length = [("content-length", object.bytes.len())];
    let body = output::body(String::new(), "", |mut output| async move {
        output.write(object.bytes).await;
        drop(request);
        Ok(output)
    });
    Ok((tags, download_headers(kind), varies, length, body.await?).into_response())
}

/// The content decides whether an object is valid, whatever media type the client names.
pub(crate) async fn put(
    request: &Request,
    binding: &Binding,
    name: &str,
    condition: &Condition,
    body: Body,
) -> Result<Response> {
    let collection = &binding.collection;
    check_writable(binding)?;
    // RFC 9110 14.5.
    if request.header("content-range").is_some() {
        return Err(Error::bad_request("an object cannot be written in parts"));
    }
    let bytes = request.read(body, VOBJECT_BYTES_MAX).await?;
    let bytes = bytes.ok_or_else(|| Error::invalid(collection.kind, &vobject::Error::TooLarge))?;
    // RFC 6638 8.1 defines the field for DELETE. Programs that copy calendars also send it with PUT.
    let writer = match request.flag("schedule-reply") {
        false => Writer::SilentClient,
        true if request.is_thunderbird() => Writer::Thunderbird,
        true => Writer::Client,
    };
    let stored = request
        .context
        .scheduling
        .put_by(writer, collection, name, bytes, condition)
        .await;
    let stored = stored.map_err(|error| Error::of_write(collection.kind, &binding.href, error))?;
    // RFC 4791 5.3.4: without an ETag, the client fetches what the server has made of its object.
    let tags = tags(collection.kind, &stored.written.entry, !stored.is_modified);
    Ok((status(&stored.written), tags).into_response())
}

pub(crate) async fn delete(
    request: &Request,
    binding: &Binding,
    name: &str,
    condition: &Condition,
) -> Result<Response> {
    // RFC 6638 8.1.
    let (collection, sends_reply) = (&binding.collection, request.flag("schedule-reply"));
    let deleted = request
        .context
        .scheduling
        .delete_by(Writer::Client, collection, name, condition, sends_reply)
        .await;
    deleted.map_err(|error| Error::of_write(collection.kind, &binding.href, error))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// RFC 4918 9.8 and 9.9.
pub(crate) async fn copy_or_move(
    request: &Request,
    method: &str,
    binding: &Binding,
    name: &str,
    condition: &Condition,
) -> Result<Response> {
    let destination = request
        .header("destination")
        .ok_or_else(|| Error::bad_request("Destination is missing"))?;
    let source = &binding.collection;
    let (to, new_name) = match Resource::at(request, destination).await.map_err(Error::of_parent)? {
        Resource::Object(to, new_name) if to.collection.kind == source.kind => (to, new_name),
        _ => {
            return Err(Error::new(
                StatusCode::FORBIDDEN,
                "the destination is not in a collection of the same kind",
            ));
        }
    };
    let (target, overwrites) = (&to.collection, request.flag("overwrite"));
    if target.owner().id == source.owner().id && target.name == source.name && new_name == name {
        return Err(Error::new(
            StatusCode::FORBIDDEN,
            "the source and the destination are the same",
        ));
    }
    check_writable(&to)?;
    let written = if method == "MOVE" {
        request
            .context
            .scheduling
            .move_to(source, name, condition, target, &new_name, overwrites)
            .await
    } else {
        let object = source.get(name).await?.ok_or_else(Error::not_found)?;
        if !condition.holds(Some(&object.entry)) {
            return Err(groupware::Error::PreconditionFailed.into());
        }
        let vacancy = if overwrites { Condition::Any } else { Condition::Absent };
        let stored = request
            .context
            .scheduling
            .put(target, &new_name, object.bytes, &vacancy)
            .await;
        stored.map(|stored| stored.written)
    };
    let written = written.map_err(|error| Error::of_write(target.kind, &to.href, error))?;
    Ok((status(&written), tags(target.kind, &written.entry, false)).into_response())
}

pub(crate) fn media_type(kind: Kind) -> &'static str {
    match kind {
        Kind::AddressBook => "text/vcard; charset=utf-8",
        Kind::Calendar | Kind::Inbox => "text/calendar; charset=utf-8",
    }
}

/// The file name is fixed, or a browser would save `x.html` as a page.
pub(crate) fn download_headers(kind: Kind) -> [(&'static str, &'static str); 2] {
    let disposition = match kind {
        Kind::AddressBook => "attachment; filename=contacts.vcf",
        Kind::Calendar | Kind::Inbox => "attachment; filename=calendar.ics",
    };
    [("content-type", media_type(kind)), ("content-disposition", disposition)]
}

/// The `version` of the vCard type with the highest weight in an Accept field (RFC 9110 12.5.1).
fn preferred_card_version(accept: &str) -> Option<&str> {
    fn parameter<'a>(range: &'a str, name: &str) -> Option<&'a str> {
        let mut pairs = range.split(';').filter_map(|it| it.split_once('='));
        let (_, value) = pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
        Some(value.trim().trim_matches('"'))
    }
    let weight = |range: &str| parameter(range, "q").and_then(|it| it.parse().ok()).unwrap_or(1.0_f32);
    let is_card = |range: &str| {
        range
            .split(';')
            .next()
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("text/vcard"))
    };
    let cards = accept.rsplit(',').filter(|range| is_card(range) && weight(range) > 0.0);
    parameter(cards.max_by(|a, b| weight(a).total_cmp(&weight(b)))?, "version")
}

/// Only the server puts messages into the scheduling inbox.
fn check_writable(binding: &Binding) -> Result<()> {
    match binding.collection.is_writable() && binding.collection.kind != Kind::Inbox {
        true => Ok(()),
        false => Err(Error::needs("D:write", &binding.href)),
    }
}

/// Every calendar object has a schedule tag. Without attendees, it changes whenever the ETag does.
fn tags(kind: Kind, entry: &Entry, has_etag: bool) -> AppendHeaders<Vec<(&'static str, String)>> {
    let etag = has_etag.then(|| ("etag", quoted(&entry.etag)));
    let schedule_tag = (kind == Kind::Calendar).then(|| ("schedule-tag", quoted(entry.schedule_tag())));
    AppendHeaders(etag.into_iter().chain(schedule_tag).collect())
}

fn status(written: &Written) -> StatusCode {
    if written.created {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    }
}
