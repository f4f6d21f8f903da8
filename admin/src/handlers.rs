//! One function for each request.

mod lost_group;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use core_types::{Address, Domain, GroupId};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use state::rows::{Credential, DirectoryAccountRow};
use state::{DirectoryOp, MailboxOp, Outcome, ReadError};

use crate::router::Body;
use crate::server::Context;
use crate::{AdminError, Kind, refusals, scram, sites};
use admin_api as api;
use admin_api::values::{clean_address, clean_password, trim};

pub(crate) type Answer<T> = Result<Json<T>, AdminError>;

pub(crate) async fn status(State(context): State<Context>) -> Answer<api::Status> {
    context.node.status().await.map(Json)
}

pub(crate) async fn list_domains(State(context): State<Context>) -> Answer<Vec<api::Domain>> {
    let owners = identity::tenants::domains(context.store.directory(), context.reach.tenant()).await?;
    let read = context.store.directory().query(|reader| {
        let sites = reader.sites()?;
        let domain = |row: state::rows::DomainRow| {
            let home = reader.domain_home(&row.domain)?;
            Ok(api::Domain {
                domain: row.domain.to_string(),
                addresses: row.address_count,
                tenant: owners.get(&row.domain).and_then(|owner| owner.tenant.clone()),
                catch_all: reader.catch_all(&row.domain)?.as_ref().map(ToString::to_string),
                site: sites
                    .iter()
                    .find(|row| Some(row.site) == home)
                    .map(|row| row.name.clone()),
            })
        };
        let rows = reader.domains()?.into_iter();
        rows.filter(|row| owners.contains_key(&row.domain))
            .map(domain)
            .collect()
    });
    Ok(Json(read.await?))
}

pub(crate) async fn add_domain(State(context): State<Context>, Body(request): Body<api::NewDomain>) -> Answer<()> {
    let domain = parse_domain(&request.domain)?;
    if let Some(tenant) = context.reach.tenant() {
        return crate::tenants::domains::add(&context, domain, tenant).await;
    }
    let added = change(&context, DirectoryOp::AddDomain { domain: domain.clone() }).await?;
    if !directory::is_reserved_name(domain.as_str()) {
        // Before another domain is added. If it fails, the directory's leader does it later.
        let _ = context.store.directory().pin_host_name().await;
    }
    crate::dkim::provide(&context, &domain).await;
    Ok(added)
}

pub(crate) async fn remove_domain(State(context): State<Context>, Path(domain): Path<String>) -> Answer<()> {
    let domain = parse_domain(&domain)?;
    if let Some(dns) = context.node.dns() {
        dns.check_removal(&domain).await?;
    }
    crate::login_sources::check_unused(&context, &domain).await?;
    let tenant = identity::tenants::of_domain(context.store.directory(), &domain).await?;
    let Json(()) = change(&context, DirectoryOp::RemoveDomain { domain: domain.clone() }).await?;
    crate::tenants::domains::revoke_rights(&context, &domain, tenant.as_deref(), None)
        .await
        .map(Json)
}

pub(crate) async fn list_accounts(State(context): State<Context>) -> Answer<Vec<api::Account>> {
    let described = describe_accounts(&context, |reader| {
        let mut rows = reader.accounts(None, usize::MAX)?;
        rows.retain(|row| context.reach.owns(&row.address.domain));
        Ok(rows)
    });
    let mut accounts = described.await?;
    accounts.sort_by(|one, other| one.address.cmp(&other.address));
    Ok(Json(accounts))
}

