//! The records that an island submits for merge.

use core_types::{AccountId, EmailId, KvRead};
use serde::{Deserialize, Serialize};

use crate::delivered_to;
use crate::records::{self, History, RecordKey};
use crate::rows::RecordRow;
use crate::store::ReadError;

/// What an island wrote to an account's records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandRecords {
    /// The history of the writes that the island includes.
    pub history: History,
    /// The account's change counter at the fork point.
    pub since: u64,
    /// The last state of each record that was written since, oldest first.
    pub written: Vec<(RecordKey, RecordRow)>,
}

impl IslandRecords {
    /// The address that an EMAILID names, if the island recorded it.
    pub(crate) fn delivered_to(&self, id: EmailId) -> Option<String> {
        let wanted = delivered_to::Key::in_id(id)?.record();
        let (_, row) = self.written.iter().find(|(key, _)| *key == wanted)?;
        delivered_to::address_in(row)
    }

    /// The records without which the island's messages are incomplete. Merging them marks no other write as merged.
    pub(crate) fn of_messages(&self) -> Option<Self> {
        let written = self.written.iter().filter(|(key, _)| key.kind == delivered_to::KIND);
        let written: Vec<_> = written.cloned().collect();
        (!written.is_empty()).then(|| Self {
            history: History::default(),
            since: 0,
            written,
        })
    }
}

/// The records that `island` has written since the fork point `fork`, or `None` if there are none.
pub(crate) fn written(
    fork: &dyn KvRead,
    island: &dyn KvRead,
    account: AccountId,
) -> Result<Option<IslandRecords>, ReadError> {
    let history = records::head(island, account)?.history;
    let since = history.fork_point(&records::head(fork, account)?.history);
    let written = records::scan_changes(island, account, since, usize::MAX)?;
    Ok((!written.is_empty()).then_some(IslandRecords {
        history,
        since,
        written,
    }))
}
