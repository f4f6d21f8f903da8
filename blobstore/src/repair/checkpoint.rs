//! What a group's repair knows, in a form that outlasts a restart.
//!
//! A checkpoint is valid only for the state of the group whose changes it has all been told. The caller sees to that.

use std::collections::{BTreeMap, BTreeSet};

use core_types::limits::BLOB_PAGE_MAX;
use core_types::{BlobId, BoxFuture, NodeId};
use serde::{Deserialize, Serialize};

use super::{References, Repair, Walk};
use crate::count::Count;
use crate::error::BlobError;
use crate::tracker::Holder;

/// Which nodes lack which blobs of a group, and how far an unfinished comparison has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairCheckpoint {
    holders: BTreeMap<NodeId, Holder>,
    total: u64,
    cursor: Option<Cursor>,
    background: Option<Cursor>,
}

/// The position of a comparison between two pages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) with: BTreeSet<NodeId>,
    pub(super) after: Option<BlobId>,
    pub(super) counted: u64,
}

impl From<Cursor> for Walk {
    fn from(cursor: Cursor) -> Self {
        Self {
            with: cursor.with,
            count: Count::resume(cursor.after, cursor.counted),
        }
    }
}

impl Walk {
    pub(super) fn cursor(&self) -> Cursor {
        Cursor {
            with: self.with.clone(),
            after: self.count.after(),
            counted: self.count.total(),
        }
    }
}

impl Repair {
    /// Whether comparing all blobs of the group takes only a moment.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.progress().total <= BLOB_PAGE_MAX as u64
    }

    /// What is known now. It may also be taken after a call was cancelled.
    #[must_use]
    pub fn checkpoint(&self) -> RepairCheckpoint {
        RepairCheckpoint {
            holders: self.copies.holders(),
            total: self.copies.total(),
            cursor: self.soon.as_ref().map(Walk::cursor).or_else(|| self.cursor.clone()),
            background: self.background.as_ref().map(Walk::cursor),
        }
    }

    /// Continues from a checkpoint instead of comparing everything. Call it before any change is told.
    ///
    /// A blob of each top directory is checked at once. If the node was started on an incomplete copy of its files,
    /// everything is compared after all.
    ///
    /// # Errors
    /// As [`Repair::repair_missing`]. Nothing is taken over then.
    pub fn resume<'a>(
        &'a mut self,
        checkpoint: RepairCheckpoint,
        references: &'a dyn References,
    ) -> BoxFuture<'a, Result<(), BlobError>> {
        Box::pin(async move {
            let RepairCheckpoint {
                holders,
                total,
                cursor,
                background,
            } = checkpoint;
            let this = self.rpc.node();
            let mut sample = Vec::new();
            for first in 0..=u8::MAX {
                let mut after = [0; 32];
                after[0] = first;
                sample.extend(references.page(Some(BlobId(after)), 1).await?);
            }
            if let Some(cursor) = cursor.as_ref().filter(|cursor| cursor.with.contains(&this)) {
                sample.retain(|id| Some(*id) <= cursor.after);
            }
            let has = self.store.has_all(sample.clone()).await?;
            let unfinished = cursor.as_ref().map(|cursor| cursor.with.clone()).unwrap_or_default();
            self.copies.restore(holders, total, &unfinished);
            let mut absent = sample.iter().zip(has).filter(|(_, has)| !*has);
            if absent.any(|(id, _)| !self.copies.is_lacking(this, *id)) {
                self.copies.invalidate_local();
            }
            self.soon = cursor.clone().map(Walk::from);
            self.background = background.map(Walk::from);
            self.cursor = cursor;
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_checkpoint_keeps_its_bytes() {
        fixtures::v8!().check::<super::RepairCheckpoint>("repair-checkpoint", 1);
    }
}
