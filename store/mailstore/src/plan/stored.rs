//! The form of a delivery plan in a queue entry: JSON, which the state machine does not decode.
//!
//! A node refuses a plan with a version, field or variant that it does not know, and the entry waits for a newer node.
//! A later action is therefore a field that is left out when unused, and needs no feature level.

use core_types::limits::{QUEUE_REPLY_CHARS_MAX, STRUCTURE_BYTES_MAX};
use serde::{Deserialize, Serialize};
use state::rows::QueueEntry;

use super::{Decision, DeliveryPlan, Verdict};
use crate::StoreError;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredPlan {
    version: u32,
    /// The product of the numbers of targets of the redirects that led here; 1 if there was none.
    pub(super) fan_out: u64,
    pub(super) verdict: Verdict,
    /// The planner's input, if the verdict is deferred and the message was filtered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) decision: Option<Decision>,
}

impl StoredPlan {
    pub(crate) fn new(verdict: Verdict, fan_out: u64) -> Self {
        Self {
            version: VERSION,
            fan_out,
            verdict,
            decision: None,
        }
    }

    /// Keeps the filter's decision if the planner will be asked again.
    pub(crate) fn with_decision(mut self, decision: Decision) -> Self {
        let is_needed = matches!(self.verdict, Verdict::Deferred { .. }) && decision != Decision::default();
        self.decision = is_needed.then_some(decision);
        self
    }

    /// Makes an entry carry this plan, and holds the entry if the plan says so.
    pub(crate) fn attach(&self, entry: &mut QueueEntry) {
        entry.set_plan(&self.encode());
        entry.held = match &self.verdict {
            Verdict::Ready(DeliveryPlan { hold: Some(reason), .. }) => Some(held_reason(reason)),
            Verdict::Ready(_) | Verdict::Deferred { .. } => None,
        };
    }

    fn encode(&self) -> Vec<u8> {
        // Only a map with keys that are not strings could fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let reason = match serde_json::from_slice::<Self>(bytes) {
            Ok(plan) if plan.version == VERSION => return Ok(plan),
            Ok(plan) => format!("it has version {}, and this node knows version {VERSION}", plan.version),
            Err(error) => error.to_string(),
        };
        Err(StoreError::Unavailable(format!(
            "cannot read the delivery plan; upgrade this node: {reason}"
        )))
    }
}

/// The `held` text of an entry that a plan or the filter holds.
pub(crate) fn held_reason(reason: &str) -> String {
    let printable = reason.chars().filter(|c| !c.is_control());
    let reason: String = printable.take(QUEUE_REPLY_CHARS_MAX).collect();
    format!("held by a filter: {reason}")
}

/// Whether a verdict is small enough to be stored and carried out.
pub(super) fn fits(verdict: &Verdict) -> bool {
    let actions = match verdict {
        Verdict::Ready(plan) => plan.copies.len() + plan.redirects.len() + plan.header_edits.len(),
        Verdict::Deferred { .. } => 0,
    };
    actions <= ACTIONS_MAX && serde_json::to_vec(verdict).is_ok_and(|bytes| bytes.len() <= VERDICT_BYTES_MAX)
}

const VERSION: u32 = 1;
/// Copies, redirects and header edits of one plan, together.
const ACTIONS_MAX: usize = 100;
const VERDICT_BYTES_MAX: usize = STRUCTURE_BYTES_MAX / 2;

#[cfg(test)]
mod format_tests {
    use super::*;

    use crate::plan::derive;
    use core_types::MessageGuid;

    #[test]
    fn a_plan_keeps_its_bytes() {
        fixtures::v2!().check_with(
            "delivery-plan",
            |verdict: &Verdict| StoredPlan::new(verdict.clone(), 1).encode(),
            |bytes| StoredPlan::decode(bytes).map(|plan| plan.verdict),
        );
    }

    #[test]
    fn an_entry_with_a_plan_keeps_its_bytes_and_needs_level_2() {
        let mut entry: QueueEntry = fixtures::sample();
        assert_eq!((entry.level(), entry.plan()), (1, None));
        let plan = StoredPlan::new(Verdict::Ready(DeliveryPlan::default()), 1);
        plan.attach(&mut entry);
        assert_eq!(entry.level(), 2);
        let row = entry.to_row().unwrap();
        fixtures::v2!().check_bytes("queue-row", "planned", &row);
        let read = QueueEntry::from_row(&[], &row).unwrap();
        assert_eq!(read, entry);
        assert_eq!(StoredPlan::decode(read.plan().unwrap()).unwrap(), plan);
    }

    #[test]
    fn derived_identifiers_keep_their_bytes() {
        fixtures::v2!().check_bytes("derived-guid", "copy-1", &derive(MessageGuid([1; 16]), "copy 1").0);
    }

    #[test]
    fn a_plan_of_a_later_version_is_refused_as_a_whole() {
        let known = StoredPlan::new(Verdict::Ready(DeliveryPlan::default()), 1).encode();
        let known = String::from_utf8(known).unwrap();
        for (old, new) in [
            (r#""version":1"#, r#""version":2"#),
            (r#""hold":null"#, r#""hold":null,"vacation":{}"#),
            (r#""ready""#, r#""reject""#),
        ] {
            let error = StoredPlan::decode(known.replace(old, new).as_bytes()).unwrap_err();
            assert!(error.to_string().contains("upgrade this node"), "{error}");
        }
    }
}
