//! The OpenID Connect client, and the validation of bearer tokens.
//!
//! A provider vouches for addresses in its own domains only. A login keeps no state on the node, so it may begin on one
//! and end on another. No URL is ever taken from a token.
//!
//! Not here: pages and sessions (crate `login`), and whether an address has an account (crate `directory`).

mod bearer;
mod claims;
mod client;
mod code_flow;
mod jwt;
mod providers;

pub use code_flow::{Begun, Choice, Realm};

use std::sync::Arc;

use core_types::{Clock, Entropy};
use directory::{Directory, LookupError, RecordError};
use outbound::https;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::providers::Stored;
}

/// The cluster's providers as this node uses them. Clones share their caches.
#[derive(Clone)]
pub struct Oidc {
    directory: Directory,
    entropy: Arc<dyn Entropy>,
    clients: Arc<client::Clients>,
}

impl Oidc {
    /// Also makes the directory accept the providers' access tokens.
    #[must_use]
    pub fn new(directory: Directory, https: https::Client, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        let clients = Arc::new(client::Clients::new(https, clock));
        directory.set_bearer_tokens(Arc::<client::Clients>::clone(&clients));
        Self {
            directory,
            entropy,
            clients,
        }
    }
}

/// Why a login or a change failed. The text contains no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// There is no such provider, or it is not used for this kind of login.
    #[error("there is no OpenID Connect provider {0:?}")]
    NoSuchProvider(String),
    /// A setting, a token or the provider's response is not acceptable.
    #[error("{0}")]
    Invalid(String),
    /// The provider does not answer properly.
    #[error("{0}")]
    Unavailable(String),
    /// The directory failed.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl From<LookupError> for Error {
    fn from(error: LookupError) -> Self {
        Self::Record(error.into())
    }
}

fn invalid(reason: &str) -> Error {
    Error::Invalid(reason.to_owned())
}

fn require(condition: bool, otherwise: &str) -> Result<(), Error> {
    if condition { Ok(()) } else { Err(invalid(otherwise)) }
}

/// The start of a text from elsewhere, quoted for a message.
fn excerpt(text: &str) -> String {
    format!("{:?}", String::from_iter(text.chars().take(200)))
}
