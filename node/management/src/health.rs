//! The coded health checks: what is not as it should be, and one sentence that says what to do.
//!
//! The codes are documented in `docs/reference/health-codes.md` and never change their meaning.

pub(crate) mod addresses;
pub(crate) mod queue;

use std::collections::{BTreeMap, BTreeSet};

use admin_api::{BlobStatus, Check, DiskStatus, GroupStatus, Health, NodeStatus, check};
use core_types::limits::BLOB_COPIES;
use core_types::{NodeId, SiteId};
use mailstore::SpoolStatus;
use state::rows::{GroupRow, SiteRow};

use cluster::Cluster;

/// Every check that does not pass, nodes and groups first.
pub(crate) fn all(
    cluster: &Cluster,
    nodes: &[NodeStatus],
    groups: &[GroupStatus],
    blobs: &BlobStatus,
    disk: &DiskStatus,
) -> Vec<Check> {
    let mut checks = Vec::new();
    of_nodes(nodes, &mut checks);
    of_groups(cluster, groups, &mut checks);
    of_blobs(cluster, blobs, &mut checks);
    of_disk(cluster, disk, &mut checks);
    of_spool(cluster.store.spool().status(), &mut checks);
    checks
}

fn of_nodes(nodes: &[NodeStatus], checks: &mut Vec<Check>) {
    for node in nodes.iter().filter(|node| node.state == "unreachable") {
        checks.push(check(
            "NODE_UNREACHABLE",
            Health::Warning,
            format!("node {} ({}) is unreachable from this node.", node.node, node.name),
            "Start it, or check the network between the nodes.",
        ));
    }
}

fn of_groups(cluster: &Cluster, groups: &[GroupStatus], checks: &mut Vec<Check>) {
    let repairs = cluster.repairs.all();
    for group in groups {
        if let Some((_, text)) = repairs.iter().find(|(id, _)| id.0 == group.group) {
            checks.push(check(
                "REPLICA_REPAIRING",
                Health::Error,
                format!("group {}: {text}.", group.group),
                "Other nodes serve the group. This replica is rebuilt once a quorum of the other voters is up.",
            ));
        } else if let Some(reason) = &group.closed {
            checks.push(check(
                "REPLICA_CLOSED",
                Health::Error,
                format!("the replica of group {} on this node is closed: {reason}.", group.group),
                "Restart the node; if it stays closed, replace the node.",
            ));
        } else if !group.is_served() {
            checks.push(check(
                "GROUP_NO_LEADER",
                Health::Error,
                format!("group {} has no leader known to this node.", group.group),
                "Restore its quorum. If its voters are lost: `everpost group recover --all --dry-run` on a live node.",
            ));
        }
    }
    for (group, reason) in cluster.survivors.unread() {
        checks.push(check(
            "JOURNAL_UNREADABLE",
            Health::Error,
            format!("this node's survivor-mode journal for group {group} cannot be read: {reason}."),
            "The node retries. Check its disk, and back up its data directory before removing anything.",
        ));
    }
    for (group, survivor) in groups.iter().filter_map(|group| Some((group.group, group.through?))) {
        checks.push(check(
            "GROUP_ALONE",
            Health::Warning,
            format!("group {group} has no quorum and is served through node {survivor}, in survivor mode."),
            "Bring the other nodes back. Do not remove the survivor until then.",
        ));
    }
    for lonely in cluster.survivors.island_statuses() {
        let (group, ops) = (lonely.group, lonely.ops);
        let (message, advice) = if lonely.is_returning {
            let (merged, accounts) = lonely.merged.unwrap_or_default();
            let so_far = match accounts {
                0 => String::new(),
                accounts => format!(": {merged} of {accounts} accounts are done"),
            };
            let message = format!(
                "the survivor-mode changes of node {} in group {group} are being merged{so_far}.",
                cluster.identity.node()
            );
            (message, "No action is needed as long as the group has a quorum.")
        } else {
            let message = format!("group {group} is in survivor mode on this node: {ops} changes wait to be merged.");
            (message, "Restore its quorum. Do not remove this node until then.")
        };
        checks.push(check("GROUP_ALONE", Health::Warning, message, advice));
    }
    for (group, reason) in cluster.health.all_unmerged() {
        checks.push(check(
            "NOT_HANDED_IN",
            Health::Warning,
            format!(
                "group {group} was recovered on another node, and this node's earlier data has not been submitted \
                 for merging yet: {reason}."
            ),
            "The node retries automatically. Do not remove it until the data is merged.",
        ));
    }
    for (account, reason) in cluster.health.all_relocations() {
        checks.push(check(
            "ACCOUNT_MOVE_WAITS",
            Health::Warning,
            format!("the move of account {account} is stalled: {reason}."),
            "It stays usable; the move resumes automatically. To cancel: `everpost account move ADDRESS --stop`.",
        ));
    }
    for (group, reason) in cluster.health.all_not_opened() {
        checks.push(check(
            "REPLICA_NOT_OPENED",
            Health::Error,
            format!("the replica of group {group} on this node could not be opened: {reason}."),
            "The other nodes serve the group, and this node retries every ten seconds. Free up disk space if the disk \
             is full; replace this node if the error persists.",
        ));
    }
}

