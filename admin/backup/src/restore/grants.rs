//! Keeps a partial restore from reviving shares and forwarding rules that were revoked after the backup.

use std::collections::BTreeSet;

use admin_api::system_state::{GRANT_KINDS, StoredRecord, grant_digest};

/// Removes the grants that a removed account no longer had, given the digests of those that it had. A script that has
/// changed stays, but is not active. Returns whether anything was removed.
pub(super) fn drop_revoked(records: &mut Vec<StoredRecord>, kept: &BTreeSet<String>) -> bool {
    let is_revoked = |record: &StoredRecord| {
        let digest = || grant_digest(&record.kind, &record.name, &record.value.bytes().unwrap_or_default());
        GRANT_KINDS.contains(&record.kind.as_str()) && !kept.contains(&digest())
    };
    let is_active = |record: &StoredRecord| record.kind == "sieve-state" && record.name == "active";
    let is_script = |record: &StoredRecord| record.kind == "sieve-script";
    let has_old_script = records.iter().any(|it| is_script(it) && is_revoked(it));
    let count = records.len();
    records.retain(|record| match record.kind.as_str() {
        "sieve-script" => true,
        "sieve-state" => !(is_active(record) && (has_old_script || is_revoked(record))),
        _ => !is_revoked(record),
    });
    records.len() < count
}
