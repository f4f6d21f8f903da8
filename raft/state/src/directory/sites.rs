//! Sites, how their mailbox groups begin, and how they end.
//!
//! Invariants: neither a site's number nor a group's is ever used again; a group is begun by one node, which is its only voter then;
//! nothing lives in it before that is known here, so that another node may begin it when that one is removed before.
//!
//! Not here: who votes in a group once it has begun (`nodes`).

use core_types::feature_level;
use core_types::limits::{SEAL_KEYS_MAX, SITES_MAX};
use core_types::{Domain, GroupId, Incarnation, NodeId, SiteId};

use crate::apply::tx::{Halt, Tx, refuse};
use crate::command::SiteOp;
use crate::directory::apply::{MAILBOX_GROUPS_MAX, no_such, reader};
use crate::directory::{mirrors, nodes};
use crate::keys;
use crate::outcome::{Outcome, Refusal};
use crate::rows::{
    FoundingRow, GroupRow, MirrorRow, NodeDuty, NodeRow, RelocationRow, RemovedSiteRow, SealKeyRow, Secret, SiteRow,
};

pub(crate) fn apply(tx: &mut Tx<'_>, op: &SiteOp) -> Result<Outcome, Halt> {
    match op {
        SiteOp::SetMirror {
            groups,
            at,
            fail_over_seconds,
        } => mirrors::set(tx, groups, *at, *fail_over_seconds),
        SiteOp::RemoveMirror { groups } => mirrors::remove(tx, groups),
        SiteOp::SwitchOver { groups, to } => mirrors::switch_over(tx, groups, *to),
        SiteOp::SetDomainHome { domain, site } => set_domain_home(tx, domain, *site),
        SiteOp::Close { site } => close(tx, *site),
        SiteOp::Dissolve { site } => dissolve(tx, *site),
        SiteOp::AddGroups { site, count, founder } => add_groups(tx, *site, *count, *founder),
    }
}

fn set_domain_home(tx: &mut Tx<'_>, domain: &Domain, site: Option<SiteId>) -> Result<Outcome, Halt> {
    if !reader(tx).is_local_domain(domain)? {
        return refuse(no_such("domain", domain));
    }
    match site {
        Some(site) if !tx.exists(&keys::site(site))? => return refuse(no_such("site", &site)),
        Some(site) => tx.put(keys::domain_home(domain), &site)?,
        None => tx.delete(keys::domain_home(domain)),
    }
    Ok(Outcome::Done)
}

pub(crate) fn add(tx: &mut Tx<'_>, name: &str, mailbox_groups: u32) -> Result<Outcome, Halt> {
    if reader(tx).cluster()?.is_none() {
        return refuse(Refusal::NoSuchObject("cluster".to_owned()));
    }
    if name.is_empty() || name.len() > 64 || name.chars().any(|c| c.is_control() || c.is_whitespace()) {
        return refuse(Refusal::BadName(
            "a site's name has 1 to 64 octets and no space".to_owned(),
        ));
    }
    if mailbox_groups == 0 || mailbox_groups > MAILBOX_GROUPS_MAX {
        return refuse(Refusal::Invalid(format!(
            "a site has 1 to {MAILBOX_GROUPS_MAX} mailbox groups"
        )));
    }
    let (sites, removed) = (reader(tx).sites()?, reader(tx).removed_sites()?);
    if sites.iter().any(|row| row.name == name) {
        return refuse(Refusal::AlreadyExists);
    }
    if sites.len() >= SITES_MAX {
        return refuse(Refusal::Limit("SITES_MAX".to_owned()));
    }
    let numbers = sites.iter().map(|row| row.site.0);
    let last = numbers.chain(removed.iter().map(|row| row.site.0)).max().unwrap_or(0);
    let Some(site) = last.checked_add(1).map(SiteId) else {
        return refuse(Refusal::Limit("site numbers".to_owned()));
    };
    let groups = next_groups(tx, mailbox_groups)?;
    let row = SiteRow {
        site,
        name: name.to_owned(),
    };
    tx.put(keys::site(site), &row)?;
    for group in groups {
        set_founder(tx, new_group(group, site), None)?;
    }
    Ok(Outcome::Done)
}

