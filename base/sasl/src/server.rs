//! The mechanisms that one connection offers.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::exchange::{Exchange, State};
use crate::scram::Start;
use crate::verifier::{Realm, hmac};

/// The channel bindings of a TLS connection (RFC 5056): each type's name, and its data.
pub type ChannelBindings = Vec<(&'static str, Vec<u8>)>;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// The name and the password, each after a prompt.
    Login,
    /// RFC 7677.
    Scram,
    /// The same with channel binding.
    ScramPlus,
    /// RFC 7628.
    OAuthBearer,
    /// Its predecessor.
    XOAuth2,
}

impl Mechanism {
    /// Its registered name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Login => "LOGIN",
            Self::Scram => "SCRAM-SHA-256",
            Self::ScramPlus => "SCRAM-SHA-256-PLUS",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::XOAuth2 => "XOAUTH2",
        }
    }
}

/// What one connection offers; by default PLAIN and LOGIN. STARTTLS needs a new one.
#[derive(Default)]
pub struct Server {
    scram: Option<Box<Scram>>,
    takes_tokens: bool,
}

struct Scram {
    realm: Realm,
    seed: [u8; 32],
    bindings: ChannelBindings,
}

impl Server {
    /// Also offers SCRAM, and its PLUS variant if there are bindings. Nonces derive from the random `seed`.
    #[must_use]
    pub fn with_scram(realm: Realm, seed: [u8; 32], bindings: ChannelBindings) -> Self {
        let scram = Some(Box::new(Scram { realm, seed, bindings }));
        Self {
            scram,
            takes_tokens: false,
        }
    }

    /// Also offers OAUTHBEARER and XOAUTH2.
    #[must_use]
    pub fn with_tokens(mut self) -> Self {
        self.takes_tokens = true;
        self
    }

    /// What to advertise.
    #[must_use]
    pub fn mechanisms(&self) -> &'static [Mechanism] {
        use Mechanism::{Login, OAuthBearer, Plain, Scram, ScramPlus, XOAuth2};
        let has_bindings = self.scram.as_ref().map(|scram| !scram.bindings.is_empty());
        match (has_bindings, self.takes_tokens) {
            (None, false) => &[Plain, Login],
            (None, true) => &[Plain, Login, OAuthBearer, XOAuth2],
            (Some(false), false) => &[Plain, Login, Scram],
            (Some(false), true) => &[Plain, Login, Scram, OAuthBearer, XOAuth2],
            (Some(true), false) => &[Plain, Login, Scram, ScramPlus],
            (Some(true), true) => &[Plain, Login, Scram, ScramPlus, OAuthBearer, XOAuth2],
        }
    }

    /// The names of [`Self::mechanisms`], with blanks between.
    #[must_use]
    pub fn names(&self) -> String {
        Vec::from_iter(self.mechanisms().iter().map(|mechanism| mechanism.name())).join(" ")
    }

    /// Begins an exchange; `None` if no mechanism of this name is offered.
    pub fn start(&mut self, name: &[u8]) -> Option<Exchange> {
        let mut offered = self.mechanisms().iter().copied();
        let mechanism = offered.find(|mechanism| mechanism.name().as_bytes().eq_ignore_ascii_case(name))?;
        Some(Exchange::new(match mechanism {
            Mechanism::Plain => State::Plain,
            Mechanism::Login => State::LoginName,
            Mechanism::OAuthBearer => State::OAuthBearer,
            Mechanism::XOAuth2 => State::XOAuth2,
            Mechanism::Scram | Mechanism::ScramPlus => {
                let scram = self.scram.as_mut()?;
                scram.seed = hmac(&scram.seed, b"next");
                State::ScramFirst(Start {
                    realm: scram.realm.clone(),
                    nonce: STANDARD.encode(hmac(&scram.seed, b"nonce").split_at(NONCE_BYTES).0),
                    bindings: scram.bindings.clone(),
                    is_plus: mechanism == Mechanism::ScramPlus,
                })
            }
        }))
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Server({})", self.names())
    }
}

/// The server's part of a nonce. A multiple of three needs no padding.
const NONCE_BYTES: usize = 18;
