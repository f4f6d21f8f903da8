//! The spam filter's decision for one account. It is the planner's input, and the plan where no planner is installed.

use core_types::{AccountId, feature_level};
use directory::Account;
use serde::{Deserialize, Serialize};

use super::{DeliveryPlan, Filing};
use crate::{EnvelopeFrom, MailStore};

/// What the filter found in a message, and what it would do with it. The default stands for unfiltered mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decision {
    /// The spam score times ten; `None` if the message was not scored.
    pub score_tenths: Option<i32>,
    /// The malware that a scanner found.
    pub virus: Option<String>,
    /// The plan that follows from the account's policy.
    pub plan: DeliveryPlan,
}

impl EnvelopeFrom {
    /// The decision for an account, with Junk in place of INBOX if DMARC quarantines the message.
    pub(crate) fn decision(&self, account: AccountId) -> Decision {
        let mut decision = self.decisions.get(&account).cloned().unwrap_or_default();
        if self.quarantine && decision.plan.copies == [Filing::default()] {
            decision.plan.copies = DeliveryPlan::junk().copies;
        }
        decision
    }

    /// Whether every account's decision has the default plan.
    pub(super) fn has_default_plans(&self) -> bool {
        let default = DeliveryPlan::default();
        !self.quarantine && self.decisions.values().all(|decision| decision.plan == default)
    }
}

impl MailStore {
    /// Whether the feature level, as this node knows it, allows plans in the queue. It does not wait for a quorum.
    pub async fn can_queue_plans(&self) -> bool {
        let level = self.inner.groups.level().await;
        level.is_ok_and(|level| level >= feature_level::DELIVERY_PLANS)
    }

    /// Whether the account is at another site, so that all of its mail passes through the queue.
    pub async fn is_at_other_site(&self, account: &Account) -> bool {
        self.is_remote(account.group).await
    }
}
