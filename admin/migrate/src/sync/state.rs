//! The state of the last run, as text in account records.
//!
//! A folder has a record `mailbox/SOURCE/ID`, which names its records `messages/SOURCE/ID/HASH`. Those are written
//! before it and deleted after it, so a folder's state changes at once. Only the changed ones are written.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::import::{BATCH_ITEMS, MailChange, ReadState};
use admin_client::transfer::Transfer;
use admin_client::{Client, Failure};
use core_types::hex;
use serde::{Deserialize, Serialize};

use super::{Plan, Run, failed};
use crate::source::{Entry, Stage, Status, identity};

/// A folder of the source, and the mailbox that it is copied to. Fields can be added, but not renamed or retyped.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Mapping {
    /// The key of its source.
    #[serde(skip)]
    pub(super) source: String,
    /// It stays when the folder is renamed.
    pub(super) id: String,
    /// The mailbox name for `levels`.
    pub(super) name: String,
    pub(super) levels: Vec<String>,
    /// The GUID of its mailbox. Empty before the first load, and after the folder has vanished.
    pub(super) mailbox: String,
    /// The name that imports have given that mailbox.
    pub(super) name_here: String,
    pub(super) special_use: Option<String>,
    /// Another mailbox may still serve that use.
    pub(super) may_have_duplicate: bool,
    /// The source's, when it was last listed. It has a stamp only if nothing was left to do.
    pub(super) status: Status,
    /// The messages that were copied and that the folder still had.
    pub(super) copied: usize,
    pub(super) keeps_uids: bool,
    /// Its last load was not finished, so that the source's UIDs stay reserved.
    pub(super) is_reserved: bool,
    /// The rights of each address, as last carried over.
    pub(super) shares: BTreeMap<String, String>,
    /// The hashes of the records with its entries.
    pub(super) chunks: Vec<String>,
}

/// Passes the name and text of each record with a prefix to `take`.
pub(super) async fn read(
    (client, address): (&Client, &str),
    prefix: String,
    take: &mut dyn FnMut(&str, &str),
) -> Result<(), Failure> {
    let (transfer, mut request) = (Transfer::new(client), ReadState { prefix, after: None });
    loop {
        let mut page = transfer.import_state(address, &request).await?;
        page.records.iter().for_each(|(name, text)| take(name, text));
        request.after = page.records.pop().filter(|_| page.more).map(|(name, _)| name);
        if request.after.is_none() {
            return Ok(());
        }
    }
}

/// The folders of the sources whose keys begin with `source`.
pub(super) async fn mappings(account: (&Client, &str), source: &str) -> Result<Vec<Mapping>, Failure> {
    let mut mappings = Vec::new();
    let mut take = |name: &str, text: &str| {
        let source = name.split('/').nth(1).unwrap_or_default().to_owned();
        mappings.extend(
            serde_json::from_str::<Mapping>(text)
                .ok()
                .map(|mapping| Mapping { source, ..mapping }),
        );
    };
    read(account, format!("mailbox/{source}"), &mut take).await?;
    Ok(mappings)
}

impl<'a> Run<'a> {
    pub(super) fn owner(&self) -> (&'a Client, &'a str) {
        (self.account.client, self.account.address)
    }

    /// A folder's entries, and the names of all its records for them. A killed run may have left unused ones.
    pub(super) async fn load_entries(&self, mapping: &Mapping) -> Result<(Vec<Entry>, BTreeSet<String>), Failure> {
        // With room for new messages, so that the list is not copied.
        let (mut entries, mut stored) = (Vec::with_capacity(mapping.copied + mapping.copied / 8), BTreeSet::new());
        let used: BTreeSet<&str> = mapping.chunks.iter().map(String::as_str).collect();
        let mut take = |name: &str, text: &str| {
            let hash = name.rsplit('/').next().unwrap_or_default();
            if used.contains(hash) {
                entries.extend(text.lines().filter_map(parse_line));
            }
            stored.insert(hash.to_owned());
        };
        read(self.owner(), self.chunk_name(mapping, ""), &mut take).await?;
        Ok((entries, stored))
    }

    /// Stores a folder's entries and its mapping.
    pub(super) async fn save(&self, plan: &mut Plan) -> Result<(), Failure> {
        for entry in &mut plan.entries {
            if entry.is_gone() && self.moved.contains(&entry.guid) {
                entry.retire();
            }
        }
        let is_open = |entry: &Entry| entry.stage == Stage::New || entry.is_gone();
        plan.mapping.status = plan.status.clone();
        if plan.is_partial || plan.entries.iter().any(is_open) {
            plan.mapping.status.stamp.clear();
        }
        let copied = plan.entries.iter().filter(|entry| entry.stage == Stage::Copied);
        plan.mapping.copied = copied.count();
        let mut sorted: Vec<&Entry> = plan.entries.iter().collect();
        sorted.sort_by_key(|entry| (entry.uid, entry.identity));
        let (mut records, mut size, mut used) = (Vec::new(), 0, BTreeSet::new());
        for text in chunks(&sorted) {
            let hash = hex::encode(identity(&[text.as_bytes()]).split_at(8).0);
            if !plan.stored.contains(&hash) {
                size += text.len();
                records.push((self.chunk_name(&plan.mapping, &hash), Some(text)));
            }
            used.insert(hash);
            if size > REQUEST_BYTES {
                self.write(std::mem::take(&mut records)).await?;
                size = 0;
            }
        }
        plan.mapping.chunks = used.iter().cloned().collect();
        records.push(self.mapping_record(&plan.mapping)?);
        let unused = plan.stored.difference(&used);
        records.extend(unused.map(|hash| (self.chunk_name(&plan.mapping, hash), None)));
        plan.stored = used;
        self.write(records).await
    }

