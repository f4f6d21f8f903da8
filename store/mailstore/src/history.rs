//! What a client's changes need beyond the change index: which history is shown, and the rows of vanished messages.

use core_types::{BoxFuture, MailboxGuid, MessageGuid, NodeId};
use futures_util::future::try_join_all;
use state::relocation::{Row, Span};
use state::retention::{self, Location};
use state::rows::MessageRow;

use crate::remote::RelocationRequest;
use crate::{AccountMail, StoreError};

impl AccountMail {
    /// The node that shows this account from an island, or may do so. `None` for the trunk.
    pub async fn island_node(&self) -> Result<Option<NodeId>, StoreError> {
        let (store, group) = (self.store(), self.group());
        match self.is_local() {
            true => Ok(store.groups().alone(group).map(|_| store.rpc().node())),
            false => store.remote_island_node(group).await,
        }
    }

    /// The rows of messages that have left a mailbox: as they were expunged, or as they are in another mailbox. Those
    /// that are not found are left out. No rights are checked, so the GUIDs must come from [`Self::changes`].
    pub fn vanished_messages<'a>(
        &'a self,
        guids: &'a [MessageGuid],
    ) -> BoxFuture<'a, Result<Vec<(MailboxGuid, MessageRow)>, StoreError>> {
        Box::pin(async move {
            let (mail, mut rows) = (self.unchecked(), Vec::new());
            for batch in guids.chunks(LOOKUPS_MAX) {
                let lookups: Vec<_> = batch.iter().map(|guid| mail.vanished_message(*guid)).collect();
                rows.extend(try_join_all(lookups).await?.into_iter().flatten());
                tokio::task::yield_now().await;
            }
            Ok(rows)
        })
    }

    async fn vanished_message(&self, guid: MessageGuid) -> Result<Option<(MailboxGuid, MessageRow)>, StoreError> {
        if let Some(live) = self.message_by_guid(guid).await? {
            return Ok(Some(live));
        }
        let (store, group, account) = (self.store(), self.group(), self.account().id);
        if self.is_local() {
            let found = store
                .groups()
                .query(group, |view| retention::find(view, account, Location::Expunged(guid)));
            return Ok(found.await?.map(|found| (found.mailbox, found.message)));
        }
        // A survivor refuses the only request that reads such rows.
        if self.island_node().await?.is_some() {
            return Ok(None);
        }
        let request = RelocationRequest::Rows(retention::expunged_span(account, guid));
        let (rows, _): (Vec<Row>, Span) = store.call_relocation(group, request).await?;
        Ok(rows.first().map(retention::expunged_message).transpose()?)
    }
}

/// Messages that are looked up at the same time. Cost: as many small requests to another site.
const LOOKUPS_MAX: usize = 32;
