//! The admin API: what the command line asks a node, over HTTP on the unix socket in its data directory.
//!
//! The socket's permissions are the authority: whoever may open it is the node's administrator. Every answer is JSON; its
//! shapes ([`admin_api`]) are documented and tested. Health is a list of coded checks, each with one sentence that says what to
//! do.
//!
//! Not here: a way around `mailstore` and `directory`; HTTPS and tokens for remote administration.

mod access;
mod addresses;
mod backups;
mod certificates;
mod classifier;
mod dkim;
mod dns;
mod error;
mod filter;
mod handlers;
mod hold;
mod mirrors;
mod new_account;
mod nodes;
mod queues;
mod refusals;
mod relocations;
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
#[cfg(test)]
mod testing;
mod trace;
mod transfer;
mod upgrade;

pub use backups::backup_health;
pub use dns::DomainDns;
pub use error::{AdminError, Kind};
pub use hold::serve_hold_list;
pub use retention::RetentionService;
pub use server::{Node, serve};
pub use storage::Storage;
