//! The Mailbox state and Mailbox/changes (RFC 8621 2.2).
//!
//! The state lists each mailbox with a hash of its properties and one of its messages, so it needs no history. It also
//! holds the Email state: unread counts depend on the copies and threads in other mailboxes.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use core_types::MailboxGuid;
use core_types::limits::MAILBOXES_PER_ACCOUNT_MAX;
use emails::{ChangesError, Snapshot, ThreadId, mailbox_id};
use jmap_proto::{ChangesArguments, ChangesResponse, MethodError, OBJECTS_IN_GET_MAX, Object};
use mailstore::StoreError;
use serde_json::json;

use super::{COUNTS, Mailbox, Tree, open};
use crate::{Call, Context, Reply};

type Hash = [u8; 5];

struct State {
    mailboxes: BTreeMap<MailboxGuid, Hashes>,
    emails: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Hashes {
    properties: Hash,
    /// Zero if a change of the counts is still to be reported.
    messages: Hash,
}

pub(crate) async fn state(context: &Context, tree: &Tree) -> Result<String, StoreError> {
    Ok(State::read(context, tree).await?.encode())
}

pub(crate) async fn changes(call: &mut Call, arguments: Object) -> Reply {
    let arguments = ChangesArguments::parse(arguments)?;
    let tree = open(call, &arguments.account_id).await?;
    let mut known = State::decode(&arguments.since_state).ok_or_else(|| MethodError::new("cannotCalculateChanges"))?;
    let current = State::read(&call.context, &tree).await?;
    if known.emails != current.emails {
        let snapshot = call.context.emails.snapshot(&tree.mail).await?;
        let affected = match affected_mailboxes(&call.context, &snapshot, &known.emails).await {
            Ok(Some(affected)) if snapshot.state() == current.emails => affected,
            Err(ChangesError::Store(error)) => return Err(error.into()),
            _ => tree
                .readable_rows()
                .filter(|row| row.message_count > 0)
                .map(|row| row.guid)
                .collect(),
        };
        for guid in affected {
            known
                .mailboxes
                .entry(guid)
                .and_modify(|hashes| hashes.messages = Hash::default());
        }
        known.emails = current.emails;
    }
    let mut changed = BTreeSet::from_iter(known.mailboxes.keys().chain(current.mailboxes.keys()).copied());
    changed.retain(|guid| known.mailboxes.get(guid) != current.mailboxes.get(guid));
    let mut response = ChangesResponse {
        account_id: arguments.account_id,
        old_state: arguments.since_state,
        ..ChangesResponse::default()
    };
    let mut only_counts = true;
    for guid in changed
        .into_iter()
        .take(arguments.max_changes.unwrap_or(OBJECTS_IN_GET_MAX))
    {
        let (old, new) = (known.mailboxes.remove(&guid), current.mailboxes.get(&guid).copied());
        match (old, new) {
            (None, _) => response.created.push(mailbox_id(guid)),
            (_, None) => response.destroyed.push(mailbox_id(guid)),
            _ => response.updated.push(mailbox_id(guid)),
        }
        only_counts &= old.map(|old| old.properties) == new.map(|new| new.properties);
        known.mailboxes.extend(new.map(|new| (guid, new)));
    }
    response.has_more_changes = known.mailboxes != current.mailboxes;
    response.new_state = known.encode();
    let properties = (only_counts && !response.updated.is_empty()).then_some(COUNTS);
    let mut response = response.into_value();
    if let Some(response) = response.as_object_mut() {
        response.insert("updatedProperties".to_owned(), json!(properties));
    }
    Ok(response)
}

/// The mailboxes that hold a part of a changed thread. `None` if finding them would be costly.
async fn affected_mailboxes(
    context: &Context,
    snapshot: &Snapshot,
    since: &str,
) -> Result<Option<BTreeSet<MailboxGuid>>, ChangesError> {
    if !snapshot.has_threads() {
        return Ok(None);
    }
    let of_emails = snapshot.email_changes(since, OBJECTS_IN_GET_MAX).await?;
    let of_threads = snapshot.thread_changes(since, OBJECTS_IN_GET_MAX).await?;
    if of_emails.has_more || of_threads.has_more {
        return Ok(None);
    }
    let threads = snapshot.threads().await?;
    let updated = of_emails
        .updated
        .iter()
        .filter_map(|id| threads.thread_of(emails::parse_email_id(id)?));
    let changed = BTreeSet::from_iter(updated.chain(of_threads.updated.iter().filter_map(|id| ThreadId::parse(id))));
    let members = Vec::from_iter(changed.into_iter().flat_map(|thread| threads.emails(thread)));
    Ok(Some(context.emails.compute(members.len(), || {
        members
            .iter()
            .filter_map(|id| snapshot.email(*id))
            .flat_map(|email| email.mailboxes())
            .collect()
    })))
}

impl State {
    async fn read(context: &Context, tree: &Tree) -> Result<Self, StoreError> {
        let hashes = |mailbox: &Mailbox| {
            let messages = mailbox.readable_row().map(|row| (row.highest_modseq, row.digest));
            let [properties, messages] =
                [mailbox.properties().into(), json!(messages)].map(|value| hash(&value.to_string()));
            (mailbox.guid, Hashes { properties, messages })
        };
        Ok(Self {
            emails: emails::state(&tree.mail).await?,
            mailboxes: context.emails.compute(tree.len(), || tree.iter().map(hashes).collect()),
        })
    }

    fn encode(&self) -> String {
        let entries = self
            .mailboxes
            .iter()
            .flat_map(|(guid, hashes)| [guid.0.as_slice(), &hashes.properties, &hashes.messages].concat());
        let text = format!("{}.{}", URL_SAFE_NO_PAD.encode(Vec::from_iter(entries)), self.emails);
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(hash(&text)))
    }

    fn decode(text: &str) -> Option<Self> {
        let (text, checksum) = text.rsplit_once('.')?;
        (text.len() <= STATE_BYTES_MAX && URL_SAFE_NO_PAD.encode(hash(text)) == checksum).then_some(())?;
        let (list, emails) = text.split_once('.')?;
        let entry = |bytes: &[u8]| {
            let (guid, rest) = bytes.split_first_chunk()?;
            Some((
                MailboxGuid(*guid),
                Hashes {
                    properties: *rest.first_chunk()?,
                    messages: *rest.last_chunk()?,
                },
            ))
        };
        let mailboxes = URL_SAFE_NO_PAD
            .decode(list)
            .ok()?
            .chunks(ENTRY_BYTES)
            .map(entry)
            .collect::<Option<_>>()?;
        Some(Self {
            mailboxes,
            emails: emails.to_owned(),
        })
    }
}

/// A new format of the state needs a new context string.
fn hash(text: &str) -> Hash {
    blake3::derive_key("everpost mailbox state 1", text.as_bytes())
        .first_chunk()
        .copied()
        .unwrap_or_default()
}

const ENTRY_BYTES: usize = size_of::<MailboxGuid>() + 2 * size_of::<Hash>();
const STATE_BYTES_MAX: usize = 200 * MAILBOXES_PER_ACCOUNT_MAX;
