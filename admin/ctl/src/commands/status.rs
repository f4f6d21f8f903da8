//! `everpost status`: whether mail works, then each problem once, then the nodes.

use std::cmp::Reverse;

use admin_api::{self as api, GroupStatus, Health, HealthCode, endpoints};

use super::{NODE_HEADINGS, Session, by_group, islands, node_row, queue, recovery};
use crate::Failure;
use crate::output::{self, count, octets};

impl Session {
    pub(super) async fn status(&self, show_groups: bool) -> Result<(), Failure> {
        let status = self.client.call(endpoints::STATUS).await?;
        if self.json {
            return output::json(&status);
        }
        // The status is needed most when the directory cannot be read.
        let sites = self.client.call(endpoints::SITES).await.ok();
        let report = Report {
            status: &status,
            sites: sites.as_deref(),
        };
        for line in report.summary().iter().chain(&report.problems()) {
            output::line(line);
        }
        output::line("");
        let nodes: Vec<_> = status.nodes.iter().map(node_row).collect();
        output::table(&NODE_HEADINGS, &nodes, "no nodes");
        let mut groups = [status.groups, status.remote_groups].concat();
        groups.sort_by_key(|group| group.group);
        if show_groups {
            output::line("");
            print_groups(&groups);
        } else {
            // GROUP_ALONE has reported these.
            groups.iter_mut().for_each(|group| group.alone = None);
        }
        let lines = islands::lines(&groups, recovery::now());
        for line in if show_groups { lines } else { by_group::merge(&lines) } {
            output::line(&line);
        }
        Ok(())
    }
}

/// The cluster as the contacted node sees it.
struct Report<'a> {
    status: &'a api::Status,
    sites: Option<&'a [api::Site]>,
}

