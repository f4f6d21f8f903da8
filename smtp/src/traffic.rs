//! Records the outcome of each transaction for the node's health.
//!
//! A permanent refusal is about its message, so it is neither a success nor a failure.

use std::collections::BTreeSet;

use core_types::Domain;
use smtp_proto::{Enhanced, Reply, ReversePath, Role};
use worker::Outcomes;

use crate::Context;
use crate::policy::Resolved;

/// The domains of ours for which a transaction is incoming mail.
pub(crate) fn domains(context: &Context, recipients: &[Resolved]) -> BTreeSet<Domain> {
    let is_incoming = |recipient: &&Resolved| context.role != Role::Submission && !recipient.is_external();
    let incoming = recipients.iter().filter(is_incoming);
    incoming.map(|recipient| recipient.address.domain.clone()).collect()
}

/// The end of one transaction.
pub(crate) struct Ending<'a> {
    pub(crate) sender: &'a ReversePath,
    pub(crate) domains: &'a BTreeSet<Domain>,
    pub(crate) replies: &'a [Reply],
    /// The stage of the filter that has refused the message.
    pub(crate) stage: Option<&'static str>,
}

impl Ending<'_> {
    pub(crate) fn record(&self, context: &Context) {
        let traffic = context.store.traffic();
        if context.role == Role::Submission {
            self.record_in(&traffic.submissions);
        }
        for domain in self.domains {
            self.record_in(&traffic.arrivals.of(domain));
        }

        if self.replies.iter().any(is_store_fault) {
            traffic.store_failed.notify_one();
        }
    }

    fn record_in(&self, outcomes: &Outcomes) {
        if self.replies.iter().any(|reply| reply.code == 250) {
            outcomes.succeed();
            return;
        }

        let Some(reply) = self.replies.iter().find(|reply| !reply.is_permanent()) else {
            return;
        };
        // A scanner may greylist strangers, but not users. Probes find one that defers all incoming mail.
        if is_store_fault(reply) || (self.stage == Some("scanner") && self.domains.is_empty()) {
            outcomes.fail(None, reply.to_string());
        } else if self.may_be_fault(reply) {
            outcomes.fail(Some(self.sender_domain()), reply.to_string());
        }
    }

    /// Full mailboxes, users' limits and the filter's stages, such as greylisting, defer mail on purpose.
    fn may_be_fault(&self, reply: &Reply) -> bool {
        let is_of_mailbox = matches!(reply.enhanced, Some(Enhanced(_, 2, _)));
        !self.domains.is_empty() && self.stage.is_none() && !is_of_mailbox
    }

    fn sender_domain(&self) -> String {
        match self.sender {
            ReversePath::Null => String::new(),
            ReversePath::Mailbox(address) => address.domain.to_string(),
        }
    }
}

/// RFC 3463 3.4: the mail system is down or full.
const fn is_store_fault(reply: &Reply) -> bool {
    matches!(reply.enhanced, Some(Enhanced(4, 3, 0 | 1)))
}
