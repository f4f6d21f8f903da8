//! The envelopes under which one message goes on: its sender's, for those to whom it was sent, and one for each distribution
//! list behind them, whose owner is the sender there (RFC 5321 3.9.2): reports about members are the owner's, not the author's.
//!
//! Invariants: each recipient of the transaction is in one envelope at least; a list is served once, however many recipients
//! lead to it. Who is on a list and was named as well gets the message twice, as from any list.

use core_types::{AccountId, Address};
use directory::List;
use mailstore::sending::Clearance;
use mailstore::{DeliverTo, EnvelopeFrom, HeaderEdit};
use smtp_proto::{Notify, Ret, ReversePath, Transaction};
use state::rows::QueuedRecipient;

use crate::policy::Resolved;

/// A recipient as the sender named it.
#[derive(Clone, Debug)]
pub(crate) struct Named {
    pub(crate) address: Address,
    /// RFC 3461 NOTIFY, as bits of [`QueuedRecipient`]'s constants.
    pub(crate) notify: u8,
    /// RFC 3461 ORCPT, decoded, with its type.
    pub(crate) original: Option<String>,
    /// Nobody but lists is behind it.
    pub(crate) is_list: bool,
}

/// The recipients of a transaction, in its order.
pub(crate) fn named(transaction: &Transaction, recipients: &[Resolved]) -> Vec<Named> {
    let each = recipients.iter().zip(&transaction.recipients);
    each.map(|(resolved, said)| Named {
        address: resolved.address.clone(),
        notify: notify_bits(said.notify, transaction.ret),
        original: said
            .original_recipient
            .as_ref()
            .map(|original| format!("{};{}", original.address_type, original.address)),
        is_list: resolved.accounts.is_empty() && resolved.foreign.is_empty(),
    })
    .collect()
}

/// One envelope.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    pub(crate) from: EnvelopeFrom,
    pub(crate) to: Vec<DeliverTo>,
    pub(crate) purpose: Purpose,
    /// The list whose members it is for.
    pub(crate) list: Option<Address>,
    /// The fields of a list, and the filter's tags if the envelope is for remote addresses that get them.
    pub(crate) header_edits: Vec<HeaderEdit>,
}

/// For which recipients of the transaction, by their index, an envelope is.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    /// Each of `to` is for the recipient at the same place here.
    Direct(Vec<usize>),
    /// All of `to` are members of a list that stands behind each of `recipients`.
    List {
        recipients: Vec<usize>,
        /// Members behind whom there is nobody.
        gone: Vec<Address>,
    },
}

/// The envelopes of a transaction; `recipients` are those `named`, looked up.
pub(crate) fn envelopes(from: &EnvelopeFrom, named: Vec<Named>, recipients: &[Resolved]) -> Vec<Envelope> {
    let (mut to, mut indexes) = (Vec::new(), Vec::new());
    let mut lists: Vec<(&List, Vec<usize>)> = Vec::new();
    for (index, (resolved, named)) in recipients.iter().zip(named).enumerate() {
        if !named.is_list {
            indexes.push(index);
            to.push(DeliverTo {
                address: named.address,
                accounts: resolved.accounts.clone(),
                foreign: resolved.foreign.clone(),
                notify: named.notify,
                original: named.original,
            });
        }
        for list in &resolved.lists {
            match lists
                .iter_mut()
                .find(|(known, _)| known.row.address == list.row.address)
            {
                Some((_, behind)) => behind.push(index),
                None => lists.push((list, vec![index])),
            }
        }
    }
    let direct = Envelope {
        from: from.clone(),
        to,
        purpose: Purpose::Direct(indexes),
        list: None,
        header_edits: Vec::new(),
    };
    let lists = lists.into_iter().map(|(list, behind)| Envelope {
        // RFC 3461 5.2.7: what the author said about reports ends at the list.
        from: EnvelopeFrom {
            reverse_path: Some(list.row.owner.clone()),
            return_full: false,
            envelope_id: None,
            ..from.clone()
        },
        to: queue::lists::members(&list.accounts, list.foreign.iter().chain(&list.unconfirmed)),
        list: Some(list.row.address.clone()),
        purpose: Purpose::List {
            recipients: behind,
            gone: list.gone.clone(),
        },
        header_edits: Vec::new(),
    });
    let direct = (!direct.to.is_empty()).then_some(direct);
    direct.into_iter().chain(lists).collect()
}

/// RFC 5321 4.4: the sender under which the stored message was delivered last. The bytes are the same for all, so it is the
/// list's owner only where all of the message goes to one list.
pub(crate) fn return_path(transaction: &Transaction, recipients: &[Resolved]) -> String {
    let mut owners = recipients.iter().map(|resolved| match resolved.lists.as_slice() {
        [only] if resolved.accounts.is_empty() && resolved.foreign.is_empty() => Some(&only.row.owner),
        _ => None,
    });
    match owners.next().flatten() {
        Some(owner) if owners.all(|other| other == Some(owner)) => owner.to_string(),
        _ => transaction.reverse_path.to_string(),
    }
}

/// What was said at MAIL.
pub(crate) fn envelope_from(
    transaction: &Transaction,
    submitter: Option<AccountId>,
    clearance: Clearance,
) -> EnvelopeFrom {
    EnvelopeFrom {
        reverse_path: match &transaction.reverse_path {
            ReversePath::Null => None,
            ReversePath::Mailbox(address) => Some(address.clone()),
        },
        return_full: transaction.ret == Some(Ret::Full),
        envelope_id: transaction.envid.clone(),
        smtputf8: transaction.smtputf8,
        require_tls: transaction.require_tls,
        submitter,
        ..EnvelopeFrom::new(clearance)
    }
}

/// What was said of reports, so that it can be said again to the next server.
fn notify_bits(notify: Option<Notify>, ret: Option<Ret>) -> u8 {
    let bit = |wanted: bool, bit: u8| if wanted { bit } else { 0 };
    let notify = match notify {
        None => QueuedRecipient::NOTIFY_UNSAID,
        Some(Notify::Never) => return 0,
        Some(Notify::On {
            success,
            failure,
            delay,
        }) => {
            bit(success, QueuedRecipient::NOTIFY_SUCCESS)
                | bit(failure, QueuedRecipient::NOTIFY_FAILURE)
                | bit(delay, QueuedRecipient::NOTIFY_DELAY)
                | bit(!success && failure && delay, QueuedRecipient::NOTIFY_SAID)
        }
    };
    notify | bit(ret == Some(Ret::Hdrs), QueuedRecipient::RETURN_HEADERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_has_its_defaults() {
        let on = |success, failure, delay| {
            let notify = Notify::On {
                success,
                failure,
                delay,
            };
            Some(notify)
        };
        assert_eq!(notify_bits(None, None), 6);
        assert_eq!(notify_bits(on(true, true, true), Some(Ret::Full)), 7);
        assert_eq!(notify_bits(on(false, true, false), None), 2);
        // It is told from nothing said, and so is what is to be returned.
        assert_eq!(notify_bits(on(false, true, true), None), 8 | 6);
        assert_eq!(notify_bits(None, Some(Ret::Hdrs)), 16 | 6);
        assert_eq!(notify_bits(Some(Notify::Never), Some(Ret::Hdrs)), 0);
    }
}
