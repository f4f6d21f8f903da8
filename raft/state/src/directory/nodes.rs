//! Nodes that leave, and who votes in their place; and those that come back to hand in what only they have.
//!
//! Invariants: a node id and a node key belong together for ever; whoever is to vote is a member; a node is removed only when it
//! is to vote nowhere.
//!
//! Not here: how a node is added (`apply`); whether a group has come to where it is to be (its leader knows).

use std::collections::BTreeSet;
use std::time::Duration;

use core_types::limits::{DELIVERY_MEMORY, OP_TIME_STEP_MAX};
use core_types::{GroupId, NodeId, SiteId, feature_level};

use crate::apply::millis;
use crate::apply::tx::{Halt, Tx, refuse};
use crate::directory::apply::{no_such, reader, set_placement};
use crate::directory::sites;
use crate::keys;
use crate::outcome::{Outcome, Refusal};
use crate::records::RecordKey;
use crate::rows::{GroupRow, NodeDuty, NodeRow, RemovedNodeRow};

/// For how long a removed node may rejoin below [`feature_level::REJOIN_ANY_TIME`].
/// Reason: older versions free its slots after [`DELIVERY_MEMORY`], by a clock that may be ahead.
const RETURN_WITHIN: Duration = DELIVERY_MEMORY.saturating_sub(OP_TIME_STEP_MAX);

/// The cluster record whose existence marks a node as front-only. It is named by the node's public key, so that it can
/// be written before the node joins.
#[must_use]
pub fn front_only_key(node_key: &[u8; 32]) -> RecordKey {
    RecordKey::new("front-only", &blake3::Hash::from_bytes(*node_key).to_hex())
}

fn check_stores(tx: &Tx<'_>, row: &NodeRow) -> Result<(), Halt> {
    if reader(tx).is_front_only(row)? {
        return refuse(Refusal::Invalid(format!(
            "node {} is front-only and cannot vote: choose a node with the role `store`",
            row.node
        )));
    }
    Ok(())
}

pub(crate) fn set_address(tx: &mut Tx<'_>, node: NodeId, address: &str) -> Result<Outcome, Halt> {
    let (row, address) = (member(tx, node)?, address.to_owned());
    tx.put(keys::node(node), &NodeRow { address, ..row })?;
    Ok(Outcome::Done)
}

pub(crate) fn set_duty(tx: &mut Tx<'_>, node: NodeId, duty: NodeDuty) -> Result<Outcome, Halt> {
    let row = member(tx, node)?;
    match duty {
        NodeDuty::Active => {
            tx.delete(keys::node_duty(node));
            sites::found_by(tx, row.site, node)?;
        }
        NodeDuty::Leaving { heir, forced } => {
            if let Some(heir) = heir {
                check_heir(tx, &row, heir)?;
            }
            check_others(tx, &row, forced)?;
            tx.put(keys::node_duty(node), &duty)?;
        }
    }
    Ok(Outcome::Done)
}

fn check_heir(tx: &Tx<'_>, leaving: &NodeRow, heir: NodeId) -> Result<(), Halt> {
    let row = member(tx, heir)?;
    if heir == leaving.node || row.site != leaving.site {
        return refuse(Refusal::Invalid(format!(
            "node {heir} cannot take the places of node {}: it has to be another node of the same site",
            leaving.node
        )));
    }
    if reader(tx).duty(heir)? != NodeDuty::Active {
        return refuse(Refusal::InUse(format!("node {heir} is to leave itself")));
    }
    check_stores(tx, &row)
}

/// Refuses when the nodes that stay are too few for the groups in which this one votes, or another one that leaves too: that
/// one may still need this one to take its place.
fn check_others(tx: &Tx<'_>, leaving: &NodeRow, forced: bool) -> Result<(), Halt> {
    let reader = reader(tx);
    let mut others = 0;
    let mut going = BTreeSet::from([leaving.node]);
    for row in reader.nodes()? {
        if row.node == leaving.node || row.site != leaving.site {
            continue;
        }
        if reader.duty(row.node)? == NodeDuty::Active {
            others += usize::from(!reader.is_front_only(&row)?);
        } else {
            going.insert(row.node);
        }
    }
    let groups = reader.groups()?;
    let votes = |group: &&GroupRow| group.voters.iter().any(|node| going.contains(node));
    let needed = groups
        .iter()
        .filter(votes)
        .map(|group| group.voters.len())
        .max()
        .unwrap_or(0);
    if others == 0 && needed > 0 {
        return refuse(Refusal::InUse("no other node would be left".to_owned()));
    }
    if others < needed && !forced {
        let who = going.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        return refuse(Refusal::InUse(format!(
            "of the nodes that would leave ({who}) one votes in a group of {needed}, and only {others} other nodes are there to take its place"
        )));
    }
    Ok(())
}

