//! Makes room in a mailbox's list of keywords when a change is refused for its limit.
//!
//! The messages are read page by page, as for a SEARCH, so the group is not blocked however large the mailbox is.

use std::collections::BTreeSet;

use core_types::{Keyword, MailboxGuid, Uid, feature_level};
use state::rows::MailboxRow;
use state::{MailboxOp, Refusal};

use crate::{AccountMail, StoreError};

impl AccountMail {
    /// Runs a change that may add keywords to a mailbox. If the mailbox has too many, drops the unused ones and runs the
    /// change once more.
    pub(crate) async fn with_keyword_room<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        mailbox: MailboxGuid,
        change: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        match change().await {
            Err(StoreError::Refused(refusal)) if refusal.may_be_keyword_limit() => {}
            result => return result,
        }
        self.drop_unused_keywords(mailbox).await?;
        // Also if none was dropped: another session may have made room.
        change().await
    }

    /// Does nothing below the feature level of the op, or if the mailbox changes too much meanwhile.
    pub(crate) async fn drop_unused_keywords(&self, mailbox: MailboxGuid) -> Result<(), StoreError> {
        if !self
            .store()
            .has_level(self.group(), feature_level::DROP_KEYWORDS)
            .await?
        {
            return Ok(());
        }
        self.sync().await?;
        let Some(row) = self.mailbox(mailbox).await? else {
            return Ok(());
        };
        let keywords = self.unused_keywords(&row).await?;
        if keywords.is_empty() {
            return Ok(());
        }
        let op = MailboxOp::DropKeywords {
            account: row.account,
            mailbox,
            keywords: keywords.into_iter().collect(),
            since: row.highest_modseq,
        };
        match self.propose(op).await {
            Ok(_) | Err(StoreError::Refused(Refusal::InUse(_) | Refusal::NoSuchMailbox)) => Ok(()),
            // Whatever became of this op, the caller's change was not made.
            Err(StoreError::Unknown) => Err(StoreError::Unavailable("cannot drop unused keywords".to_owned())),
            Err(error) => Err(error),
        }
    }

    async fn unused_keywords(&self, row: &MailboxRow) -> Result<BTreeSet<Keyword>, StoreError> {
        let mut unused: BTreeSet<Keyword> = row.keywords.iter().cloned().collect();
        let mut from = Uid(1);
        while !unused.is_empty() && from < row.uid_next {
            let page = self.messages(row.guid, from, PAGE_MESSAGES).await?;
            let Some(last) = page.last() else { break };
            from = Uid(last.uid.0.saturating_add(1));
            for keyword in page.iter().flat_map(|message| &message.flags.keywords) {
                unused.remove(keyword);
            }
            tokio::task::yield_now().await;
        }
        Ok(unused)
    }
}

/// Messages that are read at once. Cost: about 300 bytes each.
const PAGE_MESSAGES: usize = 2000;
