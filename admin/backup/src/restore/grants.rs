//! Keeps a partial restore from reviving shares and forwarding rules that were revoked after the backup.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::{DomainState, RecordValue, StoredRecord, SystemState, domain_of, grant_digest};
use directory::{Ownership, RecordType, SendAs};

/// Whether a record is a credential or a grant.
pub(super) fn gives_access(record: &StoredRecord) -> bool {
    record_kinds::find(&record.kind).is_some_and(record_kinds::Kind::gives_access)
}

/// Removes the grants that a removed account no longer had, given the digests of those that it had. A script that has
/// changed stays, but is not active. Returns whether anything was removed.
pub(super) fn drop_revoked(records: &mut Vec<StoredRecord>, kept: &BTreeSet<String>) -> bool {
    let is_revoked = |record: &StoredRecord| {
        let digest = || grant_digest(&record.kind, &record.name, &record.value.bytes().unwrap_or_default());
        gives_access(record) && !kept.contains(&digest())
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

/// Removes the send-as rights that the groups of restored domains have in other tenants' domains. The node does the
/// same for each account that it activates.
pub(super) fn drop_foreign_senders(restored: &mut [DomainState], live: &[DomainState]) {
    let tenant_of = |domain: &DomainState| {
        let record = domain.records.iter().find(|record| record.kind == Ownership::KIND)?;
        let ownership: Ownership = serde_json::from_slice(&record.value.bytes()?).ok()?;
        Some((domain.name.clone(), ownership.tenant))
    };
    // A restored record replaces the cluster's.
    let tenants = BTreeMap::from_iter(live.iter().chain(&*restored).filter_map(tenant_of));
    let tenant = |domain: &str| tenants.get(domain).and_then(Option::as_deref);
    for DomainState { name, records, .. } in restored {
        for record in records.iter_mut().filter(|record| record.kind == SendAs::KIND) {
            if let Ok(mut rights) = serde_json::from_slice::<SendAs>(&record.value.bytes().unwrap_or_default()) {
                rights
                    .addresses
                    .retain(|sender| tenant(domain_of(sender)) == tenant(name));
                record.value = RecordValue::new(serde_json::to_vec(&rights).unwrap_or_default());
            }
        }
    }
}

/// A note for each user group that was removed from a domain in use. A restore leaves such a domain's records alone.
pub(super) fn missing_groups(backed_up: &[DomainState], cluster: &SystemState, used: &BTreeSet<&str>) -> Vec<String> {
    let is_group = |record: &&StoredRecord| record.kind == "user-group";
    let live = cluster.domains.iter().flat_map(|domain| &domain.records);
    let live = BTreeSet::from_iter(live.filter(is_group).map(|record| &record.name));

    let mut notes = Vec::new();
    for domain in backed_up.iter().filter(|domain| used.contains(domain.name.as_str())) {
        for record in domain.records.iter().filter(is_group) {
            let group = serde_json::from_slice::<serde_json::Value>(&record.value.bytes().unwrap_or_default());
            let group = group.unwrap_or_default();
            if let Some(name) = group.get("name").and_then(|name| name.as_str())
                && !live.contains(&record.name)
            {
                notes.push(format!(
                    "The removed user group {name} is left out: bring it back with `everpost user-group restore`."
                ));
            }
        }
    }
    notes
}
