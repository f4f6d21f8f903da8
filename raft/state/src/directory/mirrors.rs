//! Mailbox groups that a second site follows, and at which of the two they vote.
//!
//! Invariants: a group votes at one of the two sites of its mirror's row; a site at which it voted before a recovery goes on following it, since it
//! has to hand in what it did; a group's home never changes while that site exists, so that every site has groups for its queue.
//!
//! Not here: which nodes follow (the node's placement); when a site takes over.

use core_types::limits::{BLOB_COPIES, SLOTS_MAX};
use core_types::{GroupId, NodeId, SiteId, feature_level};

use crate::apply::tx::{Halt, Tx, refuse};
use crate::directory::apply::{no_such, reader};
use crate::keys;
use crate::outcome::{Outcome, Refusal};
use crate::rows::{GroupRow, MirrorRow, NodeDuty};

pub(crate) fn set(
    tx: &mut Tx<'_>,
    groups: &[GroupId],
    at: SiteId,
    fail_over_seconds: Option<u64>,
) -> Result<Outcome, Halt> {
    if active_nodes(tx, at)?.is_empty() {
        return refuse(Refusal::Invalid("the site of a mirror needs a node".to_owned()));
    }
    for &group in groups {
        let home = match reader(tx).mirror(group)? {
            Some(before) if before.at == at => before.home,
            Some(_) => return refuse(Refusal::InUse(format!("group {group} has its mirror at another site"))),
            None => {
                let site = reader(tx).group(group)?.and_then(|row| row.site);
                site.ok_or_else(|| no_such("mailbox group", &group))?
            }
        };
        if home == at {
            return refuse(Refusal::Invalid(format!("that site is the home of group {group}")));
        }
        let mirror = MirrorRow {
            group,
            home,
            at,
            fail_over_seconds,
        };
        check_room(tx, &mirror, 0)?;
        tx.put(keys::mirror(group), &mirror)?;
    }
    Ok(Outcome::Done)
}

/// Below [`feature_level::LARGE_SITES`] every node of both sites holds a replica, and each replica a slot:
/// whether they are enough with `more` nodes.
pub(crate) fn check_room(tx: &Tx<'_>, mirror: &MirrorRow, more: usize) -> Result<(), Halt> {
    if tx.level >= feature_level::LARGE_SITES {
        return Ok(());
    }
    let nodes = reader(tx).nodes()?;
    if nodes.iter().filter(|node| mirror.concerns(node.site)).count() + more > usize::from(SLOTS_MAX) {
        return refuse(Refusal::Limit(format!(
            "SLOTS_MAX, {SLOTS_MAX} nodes in a site and its mirror"
        )));
    }
    Ok(())
}

pub(crate) fn remove(tx: &mut Tx<'_>, groups: &[GroupId]) -> Result<Outcome, Halt> {
    let mut mirrors = reader(tx).mirrors()?;
    mirrors.retain(|(mirror, _)| groups.contains(&mirror.group));
    if mirrors.is_empty() {
        return refuse(Refusal::NoSuchObject("mirror".to_owned()));
    }
    for (mirror, row) in mirrors {
        if mirror.has_failed_over(&row) {
            return refuse(Refusal::InUse(format!("group {} goes on at its mirror", row.group)));
        }
        tx.delete(keys::mirror(row.group));
    }
    Ok(Outcome::Done)
}

pub(crate) fn switch_over(tx: &mut Tx<'_>, groups: &[GroupId], site: SiteId) -> Result<Outcome, Halt> {
    let nodes = active_nodes(tx, site)?;
    for (mirror, row) in reader(tx).mirrors()? {
        if !groups.contains(&row.group) || mirror.sides(&row).1 != site {
            continue;
        }
        // Those that follow it already. The site's own plan spreads the places afterwards.
        let following = nodes.iter().copied().filter(|node| row.learners.contains(node));
        let voters: Vec<NodeId> = following.take(BLOB_COPIES).collect();
        if voters.is_empty() {
            return refuse(Refusal::Invalid(format!("no node there follows group {}", row.group)));
        }
        let others = row.voters.iter().chain(&row.learners).copied();
        let back = GroupRow {
            site: Some(site),
            learners: others.filter(|node| !voters.contains(node)).collect(),
            voters,
            ..row
        };
        tx.put(keys::group(back.group), &back)?;
    }
    Ok(Outcome::Done)
}

/// The site of a group that a node has recovered: that node's.
pub(crate) fn recovered_by(tx: &mut Tx<'_>, row: &GroupRow, by: NodeId) -> Result<Option<SiteId>, Halt> {
    let (Some(before), Some(node)) = (row.site, reader(tx).node(by)?) else {
        return Ok(row.site);
    };
    let known = reader(tx).mirror(row.group)?;
    // The mirror was ended in the moment in which it took over.
    if node.site != before && !known.is_some_and(|mirror| mirror.concerns(node.site)) {
        let mirror = MirrorRow {
            group: row.group,
            home: before,
            at: node.site,
            fail_over_seconds: None,
        };
        tx.put(keys::mirror(row.group), &mirror)?;
    }
    Ok(Some(node.site))
}

fn active_nodes(tx: &Tx<'_>, site: SiteId) -> Result<Vec<NodeId>, Halt> {
    let mut nodes = Vec::new();
    for row in reader(tx).nodes()? {
        if row.site == site && reader(tx).duty(row.node)? == NodeDuty::Active && !reader(tx).is_front_only(&row)? {
            nodes.push(row.node);
        }
    }
    Ok(nodes)
}
