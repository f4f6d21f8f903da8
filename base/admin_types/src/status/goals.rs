//! What users want of the cluster, and which health checks say that they do not get it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Status;
use crate::HealthCode::{self, *};

/// Something that users want of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// Each domain takes mail.
    Receive,
    /// Users can log in and read their mail.
    Read,
    /// Mail leaves, and other servers accept it.
    Send,
    /// Every message has its copies.
    Copies,
    /// A restore would work.
    Restore,
}

/// What is known about a goal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GoalState {
    /// It was met recently.
    Ok,
    /// A check says how it is not met.
    Failing,
    /// There is no recent evidence.
    #[default]
    Unknown,
}

/// The state of each goal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Goals {
    /// Each domain takes mail.
    pub receive: GoalState,
    /// Users can log in and read their mail.
    pub read: GoalState,
    /// Mail leaves, and other servers accept it.
    pub send: GoalState,
    /// Every message has its copies.
    pub copies: GoalState,
    /// A restore would work.
    pub restore: GoalState,
}

impl Goal {
    /// Every goal.
    pub const ALL: [Self; 5] = [Self::Receive, Self::Read, Self::Send, Self::Copies, Self::Restore];

    /// Its key in [`Goals`].
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Receive => "receive",
            Self::Read => "read",
            Self::Send => "send",
            Self::Copies => "copies",
            Self::Restore => "restore",
        }
    }

    /// The codes which mean that the goal is not met.
    const fn failures(self) -> &'static [HealthCode] {
        match self {
            Self::Receive => &[
                MailNotAccepted,
                InboundImpossible,
                InternetDown,
                RestoreUnfinished,
                SiteImpaired,
            ],
            Self::Read => &[
                MailNotReadable,
                BlobsMissing,
                LdapUnreachable,
                MessagesLost,
                RestoreUnfinished,
                TierMessagesLost,
            ],
            Self::Send => &[
                InternetDown,
                MailNotSent,
                MailRefused,
                MailStuck,
                MailWaits,
                RouteUnusable,
                SendNoGoodUplink,
                TlsPolicyHoldsMail,
            ],
            Self::Copies => &[
                BlobsMissing,
                BlobsNotFiled,
                BlobsUnderReplicated,
                FewCopies,
                GroupAlone,
                MailRolledBack,
                MailSpooled,
                MessagesLost,
                MirrorLag,
                NodeFilling,
                NodeReplaced,
                TierMessagesLost,
                VoterTakesNoBlobs,
            ],
            Self::Restore => &[BackupBehind, BackupCorrupt, BackupFailed, BackupMissing, BackupOverdue],
        }
    }
}

impl GoalState {
    /// `Ok` with evidence, and else `Unknown`.
    #[must_use]
    pub const fn from_evidence(has_evidence: bool) -> Self {
        if has_evidence { Self::Ok } else { Self::Unknown }
    }

    /// Its JSON value.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Failing => "failing",
            Self::Unknown => "unknown",
        }
    }
}

impl Goals {
    /// The state of one goal.
    #[must_use]
    pub fn get(mut self, goal: Goal) -> GoalState {
        *self.get_mut(goal)
    }

    const fn get_mut(&mut self, goal: Goal) -> &mut GoalState {
        match goal {
            Goal::Receive => &mut self.receive,
            Goal::Read => &mut self.read,
            Goal::Send => &mut self.send,
            Goal::Copies => &mut self.copies,
            Goal::Restore => &mut self.restore,
        }
    }
}

impl Status {
    /// Marks the goals that the checks show to be failing.
    pub(super) fn judge_goals(&mut self) {
        let Some(mut goals) = self.goals else { return };

        for goal in Goal::ALL {
            if self.checks.iter().any(|check| check.is_any(goal.failures())) {
                *goals.get_mut(goal) = GoalState::Failing;
            }
        }
        if self.lacks_voters() {
            goals.copies = GoalState::Failing;
        }

        self.goals = Some(goals);
    }
}
