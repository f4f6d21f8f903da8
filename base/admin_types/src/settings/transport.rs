//! The settings of outbound TLS and of reports.

use super::{Definition, Scope, Unset, ValueType};

/// The enforcement of DANE and MTA-STS.
pub const ENFORCE_TLS_POLICIES: Definition = Definition {
    name: "tls.enforce_policies",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::InitiallyOn,
    secret: false,
    help: "Whether mail is deferred if a server fails its DANE or MTA-STS policy. If off, the failure is only recorded.",
    guide: "guides/outbound-tls.md#enforcement",
};

/// The exceptions from it.
pub const TLS_EXEMPT: Definition = Definition {
    name: "tls.exempt",
    scope: Scope::Domain,
    value: ValueType::Switch,
    default: Unset::Means("off"),
    secret: false,
    help: "Whether a domain's DANE and MTA-STS failures are only recorded, although policies are enforced.",
    guide: "guides/outbound-tls.md#enforcement",
};

/// The ban on clear text.
pub const TLS_REQUIRED: Definition = Definition {
    name: "tls.required",
    scope: Scope::Domain,
    value: ValueType::Switch,
    default: Unset::Means("off"),
    secret: false,
    help: "Whether mail to a domain or smart host is deferred instead of being sent in clear text.",
    guide: "guides/outbound-tls.md#never-sending-in-clear-text",
};

/// The address for reports.
pub const REPORTS_ADDRESS: Definition = Definition {
    name: "reports.address",
    scope: Scope::Cluster,
    value: ValueType::Address,
    default: Unset::Means("none"),
    secret: false,
    help: "The local address that receives DMARC and TLS reports, and from which this cluster's reports are sent.",
    guide: "guides/reports.md#receiving-reports",
};

/// The sending of reports.
pub const SEND_REPORTS: Definition = Definition {
    name: "reports.send",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::Means("off"),
    secret: false,
    help: "Whether daily DMARC and TLS reports are sent to the domains that ask for them. It needs `reports.address`.",
    guide: "guides/reports.md#sending-reports",
};
