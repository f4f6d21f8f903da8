//! Enforces the quotas of a tenant and of those above it.
//!
//! Storage is limited by allocation: the accounts' quotas, which delivery enforces, may add up to the tenant's.

use std::sync::Arc;

use admin_api::tenants::{TenantQuota, ancestors, contains};
use admin_error::{AdminError, Kind};
use core_types::Domain;
use identity::tenants as stored;
use tokio::sync::OwnedMutexGuard;

use crate::request::account::{find_account, for_each_account, login_of, stored_address};
use crate::request::context::Context;
use crate::request::names::parse_address;
use crate::tenants::usage;

/// Held from a check until its change is made, so that this node does not give out the same room twice.
pub(crate) type Turn = Option<OwnedMutexGuard<()>>;

/// What a request adds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Growth {
    pub(crate) domains: u64,
    pub(crate) accounts: u64,
    pub(crate) bytes: u64,
    pub(crate) unlimited_accounts: u64,
}

/// Checks that an account fits the quotas, unless it exists.
pub(crate) async fn admit_account(
    context: &Context,
    address: &str,
    bytes: &mut Option<u64>,
    takes_default: bool,
) -> Result<Turn, AdminError> {
    let (address, directory) = (parse_address(address)?, context.store.directory());
    directory.confirm().await?;
    let tenant = stored::of_domain(directory, &address.domain).await?;
    let quotas = chain(context, tenant.as_deref()).await?;
    if takes_default && bytes.is_none() {
        *bytes = quotas.iter().find_map(|(_, quota)| quota.default_account_bytes);
    }
    if quotas
        .iter()
        .all(|(_, quota)| quota.accounts.is_none() && quota.storage_bytes.is_none())
    {
        return Ok(None);
    }
    let turn = turn(context, tenant.as_deref()).await;
    if directory.account(&address).await?.is_none() {
        let growth = Growth {
            domains: 0,
            accounts: 1,
            bytes: bytes.unwrap_or(0),
            unlimited_accounts: bytes.is_none().into(),
        };
        check(context, tenant.as_deref(), None, growth).await?;
    }
    Ok(turn)
}

pub(crate) async fn admit_quota(context: &Context, address: &str, new: Option<u64>) -> Result<Turn, AdminError> {
    context.store.directory().confirm().await?;
    let address = stored_address(context, address).await?;
    let tenant = stored::of_domain(context.store.directory(), &address.domain).await?;
    if chain(context, tenant.as_deref())
        .await?
        .iter()
        .all(|(_, quota)| quota.storage_bytes.is_none())
    {
        return Ok(None);
    }
    let turn = turn(context, tenant.as_deref()).await;
    let mail = context
        .store
        .account(&login_of(&find_account(context, &address).await?));
    mail.sync().await?;
    let old = usage::allocation(&mail.quota().await?);
    let growth = Growth {
        bytes: new.unwrap_or(0).saturating_sub(old),
        unlimited_accounts: new.is_none().into(),
        ..Growth::default()
    };
    check(context, tenant.as_deref(), None, growth).await?;
    Ok(turn)
}

pub(crate) async fn turn(context: &Context, tenant: Option<&str>) -> Turn {
    let top = tenant?.split('/').next()?.to_owned();
    let lock = Arc::clone(context.tenancy.turns.lock().await.entry(top).or_default());
    Some(lock.lock_owned().await)
}

/// The quotas of a tenant and of those above it, the nearest first.
pub(crate) async fn chain(context: &Context, tenant: Option<&str>) -> Result<Vec<(String, TenantQuota)>, AdminError> {
    let names: Vec<String> = tenant.into_iter().flat_map(ancestors).map(str::to_owned).collect();
    let mut quotas = Vec::new();
    for name in names {
        let quota = stored::find(context.store.directory(), &name).await?;
        quotas.push((name, quota.unwrap_or_default()));
    }
    Ok(quotas)
}

/// Refuses growth that does not fit. What comes `from` another tenant is no growth for those above both.
pub(crate) async fn check(
    context: &Context,
    tenant: Option<&str>,
    from: Option<&str>,
    growth: Growth,
) -> Result<(), AdminError> {
    let directory = context.store.directory();
    directory.confirm().await?;
    for (name, quota) in chain(context, tenant).await? {
        if contains(Some(&name), from) {
            break;
        }
        let fit = |what: &str, used: u64, more: u64, limit: u64| {
            let text = match contains(context.reach.tenant(), Some(&name)) {
                _ if used.saturating_add(more) <= limit => return Ok(()),
                true => format!("tenant {name} has used {used} of its {limit} {what}, and {more} more do not fit"),
                false => format!("your provider's {what} are used up"),
            };
            Err(AdminError::new(
                Kind::Exists,
                format!("over quota: {text}; free some, or have the quota raised"),
            ))
        };
        let domains: Vec<Domain> = stored::domains(directory, Some(&name)).await?.into_keys().collect();
        if let Some(limit) = quota.domains.filter(|_| growth.domains > 0) {
            fit("domains", domains.len() as u64, growth.domains, limit)?;
        }
        // The directory counts addresses, and there are no more accounts than those.
        if let Some(limit) = quota.accounts.filter(|_| growth.accounts > 0)
            && usage::address_count(context, &domains).await? + growth.accounts > limit
        {
            let mut count = 0;
            for domain in &domains {
                for_each_account(&context.store, domain, &mut |_, _| count += 1).await?;
            }
            fit("accounts", count, growth.accounts, limit)?;
        }
        if let Some(limit) = quota.storage_bytes {
            require_account_quotas(growth.unlimited_accounts)?;
            if growth.bytes > 0 {
                fit(
                    "bytes of storage",
                    usage::total(context, domains).await?.allocated_bytes,
                    growth.bytes,
                    limit,
                )?;
            }
        }
    }
    Ok(())
}

pub(super) fn require_account_quotas(unlimited_accounts: u64) -> Result<(), AdminError> {
    if unlimited_accounts == 0 {
        return Ok(());
    }
    let text = format!(
        "under a tenant's storage quota every account needs a quota, and {unlimited_accounts} would have none: set one"
    );
    Err(AdminError::new(Kind::Exists, text))
}
