//! Requests about the filter's policy and about stopped accounts.

use admin_api::filter::{FilterChange, FilterPolicy, FilterScope, FilterValue};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{GroupId, feature_level};
use filter::policy::{self, Overrides, PolicyRecord, Switches};
use state::records::Scope;

use crate::request::account::{find_account, login_of, stored_address};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;
use crate::request::replica;

pub(crate) async fn show(State(context): State<Context>, Body(scope): Body<FilterScope>) -> Answer<FilterPolicy> {
    // Without a quorum, this node's replica is still worth showing.
    replica::catch_up(&context.store).await;
    let (scopes, suffix) = scopes(&context, &scope).await?;
    let (switches, values) = values(&context, &scopes).await?;
    let mut stopped = filter::stops::saved(&context.store).await?;
    stopped.retain(|stop| match scope.account {
        Some(_) => stop.address == suffix,
        None => stop.address.ends_with(&suffix),
    });
    Ok(Json(FilterPolicy {
        builtin: switches.builtin,
        enforce: switches.enforce,
        values,
        stopped,
    }))
}

pub(crate) async fn change(State(context): State<Context>, Body(change): Body<FilterChange>) -> Answer<FilterValue> {
    let parsed: Result<Vec<_>, _> = change
        .entries()
        .map(|(key, values)| policy::parse(key, values))
        .collect();
    let entries = parsed.map_err(|error| AdminError::new(Kind::Usage, error))?;
    if entries
        .iter()
        .any(|(key, new)| policy::is_sending_key(key) && !new.is_empty())
    {
        check_sending_level(&context).await?;
    }
    let (directory, domain, account) = (context.store.directory(), change.domain, change.account);
    directory.confirm().await?;
    let (scopes, _) = scopes(&context, &FilterScope { domain, account }).await?;
    let scope = scopes.last().unwrap_or(&Scope::Cluster);
    let overrides = directory.query(|reader| Overrides::read(reader, &scopes)).await?;
    let edit = |record: &mut directory::Typed<PolicyRecord>| {
        for (key, new) in &entries {
            let tenant_key = directory::sending::keys::of_tenant(key);
            let stored_key = tenant_key
                .as_deref()
                .filter(|_| !context.reach.is_cluster())
                .unwrap_or(key);
            if stored_key != *key && overrides.is_off(key) {
                return Err(crate::error::denied(&format!(
                    "the cluster's administrators have switched off {key}"
                )));
            }
            record.value.values.retain(|key, _| Some(key) != tenant_key.as_ref());
            match new.is_empty() {
                true => record.value.values.remove(stored_key),
                false => record.value.values.insert(stored_key.to_owned(), new.clone()),
            };
        }
        Ok(true)
    };
    directory.update(scope, "", edit).await?;
    for (key, new) in &entries {
        tracing::info!(?scope, key, value = new.join(" "), "filter policy changed");
    }
    let key = entries.first().map_or("", |(key, _)| key);
    directory.confirm().await?;
    let (_, values) = values(&context, &scopes).await?;
    let value = values.into_iter().find(|value| value.key == key);
    let missing = || AdminError::new(Kind::Failed, format!("the policy has no value for {key}"));
    value.map(Json).ok_or_else(missing)
}

pub(crate) async fn resume(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    context.store.directory().confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    if !filter::stops::resume(&context.store, row.account).await? {
        let text = format!("{} is not stopped: see `everpost filter show`", row.address);
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    tracing::info!(user = row.address.to_string(), "account resumed");
    Ok(Json(()))
}

/// Older nodes would ignore the sending policy.
pub(crate) async fn check_sending_level(context: &Context) -> Result<(), AdminError> {
    let level = context
        .store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::SENDING_POLICY)
        .await;
    let refusal = level.map_err(consensus::ProposeError::from)?;
    refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// The scopes that apply, widest first, and how the addresses of the last one's accounts end.
async fn scopes(context: &Context, scope: &FilterScope) -> Result<(Vec<Scope>, String), AdminError> {
    match (&scope.domain, &scope.account) {
        (None, None) => Ok((vec![Scope::Cluster], String::new())),
        (Some(domain), None) => {
            let domain = parse_domain(domain)?;
            if !context.store.directory().is_local(&domain).await? {
                let text = format!("there is no domain {domain}: see `everpost domain list`");
                return Err(AdminError::new(Kind::NoSuchObject, text));
            }
            let suffix = format!("@{domain}");
            Ok((vec![Scope::Cluster, Scope::Domain(domain)], suffix))
        }
        (None, Some(address)) => {
            let row = find_account(context, &stored_address(context, address).await?).await?;
            Ok((policy::scopes_of(&login_of(&row)), row.address.to_string()))
        }
        (Some(_), Some(_)) => Err(AdminError::new(Kind::Usage, "name a domain or an account, not both")),
    }
}

async fn values(context: &Context, scopes: &[Scope]) -> Result<(Switches, Vec<FilterValue>), AdminError> {
    let read = context.store.directory().query(|reader| {
        let switches = Switches::read(reader)?;
        let sending = directory::sending::Policy::read(reader, scopes)?;
        Ok((switches, Overrides::read(reader, scopes)?.describe(switches, &sending)))
    });
    Ok(read.await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::site;

    #[tokio::test]
    async fn the_narrowest_scope_wins_until_it_is_unset() {
        let (_test, context, _) = site().await;
        let set = async |owner: &str, value: &str| {
            let owner = Some(owner.to_owned()).filter(|owner| !owner.is_empty());
            let request = FilterChange {
                domain: owner.clone().filter(|owner| !owner.contains('@')),
                account: owner.filter(|owner| owner.contains('@')),
                key: "hold".to_owned(),
                values: value.split_whitespace().map(str::to_owned).collect(),
                ..FilterChange::default()
            };
            let changed = change(State(context.clone()), Body(request)).await;
            changed
                .map(|it| format!("{} {}", it.values[0], it.source))
                .map_err(|error| error.kind)
        };
        for (owner, value, expected) in [
            ("", "", Ok("never default")),
            ("", "9", Ok("9 cluster")),
            ("Example.test", "8", Ok("8 domain")),
            ("User1@example.test", "never", Ok("never account")),
            ("user1@example.test", "", Ok("8 domain")),
            ("example.test", "", Ok("9 cluster")),
            ("other.test", "8", Err(Kind::NoSuchObject)),
            ("nobody@example.test", "8", Err(Kind::NoSuchObject)),
            ("", "high", Err(Kind::Usage)),
        ] {
            assert_eq!(set(owner, value).await, expected.map(str::to_owned), "{owner} {value}");
        }
    }
}
