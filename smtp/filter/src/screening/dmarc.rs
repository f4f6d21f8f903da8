//! Local overrides of a DMARC policy, for mail that a list or forwarder has changed (RFC 8617 7.2.1).
//!
//! The From field of such a message proves nothing, so it never selects an allow entry.

use std::collections::BTreeSet;

use admin_types::senders::Action;
use admin_types::settings::TRUSTED_SEALERS;
use core_types::Address;
use directory::Account;
use mailauth::{ArcSet, Override, Policy, Results, Verdict};
use mailstore::DeliverTo;
use smtp_proto::{Enhanced, Reply};
use state::ReadError;
use state::directory::{Reader, is_reserved};

use super::identity::{is_among, is_proven, proven_domains};
use super::lists::{self, Names};
use super::{Client, Screening, targets};
use crate::targets::forwarder;

/// What list managers append to a list's name in the envelope sender.
const BOUNCE_MARKS: [&str; 4] = ["-bounces", "+bounces", "-return-", "-owner"];

const UNDECIDED: Reply = Reply::new(
    451,
    Enhanced(4, 7, 5),
    "The message fails DMARC, and its list or forwarder cannot be checked now; try again later",
);

/// A message that did not pass DMARC.
#[derive(Clone, Copy)]
pub struct DmarcFailure<'a> {
    /// The client and the envelope sender.
    pub client: &'a Client,
    /// Each RCPT, with everyone behind it.
    pub recipients: &'a [DeliverTo],
    /// The results of authentication.
    pub results: &'a Results,
    /// The message's header.
    pub header: &'a [u8],
}

impl Screening {
    /// After DATA: the best reason not to apply the author's policy.
    ///
    /// # Errors
    /// The reply that defers a message which would be rejected only because DNS or the directory failed.
    pub async fn dmarc_override(&self, failure: DmarcFailure<'_>) -> Result<Option<Override>, Reply> {
        let results = failure.results;
        let waiver = self
            .store
            .directory()
            .query(|reader| self.waiver(reader, failure))
            .await;
        if let Ok(Some(waiver)) = waiver {
            return Ok(Some(waiver));
        }
        if results.dmarc.applied != Policy::Reject {
            return Ok(None);
        }
        let is_list_mail = failure.is_list_mail();
        let has_dns_failed =
            results.spf.verdict == Verdict::TempError || results.dkim.iter().any(|it| it.verdict == Verdict::TempError);
        // A list unsubscribes a member whose server rejects its posts.
        if is_list_mail && (proven_domains(results).next().is_some() || results.arc == Verdict::Pass) {
            Ok(Some(Override::MailingList))
        } else if results.arc_sets.iter().any(|set| set.authenticates_author) {
            Ok(Some(Override::UntrustedSealer))
        } else if failure.recipients.iter().any(|to| is_reserved(&to.address)) {
            // RFC 5321 4.5.1.
            Ok(Some(Override::Postmaster))
        } else if waiver.is_err() || (is_list_mail && has_dns_failed) {
            Err(UNDECIDED)
        } else {
            Ok(None)
        }
    }

