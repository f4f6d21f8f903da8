//! Whether mail leaves: a test message to an outside address, and a new connection to its server at each check.

use std::time::Duration;

use admin_api::go_live::{Cause, PublicAddresses, Step, StepState};
use admin_api::route_url::{FALLBACK, SENDER_PREFIX};
use admin_api::{HealthCode, Status};
use admin_error::AdminError;
use core_types::{Address, Domain};
use futures_util::future::join_all;
use mime::compose::{Body, Composer};
use queue::{ALL_DOMAINS, ROUTE_PREFIX, Routes, SavedRoute};
use relay::{Fate, Outcome};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::Tests;
use super::steps::reported;
use crate::request::context::Context;

/// How a domain's mail leaves.
pub(super) struct Way {
    /// A hash of the route's setting, so that a new password is a new way too.
    route: String,
    /// Whether a smart host sends the mail. With a mere fallback relay, most mail still leaves directly.
    pub(super) has_relay: bool,
    has_fallback: bool,
    /// The names of all routes.
    names: Vec<String>,
}

/// The result of a connection or a message.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Tested {
    /// See [`Way::route`]. The result says nothing about another route.
    route: String,
    pub(super) time: u64,
    pub(super) step: Step,
}

impl Way {
    pub(super) async fn read(context: &Context, domain: &Domain) -> Result<Self, AdminError> {
        let Routes(routes) = Routes::read(context.store.directory()).await?;
        let find = |name: &str| routes.iter().find(|saved| saved.domain == name);
        let saved = find(&format!("{SENDER_PREFIX}{domain}")).or_else(|| find(ALL_DOMAINS));
        let name = format!(
            "{ROUTE_PREFIX}{}",
            saved.map_or(ALL_DOMAINS, |saved| saved.domain.as_str())
        );
        let setting = context.store.directory().query(|reader| reader.setting(&name)).await?;
        let has_fallback = find(FALLBACK).is_some();
        Ok(Self {
            route: blake3::hash(setting.unwrap_or_default().as_bytes())
                .to_hex()
                .to_string(),
            has_relay: saved.is_some_and(is_relay),
            has_fallback,
            names: routes.iter().map(|saved| saved.domain.clone()).collect(),
        })
    }

    /// Whether mail to an address takes this way, and no route of its own domain.
    pub(super) fn leads_to(&self, to: &Address) -> bool {
        self.names.iter().all(|name| name != to.domain.as_str())
    }

    fn tested(&self, context: &Context, step: Step) -> Tested {
        Tested {
            route: self.route.clone(),
            time: context.store.clock().now().0,
            step,
        }
    }
}

impl Tested {
    pub(super) fn has_passed(&self) -> bool {
        self.step.state == StepState::Ok
    }
}

/// `listing` is the result of [`listing`].
pub(super) fn step(status: &Status, way: &Way, tests: &Tests, listing: Option<Step>) -> Step {
    let is_current = |message: &&Tested| message.route == way.route && tests.connection.is_some();
    let message = tests.message.as_ref().filter(is_current);
    let mut results = tests.connection.iter().chain(message);
    if let Some(failed) = results.find(|tested| !tested.has_passed()) {
        return failed.step.clone();
    }
    if let Some(listing) = listing {
        return listing;
    }

    let codes = [
        HealthCode::MailStuck,
        HealthCode::MailWaits,
        HealthCode::RouteUnusable,
        HealthCode::SendNoGoodUplink,
    ];
    match (reported(status, &codes), message) {
        (Some(problem), _) => Cause::QueueStuck.step().because(problem),
        (None, Some(message)) => message.step.clone().at(message.time),
        (None, None) => Cause::NotSent.step(),
    }
}

/// The failed step for the first sending address that a list of `filter.dns_lists` has.
pub(super) async fn listing(context: &Context, way: &Way, public: &PublicAddresses) -> Option<Step> {
    if way.has_relay {
        return None;
    }

    let screening = context.node.screening()?;
    let mut addresses = Vec::new();
    let mut lookups = Vec::new();
    for sender in public.outbound.iter().filter(|sender| !sender.is_metered) {
        addresses.push(sender.address);
        lookups.push(screening.lists_naming(sender.address));
    }
    let found = join_all(lookups).await;

    let (address, lists) = addresses.into_iter().zip(found).find(|(_, lists)| !lists.is_empty())?;
    let step = Cause::AddressListed.step().with("address", address.to_string());
    Some(step.with("lists", lists.join(", ")))
}