pub(crate) fn remove(tx: &mut Tx<'_>, node: NodeId, forced: bool) -> Result<Outcome, Halt> {
    let row = member(tx, node)?;
    if !forced && reader(tx).duty(node)? == NodeDuty::Active {
        return refuse(Refusal::InUse(format!("node {node} is not drained")));
    }
    // Another node begins the group that this one was to begin, and its replica here, of which it is the only member, must never speak again.
    let may_have_begun = reader(tx).foundings()?.iter().any(|row| row.node == Some(node));
    sites::found_without(tx, &row)?;
    let groups = reader(tx).groups()?;
    for group in &groups {
        let votes = group.voters.contains(&node);
        if votes && (!forced || group.voters.len() == 1) {
            return refuse(Refusal::InUse(format!("node {node} votes in group {}", group.group)));
        }
    }
    let without = |nodes: &[NodeId]| nodes.iter().copied().filter(|other| *other != node).collect();
    for group in groups {
        if group.voters.contains(&node) || group.learners.contains(&node) {
            let (voters, learners) = (without(&group.voters), without(&group.learners));
            tx.put(
                keys::group(group.group),
                &GroupRow {
                    voters,
                    learners,
                    ..group
                },
            )?;
        }
    }
    tx.delete(keys::node(node));
    tx.delete(keys::node_duty(node));
    tx.delete(keys::uplinks(node));
    tx.delete(keys::exits(node));
    tx.delete(keys::inlets(node));
    // The group's time may lag behind after a long silence, and others go by their clocks.
    let removed = tx.time.max(tx.claimed_time);
    tx.put(
        keys::removed_node(node),
        &RemovedNodeRow {
            node,
            site: row.site,
            name: row.name,
            key: row.key,
            removed,
            may_hand_in_islands: !may_have_begun,
        },
    )?;
    Ok(Outcome::Done)
}

/// The node with this key that was removed from a site, if it may come back.
pub(crate) fn returning(tx: &Tx<'_>, site: SiteId, key: &[u8; 32]) -> Result<Option<RemovedNodeRow>, Halt> {
    let now = tx.time.max(tx.claimed_time);
    let may_return = |row: &RemovedNodeRow| {
        let until = row.removed.saturating_add(millis(RETURN_WITHIN));
        let is_in_time = tx.level >= feature_level::REJOIN_ANY_TIME || now <= until;
        row.key == *key && row.site == site && row.may_hand_in_islands && is_in_time
    };
    Ok(reader(tx).removed_nodes()?.into_iter().find(may_return))
}

/// Takes a node back under its old id, as one that is to leave: it follows its groups, hands in what only it has, and can be removed again.
pub(crate) fn take_back(tx: &mut Tx<'_>, removed: &RemovedNodeRow, name: &str, address: &str) -> Result<NodeId, Halt> {
    let (node, site) = (removed.node, removed.site);
    let row = NodeRow {
        node,
        site,
        name: name.to_owned(),
        key: removed.key,
        address: address.to_owned(),
    };
    tx.put(keys::node(node), &row)?;
    let duty = NodeDuty::Leaving {
        heir: None,
        forced: false,
    };
    tx.put(keys::node_duty(node), &duty)?;
    tx.delete(keys::removed_node(node));
    // At once, and not with the next plan: what it did alone is looked for in the groups that are placed on it, and it must not pass for a
    // node that has nothing.
    for mut group in reader(tx).groups()? {
        let is_mirrored = reader(tx)
            .mirror(group.group)?
            .is_some_and(|mirror| mirror.concerns(site));
        let stores = !reader(tx).is_front_only(&row)?;
        let is_its = group.site.is_none_or(|of| stores && (is_mirrored || of == site));
        if is_its && !group.voters.is_empty() && !tx.exists(&keys::founding(group.group))? {
            group.learners.push(node);
            tx.put(keys::group(group.group), &group)?;
        }
    }
    Ok(node)
}

pub(crate) fn change_placement(
    tx: &mut Tx<'_>,
    group: GroupId,
    expected: &[NodeId],
    voters: &[NodeId],
    learners: &[NodeId],
) -> Result<Outcome, Halt> {
    let row = placed(tx, group)?;
    let matches_all = tx.level >= feature_level::LARGE_SITES && row.voters.iter().chain(&row.learners).eq(expected);
    if row.voters != expected && !matches_all {
        return refuse(Refusal::InUse(format!("group {group} was placed otherwise meanwhile")));
    }
    set_placement(tx, group, voters, learners)
}

pub(crate) fn move_voter(tx: &mut Tx<'_>, group: GroupId, from: NodeId, to: NodeId) -> Result<Outcome, Halt> {
    let row = placed(tx, group)?;
    let target = member(tx, to)?;
    if !row.voters.contains(&from) {
        return refuse(Refusal::NoSuchObject(format!("voter {from} of group {group}")));
    }
    if row.voters.contains(&to) {
        return refuse(Refusal::AlreadyExists);
    }
    if row.site.is_some_and(|site| site != target.site) {
        return refuse(Refusal::Invalid(format!(
            "node {to} stands at another site than group {group}"
        )));
    }
    if reader(tx).duty(to)? != NodeDuty::Active {
        return refuse(Refusal::InUse(format!("node {to} is to leave")));
    }
    check_stores(tx, &target)?;
    let exchange = |nodes: &[NodeId], old: NodeId, new: NodeId| -> Vec<NodeId> {
        let kept = nodes.iter().copied().filter(|node| *node != old && *node != new);
        kept.chain([new]).collect()
    };
    let (voters, learners) = (exchange(&row.voters, from, to), exchange(&row.learners, to, from));
    set_placement(tx, group, &voters, &learners)?;
    tx.put(keys::pinned(group), &group)?;
    Ok(Outcome::Done)
}

pub(crate) fn pin(tx: &mut Tx<'_>, group: GroupId, pinned: bool) -> Result<Outcome, Halt> {
    placed(tx, group)?;
    if pinned {
        tx.put(keys::pinned(group), &group)?;
    } else {
        tx.delete(keys::pinned(group));
    }
    Ok(Outcome::Done)
}

fn member(tx: &Tx<'_>, node: NodeId) -> Result<NodeRow, Halt> {
    Ok(reader(tx).node(node)?.ok_or_else(|| no_such("node", &node))?)
}

fn placed(tx: &Tx<'_>, group: GroupId) -> Result<GroupRow, Halt> {
    Ok(reader(tx).group(group)?.ok_or_else(|| no_such("group", &group))?)
}
