//! LDAP directories as the source of users, passwords, aliases, groups and quotas.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An LDAP directory and the domains that it supplies. A filter or attribute that is `null` is the preset's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LdapSource {
    /// Its name.
    pub name: String,
    /// The kind of server.
    pub preset: LdapPreset,
    /// Replicas in the order of preference: `ldaps://HOST`, or `ldap://HOST` for StartTLS.
    pub urls: Vec<String>,
    /// The certificate authorities to trust instead of the public ones, in PEM.
    pub ca_certificate: Option<String>,
    /// The SHA-256 fingerprints of the only certificates to accept, instead of trusting authorities.
    pub fingerprints: Vec<String>,
    /// The service account that searches. Without one, searches are anonymous.
    pub bind_dn: Option<String>,
    /// Where users are searched.
    pub base_dn: String,
    /// Where groups are searched, if elsewhere.
    pub group_base_dn: Option<String>,
    /// The local domains that it supplies. Other addresses are ignored.
    pub domains: Vec<String>,
    /// Selects the users.
    pub user_filter: Option<String>,
    /// Selects the groups.
    pub group_filter: Option<String>,
    /// Holds the address of a user or group.
    pub mail_attribute: Option<String>,
    /// Holds further addresses.
    pub alias_attribute: Option<String>,
    /// Holds a user's quota.
    pub quota_attribute: Option<String>,
    /// The quota of users without that attribute.
    pub default_quota_bytes: Option<u64>,
    /// The time between two syncs; 5 minutes by default.
    pub interval_seconds: Option<u64>,
    /// Whether existing accounts, aliases and lists with the same addresses are taken over.
    pub adopt: bool,
}

/// The kind of an LDAP server, which gives the default filters and attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LdapPreset {
    /// Active Directory or Samba.
    #[serde(rename = "active-directory")]
    ActiveDirectory,
    /// FreeIPA.
    FreeIpa,
    /// OpenLDAP.
    #[default]
    OpenLdap,
}

impl LdapPreset {
    /// Its JSON name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ActiveDirectory => "active-directory",
            Self::FreeIpa => "freeipa",
            Self::OpenLdap => "openldap",
        }
    }
}

impl FromStr for LdapPreset {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "active-directory" | "ad" => Ok(Self::ActiveDirectory),
            "freeipa" => Ok(Self::FreeIpa),
            "openldap" => Ok(Self::OpenLdap),
            _ => Err("expected active-directory, freeipa or openldap".to_owned()),
        }
    }
}

/// For [`crate::endpoints::SET_LDAP_SOURCE`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewLdapSource {
    /// The source.
    pub source: LdapSource,
    /// The service account's password. `null` keeps the stored one, unless a server is new.
    pub bind_password: Option<String>,
    /// Whether a source of this name is replaced.
    pub replace: bool,
    /// Store nothing.
    pub dry_run: bool,
}

/// A source in a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LdapStatus {
    /// The source.
    pub source: LdapSource,
    /// Whether a sync was asked for and has not ended.
    pub pending: bool,
    /// When the last sync ended, in milliseconds since 1970.
    pub synced: Option<u64>,
    /// Its result, with only the first changes and skipped entries.
    pub report: LdapReport,
}

/// What a sync did, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LdapReport {
    /// The users with an address in the source's domains.
    pub users: u64,
    /// The groups with such an address.
    pub groups: u64,
    /// The number of changes.
    pub change_count: u64,
    /// The changes.
    pub changes: Vec<LdapChange>,
    /// The number of changes of user groups, which `change_count` leaves out.
    pub user_group_change_count: u64,
    /// Those changes: `add_group`, `change_group` or `remove_group`.
    pub user_group_changes: Vec<LdapChange>,
    /// The number of entries and values that cannot be used, and of members that are left out of lists.
    pub skipped_count: u64,
    /// Each with its reason.
    pub skipped: Vec<String>,
    /// Why removals are withheld, if they are.
    pub withheld: Option<String>,
    /// Why the sync, or a part of it, failed.
    pub error: Option<String>,
}

/// One change of a sync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LdapChange {
    /// `add_account`, `adopt_account`, `rename_account`, `update_account`, `disable_account`, `enable_account`,
    /// `set_alias`, `remove_alias`, `add_list`, `change_list`, `remove_list`, `set_login_name` or `remove_login_name`.
    pub action: String,
    /// The account, alias, list, login name or group.
    pub address: String,
    /// The old address of a renamed account or group.
    pub previous: Option<String>,
}

impl fmt::Display for LdapChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (action, address) = (self.action.replace('_', " "), &self.address);
        match &self.previous {
            Some(previous) => write!(f, "{action} {previous} to {address}"),
            None => write!(f, "{action} {address}"),
        }
    }
}

/// For [`crate::endpoints::SYNC_LDAP_SOURCE`] and [`crate::endpoints::PREVIEW_LDAP_SYNC`]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LdapSync {
    /// Also carry out the removals that are withheld.
    pub force: bool,
    /// Give an account to a new entry that has its address, if its own entry is gone.
    pub relink: bool,
}

/// The test of one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LdapServerTest {
    /// The server.
    pub url: String,
    /// The entries that match the user filter.
    pub users: u64,
    /// Why it failed.
    pub error: Option<String>,
}

/// An account's LDAP entry, as of the last sync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LdapLink {
    /// The entry's name.
    pub dn: String,
    /// Its permanent id, or nothing if the server shows none.
    pub id: Vec<u8>,
    /// When its password last changed, in the server's notation. A new value ends the account's sessions.
    pub credential_changed: String,
    /// Its quota.
    pub quota_bytes: Option<u64>,
    /// Whether the sync has disabled the account.
    pub disabled: bool,
    /// Whether the last sync has not found the entry, but has withheld its removals. App passwords are then suspended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
    /// The person's name.
    pub name: String,
    /// The phone number at work.
    pub phone: String,
    /// The mobile number.
    pub mobile: String,
}