    pub(super) fn mapping_record(&self, mapping: &Mapping) -> Result<(String, Option<String>), Failure> {
        let text = serde_json::to_string(mapping).map_err(|error| failed(error.to_string()))?;
        Ok((format!("mailbox/{}/{}", self.source, mapping.id), Some(text)))
    }

    pub(super) async fn write(&self, mut records: Vec<(String, Option<String>)>) -> Result<(), Failure> {
        while !records.is_empty() {
            let records = records.drain(..records.len().min(BATCH_ITEMS)).collect();
            self.account.change(MailChange::State { records }).await?;
        }
        Ok(())
    }

    fn chunk_name(&self, mapping: &Mapping, hash: &str) -> String {
        format!("messages/{}/{}/{hash}", self.source, mapping.id)
    }
}

/// The entries' lines in pieces. The identities decide where one ends, so a change leaves the others as they are.
fn chunks(entries: &[&Entry]) -> impl Iterator<Item = String> {
    let mut entries = entries.iter();
    std::iter::from_fn(move || {
        let mut text = String::new();
        for entry in entries.by_ref() {
            text.push_str(&format_line(entry));
            if entry.identity.starts_with(&[0]) || text.len() > CHUNK_BYTES {
                break;
            }
        }
        (!text.is_empty()).then_some(text)
    })
}

fn format_line(entry: &Entry) -> String {
    let stage = STAGES.iter().find(|(stage, _)| *stage == entry.stage);
    let (identity, guid) = (u128::from_be_bytes(entry.identity), u128::from_be_bytes(entry.guid));
    format!(
        "{} {} {identity:x} {guid:x} {:x} {:x} {} {} {}\n",
        stage.map_or("", |pair| pair.1),
        entry.uid.unwrap_or(0),
        entry.hash,
        entry.object,
        entry.date,
        entry.size,
        entry.flags.join(" ")
    )
}

fn parse_line(line: &str) -> Option<Entry> {
    let mut words = line.split_ascii_whitespace();
    let letter = words.next()?;
    Some(Entry {
        stage: STAGES.iter().find(|(_, known)| *known == letter)?.0,
        uid: Some(words.next()?.parse().ok()?).filter(|uid| *uid > 0),
        identity: u128::from_str_radix(words.next()?, 16).ok()?.to_be_bytes(),
        guid: u128::from_str_radix(words.next()?, 16).ok()?.to_be_bytes(),
        hash: u64::from_str_radix(words.next()?, 16).ok()?,
        object: u64::from_str_radix(words.next()?, 16).ok()?,
        date: words.next()?.parse().ok()?,
        size: words.next()?.parse().ok()?,
        flags: Vec::from_iter(words).into_iter().map(str::to_owned).collect(),
        ..Entry::default()
    })
}

const STAGES: [(Stage, &str); 5] = [
    (Stage::New, "n"),
    (Stage::Copied, "c"),
    (Stage::Kept, "k"),
    (Stage::Hidden, "h"),
    (Stage::Deleted, "d"),
];
/// With one more line, a record stays below the size at which it becomes a blob.
const CHUNK_BYTES: usize = 56 * 1024;
const REQUEST_BYTES: usize = 400 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_keeps_its_keys() {
        fixtures::v7!().check_json_type::<Mapping>("mapping");
    }

    #[test]
    fn a_stored_line_keeps_its_meaning() {
        let line = "k 7 ff 100 abc 1f -5 300 \\Seen $Work\n";
        let entry = parse_line(line).unwrap();
        assert_eq!(
            (entry.stage, entry.uid, entry.date, entry.size),
            (Stage::Kept, Some(7), -5, 300)
        );
        assert_eq!(
            (entry.identity[15], entry.guid[14], entry.hash, entry.object),
            (255, 1, 0xabc, 31)
        );
        assert_eq!(format_line(&entry), line);
        assert!(parse_line("k 7 ff").is_none());
    }

    #[test]
    fn one_deleted_message_changes_one_record() {
        let entry = |uid: u32| Entry {
            uid: Some(uid),
            identity: identity(&[&uid.to_le_bytes()]),
            ..Entry::default()
        };
        let entries: Vec<Entry> = (1..5000).map(entry).collect();
        let mut listed: Vec<&Entry> = entries.iter().collect();
        let before: BTreeSet<String> = chunks(&listed).collect();
        listed.remove(10);
        assert!(before.len() > 10);
        assert_eq!(chunks(&listed).filter(|text| !before.contains(text)).count(), 1);
    }
}
