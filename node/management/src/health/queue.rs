//! Checks of the queue: mail that waits for long, routes that cannot be used.
//!
//! One domain that does not answer is that domain's trouble, and there are always some. Mail for mailboxes here that waits is ours,
//! and so is mail for many domains at once. A small office writes to few domains, so there one is enough.

use std::time::Duration;

use admin_api::{Check, Health, HealthCode};
use core_types::UnixMillis;
use queue::{MANY_DOMAINS, QueueSummary, Routes, Undelivered};
use relay::NO_CONNECTION;

pub(crate) fn all(survey: &QueueSummary, routes: &Routes, hostname: &str) -> Vec<Check> {
    let mut checks = Vec::new();
    if survey.late_here > 0 {
        checks.push(HealthCode::MailWaitsHere.check(format!(
            "{} messages for local mailboxes have been queued for over 15 minutes.",
            survey.late_here
        )));
    }
    if survey.late_domains.len() >= MANY_DOMAINS {
        checks.push(HealthCode::MailWaits.check(format!(
            "mail for {MANY_DOMAINS} or more domains has been queued for over 4 hours."
        )));
    }
    if survey.deferred_elsewhere > 0 && hostname == UNNAMED {
        checks.push(HealthCode::HostnameUnset.check(format!(
            "outbound mail is queued and this node's host name is `{UNNAMED}`, which many servers reject."
        )));
    }
    if survey.damaged > 0 {
        checks.push(HealthCode::QueueDamaged.check(format!(
            "{} queue entries are corrupt and wait for repair: {}.",
            survey.damaged,
            damaged(survey)
        )));
    }
    for saved in &routes.0 {
        if let Err(error) = &saved.route {
            checks.push(HealthCode::RouteUnusable.check(format!(
                "the route of {} is unusable and its mail stays queued: {error}.",
                saved.domain
            )));
        }
    }
    for (domain, stuck) in &survey.stuck_routes {
        let message = format!(
            "the route of {domain} did not accept {} messages after several attempts; last error: {}.",
            stuck.entries, stuck.reply
        );
        checks.push(Check {
            severity: Health::Warning,
            advice: "`everpost route test ADDRESS` shows where delivery fails.".to_owned(),
            ..HealthCode::RouteUnusable.check(message)
        });
    }
    for (domain, stuck) in &survey.stuck_journals {
        checks.push(HealthCode::JournalFailing.check(format!(
            "the journal of {domain} has not accepted {} of its reports; last error: {}.",
            stuck.entries, stuck.reply
        )));
    }
    checks.extend(tls_holds(survey));
    checks
}

/// The undelivered entries, if they are for more domains than is usual at a site with so many accounts.
pub(crate) fn undelivered(survey: &QueueSummary, accounts: u64) -> u64 {
    let entries = survey.undelivered.values().map(|mail| mail.entries).sum();
    if is_unusual(survey.undelivered.len(), accounts) {
        entries
    } else {
        0
    }
}

/// The same once they are old enough for an alert. `since_accepted` is the time since other mail got through.
pub(crate) fn stuck(
    survey: &QueueSummary,
    accounts: u64,
    now: UnixMillis,
    since_accepted: Option<Duration>,
) -> Option<Check> {
    let is_stuck = |mail: &Undelivered| {
        let age = Duration::from_millis(now.0.saturating_sub(mail.since.0));
        // Many mistyped domains are parked: they have an address, and no mail server. The sender is told of the delay.
        let may_be_typo = mail.reply.contains(NO_CONNECTION) && since_accepted.is_some_and(|time| time < age);
        age.as_secs() >= STUCK_MINUTES * 60 && !may_be_typo
    };
    let old = Vec::from_iter(survey.undelivered.iter().filter(|(_, mail)| is_stuck(mail)));
    let (_, first) = old.first().filter(|_| is_unusual(old.len(), accounts))?;
    let domains = super::addresses::some_of(&Vec::from_iter(old.iter().map(|(domain, _)| domain.to_string())));
    Some(HealthCode::MailStuck.check(format!(
        "mail for {domains} has not been accepted for over {STUCK_MINUTES} minutes; last error: {}.",
        first.reply
    )))
}

fn is_unusual(domains: usize, accounts: u64) -> bool {
    accounts <= SMALL_SITE_ACCOUNTS_MAX && domains as u64 > accounts.saturating_sub(1) / ACCOUNTS_PER_DEAD_DOMAIN
}

fn tls_holds(survey: &QueueSummary) -> impl Iterator<Item = Check> {
    let check = |count: u64, destination: String| {
        let plural = if count == 1 { "" } else { "s" };
        HealthCode::TlsPolicyHoldsMail.check(format!("a TLS policy holds {count} message{plural} for {destination}."))
    };
    let holds = &survey.tls_holds;
    let named = holds.domains.iter().map(move |(domain, hold)| Check {
        advice: hold.cure(domain),
        ..check(hold.messages, format!("{domain}: {}", hold.cause)).about(format!("domain/{domain}"))
    });
    named.chain((holds.others > 0).then(|| check(holds.others, "further domains".to_owned())))
}

/// How a node calls itself that was not told its name.
const UNNAMED: &str = "localhost";
/// With the time that an alert takes, somebody knows within a quarter of an hour.
const STUCK_MINUTES: u64 = 10;
/// A larger site always has mail for dead domains. `MAIL_WAITS` covers it.
const SMALL_SITE_ACCOUNTS_MAX: u64 = 500;
const ACCOUNTS_PER_DEAD_DOMAIN: u64 = 50;

