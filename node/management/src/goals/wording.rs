//! Turns faults into health checks: what fails, why, what to do, and which other check explains it.
//!
//! The checks have no subject, so that a fault which all nodes or domains share gives one alert.

use std::collections::BTreeMap;

use admin_api::HealthCode::{
    self, BlobsMissing, DiskLow, DiskReadOnly, FewCopies, GroupNoLeader, InternetDown, LdapUnreachable, MessagesLost,
    NodeNotServing, NodeUnreachable, ReplicaClosed, ReplicaNotOpened, ReplicaRepairing, ScannerFailing, SiteRolledBack,
    StoragePolicyFailing, TierMessagesLost,
};
use admin_api::status::Goal;
use admin_api::{Check, Status};

use super::findings::{Fault, Part, Subject};
use crate::health::addresses::some_of;

pub(super) fn checks(faults: &[(Subject, Fault)], status: &Status) -> Vec<Check> {
    let mut alike: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (subject, Fault { part, reason }) in faults {
        let (failure, name) = describe(subject);
        alike
            .entry((subject.goal(), failure, *part, reason))
            .or_default()
            .extend(name);
    }

    let mut checks = Vec::new();
    for ((goal, failure, part, reason), names) in alike {
        let failure = failure.replace("{}", &some_of(&names));
        let message = format!("node {} {failure}: {}.", status.node, reason.trim_end_matches('.'));
        checks.push(Check {
            advice: advice(part).to_owned(),
            cause: status.key_of_any(&causes(goal, part, reason)),
            ..failed(goal, message)
        });
    }
    checks
}

/// What the node fails to do, and the name that goes into it.
fn describe(subject: &Subject) -> (&'static str, Option<String>) {
    match subject {
        Subject::Listener(service, address) => (
            "does not serve clients on {}",
            Some(format!("{} ({address})", service.name)),
        ),
        Subject::Domain(domain) => ("does not accept mail for {}", Some(domain.to_string())),
        Subject::Reading(group) => ("cannot read the mailboxes of group {}", Some(group.to_string())),
        Subject::Writing(group) => ("cannot store new mail in group {}", Some(group.to_string())),
        Subject::Submissions => ("does not accept mail from users", None),
        Subject::Logins => ("cannot check logins", None),
        Subject::Messages => ("cannot open stored messages", None),
    }
}

fn failed(goal: Goal, message: String) -> Check {
    match goal {
        Goal::Receive => HealthCode::MailNotAccepted.check(message),
        Goal::Send => HealthCode::MailNotSent.check(message),
        Goal::Read | Goal::Copies | Goal::Restore => HealthCode::MailNotReadable.check(message),
    }
}

const fn advice(part: Part) -> &'static str {
    match part {
        Part::Listener => {
            "Check that node's firewall, and its number of connections (`ss -s`). If it hangs, restart it."
        }
        Part::Filter => {
            "Run `everpost scanner test` and `everpost filter show`, and repair what stops the mail. If it stops only \
             the test message, run `everpost setting set health.probes off`."
        }
        Part::Logins => "Check the LDAP server or the identity provider: `everpost ldap test`.",
        Part::Store | Part::Unknown => HealthCode::MailNotAccepted.entry().advice,
    }
}

/// The checks that can explain a fault, the most specific first. One that lasts for long, such as a lost message, must
/// explain no more than it does: a consequence gets no alert of its own.
fn causes(goal: Goal, part: Part, reason: &str) -> Vec<HealthCode> {
    let mut causes = match part {
        Part::Listener => Vec::new(),
        Part::Filter => vec![ScannerFailing],
        Part::Logins => vec![LdapUnreachable],
        Part::Store => OUTAGES.to_vec(),
        Part::Unknown => [&[ScannerFailing, InternetDown], OUTAGES].concat(),
    };
    if (goal, part) == (Goal::Read, Part::Store) {
        causes.extend([MessagesLost, BlobsMissing, TierMessagesLost, StoragePolicyFailing]);
    }
    if reason.contains("strict durability") {
        causes.push(FewCopies);
    }
    causes
}

const OUTAGES: &[HealthCode] = &[
    SiteRolledBack,
    GroupNoLeader,
    DiskLow,
    DiskReadOnly,
    ReplicaRepairing,
    ReplicaClosed,
    ReplicaNotOpened,
    NodeNotServing,
    NodeUnreachable,
];
