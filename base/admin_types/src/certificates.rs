//! ACME certificates and the MTA-STS policy that the cluster serves: requests, responses and settings.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{Definition, Scope, Unset, ValueType};

/// For `endpoints::CERTIFICATES`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificates {
    /// The URL of the CA's directory; `null` while ACME is off.
    pub directory: Option<String>,
    /// By name.
    pub certificates: Vec<Certificate>,
    /// The additional certificates for clients that cannot use ECDSA, by name.
    #[serde(default)]
    pub rsa_certificates: Vec<Certificate>,
}

/// The certificate for one host name. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// The host name.
    pub name: String,
    /// `pending`, `ordering`, `valid`, `failing`, `expired`, or `unused` if it is no longer renewed.
    pub state: String,
    /// When it expires; `null` before the first is issued.
    pub expires: Option<u64>,
    /// When it is ordered next.
    pub next_order: Option<u64>,
    /// The SHA-256 hash of its public key, as in a TLSA record.
    pub key_sha256: Option<String>,
    /// The node that is ordering it.
    pub ordering_node: Option<u64>,
    /// Why the last order failed.
    pub error: Option<String>,
    /// The page on which the authority explains the time of renewal that it suggests.
    #[serde(default)]
    pub explanation_url: Option<String>,
}

impl Certificates {
    /// All certificates by name, each with the name to show for it.
    #[must_use]
    pub fn labelled(&self) -> BTreeMap<String, &Certificate> {
        let rsa = self.rsa_certificates.iter().map(|it| (rsa_label(&it.name), it));
        self.certificates
            .iter()
            .map(|it| (it.name.clone(), it))
            .chain(rsa)
            .collect()
    }
}

/// How lists and messages name the RSA certificate of a host.
#[must_use]
pub fn rsa_label(name: &str) -> String {
    format!("{name} (RSA)")
}

/// For `endpoints::RENEW_CERTIFICATES`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Renew {
    /// The host name; `null` for all.
    pub name: Option<String>,
    /// Whether to change to the next key.
    #[serde(default)]
    pub new_key: bool,
}

/// The directory of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The switch of ACME.
pub const ACME_DIRECTORY: Definition = Definition {
    name: "acme.directory",
    scope: Scope::Cluster,
    value: ValueType::HttpsUrl,
    default: Unset::Means("none, and no certificates are ordered"),
    secret: false,
    help: "The ACME directory of the certificate authority. Setting it accepts the authority's terms of service.",
    guide: "guides/https-and-certificates.md#certificates-by-acme",
};

/// The contact of the ACME account.
pub const ACME_CONTACT: Definition = Definition {
    name: "acme.contact",
    scope: Scope::Cluster,
    value: ValueType::Address,
    default: Unset::Means("none"),
    secret: false,
    help: "The address at which the certificate authority can reach you.",
    guide: "guides/https-and-certificates.md#certificates-by-acme",
};

/// The type of challenge.
pub const ACME_CHALLENGE: Definition = Definition {
    name: "acme.challenge",
    scope: Scope::Cluster,
    value: ValueType::OneOf(&["http-01", "dns-01"]),
    default: Unset::Means("`http-01` if a node has `listen.http`, otherwise `dns-01`"),
    secret: false,
    help: "How the cluster proves to the certificate authority that a name is its own.",
    guide: "guides/https-and-certificates.md#certificates-by-acme",
};

/// The key identifier of an external account binding (RFC 8555 7.3.4).
pub const ACME_EAB_KEY_ID: Definition = Definition {
    name: "acme.eab_key_id",
    scope: Scope::Cluster,
    value: ValueType::Text("the key identifier from the certificate authority, without spaces"),
    default: Unset::Means("none"),
    secret: false,
    help: "The key identifier for a certificate authority that demands an external account binding.",
    guide: "guides/https-and-certificates.md#external-account-binding",
};

/// The MAC key of that binding.
pub const ACME_EAB_MAC_KEY: Definition = Definition {
    name: "acme.eab_mac_key",
    value: ValueType::Text("the MAC key from the certificate authority, in base64url or base64"),
    secret: true,
    help: "The secret key of the external account binding.",
    ..ACME_EAB_KEY_ID
};

/// The certificate profile.
pub const ACME_PROFILE: Definition = Definition {
    name: "acme.profile",
    scope: Scope::Cluster,
    value: ValueType::Text("the name of one of the certificate authority's profiles, without spaces"),
    default: Unset::Means("none, and the authority chooses"),
    secret: false,
    help: "The profile that certificates are ordered with. It decides their lifetime and their extensions.",
    guide: "guides/https-and-certificates.md#profiles",
};

/// More names.
pub const ACME_EXTRA_NAMES: Definition = Definition {
    name: "acme.extra_names",
    scope: Scope::Cluster,
    value: ValueType::HostNames,
    default: Unset::Means("none"),
    secret: false,
    help: "Further host names to order certificates for.",
    guide: "guides/https-and-certificates.md#names",
};

/// The switch for RSA certificates.
pub const ACME_RSA: Definition = Definition {
    name: "acme.rsa",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::Means("on"),
    secret: false,
    help: "Whether mail hosts also get an RSA certificate, for clients that cannot use ECDSA.",
    guide: "guides/https-and-certificates.md#rsa-certificates",
};

/// Fewer names.
pub const ACME_SKIP_NAMES: Definition = Definition {
    name: "acme.skip_names",
    scope: Scope::Cluster,
    value: ValueType::HostNames,
    default: Unset::Means("none"),
    secret: false,
    help: "Host names not to order certificates for. A domain stands for all names in it.",
    guide: "guides/https-and-certificates.md#names",
};

/// The mode of the cluster's own MTA-STS policy.
pub const MTA_STS_MODE: Definition = Definition {
    name: "mta_sts.served_mode",
    scope: Scope::Cluster,
    value: ValueType::OneOf(&["testing", "enforce", "none"]),
    default: Unset::Means("`testing`"),
    secret: false,
    help: "The mode of the MTA-STS policy that the cluster serves for its domains.",
    guide: "guides/https-and-certificates.md#the-mta-sts-policy",
};