/// Mail of which there cannot be three copies: more nodes are wanted.
pub(crate) fn few_voters(planned: &[GroupRow], sites: &[SiteRow]) -> Vec<Check> {
    let mut accounts: BTreeMap<SiteId, u64> = BTreeMap::new();
    for group in planned.iter().filter(|group| group.voters.len() < BLOB_COPIES) {
        if let Some(site) = group.site.filter(|_| group.account_count > 0) {
            *accounts.entry(site).or_default() += group.account_count;
        }
    }
    let few = accounts.into_iter().map(|(site, accounts)| {
        let row = sites.iter().find(|row| row.site == site);
        let name = row.map_or_else(|| site.to_string(), |row| row.name.clone());
        check(
            "FEW_COPIES",
            Health::Warning,
            format!("the mail of {accounts} accounts is on fewer than {BLOB_COPIES} nodes at site {name}."),
            "Run three nodes at that site: `everpost node add NAME --site SITE`. Until then, losing a node may lose \
             mail or interrupt service.",
        )
    });
    few.collect()
}

fn of_blobs(cluster: &Cluster, blobs: &BlobStatus, checks: &mut Vec<Check>) {
    if blobs.under_replicated > 0 {
        checks.push(check(
            "BLOBS_UNDER_REPLICATED",
            Health::Warning,
            format!("{} messages are under-replicated.", blobs.under_replicated),
            "They are replicated automatically as soon as enough nodes are up.",
        ));
        // Only the leaders know; and who lacks nothing any more is of no interest.
        let groups = cluster.groups.list();
        let deaf: BTreeSet<NodeId> = groups
            .iter()
            .flat_map(|group| group.status().not_taking_blobs)
            .collect();
        for node in deaf {
            checks.push(check(
                "VOTER_TAKES_NO_BLOBS",
                Health::Warning,
                format!("node {node} recently failed to store new message bodies."),
                "Check its disk and the network to it; the messages get their third copy when it recovers.",
            ));
        }
    }
    let (_, missing) = cluster.health.repairs();
    if missing > 0 {
        checks.push(check(
            "BLOBS_MISSING",
            Health::Error,
            format!("the bodies of {missing} messages are not on any reachable node."),
            "Bring all nodes back; do not remove any.",
        ));
    }
    if blobs.corrupt > 0 {
        checks.push(check(
            "BLOBS_DAMAGED",
            Health::Warning,
            format!(
                "{} corrupt blob copies were found since this node started.",
                blobs.corrupt
            ),
            "They were quarantined and fetched again from other nodes; check this node's disk.",
        ));
    }
    let gaps = cluster.health.manifest_gaps();
    if !gaps.is_empty() {
        checks.push(check(
            "MANIFEST_GAP",
            Health::Warning,
            format!("the manifests of {} groups on this node missed changes.", gaps.len()),
            "They are rebuilt automatically; until then only `everpost recover mail` from this node is affected.",
        ));
    }
}

fn of_disk(cluster: &Cluster, disk: &DiskStatus, checks: &mut Vec<Check>) {
    if disk.free_bytes < DISK_LOW_BYTES {
        checks.push(check(
            "DISK_LOW",
            Health::Error,
            format!("{} MiB are free on this node's disk.", disk.free_bytes >> 20),
            "Free up disk space: mail is temporarily rejected when the disk is full.",
        ));
    }
    if let Some((segments, groups)) = cluster.groups.holding_log() {
        let groups: Vec<String> = groups.iter().map(ToString::to_string).collect();
        checks.push(check(
            "LOG_HELD",
            Health::Error,
            format!(
                "the Raft log on this node has grown to {segments} segments, retained for group {}.",
                groups.join(", ")
            ),
            "Bring the other voters of these groups back so that this node's replicas can be rebuilt; if they stay \
             closed, replace this node before its disk fills up.",
        ));
    }
    for damage in cluster.log.damages() {
        checks.push(check(
            "LOG_DAMAGED",
            Health::Error,
            format!("the Raft log is corrupt: {damage}."),
            "The affected groups are rebuilt from the other nodes automatically; check this node's disk.",
        ));
    }
}

fn of_spool(spool: SpoolStatus, checks: &mut Vec<Check>) {
    let waiting = spool.messages - spool.held;
    if waiting > 0 {
        checks.push(check(
            "MAIL_SPOOLED",
            Health::Warning,
            format!(
                "{waiting} messages are spooled on this node until their groups are available; {} have no copy on \
                 another node.",
                spool.alone
            ),
            "Bring a majority of the groups' voters back; keep this node and its disk.",
        ));
    }
    if spool.held > 0 {
        checks.push(check(
            "SPOOL_HELD",
            Health::Error,
            format!(
                "{} spooled messages are too old to be delivered automatically.",
                spool.held
            ),
            "This node's log lists their recipients; check whether they received the messages.",
        ));
    }
    if spool.damaged > 0 {
        checks.push(check(
            "SPOOL_DAMAGED",
            Health::Error,
            format!("the recipients of {} spooled messages cannot be read.", spool.damaged),
            "Another node may have delivered them; the messages themselves are kept. Check this node's disk.",
        ));
    }
}

/// Below this much free space the status says so.
const DISK_LOW_BYTES: u64 = 512 * 1024 * 1024;
