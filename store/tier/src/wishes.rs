//! The form that each blob should have, from the messages that refer to it and their domains' policies.

use std::collections::BTreeMap;

use admin_types::storage::StoragePolicy;
use blobstore::BlobError;
use core_types::{AccountId, BlobId, GroupId, Uid, UnixMillis};
use mailstore::MailStore;
use mailstore::reads::BlobPrefix;
use state::mailbox::Reader;
use state::rows::MailboxRow;

use crate::policy::Policies;
use crate::{failed, reads};

/// Where and how a blob should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wish<'a> {
    /// `None` keeps it local.
    pub(crate) tier: Option<&'a str>,
    pub(crate) is_plain: bool,
}

impl<'a> Wish<'a> {
    fn of(policy: Option<&'a StoragePolicy>, received: UnixMillis, now: UnixMillis) -> Self {
        let age_seconds = now.0.saturating_sub(received.0) / 1000;
        let due = policy.filter(|policy| age_seconds >= policy.after_seconds);
        Self {
            tier: due.and_then(|policy| policy.tier.as_deref()),
            is_plain: policy.is_some_and(|policy| !policy.compression),
        }
    }
}

/// The wishes for the blobs whose first byte is in `first..=last`. The range shrinks to keep the map bounded.
pub(crate) struct Wishes<'a> {
    first: u8,
    pub(crate) last: u8,
    capacity: usize,
    pub(crate) of: BTreeMap<BlobId, Wish<'a>>,
    /// The accounts that were seen and have a policy, each with the group in which it was seen.
    accounts: BTreeMap<(GroupId, AccountId), &'a StoragePolicy>,
}

impl<'a> Wishes<'a> {
    /// Reads the messages of all local replicas. Blobs that are in no mailbox get no wish.
    pub(crate) async fn collect(store: &MailStore, policies: &'a Policies, first: u8) -> Result<Self, BlobError> {
        let (groups, mut wishes) = (store.groups(), Self::new(first, CAPACITY));
        let mut ids = groups.groups();
        ids.retain(|group| *group != GroupId::DIRECTORY);
        for group in ids {
            let mut after = None;
            loop {
                let page = groups.query(group, |view| Reader::new(view).all_mailboxes(after, PAGE_ROWS));
                let page = page.await.map_err(failed)?;
                let Some(last) = page.last() else { break };
                after = Some(last.guid);
                for mailbox in &page {
                    if mailbox.message_count > 0 {
                        wishes.add_mailbox(store, policies, group, mailbox).await?;
                    }
                }
            }
        }
        let mut prunes = true;
        for ((group, account), policy) in std::mem::take(&mut wishes.accounts) {
            let expired = reads::visit(store, group, account, policy, &mut |blob| wishes.keep_local(blob)).await?;
            // Each failure may take a timeout, and the next pass tries again.
            prunes = prunes && reads::prune(store, account, expired).await.is_ok();
        }
        Ok(wishes)
    }

    fn new(first: u8, capacity: usize) -> Self {
        Self {
            first,
            last: u8::MAX,
            capacity,
            of: BTreeMap::new(),
            accounts: BTreeMap::new(),
        }
    }

    async fn add_mailbox(
        &mut self,
        store: &MailStore,
        policies: &'a Policies,
        group: GroupId,
        mailbox: &MailboxRow,
    ) -> Result<(), BlobError> {
        let account = store.directory().query(|reader| reader.account(mailbox.account)).await;
        let Some(account) = account.map_err(failed)? else {
            return Ok(());
        };
        let (policy, now) = (policies.get(&account.address.domain), store.clock().now());
        self.accounts
            .extend(policy.map(|policy| ((group, mailbox.account), policy)));
        let mut next = Some(Uid(0));
        while let Some(from) = next {
            let page = store
                .groups()
                .query(group, |view| Reader::new(view).messages(mailbox.guid, from, PAGE_ROWS));
            let page = page.await.map_err(failed)?;
            for message in &page {
                self.add(message.blob, Wish::of(policy, message.internal_date, now));
            }
            let last = page.last().filter(|_| page.len() == PAGE_ROWS);
            next = last.and_then(|last| last.uid.0.checked_add(1)).map(Uid);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn keep_local(&mut self, prefix: BlobPrefix) {
        let padded = |fill| BlobId(std::array::from_fn(|at| prefix.get(at).copied().unwrap_or(fill)));
        for (_, wish) in self.of.range_mut(padded(0)..=padded(u8::MAX)) {
            wish.tier = None;
        }
    }

    /// A shared blob is cold only if all its messages agree on the tier, and plain if one wants that.
    fn add(&mut self, id: BlobId, wish: Wish<'a>) {
        let [byte, ..] = id.0;
        if !(self.first..=self.last).contains(&byte) {
            return;
        }
        let merged = self.of.entry(id).or_insert(wish);
        merged.tier = merged.tier.filter(|_| merged.tier == wish.tier);
        merged.is_plain |= wish.is_plain;
        while self.of.len() > self.capacity && self.last > self.first {
            let mut bound = [0; 32];
            bound[0] = self.last;
            drop(self.of.split_off(&BlobId(bound)));
            self.last -= 1;
        }
    }
}

/// About 40 MB.
const CAPACITY: usize = 400_000;
const PAGE_ROWS: usize = 500;

#[cfg(test)]
mod tests {
    use super::*;

    fn wish(tier: Option<&str>, is_plain: bool) -> Wish<'_> {
        Wish { tier, is_plain }
    }

    #[test]
    fn a_shared_blob_gets_the_most_conservative_form_in_any_order() {
        let (cold, id) = (wish(Some("/a"), false), BlobId([1; 32]));
        for (other, expected) in [
            (cold, cold),
            (wish(Some("/b"), false), wish(None, false)),
            (wish(None, true), wish(None, true)),
        ] {
            for order in [[cold, other, cold], [other, cold, cold]] {
                let mut wishes = Wishes::new(0, 10);
                order.into_iter().for_each(|wish| wishes.add(id, wish));
                assert_eq!(wishes.of[&id], expected);
            }
        }
    }

    #[test]
    fn a_full_map_narrows_its_range_and_is_complete_within_it() {
        let mut wishes = Wishes::new(10, 3);
        for byte in [200, 9, 12, 11, 100, 10, 150, 200] {
            wishes.add(BlobId([byte; 32]), wish(None, false));
        }
        assert_eq!(wishes.of.keys().map(|id| id.0[0]).collect::<Vec<_>>(), [10, 11, 12]);
        assert_eq!(wishes.last, 99);
    }
}
