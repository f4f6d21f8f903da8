//! Failed health checks by topic, each with its cure and the page for it.

use std::cmp::Reverse;

use admin_api::{Check, Health, HealthCode, Status};
use askama::Template;
use ui::{Card, Cx, Html, Tone};

#[derive(Template)]
#[template(path = "problem.html")]
struct Problem {
    tone: Tone,
    title: String,
    cure: String,
    /// The node's own words, in English.
    findings: Vec<Html>,
    more: usize,
    link: Html,
}

pub(super) fn card(cx: &Cx, checks: &[Check]) -> Card {
    let mut pending: Vec<&Check> = checks.iter().collect();
    pending.sort_by_key(|check| Reverse(check.severity == Health::Error));
    let mut card = Card::new(cx.t("overview.problems"));
    while let Some(&first) = pending.first() {
        let alike: Vec<&Check> = pending.extract_if(.., |check| check.code == first.code).collect();
        card = card.with(Html::render(&problem(cx, first, &alike)));
    }
    card
}

/// Whether there is an error other than the directory's lack of a leader.
pub(super) fn stop_mail(status: &Status) -> bool {
    let errors: Vec<_> = status
        .checks
        .iter()
        .filter(|check| check.severity == Health::Error)
        .collect();
    let directory_stopped = status.groups.iter().any(|group| group.group == 0 && !group.is_served());
    match errors.as_slice() {
        [] => false,
        [only] => !directory_stopped || only.code != HealthCode::GroupNoLeader.entry().code,
        _ => true,
    }
}

fn problem(cx: &Cx, first: &Check, alike: &[&Check]) -> Problem {
    let found = TOPICS
        .iter()
        .find(|(_, _, prefixes)| prefixes.iter().any(|prefix| first.code.starts_with(*prefix)));
    let (topic, page) = found.map_or(("other", "nodes"), |found| (found.0, found.1));
    let mut findings: Vec<Html> = alike
        .iter()
        .take(FINDINGS_SHOWN)
        .map(|check| ui::with_code(&check.message))
        .collect();
    findings.push(ui::with_code(&format!("{} `{}`", first.advice, first.code)));
    Problem {
        tone: if first.severity == Health::Error {
            Tone::Bad
        } else {
            Tone::Warning
        },
        title: cx.t(&format!("problem.{topic}")),
        cure: cx.t(&format!("cure.{topic}")),
        findings,
        more: alike.len().saturating_sub(FINDINGS_SHOWN),
        link: ui::link_button(format!("/{page}"), cx.t(&format!("nav.{page}"))),
    }
}

/// A topic's name in the catalogue, its page, and the prefixes of its health codes. The first match counts.
const TOPICS: &[(&str, &str, &[&str])] = &[
    ("node", "nodes", &["NODE_UNREACHABLE"]),
    ("quorum", "nodes", &["GROUP_NO_LEADER"]),
    ("survivor", "nodes", &["GROUP_ALONE", "MAIL_SPOOLED", "NOT_HANDED_IN"]),
    (
        "copies",
        "nodes",
        &["FEW_COPIES", "BLOBS_UNDER_", "BLOBS_MISSING", "VOTER_"],
    ),
    ("space", "nodes", &["DISK_LOW"]),
    (
        "disk",
        "nodes",
        &[
            "BLOBS_",
            "JOURNAL_",
            "LOG_",
            "REPLICA_",
            "SPOOL_DAMAGED",
            "QUEUE_DAMAGED",
        ],
    ),
    ("clock", "nodes", &["CLOCK_"]),
    ("spammer", "accounts", &["ACCOUNT_STOPPED"]),
    ("certificate", "certificates", &["ACME_", "CERTIFICATE_"]),
    ("backup", "backups", &["BACKUP_"]),
    ("filter", "filter", &["DNS_LIST_", "SCANNER_"]),
    ("dns", "domains", &["DNS_"]),
    ("ldap", "ldap", &["LDAP_"]),
    ("list", "lists", &["LIST_"]),
    ("postmaster", "aliases", &["POSTMASTER_"]),
    ("queue", "queue", &["MAIL_WAITS", "ROUTE_"]),
    ("mirror", "mirrors", &["MIRROR_", "SITE_FAILED_OVER", "WITNESS_"]),
    ("uplink", "sites", &["UPLINK_", "INBOUND_", "PTR_", "SEND_NO_", "SITE_"]),
];
const FINDINGS_SHOWN: usize = 3;
