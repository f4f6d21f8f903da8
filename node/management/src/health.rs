//! The coded health checks: what is not as it should be, and one sentence that says what to do.
//!
//! The codes are documented in `docs/operations.md` and never change their meaning.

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
            format!("node {} ({}) cannot be reached from here.", node.node, node.name),
            "Start it, or look at the network between the nodes.",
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
                "The other nodes serve the group; it is repaired by itself once a majority of its voters other than this node is up.",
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
                format!("group {} has no leader that this node knows.", group.group),
                "Bring a majority of its voters back. If they are lost for good: `everpost group recover --all --dry-run` on a node that is left.",
            ));
        }
    }
    for (group, reason) in cluster.survivors.unread() {
        checks.push(check(
            "JOURNAL_UNREADABLE",
            Health::Error,
            format!("what this node did without the others in group {group} cannot be read: {reason}."),
            "It is tried again by itself. Look at this node's disk, and keep a copy of its data directory before you remove anything.",
        ));
    }
    for (group, survivor) in groups.iter().filter_map(|group| Some((group.group, group.through?))) {
        checks.push(check(
            "GROUP_ALONE",
            Health::Warning,
            format!(
                "group {group} goes on without its majority on node {survivor}, and is served here through that node."
            ),
            "Bring the other nodes back. Do not remove that one before.",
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
                "what node {} did without the others in group {group} is being merged{so_far}.",
                cluster.identity.node()
            );
            (
                message,
                "It needs a majority of the group's voters; nothing is to be done.",
            )
        } else {
            let message =
                format!("group {group} goes on without its majority on this node: {ops} changes wait to be merged.");
            (message, "Bring the other nodes back. Do not remove this one before.")
        };
        checks.push(check("GROUP_ALONE", Health::Warning, message, advice));
    }
    for (group, reason) in cluster.health.all_unmerged() {
        checks.push(check(
            "NOT_HANDED_IN",
            Health::Warning,
            format!("what this node had of group {group} before the group was recovered elsewhere is not handed in yet: {reason}."),
            "It is tried again by itself. Do not remove this node before.",
        ));
    }
    for (account, reason) in cluster.health.all_relocations() {
        checks.push(check(
            "ACCOUNT_MOVE_WAITS",
            Health::Warning,
            format!("account {account} cannot be moved on now: {reason}."),
            "It is used as before, and moved by itself as soon as that works. `everpost account move ADDRESS --stop` lets it stay.",
        ));
    }
    for (group, reason) in cluster.health.all_not_opened() {
        checks.push(check(
            "REPLICA_NOT_OPENED",
            Health::Error,
            format!("the replica of group {group} on this node could not be opened: {reason}."),
            "The other nodes serve the group. It is tried again every ten seconds: make room on the disk if it is full; replace this node if it stays.",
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
            "Have three nodes there: `everpost node add NAME --site SITE`. Until then the loss of a node may cost mail, or stop it.",
        )
    });
    few.collect()
}

fn of_blobs(cluster: &Cluster, blobs: &BlobStatus, checks: &mut Vec<Check>) {
    if blobs.under_replicated > 0 {
        checks.push(check(
            "BLOBS_UNDER_REPLICATED",
            Health::Warning,
            format!("{} messages have fewer copies than wanted.", blobs.under_replicated),
            "They are copied by themselves as soon as enough nodes are up.",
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
                format!("node {node} did not take the bytes of new messages lately."),
                "Look at its disk and at the network to it; messages get their third copy when it takes them again.",
            ));
        }
    }
    let (_, missing) = cluster.health.repairs();
    if missing > 0 {
        checks.push(check(
            "BLOBS_MISSING",
            Health::Error,
            format!("the bytes of {missing} messages are on no node that can be reached."),
            "Bring all nodes back; do not remove any.",
        ));
    }
    if blobs.corrupt > 0 {
        checks.push(check(
            "BLOBS_DAMAGED",
            Health::Warning,
            format!("{} damaged copies were found since the start.", blobs.corrupt),
            "They were set aside and fetched from other nodes; look at this node's disk.",
        ));
    }
    let gaps = cluster.health.manifest_gaps();
    if !gaps.is_empty() {
        checks.push(check(
            "MANIFEST_GAP",
            Health::Warning,
            format!("the manifests of {} groups on this node missed changes.", gaps.len()),
            "They are written anew by themselves; only a recovery from blobs of this node would notice until then.",
        ));
    }
}

fn of_disk(cluster: &Cluster, disk: &DiskStatus, checks: &mut Vec<Check>) {
    if disk.free_bytes < DISK_LOW_BYTES {
        checks.push(check(
            "DISK_LOW",
            Health::Error,
            format!("{} MiB are free on this node's disk.", disk.free_bytes >> 20),
            "Make room: mail is refused for now when the disk is full.",
        ));
    }
    if let Some((segments, groups)) = cluster.groups.holding_log() {
        let groups: Vec<String> = groups.iter().map(ToString::to_string).collect();
        checks.push(check(
            "LOG_HELD",
            Health::Error,
            format!(
                "the log on this node has grown to {segments} segments, which it keeps for group {}.",
                groups.join(", ")
            ),
            "Bring the other voters of these groups back, so that their replicas here are repaired; if they stay closed, replace this node before its disk is full.",
        ));
    }
    for damage in cluster.log.damages() {
        checks.push(check(
            "LOG_DAMAGED",
            Health::Error,
            format!("the log is damaged: {damage}."),
            "The groups concerned are repaired from the other nodes by themselves; look at this node's disk.",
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
                "{waiting} messages wait on this node until their groups are back; {} have no copy on another node.",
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
                "{} spooled messages are too old to be delivered by themselves.",
                spool.held
            ),
            "This node's log names their recipients; look whether they have them.",
        ));
    }
    if spool.damaged > 0 {
        checks.push(check(
            "SPOOL_DAMAGED",
            Health::Error,
            format!("the recipients of {} spooled messages cannot be read.", spool.damaged),
            "Another node may have delivered them; the messages themselves are kept. Look at this node's disk.",
        ));
    }
}

/// Below this much free space the status says so.
const DISK_LOW_BYTES: u64 = 512 * 1024 * 1024;
