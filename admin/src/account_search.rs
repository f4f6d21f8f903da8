//! One page of accounts, and a single account. Only the accounts that are returned are read.

use admin_api::Account;
use admin_api::account_search::{AccountPage, AccountSearch};
use admin_api::values::clean_address;
use axum::Json;
use axum::extract::{Path, State};
use core_types::{AccountId, Domain};
use mailstore::{MailStore, StoreError};

use crate::handlers::{Answer, describe_accounts, find_account, parse_domain, stored_address};
use crate::router::Body;
use crate::server::Context;
use crate::{AdminError, Kind, tenants};

pub(crate) async fn for_each_account(
    store: &MailStore,
    domain: &Domain,
    visit: &mut (dyn FnMut(&str, AccountId) + Send),
) -> Result<(), StoreError> {
    let read = store.directory().query(|reader| reader.for_each_account(domain, visit));
    Ok(read.await?)
}

pub(crate) async fn search(State(context): State<Context>, Body(search): Body<AccountSearch>) -> Answer<AccountPage> {
    let tenant = tenants::choose(&context, search.tenant.as_deref()).await?;
    let mut domains = identity::tenants::domains(context.store.directory(), tenant.as_deref()).await?;
    if let Some(wanted) = search.domain.as_deref().map(parse_domain).transpose()? {
        domains.retain(|domain, _| *domain == wanted);
    }
    let after = search.after.as_deref().map(parse_cursor).transpose()?;
    let query = parse_query(search.query.as_deref().unwrap_or_default());
    let limit = search.limit.unwrap_or(PAGE_DEFAULT).clamp(1, PAGE_MAX);
    let (mut page, mut found, mut address) = (AccountPage::default(), Vec::new(), String::new());
    for domain in domains.keys() {
        let mut visit = |local_part: &str, account| {
            address.clear();
            address.extend([local_part, "@", domain.as_str()]);
            if address.contains(&query) {
                page.total += 1;
                if found.len() <= limit && after < Some((domain.as_str(), local_part)) {
                    found.push((account, address.clone()));
                }
            }
        };
        for_each_account(&context.store, domain, &mut visit).await?;
    }
    if found.len() > limit {
        found.pop();
        page.next = found.last().map(|(_, address)| address.clone());
    }
    page.accounts = describe_accounts(&context, |reader| {
        let rows = found
            .iter()
            .filter_map(|(account, _)| reader.account(*account).transpose());
        rows.collect()
    })
    .await?;
    Ok(Json(page))
}

pub(crate) async fn show(State(context): State<Context>, Path(address): Path<String>) -> Answer<Account> {
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let account = describe_accounts(&context, |_| Ok(vec![row])).await?.pop();
    Ok(Json(account.ok_or(state::Refusal::NoSuchAccount)?))
}

/// Domains are stored as A-labels.
fn parse_query(text: &str) -> String {
    let text = clean_address(text).to_lowercase();
    match text
        .rsplit_once('@')
        .map(|(local_part, domain)| (local_part, Domain::parse(domain)))
    {
        Some((local_part, Ok(domain))) => format!("{local_part}@{domain}"),
        _ => text,
    }
}

fn parse_cursor(text: &str) -> Result<(&str, &str), AdminError> {
    let position = text.rsplit_once('@').map(|(local_part, domain)| (domain, local_part));
    position.ok_or_else(|| AdminError::new(Kind::Usage, format!("{text:?} is not a valid page cursor")))
}

const PAGE_DEFAULT: usize = 50;
/// Accounts of one page. Those of other sites cost a request each.
const PAGE_MAX: usize = 1000;
