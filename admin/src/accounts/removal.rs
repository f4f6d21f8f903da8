//! Removes accounts.

use std::collections::BTreeSet;

use admin_api::system_state::grant_digest;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::limits::RECORDS_PER_PAGE_MAX;
use mailstore::{AccountMail, StoreError};
use record_kinds::Home;
use state::{DirectoryOp, MailboxOp};

use crate::accounts::{aliases, lost_group, meetings, transfer};
use crate::request::account::{find_account, login_of, stored_address};
use crate::request::context::Context;
use crate::request::json::Answer;
use crate::request::notes;
use crate::request::proposal::change;
use crate::retention::journals;

/// The mail first, then the entry: a command that failed half-way leaves the entry, and is finished by the same command.
/// Mail that comes in between finds no mailboxes and is refused.
pub(crate) async fn remove_account(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    context.store.directory().confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    transfer::check_unused(&context, row.account).await?;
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
    if journals::recipients(&context).await?.contains(&row.address.folded()) {
        notes::add_warning(Some(format!(
            "{address} kept a journal, whose reports now fail: see `everpost journal list`"
        )));
    }
    let grants = match grant_digests(&context.store.account(&login_of(&row))).await {
        // An interrupted removal has saved them.
        Err(StoreError::Refused(state::Refusal::NoSuchAccount)) => BTreeSet::new(),
        Err(error) => return Err(error.into()),
        Ok(grants) => {
            meetings::announce_removal(&context, &login_of(&row)).await;
            grants
        }
    };
    context.store.save_removed_account(&row, grants).await?;
    aliases::revoke_former_addresses(context.store.directory(), &row).await?;
    match context
        .store
        .propose(row.group, MailboxOp::RemoveAccount { account: row.account })
        .await
    {
        Ok(_) | Err(StoreError::Refused(state::Refusal::NoSuchAccount)) => {}
        Err(error) => return Err(error.into()),
    }
    change(&context, DirectoryOp::RemoveAccount { account: row.account }).await
}

async fn grant_digests(mail: &AccountMail) -> Result<BTreeSet<String>, StoreError> {
    mail.sync().await?;
    let mut digests = BTreeSet::new();
    let grants = record_kinds::all().filter(|kind| kind.home == Home::Mailbox && kind.gives_access());
    for kind in grants.map(|kind| kind.name).collect::<Vec<_>>() {
        let (mut after, mut more) = (None::<String>, true);
        while more {
            let page = mail.records(kind, "", after.as_deref(), RECORDS_PER_PAGE_MAX).await?;
            more = page.more;
            for record in page.records {
                digests.insert(grant_digest(kind, &record.name, &mail.read_value(&record.value).await?));
                after = Some(record.name);
            }
        }
    }
    Ok(digests)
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
    aliases::revoke_former_addresses(directory, &row).await?;
    tracing::warn!(%address, group = %row.group, "account removed from the directory without deleting its data in its group");
    let removed = change(&context, DirectoryOp::RemoveAccount { account }).await?;
    meetings::free_rooms(&context, &login_of(&row)).await;
    Ok(removed)
}
