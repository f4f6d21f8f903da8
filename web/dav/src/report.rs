//! REPORT, and the reports that list objects: queries, multigets and synchronisation.

use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use groupware::Kind;

use crate::error::{Error, Result};
use crate::listing::Listing;
use crate::multistatus::{self, failure};
use crate::output::Output;
use crate::request::Request;
use crate::resource::{Binding, Resource};
use crate::xml::{self, Element};
use crate::{filter, free_busy, path, principal, propfind};

pub(crate) async fn serve(request: Arc<Request>, resource: Resource, body: Body) -> Result<Response> {
    let root = request
        .read_xml(body)
        .await?
        .ok_or_else(|| Error::bad_request("the body names no report"))?;
    let name = supported(&resource).into_iter().find(|name| *name == root.name);
    let name = name.ok_or_else(|| Error::forbidden("D:supported-report"))?;
    let (binding, object) = match (name, resource) {
        ("D:expand-property", resource) => return propfind::expand_property(&request, &resource, &root).await,
        ("D:principal-search-property-set", _) => return Ok(principal::searchable_properties()),
        ("D:principal-property-search", _) => return principal::search(request, root).await,
        ("C:free-busy-query", Resource::Collection(binding)) => {
            return free_busy::query(&request, &binding.collection, &root).await;
        }
        (_, Resource::Collection(binding)) => (binding, None),
        (_, Resource::Object(binding, object)) => (binding, Some(object)),
        _ => return principal::own(&request, &root).await,
    };
    let listing = Listing::new(request, Arc::clone(&binding), &root)?;
    multistatus::stream(|mut output| async move {
        match name {
            "D:sync-collection" => sync(&mut output, listing, &binding, &root).await?,
            "C:calendar-query" | "CR:addressbook-query" => query(&mut output, listing, &binding, object, &root).await?,
            _ => multiget(&mut output, listing, &binding, root).await?,
        }
        Ok(output)
    })
    .await
}

pub(crate) fn supported(resource: &Resource) -> Vec<&'static str> {
    let mut names = vec![
        "D:expand-property",
        "D:principal-property-search",
        "D:principal-search-property-set",
    ];
    if let Resource::Collection(binding) | Resource::Object(binding, _) = resource {
        names.extend(match binding.collection.kind {
            Kind::AddressBook => ["CR:addressbook-query", "CR:addressbook-multiget"],
            Kind::Calendar | Kind::Inbox => ["C:calendar-query", "C:calendar-multiget"],
        });
    }
    match resource {
        Resource::Root | Resource::Principals => names.push("D:principal-match"),
        Resource::Collection(binding) => {
            names.push("D:sync-collection");
            names.extend((binding.collection.kind == Kind::Calendar).then_some("C:free-busy-query"));
        }
        _ => {}
    }
    names
}

/// RFC 6578 3.2: a token is a URI.
pub(crate) fn sync_token(token: &str) -> String {
    format!("{SYNC_TOKEN_PREFIX}{token}")
}

/// RFC 4791 7.8, RFC 6352 8.6. Depth is ignored, since a query of the collection alone would find nothing.
async fn query(
    output: &mut Output,
    mut listing: Listing,
    binding: &Binding,
    object: Option<String>,
    root: &Element,
) -> Result<()> {
    let collection = &binding.collection;
    let filter = filter::parse(collection.kind, root)?;
    let entries = match object {
        Some(name) => vec![collection.entry(&name).await?.ok_or_else(Error::not_found)?],
        None => collection.candidates(&filter).await?,
    };
    listing.filter = Some(filter);
    listing.results_max = limit(root, "CR:limit", "CR:nresults")?;
    listing.write(output, &entries).await
}

/// RFC 4791 7.9, RFC 6352 8.7. An object that is named twice is sent once.
async fn multiget(output: &mut Output, mut listing: Listing, binding: &Binding, root: Element) -> Result<()> {
    let (all, parent) = (binding.collection.entries().await?, path::segments(&binding.href)?);
    let find = |href: &str| {
        let base = if href.contains('/') { "" } else { &binding.href };
        let mut segments = path::segments(&format!("{base}{href}")).ok()?;
        let name = segments.pop().filter(|_| segments == parent)?;
        all.get(all.binary_search_by(|entry| entry.name.cmp(&name)).ok()?)
            .cloned()
    };
    let mut entries = Vec::new();
    for child in root.children {
        if child.name != "D:href" {
            continue;
        }
        let href = child.text.trim();
        match find(href) {
            Some(entry) => {
                if listing.hrefs.insert(entry.name.clone(), href.to_owned()).is_none() {
                    entries.push(entry);
                }
            }
            None => output.write(failure(href, &Error::not_found())).await,
        }
        tokio::task::consume_budget().await;
    }
    listing.write(output, &entries).await
}

/// RFC 6578 3.2. Collections are flat, so every level and depth give the same.
async fn sync(output: &mut Output, listing: Listing, binding: &Binding, root: &Element) -> Result<()> {
    let token = match root.child("D:sync-token").map_or("", |token| token.text.trim()) {
        "" => None,
        uri => Some(
            uri.strip_prefix(SYNC_TOKEN_PREFIX)
                .ok_or(groupware::Error::InvalidToken)?,
        ),
    };
    let changes = match limit(root, "D:limit", "D:nresults")? {
        0 => return Err(Error::too_many_matches()),
        limit => binding.collection.changes(token, limit).await?,
    };
    for name in &changes.removed {
        output
            .write(failure(&path::member(&binding.href, name), &Error::not_found()))
            .await;
    }
    listing.write(output, &changes.changed).await?;
    if changes.more {
        output.write(failure(&binding.href, &Error::too_many_matches())).await;
    }
    output
        .write(xml::text("D:sync-token", &sync_token(&changes.token)))
        .await;
    Ok(())
}

fn limit(root: &Element, outer: &str, inner: &str) -> Result<usize> {
    match root.child(outer).and_then(|limit| limit.child(inner)) {
        Some(count) => count
            .text
            .trim()
            .parse()
            .map_err(|_| Error::bad_request("nresults is not a number")),
        None => Ok(usize::MAX),
    }
}

const SYNC_TOKEN_PREFIX: &str = "urn:everpost:sync:";
