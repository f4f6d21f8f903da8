//! Requests about OpenID Connect providers.

use admin_api::oidc::OidcProvider;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use oidc::Oidc;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<OidcProvider>> {
    Ok(Json(client(&context)?.providers().await?))
}

pub(crate) async fn set(State(context): State<Context>, Body(provider): Body<OidcProvider>) -> Answer<()> {
    Ok(Json(client(&context)?.set(provider).await?))
}

pub(crate) async fn test(State(context): State<Context>, Path(name): Path<String>) -> Answer<()> {
    Ok(Json(client(&context)?.test(&name).await?))
}

pub(crate) async fn remove(State(context): State<Context>, Path(name): Path<String>) -> Answer<()> {
    Ok(Json(client(&context)?.remove(&name).await?))
}

fn client(context: &Context) -> Result<Oidc, AdminError> {
    let missing = || AdminError::new(Kind::NotAllowed, "this node does not use OpenID Connect");
    context.node.oidc().ok_or_else(missing)
}
