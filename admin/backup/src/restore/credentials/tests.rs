//! A partial restore of a removed account, with a record of every kind.

use admin_api::system_state::{RecordValue, grant_digest};
use core_types::{AccountId, Address, GroupId};
use record_kinds::{Home, Kind};

use super::super::grants::drop_revoked;
use super::*;

const ID: AccountId = AccountId([7; 16]);

fn kinds(homes: &[Home]) -> impl Iterator<Item = &'static Kind> {
    record_kinds::all().filter(|kind| homes.contains(&kind.home))
}

fn records(homes: &[Home], value: &str) -> Vec<StoredRecord> {
    let record = |kind: &Kind| StoredRecord {
        kind: kind.name.to_owned(),
        name: "active".to_owned(),
        value: RecordValue::new(value.into()),
    };
    kinds(homes).map(record).collect()
}

/// The values of the account's directory records after the restore, by kind.
fn restored(mut removals: Removals) -> BTreeMap<String, Vec<u8>> {
    let mut account = AccountState {
        id: ID.to_string(),
        records: records(&[Home::Account, Home::AnyScope], "backup"),
        ..AccountState::default()
    };
    removals.apply(&mut account, true, &mut Vec::new());
    let value = |record: StoredRecord| (record.kind, record.value.bytes().unwrap());
    account.records.into_iter().map(value).collect()
}

#[test]
fn an_account_gets_the_guards_and_rights_that_it_had_at_its_removal() {
    let removal = Removal {
        row: DirectoryAccountRow {
            account: ID,
            address: Address::parse("ann@example.test").unwrap(),
            group: GroupId(1),
            credential: Credential::None,
            quota_bytes: None,
            active: true,
        },
        removed: 1,
        forwarding: None,
        grants: BTreeSet::new(),
        records: records(&[Home::Account, Home::AnyScope], "removal"),
    };
    let values = restored(Removals([(ID.to_string(), removal)].into()));

    for kind in kinds(&[Home::Account, Home::AnyScope]) {
        let expected = if kind.right == Right::NoRight {
            "backup"
        } else {
            "removal"
        };
        assert_eq!(values[kind.name], expected.as_bytes(), "{}", kind.name);
    }
    assert_eq!(values["expired-password"], b"removal");
    assert_eq!(values["profile"], b"backup");
}

#[test]
fn an_account_whose_removal_is_forgotten_keeps_its_guards_and_gets_no_right() {
    let values = restored(Removals(BTreeMap::new()));

    for kind in kinds(&[Home::Account, Home::AnyScope]) {
        assert_eq!(values.contains_key(kind.name), !kind.gives_access(), "{}", kind.name);
    }
    assert!(!values.contains_key("app-password"));
    assert!(values.contains_key("web-login"));
}

#[test]
fn a_grant_beside_the_mail_returns_only_if_it_was_unchanged_at_the_removal() {
    let all = records(&[Home::Mailbox], "backup");
    let digests = |value: &str| {
        let digest = |record: &StoredRecord| grant_digest(&record.kind, &record.name, value.as_bytes());
        BTreeSet::from_iter(all.iter().map(digest))
    };

    let mut kept = all.clone();
    assert!(!drop_revoked(&mut kept, &digests("backup")));
    assert!(drop_revoked(&mut kept, &digests("changed")));

    let is_kept = |name: &str| kept.iter().any(|record| record.kind == name);
    for kind in kinds(&[Home::Mailbox]) {
        // A script stays, but is not active.
        let expected = !kind.gives_access() || kind.name == "sieve-script";
        assert_eq!(is_kept(kind.name), expected, "{}", kind.name);
    }
    assert!(!is_kept("urlauth-key") && !is_kept("jmap-push"));
}
