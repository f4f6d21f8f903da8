//! The records that an island submits for merge.

use core_types::{AccountId, KvRead};
use serde::{Deserialize, Serialize};

use crate::records::{self, History, RecordKey};
use crate::rows::RecordRow;
use crate::store::ReadError;

/// What an island wrote to an account's records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandRecords {
    /// The writes that the island includes.
    pub history: History,
    /// The counter at the fork point.
    pub since: u64,
    /// The last state of each record that was written since, oldest first.
    pub written: Vec<(RecordKey, RecordRow)>,
}

/// The records that `island` wrote after it parted from `fork`; `None` if there are none.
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
