//! Queue claims: which entries a node may deliver while in survivor mode.
//!
//! A group that has lost its majority may go on at the node that is left. Entries that came there first are that node's alone, and are
//! worked at once. All others may have them too, and may be working them behind a cut: they are left to them for [`QUEUE_TAKEOVER`]. After
//! that somebody has to do it, and where the others are alive a recipient in another domain can get the message twice.

use consensus::{Alone, Consensus};
use core_types::limits::QUEUE_TAKEOVER;
use core_types::{GroupId, KvRead, QueueId};
use state::ReadError;
use state::mailbox::Reader;
use tokio::time::Instant;

/// When an entry is no longer left to the others; `None` when it never was.
pub(crate) fn free_at(view: &dyn KvRead, alone: Option<Alone>, entry: QueueId) -> Result<Option<Instant>, ReadError> {
    match alone {
        Some(Alone { since, .. }) if !Reader::new(view).is_sole(entry)? => Ok(Some(since + QUEUE_TAKEOVER)),
        _ => Ok(None),
    }
}

/// Whether this node may do now with an entry what nobody can take back: give its message away, or report to its sender.
pub(crate) async fn is_free(groups: &dyn Consensus, group: GroupId, entry: QueueId) -> bool {
    let alone = groups.alone(group);
    if alone.is_none() {
        return true;
    }
    let at = groups.query(group, |view| free_at(view, alone, entry)).await;
    at.is_ok_and(|at| at.is_none_or(|at| at <= Instant::now()))
}
