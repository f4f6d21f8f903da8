//! Everything that the nodes hold, row by row, and the counters of accounts beside what they count.

use std::collections::BTreeMap;
use std::fmt::Debug;

use core_types::{AccountId, GroupId, KvRead, Uid};
use core_types::{codec, hex};
use oracle::dump::{AccountCounts, Dump, MailboxCounts, MessageCounts};
use serde::de::DeserializeOwned;
use state::ReadError;
use state::mailbox::Reader;
use state::rows::{AccountRow, MailboxRow, MessageRow};

use crate::workload::address;
use crate::workload::look::{flag_set, in_home, in_state};
use crate::workload::world::World;

/// Every row of every group, by node. For a group that a node does not hold, it has the rows of the first replica, so
/// that only replicas can differ.
pub(super) async fn all(world: &World) -> BTreeMap<u64, Dump> {
    let mut dumps: BTreeMap<u64, Dump> = BTreeMap::new();
    for group in (0..=world.hosts[0].groups()).map(GroupId) {
        let mut replicas = BTreeMap::new();
        for node in world.members() {
            let host = &world.hosts[node];
            if host
                .running()
                .is_some_and(|running| running.groups.group(group).is_none())
            {
                continue;
            }
            let dump = replicas.entry(node).or_insert_with(Dump::new);
            for (key, value) in in_state(host, group, |view| rows(view)).await.unwrap_or_default() {
                put(dump, group, &key, &value);
            }
        }
        for node in world.members() {
            if let Some(replica) = replicas.get(&node).or_else(|| replicas.values().next()) {
                dumps.entry(node as u64 + 1).or_default().add_missing(replica);
            }
        }
    }
    dumps
}

type Row = (Vec<u8>, Vec<u8>);

fn rows(view: &dyn KvRead) -> Result<Vec<Row>, ReadError> {
    let mut rows = Vec::new();
    view.scan(&[], &[0xFF], &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        true
    })?;
    Ok(rows)
}

/// A row with its fields, where they have names; its bytes in any case.
fn put(dump: &mut Dump, group: GroupId, key: &[u8], value: &[u8]) {
    let path = format!("group {group} row {}", hex::encode(key));
    let fields = match key.first() {
        Some(0x10) => text::<AccountRow>(value),
        Some(0x11) => text::<MailboxRow>(value),
        Some(0x14) => text::<MessageRow>(value),
        _ => None,
    };
    dump.put(&path, "row", fields.unwrap_or_else(|| hex::encode(value)));
}

/// `None` for what is no such row, or not all of it.
fn text<T: DeserializeOwned + Debug>(value: &[u8]) -> Option<String> {
    let row: T = codec::decode(1, value, u64::MAX).ok()?;
    Some(format!("{row:?}"))
}

/// The counters of all users, from the first node that has them.
pub(super) async fn accounts(world: &World) -> Vec<AccountCounts> {
    let mut accounts = Vec::new();
    for user in 1..=world.users {
        let Some((account, _)) = world.account(user) else {
            continue;
        };
        for node in world.members() {
            if let Some(counts) = in_home(&world.hosts[node], account, move |view| counts(view, account)).await {
                accounts.push(AccountCounts {
                    name: address(user),
                    ..counts
                });
                break;
            }
        }
    }
    accounts
}

fn counts(view: &dyn KvRead, account: AccountId) -> Result<Option<AccountCounts>, ReadError> {
    let reader = Reader::new(view);
    let Some(row) = reader.account(account)? else {
        return Ok(None);
    };
    let mut mailboxes = Vec::new();
    for mailbox in reader.mailboxes(account)? {
        let messages = reader.messages(mailbox.guid, Uid(0), usize::MAX)?;
        mailboxes.push(MailboxCounts {
            name: mailbox.name.as_str().to_owned(),
            guid: mailbox.guid.to_string(),
            uid_next: mailbox.uid_next.0,
            highest_modseq: mailbox.highest_modseq.0,
            message_count: mailbox.message_count.into(),
            unseen_count: mailbox.unseen_count.into(),
            deleted_count: mailbox.deleted_count.into(),
            size_bytes: mailbox.size_bytes,
            messages: messages.iter().map(message_counts).collect(),
        });
    }
    Ok(Some(AccountCounts {
        name: String::new(),
        used_bytes: row.used_bytes,
        record_bytes: record_bytes(view, account)?,
        message_count: row.message_count,
        mailbox_count: row.mailbox_count.into(),
        mailboxes,
    }))
}

/// The records' share of the quota, summed anew.
fn record_bytes(view: &dyn KvRead, account: AccountId) -> Result<u64, ReadError> {
    let records = state::records::Reader::new(view, account).all()?;
    let sizes = records
        .iter()
        .map(|(key, record)| (key.kind.len() + key.name.len()) as u64 + record.value.size());
    Ok(sizes.sum())
}

fn message_counts(row: &MessageRow) -> MessageCounts {
    MessageCounts {
        uid: row.uid.0,
        guid: u128::from_be_bytes(row.guid.0),
        size: row.size,
        flags: flag_set(&row.flags),
        modseq: row.modseq.0,
    }
}
