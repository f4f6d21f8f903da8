//! Tells which addresses are the user's, where the identities do not.

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use core_types::Address;
use serde_json::json;

use crate::Context;
use crate::api::{Answer, User};

pub(crate) fn routes() -> Router<Context> {
    Router::new()
        .route("/senders/own", get(is_own))
        .route("/senders/personal", get(personal_aliases))
}

/// The aliases that lead to this user and to nobody else.
async fn personal_aliases(State(context): State<Context>, user: User) -> Answer {
    let own = user.account.address.folded();
    let mut aliases = context.store.directory().aliases().await?;
    aliases.retain(|alias| matches!(alias.targets.as_slice(), [only] if only.folded() == own));
    let addresses = Vec::from_iter(aliases.iter().map(|alias| alias.address.folded().to_string()));
    Ok(Json(json!({"addresses": addresses})))
}

/// An address of a catch-all or a domain alias is the user's. One that only forwards to the user, or a list, is not.
async fn is_own(State(context): State<Context>, user: User) -> Answer {
    let Ok(address) = Address::parse(user.cx.value("address")) else {
        return Ok(Json(json!({"isOwn": false})));
    };
    let owners = context
        .store
        .directory()
        .query(|reader| reader.owners(&address))
        .await?;
    Ok(Json(json!({"isOwn": owners.contains(&user.account.id)})))
}
