//! Answers for which all nodes are asked: groups, nodes that leave, the proof that copies agree.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::{AdminError, Kind};
use admin_api as api;
use core_types::{Address, Domain, GroupId, NodeId};
use queue::{ALL_DOMAINS, PACE_PREFIX, ROUTE_PREFIX};
use state::digest::MailboxDigest;
use state::directory::{POSTMASTER_SETTING, SUBMISSION_LIMIT_SETTING, submission_limit_of};
use tokio::time::Instant;

use crate::Cluster;
use crate::consistency::{self, Evidence};
use crate::membership::decommission::{self, leader_of};
use crate::placement::{Known, REPLACE_AFTER_MIN, REPLACE_AFTER_SETTING};
use crate::report;
use crate::survival::{SURVIVOR_AFTER_AT_FIRST, SURVIVOR_AFTER_MIN, SURVIVOR_AFTER_SETTING};

/// The newest that the directory's majority has; what this node has, where there is no majority: that is when people ask.
async fn known(cluster: &Cluster) -> Result<Known, AdminError> {
    let unreachable = |error: String| AdminError::new(Kind::Unreachable, error);
    let known = match Known::read_newest(cluster).await {
        Ok(known) => known,
        Err(_) => Known::read(cluster).await.map_err(unreachable)?,
    };
    if known.nodes.is_empty() {
        return Err(unreachable("this node does not have the directory yet".to_owned()));
    }
    Ok(known)
}

/// Every group, as its replicas report it.
pub async fn groups(cluster: &Cluster) -> Result<Vec<api::Group>, AdminError> {
    let known = known(cluster).await?;
    let reports = report::of_all(cluster, &decommission::members(&known), false).await;
    let numbers = |nodes: &mut dyn Iterator<Item = &NodeId>| nodes.map(|node| node.0).collect::<Vec<_>>();
    let group = |row: &state::rows::GroupRow| {
        let leader = leader_of(&reports, row.group);
        let mut group = api::Group {
            group: row.group.0,
            incarnation: row.incarnation.0,
            wanted: numbers(&mut row.voters.iter()),
            digests: consistency::digests(&reports, row).to_owned(),
            accounts: row.account_count,
            pinned: known.pinned.contains(&row.group),
            recoveries: known
                .recovered
                .iter()
                .filter(|of| of.group == row.group)
                .map(recovery)
                .collect(),
            ..api::Group::default()
        };
        if let Some(leader) = leader {
            group.leader = leader.leader.map(|node| node.0);
            group.term = leader.term;
            group.applied = leader.applied;
            group.voters = numbers(&mut leader.voters.iter());
            group.learners = numbers(&mut leader.learners.iter());
            group.lag = leader.lag.iter().map(|(node, lag)| (node.0, *lag)).collect();
            group.under_replicated = leader.blobs.map_or(0, |blobs| blobs.under_replicated);
            group.waits.clone_from(&leader.waits);
        }
        group
    };
    Ok(known.groups.iter().map(group).collect())
}

fn recovery(row: &state::rows::RecoveredGroupRow) -> api::Recovery {
    api::Recovery {
        incarnation: row.incarnation.0,
        ended: row.ended.0,
        node: row.by.0,
        applied: row.applied,
        time: row.time.0,
    }
}

/// The progress of decommissioning a node.
pub async fn departure(cluster: &Cluster, node: u64) -> Result<api::Departure, AdminError> {
    let known = known(cluster).await?;
    let row = known.nodes.iter().find(|row| row.node.0 == node);
    let Some(row) = row else {
        if known.removed.contains(&NodeId(node)) {
            return Ok(decommission::removed(NodeId(node)));
        }
        return Err(AdminError::new(Kind::NoSuchObject, format!("there is no node {node}")));
    };
    let reports = report::of_all(cluster, &decommission::members(&known), false).await;
    Ok(decommission::departure(&known, &reports, row))
}

/// Has every node look at its blobs, and asks until all is seen or the time is up.
pub async fn agreement(cluster: &Cluster) -> Result<api::Agreement, AdminError> {
    let begun = Instant::now();
    let known = known(cluster).await?;
    let members = decommission::members(&known);
    let mut reports = report::of_all(cluster, &members, true).await;
    let looks: BTreeMap<NodeId, u64> = reports
        .iter()
        .filter_map(|(node, report)| Some((*node, report.as_ref().ok()?.wanted_look)))
        .collect();
    loop {
        let evidence = Evidence {
            known: &known,
            reports: &reports,
            looks: &looks,
        };
        let mut agreement = consistency::judge(&evidence);
        let is_certain = agreement.groups.iter().any(|group| differs(group).is_some());
        let timeout = if reports.values().all(Result::is_ok) {
            TIMEOUT
        } else {
            TIMEOUT_WITH_NODES_DOWN
        };
        if (agreement.agree && agreement.complete) || is_certain || begun.elapsed() >= timeout {
            for group in &mut agreement.groups {
                if let Some((one, others)) = differs(group) {
                    group.mailboxes = different_mailboxes(cluster, GroupId(group.group), one, &others).await;
                }
            }
            return Ok(agreement);
        }
        tokio::time::sleep(PAUSE).await;
        reports = report::of_all(cluster, &members, false).await;
    }
}

