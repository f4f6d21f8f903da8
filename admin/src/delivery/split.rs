//! Which accounts are not cut over, so that their mail follows their domain's route.

use admin_api::routing::{RouteAccounts, RoutedAccount};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::limits::RECORDS_PER_OP_MAX;
use core_types::{Domain, GroupId, feature_level};
use mailstore::StoreError;
use state::directory::routed_change;

use crate::request::account::{find_account, for_each_account, stored_address};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;
use crate::request::notes;

/// Refuses while the cluster may have nodes that know no split delivery, domain aliases or footers.
pub(crate) async fn check_level(context: &Context) -> Result<(), AdminError> {
    let groups = context.store.groups();
    let refusal = groups
        .check_level(GroupId::DIRECTORY, feature_level::DOMAIN_ROUTING)
        .await;
    refusal
        .map_err(StoreError::from)?
        .map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// Finds a local domain; a "no" is confirmed.
pub(crate) async fn local_domain(context: &Context, text: &str) -> Result<Domain, AdminError> {
    let (domain, directory) = (parse_domain(text)?, context.store.directory());
    if !directory.is_local(&domain).await? {
        directory.confirm().await?;
    }
    if directory.is_local(&domain).await? {
        return Ok(domain);
    }
    let text = format!("there is no domain {domain}: see `everpost domain list`");
    Err(AdminError::new(Kind::NoSuchObject, text))
}

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<RoutedAccount>> {
    let read = context.store.directory().query(|reader| {
        let mut routed = Vec::new();
        for row in reader.domains()?.iter().filter(|row| context.reach.owns(&row.domain)) {
            let (has_route, mut accounts) = (reader.is_split(&row.domain)?, Vec::new());
            reader.for_each_account(&row.domain, &mut |_, account| accounts.push(account))?;
            for account in accounts {
                if reader.is_account_routed(account)?
                    && let Some(row) = reader.account(account)?
                {
                    let address = row.address.to_string();
                    routed.push(RoutedAccount { address, has_route });
                }
            }
        }
        Ok(routed)
    });
    Ok(Json(read.await?))
}

pub(crate) async fn set(State(context): State<Context>, Body(request): Body<RouteAccounts>) -> Answer<()> {
    let is_domain = |name: &str| !name.trim().trim_start_matches('@').contains('@');
    if request.accounts.is_empty() {
        return Err(AdminError::new(Kind::Usage, "name at least one account or domain"));
    }
    for name in &request.accounts {
        match is_domain(name) {
            true => context.reach.check_domain(name.trim().trim_start_matches('@'))?,
            false => context.reach.check_address(name)?,
        }
    }
    check_level(&context).await?;
    let directory = context.store.directory();
    directory.confirm().await?;
    let mut accounts = std::collections::BTreeSet::new();
    for name in &request.accounts {
        let domain = if is_domain(name) {
            let domain = local_domain(&context, name.trim().trim_start_matches('@')).await?;
            let mut add = |_: &str, account| accounts.extend([account]);
            for_each_account(&context.store, &domain, &mut add).await?;
            domain
        } else {
            let row = find_account(&context, &stored_address(&context, name).await?).await?;
            accounts.insert(row.account);
            row.address.domain
        };
        if request.routed && !directory.query(|reader| reader.is_split(&domain)).await? {
            notes::add_warning(Some(format!(
                "the mail is delivered here until {domain} has a route: `everpost route set {domain} smtp://HOST`"
            )));
        }
    }
    let changes = Vec::from_iter(
        accounts
            .into_iter()
            .map(|account| routed_change(account, request.routed)),
    );
    for step in changes.chunks(RECORDS_PER_OP_MAX) {
        directory.change_records(step.to_vec()).await?;
    }
    Ok(Json(()))
}
