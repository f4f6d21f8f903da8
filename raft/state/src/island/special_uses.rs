//! The special uses that an island has written. `apply::special_use` records and merges them.

use std::collections::BTreeMap;

use core_types::{AccountId, KvRead, MailboxGuid, OpId};
use serde::{Deserialize, Serialize};

use super::IslandMailbox;
use crate::keys::Space;
use crate::rows::SpecialUse;
use crate::store::{self, ReadError};

/// What an island records about a mailbox whose special use it sets or clears.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpecialUseRow {
    /// The last op that did so.
    pub op: OpId,
    /// The mailbox's use before that op.
    pub before: Option<SpecialUse>,
    /// The trunk may have applied the op too.
    pub is_shared: bool,
}

/// These rows for the mailboxes of one account.
pub type SpecialUses = BTreeMap<MailboxGuid, SpecialUseRow>;

/// Loads the rows of those `mailboxes` that still exist.
pub(super) fn written(
    island: &dyn KvRead,
    account: AccountId,
    mailboxes: &[IslandMailbox],
) -> Result<SpecialUses, ReadError> {
    let mut notes = SpecialUses::new();
    store::scan(
        island,
        &Space::IslandSpecialUse.range(&[&account.0]),
        &mut |key, note| {
            let guid = MailboxGuid(store::part(key, 17)?);
            if mailboxes.iter().any(|there| there.guid == guid && !there.is_deleted) {
                notes.insert(guid, note);
            }
            Ok(true)
        },
    )?;
    Ok(notes)
}
