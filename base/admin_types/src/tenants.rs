//! Tenants, their quotas, branding and usage.
//!
//! A tenant's name is its path in the tree, such as `acme/sales`. `None` stands for the cluster, which is the root.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether `inner` is `outer` or below it.
#[must_use]
pub fn contains(outer: Option<&str>, inner: Option<&str>) -> bool {
    outer.is_none_or(|outer| inner.is_some_and(|inner| ancestors(inner).any(|name| name == outer)))
}

/// The tenant directly above.
#[must_use]
pub fn parent(name: &str) -> Option<&str> {
    name.rsplit_once('/').map(|(parent, _)| parent)
}

/// A tenant and those above it, the nearest first.
pub fn ancestors(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| parent(name))
}

/// The domains of a subtree, each with the time from which its mail is the subtree's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings(pub BTreeMap<String, u64>);

impl Holdings {
    /// Whether what happened in a domain at a time is the subtree's.
    #[must_use]
    pub fn had(&self, domain: &str, time: u64) -> bool {
        self.0.get(domain).is_some_and(|since| *since <= time)
    }
}

/// A customer, or a part of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Tenant {
    /// Its path in the tree, such as `acme/sales`.
    pub name: String,
    /// What it may use, together with the tenants below it.
    #[serde(default)]
    pub quota: TenantQuota,
}

/// The limits of a tenant; `null` is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TenantQuota {
    /// The number of domains.
    pub domains: Option<u64>,
    /// The number of accounts.
    pub accounts: Option<u64>,
    /// The sum of the accounts' quotas.
    pub storage_bytes: Option<u64>,
    /// The quota of a new account that is given none.
    pub default_account_bytes: Option<u64>,
    /// Whether its owners may add any free domain, and not only subdomains of theirs.
    pub any_domain: bool,
}

/// Names a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantChoice {
    /// The tenant; `null` for the caller's own, which may be the cluster.
    pub tenant: Option<String>,
}

/// How the pages look for a tenant. What is `null` is inherited from the tenant above.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Branding {
    /// The name in the header.
    pub name: Option<String>,
    /// A PNG, JPEG, GIF, WebP or SVG image of up to 45 KiB, as a `data:` URL in base64.
    pub logo: Option<String>,
    /// The colour of links and buttons, as `#rrggbb`.
    pub color: Option<String>,
    /// The colour of the header, as `#rrggbb`.
    pub header_color: Option<String>,
}

/// For `endpoints::SET_BRANDING`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BrandingChange {
    /// As in [`TenantChoice`].
    pub tenant: Option<String>,
    /// Replaces its branding.
    pub branding: Branding,
}

/// What a tenant and those below it use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageReport {
    /// When the oldest size was measured, in milliseconds since 1970.
    pub measured: u64,
    /// The total first; then each tenant, followed by its domains.
    pub rows: Vec<Usage>,
}

/// What a domain, or a tenant with those below it, uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// The tenant; `null` for the cluster.
    pub tenant: Option<String>,
    /// The domain; `null` in a tenant's total.
    pub domain: Option<String>,
    /// Domains.
    pub domains: u64,
    /// Accounts.
    pub accounts: u64,
    /// Messages in their mailboxes.
    pub messages: u64,
    /// What counts against their quotas.
    pub used_bytes: u64,
    /// The sum of their quotas.
    pub allocated_bytes: u64,
    /// Accounts without a quota.
    pub unlimited_accounts: u64,
    /// Accounts whose sizes are missing, because their site has not answered.
    pub unmeasured_accounts: u64,
    /// The tenant's limits.
    pub quota: TenantQuota,
}

impl UsageReport {
    /// The report as CSV (RFC 4180). Names of tenants and domains start with a letter or digit and need no quotes.
    #[must_use]
    pub fn to_csv(&self) -> String {
        let mut csv = "tenant,domain,domains,accounts,messages,used_bytes,allocated_bytes,unlimited_accounts,\
                       unmeasured_accounts,quota_domains,quota_accounts,quota_storage_bytes\r\n"
            .to_owned();
        for row in &self.rows {
            let names = [&row.tenant, &row.domain].map(|name| name.clone().unwrap_or_default());
            let counts = [
                row.domains,
                row.accounts,
                row.messages,
                row.used_bytes,
                row.allocated_bytes,
                row.unlimited_accounts,
                row.unmeasured_accounts,
            ];
            let limits = [row.quota.domains, row.quota.accounts, row.quota.storage_bytes];
            let numbers = counts.into_iter().map(Some).chain(limits);
            let numbers = numbers.map(|number| number.map(|number| number.to_string()).unwrap_or_default());
            csv.push_str(&names.into_iter().chain(numbers).collect::<Vec<_>>().join(","));
            csv.push_str("\r\n");
        }
        csv
    }
}
