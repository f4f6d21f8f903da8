//! Names the rights that come back with a removed account or group, from the records that it has left.

use std::collections::BTreeSet;

use admin_api::retention::{DormantKind, DormantRight};
use admin_error::AdminError;
use core_types::AccountId;
use directory::user_groups::MEMBER_OF;
use directory::{AppPassword, Directory, Grantee, GranteeId, RecordType, SendAs};
use mailstore::acl::Share;
use state::records::Value;

/// The kind, name and value of a directory record.
pub(crate) type Entry = (String, String, Vec<u8>);

/// The rights in the directory records of an account or group. Those whose other party is gone are left out.
pub(crate) async fn describe(directory: &Directory, records: &[Entry]) -> Result<Vec<DormantRight>, AdminError> {
    let mut found = BTreeSet::new();
    let mut add = |kind, name: Option<String>| found.extend(name.map(|name| DormantRight { kind, name }));

    let app_passwords = records.iter().filter(|(kind, ..)| kind == AppPassword::KIND).count();
    add(
        DormantKind::AppPasswords,
        (app_passwords > 0).then(|| app_passwords.to_string()),
    );

    for (kind, name, value) in records {
        if let Some(owner) = owner_in(kind, name) {
            add(DormantKind::SharedBy, directory.grantee_name(&owner.to_string()).await?);
        }
        match kind.as_str() {
            MEMBER_OF => add(DormantKind::Group, directory.grantee_name(name).await?),
            Share::KIND if name == Grantee::ANYONE => add(DormantKind::SharedWith, Some(name.clone())),
            Share::KIND => add(DormantKind::SharedWith, directory.grantee_name(name).await?),
            SendAs::KIND => {
                let senders: SendAs = serde_json::from_slice(value).unwrap_or_default();
                for sender in senders.addresses {
                    add(DormantKind::SendAs, Some(sender));
                }
            }
            _ => {}
        }
    }
    Ok(found.into_iter().collect())
}

/// A grantee's memberships, and its pointers at those who share with it.
pub(crate) async fn records_of(directory: &Directory, grantee: &GranteeId) -> Result<Vec<Entry>, AdminError> {
    let read = directory.query(|reader| {
        let mut records = Vec::new();
        for kind in POINTERS.into_iter().chain([MEMBER_OF]) {
            grantee.visit_records(reader, kind, &mut |name, record| {
                if let Value::Bytes(value) = &record.value {
                    records.push((kind.to_owned(), name.to_owned(), value.clone()));
                }
                Ok(true)
            })?;
        }
        Ok(records)
    });
    Ok(read.await?)
}

/// The owner that a record points at, if it is a pointer.
pub(super) fn owner_in(kind: &str, name: &str) -> Option<AccountId> {
    let owner = name.split('/').next().filter(|_| POINTERS.contains(&kind))?;
    AccountId::parse_hex(owner)
}

const POINTERS: [&str; 2] = [mailstore::acl::SHARED_BY, groupware::records::SHARED_BY];
