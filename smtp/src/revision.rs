//! Revises a delayed message when it is due: its sender's rights are checked again, and its recipients looked up again.
//!
//! An entry whose target still gets the mail stays as it is, with the filter's decision. Only new targets pass the
//! filter.

use std::collections::BTreeSet;
use std::sync::Arc;

use core_types::{AccountId, Address, BlobId};
use directory::Recipient;
use mailstore::archive::parse_envelope_fields;
use mailstore::sending::{Denial, Door, Outgoing, Sender};
use mailstore::{AccountMail, DeliverTo, EnvelopeFrom, StoreError};
use outbox::Part;
use queue::lists::{self, Poster};
use state::rows::{Destination, QueueEntry, QueuedRecipient};

use crate::envelope::{self, Named, Purpose};
use crate::from::FromFields;
use crate::policy::{self, Resolved};
use crate::{Context, deposit, filtering, forwarding};

const REVOKED: &str = "its sender may no longer use its sender address";

/// Who gets a copy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Account(AccountId),
    Address(Address),
}

/// Returns whether the parts have changed. The last one has the envelope as it was submitted.
pub(crate) async fn revise(
    context: &Context,
    mail: &AccountMail,
    blob: BlobId,
    parts: &mut Vec<Part>,
) -> Result<bool, StoreError> {
    let submitted = parts.last().map(|last| parse_envelope_fields(&last.header_edits));
    let (sender, named) = submitted.unwrap_or_default();
    let mut has_changed = false;
    // A report may go to an SRS address, which no directory has.
    if let Some(sender) = &sender {
        has_changed = Box::pin(reroute(context, mail, blob, (sender, &named), parts)).await?;
    }
    if !may_send(context, mail, blob, sender.as_ref()).await? {
        hold(parts, REVOKED);
        has_changed = true;
    }
    Ok(has_changed)
}

async fn may_send(
    context: &Context,
    mail: &AccountMail,
    blob: BlobId,
    sender: Option<&Address>,
) -> Result<bool, StoreError> {
    let (directory, account) = (context.store.directory(), mail.account());
    if let Some(sender) = sender
        && !directory.may_send_as(account.id, sender).await?
    {
        return Ok(false);
    }
    let (message, mut from, mut read) = (mail.open_value_blob(blob).await?, FromFields::default(), 0);
    while read < message.size() && !from.is_in_body() {
        let frame = message.read(read..message.size()).await?;
        from.push(&frame);
        read += (frame.len() as u64).max(1);
    }
    Ok(from.refusal(directory, account).await?.is_none())
}

async fn reroute(
    context: &Context,
    mail: &AccountMail,
    blob: BlobId,
    (sender, named): (&Address, &[Address]),
    parts: &mut Vec<Part>,
) -> Result<bool, StoreError> {
    let mut resolved = Vec::new();
    for address in named {
        resolved.push(resolve(context, mail, sender, address).await?);
    }
    let mut recipients = Vec::from_iter(resolved.iter().map(filtering::with_members));
    let mut current = BTreeSet::from_iter(recipients.iter().flat_map(targets));
    let gone = resolved.iter().flat_map(|it| &it.lists).flat_map(|list| &list.gone);
    current.extend(gone.cloned().map(Target::Address));
    let entries = || parts.iter().flat_map(|part| &part.entries);
    let stored = entries().flat_map(|entry| entry.recipients.iter().map(|to| target(&entry.destination, to)));
    let stored = BTreeSet::from_iter(stored);
    // Without entries, the filter has discarded the message.
    let Some(first) = entries().next().filter(|_| stored != current).cloned() else {
        return Ok(false);
    };
    for part in parts.iter_mut() {
        for QueueEntry {
            destination,
            recipients,
            ..
        } in &mut part.entries
        {
            recipients.retain(|to| current.contains(&target(destination, to)));
        }
        part.entries.retain(|entry| !entry.recipients.is_empty());
    }
    keep_new(&mut recipients, &stored);
    if !recipients.is_empty() {
        let added = add(context, mail, blob, (sender, &first), &resolved, &recipients, &stored).await?;
        let last = parts.len().saturating_sub(1);
        parts.splice(last..last, added);
    }
    Ok(true)
}

