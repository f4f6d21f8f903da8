//! Certificates by ACME (RFC 8555): one per host name, so that a name that cannot be validated affects no other. Mail
//! hosts have a second one, with an RSA key.
//!
//! Every node runs a [`Manager`]. It serves the certificates of the local directory replica, and orders one that is due
//! if it gets the cluster's lease. A renewal keeps its key, so TLSA records stay valid.
//!
//! Not here: the HTTP listener, which asks [`http_response`]; DNS servers, which ask [`Records`].

mod binding;
mod client;
mod lease;
mod manager;
mod plan;
mod publish;
mod records;
mod renewal;
mod rotation;
mod status;

pub use binding::decode_mac_key;
pub use client::Client;
pub use manager::{Dependencies, Front, Manager, RsaKeys};
pub use plan::parse_names;
pub use publish::{Records, http_response};
pub use renewal::{InfoError, RenewalInfo};
pub use rotation::{KeyState, keys, request_rotation};
pub use status::{Health, RenewError, list, request_renewal};

use std::time::Duration;

use async_trait::async_trait;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::client::ZoneProvider;
    pub use crate::lease::LeaseRecord;
    pub use crate::records::{Account, Certificate, Report};
}

/// A certificate authority.
#[async_trait]
pub trait Authority: Send + Sync {
    /// Proves control of the name, and returns the chain in PEM.
    ///
    /// # Errors
    /// [`OrderError`].
    async fn issue(&self, order: &Order<'_>) -> Result<String, OrderError>;

    /// Asks the authority with this directory URL when to renew a chain in PEM (RFC 9773).
    ///
    /// # Errors
    /// [`InfoError`].
    async fn renewal_info(&self, url: &str, chain: &str, now: u64) -> Result<RenewalInfo, InfoError>;

    /// Has the authority with this directory URL revoke a certificate in PEM, whose key has leaked (RFC 8555 7.6).
    ///
    /// # Errors
    /// [`OrderError`].
    async fn revoke(&self, url: &str, certificate: &str, now: u64) -> Result<(), OrderError>;
}

/// What to ask an [`Authority`] for.
pub struct Order<'a> {
    name: &'a str,
    key: &'a records::Key,
    /// The key replaces another.
    is_new_key: bool,
    /// The chain that is renewed, if the same authority issued it.
    replaces: Option<&'a str>,
    plan: &'a plan::Plan,
    lease: &'a lease::Lease,
    began: u64,
}

/// Why an order failed.
#[derive(Debug)]
pub struct OrderError {
    reason: String,
    /// How long the authority wants to be left alone.
    retry_after: Duration,
}

impl OrderError {
    fn new(reason: impl ToString) -> Self {
        Self {
            reason: reason.to_string(),
            retry_after: Duration::ZERO,
        }
    }
}

/// Times in records are milliseconds.
const MINUTE: u64 = 60 * 1000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
