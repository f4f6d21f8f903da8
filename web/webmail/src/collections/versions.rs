//! Lists the earlier versions of an event, task or contact, and restores one.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use groupware::Condition;
use serde::Deserialize;
use serde_json::{Value, json};
use vobject::{Component, Property, Time, Zone, Zones};

use super::{open, open_from_query, parse_kind};
use crate::Context;
use crate::api::{Answer, Input, Problem, User};

#[derive(Deserialize)]
pub(super) struct Restore {
    kind: String,
    id: String,
    name: String,
    /// Of the current version, as the user saw it.
    etag: String,
    version: String,
}

pub(super) async fn list(State(context): State<Context>, user: User) -> Answer {
    let (collection, name) = (open_from_query(&context, &user).await?, user.cx.raw("name"));
    let current = collection.get(name).await?.ok_or_else(Problem::not_found)?;
    let etag = current.entry.etag.clone();
    let read = move || Component::parse(&current.bytes).map(|it| (details(&it), is_meeting(&it)));
    let (known, was_meeting) = context.groupware.blocking(read).await?;
    let (known, mut versions) = (BTreeSet::from_iter(known), Vec::new());
    for version in collection.versions(name).await? {
        let Some(object) = collection.read_version(&version).await? else {
            continue;
        };
        let known = known.clone();
        let summarize = move || {
            let object = Component::parse(&object.bytes).ok()?;
            let mut lost = details(&object);
            lost.retain(|text| !known.contains(text));
            lost.truncate(DETAILS_MAX);
            Some(json!({
                "id": version.id,
                "replaced": version.replaced.0,
                "title": title(&object),
                "times": times(&object),
                "details": lost,
                "isMeeting": was_meeting || is_meeting(&object),
            }))
        };
        versions.extend(context.groupware.blocking(summarize).await);
    }
    Ok(Json(json!({"etag": etag, "versions": versions})))
}

/// It is an edit like any other: attendees hear of it, and the version that it replaces is kept.
pub(super) async fn restore(State(context): State<Context>, user: User, Input(form): Input<Restore>) -> Answer {
    let collection = open(&context, &user, parse_kind(&form.kind)?, &form.id).await?;
    let current = collection.get(&form.name).await?.ok_or_else(Problem::not_found)?;
    let versions = collection.versions(&form.name).await?;
    let version = versions.iter().find(|it| it.id == form.version);
    let earlier = collection.read_version(version.ok_or_else(Problem::not_found)?).await?;
    let earlier = earlier.ok_or_else(Problem::not_found)?;
    if current.entry.etag != form.etag {
        return Err(Problem::conflict());
    }
    let now = i64::from(context.store.clock().now().seconds());
    let merge = move || vobject::restored(&earlier.bytes, &current.bytes, now);
    let (bytes, condition) = (context.groupware.blocking(merge).await?, Condition::ETag(form.etag));
    context
        .scheduling
        .put(&collection, &form.name, bytes, &condition)
        .await?;
    Ok(Json(json!({})))
}

fn main_part(object: &Component) -> &Component {
    object.master().or_else(|| object.items().next()).unwrap_or(object)
}

fn title(object: &Component) -> String {
    excerpt(
        &main_part(object)
            .text("SUMMARY")
            .unwrap_or_else(|| object.display_name()),
    )
}

/// Its start and end. An instant is in Unix milliseconds, and a date or a floating time is a text.
fn times(object: &Component) -> Vec<Value> {
    let (item, zones) = (main_part(object), Zones::new(object, &Zone::UTC).ok());
    let show = |name: &&str| match item.time(name)? {
        // The end of whole days is the day after them.
        Time::Date(date) if *name == "DTEND" => Some(json!(date.pred_opt()?.to_string())),
        Time::Date(date) => Some(json!(date.to_string())),
        Time::Floating(local) => Some(json!(local.to_string().replace(' ', "T"))),
        time => Some(json!(zones.as_ref()?.instant(&time) * 1000)),
    };
    let mut times: Vec<_> = ["DTSTART", "DTEND", "DUE"].iter().filter_map(show).collect();
    times.dedup();
    times
}

/// The texts by which a user tells versions apart.
fn details(object: &Component) -> Vec<String> {
    let text = |property: &Property| match property.name.as_str() {
        "ADR" | "ORG" => property.parts(';').join(" "),
        _ => property.text().trim_start_matches("mailto:").to_owned(),
    };
    let properties = main_part(object).properties.iter();
    let shown = properties.filter(|it| DETAILS.contains(&it.name.as_str()));
    let texts = shown.take(COMPARED_MAX).map(|it| excerpt(&text(it)));
    texts.filter(|it| !it.is_empty()).collect()
}

fn is_meeting(object: &Component) -> bool {
    object.items().any(|item| item.property("ATTENDEE").is_some())
}

fn excerpt(text: &str) -> String {
    text.trim().chars().take(EXCERPT_CHARS_MAX).collect()
}

const DETAILS: [&str; 13] = [
    "LOCATION",
    "DESCRIPTION",
    "ATTENDEE",
    "CATEGORIES",
    "URL",
    "EMAIL",
    "TEL",
    "ADR",
    "ORG",
    "TITLE",
    "NICKNAME",
    "BDAY",
    "NOTE",
];
const DETAILS_MAX: usize = 8;
const COMPARED_MAX: usize = 1000;
const EXCERPT_CHARS_MAX: usize = 300;
