//! Accounts that are to live in another mailbox group.
//!
//! Not here: bringing them there ([`crate::relocation`]), which the leader of that group sees to.

use core_types::{AccountId, GroupId};

use crate::apply::tx::{Halt, Tx, refuse};
use crate::directory::accounts;
use crate::directory::apply::{no_such, reader};
use crate::keys;
use crate::outcome::{Outcome, Refusal};
use crate::rows::{DirectoryAccountRow, GroupRow, RelocationRow};

pub(crate) fn begin(tx: &mut Tx<'_>, account: AccountId, to: GroupId, number: u64) -> Result<Outcome, Halt> {
    let row = accounts::existing(tx, account)?;
    if !row.active {
        return refuse(Refusal::InUse("the account is being set up".to_owned()));
    }
    // One that has arrived may go on, also where nobody is left to clear away what it left behind.
    if let Some(known) = reader(tx).relocation(account)?.filter(|known| !known.is_there) {
        return match known.to == to && !known.is_stopped {
            true => Ok(Outcome::Done),
            false => refuse(Refusal::InUse(format!("it is on its way to group {}", known.to))),
        };
    }
    let to = accounts::home_group(tx, Some(to))?.group;
    if row.group == to {
        return refuse(Refusal::AlreadyExists);
    }
    let relocation = RelocationRow {
        account,
        from: row.group,
        to,
        number,
        is_there: false,
        is_stopped: false,
    };
    tx.put(keys::relocation(account), &relocation)?;
    Ok(Outcome::Done)
}

pub(crate) fn stop(tx: &mut Tx<'_>, account: AccountId) -> Result<Outcome, Halt> {
    let row = existing(tx, account)?;
    if row.is_there {
        return refuse(Refusal::InUse("it lives there already".to_owned()));
    }
    tx.put(
        keys::relocation(account),
        &RelocationRow {
            is_stopped: true,
            ..row
        },
    )?;
    Ok(Outcome::Done)
}

pub(crate) fn arrived(tx: &mut Tx<'_>, account: AccountId, number: u64) -> Result<Outcome, Halt> {
    let row = existing(tx, account)?;
    if row.number != number {
        return refuse(no_such("move", &number));
    }
    if row.is_there {
        return Ok(Outcome::Done);
    }
    let old = accounts::existing(tx, account)?;
    for (group, is_new) in [(old.group, false), (row.to, true)] {
        if let Some(home) = reader(tx).group(group)? {
            let account_count = match is_new {
                true => home.account_count.saturating_add(1),
                false => home.account_count.saturating_sub(1),
            };
            tx.put(keys::group(group), &GroupRow { account_count, ..home })?;
        }
    }
    let group = row.to;
    tx.put(keys::directory_account(account), &DirectoryAccountRow { group, ..old })?;
    // It may have arrived in the moment in which somebody wanted it to stay.
    tx.put(
        keys::relocation(account),
        &RelocationRow {
            is_there: true,
            is_stopped: false,
            ..row
        },
    )?;
    Ok(Outcome::Done)
}

pub(crate) fn ended(tx: &mut Tx<'_>, account: AccountId, number: u64) -> Result<Outcome, Halt> {
    if reader(tx).relocation(account)?.is_some_and(|row| row.number == number) {
        tx.delete(keys::relocation(account));
    }
    Ok(Outcome::Done)
}

fn existing(tx: &Tx<'_>, account: AccountId) -> Result<RelocationRow, Halt> {
    let row = reader(tx).relocation(account)?;
    Ok(row.ok_or_else(|| no_such("move of account", &account))?)
}