/// The first ones.
fn damaged(survey: &QueueSummary) -> String {
    let ids: Vec<String> = survey.damaged_ids.iter().map(ToString::to_string).collect();
    let more = if survey.damaged > ids.len() as u64 { " ..." } else { "" };
    ids.join(", ") + more
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_types::{Domain, QueueId};
    use queue::{SavedRoute, StuckRoute, parse_route};

    fn codes(survey: &QueueSummary, routes: &Routes) -> Vec<String> {
        let checks = all(survey, routes, "mx.example");
        checks.into_iter().map(|check| check.code).collect()
    }

    #[test]
    fn a_node_without_a_name_is_told_so_when_its_mail_waits() {
        for (deferred_elsewhere, hostname, count) in [(1, "localhost", 1), (1, "mx.example", 0), (0, "localhost", 0)] {
            let survey = QueueSummary {
                deferred_elsewhere,
                ..QueueSummary::default()
            };
            assert_eq!(all(&survey, &Routes::default(), hostname).len(), count);
        }
    }

    #[test]
    fn some_silent_domains_are_no_trouble_of_ours_and_many_are() {
        let domains = |count: usize| QueueSummary {
            late_domains: (0..count)
                .map(|number| Domain::parse(&format!("d{number}.example")).unwrap())
                .collect(),
            ..QueueSummary::default()
        };
        let routes = Routes::default();
        assert!(codes(&domains(MANY_DOMAINS - 1), &routes).is_empty());
        assert_eq!(codes(&domains(MANY_DOMAINS), &routes), ["MAIL_WAITS"]);
        let here = QueueSummary {
            late_here: 1,
            ..QueueSummary::default()
        };
        assert_eq!(codes(&here, &routes), ["MAIL_WAITS_HERE"]);
    }

    #[test]
    fn a_small_offices_mail_is_stuck_after_ten_minutes() {
        let mail = Undelivered {
            entries: 4,
            since: UnixMillis(0),
            reply: "no connection to the server".to_owned(),
        };
        let survey = |count: usize| QueueSummary {
            undelivered: (0..count)
                .map(|number| (Domain::parse(&format!("d{number}.example")).unwrap(), mail.clone()))
                .collect(),
            ..QueueSummary::default()
        };
        assert_eq!(stuck(&survey(1), 5, UnixMillis(599_999), None), None);
        for (seconds_since_accepted, is_stuck) in [(599, false), (601, true)] {
            let since_accepted = Some(Duration::from_secs(seconds_since_accepted));
            let check = stuck(&survey(1), 5, UnixMillis(600_000), since_accepted);
            assert_eq!(check.is_some(), is_stuck, "{seconds_since_accepted}");
        }
        assert_eq!(undelivered(&survey(1), 5), 4);
        for (domains, accounts, is_stuck) in [
            (0, 5, false),
            (1, 50, true),
            (1, 51, false),
            (10, 500, true),
            (20, 501, false),
        ] {
            let check = stuck(&survey(domains), accounts, UnixMillis(600_000), None);
            assert_eq!(check.is_some(), is_stuck, "{domains} {accounts}");
        }
    }

    #[test]
    fn mail_that_a_tls_policy_holds_is_reported_by_domain() {
        let (mut survey, mut remote) = (QueueSummary::default(), QueueSummary::default());
        for letter in 'a'..='l' {
            let domain = Domain::parse(&format!("{letter}.example")).unwrap();
            remote.tls_holds.count(&domain, "DANE failed for mx: why");
        }
        survey.merge(remote);
        let found = all(&survey, &Routes::default(), "mx.example");
        assert_eq!(found[0].key(), "TLS_POLICY_HOLDS_MAIL:domain/a.example");
        assert!(
            found[0]
                .message
                .ends_with("1 message for a.example: DANE failed for mx: why.")
        );
        assert!(found[0].advice.contains("tls.exempt.a.example on"));
        assert!(found[10].message.ends_with("2 messages for further domains."));
    }

    #[test]
    fn damaged_entries_are_named() {
        let survey = QueueSummary {
            damaged: 3,
            damaged_ids: vec![QueueId([0xab; 16]), QueueId([0xcd; 16])],
            ..QueueSummary::default()
        };
        let found = all(&survey, &Routes::default(), "mx.example");
        assert_eq!(found[0].code, "QUEUE_DAMAGED");
        let ids = format!(": {}, {} ...", "ab".repeat(16), "cd".repeat(16));
        assert!(found[0].message.contains(&ids), "{}", found[0].message);
    }

    #[test]
    fn a_route_that_cannot_be_used_is_told_of_without_its_password() {
        let routes = Routes(vec![SavedRoute {
            domain: "b.example".to_owned(),
            route: parse_route("smtp://me:secret@h"),
        }]);
        let stuck = StuckRoute {
            entries: 2,
            reply: "535 no".to_owned(),
        };
        let survey = QueueSummary {
            stuck_routes: [("*".to_owned(), stuck)].into(),
            ..QueueSummary::default()
        };
        let found = all(&survey, &routes, "mx.example");
        assert_eq!(codes(&survey, &routes), ["ROUTE_UNUSABLE", "ROUTE_UNUSABLE"]);
        assert!(found.iter().all(|check| !check.message.contains("secret")));
        assert!(found[1].message.contains("535 no"));
    }
}
