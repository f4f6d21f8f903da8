//! Values that a node checks without storing them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::CHECK_VALUES`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ValueCheck {
    /// What the value is for.
    pub kind: ValueKind,
    /// The name of the setting or profile field, or the address of the account that forwards.
    #[serde(default)]
    pub name: String,
    /// The value.
    pub value: String,
}

/// What a value is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ValueKind {
    /// A setting or route. The domains and recipients that it names need not exist yet.
    Setting,
    /// A tenant's name, as it is stored.
    Tenant,
    /// An administrator's name, as it is stored.
    Administrator,
    /// An account's name or phone number.
    Profile,
    /// A footer's text.
    FooterText,
    /// A footer's HTML.
    FooterHtml,
    /// A share's letters.
    Rights,
    /// An outside address to which an account, which need not exist yet, forwards.
    Forwarding,
}

/// The verdict on a [`ValueCheck`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckedValue {
    /// The value as it would be listed afterwards; empty if it is refused.
    pub value: String,
    /// Why it would be refused.
    pub problem: Option<String>,
}