impl Report<'_> {
    fn summary(&self) -> Vec<String> {
        let status = self.status;
        let (verdict, details) = self.mail();
        let mut lines = vec![
            format!(
                "everpost {}: {} (node {}, cluster {}): {verdict}",
                status.version,
                word(status.health),
                status.node,
                status.cluster.get(..8).unwrap_or(&status.cluster)
            ),
            String::new(),
        ];
        let accounts = self.sites.map_or_else(
            || "unknown: the directory cannot be read".to_owned(),
            |sites| sites.iter().map(|site| site.accounts).sum::<u64>().to_string(),
        );
        let rows = details.into_iter().map(|detail| ("Mail:", detail)).chain([
            ("Redundancy:", self.redundancy()),
            ("Accounts:", accounts),
            ("Storage:", self.storage()),
            ("Queue:", queue::in_short(status)),
            ("Certificate:", self.certificate()),
            ("Backup:", api::backup::BackupStatus::summary(status.backup.as_ref())),
        ]);
        let rows = rows.chain(self.few_groups().map(|advice| ("Advice:", advice)));
        lines.extend(rows.map(|(label, text)| format!("{label:<13}{text}")));
        lines
    }

    /// With fewer groups than store nodes, some nodes of a large site lead none.
    fn few_groups(&self) -> Option<String> {
        let site = self.sites?.iter().find(|site| site.nodes.contains(&self.status.node))?;
        let stores = self
            .status
            .nodes
            .iter()
            .filter(|node| node.site == site.name && node.may_vote());
        let (stores, groups) = (stores.count() as u64, site.mailbox_groups);
        (stores > 5 && groups < stores).then(|| {
            format!(
                "{} cannot keep {stores} store nodes busy: run `everpost group add --count {}`, then `everpost group \
                 rebalance`",
                count(groups, "mailbox group"),
                2 * stores - groups
            )
        })
    }

    fn mailbox_groups(&self) -> impl Iterator<Item = &GroupStatus> {
        self.status.all_groups().filter(|group| group.group != 0)
    }

    fn node(&self, id: u64) -> Option<&api::NodeStatus> {
        self.status.nodes.iter().find(|node| node.node == id)
    }

    fn is_up(&self, id: u64) -> bool {
        self.node(id).is_some_and(|node| node.state != "unreachable")
    }

    fn voters_up(&self, group: &GroupStatus) -> usize {
        group.voters.iter().filter(|voter| self.is_up(**voter)).count()
    }

    fn severity(&self, code: HealthCode) -> Option<Health> {
        let checks = self.status.checks.iter();
        let found = checks.filter(|check| check.code == code.entry().code);
        found.map(|check| check.severity).max()
    }

    /// Whether mail works, and each way in which it is restricted.
    fn mail(&self) -> (&'static str, Vec<String>) {
        let all = self.mailbox_groups().count();
        let down = self.mailbox_groups().filter(|group| !group.is_served()).count();
        let mut details = Vec::new();
        if all == 0 {
            details.push("this node has no replicas of mailboxes yet".to_owned());
        } else if down > 0 {
            details.push(format!(
                "{down} of {all} mailbox groups are unavailable on this node; their mail waits"
            ));
        }
        for site in self.sites.unwrap_or_default() {
            if site.accounts > 0 && !site.nodes.iter().any(|node| self.is_up(*node)) {
                let (name, accounts) = (&site.name, count(site.accounts, "account"));
                details.push(format!("site {name} is unreachable; mail for its {accounts} waits"));
            }
        }
        for (code, text) in [
            (HealthCode::DiskLow, "this node defers new mail once its disk is full"),
            (HealthCode::BlobsMissing, "some messages cannot be read"),
            (HealthCode::SendNoGoodUplink, "outbound mail waits for an uplink"),
            (HealthCode::RouteUnusable, "some outbound mail waits for its route"),
        ] {
            details.extend(self.severity(code).map(|_| text.to_owned()));
        }
        let is_alone = |group: &GroupStatus| group.is_served() && (group.alone.is_some() || group.through.is_some());
        let is_survivor = self.mailbox_groups().any(is_alone);
        let verdict = match (details.is_empty(), is_survivor) {
            _ if down == all => "mailboxes are unavailable on this node",
            (false, _) => "mail works in part",
            (true, true) => "mail works, in survivor mode",
            (true, false) => "mail works",
        };
        if is_survivor {
            details.push("new mail may exist on one node only until the others return".to_owned());
        } else if details.is_empty() {
            details.push("mailboxes are available and accept new mail".to_owned());
        }
        if self
            .status
            .groups
            .iter()
            .any(|group| group.group == 0 && !group.is_served())
        {
            details.push("accounts and settings cannot be changed now".to_owned());
        }
        (verdict, details)
    }

    fn redundancy(&self) -> String {
        let nodes = &self.status.nodes;
        let up = nodes.iter().filter(|node| self.is_up(node.node)).count();
        let voting = self.mailbox_groups().filter(|group| !group.voters.is_empty());
        let spare = voting.map(|group| self.voters_up(group).checked_sub(group.voters.len() / 2 + 1));
        let tolerance = match spare.min() {
            None => String::new(),
            Some(None) => "; quorum is lost, and no more nodes may fail".to_owned(),
            Some(Some(0)) => "; no more nodes may fail without an interruption".to_owned(),
            Some(Some(spare)) => format!(
                "; {} may fail without an interruption",
                count(spare as u64, "more node")
            ),
        };
        format!("{up} of {} up{tolerance}", count(nodes.len() as u64, "node"))
    }

    fn storage(&self) -> String {
        let api::Status { blobs, disk, .. } = self.status;
        let mut text = format!(
            "{} on this node ({}), index {}, {} free",
            count(blobs.count + blobs.journal_backlog, "message file"),
            octets(blobs.bytes),
            octets(disk.index_bytes),
            octets(disk.free_bytes)
        );
        let served = self.mailbox_groups().filter(|group| group.is_served());
        if let Some(copies) = served.map(|group| self.voters_up(group).max(1)).min() {
            text += &format!("; new mail is stored on {}", count(copies as u64, "node"));
        }
        text
    }

    fn certificate(&self) -> String {
        let Some(certificate) = &self.status.certificate else {
            return "none reported by this node".to_owned();
        };
        let date = &certificate.expiry_date;
        let mut text = match (self.severity(HealthCode::CertificateEnds), certificate.self_signed) {
            (Some(Health::Error), _) => format!("expired on {date}"),
            (Some(_), _) => format!("expires soon, on {date}"),
            (None, true) => "self-signed, so mail clients show a warning; see `everpost cert`, or set [tls]".to_owned(),
            (None, false) => format!("valid until {date}"),
        };
        if self.severity(HealthCode::CertificateUnusable).is_some() {
            text += "; the new files cannot be loaded";
        }
        text
    }

    /// Errors first. Checks with the same code and advice are one problem.
    fn problems(&self) -> Vec<String> {
        let mut problems: Vec<(&api::Check, Vec<&String>)> = Vec::new();
        for check in &self.status.checks {
            let is_same = |first: &api::Check| {
                (&first.code, first.severity, &first.advice) == (&check.code, check.severity, &check.advice)
            };
            match problems.iter_mut().find(|(first, _)| is_same(first)) {
                Some((_, messages)) => messages.push(&check.message),
                None => problems.push((check, vec![&check.message])),
            }
        }
        problems.sort_by_key(|(check, _)| Reverse(check.severity));
        let mut lines = Vec::new();
        for (check, messages) in problems {
            let messages = by_group::merge(messages).join("\n  ");
            let (severity, advice) = (word(check.severity), self.advice(check));
            lines.push(format!("\n{severity} {}: {messages}\n  {advice}", check.code));
        }
        lines
    }

    /// A group that votes at another site has only a mirror here, which takes over by failover and not by recovery.
    fn advice(&self, check: &api::Check) -> String {
        if check.code != HealthCode::GroupNoLeader.entry().code {
            return check.advice.clone();
        }
        let site_of = |node: u64| self.node(node).map(|node| &node.site);
        let down = self.mailbox_groups().filter(|group| !group.is_served());
        let mut homes = down.filter_map(|group| site_of(*group.voters.first()?));
        homes.find(|home| Some(*home) != site_of(self.status.node)).map_or_else(
            || check.advice.clone(),
            |home| format!("Bring site {home} back. If it is lost: `everpost site fail-over {home} --dry-run`."),
        )
    }
}

fn word(health: Health) -> &'static str {
    match health {
        Health::Ok => "OK",
        Health::Warning => "WARNING",
        Health::Error => "ERROR",
    }
}

fn print_groups(groups: &[GroupStatus]) {
    let row = |group: &GroupStatus| {
        let lag: Vec<_> = group.lag.iter().map(|(node, lag)| format!("{node}:{lag}")).collect();
        vec![
            match group.group {
                0 => "directory".to_owned(),
                number => number.to_string(),
            },
            group.role.clone(),
            group.leader.map_or_else(|| "-".to_owned(), |leader| leader.to_string()),
            group.term.to_string(),
            group.applied.to_string(),
            super::numbers(&group.voters),
            lag.join(" "),
            group.digest.get(..8).unwrap_or_default().to_owned(),
        ]
    };
    output::table(
        &[
            "GROUP",
            "ROLE HERE",
            "LEADER",
            "TERM",
            "APPLIED",
            "VOTERS",
            "LAG",
            "DIGEST",
        ],
        &groups.iter().map(row).collect::<Vec<_>>(),
        "no groups",
    );
}

#[cfg(test)]
mod tests;
