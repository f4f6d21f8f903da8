//! Keeps a partial restore from reviving credentials and rights that were changed or revoked after the backup.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::endpoints;
use admin_api::retention::{DeletedSearch, DormantKind};
use admin_api::system_state::{AccountState, StoredRecord, SystemState};
use admin_client::Client;
use record_kinds::Right;
use serde::Deserialize;
use state::rows::{Credential, DirectoryAccountRow, Forwarding};

use super::grants::gives_access;
use super::identity::first_id;

/// What the cluster has kept of removed accounts, by their first ids. An address may have had other holders.
pub(super) struct Removals(BTreeMap<String, Removal>);

#[derive(Deserialize)]
struct Removal {
    row: DirectoryAccountRow,
    removed: u64,
    forwarding: Option<Forwarding>,
    #[serde(default)]
    grants: BTreeSet<String>,
    #[serde(skip)]
    records: Vec<StoredRecord>,
}

impl Removals {
    /// The last removal of each account after a time.
    pub(super) fn since(cluster: &SystemState, time: u64) -> Self {
        let (mut removals, mut records) = (Vec::new(), BTreeMap::<&str, Vec<StoredRecord>>::new());
        for record in &cluster.records {
            if record.kind == "removed-account" {
                removals.extend(serde_json::from_slice::<Removal>(&record.value.bytes().unwrap_or_default()).ok());
            } else if record.kind == "removed-record"
                && let Some((id, key)) = record.name.split_once(' ')
                && let Some((kind, name)) = key.split_once(' ')
            {
                let (kind, name, value) = (kind.to_owned(), name.to_owned(), record.value.clone());
                records.entry(id).or_default().push(StoredRecord { kind, name, value });
            }
        }
        let mut last = BTreeMap::<String, Removal>::new();
        for mut removal in removals {
            let id = removal.row.account.to_string();
            removal.records = records.remove(id.as_str()).unwrap_or_default();
            let first = first_id(&removal.records).unwrap_or(id);
            if removal.removed >= last.get(&first).map_or(time, |other| other.removed) {
                last.insert(first, removal);
            }
        }
        Self(last)
    }

    /// The id and the address that an account of a backup had at its removal.
    pub(super) fn removed_as(&self, account: &AccountState) -> Option<(String, String)> {
        let id = first_id(&account.records).unwrap_or_else(|| account.id.clone());
        let row = &self.0.get(&id)?.row;
        Some((row.account.to_string(), row.address.to_string()))
    }

    /// Gives an account that is to be created the login and rights that it had at its removal. Returns the digests of
    /// the grants that may come back, or `None` for all.
    pub(super) fn apply(
        &mut self,
        account: &mut AccountState,
        is_same_cluster: bool,
        notes: &mut Vec<String>,
    ) -> Option<BTreeSet<String>> {
        let address = &account.address;
        notes.push(format!("The account {address} is created, with its old password."));
        let id = first_id(&account.records).unwrap_or_else(|| account.id.clone());
        if let Some(removal) = self.0.remove(&id) {
            account.records.retain(|record| !affects_access(record));
            account
                .records
                .extend(removal.records.into_iter().filter(affects_access));
            account.password_hash = match removal.row.credential {
                Credential::Password(hash) => Some(hash),
                Credential::None => None,
            };
            account.keep_copy = removal.forwarding.as_ref().is_some_and(|it| it.keep_copy);
            let targets = removal.forwarding.iter().flat_map(|it| &it.targets);
            account.forward_to = targets.map(ToString::to_string).collect();
            notes.push(format!(
                "{address} gets the passwords, second factors and restrictions that it had at its removal."
            ));
            return Some(removal.grants);
        }
        if !is_same_cluster {
            return None;
        }
        account.records.retain(|record| !gives_access(record));
        account.forward_to.clear();
        notes.push(format!(
            "The last credentials of {address} are no longer known, so it gets no app passwords, shares, send-as rights, \
             forwarding or recovery address. If its password was changed after the backup, change it again."
        ));
        Some(BTreeSet::new())
    }
}

/// A note for each right that comes back with a removed account.
pub(super) async fn returning_rights(client: &Client, id: &str, address: &str) -> Vec<String> {
    let no_mail = DeletedSearch {
        address: address.to_owned(),
        account_id: Some(id.to_owned()),
        restorable: true,
        before: Some(0),
        ..DeletedSearch::default()
    };
    let Ok(mut page) = client.send(endpoints::SEARCH_DELETED, &no_mail).await else {
        return vec![format!(
            "{address} gets back the groups and rights that it had at its removal."
        )];
    };
    // Others have shared those with its old id.
    page.rights.retain(|right| right.kind != DormantKind::SharedBy);
    Vec::from_iter(page.rights.iter().map(|right| format!("{address} gets back {right}.")))
}

/// The cluster's record that has stopped an account for sending spam.
pub(super) fn stop_of(cluster: &SystemState, id: &str) -> Option<StoredRecord> {
    let is_stop = |record: &&StoredRecord| record.kind == "filter-stop" && record.name == id;
    cluster.records.iter().find(is_stop).cloned()
}

fn affects_access(record: &StoredRecord) -> bool {
    record_kinds::find(&record.kind).is_some_and(|kind| kind.right != Right::NoRight)
}

#[cfg(test)]
mod tests;
