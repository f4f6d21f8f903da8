//! Copies what the queue knows about a message's recipients into its status, until the message has left the queue.
//!
//! The queue deletes a finished entry with its results. After that, only the id of its DSN shows a failure.

use std::collections::BTreeMap;

use core_types::{GroupId, QueueId};
use mailstore::{AccountMail, StoreError};
use queue::Action;
use state::ReadError;
use state::mailbox::Reader;
use state::records::Record;
use state::rows::{Destination, QueueEntry, QueuedRecipient, RecipientState};

use crate::{History, RecipientStatus, Status, records};

/// The addresses and replies in one status. It must fit into a record, even with JSON's escapes.
const STATUS_BYTES_MAX: usize = 24 * 1024;
const RECIPIENT_OVERHEAD_BYTES: usize = 24;

type Recipients = BTreeMap<String, RecipientStatus>;

/// Updates the status of a message in this group's queue. Once it has left the queue, it leaves the outbox.
pub(crate) async fn refresh(mail: &AccountMail, record: &Record, group: GroupId) -> Result<(), StoreError> {
    let (groups, id) = (mail.store().groups(), &record.name);
    let (mut found, mut is_queued) = (Recipients::new(), false);
    let history = History(mail.clone());
    // The size of the history bounds this work. The queue is out of reach if the account has moved to another site.
    if groups.can_serve(group) && history.find(id).await?.is_some() {
        for entry in records::load_parts(mail, id)
            .await?
            .into_iter()
            .flat_map(|part| part.entries)
        {
            is_queued |= groups
                .query(group, |view| read(&Reader::new(view), &entry, &mut found))
                .await?;
        }
    }
    let mut changes = match is_queued {
        true => Vec::new(),
        false => records::removal(mail, record).await?,
    };
    changes.extend(history.update(id, |status| merge(status, found)).await?);
    if !changes.is_empty() {
        mail.change_records(changes).await?;
    }
    Ok(())
}

/// Adds the recipients of an entry that wait or have failed. Returns whether the entry is still queued.
fn read(reader: &Reader<'_>, prepared: &QueueEntry, found: &mut Recipients) -> Result<bool, ReadError> {
    let mut add = |recipient: &QueuedRecipient, has_failed, reply| {
        found.insert(
            recipient.address.folded().to_string(),
            RecipientStatus { has_failed, reply },
        );
    };
    let Some(entry) = reader.queue_entry(prepared.id)? else {
        let is_bounced = |recipients: &[QueuedRecipient]| {
            let news = recipients.iter().map(|recipient| (Action::Failed, &recipient.address));
            reader.knows_queued(QueueId::of_message(queue::report_name(prepared.id, None, news), 0))
        };
        let all_bounced = is_bounced(&prepared.recipients)?;
        for recipient in &prepared.recipients {
            if all_bounced || is_bounced(std::slice::from_ref(recipient))? {
                add(recipient, true, None);
            }
        }
        return Ok(false);
    };
    for recipient in &entry.recipients {
        match &recipient.state {
            // Why a local delivery waits is for the administrator.
            RecipientState::Waiting(_) if entry.destination == Destination::Local => add(recipient, false, None),
            RecipientState::Waiting(reply) => add(recipient, false, reply.clone()),
            RecipientState::Failed(reply) => add(recipient, true, Some(reply.clone())),
            RecipientState::Done => {}
        }
    }
    Ok(true)
}

fn merge(status: &mut Status, mut found: Recipients) {
    let known = status.recipients.take().unwrap_or_default();
    found.extend(known.into_iter().filter(|(_, recipient)| recipient.has_failed));
    let mut bytes = 0;
    found.retain(|address, recipient| {
        bytes += address.len() + recipient.reply.as_ref().map_or(0, String::len) + RECIPIENT_OVERHEAD_BYTES;
        bytes <= STATUS_BYTES_MAX
    });
    status.recipients = Some(found);
}
