//! The settings of the global address book.

use super::{Definition, Scope, Unset, ValueType};

/// The switch. An upgrade leaves it off, since the users of a domain may be strangers to each other.
pub const GLOBAL_ADDRESS_BOOK: Definition = Definition {
    name: "global_address_book.enabled",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::InitiallyOn,
    secret: false,
    help: "Whether users get an address book with the accounts of their tenant, or of their domain if it has no tenant.",
    guide: "guides/contacts.md#the-global-address-book",
};

/// The domains that take no part.
pub const GLOBAL_ADDRESS_BOOK_EXCLUDE: Definition = Definition {
    name: "global_address_book.exclude_domains",
    scope: Scope::Cluster,
    value: ValueType::HostNames,
    default: Unset::Means("none"),
    secret: false,
    help: "The domains whose accounts neither see a global address book nor appear in one.",
    guide: "guides/contacts.md#the-global-address-book",
};
