//! Lists, sets and removes aliases.

use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::Address;
use core_types::limits::ALIAS_RECIPIENTS_MAX;
use directory::{Directory, SendAs};
use state::DirectoryOp;
use state::records::Scope;
use state::rows::DirectoryAccountRow;

use crate::request::account::stored_address;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_address;
use crate::request::notes;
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
    check_no_wildcard(&request)?;
    let targets = request
        .targets
        .iter()
        .map(|target| parse_address(target))
        .collect::<Result<Vec<_>, _>>()?;
    if targets.is_empty() {
        return Err(AdminError::new(Kind::Usage, "an alias needs at least one target"));
    }
    let (address, directory) = (parse_address(&request.address)?, context.store.directory());
    directory.confirm().await?;
    // The op refuses to change an existing alias only for its size.
    if targets.len() <= ALIAS_RECIPIENTS_MAX
        && let Some(holder) = former_holder(directory, &address).await?
        && !targets.iter().any(|target| target.folded() == holder.folded())
    {
        revoke_send_as(directory, &address).await?;
    }
    change(&context, DirectoryOp::SetAlias { address, targets }).await
}

/// Other servers write a catch-all or a domain alias as `@DOMAIN` or `*@DOMAIN`.
fn check_no_wildcard(request: &api::Alias) -> Result<(), AdminError> {
    let domain_of = |text: &str| Some(text.trim().trim_start_matches('*').strip_prefix('@')?.to_owned());
    let Some(domain) = domain_of(&request.address) else {
        // The wildcards of shells, SQL and regular expressions.
        if request.address.contains(['*', '%', '?']) || request.address.trim().starts_with(['^', '/']) {
            notes::add_warning(Some(format!(
                "{} is one address and no pattern: use a catch-all, or subaddresses with +",
                request.address.trim()
            )));
        }
        return Ok(());
    };
    let target = request.targets.first().map_or("ADDRESS", String::as_str);
    let option = domain_of(target).map_or_else(|| format!("--catch-all {target}"), |it| format!("--alias-of {it}"));
    let text = format!("an alias is one address; for all of them, run `everpost domain set {domain} {option}`");
    Err(AdminError::new(Kind::Usage, text))
}

pub(crate) async fn remove_alias(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    let address = stored_address(&context, &address).await?;
    let directory = context.store.directory();
    directory.confirm().await?;
    // First, so that a repeated request still finds the alias.
    if former_holder(directory, &address).await?.is_some() {
        revoke_send_as(directory, &address).await?;
    }
    change(&context, DirectoryOp::RemoveAlias { address }).await
}

/// Before an account is removed: ends the rights to send as those of its former addresses that still lead to it.
pub(crate) async fn revoke_former_addresses(
    directory: &Directory,
    row: &DirectoryAccountRow,
) -> Result<(), AdminError> {
    for address in directory.former_addresses(row.account).await? {
        if former_holder(directory, &address).await?.as_ref() == Some(&row.address) {
            revoke_send_as(directory, &address).await?;
        }
    }
    Ok(())
}

/// The target of an alias that had the alias's address before a rename.
async fn former_holder(directory: &Directory, address: &Address) -> Result<Option<Address>, AdminError> {
    let Some(alias) = directory.query(|reader| reader.alias(address)).await? else {
        return Ok(None);
    };
    for target in &alias.targets {
        if let Some(row) = directory.query(|reader| reader.account_by_address(target)).await? {
            let former = directory.former_addresses(row.account).await?;
            if former.iter().any(|it| it.folded() == address.folded()) {
                return Ok(Some(row.address));
            }
        }
    }
    Ok(None)
}

/// Ends everybody's right to send as an address, which would cover its next holder.
async fn revoke_send_as(directory: &Directory, address: &Address) -> Result<(), AdminError> {
    let sender = address.folded().to_string();
    let accounts = directory.query(|reader| reader.accounts(None, usize::MAX)).await?;
    for row in accounts {
        let scope = Scope::Account(row.account);
        let mut rights = directory.load::<SendAs>(&scope, "").await?;
        if rights.value.addresses.remove(&sender) {
            directory.save(&scope, rights).await?;
        }
        tokio::task::consume_budget().await;
    }
    Ok(())
}