fn add_groups(tx: &mut Tx<'_>, site: SiteId, count: u32, founder: NodeId) -> Result<Outcome, Halt> {
    let groups = reader(tx).groups_of(site)?;
    if count == 0 || groups.len() as u64 + u64::from(count) > u64::from(MAILBOX_GROUPS_MAX) {
        return refuse(Refusal::Invalid(format!(
            "cannot add {count} mailbox groups: the site has {}, and may have {MAILBOX_GROUPS_MAX}",
            groups.len()
        )));
    }
    let votes = groups
        .iter()
        .any(|row| row.site == Some(site) && row.voters.contains(&founder));
    if !votes || reader(tx).duty(founder)? != NodeDuty::Active {
        return refuse(Refusal::InUse(format!(
            "node {founder} is not an active voter at that site"
        )));
    }
    let mut mirrors = reader(tx).mirrors()?;
    mirrors.retain(|(mirror, _)| mirror.home == site);
    let mut common = mirrors
        .first()
        .filter(|(first, _)| mirrors.len() == groups.len() && mirrors.iter().all(|(mirror, _)| mirror.at == first.at))
        .map(|(mirror, _)| *mirror);
    if common.is_none() && tx.level >= feature_level::DOMAIN_MIRRORS {
        common = reader(tx).domain_mirrors(site)?.into_values().next();
    }
    for group in next_groups(tx, count)? {
        set_founder(tx, new_group(group, site), Some(founder))?;
        if let Some(mirror) = common {
            tx.put(keys::mirror(group), &MirrorRow { group, ..mirror })?;
        }
    }
    Ok(Outcome::Done)
}

/// Group numbers that were never used.
fn next_groups(tx: &Tx<'_>, count: u32) -> Result<Vec<GroupId>, Halt> {
    let (groups, removed) = (reader(tx).groups()?, reader(tx).removed_sites()?);
    let numbers = groups.iter().map(|row| row.group.0);
    let last = numbers
        .chain(removed.iter().map(|row| row.last_group.0))
        .max()
        .unwrap_or(0);
    let Some(end) = last.checked_add(count) else {
        return refuse(Refusal::Limit("group numbers".to_owned()));
    };
    Ok((last + 1..=end).map(GroupId).collect())
}

fn new_group(group: GroupId, site: SiteId) -> GroupRow {
    GroupRow {
        group,
        incarnation: Incarnation(1),
        site: Some(site),
        voters: vec![],
        learners: vec![],
        account_count: 0,
    }
}

/// A site that never began.
pub(crate) fn remove(tx: &mut Tx<'_>, site: SiteId) -> Result<Outcome, Halt> {
    if reader(tx).sites()?.len() > 1
        && let Some(node) = nodes_at(tx, site)?.first()
    {
        return refuse(Refusal::InUse(format!("node {node} stands there")));
    }
    forget(tx, site)
}

fn close(tx: &mut Tx<'_>, site: SiteId) -> Result<Outcome, Halt> {
    unused(tx, site)?;
    let mut is_anybody_left = false;
    for row in reader(tx).nodes()? {
        is_anybody_left |=
            row.site != site && !reader(tx).is_front_only(&row)? && reader(tx).duty(row.node)? == NodeDuty::Active;
    }
    if !is_anybody_left {
        return refuse(Refusal::InUse("no other node would be left".to_owned()));
    }
    // Forced: the other sites may have fewer nodes than the directory has voters.
    let duty = NodeDuty::Leaving {
        heir: None,
        forced: true,
    };
    for node in nodes_at(tx, site)? {
        tx.put(keys::node_duty(node), &duty)?;
    }
    Ok(Outcome::Done)
}

fn dissolve(tx: &mut Tx<'_>, site: SiteId) -> Result<Outcome, Halt> {
    forget(tx, site)?;
    for node in nodes_at(tx, site)? {
        nodes::remove(tx, node, false)?;
    }
    Ok(Outcome::Done)
}

fn nodes_at(tx: &Tx<'_>, site: SiteId) -> Result<Vec<NodeId>, Halt> {
    let nodes = reader(tx).nodes()?.into_iter();
    Ok(nodes.filter(|row| row.site == site).map(|row| row.node).collect())
}

/// A site with its groups, if nobody needs them.
fn unused(tx: &Tx<'_>, site: SiteId) -> Result<(SiteRow, Vec<GroupRow>), Halt> {
    let sites = reader(tx).sites()?;
    let Some(row) = sites.iter().find(|row| row.site == site) else {
        return refuse(no_such("site", &site));
    };
    if sites.len() == 1 {
        return refuse(Refusal::InUse("it is the only site".to_owned()));
    }
    let stands_in = |(mirror, row): &(MirrorRow, GroupRow)| mirror.at == site && mirror.has_failed_over(row);
    if reader(tx).mirrors()?.iter().any(stands_in) {
        return refuse(Refusal::InUse("groups of another site go on there".to_owned()));
    }
    let groups = reader(tx).groups()?;
    let groups: Vec<GroupRow> = groups.into_iter().filter(|row| row.site == Some(site)).collect();
    let accounts: u64 = groups.iter().map(|row| row.account_count).sum();
    if accounts > 0 {
        return refuse(Refusal::InUse(format!("{accounts} accounts live there")));
    }
    if relocations_of(tx, &groups)?.iter().any(|row| !row.is_there) {
        return refuse(Refusal::InUse("accounts are on their way to it or from it".to_owned()));
    }
    Ok((row.clone(), groups))
}

