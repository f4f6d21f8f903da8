//! Fingerprints of an account's data, by which a write depends on all that its client has read.

use core_types::{AccountId, KvRead};
use serde::{Deserialize, Serialize};

use crate::store::ReadError;
use crate::{MailboxOp, mailbox, records};

/// The data of an account that a fingerprint covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The mailboxes, with their messages and flags.
    pub mailboxes: bool,
    /// The subscriptions.
    pub subscriptions: bool,
    /// The records of these kinds, of which an account must have few.
    pub record_kinds: Vec<String>,
}

/// A hash that changes with every change of the covered data. It is replicated state, so its input never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 16]);

/// The content of [`MailboxOp::Conditional`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditional {
    /// The account.
    pub account: AccountId,
    /// What the fingerprints cover.
    pub coverage: Coverage,
    /// With another fingerprint, the op is refused with [`crate::Refusal::StateChanged`].
    pub expected: Option<Fingerprint>,
    /// A client's change of that account.
    pub op: MailboxOp,
}

/// Reads one row for each mailbox and each covered record, and no message.
pub(crate) fn read(view: &dyn KvRead, account: AccountId, coverage: &Coverage) -> Result<Fingerprint, ReadError> {
    let (mut hasher, reader) = (blake3::Hasher::new(), mailbox::Reader::new(view));
    let mut add = |parts: &[&[u8]]| {
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
        }
    };
    if coverage.mailboxes {
        for row in reader.mailboxes(account)? {
            let special_use = row.special_use.map_or(0, |it| it as u8 + 1);
            add(&[&row.guid.0, row.name.as_str().as_bytes(), &[special_use]]);
            add(&[&row.uid_validity.0.to_be_bytes(), &row.highest_modseq.0.to_be_bytes()]);
        }
    }
    if coverage.subscriptions {
        for name in reader.subscriptions(account)? {
            add(&[name.as_str().as_bytes()]);
        }
    }
    for kind in &coverage.record_kinds {
        let (mut after, mut more) = (None::<String>, true);
        while more {
            let page = records::Reader::new(view, account).list(kind, "", after.as_deref(), usize::MAX)?;
            more = page.more;
            for records::Record { name, version, .. } in page.records {
                add(&[&version.epoch.to_be_bytes(), &version.counter.to_be_bytes()]);
                after = Some(name);
            }
        }
    }
    let mut hash = [0; 16];
    hasher.finalize_xof().fill(&mut hash);
    Ok(Fingerprint(hash))
}
