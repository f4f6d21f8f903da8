//! The `filtered` event of the message trace. The metrics and the daily report count it.

use std::collections::BTreeMap;

use mailstore::Ingested;

use crate::evidence::Findings;
use crate::judgement::{Judgement, cause_name};
use crate::targets::Target;
use crate::{Source, Transaction};

/// Addresses on one line. Targets of one recipient that have the same result share lines.
const TARGETS_PER_LINE: usize = 16;

pub(crate) fn filtered(
    transaction: &Transaction<'_>,
    message: &Ingested,
    findings: &Findings,
    judged: &[(&Target<'_>, Judgement)],
) {
    let mut groups: BTreeMap<_, (&Judgement, Vec<String>)> = BTreeMap::new();
    for (target, it) in judged {
        let key = (target.recipient, it.action, &it.reason, &it.rules);
        let (_, addresses) = groups.entry(key).or_insert_with(|| (it, Vec::new()));
        addresses.push(target.address.to_string());
    }
    let (header, unscanned) = (message.header_keys(), findings.scanned.unscanned.join("; "));
    let sender = transaction.client.sender.as_ref();
    let sender = sender.map(ToString::to_string).unwrap_or_default();
    let user = transaction.user.map(|user| user.address.to_string());
    let direction = match transaction.source {
        Source::Outbound => "outbound",
        Source::Inbound | Source::Lmtp => "inbound",
    };
    for ((recipient, ..), (it, addresses)) in groups {
        if it.score.is_none() && it.cause.is_none() && unscanned.is_empty() {
            continue;
        }
        let recipient = recipient.to_string();
        for targets in addresses.chunks(TARGETS_PER_LINE) {
            let targets = Some(targets.join(", ")).filter(|targets| *targets != recipient);
            tracing::info!(
                event = "filtered",
                id = %transaction.id,
                direction,
                user,
                sender,
                header_from = header.from,
                message_id = header.message_id,
                recipient,
                targets,
                action = it.action.name(),
                cause = it.cause.map(cause_name),
                reason = Some(it.reason.as_str()).filter(|reason| !reason.is_empty()),
                score = it.score.map(|score| format!("{score:.1}")),
                rules = it.rules.join(" "),
                unscanned = Some(unscanned.as_str()).filter(|text| !text.is_empty()),
                blob = %message.blob(),
                "message filtered"
            );
        }
    }
}
