//! The size and load of all accounts of a group, read in bulk.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_error::AdminError;
use core_types::{AccountId, GroupId, MailboxGuid, Uid, UnixMillis};
use futures_util::future::join_all;
use mailstore::StoreError;
use serde::{Deserialize, Serialize};
use state::ReadError;
use state::mailbox::{Quota, Reader};

use crate::request::context::Context;
use crate::request::group_requests::{GroupRequest, ask};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct AccountSize {
    pub(crate) quota: Quota,
    /// The messages that its inbox has received since the requested time.
    pub(crate) recent_messages: u64,
}

/// The accounts that a group stores. Recent messages are counted only with `since`.
pub(crate) async fn of_group(
    context: &Context,
    group: GroupId,
    since: Option<UnixMillis>,
) -> Result<BTreeMap<AccountId, AccountSize>, AdminError> {
    let mut sizes = BTreeMap::new();
    loop {
        let after = sizes.keys().next_back().copied();
        let page = ask(context, group, &ListSizes { after, since }).await?;
        if page.is_empty() {
            return Ok(sizes);
        }
        sizes.extend(page);
        tokio::task::yield_now().await;
    }
}

/// The accounts of those groups that answer.
pub(crate) async fn of_available(
    context: &Context,
    groups: Vec<GroupId>,
) -> BTreeMap<GroupId, BTreeMap<AccountId, AccountSize>> {
    let sizes = |group| async move { Some((group, of_group(context, group, None).await.ok()?)) };
    join_all(groups.into_iter().map(sizes))
        .await
        .into_iter()
        .flatten()
        .collect()
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ListSizes {
    after: Option<AccountId>,
    since: Option<UnixMillis>,
}

impl GroupRequest for ListSizes {
    type Response = Vec<(AccountId, AccountSize)>;
    const NAME: &'static str = "list_sizes";

    async fn answer(&self, context: &Context, group: GroupId) -> Result<Self::Response, AdminError> {
        if self.after.is_none() {
            // Tenants' quotas are checked against these sizes. Without a quorum the local ones have to do.
            let _ = context.store.groups().read_barrier(group, BARRIER_TIMEOUT).await;
        }
        let read = context.store.groups().query(group, |view| {
            let (reader, mut page) = (Reader::new(view), Vec::new());
            for (account, row) in reader.accounts(self.after, PAGE_ACCOUNTS)? {
                let quota = Quota {
                    used_bytes: row.used_bytes,
                    message_count: row.message_count,
                    limit_bytes: row.quota_bytes,
                };
                let recent_messages = self
                    .since
                    .map_or(Ok(0), |since| count_since(&reader, row.inbox, since))?;
                page.push((account, AccountSize { quota, recent_messages }));
            }
            Ok(page)
        });
        Ok(read.await.map_err(StoreError::from)?)
    }
}

/// Bisects the UIDs by save date. UIDs can have gaps, so the result is capped by the number of messages.
fn count_since(reader: &Reader<'_>, mailbox: MailboxGuid, since: UnixMillis) -> Result<u64, ReadError> {
    let Some(row) = reader.mailbox(mailbox)? else {
        return Ok(0);
    };
    let (mut low, mut high, mut first) = (1, row.uid_next.0, row.uid_next.0);
    while low < high {
        let middle = low + (high - low) / 2;
        match reader.messages(mailbox, Uid(middle), 1)?.first() {
            Some(message) if message.save_date < since => low = message.uid.0.saturating_add(1),
            Some(message) => (high, first) = (middle, message.uid.0),
            None => high = middle,
        }
    }
    Ok(row.uid_next.0.saturating_sub(first).min(row.message_count).into())
}

const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// The accounts of one read. The group applies nothing meanwhile.
const PAGE_ACCOUNTS: usize = 250;

#[cfg(test)]
mod tests {
    use core_types::Clock as _;

    use super::*;
    use crate::testing::site;

    #[tokio::test]
    async fn only_messages_saved_since_the_given_time_are_recent() {
        let (test, context, _) = site().await;
        let (account, start) = (&test.accounts[0], test.clock.now());
        let minute = |number: u64| start.saturating_add(number * 60_000);
        for number in 1..=7 {
            test.clock.set(minute(number));
            test.deliver(account, b"Subject: x\r\n\r\nx\r\n").await;
        }
        for number in 1..=8 {
            let sizes = of_group(&context, account.group, Some(minute(number))).await.unwrap();
            assert_eq!(sizes[&account.id].recent_messages, 8 - number);
        }
    }
}
