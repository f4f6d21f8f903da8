//! Measures what domains use, and adds it up along the tenant tree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use admin_api::tenants::{TenantChoice, Usage, UsageReport, ancestors};
use admin_error::AdminError;
use axum::Json;
use axum::extract::State;
use core_types::{AccountId, Domain};
use futures_util::future::join_all;
use identity::tenants as stored;
use mailstore::{MailStore, StoreError};
use state::mailbox::Quota;

use crate::cluster::account_sizes;
use crate::request::account::{for_each_account, login_of};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::{group_requests, tenant};

pub(crate) async fn report(State(context): State<Context>, Body(choice): Body<TenantChoice>) -> Answer<UsageReport> {
    let (top, directory) = (
        tenant::choose(&context, choice.tenant.as_deref()).await?,
        context.store.directory(),
    );
    let domains = stored::domains(directory, top.as_deref()).await?;
    let mut rows: Vec<Usage> = top.is_none().then(Usage::default).into_iter().collect();
    for (name, quota) in stored::subtree(directory, top.as_deref()).await? {
        rows.push(Usage {
            tenant: Some(name),
            quota,
            ..Usage::default()
        });
    }
    let mut totals: BTreeMap<_, _> = rows.drain(..).map(|row| (row.tenant.clone(), row)).collect();
    let mut measured = context.store.clock().now().0;
    refresh(&context, &domains).await?;
    let cache = context.tenancy.usage.domains.lock().await;
    for (domain, owner) in domains {
        let Some((time, usage)) = cache.get(&domain) else {
            continue;
        };
        measured = measured.min(*time);
        let above = owner.tenant.as_deref().into_iter().flat_map(ancestors);
        for name in above.map(|name| Some(name.to_owned())).chain([None]) {
            totals.entry(name).and_modify(|total| add(total, usage));
        }
        rows.push(Usage {
            tenant: owner.tenant,
            domain: Some(domain.to_string()),
            ..usage.clone()
        });
    }
    rows.extend(totals.into_values());
    rows.sort_by_cached_key(|row| {
        (
            row.tenant.as_ref().map(|name| name.replace('/', "\0")),
            row.domain.clone(),
        )
    });
    Ok(Json(UsageReport { measured, rows }))
}

/// Measures a small report now. A large one may be served from the cache, which is then renewed in the background.
async fn refresh(context: &Context, domains: &BTreeMap<Domain, stored::Ownership>) -> Result<(), AdminError> {
    let (cache, now) = (&context.tenancy.usage, context.store.clock().now().0);
    let all: Vec<Domain> = domains.keys().cloned().collect();
    let is_small = address_count(context, &all).await? <= FEW_ACCOUNTS as u64;
    // Domains that were small are measured again while that stays cheap, so that a first import shows at once.
    let (mut missing, mut is_stale, mut budget) = (Vec::new(), false, FEW_ACCOUNTS as u64);
    let known = cache.domains.lock().await;
    for (domain, owner) in domains {
        match known.get(domain) {
            Some((_, usage)) if usage.accounts < budget => {
                budget -= usage.accounts + 1;
                missing.push(domain.clone());
            }
            Some((time, _)) if !is_small && *time >= owner.since && now.abs_diff(*time) < EXPIRED_MILLIS => {
                is_stale |= now.abs_diff(*time) > STALE_MILLIS;
            }
            _ => missing.push(domain.clone()),
        }
    }
    drop(known);
    measure(context, missing).await?;
    if is_stale && let Ok(turn) = Arc::clone(&cache.refreshing).try_lock_owned() {
        let context = context.clone();
        tokio::spawn(async move {
            if let Err(error) = measure(&context, all).await {
                tracing::warn!(%error, "cannot measure the usage of domains");
            }
            drop(turn);
        });
    }
    Ok(())
}

/// What domains use now, including changes that other nodes have just made.
pub(crate) async fn total(context: &Context, domains: Vec<Domain>) -> Result<Usage, AdminError> {
    let groups = context.store.groups();
    let barriers = groups
        .groups_at_home()
        .into_iter()
        .map(|group| groups.read_barrier(group, CONFIRM_TIMEOUT));
    join_all(barriers).await;
    measure(context, domains).await
}

/// The accounts, aliases and lists of sorted domains.
pub(super) async fn address_count(context: &Context, domains: &[Domain]) -> Result<u64, AdminError> {
    let mut rows = context.store.directory().domains().await?;
    rows.retain(|row| domains.binary_search(&row.domain).is_ok());
    Ok(rows.iter().map(|row| row.address_count).sum())
}

