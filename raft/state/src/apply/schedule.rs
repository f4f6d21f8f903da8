//! The rows that tell `Prune` what to let go of, and when.
//!
//! A row holds one [`Prunable`], or from level 7 a list of them, because an op that removes messages schedules three
//! entries for each.

use core_types::UnixMillis;

use crate::apply::ApplyError;
use crate::keys;
use crate::rows::Prunable;
use crate::store::{self, ReadError};

/// A key and its value.
type Row = (Vec<u8>, Vec<u8>);

/// The row of one thing.
pub(crate) fn row(due: UnixMillis, prunable: Prunable) -> Result<Row, ApplyError> {
    let (kind, name) = prunable.key();
    Ok((keys::prune(due, kind, &name), store::encode(&prunable)?))
}

/// Whether it may be in a list: `Prune` lets go of it at once, and nobody deletes its row by key.
pub(super) const fn may_be_listed(prunable: Prunable) -> bool {
    matches!(
        prunable,
        Prunable::Retained(..) | Prunable::Guid(..) | Prunable::Vanished(..)
    )
}

/// The rows of things that are due at the same time.
pub(super) fn rows(due: UnixMillis, prunable: &[Prunable]) -> impl Iterator<Item = Result<Row, ApplyError>> {
    prunable.chunks(LISTED_MAX).map(move |list| {
        if let [one] = list {
            return row(due, *one);
        }
        let value = store::encode(list)?;
        Ok((keys::prune(due, LIST_KIND, blake3::hash(&value).as_bytes()), value))
    })
}

/// The time of a row, and what is due then.
pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<(UnixMillis, Vec<Prunable>), ReadError> {
    let [due @ .., kind] = store::part::<9>(key, 1)?;
    let prunable = match kind {
        LIST_KIND => store::decode(key, value)?,
        _ => vec![store::decode(key, value)?],
    };
    Ok((UnixMillis(u64::from_be_bytes(due)), prunable))
}

/// Visits the rows of a range until `visit` returns `false`.
pub(crate) fn scan(
    view: &dyn core_types::KvRead,
    range: &(Vec<u8>, Vec<u8>),
    visit: &mut store::Visit<'_, (UnixMillis, Vec<Prunable>)>,
) -> Result<(), ReadError> {
    store::scan_with(view, range, &mut |key, value| visit(key, decode(key, value)?))
}

/// The kind in the key of a list. Its name is the hash of its value.
const LIST_KIND: u8 = 0x80;
/// Entries of a list. Cost: `Prune` and the pages of readers exceed their limits by fewer than this.
const LISTED_MAX: usize = 64;
