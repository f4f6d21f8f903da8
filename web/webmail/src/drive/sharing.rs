//! The routes for shared folders and for the owner's links.

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use files::{Path, Rights};
use serde::Deserialize;
use serde_json::json;

use super::Target;
use crate::Context;
use crate::api::{Answer, Input, Problem, User};

pub(super) fn routes() -> Router<Context> {
    Router::new()
        .route("/drive/overview", get(overview))
        .route("/drive/shares", get(shares).post(share))
        .route("/drive/links", get(links).post(add_link))
        .route("/drive/revoke", post(revoke_link))
}

/// The fields of all changes. Passwords and tokens stay out of URLs.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Change {
    grantee: String,
    rights: Option<Rights>,
    expires: Option<u64>,
    password: String,
    token: String,
}

/// The quota, and the folders that others share with the user. An owner who cannot be reached has no folders.
async fn overview(State(context): State<Context>, user: User, Target { drive, .. }: Target) -> Answer {
    let (quota, mut owners) = (drive.quota().await?, Vec::new());
    for (owner, drive) in context.files.shared_with(&user.account).await? {
        let folders = Vec::from_iter(drive.iter().flat_map(|drive| drive.grants()).map(|(path, _)| path));
        owners.push(json!({"id": owner.id.to_string(), "address": owner.address.to_string(), "folders": folders}));
    }
    Ok(Json(
        json!({"used": quota.used_bytes, "limit": quota.limit_bytes, "owners": owners}),
    ))
}

async fn shares(Target { drive, .. }: Target) -> Answer {
    Ok(Json(json!(drive.shares().await?)))
}

async fn share(Target { drive, path, .. }: Target, Input(change): Input<Change>) -> Answer {
    drive.share(&path, &change.grantee, change.rights).await?;
    Ok(Json(json!({})))
}

/// For the root, all links of the account.
async fn links(Target { drive, path, .. }: Target) -> Answer {
    let links = drive.links(Some(&path).filter(|path| **path != Path::ROOT)).await?;
    let described = links.into_iter().map(|(path, token, link)| {
        let (created, expires, has_password) = (link.created, link.expires, link.password_hash.is_some());
        json!({"path": path, "token": token, "created": created, "expires": expires, "hasPassword": has_password})
    });
    Ok(Json(described.collect()))
}

async fn add_link(State(context): State<Context>, target: Target, Input(change): Input<Change>) -> Answer {
    let (store, Target { drive, path, cx }) = (&context.store, target);
    if change
        .expires
        .is_some_and(|expires| expires <= store.clock().now().0 / 1000)
    {
        return Err(Problem::invalid(cx.t("files_error.past")).translated());
    }
    let hash = match change.password.as_bytes() {
        [] => None,
        password => Some(
            store
                .directory()
                .hash_password(password)
                .await
                .map_err(Problem::invalid)?,
        ),
    };
    Ok(Json(
        json!({"token": drive.add_link(&path, change.expires, hash).await?}),
    ))
}

async fn revoke_link(Target { drive, .. }: Target, Input(change): Input<Change>) -> Answer {
    drive.revoke_link(&change.token).await?;
    Ok(Json(json!({})))
}