    /// The reason for which at least one recipient takes the message as if it had passed.
    fn waiver(&self, reader: &Reader<'_>, failure: DmarcFailure<'_>) -> Result<Option<Override>, ReadError> {
        // Anyone can add a second From field to a message that an allowed domain has signed.
        if mime::fields(failure.header).filter(|field| field.is("From")).count() != 1 {
            return Ok(None);
        }
        let sealers = reader.setting(TRUSTED_SEALERS.name)?.unwrap_or_default();
        if let Some(set) = trusted_set(&failure.results.arc_sets, &sealers) {
            return Ok(Some(Override::TrustedSealer(set.domain.clone())));
        }
        let senders = failure.proven_senders();
        let names = Names::authenticated(failure.client, &senders, failure.results);
        let author = mailauth::author(failure.header).map(|author| author.folded());
        // Every member of the list knows the ID, but only the list can authenticate as the post's recipient.
        let is_own_post = |to: &Address, account: &Account| {
            [to, &account.address].iter().any(|own| Some(own.folded()) == author)
                && self.has_sent(account.id, failure.field("Message-ID").unwrap_or_default(), &senders)
        };
        let (mut reason, mut accounts, mut is_for_all) = (None, BTreeSet::new(), true);
        for one in failure.recipients {
            let leads_elsewhere = one.accounts.is_empty() || !one.foreign.is_empty();
            let forwarder = forwarder(reader, &one.address)?;
            for (to, account) in targets(&one.address, &one.accounts, leads_elsewhere) {
                let account = account.or(forwarder.as_ref());
                let entry = lists::standing(reader, &names, to, account)?.entry;
                if entry.is_some_and(|entry| entry.action == Action::Allow) {
                    reason = Some(Override::Allowed);
                } else if account.is_some_and(|account| is_own_post(to, account)) {
                    reason = Some(Override::OwnPost);
                } else {
                    is_for_all = false;
                    continue;
                }
                accounts.extend(account.map(|account| account.id));
            }
        }
        // SMTP has one reply for all recipients, so the others get the message in Junk.
        Ok(reason.map(|reason| {
            if is_for_all {
                reason
            } else {
                Override::SomeRecipients(accounts)
            }
        }))
    }
}

impl<'a> DmarcFailure<'a> {
    fn field(self, name: &str) -> Option<&'a [u8]> {
        mime::fields(self.header)
            .find(|field| field.is(name))
            .map(|field| field.value)
    }

    /// List-Unsubscribe does not count: newsletters have it, and can pass DMARC.
    fn is_list_mail(self) -> bool {
        ["List-Id", "List-Post", "Mailing-List", "X-Mailing-List"]
            .iter()
            .any(|name| self.field(name).is_some())
            || self
                .field("Precedence")
                .is_some_and(|value| value.trim_ascii().eq_ignore_ascii_case(b"list"))
            || self.list_in_envelope().is_some()
    }

    /// The envelope sender and the list's address, where their domains are authenticated.
    fn proven_senders(self) -> Vec<Address> {
        let all = [
            self.client.sender.clone(),
            self.list_in_envelope(),
            self.list_in_header(),
        ];
        let proven = all
            .iter()
            .flatten()
            .filter(|it| is_proven(self.results, it.domain.as_str()));
        proven.map(Address::folded).collect()
    }

    /// mlmmj adds no field unless it is told to, so this may be all that names the list.
    fn list_in_envelope(self) -> Option<Address> {
        let sender = self.client.sender.as_ref()?;
        let local_part = sender.local_part.as_str();
        let name = match BOUNCE_MARKS.iter().filter_map(|mark| local_part.find(mark)).min() {
            Some(end) => local_part.get(..end)?,
            None => local_part.strip_prefix("owner-")?.split('+').next()?,
        };
        Address::parse(&format!("{name}@{}", sender.domain)).ok()
    }

    /// RFC 2369 3.4.
    fn list_in_header(self) -> Option<Address> {
        let (_, target) = str::from_utf8(self.field("List-Post")?).ok()?.split_once("<mailto:")?;
        Address::parse(target.split(['>', '?']).next()?).ok()
    }
}

/// A set of a trusted sealer that authenticated the author, if only trusted sealers have changed the message since.
/// Anyone can put an old chain on new content and seal that.
fn trusted_set<'a>(sets: &'a [ArcSet], sealers: &str) -> Option<&'a ArcSet> {
    let mut is_next_trusted = false;
    for set in sets.iter().rev() {
        if !set.is_unchanged && !is_next_trusted {
            break;
        }
        is_next_trusted = is_among(&set.domain, sealers);
        if is_next_trusted && set.authenticates_author {
            return Some(set);
        }
    }
    None
}

#[cfg(test)]
mod tests;
