//! The paged listing of accounts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Account;

/// For [`crate::endpoints::SEARCH_ACCOUNTS`]. An account must match every value that is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AccountSearch {
    /// A part of the address, in any case.
    pub query: Option<String>,
    /// Its domain.
    pub domain: Option<String>,
    /// Its tenant, or one above it.
    pub tenant: Option<String>,
    /// The size of the page: 50 by default, and at most 1,000.
    pub limit: Option<usize>,
    /// `next` of the previous page.
    pub after: Option<String>,
}

/// One page of accounts, ordered by domain and local part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountPage {
    /// The matches on all pages.
    pub total: u64,
    /// This page.
    pub accounts: Vec<Account>,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
}