/// The selected accounts with their sizes, in the order of the selection.
pub(crate) async fn describe_accounts(
    context: &Context,
    select: impl FnOnce(&state::directory::Reader<'_>) -> Result<Vec<DirectoryAccountRow>, ReadError> + Send,
) -> Result<Vec<api::Account>, AdminError> {
    let read = context.store.directory().query(|reader| {
        let rows = select(reader)?.into_iter();
        let rows = rows.map(|row| Ok((reader.forwarding(row.account)?, row)));
        let rows = rows.collect::<Result<Vec<_>, ReadError>>()?;
        Ok((rows, reader.groups()?, reader.sites()?))
    });
    let (rows, groups, sites) = read.await?;
    let site_of = |group: GroupId| {
        let group = groups.iter().find(|row| row.group == group)?;
        let site = sites.iter().find(|row| Some(row.site) == group.site)?;
        Some(site.name.clone())
    };
    let store = &context.store;
    let homes: BTreeSet<GroupId> = rows.iter().map(|(_, row)| row.group).collect();
    let looks = homes
        .into_iter()
        .map(|group| async move { store.is_shown(group).await.then_some(group) });
    let shown: BTreeSet<GroupId> = join_all(looks).await.into_iter().flatten().collect();
    let mut in_bulk = Vec::from_iter(shown.iter().copied());
    in_bulk.retain(|group| rows.len() > ASKED_SINGLY_MAX && !store.groups().groups().contains(group));
    let sizes = crate::account_sizes::of_available(context, in_bulk).await;
    let logins: Vec<_> = rows.iter().map(|(_, row)| login_of(row)).collect();
    let quotas = logins.into_iter().map(|account| {
        let is_shown = shown.contains(&account.group);
        let size = sizes
            .get(&account.group)
            .and_then(|sizes| sizes.get(&account.id))
            .copied();
        async move {
            match size {
                Some(size) => Some(size.quota),
                None if is_shown => store.account(&account).quota().await.ok(),
                None => None,
            }
        }
    });
    let quotas: Vec<_> = stream::iter(quotas).buffered(ASKED_TOGETHER).collect().await;
    let mut accounts = Vec::with_capacity(rows.len());
    for ((forwarding, row), quota) in rows.into_iter().zip(quotas) {
        accounts.push(api::Account {
            address: row.address.to_string(),
            id: row.account.to_string(),
            group: row.group.0,
            site: site_of(row.group).unwrap_or_default(),
            quota_bytes: quota.map_or(row.quota_bytes, |quota| quota.limit_bytes),
            used_bytes: quota.map_or(0, |quota| quota.used_bytes),
            messages: quota.map_or(0, |quota| quota.message_count),
            state: crate::access::state_of(context, &row).await.to_owned(),
            forwarding: forwarding.map(|forwarding| api::Forwarding {
                to: forwarding.targets.iter().map(ToString::to_string).collect(),
                keep_copy: forwarding.keep_copy,
            }),
        });
    }
    Ok(accounts)
}

/// Three steps, each of which can be repeated: the entry, the mailboxes, the entry's activation. A command that failed
/// half-way is finished by the same command.
pub(crate) async fn set_password(
    State(context): State<Context>,
    Path(address): Path<String>,
    Body(request): Body<api::NewPassword>,
) -> Answer<()> {
    let directory = context.store.directory();
    let phc = directory
        .hash_password(clean_password(&request.password).as_bytes())
        .await?;
    directory.confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    crate::ldap::check_local_password(&context, &row).await?;
    let op = DirectoryOp::SetCredential {
        account: row.account,
        credential: Credential::Password(phc.clone()),
    };
    let Json(()) = change(&context, op).await?;
    // Whoever knew the old password could generate them.
    crate::app_passwords::revoke_all(&context, &row).await?;
    directory.forget_imported_hash(&row).await?;
    scram::store(&context, &row, phc, &request.password).await.map(Json)
}

pub(crate) async fn set_quota(
    State(context): State<Context>,
    Path(address): Path<String>,
    Body(request): Body<api::NewQuota>,
) -> Answer<()> {
    context.store.directory().confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let account = context.store.account(&login_of(&row));
    account.set_quota(request.quota_bytes).await?;
    Ok(Json(()))
}

/// The mail first, then the entry: a command that failed half-way leaves the entry, and is finished by the same command.
/// Mail that comes in between finds no mailboxes and is refused.
pub(crate) async fn remove_account(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    context.store.directory().confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let moving = context.store.directory().query(|reader| reader.relocation(row.account));
    match moving.await? {
        Some(row) if !row.is_there => {
            let text = format!(
                "account {address} is being moved to another group: wait, or cancel the move with `account move \
                 {address} --stop`"
            );
            return Err(AdminError::new(Kind::NotAllowed, text));
        }
        Some(row) => {
            // Where it lived before is a copy that nobody would know of any more. Its site may be gone for good.
            if let Err(error) = context.store.clear_relocated(&row).await {
                tracing::warn!(%address, group = %row.from, %error, "cannot delete a removed account's data from its previous group");
            }
        }
        None => {}
    }
    context.store.save_removed_account(&row).await?;
    match context
        .store
        .propose(row.group, MailboxOp::RemoveAccount { account: row.account })
        .await
    {
        Ok(_) | Err(mailstore::StoreError::Refused(state::Refusal::NoSuchAccount)) => {}
        Err(error) => return Err(error.into()),
    }
    change(&context, DirectoryOp::RemoveAccount { account: row.account }).await
}

/// The entry alone, of an account whose group is lost with its site: the address is free again, and the site can be removed.
pub(crate) async fn abandon_account(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    let directory = context.store.directory();
    directory.confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    if context.store.is_shown(row.group).await {
        return remove_account(State(context), Path(address)).await;
    }
    lost_group::check(&context, &row).await?;
    let account = row.account;
    let has_moved = || {
        let text = format!("account {address} has moved to another group, with all its mail: nothing was removed");
        AdminError::new(Kind::NotAllowed, text)
    };
    directory.confirm().await?;
    if let Some(moving) = directory.query(|reader| reader.relocation(account)).await? {
        let may_be_there = moving.to != row.group && context.store.is_shown(moving.to).await;
        if may_be_there && context.store.settle_arrival(&moving).await? {
            return Err(has_moved());
        }
        // It would never end. A part that has come to the other group is cleared away there; a whole copy that it left behind stays.
        let number = moving.number;
        let Json(()) = change(&context, DirectoryOp::RelocationEnded { account, number }).await?;
    }
    if find_account(&context, &row.address).await?.group != row.group {
        return Err(has_moved());
    }
    tracing::warn!(%address, group = %row.group, "account removed from the directory without deleting its data in its group");
    change(&context, DirectoryOp::RemoveAccount { account }).await
}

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

pub(crate) async fn add_node(
    State(context): State<Context>,
    Body(request): Body<api::NewNode>,
) -> Answer<api::JoinToken> {
    let directory = context.store.directory();
    directory.confirm().await?;
    let site = sites::find(&context, request.site.as_deref()).await?;
    let (token_key, token) = context.node.new_join_token(site).await?;
    let valid = u64::try_from(TOKEN_VALID.as_millis()).unwrap_or(u64::MAX);
    // The group judges by its own time: a node whose clock is hours behind would give tokens that are over already.
    let groups = context.store.groups();
    let time = groups.query(GroupId::DIRECTORY, |view| state::group::Reader::new(view).time());
    let time = time
        .await
        .map_err(|error| AdminError::new(Kind::Unreachable, error.to_string()))?;
    let now = context.store.clock().now().max(time.unwrap_or_default());
    let expires = now.saturating_add(valid);
    let op = DirectoryOp::AddJoinToken {
        token_key,
        site,
        name: trim(&request.name).to_owned(),
        expires,
    };
    let Json(()) = change(&context, op).await?;
    Ok(Json(api::JoinToken {
        token,
        valid_seconds: TOKEN_VALID.as_secs(),
    }))
}

pub(crate) async fn not_found() -> AdminError {
    AdminError::new(
        Kind::NoSuchObject,
        "unknown request; the node may be running an older version than this command",
    )
}

pub(crate) async fn wrong_method() -> AdminError {
    AdminError::new(Kind::Usage, "method not allowed for this resource")
}

pub(crate) async fn change(context: &Context, op: DirectoryOp) -> Answer<()> {
    match context.store.directory().propose(op.clone()).await? {
        Outcome::Refused(refusal) => Err(refusals::explain(context, &op, refusal).await),
        _ => Ok(Json(())),
    }
}

pub(crate) fn settle(outcome: Outcome) -> Result<Outcome, AdminError> {
    match outcome {
        Outcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(outcome),
    }
}

pub(crate) async fn find_account(context: &Context, address: &Address) -> Result<DirectoryAccountRow, AdminError> {
    let row = context.store.directory().account(address).await?;
    row.ok_or_else(|| {
        AdminError::new(
            Kind::NoSuchObject,
            format!("there is no account {address}: see `everpost account list`"),
        )
    })
}

pub(crate) fn login_of(row: &DirectoryAccountRow) -> directory::Account {
    directory::Account {
        id: row.account,
        address: row.address.clone(),
        group: row.group,
    }
}

/// Parses an address without the invisible characters and padding that came with it.
pub(crate) fn parse_address(text: &str) -> Result<Address, AdminError> {
    let wrong = |why: String| AdminError::new(Kind::Usage, format!("{text:?}: {why}"));
    let cleaned = clean_address(text);
    if let Some(space) = cleaned.chars().find(|c| c.is_whitespace() && !c.is_ascii()) {
        return Err(wrong(format!(
            "it contains a space (U+{:04X}): remove it",
            u32::from(space)
        )));
    }
    Address::parse(&cleaned).map_err(|error| wrong(error.to_string()))
}

/// Like [`parse_address`], for an existing account, alias or list. One that is stored with invisible characters is
/// found by its exact address.
pub(crate) async fn stored_address(context: &Context, text: &str) -> Result<Address, AdminError> {
    let cleaned = parse_address(text);
    if let Ok(exact) = Address::parse(text)
        && cleaned.as_ref() != Ok(&exact)
        && context
            .store
            .directory()
            .query(|reader| reader.is_taken(&exact))
            .await?
    {
        return Ok(exact);
    }
    cleaned
}

pub(crate) fn parse_domain(text: &str) -> Result<Domain, AdminError> {
    match Domain::parse(&clean_address(text)) {
        Ok(domain) if !domain.is_literal() => Ok(domain),
        _ => Err(AdminError::new(
            Kind::Usage,
            format!("{text:?} is not a domain name such as example.org"),
        )),
    }
}

/// Accounts that are asked for at the same time.
const ASKED_TOGETHER: usize = 32;
/// For more accounts, the groups without a local replica send all their sizes at once.
const ASKED_SINGLY_MAX: usize = 1000;
/// How long a join token is good.
const TOKEN_VALID: Duration = Duration::from_secs(15 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smtpout_addr_crlf_out() {
        for text in [
            "a@b.example\r\nRCPT TO:<x@y.example>",
            "a\r\n@b.example",
            "a\0@b.example",
            "\"a\nb\"@b.example",
        ] {
            assert_eq!(parse_address(text).unwrap_err().kind, Kind::Usage, "{text:?}");
        }
    }
}
