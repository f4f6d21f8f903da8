//! The queue's worker: mail for mailboxes here that could not take it at once, and mail to other domains: retries, back-off,
//! expiry, delivery status notifications.
//!
//! The entries live in the state of mailbox groups (crate `state`); the leader of a group works them. An attempt is
//! announced in the group's log before it begins, so that no two nodes try at once. A delivery into a mailbox here
//! repeats the GUID that the message got at its end of data: whatever is tried twice is delivered once. Another server gets a
//! message twice only where nobody knows whether it took the first.
//!
//! Not here: the rows and their rules, connections to other servers (crate `relay`).

mod arrived;
mod attempt;
mod batch;
mod body;
mod claim;
mod concern;
mod counters;
mod departures;
mod direct;
mod dsn;
mod due;
mod fallback;
mod finish;
mod identity;
mod keeper;
mod lease;
pub mod lists;
mod local;
mod oauth;
mod paced;
mod permission;
mod probe;
mod rate_limit;
mod reconnect;
mod remote;
mod replies;
mod report;
mod route;
mod routes;
mod scan;
mod schedule;
mod scheduler;
mod senders;
mod signatures;
mod split;
#[cfg(feature = "testing")]
pub mod testing;
mod times;
mod transfer;
mod undeliverable;
mod verification;
mod worker;

pub use attempt::report_name;
pub use claim::{awaits_takeover, has_mail_for_takeover};
pub use concern::Concern;
pub use counters::{Counters, Counts};
pub use departures::{Answer, Departure, Departures};
pub use direct::{send_direct, send_direct_from};
pub use dsn::{Action, Origin, Reported, Returned, StatusReport};
pub use oauth::{AccessTokens, prune_refresh_tokens};
pub use probe::{Probe, probe};
pub use rate_limit::{PACE_PREFIX, parse_rate_limit};
pub use relay::Status;
pub use report::{Elsewhere, Reporter};
pub use route::{ROUTE_PREFIX, RouteError, RouteSpec, format_route, parse_route};
pub use routes::{ALL_DOMAINS, Routes, SavedRoute};
pub use scan::{
    ALL_ENTRIES, LATE_HERE, MANY_DOMAINS, QueueSummary, STUCK_ATTEMPTS_MIN, Scanner, Seen, Standing, StuckRoute,
    Undelivered, filter_reason, for_each_entry,
};
pub use senders::rewrite_from;
pub use split::is_relay_domain;
pub use undeliverable::owners_of;
pub use verification::{RecipientVerifier, Verified, is_unknown_recipient};
pub use worker::{Worker, run};

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::oauth::RefreshToken;
}
