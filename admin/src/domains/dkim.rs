//! Requests about DKIM keys.

use std::sync::Arc;

use admin_api::dkim::{DkimKey, ImportDkimKey};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::Domain;
use mailauth::Keyring;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;
use crate::request::{notes, replica};

pub(crate) async fn list_all(State(context): State<Context>) -> Answer<Vec<DkimKey>> {
    let (directory, keyring) = (context.store.directory(), keyring(&context)?);
    // Without a quorum, this node's replica is still worth showing.
    replica::catch_up(&context.store).await;
    let mut keys = Vec::new();
    for row in directory.domains().await? {
        if context.reach.owns(&row.domain) {
            keys.extend(keyring.list(&row.domain).await?);
        }
    }
    Ok(Json(keys))
}

pub(crate) async fn list(State(context): State<Context>, Path(domain): Path<String>) -> Answer<Vec<DkimKey>> {
    replica::catch_up(&context.store).await;
    let domain = find_domain(&context, &domain).await?;
    Ok(Json(keyring(&context)?.list(&domain).await?))
}

pub(crate) async fn rotate(State(context): State<Context>, Path(domain): Path<String>) -> Answer<Vec<DkimKey>> {
    context.store.directory().confirm().await?;
    keyring(&context)?
        .rotate(&find_domain(&context, &domain).await?)
        .await?;
    list(State(context), Path(domain)).await
}

pub(crate) async fn import(
    State(context): State<Context>,
    Path(name): Path<String>,
    Body(request): Body<ImportDkimKey>,
) -> Answer<Vec<DkimKey>> {
    context.store.directory().confirm().await?;
    let domain = find_domain(&context, &name).await?;
    let warnings = keyring(&context)?.import(&domain, &request).await?;
    notes::add_warning((!warnings.is_empty()).then(|| warnings.join("; ")));
    list(State(context), Path(name)).await
}

/// Gives a new domain its keys. The domain exists whatever happens here, and the `dkim` worker makes up for a failure.
pub(crate) async fn provide(context: &Context, domain: &Domain) {
    if let Some(keyring) = context.node.keyring()
        && let Err(error) = keyring.maintain(domain).await
    {
        tracing::warn!(%domain, %error, "cannot make DKIM keys now; the dkim worker will retry");
    }
}

fn keyring(context: &Context) -> Result<Arc<Keyring>, AdminError> {
    let missing = || AdminError::new(Kind::Failed, "this node does not manage DKIM keys");
    context.node.keyring().ok_or_else(missing)
}

pub(crate) async fn find_domain(context: &Context, text: &str) -> Result<Domain, AdminError> {
    let domain = parse_domain(text)?;
    if !context.store.directory().is_local(&domain).await? {
        let text = format!("there is no domain {domain}: see `everpost domain list`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    Ok(domain)
}
