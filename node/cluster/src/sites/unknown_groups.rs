//! Groups that this node has and the directory does not list.
//!
//! Either their site was removed, or the directory was recovered from a node that had missed their creation. In the
//! second case they hold the only copies of their mail, so neither their replicas nor their blobs may be deleted.

use core_types::GroupId;
use raft::Remains;
use state::rows::RemovedSiteRow;

use crate::Cluster;

/// Whether this node may have data of a group that the directory has never known.
pub(crate) async fn has_data(cluster: &Cluster) -> bool {
    let directory = cluster.store.directory();
    let read = directory.query(|reader| Ok((reader.groups()?, reader.removed_sites()?)));
    let Ok((groups, removed)) = read.await else {
        return true;
    };
    for key in cluster.log.groups() {
        let is_known = groups.iter().any(|row| row.group == key.group) || may_be_removed(key.group, &removed);
        if !is_known && matches!(cluster.groups.remains(key).await, Ok(Remains::Data) | Err(_)) {
            return true;
        }
    }
    false
}

/// Whether a group may have belonged to a removed site. A new group's number is above those of all sites removed before
/// it.
pub(super) fn may_be_removed(group: GroupId, sites: &[RemovedSiteRow]) -> bool {
    sites.iter().any(|site| group <= site.last_group)
}

#[cfg(test)]
mod tests {
    use core_types::SiteId;

    use super::*;

    #[test]
    fn only_the_removal_of_a_site_explains_a_missing_group() {
        let removed = [RemovedSiteRow {
            site: SiteId(2),
            name: "branch".to_owned(),
            last_group: GroupId(8),
        }];
        assert!(may_be_removed(GroupId(8), &removed));
        assert!(!may_be_removed(GroupId(9), &removed));
        assert!(!may_be_removed(GroupId(8), &[]));
    }
}
