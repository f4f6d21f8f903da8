//! Stores a copy of a delivery plan in another account's mailbox, as the user's APPEND would.

use std::collections::BTreeSet;
use std::time::Duration;

use core_types::{AccountId, MailboxGuid, MailboxName, MessageGuid};
use state::Refusal;

use super::filing::{Stage, find};
use super::{Filing, Reply, TrackedId, derive};
use crate::{AccountMail, Ingested, StoreError, log};

/// How long a message waits for the owner's group before the user keeps it. It must end before a DSN is due.
const OWNER_WAIT_MILLIS: u64 = 3_600_000;
/// How long the owner's group may take to respond at all.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two notices about one owner.
const NOTICE_PERIOD_MILLIS: u64 = 86_400_000;

pub(super) struct SharedCopy<'a> {
    /// The GUID that the copy would have in the user's account.
    pub(super) guid: MessageGuid,
    pub(super) original: &'a Ingested,
    /// With the copy's header edits.
    pub(super) message: &'a Ingested,
    pub(super) filing: &'a Filing,
    pub(super) stage: Stage,
}

impl SharedCopy<'_> {
    /// Whether a shared mailbox has the copy now. If not, it belongs into the user's own account, and `notices`
    /// may get one that tells the user why.
    pub(super) async fn store(
        &self,
        mail: &AccountMail,
        served: &mut BTreeSet<MailboxGuid>,
        notices: &mut Vec<Reply>,
    ) -> Result<bool, StoreError> {
        mail.sync().await?;
        let mounts = mail.mounts().await?;
        let found = mounts
            .iter()
            .find_map(|mount| Some((&mount.owner, mount.inner_name(&self.filing.name)?)));
        let (Some((owner, name)), None) = (found, find(mail, self.filing).await?) else {
            return Ok(false);
        };
        let is_overdue = mail.store().clock().now() >= self.original.received_at().saturating_add(OWNER_WAIT_MILLIS);
        match self.append(&mail.acting_on(owner), &name, served).await {
            Err(error) if is_overdue || matches!(error, StoreError::Denied | StoreError::Refused(_)) => {
                let (account, blob) = (mail.account().address.to_string(), self.original.blob());
                let note = format!("no copy in {}: {error}", self.filing.name);
                tracing::info!(event = "sieve", account, note, %blob, "a Sieve action is left out");
                notices.extend(self.notice(mail, owner.id, &error));
                Ok(false)
            }
            appended => appended.map(|()| true),
        }
    }

    /// RFC 5228 2.10.6. The planner reports a missing mailbox or right itself.
    fn notice(&self, mail: &AccountMail, owner: AccountId, error: &StoreError) -> Option<Reply> {
        let problem = match error {
            StoreError::Denied | StoreError::Refused(Refusal::NoSuchMailbox) => return None,
            StoreError::Refused(Refusal::OverQuota) => "its owner's account is full".to_owned(),
            StoreError::Refused(refusal) => refusal.to_string(),
            _ => "its owner's account is unavailable".to_owned(),
        };
        let (address, name, now) = (&mail.account().address, &self.filing.name, mail.store().clock().now());
        let text = format!(
            "Your mail filter (Sieve script) could not file a message in a shared mailbox.\r\n\
             The message is not lost: look for it in your inbox.\r\n\r\n\
             From: {}\r\nArrived: {}\r\nMailbox: {name}\r\nProblem: {problem}\r\n\r\n\
             Please tell the mailbox's owner or your administrator.\r\n\
             You get this notice at most once a day for each owner.\r\n",
            self.original.header_keys().from,
            mime::format_date(self.original.received_at()),
        );
        let once = TrackedId {
            id: derive(MessageGuid(owner.0), "notice").0,
            expires: now.saturating_add(NOTICE_PERIOD_MILLIS),
        };
        let (kind, guid) = (format!("refusal by {owner}"), derive(self.guid, "notice"));
        let subject = "A shared mailbox did not take your message";
        Some(Reply::notice(kind, address, guid, now, subject, &text, once))
    }

    async fn append(
        &self,
        shared: &AccountMail,
        name: &MailboxName,
        served: &mut BTreeSet<MailboxGuid>,
    ) -> Result<(), StoreError> {
        let (store, owner) = (shared.store(), shared.account());
        if self.stage != Stage::Queued && store.is_at_other_site(owner).await {
            return Err(StoreError::Unavailable(
                "the shared mailbox is at another site".to_owned(),
            ));
        }
        store.try_group(owner.group, PROBE_TIMEOUT).await?;
        shared.sync().await?;
        if self.filing.create && shared.mailbox_by_name(name).await?.is_none() {
            match shared.create(name.clone(), None).await {
                Ok(_) | Err(StoreError::Refused(Refusal::AlreadyExists)) => shared.sync().await?,
                Err(error) => return Err(error),
            }
        }
        let row = shared.mailbox_by_name(name).await?.ok_or(Refusal::NoSuchMailbox)?;
        if !served.contains(&row.guid) {
            let (guid, date) = (derive(self.guid, "shared"), Some(self.original.received_at()));
            let message = store.with_field_in_blob(self.message, shared.user().id).await?;
            shared
                .append_as(guid, row.guid, &message, &self.filing.flags, date)
                .await?;
            served.insert(row.guid);
            log::filed(self.original, owner, Some(&row));
        }
        Ok(())
    }
}