/// A node whose copy is to be compared with those of others, mailbox by mailbox.
fn differs(group: &api::GroupAgreement) -> Option<(NodeId, Vec<NodeId>)> {
    let in_state = |state: &str| {
        let found = group.replicas.iter().filter(|replica| replica.state == state);
        found.map(|replica| NodeId(replica.node)).collect::<Vec<_>>()
    };
    let (right, wrong) = (in_state("agrees"), in_state("differs"));
    match right.first().or_else(|| wrong.first()) {
        Some(one) if !wrong.is_empty() => Some((*one, wrong.iter().copied().filter(|node| node != one).collect())),
        _ => None,
    }
}

async fn different_mailboxes(cluster: &Cluster, group: GroupId, one: NodeId, others: &[NodeId]) -> Vec<String> {
    let Ok((index, mine)) = report::mailboxes(cluster, one, group).await else {
        return Vec::new();
    };
    let mut different: Vec<MailboxDigest> = Vec::new();
    for other in others {
        match report::mailboxes(cluster, *other, group).await {
            // Otherwise they are of different times, and it says nothing that they differ.
            Ok((theirs_index, theirs)) if index.is_some() && theirs_index == index => {
                different.extend(mine.iter().filter(|mailbox| !theirs.contains(mailbox)).cloned());
                different.extend(theirs.into_iter().filter(|mailbox| !mine.contains(mailbox)));
            }
            _ => {}
        }
    }
    let mut names = Vec::new();
    for mailbox in different {
        let account = mailbox.account;
        let row = cluster.store.directory().query(|reader| reader.account(account)).await;
        let address = row
            .ok()
            .flatten()
            .map_or_else(|| account.to_string(), |row| row.address.to_string());
        names.push(format!("{address}: {}", mailbox.name));
    }
    names.sort();
    names.dedup();
    names.truncate(MAILBOXES_NAMED_MAX);
    names
}

/// Validates the name and value of a cluster setting.
pub fn check_setting(name: &str, value: Option<&str>) -> Result<(), AdminError> {
    let usage = |text: String| Err(AdminError::new(Kind::Usage, text));
    match (name, value) {
        // It would mean `never`, as in clusters that were founded before there was such a setting.
        (SURVIVOR_AFTER_SETTING, None) => usage(format!(
            "{name} has no default: set it to {SURVIVOR_AFTER_AT_FIRST}, as in a new cluster, or to `never`"
        )),
        (REPLACE_AFTER_SETTING | POSTMASTER_SETTING, None)
        | (REPLACE_AFTER_SETTING | SURVIVOR_AFTER_SETTING, Some("never")) => Ok(()),
        (SURVIVOR_AFTER_SETTING, Some(value)) => at_least(name, value, SURVIVOR_AFTER_MIN),
        (REPLACE_AFTER_SETTING, Some(value)) => at_least(name, value, REPLACE_AFTER_MIN),
        (POSTMASTER_SETTING, Some(value)) => match Address::parse(value) {
            Ok(_) => Ok(()),
            Err(error) => usage(format!("{name}: {error}")),
        },
        _ if is_submission_limit(name) => match value.map(str::parse::<u32>) {
            None | Some(Ok(1..)) => Ok(()),
            Some(_) => usage(format!("{name} must be a number of recipients, at least 1")),
        },
        _ if is_of_domain(name, PACE_PREFIX) => match value.map(queue::parse_rate_limit) {
            None | Some(Some(_)) => Ok(()),
            Some(None) => usage(format!("{name} must be a number of attempts per minute, at least 1")),
        },
        _ if is_of_domain(name, ROUTE_PREFIX) => match value.map(queue::parse_route) {
            None | Some(Ok(_)) => Ok(()),
            Some(Err(error)) => usage(format!("{name}: {error}")),
        },
        _ => Err(AdminError::new(
            Kind::NoSuchObject,
            format!(
                "there is no setting {name}: {REPLACE_AFTER_SETTING}, {SURVIVOR_AFTER_SETTING}, {POSTMASTER_SETTING}, {SUBMISSION_LIMIT_SETTING}, \
                 {SUBMISSION_LIMIT_SETTING}.ADDRESS, {ROUTE_PREFIX}DOMAIN (in lower case), {ROUTE_PREFIX}*, {PACE_PREFIX}DOMAIN, {PACE_PREFIX}*"
            ),
        )),
    }
}

