//! Reads the alerts' settings from the local replica of the directory, and resolves their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_api::alerts::{self as api, list_items};
use cluster::Cluster;
use core_types::{Address, NodeId};
use directory::{Account, LookupError};
use filter::daily_report::resolve_recipient;
use state::ReadError;
use state::directory::Reader;

use super::webhook::Webhook;

/// It holds secret URLs, and so has no `Debug`.
#[derive(Default)]
pub(super) struct Settings {
    /// By name: a mail address, [`WEBHOOK`] or [`HEARTBEAT`].
    pub(super) destinations: BTreeMap<String, Destination>,
    pub(super) remind_after: Option<Duration>,
    /// Health codes.
    pub(super) ignored: BTreeSet<String>,
    /// The sender's domain, which also names the cluster in a notification.
    pub(super) domain: String,
    pub(super) members: BTreeSet<NodeId>,
}

/// Each member of an alias or list is a destination, so that a retry for one repeats nothing for the others.
pub(super) enum Destination {
    Local(Account),
    Remote(Address),
    /// A local address that no longer exists.
    Unknown,
    Webhook(Webhook),
    Heartbeat(String),
}

impl Settings {
    pub(super) async fn read(cluster: &Cluster) -> Result<Self, LookupError> {
        let read = cluster.store.directory().query(|reader| {
            let destinations = destinations(reader)?;
            if destinations.is_empty() {
                return Ok(Self::default());
            }
            let ignored = reader.setting(api::IGNORE.name)?.unwrap_or_default().to_uppercase();
            let domains = identity::tenants::cluster_domains(reader)?;
            let largest = domains.iter().max_by_key(|row| row.address_count);
            Ok(Self {
                destinations,
                remind_after: api::REMIND_AFTER.duration(reader.setting(api::REMIND_AFTER.name)?.as_deref()),
                ignored: list_items(&ignored).collect(),
                domain: largest.map_or_else(|| cluster.config.hostname.clone(), |row| row.domain.to_string()),
                members: reader.nodes()?.iter().map(|row| row.node).collect(),
            })
        });
        read.await
    }

    /// The names of the destinations that get notifications.
    pub(super) fn recipients(&self) -> impl Iterator<Item = &String> {
        self.destinations.keys().filter(|name| *name != HEARTBEAT)
    }

    pub(super) fn has_recipients(&self) -> bool {
        self.recipients().next().is_some()
    }
}

/// Whether the directory can be read, and names neither an address nor a webhook.
pub(crate) async fn are_off(cluster: &Cluster) -> bool {
    let read = cluster
        .store
        .directory()
        .query(|reader| Ok(reader.setting(api::TO.name)?.is_none() && reader.setting(api::WEBHOOK.name)?.is_none()));
    read.await.unwrap_or(false)
}

fn destinations(reader: &Reader<'_>) -> Result<BTreeMap<String, Destination>, ReadError> {
    let mut all = BTreeMap::new();
    let addresses = reader.setting(api::TO.name)?.unwrap_or_default();
    for address in list_items(&addresses).flat_map(|item| Address::parse(&item)) {
        let Some(to) = resolve_recipient(reader, address.clone(), true)? else {
            all.insert(address.to_string(), Destination::Unknown);
            continue;
        };
        for account in to.accounts {
            all.insert(account.address.to_string(), Destination::Local(account));
        }
        for address in to.foreign {
            all.insert(address.to_string(), Destination::Remote(address));
        }
    }
    if let Some(url) = reader.setting(api::WEBHOOK.name)? {
        let webhook = Webhook {
            url,
            format: reader.setting(api::WEBHOOK_FORMAT.name)?,
            header: reader.setting(api::WEBHOOK_HEADER.name)?,
        };
        all.insert(WEBHOOK.to_owned(), Destination::Webhook(webhook));
    }
    if let Some(url) = reader.setting(api::HEARTBEAT.name)? {
        all.insert(HEARTBEAT.to_owned(), Destination::Heartbeat(url));
    }
    Ok(all)
}

const WEBHOOK: &str = "webhook";
pub(super) const HEARTBEAT: &str = "heartbeat";