/// An account's part of its tenant's storage. Lowering the quota of a full account frees nothing.
pub(super) fn allocation(quota: &Quota) -> u64 {
    quota.limit_bytes.map_or(0, |limit| limit.max(quota.used_bytes))
}

/// Measures domains into the cache, and returns their sum.
async fn measure(context: &Context, domains: Vec<Domain>) -> Result<Usage, AdminError> {
    let (store, now, mut accounts) = (&context.store, context.store.clock().now().0, Vec::new());
    for (index, domain) in domains.iter().enumerate() {
        for_each_account(store, domain, &mut |_, account| accounts.push((account, index))).await?;
    }
    let mut usages = vec![
        Usage {
            domains: 1,
            ..Usage::default()
        };
        domains.len()
    ];
    let mut count = |index: usize, quota: Quota, is_measured: bool| {
        let account = Usage {
            accounts: 1,
            messages: quota.message_count,
            used_bytes: quota.used_bytes,
            allocated_bytes: allocation(&quota),
            unlimited_accounts: quota.limit_bytes.is_none().into(),
            unmeasured_accounts: (!is_measured).into(),
            ..Usage::default()
        };
        if let Some(usage) = usages.get_mut(index) {
            add(usage, &account);
        }
    };
    let mut accounts: BTreeMap<AccountId, usize> = accounts.into_iter().collect();
    if accounts.len() > FEW_ACCOUNTS {
        let groups = group_requests::site_groups(store).await?;
        // What a group cannot show is asked for below.
        for (account, size) in account_sizes::of_available(context, groups)
            .await
            .into_values()
            .flatten()
        {
            if let Some(index) = accounts.remove(&account) {
                count(index, size.quota, true);
            }
        }
    }
    ask_each(store, accounts, &mut count).await?;
    let (mut cache, mut total) = (context.tenancy.usage.domains.lock().await, Usage::default());
    cache.retain(|_, (time, _)| now.abs_diff(*time) < 2 * EXPIRED_MILLIS);
    for (domain, usage) in domains.into_iter().zip(usages) {
        add(&mut total, &usage);
        cache.insert(domain, (now, usage));
    }
    Ok(total)
}

/// Takes a domain's index, the sizes of one of its accounts, and whether they are known.
type Count<'a> = dyn FnMut(usize, Quota, bool) + Send + 'a;

/// Counts accounts of any site. A group that fails is not asked again, and its accounts count with their first quota.
async fn ask_each(
    store: &MailStore,
    accounts: BTreeMap<AccountId, usize>,
    count: &mut Count<'_>,
) -> Result<(), AdminError> {
    let (accounts, mut silent) = (Vec::from_iter(accounts), BTreeSet::new());
    for chunk in accounts.chunks(ASKED_TOGETHER) {
        let mut asked = Vec::new();
        for &(account, index) in chunk {
            let Some(row) = store.directory().query(move |reader| reader.account(account)).await? else {
                continue;
            };
            let is_silent = silent.contains(&row.group);
            asked.push(async move {
                let mail = store.account(&login_of(&row));
                let answer = match is_silent {
                    true => None,
                    false => tokio::time::timeout(CONFIRM_TIMEOUT, mail.quota()).await.ok(),
                };
                (index, row, answer)
            });
        }
        for (index, row, answer) in join_all(asked).await {
            if !matches!(answer, Some(Ok(_) | Err(StoreError::Refused(_)))) {
                silent.insert(row.group);
            }
            let unknown = Quota {
                used_bytes: 0,
                message_count: 0,
                limit_bytes: row.quota_bytes,
            };
            let quota = answer.and_then(Result::ok);
            count(index, quota.unwrap_or(unknown), quota.is_some());
        }
    }
    Ok(())
}

fn add(total: &mut Usage, part: &Usage) {
    total.domains += part.domains;
    total.accounts += part.accounts;
    total.messages += part.messages;
    total.used_bytes = total.used_bytes.saturating_add(part.used_bytes);
    total.allocated_bytes = total.allocated_bytes.saturating_add(part.allocated_bytes);
    total.unlimited_accounts += part.unlimited_accounts;
    total.unmeasured_accounts += part.unmeasured_accounts;
}

/// Up to this many accounts are read one by one, and for every report.
const FEW_ACCOUNTS: usize = 1000;
/// The age at which a measurement is renewed in the background.
const STALE_MILLIS: u64 = 10_000;
/// The age at which it is no longer shown.
const EXPIRED_MILLIS: u64 = 600_000;
/// Requests to other sites in flight.
const ASKED_TOGETHER: usize = 64;
/// How long a group may take to answer.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