fn at_least(name: &str, value: &str, least: Duration) -> Result<(), AdminError> {
    match value.parse::<u64>() {
        Ok(seconds) if seconds >= least.as_secs() => Ok(()),
        _ => {
            let text = format!(
                "{name} must be a number of seconds, at least {}, or `never`",
                least.as_secs()
            );
            Err(AdminError::new(Kind::Usage, text))
        }
    }
}

/// The limit for all accounts, or for one, whose address stands in it as the directory looks for it.
fn is_submission_limit(name: &str) -> bool {
    name.strip_prefix(SUBMISSION_LIMIT_SETTING).is_some_and(|rest| {
        let address = rest.strip_prefix('.').and_then(|text| Address::parse(text).ok());
        rest.is_empty() || address.is_some_and(|address| submission_limit_of(&address) == name)
    })
}

/// The route or pace of a domain, written as the queue looks for it, or of all.
fn is_of_domain(name: &str, prefix: &str) -> bool {
    name.strip_prefix(prefix).is_some_and(|domain| {
        domain == ALL_DOMAINS
            || Domain::parse(domain).is_ok_and(|parsed| !parsed.is_literal() && parsed.as_str() == domain)
    })
}

/// How long the copies are looked at: less than the command line waits.
const TIMEOUT: Duration = Duration::from_secs(40);
/// The same while a node does not answer: the result will not be complete.
const TIMEOUT_WITH_NODES_DOWN: Duration = Duration::from_secs(10);
/// Between two questions.
const PAUSE: Duration = Duration::from_millis(400);
/// Mailboxes that are named for one group.
const MAILBOXES_NAMED_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_known_and_make_sense() {
        assert_eq!(check_setting("replace_after", Some("3600")), Ok(()));
        assert_eq!(check_setting("replace_after", Some("never")), Ok(()));
        assert_eq!(check_setting("replace_after", None), Ok(()));
        for wrong in ["9", "-1", "1h", ""] {
            assert_eq!(
                check_setting("replace_after", Some(wrong)).unwrap_err().kind,
                Kind::Usage
            );
        }
        assert_eq!(check_setting("postmaster", Some("a@b.example")), Ok(()));
        assert_eq!(check_setting("postmaster", Some("a")).unwrap_err().kind, Kind::Usage);
        for name in [
            "submission.recipients_per_5min",
            "submission.recipients_per_5min.a@b.example",
        ] {
            assert_eq!(check_setting(name, Some("600")), Ok(()));
            assert_eq!(check_setting(name, None), Ok(()));
            assert_eq!(check_setting(name, Some("0")).unwrap_err().kind, Kind::Usage);
        }
        for name in [
            "submission.recipients_per_5min.A@b.example",
            "submission.recipients_per_5minutes",
        ] {
            assert_eq!(check_setting(name, Some("600")).unwrap_err().kind, Kind::NoSuchObject);
        }
        for name in ["route.b.example", "route.*"] {
            assert_eq!(check_setting(name, Some("smtps://me:secret@h")), Ok(()));
            assert_eq!(check_setting(name, None), Ok(()));
            let refused = check_setting(name, Some("smtp://me:secret@h")).unwrap_err();
            assert_eq!(refused.kind, Kind::Usage);
            assert!(!refused.message.contains("secret"), "{refused}");
        }
        for name in ["pace.b.example", "pace.192.0.2.1", "pace.*"] {
            assert_eq!(check_setting(name, Some("600")), Ok(()));
            assert_eq!(check_setting(name, None), Ok(()));
            for wrong in ["0", "-1", "1.5", "ten"] {
                assert_eq!(check_setting(name, Some(wrong)).unwrap_err().kind, Kind::Usage);
            }
        }
        assert_eq!(
            check_setting("pace.B.example", None).unwrap_err().kind,
            Kind::NoSuchObject
        );
        for name in ["route.", "route.B.example", "route.[192.0.2.1]"] {
            assert_eq!(check_setting(name, Some("mx:")).unwrap_err().kind, Kind::NoSuchObject);
        }
        assert_eq!(check_setting("other", None).unwrap_err().kind, Kind::NoSuchObject);
    }
}
