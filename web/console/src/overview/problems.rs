//! One entry for each cause of failed health checks, with its cure and the page for it.

use admin_api::status::{self, Hint};
use admin_api::{Health, Status};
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
    link: Html,
}

pub(super) fn card(cx: &Cx, status: &Status) -> Card {
    let mut pending = status::merge_alike(status.problems());
    let mut card = Card::new(cx.t("overview.problems"));
    while let Some(first) = pending.first().map(topic) {
        let alike: Vec<_> = pending.extract_if(.., |it| topic(it) == first).collect();
        card = card.with(Html::render(&problem(cx, first, &alike)));
    }
    for hint in status.hints() {
        let topic = match hint {
            Hint::NoBackup => ("no_backup", "backups"),
            Hint::SelfSigned => ("self_signed", "certificates"),
            Hint::NoAlerts => ("no_alerts", "settings"),
        };
        card = card.with(Html::render(&problem(cx, topic, &[])));
    }
    card
}

fn topic(problem: &status::Problem) -> (&'static str, &'static str) {
    let found = TOPICS
        .iter()
        .find(|(_, _, prefixes)| prefixes.iter().any(|prefix| problem.code.starts_with(*prefix)));
    found.map_or(("other", "nodes"), |found| (found.0, found.1))
}

/// The cure takes the place of the node's advice, unless that names a command.
fn problem(cx: &Cx, (topic, page): (&str, &str), alike: &[status::Problem]) -> Problem {
    let mut lines = Vec::new();
    for problem in alike {
        lines.extend(problem.messages.iter().take(FINDINGS_SHOWN).cloned());
        let more = problem.messages.len().saturating_sub(FINDINGS_SHOWN);
        lines.extend((more > 0).then(|| format!("(+{more})")));
        lines.extend(Some(problem.advice.clone()).filter(|advice| topic == "other" || advice.contains("everpost ")));
        if let Some(last) = lines.last_mut() {
            *last += &format!(" `{}`", problem.code);
        }
        lines.extend(problem.consequence_lines());
    }
    Problem {
        tone: match alike.iter().map(|problem| problem.severity).max() {
            Some(Health::Error) => Tone::Bad,
            Some(_) => Tone::Warning,
            None => Tone::Info,
        },
        title: cx.t(&format!("problem.{topic}")),
        cure: cx.t(&format!("cure.{topic}")),
        findings: lines.iter().map(|line| ui::with_code(line)).collect(),
        link: ui::link_button(format!("/{page}"), cx.t(&format!("nav.{page}"))),
    }
}

/// A topic's name in the catalogue, its page, and the prefixes of its health codes. The first match counts.
const TOPICS: &[(&str, &str, &[&str])] = &[
    ("node", "nodes", &["NODE_UNREACHABLE"]),
    (
        "quorum",
        "nodes",
        &["GROUP_NO_LEADER", "SURVIVOR_COUNTDOWN", "QUEUE_COUNTDOWN"],
    ),
    ("other", "nodes", &["SITE_ROLLED_BACK"]),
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
    (
        "impaired",
        "nodes",
        &["NODE_NOT_SERVING", "NODE_SLOW", "DISK_READ_ONLY"],
    ),
    ("quota", "accounts", &["MAILBOX_FULL"]),
    ("clock", "nodes", &["CLOCK_"]),
    ("spammer", "accounts", &["ACCOUNT_STOPPED"]),
    ("certificate", "certificates", &["ACME_", "CERTIFICATE_"]),
    ("backup", "backups", &["BACKUP_"]),
    ("filter", "filter", &["DNS_LIST_", "SCANNER_"]),
    ("dns", "domains", &["DNS_"]),
    ("ldap", "ldap", &["LDAP_"]),
    ("list", "lists", &["LIST_"]),
    ("postmaster", "aliases", &["POSTMASTER_"]),
    ("queue", "queue", &["MAIL_WAITS", "ROUTE_", "TLS_POLICY_"]),
    ("mirror", "mirrors", &["MIRROR_", "SITE_FAILED_OVER", "WITNESS_"]),
    (
        "uplink",
        "sites",
        &["UPLINK_", "INBOUND_", "INTERNET_", "EDGE_", "PTR_", "SEND_NO_", "SITE_"],
    ),
];
const FINDINGS_SHOWN: usize = 3;
