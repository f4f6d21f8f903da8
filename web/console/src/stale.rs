//! Detects stale forms on pages that list many objects, where asking for the version of each would be slow.
//!
//! Such a form has a fingerprint of what the page showed in place of a version.

use admin_api::Endpoint;
use admin_api::local::Client;
use admin_api::objects::ObjectKind;
use axum::http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ui::{Cx, Error};

/// For a form's `version`.
pub(crate) fn fingerprint(shown: &impl Serialize) -> String {
    blake3::hash(&serde_json::to_vec(shown).unwrap_or_default()).to_string()
}

/// Refuses a form that has none of the current fingerprints.
pub(crate) fn check(cx: &Cx, current: &[String]) -> Result<(), Error> {
    match cx.optional("_version") {
        Some(shown) if !current.contains(&shown) => Err(conflict()),
        _ => Ok(()),
    }
}

/// Refuses a form unless the list still has its row.
pub(crate) async fn check_row<T: Serialize + DeserializeOwned>(
    cx: &Cx,
    list: Endpoint<(), (), Vec<T>>,
) -> Result<(), Error> {
    let rows = cx.call(list).await?;
    check(cx, &Vec::from_iter(rows.iter().map(fingerprint)))
}

/// A client that changes an object only if it stays as it is now. Get it before the check.
pub(crate) async fn pin(cx: &Cx, kind: ObjectKind, name: &str) -> Result<Client, Error> {
    let version = cx.api()?.version(kind, name).await?;
    Ok(cx.api()?.if_version(&version))
}

fn conflict() -> Error {
    let mut error = Error::new("nothing was saved").status(StatusCode::CONFLICT);
    "conflict".clone_into(&mut error.kind);
    error
}