/// Tests the connection to the outside address's server again, if there is such an address.
pub(super) async fn connection(
    context: &Context,
    way: &Way,
    tests: &Tests,
    may_reuse: bool,
) -> Result<Option<Tested>, AdminError> {
    let Some((from, to)) = tests.addresses().filter(|(_, to)| way.leads_to(to)) else {
        return Ok(None);
    };
    let now = context.store.clock().now().0;
    let has_just_failed = |last: &Tested| !last.has_passed() && now.abs_diff(last.time) < FAILURE_REUSED_MILLIS;
    match &tests.connection {
        Some(last) if last.route == way.route && (may_reuse || has_just_failed(last)) => Ok(Some(last.clone())),
        _ => Ok(Some(connect(context, way, (&from, &to)).await?.0)),
    }
}

/// Tests the connection, and sends the message if that passes.
pub(super) async fn send(
    context: &Context,
    way: &Way,
    (from, to): (&Address, &Address),
) -> Result<(Tested, Option<Tested>), AdminError> {
    let (connection, is_relayed) = connect(context, way, (from, to)).await?;
    if !connection.has_passed() {
        return Ok((connection, None));
    }
    let (store, domain, relay) = (&context.store, &from.domain, context.node.relay());
    let text = format!(
        "This message shows that {domain} can send mail.\r\n\r\n\
         Please answer it. Your answer shows that {domain} can receive mail.\r\n"
    );
    let bytes = Composer::new()
        .from("", &from.to_string())
        .to(&to.to_string())
        .subject(&format!("Test message from {domain}"))
        .date(store.clock().now())
        .message_id(&format!(
            "{:032x}@{domain}",
            u128::from_be_bytes(store.entropy().bytes())
        ))
        .finish(Body::text(&text));
    // The answer may arrive before the server's reply does.
    let begun = way.tested(context, Cause::Sent.step());
    let sent = queue::send_direct_from(store, relay.as_ref(), (Some(from), to), bytes.into());
    let step = match timeout(SEND_TIME, sent).await {
        Ok(outcome) if matches!(outcome.fate, Fate::Sent { .. }) => Cause::Sent.step(),
        Ok(outcome) => failure(&outcome, is_relayed),
        Err(_) => Cause::Deferred.step().because("no answer in time"),
    };
    let step = step.with("address", to.to_string());
    Ok((connection, Some(Tested { step, ..begun })))
}

/// Goes the way of a message up to its end. Also returns whether that way is a smart host.
async fn connect(context: &Context, way: &Way, (from, to): (&Address, &Address)) -> Result<(Tested, bool), AdminError> {
    let (relay, hostname) = (context.node.relay(), context.node.hostname());
    let deadline = Instant::now() + if way.has_fallback { FALLBACK_TIME } else { CONNECT_TIME };
    let probe = queue::probe(&context.store, relay.as_ref(), &hostname, (Some(from), to), deadline).await?;
    let is_relayed = probe.route.as_ref().is_some_and(is_relay);
    let step = match &probe.failure {
        Some(outcome) => failure(outcome, is_relayed),
        None => Cause::Sent.step(),
    };
    Ok((way.tested(context, step.with("address", to.to_string())), is_relayed))
}

fn failure(outcome: &Outcome, is_relayed: bool) -> Step {
    // RFC 3463 3.5: no answer from the host, a bad connection, or the time is over.
    let is_silence = matches!(outcome.status, relay::Status(4, 4, 1))
        || matches!(outcome.status, relay::Status(4, 4, 2 | 7)) && outcome.remote.is_none();
    let cause = match outcome.fate {
        _ if is_relayed => Cause::RelayFails,
        _ if outcome.is_address_refusal => Cause::AddressRefused,
        _ if is_silence => Cause::PortBlocked,
        Fate::Never => Cause::Refused,
        Fate::Later | Fate::Sent { .. } => Cause::Deferred,
    };
    cause.step().because(&outcome.reply)
}

fn is_relay(saved: &SavedRoute) -> bool {
    saved.route.as_ref().is_ok_and(|route| route.smart_host().is_some())
}

/// Somebody waits for the page. It is enough for one address that does not answer, and a second that does.
const CONNECT_TIME: Duration = Duration::from_secs(16);
/// The fallback relay is tried only after the recipient's own servers.
const FALLBACK_TIME: Duration = Duration::from_secs(35);
const SEND_TIME: Duration = Duration::from_secs(20);
/// The check that follows a failed test message does not wait for the same timeout again.
const FAILURE_REUSED_MILLIS: u64 = 3000;
