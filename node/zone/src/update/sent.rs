//! The node's own file of the DNS updates that it has sent.
//!
//! The directory records them only while it has a quorum. A lone survivor that restarted without this file would take
//! its own records for someone else's, and would repeat a request that a dyndns2 service has refused.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::dns::DnsRecord;
use cluster::files::{self, FileError};
use core_types::{Disk, Domain};
use serde::{Deserialize, Serialize};

use crate::stored::Snapshot;
use crate::{Zones, dyndns};

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SentUpdates {
    /// The records that are not in the directory yet.
    pub(crate) unsaved: BTreeMap<Domain, BTreeSet<DnsRecord>>,
    /// The newest status of each domain's dynamic DNS.
    pub(crate) dyndns: BTreeMap<String, dyndns::Status>,
}

impl SentUpdates {
    /// Without a readable file, the node knows what the directory has.
    pub(crate) fn load(disk: &dyn Disk) -> Self {
        let stored = files::read_value(disk, FILE);
        let stored = stored.inspect_err(|error| tracing::warn!(%error, "cannot read the list of sent DNS updates"));
        stored.ok().flatten().unwrap_or_default()
    }
}

/// Writes the file, if its content has changed.
pub(super) fn save(zones: &Zones, snapshot: &Snapshot) -> Result<(), FileError> {
    let shared = zones.shared();
    let mut sent = SentUpdates {
        unsaved: shared.unsaved.clone(),
        dyndns: shared.on_disk.dyndns.clone(),
    };
    sent.dyndns
        .retain(|name, _| snapshot.domains.keys().any(|domain| domain.as_str() == name));
    for (domain, status) in &shared.dyndns {
        if sent.dyndns.get(domain).is_none_or(|saved| status.is_newer_than(saved)) {
            sent.dyndns.insert(domain.clone(), status.clone());
        }
    }
    if sent == shared.on_disk {
        return Ok(());
    }
    drop(shared);
    files::write_value(zones.cluster.disk.as_ref(), FILE, &sent)?;
    zones.shared().on_disk = sent;
    Ok(())
}

const FILE: &str = "dns-updates";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_bytes() {
        fixtures::v8!().check::<SentUpdates>("sent-updates", 1);
    }
}
