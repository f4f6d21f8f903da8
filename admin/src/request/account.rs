//! Finds the accounts that a request names.

use admin_error::{AdminError, Kind};
use core_types::{AccountId, Address, Domain};
use mailstore::{AccountMail, MailStore, StoreError};
use state::rows::DirectoryAccountRow;

use crate::request::context::Context;
use crate::request::names::parse_address;

pub(crate) async fn find_account(context: &Context, address: &Address) -> Result<DirectoryAccountRow, AdminError> {
    let row = context.store.directory().account(address).await?;
    row.ok_or_else(|| {
        AdminError::new(
            Kind::NoSuchObject,
            format!("there is no account {address}: see `everpost account list`"),
        )
    })
}

/// Stops a job whose account has lost its address to another one.
pub(crate) async fn check_account_id(context: &Context, address: &str, id: &str) -> Result<(), AdminError> {
    let row = context
        .store
        .directory()
        .account(&stored_address(context, address).await?)
        .await?;
    if row.is_some_and(|row| row.account.to_string() != id) {
        let text = format!("{address} belongs to another account than when this command began, so the command stops");
        return Err(AdminError::new(Kind::NotAllowed, text));
    }
    Ok(())
}

pub(crate) fn login_of(row: &DirectoryAccountRow) -> directory::Account {
    directory::Account {
        id: row.account,
        address: row.address.clone(),
        group: row.group,
    }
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

pub(crate) async fn mail_of(context: &Context, address: &str) -> Result<AccountMail, AdminError> {
    let address = stored_address(context, address).await?;
    let row = find_account(context, &address).await?;
    Ok(context.store.account(&login_of(&row)))
}

pub(crate) async fn for_each_account(
    store: &MailStore,
    domain: &Domain,
    visit: &mut (dyn FnMut(&str, AccountId) + Send),
) -> Result<(), StoreError> {
    let read = store.directory().query(|reader| reader.for_each_account(domain, visit));
    Ok(read.await?)
}

/// The removed accounts that had an address while its domain was within reach, the latest first.
pub(crate) async fn former_accounts(context: &Context, address: &str) -> Result<Vec<DirectoryAccountRow>, AdminError> {
    let address = parse_address(address)?;
    let mut removed = context.store.removed_accounts(Some(&address)).await?;
    removed.retain(|account| context.reach.had(address.domain.as_str(), account.removed));
    Ok(removed.into_iter().rev().map(|account| account.row).collect())
}