fn relocations_of(tx: &Tx<'_>, groups: &[GroupRow]) -> Result<Vec<RelocationRow>, Halt> {
    let mut rows = reader(tx).relocations()?;
    rows.retain(|row| groups.iter().any(|own| own.group == row.from || own.group == row.to));
    Ok(rows)
}

/// Everything of a site but its nodes.
fn forget(tx: &mut Tx<'_>, site: SiteId) -> Result<Outcome, Halt> {
    let (row, groups) = unused(tx, site)?;
    for relocation in relocations_of(tx, &groups)? {
        // What it left behind goes with the site.
        tx.delete(keys::relocation(relocation.account));
    }
    // Groups that have failed over from there are at home where they are now.
    for (mirror, _) in reader(tx).mirrors()?.iter().filter(|(mirror, _)| mirror.concerns(site)) {
        tx.delete(keys::mirror(mirror.group));
    }
    for domain in reader(tx).domains()? {
        if reader(tx).domain_home(&domain.domain)? == Some(site) {
            tx.delete(keys::domain_home(&domain.domain));
        }
    }
    let removed = RemovedSiteRow {
        site,
        name: row.name,
        last_group: groups.iter().map(|row| row.group).max().unwrap_or_default(),
    };
    tx.put(keys::removed_site(site), &removed)?;
    tx.delete(keys::site(site));
    for row in groups {
        tx.delete(keys::group(row.group));
        tx.delete(keys::founding(row.group));
        tx.delete(keys::pinned(row.group));
    }
    Ok(Outcome::Done)
}

pub(crate) fn rotate_seal_key(tx: &mut Tx<'_>, secret: Secret) -> Result<Outcome, Halt> {
    let known = reader(tx).seal_keys()?;
    let Some(newest) = known.last() else {
        return refuse(Refusal::NoSuchObject("cluster".to_owned()));
    };
    // The first one stays: however long a site was away, it has that.
    if let Some(oldest) = known.get(1).filter(|_| known.len() >= SEAL_KEYS_MAX) {
        tx.delete(keys::seal_key(oldest.version));
    }
    let version = newest.version.saturating_add(1);
    let made = tx.time.max(tx.claimed_time).max(newest.made.saturating_add(1));
    tx.put(keys::seal_key(version), &SealKeyRow { version, made, secret })?;
    Ok(Outcome::Done)
}

/// Has a new node begin the groups of its site that nobody is to begin.
pub(crate) fn found_by(tx: &mut Tx<'_>, site: SiteId, node: NodeId) -> Result<(), Halt> {
    if let Some(row) = reader(tx).node(node)?
        && reader(tx).is_front_only(&row)?
    {
        return Ok(());
    }
    for founding in reader(tx).foundings()? {
        let row = reader(tx).group(founding.group)?;
        if let Some(row) = row.filter(|row| row.site == Some(site) && founding.node.is_none()) {
            set_founder(tx, row, Some(node))?;
        }
    }
    Ok(())
}

/// Has another node of the site begin what a node that is removed was to begin.
pub(crate) fn found_without(tx: &mut Tx<'_>, removed: &NodeRow) -> Result<(), Halt> {
    let mut heir = None;
    for other in reader(tx).nodes()? {
        let may = other.site == removed.site && other.node != removed.node && !reader(tx).is_front_only(&other)?;
        if may && heir.is_none() && reader(tx).duty(other.node)? == NodeDuty::Active {
            heir = Some(other.node);
        }
    }
    for founding in reader(tx).foundings()? {
        if founding.node == Some(removed.node)
            && let Some(row) = reader(tx).group(founding.group)?
        {
            set_founder(tx, row, heir)?;
        }
    }
    Ok(())
}

fn set_founder(tx: &mut Tx<'_>, row: GroupRow, node: Option<NodeId>) -> Result<(), Halt> {
    let group = row.group;
    tx.put(keys::founding(group), &FoundingRow { group, node })?;
    let (voters, learners) = (node.into_iter().collect(), Vec::new());
    tx.put(
        keys::group(group),
        &GroupRow {
            voters,
            learners,
            ..row
        },
    )?;
    Ok(())
}

pub(crate) fn founded(tx: &mut Tx<'_>, group: GroupId, by: NodeId) -> Result<Outcome, Halt> {
    let founding: Option<FoundingRow> = tx.load(&keys::founding(group))?;
    match founding {
        // The first answer may have been lost.
        None => Ok(Outcome::Done),
        Some(row) if row.node == Some(by) => {
            tx.delete(keys::founding(group));
            Ok(Outcome::Done)
        }
        Some(_) => refuse(Refusal::InUse(format!("group {group} is begun by another node"))),
    }
}