/// As at RCPT. The queue reports an address that is refused now.
async fn resolve(
    context: &Context,
    mail: &AccountMail,
    sender: &Address,
    address: &Address,
) -> Result<Resolved, StoreError> {
    let directory = context.store.directory();
    if !directory.is_local(&address.domain).await? {
        return Ok(Resolved::remote(address, true));
    }
    let poster = Poster {
        reverse_path: Some(sender),
        account: Some(&mail.account().address),
        is_from_outside: false,
        is_trusted: false,
    };
    let found = lists::admit(directory, poster, address, directory.recipient(address).await?).await?;
    let known = policy::known(address.clone(), found.unwrap_or(Recipient::Unknown));
    Ok(known.unwrap_or_else(|_| Resolved::remote(address, false)))
}

/// The parts for the new `recipients`. What was said at MAIL and RCPT is taken from the entry `first`.
async fn add(
    context: &Context,
    mail: &AccountMail,
    blob: BlobId,
    (sender, first): (&Address, &QueueEntry),
    resolved: &[Resolved],
    recipients: &[DeliverTo],
    stored: &BTreeSet<Target>,
) -> Result<Vec<Part>, StoreError> {
    let (message, account) = (mail.ingest_value(blob).await?, mail.account());
    let outgoing = Outgoing {
        sender: Some(Sender::user(account, Door::Release)),
        submitter: Some(account.id),
        reverse_path: Some(sender),
        recipients,
        message: &message,
    };
    let mut from = EnvelopeFrom {
        reverse_path: Some(sender.clone()),
        return_full: first.return_full,
        envelope_id: first.envelope_id.clone(),
        smtputf8: first.smtputf8,
        require_tls: first.require_tls,
        submitter: Some(account.id),
        ..EnvelopeFrom::server()
    };
    let (mut kept, mut remote, mut refusal) = Default::default();
    match context.store.clear(outgoing, None).await {
        Ok(cleared) => {
            from.decisions = Arc::new(cleared.accepted.decisions);
            (kept, remote) = (cleared.accepted.kept, cleared.accepted.remote);
            refusal = cleared.refused.values().next().map(ToString::to_string);
            cleared.charges.commit().await;
        }
        Err(Denial::Store(error)) => return Err(error),
        Err(denial) => refusal = refusal.or_else(|| Some(denial.to_string())),
    }
    let named = resolved.iter().map(|it| Named {
        address: it.address.clone(),
        notify: QueuedRecipient::NOTIFY_UNSAID,
        original: None,
        is_list: it.accounts.is_empty() && it.foreign.is_empty(),
    });
    let envelopes = envelope::envelopes(&from, named.collect(), resolved);
    let envelopes = Box::pin(forwarding::prepare(context, &message, None, &kept, envelopes)).await?;
    let mut envelopes = filtering::split_remote(envelopes, &remote);
    for envelope in &mut envelopes {
        keep_new(&mut envelope.to, stored);
        if let Purpose::List { gone, .. } = &mut envelope.purpose {
            gone.clear();
        }
    }
    let mut parts = deposit::to_parts(context, &message, envelopes, true).await?;
    if let Some(reason) = refusal {
        hold(&mut parts, &reason);
    }
    Ok(parts)
}

fn keep_new(recipients: &mut Vec<DeliverTo>, stored: &BTreeSet<Target>) {
    for to in recipients.iter_mut() {
        to.accounts
            .retain(|account| !stored.contains(&Target::Account(account.id)));
        to.foreign
            .retain(|address| !stored.contains(&Target::Address(address.clone())));
    }
    recipients.retain(|to| targets(to).next().is_some());
}

fn targets(to: &DeliverTo) -> impl Iterator<Item = Target> {
    let accounts = to.accounts.iter().map(|account| Target::Account(account.id));
    accounts.chain(to.foreign.iter().cloned().map(Target::Address))
}

/// For a remote recipient, `account` is the one that forwards to it.
fn target(destination: &Destination, to: &QueuedRecipient) -> Target {
    match (destination, to.account) {
        (Destination::Local, Some(account)) => Target::Account(account),
        _ => Target::Address(to.address.clone()),
    }
}

/// The administrator decides: the right may have been revoked because the account was stolen.
fn hold(parts: &mut [Part], reason: &str) {
    for entry in parts.iter_mut().flat_map(|part| &mut part.entries) {
        entry.held.get_or_insert_with(|| reason.to_owned());
    }
}
