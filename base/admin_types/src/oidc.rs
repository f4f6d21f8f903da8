//! OpenID Connect providers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An OpenID Connect provider.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OidcProvider {
    /// Its name: lower-case letters, digits, `-` and `_`.
    pub name: String,
    /// The issuer's `https` URL, below which the discovery document is.
    pub issuer: String,
    /// The client ID that the provider has given this cluster.
    pub client_id: String,
    /// The client secret, which is never listed. Without the field the stored one is kept; an empty one removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<String>,
    /// The domains whose addresses it may log in.
    pub domains: Vec<String>,
    /// What the login page calls it (default: its name).
    #[serde(default)]
    pub label: Option<String>,
    /// Whether users log in to the web pages with it.
    #[serde(default)]
    pub users: bool,
    /// Whether administrators log in to the console with it.
    #[serde(default)]
    pub administrators: bool,
    /// Whether the mail protocols accept its access tokens.
    #[serde(default)]
    pub mail: bool,
    /// The audiences of which an access token must name one (default: the client ID).
    #[serde(default)]
    pub audiences: Vec<String>,
    /// A claim that is trusted as the address (default: `email`, if the provider marks it as verified).
    #[serde(default)]
    pub address_claim: Option<String>,
    /// The certificates, in PEM, of a private authority that has signed the provider's TLS certificate.
    #[serde(default)]
    pub ca_certificates: Option<String>,
}
