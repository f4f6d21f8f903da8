//! The catalog of a backup: JSON objects that refer to each other and to messages by hash.
//!
//! A [`Snapshot`] leads to an [`Index`], that to each [`Account`], and that to pages of messages. What did not change
//! is shared between snapshots. A new field needs a default, and no field is renamed or retyped.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::HeldAccount;
use admin_api::transfer::MailboxInfo;
use admin_api::values::format_time;
use serde::{Deserialize, Serialize};

/// One backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Its id, which is the name of its file and is not stored in it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// When it began, in milliseconds since 1970.
    pub time: u64,
    /// The cluster's id.
    pub cluster: String,
    /// The domain or address that it is restricted to. `None` for the whole system.
    pub scope: Option<String>,
    /// What it leaves out on purpose.
    pub exclusions: Exclusions,
    /// The number of accounts with mail in it.
    pub accounts: u64,
    /// The number of their messages.
    pub messages: u64,
    /// The total size of these.
    pub bytes: u64,
    /// What could not be backed up. Empty if it is complete.
    pub problems: Vec<String>,
    /// The hash of its `SystemState`.
    pub system: String,
    /// The hash of its [`Index`].
    pub index: String,
    /// What was read from a replica that may be out of date.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The mailbox groups that did not answer, each with the time of the state that the backup has instead, or 0.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stale_groups: BTreeMap<u32, u64>,
    /// Whether it is a point: it was made by following the changes, and is thinned out soon.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub point: bool,
}

impl Snapshot {
    /// Its exclusions in a form that is the same for all backups with the same options.
    pub(crate) fn excluded(&self) -> Excluded {
        let Exclusions {
            folders,
            accounts,
            before,
        } = &self.exclusions;
        let fold = |all: &[String]| all.iter().map(|it| it.trim_end_matches('/').to_lowercase()).collect();
        Excluded {
            folders: fold(folders),
            accounts: fold(accounts),
            age_hours: match before {
                0 => u64::MAX,
                _ => self.time.saturating_sub(*before) / 3_600_000,
            },
        }
    }
}

/// See [`Snapshot::excluded`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Excluded {
    folders: BTreeSet<String>,
    accounts: BTreeSet<String>,
    age_hours: u64,
}

impl Excluded {
    /// Whether `other` leaves out all of this too.
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.folders.is_subset(&other.folders)
            && self.accounts.is_subset(&other.accounts)
            && self.age_hours >= other.age_hours
    }
}

/// The mail that a backup leaves out. In patterns, `*` matches any text and case is ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exclusions {
    /// Patterns of mailbox names, or RFC 6154 attributes. The mailboxes below a matching name are excluded too.
    pub folders: Vec<String>,
    /// Patterns of addresses.
    pub accounts: Vec<String>,
    /// Messages with an INTERNALDATE before this time are excluded.
    pub before: u64,
}

impl Exclusions {
    /// In words. `None` if there are none.
    pub(crate) fn describe(&self) -> Option<String> {
        let folders = self.folders.iter().map(|pattern| format!("folder {pattern}"));
        let accounts = self.accounts.iter().map(|pattern| format!("account {pattern}"));
        let age = (self.before > 0).then(|| format!("mail before {}", format_time(self.before)));
        let all: Vec<String> = folders.chain(accounts).chain(age).collect();
        (!all.is_empty()).then(|| all.join(", "))
    }

    pub(crate) fn has_account(&self, address: &str) -> bool {
        self.accounts.iter().any(|pattern| is_match(pattern, address))
    }

    pub(crate) fn has_mailbox(&self, mailbox: &MailboxInfo) -> bool {
        self.folders.iter().any(|pattern| {
            let pattern = pattern.trim_end_matches('/');
            is_match(pattern, &mailbox.name)
                || is_match(&format!("{pattern}/*"), &mailbox.name)
                || (mailbox.special_use.as_ref()).is_some_and(|attribute| attribute.eq_ignore_ascii_case(pattern))
        })
    }
}

fn is_match(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.to_lowercase(), text.to_lowercase());
    let Some((first, others)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let mut rest = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    for part in middle.split('*') {
        rest = rest.and_then(|rest| Some(rest.split_once(part)?.1));
    }
    rest.is_some()
}

/// The contents of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// The hash of each address's [`Account`]. Excluded accounts are missing.
    ///
    /// What a legal hold keeps is a further [`Account`] under `ADDRESS ID`, where a prune by version 0.11 spares it.
    pub accounts: BTreeMap<String, String>,
    /// The hashes of the queued and delayed messages.
    pub blobs: Vec<String>,
    /// The hashes of the pages of the audit log. Each is an array of `StoredRecord`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub audit: Vec<String>,
}

/// The key in [`Index::accounts`] of what a legal hold keeps of an account.
pub(crate) fn held_key(account: &HeldAccount) -> String {
    format!("{} {}", account.address, account.id)
}

/// An account's mailboxes and records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// Its address.
    pub address: String,
    /// Its id.
    pub id: String,
    /// Its mailboxes, superiors first.
    pub mailboxes: Vec<Mailbox>,
    /// The names that it is subscribed to.
    pub subscriptions: Vec<String>,
    /// The hash of its `AccountRecords`.
    pub records: String,
    /// The stamp that they had.
    pub records_stamp: String,
    /// The hashes of the pages of its calendars and address books. Each is an array of `StoredRecord`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groupware: Vec<String>,
    /// The hashes of the pages of its files and their folders, likewise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
}

/// A mailbox in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mailbox {
    /// The mailbox as it was. The stamp is empty if the next backup must list it again.
    pub info: MailboxInfo,
    /// The hashes of its pages. Each is an array of `MessageInfo`, and UIDs ascend through all of them.
    pub pages: Vec<String>,
    /// The last UID of each page, so that the next backup reads only the pages that change. Version 0.12 omits it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub page_ends: Vec<u32>,
    /// The number of messages in them.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
    /// None of them has an earlier INTERNALDATE.
    pub oldest: Option<u64>,
    /// The latest INTERNALDATE among the messages that were too old to be included.
    pub newest_excluded: Option<u64>,
    /// Under a legal hold: whether the messages were deleted by the removal of their account.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_account: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names_and_what_is_below() {
        let exclusions = Exclusions {
            folders: ["trash/", "\\Junk", "A*b*b"].map(String::from).to_vec(),
            ..Exclusions::default()
        };
        for (name, special_use, expected) in [
            ("Trash", None, true),
            ("Trash/2030", None, true),
            ("Trashcan", None, false),
            ("Old/Trash", None, false),
            ("Spam", Some("\\Junk"), true),
            ("abb", None, true),
            ("a-b-b/c", None, true),
            ("ab", None, false),
        ] {
            let mailbox = MailboxInfo {
                name: name.to_owned(),
                special_use: special_use.map(String::from),
                ..MailboxInfo::default()
            };
            assert_eq!(exclusions.has_mailbox(&mailbox), expected, "{name}");
        }
    }
}
