//! PROPFIND and PROPPATCH for files and folders (RFC 4918 9.1, 9.2 and 15).

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use core_types::calendar::UtcTime;
use files::{Entry, Item, Lock, Rights};
use web::download::{http_date, media_type};

use super::locking;
use super::target::Target;
use crate::conditions::quoted;
use crate::error::{Error, Result};
use crate::multistatus::{self, Found, Wanted};
use crate::proppatch::{self, Change};
use crate::request::Request;
use crate::{path, propfind};

pub(super) async fn find(request: Arc<Request>, target: Target, body: Body) -> Result<Response> {
    let wanted = Wanted::parse(&propfind::read(&request, body).await?);
    let item = target.drive.existing(&target.path).await?;
    let has_members = propfind::has_members(&request, item.is_folder)? && item.is_folder;
    multistatus::stream(|mut output| async move {
        let (drive, _in_progress) = (&target.drive, request);
        let locks = match Found::new(&wanted).wants("D:lockdiscovery") {
            true => drive.locks().await?,
            false => Vec::new(),
        };
        let mut found = describe(&target, &item, &locks, &wanted);
        // RFC 4331.
        if QUOTA.iter().any(|name| found.wants(name)) && drive.rights(&item.path) == Some(Rights::Owner) {
            let (quota, [used, available]) = (drive.quota().await?, QUOTA);
            found.add_text(used, quota.used_bytes);
            if let Some(limit) = quota.limit_bytes {
                found.add_text(available, limit.saturating_sub(quota.used_bytes));
            }
        }
        output
            .write(found.into_response(&target.href(&item.path, item.is_folder)))
            .await;
        let mut members = drive.list(&item.path);
        while has_members && let Some(page) = members.next_page().await? {
            for member in &page {
                let href = target.href(&member.path, member.is_folder);
                output
                    .write(describe(&target, member, &locks, &wanted).into_response(&href))
                    .await;
            }
        }
        Ok(output)
    })
    .await
}

/// The collection with the user's own files, and with each account that shares a folder.
pub(super) async fn list_owners(request: &Request, body: Body) -> Result<Response> {
    let wanted = Wanted::parse(&propfind::read(request, body).await?);
    let folder = |href: &str| {
        let mut found = Found::new(&wanted);
        found.add("D:resourcetype", || COLLECTION.to_owned());
        found.add("D:getlastmodified", || http_date(0));
        found.into_response(href)
    };
    let mut responses = folder(path::FILES);
    if propfind::has_members(request, true)? {
        let others = request.context.files.shared_with(&request.user).await?;
        for owner in [&request.user].into_iter().chain(others.iter().map(|(owner, _)| owner)) {
            responses += &folder(&path::child(path::FILES, &owner.address.to_string()));
        }
    }
    Ok(multistatus::respond(&responses))
}

pub(super) async fn patch(request: &Request, target: &Target, body: Body) -> Result<Response> {
    let root = proppatch::read(request, body).await?;
    let (changes, item) = (proppatch::changes(&root), target.drive.existing(&target.path).await?);
    let apply_all = |entry: &mut Entry| Vec::from_iter(changes.iter().map(|change| apply(entry, *change)));
    let outcomes = apply_all(&mut Entry::default());
    if outcomes.iter().all(Result::is_ok) {
        target.drive.update(&item.path, &|entry| drop(apply_all(entry))).await?;
    }
    Ok(proppatch::respond(
        &target.href(&item.path, item.is_folder),
        &changes,
        &outcomes,
    ))
}

/// Reads an HTTP date, or seconds since 1970 with or without a fraction.
pub(super) fn parse_time(text: &str) -> Option<i64> {
    let seconds = text.trim().split('.').next()?.parse().ok();
    let seconds = seconds.or_else(|| Some(mime::parse_date_seconds(text.as_bytes())?.0));
    seconds.filter(|seconds| TIMES.contains(seconds))
}

fn describe<'a>(target: &Target, item: &Item, locks: &[Lock], wanted: &'a Wanted) -> Found<'a> {
    let (mut found, entry) = (Found::new(wanted), &item.entry);
    found.add("D:resourcetype", || {
        if item.is_folder { COLLECTION } else { "" }.to_owned()
    });
    if !entry.properties.contains_key("D:displayname") {
        found.add_text("D:displayname", item.path.name());
    }
    found.add("D:getlastmodified", || http_date(entry.modified));
    found.add(WINDOWS_MODIFIED, || http_date(entry.modified));
    found.add("D:creationdate", || {
        let time = UtcTime::from_unix_seconds(entry.created);
        format!(
            "{:04}-{:02}-{:02}T{}Z",
            time.year,
            time.month,
            time.day,
            time.time_of_day()
        )
    });
    if !item.is_folder {
        found.add("D:getetag", || quoted(&entry.etag()));
        found.add_text("D:getcontentlength", entry.size);
        found.add_text("D:getcontenttype", media_type(item.path.name()));
    }
    found.add("D:supportedlock", locking::supported);
    let covering = locks.iter().filter(|lock| lock.covers(&item.path));
    found.add("D:lockdiscovery", || {
        covering.map(|lock| locking::active(target, lock)).collect()
    });
    // A folder that only leads to a shared one shows no more than its name and times.
    if target.drive.rights(&item.path).is_some() {
        entry
            .properties
            .iter()
            .for_each(|(name, whole)| found.add_dead(name, whole));
    }
    found
}

fn apply(entry: &mut Entry, change: Change<'_>) -> Result<()> {
    match change {
        // The ways in which clients give a copy the time of its original.
        (WINDOWS_MODIFIED | "D:lastmodified" | "D:getlastmodified", Some(value)) => {
            entry.modified = parse_time(&value.text).ok_or_else(|| Error::new(StatusCode::CONFLICT, ""))?;
        }
        (name, _) if PROTECTED.contains(&name) || QUOTA.contains(&name) => {
            return Err(Error::forbidden("D:cannot-modify-protected-property"));
        }
        (name, Some(value)) => _ = entry.properties.insert(name.to_owned(), crate::xml::serialize(value)),
        (name, None) => _ = entry.properties.remove(name),
    }
    Ok(())
}

const COLLECTION: &str = "<D:collection/>";
const WINDOWS_MODIFIED: &str = "{urn:schemas-microsoft-com:}Win32LastModifiedTime";
const QUOTA: [&str; 2] = ["D:quota-used-bytes", "D:quota-available-bytes"];
const PROTECTED: [&str; 8] = [
    "D:creationdate",
    "D:getcontentlength",
    "D:getcontenttype",
    "D:getetag",
    "D:getlastmodified",
    "D:lockdiscovery",
    "D:resourcetype",
    "D:supportedlock",
];
/// The years 1601, where the times of Windows begin, to 9999.
const TIMES: std::ops::Range<i64> = -11_644_473_600..253_402_300_800;
