//! The settings of uplinks.

use super::{Definition, Scope, Unset, ValueType};

/// What uplinks are probed against.
pub const DNS_PROBE: Definition = Definition {
    name: "dns.probe",
    scope: Scope::Cluster,
    value: ValueType::Servers,
    default: Unset::Means("the node's public resolvers, smart hosts, and the name servers of the parent zone"),
    secret: false,
    help: "Servers on the Internet. An uplink that cannot connect to any of them by TCP is down.",
    guide: "guides/sites.md#checking-uplinks",
};

/// Backups and other bulk transfers over metered uplinks.
pub const BACKUP_METERED: Definition = Definition {
    name: "backup.metered",
    scope: Scope::Cluster,
    value: ValueType::Switch,
    default: Unset::InitiallyOff("only an uplink that has the default route"),
    secret: false,
    help: "Whether backups, migrations and the cold tier's background work may use a metered uplink. If off, they wait.",
    guide: "guides/sites.md#metered-uplinks",
};

/// Mirrors over metered uplinks.
pub const MIRROR_METERED: Definition = Definition {
    name: "mirror.metered",
    default: Unset::Means("off"),
    help: "Whether mirrors may copy messages over a metered uplink. If off, they wait for an unmetered one.",
    ..BACKUP_METERED
};

/// Where a node asks for the public address of each uplink.
pub const DNS_ADDRESS_LOOKUP: Definition = Definition {
    name: "dns.address_lookup",
    scope: Scope::Cluster,
    value: ValueType::HttpsUrl,
    default: Unset::Means("none"),
    secret: false,
    help: "A web page that shows its visitor's address. Nodes learn the public address of each uplink from it.",
    guide: "guides/dns.md#learning-the-public-address",
};
