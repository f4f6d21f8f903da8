//! Finds the documents whose messages are in no mailbox any more, by mark and sweep.
//!
//! A message that is moved during the sweep may be missed. Its new mailbox is then in the backlog, and it is indexed
//! again.

use std::collections::BTreeMap;

use core_types::Uid;
use mailstore::StoreError;
use state::mailbox::Reader;
use state::rows::MessageRow;

use crate::backlog::{PAGE_ROWS, mailboxes};
use crate::bit_set::BitSet;
use crate::catalog::key_of;
use crate::index::Index;
use crate::pacer::Pacer;

/// Removes them from the catalog. A group that cannot be read fails the sweep, and nothing is removed.
pub(crate) async fn sweep(index: &Index, pacer: &mut Pacer) -> Result<(), StoreError> {
    let mut marks = BTreeMap::new();
    for (segment, size) in index.catalog().segments() {
        marks.insert(*segment, BitSet::new(size.docs));
    }
    let groups = index.store.groups();
    for group in groups.groups_at_home() {
        for mailbox in mailboxes(&index.store, group).await? {
            let mut next = Some(Uid(0));
            while let Some(from) = next {
                let read =
                    groups.query_internally(group, move |view| Reader::new(view).messages(mailbox, from, PAGE_ROWS));
                let rows = read.await?;
                if !mark(index, &rows, &mut marks) {
                    index.backlog.rewind((group, mailbox));
                }
                next = rows
                    .get(PAGE_ROWS - 1)
                    .and_then(|last| last.uid.0.checked_add(1))
                    .map(Uid);
                pacer.rest().await;
            }
        }
    }
    let mut catalog = index.catalog_mut();
    catalog.retain(|place| marks.get(&place.segment).is_none_or(|set| set.contains(place.doc)));
    Ok(())
}

/// Returns whether all of the messages are indexed.
fn mark(index: &Index, rows: &[MessageRow], marks: &mut BTreeMap<u32, BitSet>) -> bool {
    let catalog = index.catalog();
    let mut found = 0;
    for place in rows.iter().filter_map(|row| catalog.find(key_of(row.blob))) {
        found += 1;
        if let Some(set) = marks.get_mut(&place.segment) {
            set.insert(place.doc);
        }
    }
    found == rows.len()
}
