//! Routes: how mail for other domains leaves.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For `endpoints::ROUTES`, and the body of `endpoints::SET_ROUTE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The recipients' domain, `from:` and the senders' domain, or `*` for all other mail.
    pub domain: String,
    /// `smtps://user:password@host:465`, `smtp+starttls://...`, `smtp://host` or `mx:`. An answer has `***` for the password.
    pub route: String,
    /// Why it is not used. It is ignored in a request.
    #[serde(default)]
    pub problem: Option<String>,
}

/// For `endpoints::TEST_ROUTE`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RouteTest {
    /// Whom mail would be for.
    pub to: String,
    /// From whom; nothing for the null reverse-path.
    #[serde(default)]
    pub from: Option<String>,
}

/// The answer to `endpoints::TEST_ROUTE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteTested {
    /// The domain whose route counts; `*`, or nothing where no route is set.
    pub route_of: Option<String>,
    /// The route, with `***` for a password; `local` for an address of a local domain.
    pub route: String,
    /// Whether the sender and the recipient were accepted. A message's content may still be refused.
    pub taken: bool,
    /// What it said, or what went wrong on the way, when it would not.
    pub reply: Option<String>,
    /// The server that said it.
    pub remote: Option<String>,
    /// The DNS names of the DKIM keys that sign this mail.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dkim_keys: Vec<String>,
    /// What the test does not cover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl RouteTested {
    /// The `route` of an address in a local domain.
    pub const LOCAL: &str = "local";
}

/// For `endpoints::TEST_UPLINKS`: one for each uplink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UplinkTested {
    /// Whose it is.
    pub node: u64,
    /// Its name.
    pub uplink: String,
    /// The name that is said in EHLO.
    pub hostname: String,
    /// The domain's mail server or the smart host that took its connection, as `name [address]:port`.
    pub reached: Option<String>,
    /// What is wrong with its names in DNS, and why there was no connection; nothing where it is good.
    pub troubles: Vec<String>,
    /// Whether mail gets in by it; nothing where no other site can tell.
    pub inbound: Option<Inbound>,
}

/// Port 25 of an uplink, as another site sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inbound {
    /// Whether a mail server greets there.
    pub open: bool,
    /// The uplink's public address.
    pub address: String,
    /// The node that connected.
    pub seen_by: u64,
}
