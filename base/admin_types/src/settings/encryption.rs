//! The settings that make encryption at rest a rule of the cluster.

use super::{Definition, Scope, Unset, ValueType};

/// The switch for the rule. A first node with a key turns it on.
pub const ENCRYPTION_REQUIRED: Definition = Definition {
    name: "encryption.required",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::Means("off"),
    secret: false,
    help: "Whether a new node needs a key for encryption at rest, and only nodes with a key move mail to a cold tier.",
    guide: "guides/encryption-at-rest.md#require-encryption",
};

/// The administrator's consent to nodes without a key.
pub const PLAIN_NODES: Definition = Definition {
    name: "encryption.plain_nodes",
    scope: Scope::Cluster,
    value: ValueType::Text("names of nodes, with commas between"),
    default: Unset::Means("none"),
    secret: false,
    help: "The nodes that may join and run without a key for encryption at rest. They raise no warning.",
    guide: "guides/encryption-at-rest.md#allow-a-plain-node",
};

/// Whether a value of [`PLAIN_NODES`] has a node's name.
#[must_use]
pub fn is_plain_node(list: Option<&str>, name: &str) -> bool {
    list.is_some_and(|list| list.split(',').any(|item| item.trim() == name))
}
