//! The server of the admin API, whose types are in [`admin_api`].
//!
//! Requests from the admin socket, HTTPS, the pages and background jobs all go through [`Api`]. Whoever may open the
//! socket acts as the cluster's owner.
//!
//! Not here: a way around `mailstore` and `directory`; the HTTPS listener (`admin_https`).

mod access;
mod account_search;
mod account_sizes;
mod addresses;
mod administrators;
mod app_passwords;
mod applications;
mod auditing;
mod authorize;
mod backups;
mod certificates;
mod classifier;
mod collections;
mod dkim;
mod dns;
mod filter;
mod group_requests;
mod handlers;
mod hold;
mod http;
mod jobs;
mod ldap;
mod login_sources;
mod mirrors;
mod new_account;
mod new_groups;
mod nodes;
mod oidc_providers;
mod operations;
mod pipeline;
mod queues;
mod rebalance;
mod refusals;
mod relocations;
mod replica;
mod reports;
mod restart;
mod restore;
mod retention;
mod router;
mod routes;
mod scanners;
mod scram;
mod search;
mod senders;
mod server;
mod settings;
mod shares;
mod sieve;
mod sites;
mod storage;
mod system_state;
mod tenants;
mod test_message;
#[cfg(test)]
mod testing;
pub mod token_store;
mod tokens;
mod trace;
mod transfer;
mod upgrade;

pub use admin_error::{AdminError, Kind};
pub use backups::backup_health;
pub use dns::DomainDns;
pub use group_requests::{GroupService, GroupSummary, remote_summary, site_groups};
pub use hold::serve_hold_list;
pub use http::{forward, serve_socket};
pub use operations::{ApprovedJob, Operations};
pub use pipeline::Api;
pub use retention::RetentionService;
pub use server::{Node, serve};
pub use storage::Storage;
