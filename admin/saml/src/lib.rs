//! The SAML 2.0 service provider: the Web Browser SSO profile, with requests by HTTP-Redirect and responses by
//! HTTP-POST.
//!
//! With a quorum, a login may begin on one node and end on another. Assertions are read only from the
//! bytes that `xmlsec1` reports as signed. No URL or key is ever taken from a response.
//!
//! Not here: canonicalisation and cryptography (`xmlsec1`), pages and sessions (crate `login`), and single logout.

mod assertion;
mod encryption;
#[doc(hidden)]
pub mod fuzzing;
mod key_transport;
mod login;
mod metadata;
mod providers;
mod signature;
mod spent;
mod xml;
mod xmlsec;

pub use assertion::Assertion;

use std::sync::Arc;

use core_types::{Clock, Entropy};
use directory::Directory;
use outbound::https;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::encryption::EncryptionKey;
    pub use crate::providers::Stored;
    pub use crate::spent::SpentAssertions;
}

/// The cluster's identity providers as this node uses them.
#[derive(Clone)]
pub struct Saml {
    directory: Directory,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    fetcher: Arc<metadata::Fetcher>,
    pinned: Arc<spent::Pinned>,
    queues: Arc<xmlsec::Queues>,
}

impl Saml {
    /// Needs `xmlsec1` only once there is a provider.
    #[must_use]
    pub fn new(directory: Directory, https: https::Client, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            pinned: Arc::new(spent::Pinned::new(&*entropy)),
            queues: Arc::default(),
            directory,
            clock,
            entropy,
            fetcher: Arc::new(metadata::Fetcher::new(https)),
        }
    }
}
