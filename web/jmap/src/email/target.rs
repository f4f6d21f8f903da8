//! The account that a call changes.

use std::collections::BTreeSet;

use core_types::{Flags, MailboxGuid};
use jmap_proto::{SetError, check_state};
use mailstore::acl::Permissions;
use mailstore::{AccountMail, Rights, StoreError};

use crate::{Call, Error, set_error};

pub(super) struct Target<'a> {
    pub(super) call: &'a Call,
    pub(super) mail: AccountMail,
    pub(super) permissions: Permissions,
    pub(super) old_state: String,
    /// Those that the user may know of.
    mailboxes: BTreeSet<MailboxGuid>,
}

impl<'a> Target<'a> {
    pub(super) async fn open(call: &'a Call, account_id: &str, if_in_state: Option<&str>) -> Result<Self, Error> {
        let mail = call.writable_account(account_id).await?;
        let old_state = emails::state(&mail).await?;
        check_state(if_in_state, &old_state)?;
        let mailboxes = mail.mailboxes().await?.iter().map(|row| row.guid).collect();
        Ok(Self {
            call,
            permissions: mail.permissions().await?,
            mail,
            old_state,
            mailboxes,
        })
    }

    /// Never fails, since the changes are durable by now. From the old state, Email/changes finds them.
    pub(super) async fn new_state(&self) -> String {
        emails::state(&self.mail)
            .await
            .unwrap_or_else(|_| self.old_state.clone())
    }

    pub(super) fn mailbox(&self, id: &str) -> Option<MailboxGuid> {
        emails::parse_mailbox_id(&self.call.resolve(id)).filter(|guid| self.mailboxes.contains(guid))
    }

    /// For a change that loses no message.
    pub(super) fn require(&self, mailbox: MailboxGuid, rights: Rights) -> Result<(), SetError> {
        allow_if(self.permissions.rights_to_reorganize(mailbox).contains(rights))
    }

    /// Those of the flags that the user may change in a mailbox.
    pub(super) fn permitted(&self, mailbox: MailboxGuid, flags: &Flags) -> Flags {
        self.permissions.rights_to_reorganize(mailbox).permitted(flags)
    }
}

pub(super) fn allow_if(is_allowed: bool) -> Result<(), SetError> {
    is_allowed.then_some(()).ok_or_else(|| set_error(StoreError::Denied))
}

/// The error of a write to a mailbox.
pub(super) fn write_error(error: StoreError) -> SetError {
    match &error {
        StoreError::Refused(refusal) if refusal.may_be_keyword_limit() => {
            SetError::new("tooManyKeywords").describe(error)
        }
        StoreError::Refused(state::Refusal::NoSuchMailbox) => SetError::invalid_property("mailboxIds", error),
        _ => set_error(error),
    }
}
