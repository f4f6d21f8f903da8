//! Finds the accounts of a backup in a cluster. An address may have changed hands since, so it identifies nobody.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::{AccountState, StoredRecord, SystemState, domain_of};

use super::directory::{OIDC_SUBJECT, Progress};
use crate::repository::Snapshot;

/// The kind of an account's records that name the earlier accounts of its user, whose mail was restored into it.
pub(super) const EARLIER_ACCOUNT: &str = "earlier-account";

/// The accounts of a cluster.
pub(super) struct Accounts<'a> {
    by_id: BTreeMap<String, &'a AccountState>,
    by_address: BTreeMap<String, &'a AccountState>,
    /// The domains in which the cluster did not get its accounts from the backup's cluster.
    unrelated: BTreeSet<&'a str>,
}

/// What a cluster has in place of an account of a backup.
pub(super) enum Match<'a> {
    Same(&'a AccountState),
    /// Another account with its address.
    Namesake(&'a AccountState),
    Missing,
}

impl<'a> Accounts<'a> {
    pub(super) fn new(cluster: &'a SystemState, snapshot: &Snapshot) -> Self {
        let mut by_id = BTreeMap::new();
        for account in &cluster.accounts {
            let earlier = account.records.iter().filter(|it| it.kind == EARLIER_ACCOUNT);
            let earlier = earlier.map(|it| it.name.clone()).chain(first_id(&account.records));
            by_id.extend(earlier.map(|id| (id, account)));
        }
        by_id.extend(cluster.accounts.iter().map(|it| (it.id.clone(), it)));
        let restores = Progress::all(cluster);
        let is_unrelated =
            |domain: &&str| snapshot.cluster != cluster.cluster && !restores.iter().any(|it| it.overlaps(Some(domain)));
        let domains = cluster.accounts.iter().map(|it| domain_of(&it.address));
        Self {
            by_id,
            by_address: BTreeMap::from_iter(cluster.accounts.iter().map(|it| (it.address.to_lowercase(), it))),
            unrelated: domains.filter(is_unrelated).collect(),
        }
    }

    /// The account itself, under whichever address and id it has now.
    pub(super) fn by_identity(&self, old: &AccountState) -> Option<&'a AccountState> {
        let by_first_id = || self.by_id.get(&first_id(&old.records)?);
        self.by_id.get(&old.id).or_else(by_first_id).copied()
    }

    /// In a cluster that was set up again by hand, only the addresses are left to go by.
    pub(super) fn find(&self, old: &AccountState) -> Match<'a> {
        match (self.by_identity(old), self.by_address.get(&old.address.to_lowercase())) {
            (Some(live), _) => Match::Same(live),
            (None, Some(live)) if self.unrelated.contains(domain_of(&live.address)) => Match::Same(live),
            (None, Some(live)) => Match::Namesake(live),
            (None, None) => Match::Missing,
        }
    }
}

/// The id that an account had before a partial restore gave it another.
pub(super) fn first_id(records: &[StoredRecord]) -> Option<String> {
    let record = records.iter().find(|record| record.kind == OIDC_SUBJECT)?;
    let value: serde_json::Value = serde_json::from_slice(&record.value.bytes()?).ok()?;
    value.get("sub")?.as_str().map(str::to_owned)
}
