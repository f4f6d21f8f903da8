//! Copying messages within an account, once for a request and its [retries](crate::append_retry).

use core_types::{BoxFuture, Flags, MailboxGuid, MessageGuid, Uid};
use futures_util::future::try_join_all;
use state::{MailboxOp, Refusal};

use crate::account::Copied;
use crate::append_retry::Attempt;
use crate::{AccountMail, StoreError};

impl AccountMail {
    /// Copies messages, all or none. A retry after [`StoreError::Unknown`] returns the copies of the first attempt, if
    /// they are all in the mailbox.
    pub fn copy(
        &self,
        from: MailboxGuid,
        to: MailboxGuid,
        messages: Vec<MessageGuid>,
    ) -> BoxFuture<'_, Result<Copied, StoreError>> {
        Box::pin(async move {
            let (store, attempt) = (self.store(), Attempt::copy(from, to, &messages));
            let first = store.claim_doubts(&[attempt]).await.pop().flatten();
            let copy = |seed: [u8; 16]| {
                let op = MailboxOp::Copy {
                    account: self.account().id,
                    from,
                    to,
                    messages: messages.clone(),
                    seed,
                };
                self.transfer(from, to, op)
            };
            let mut seed = first.map_or_else(|| store.inner.entropy.bytes(), |first| first.0);
            let mut result = copy(seed).await;
            // The copies of the first attempt may have used up the quota, which is checked first.
            let may_exist = matches!(
                result,
                Err(StoreError::Refused(Refusal::AlreadyExists | Refusal::OverQuota))
            );
            if first.is_some() && may_exist {
                result = match self.unchecked().find_copies((from, to), &messages, seed).await {
                    Ok(Some(copied)) => Ok(copied),
                    Ok(None) => {
                        seed = store.inner.entropy.bytes();
                        copy(seed).await
                    }
                    Err(error) => Err(error),
                };
            }
            if matches!(result, Err(StoreError::Unknown)) || (first.is_some() && result.is_err()) {
                store.note_doubts(vec![(attempt, MessageGuid(seed))]).await;
            }
            result
        })
    }

    /// What a copy with this seed has done. `None` if one of its copies is missing from the target, or is to be deleted.
    async fn find_copies(
        &self,
        (from, to): (MailboxGuid, MailboxGuid),
        messages: &[MessageGuid],
        seed: [u8; 16],
    ) -> Result<Option<Copied>, StoreError> {
        self.sync().await?;
        let mut uids: Vec<(Uid, Uid)> = Vec::new();
        for window in messages.chunks(LOOKUPS_AT_ONCE) {
            let (mut originals, mut copies) = (Vec::new(), Vec::new());
            for guid in window {
                originals.push(self.message_by_guid(*guid));
                copies.push(self.message_by_guid(guid.derive(&seed)));
            }
            let (originals, copies) = (try_join_all(originals).await?, try_join_all(copies).await?);
            for (original, copy) in originals.into_iter().zip(copies) {
                let Some((_, original)) = original.filter(|(place, _)| *place == from) else {
                    continue;
                };
                let Some((_, copy)) = copy.filter(|(place, _)| *place == to) else {
                    return Ok(None);
                };
                if copy.flags.has(Flags::DELETED) && !original.flags.has(Flags::DELETED) {
                    return Ok(None);
                }
                uids.push((original.uid, copy.uid));
            }
        }
        uids.sort_unstable_by_key(|(_, copy)| *copy);
        let uid_validity = self.mailbox(to).await?.ok_or(Refusal::NoSuchMailbox)?.uid_validity;
        Ok(Some(Copied { uid_validity, uids }))
    }
}

/// Reason: on a node without a replica, each is a request to another node.
const LOOKUPS_AT_ONCE: usize = 32;
