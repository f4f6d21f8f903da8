//! The part of the trace that a tenant may see: mail to its domains, and mail that its users submitted.
//!
//! One message can concern several tenants, so each event is judged by itself. A sender address proves nothing.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use admin_types::tenants::Holdings;
use admin_types::trace::{Trace, TraceEvent, TracedMessage};
use core_types::{Address, Domain};
use transport::Rpc;

use crate::search::{MESSAGES_DEFAULT, MESSAGES_MAX, search_within};
use crate::{Member, Query, Store};

/// A tenant's view of the trace.
#[derive(Debug)]
pub struct TenantView {
    /// Its domains.
    pub own: Holdings,
    /// All local domains.
    pub local: BTreeSet<Domain>,
}

impl TenantView {
    /// Like [`crate::search()`], within the view.
    pub async fn search(
        &self,
        own: &Store,
        rpc: &dyn Rpc,
        members: Vec<Member>,
        query: Query,
        limit: Option<usize>,
    ) -> Trace {
        let limit = limit.unwrap_or(MESSAGES_DEFAULT).clamp(1, MESSAGES_MAX);
        // The nodes select by domain, so that the mail of busy neighbours does not crowd out the tenant's. An ID needs
        // no such help, and may be in an event without addresses.
        let (domains, wanted) = match query.has_id() {
            true => (None, MESSAGES_MAX),
            false => (Some(self.own.clone()), 2 * limit + MESSAGES_DEFAULT),
        };
        let found = search_within(own, rpc, members, query.clone(), Some(wanted), domains).await;
        let mut messages = Vec::from_iter(found.messages.into_iter().flat_map(|message| self.parts(message)));
        let mut seen = BTreeSet::new();
        messages.retain(|message| {
            let derived = message.derived.iter().flat_map(|derived| &derived.events);
            // A match in a hidden field would give that field away.
            message.events.iter().chain(derived).any(|event| query.matches(event))
                && seen.insert(message.events.first().map(|event| (event.time, event.fields.clone())))
        });
        messages.sort_by_key(|message| Reverse(message.events.last().map(|event| event.time)));
        let truncated = messages.len() > limit || (messages.len() == limit && found.truncated);
        messages.truncate(limit);
        Trace {
            messages,
            truncated,
            incomplete: found.incomplete,
        }
    }

    /// What is visible of a message, or else of those that it caused.
    fn parts(&self, message: TracedMessage) -> Vec<TracedMessage> {
        let derived = message
            .derived
            .into_iter()
            .flat_map(|derived| self.parts(derived))
            .collect();
        let submissions = message.events.iter().filter(|event| {
            matches!(event.event.as_str(), "accepted" | "refused") && self.owns(event, event.field("user"))
        });
        let addressed: BTreeSet<Option<&str>> = submissions.map(|event| event.field("recipient")).collect();
        let events = message.events.iter().filter(|event| self.sees(event, &addressed));
        let events: Vec<_> = events.map(|event| self.redact(event)).collect();
        if events.iter().all(|event| event.event == "checked") {
            return derived;
        }
        vec![TracedMessage {
            sender: message.sender,
            message_id: message.message_id,
            events,
            derived,
        }]
    }

    /// `addressed` are the recipients that a user of the tenant gave.
    fn sees(&self, event: &TraceEvent, addressed: &BTreeSet<Option<&str>>) -> bool {
        let (kind, recipient, account) = (event.event.as_str(), event.field("recipient"), event.field("account"));
        let is_transport = matches!(kind, "accepted" | "refused" | "delivered");
        let is_remote = domain_of(recipient).is_some_and(|domain| !self.local.contains(&domain)) && account.is_none();
        kind == "checked"
            || self.owns(event, account.or(recipient))
            || addressed.contains(&recipient) && (is_transport || is_remote)
    }

    fn redact(&self, event: &TraceEvent) -> TraceEvent {
        let mut shown = event.clone();
        let is_foreign = |name| event.field(name).is_some() && !self.owns(event, event.field(name));
        shown.fields.retain(|name, _| match name.as_str() {
            "user" | "client" => !is_foreign("user"),
            "account" | "mailbox" | "junk" => !is_foreign("account"),
            "owner" => !is_foreign("owner"),
            "recipient_number" | "targets" => false,
            _ => true,
        });
        let targets = event.field("targets").unwrap_or_default().split(", ");
        let targets: Vec<_> = targets.filter(|target| self.owns(event, Some(target))).collect();
        if !targets.is_empty() {
            shown.fields.insert("targets".to_owned(), targets.join(", "));
        }
        shown
    }

    fn owns(&self, event: &TraceEvent, address: Option<&str>) -> bool {
        owns(&self.own, event, address)
    }
}

/// Whether an event is about mail to these domains, or about mail that their users may have submitted.
pub(crate) fn concerns(domains: &Holdings, event: &TraceEvent) -> bool {
    let account = event.field("account");
    // The result of an outbound attempt names no user, and may come days after the submission.
    let is_outbound = event.field("status").is_some() && account.is_none();
    let sender = event.field("sender").filter(|_| is_outbound);
    let addresses = [
        account.or_else(|| event.field("recipient")),
        event.field("user"),
        sender,
    ];
    addresses.into_iter().any(|address| owns(domains, event, address))
}

/// A test of stored lines that is much cheaper than parsing them. It passes every line with an address in the domains.
pub(crate) fn may_concern(domains: &Holdings, line: &str) -> bool {
    let begins_with_one = |rest: &str| {
        let name = rest.split(['"', ',']).next().unwrap_or_default().trim_end_matches('.');
        let domain = || Domain::parse(name).is_ok_and(|domain| domains.0.contains_key(domain.as_str()));
        domains.0.contains_key(&name.to_ascii_lowercase()) || (!name.is_ascii() && domain())
    };
    line.split('@').skip(1).any(begins_with_one)
}

fn owns(domains: &Holdings, event: &TraceEvent, address: Option<&str>) -> bool {
    domain_of(address).is_some_and(|domain| domains.had(domain.as_str(), event.time))
}

fn domain_of(address: Option<&str>) -> Option<Domain> {
    Some(Address::parse(address?).ok()?.domain)
}
