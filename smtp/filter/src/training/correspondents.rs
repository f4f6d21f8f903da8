//! Finds the people whom an account has written to, in the Sent mailbox that it brought from another server.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use core_types::{Address, BoxFuture};
use directory::Account;
use mailstore::StoreError;
use tokio::time::Instant;

use super::{Classifier, TrainingError, lessons};

impl Classifier {
    /// The addresses in To and Cc of an account's latest sent mail.
    ///
    /// # Errors
    /// [`TrainingError`].
    pub fn correspondents<'a>(&'a self, owner: &'a Account) -> BoxFuture<'a, Result<Vec<Address>, TrainingError>> {
        Box::pin(async move {
            let (mail, deadline) = (self.0.store.account(owner), Instant::now() + READ_TIME_MAX);
            let mut sent = lessons::sent(&mail).await?;
            sent.sort_by_key(|message| Reverse(message.internal_date));
            let mut found = BTreeSet::new();
            for message in sent.iter().take(MESSAGES_MAX) {
                if found.len() >= ADDRESSES_MAX || Instant::now() >= deadline {
                    break;
                }
                match mail.read_header(message, lessons::HEADER_BYTES_MAX).await {
                    Err(StoreError::BlobMissing(_)) => {}
                    header => found.extend(recipients(&header?)),
                }
            }
            Ok(found.into_iter().collect())
        })
    }
}

fn recipients(header: &[u8]) -> Vec<Address> {
    let fields = mime::fields(header).filter(|field| field.is("to") || field.is("cc"));
    let listed = fields.flat_map(|field| mime::parse_address_list(field.value, RECIPIENTS_MAX));
    let parse = |address| match address {
        mime::Address::Mailbox { mailbox, host, .. } => {
            Address::parse(str::from_utf8(&[mailbox, host].join(&b'@')).ok()?).ok()
        }
        _ => None,
    };
    listed.filter_map(parse).take(RECIPIENTS_MAX).collect()
}

const MESSAGES_MAX: usize = 500;
/// Of one message. A circular says little about each of its recipients.
const RECIPIENTS_MAX: usize = 10;
/// Of one account. Reason: all accounts share one table of correspondents.
const ADDRESSES_MAX: usize = 200;
/// Reason: the command has also read the lessons, and has to answer within a minute.
const READ_TIME_MAX: Duration = Duration::from_secs(6);
