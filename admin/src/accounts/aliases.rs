//! Lists, sets and removes aliases.

use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use state::DirectoryOp;

use crate::request::account::stored_address;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_address;
use crate::request::proposal::change;

pub(crate) async fn list_aliases(State(context): State<Context>) -> Answer<Vec<api::Alias>> {
    let alias = |row: state::rows::AliasRow| api::Alias {
        address: row.address.to_string(),
        targets: row.targets.iter().map(ToString::to_string).collect(),
    };
    Ok(Json(
        context
            .store
            .directory()
            .aliases()
            .await?
            .into_iter()
            .filter(|row| context.reach.owns(&row.address.domain))
            .map(alias)
            .collect(),
    ))
}

pub(crate) async fn set_alias(State(context): State<Context>, Body(request): Body<api::Alias>) -> Answer<()> {
    let targets = request
        .targets
        .iter()
        .map(|target| parse_address(target))
        .collect::<Result<Vec<_>, _>>()?;
    if targets.is_empty() {
        return Err(AdminError::new(Kind::Usage, "an alias needs at least one target"));
    }
    change(
        &context,
        DirectoryOp::SetAlias {
            address: parse_address(&request.address)?,
            targets,
        },
    )
    .await
}

pub(crate) async fn remove_alias(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    change(
        &context,
        DirectoryOp::RemoveAlias {
            address: stored_address(&context, &address).await?,
        },
    )
    .await
}
