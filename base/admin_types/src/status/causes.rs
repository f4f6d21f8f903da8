//! Which health checks follow from which. No check is dropped: a consequence only names its cause.

use super::Status;
use crate::HealthCode::{self, *};
use crate::backup::Following;
use crate::{Check, Health};

impl Check {
    /// Names what the check is about.
    #[must_use]
    pub fn about(self, subject: impl Into<String>) -> Self {
        let subject = Some(subject.into());
        Self { subject, ..self }
    }

    /// Names the node that the check is about.
    #[must_use]
    pub fn about_node(self, node: u64) -> Self {
        self.about(format!("node/{node}"))
    }

    /// `CODE` or `CODE:SUBJECT`. It is the same on every node, for as long as the problem lasts.
    #[must_use]
    pub fn key(&self) -> String {
        match &self.subject {
            Some(subject) => format!("{}:{subject}", self.code),
            None => self.code.clone(),
        }
    }

    /// Whether it has this code.
    #[must_use]
    pub fn is(&self, code: HealthCode) -> bool {
        self.code == code.entry().code
    }

    pub(super) fn is_any(&self, codes: &[HealthCode]) -> bool {
        codes.iter().any(|code| self.is(*code))
    }

    fn node(&self) -> Option<u64> {
        self.subject.as_ref()?.strip_prefix("node/")?.parse().ok()
    }
}

impl Status {
    /// Completes the checks with their subjects and causes, and sets `health` and the goals that fail.
    pub fn diagnose(&mut self) {
        self.checks = self.checks.iter().map(|check| self.locate(check.clone())).collect();
        link_by_subject(&mut self.checks);
        let causes: Vec<_> = self.checks.iter().map(|check| self.outage_behind(check)).collect();
        for (check, cause) in self.checks.iter_mut().zip(causes) {
            check.cause = check.cause.take().or(cause);
        }
        self.health = self
            .checks
            .iter()
            .map(|check| check.severity)
            .max()
            .unwrap_or(Health::Ok);
        self.judge_goals();
    }

    /// The key of a problem with one of these codes. The earlier code is preferred, and an error to a warning.
    #[must_use]
    pub fn key_of_any(&self, codes: &[HealthCode]) -> Option<String> {
        let worst = |code: &HealthCode| {
            let checks = self.checks.iter().filter(|check| check.is(*code) && is_cause(check));
            checks.max_by_key(|check| check.severity)
        };
        codes.iter().find_map(worst).map(Check::key)
    }

    fn locate(&self, mut check: Check) -> Check {
        if check.reporter.is_some() {
            return check;
        }
        // A group that votes at another site has only a mirror here, which takes over by failover, not by recovery.
        if check.is(GroupNoLeader) {
            let site_of = |node: u64| self.member(node).map(|node| &node.site);
            let down = self.mailbox_groups().filter(|group| !group.is_served());
            let mut homes = down.filter_map(|group| site_of(*group.voters.first()?));
            if let Some(home) = homes.find(|home| Some(*home) != site_of(self.node)) {
                check.advice =
                    format!("Bring site {home} back. If it is lost: `everpost site fail-over {home} --dry-run`.");
            }
        }
        match check.node().and_then(|node| self.member(node)) {
            Some(node) if check.is(NodeUnreachable) && self.is_site_down(&node.site) => {
                check.about(format!("site/{}", node.site))
            }
            None if check.subject.is_none() && check.is_any(LOCAL) => check.about_node(self.node),
            _ => check,
        }
    }

    /// The key of the failed node or site that explains a check.
    fn outage_behind(&self, check: &Check) -> Option<String> {
        let is_about = |cause: &Check, id: u64| {
            let site = self.member(id).map(|node| format!("site/{}", node.site));
            cause.node() == Some(id) || site.is_some() && cause.subject == site
        };
        let is_outage = |cause: &&Check| {
            let node = cause.node().and_then(|node| self.member(node));
            cause.is(NodeUnreachable) || cause.is_any(NODE_FAULTS) && node.is_some_and(|it| it.impairment.is_some())
        };
        let mut outages = self.checks.iter().filter(is_outage);
        let rollback = self.checks.iter().find(|cause| cause.is(SiteRolledBack));
        let found = if rollback.is_some() && check.is_any(&[GroupNoLeader, NodeNotServing, ReplicaRepairing]) {
            rollback
        } else if check.is(SiteImpaired) {
            outages.find(|cause| cause.node().is_some_and(|node| is_about(check, node)))
        } else if check.is_any(OF_LOST_SITE) {
            outages.find(|cause| is_of_site(cause))
        } else if check.is(BackupBehind) && check.message.contains(Following::GROUP_OUTAGE) {
            // With any other obstacle, the lag is a problem of its own.
            let leaderless = self.checks.iter().find(|cause| cause.is(GroupNoLeader));
            let site = outages.clone().find(|cause| is_of_site(cause));
            site.or(leaderless).or_else(|| outages.next())
        } else if check.is_any(OF_LOST_VOTER) {
            // The directory holds no mail, and explains only what follows from its own lack of a leader.
            let groups = || self.all_groups().filter(|group| group.group != 0 || !group.is_served());
            outages.find(|cause| groups().flat_map(|group| &group.voters).any(|id| is_about(cause, *id)))
        } else {
            None
        };
        found.map(Check::key)
    }
}

/// Links the checks whose cause has the same subject. They may come from different nodes.
pub(super) fn link_by_subject(checks: &mut [Check]) {
    for (code, consequences) in SAME_SUBJECT {
        let causes = checks.iter().filter(|it| it.is(*code) && is_cause(it));
        for (subject, key) in Vec::from_iter(causes.map(|it| (it.subject.clone(), it.key()))) {
            for check in checks
                .iter_mut()
                .filter(|it| it.subject == subject && it.is_any(consequences))
            {
                check.cause.get_or_insert_with(|| key.clone());
            }
        }
    }
}

fn is_of_site(check: &Check) -> bool {
    check.subject.as_ref().is_some_and(|it| it.starts_with("site/"))
}

/// An early warning of low space has broken nothing yet.
fn is_cause(check: &Check) -> bool {
    !check.is(DiskLow) || check.severity == Health::Error
}

/// Codes that are about the reporting node unless they name another.
const LOCAL: &[HealthCode] = &[
    BlobsDamaged,
    BlobsNotFiled,
    CertificateEnds,
    CertificateUnusable,
    DiskLow,
    EdgeDown,
    EditorFailing,
    FloatingUnusable,
    GoalUnknown,
    InboundMasqueraded,
    UplinkRouting,
    HostnameUnset,
    IndexEngineOutgrown,
    JournalUnreadable,
    LmtpExposed,
    LogDamaged,
    LogHeld,
    MailSalvaged,
    ManifestGap,
    NodeAddressLost,
    NodeCertificateEnds,
    NotHandedIn,
    ReplicaClosed,
    ReplicaNotOpened,
    ReplicaRepairing,
    ScrubOverdue,
    SpoolDamaged,
    SpoolHeld,
    XmlsecMissing,
];

/// Causes with their consequences. The first match counts.
const SAME_SUBJECT: &[(HealthCode, &[HealthCode])] = &[
    (NodeAddressLost, &[NodeUnreachable]),
    (NodeUnreachable, &[VoterTakesNoBlobs, NodeSlow]),
    (DiskLow, OF_FAILED_DISK),
    (DiskReadOnly, OF_FAILED_DISK),
    (LogDamaged, &[ReplicaClosed, ReplicaNotOpened, ReplicaRepairing]),
    (
        ReplicaRepairing,
        &[ReplicaNotOpened, NodeNotServing, NodeFilling, LogHeld, ManifestGap],
    ),
    (ReplicaClosed, &[NodeNotServing, LogHeld]),
    (ReplicaNotOpened, &[NodeNotServing, LogHeld]),
    (BlobsNotFiled, &[VoterTakesNoBlobs]),
    (NodeNotServing, &[VoterTakesNoBlobs]),
    (NodeSlow, &[VoterTakesNoBlobs]),
    (MessagesLost, &[BlobsMissing, BlobsUnderReplicated]),
    (
        BackupMissing,
        &[BackupBehind, BackupFailed, BackupOverdue, BackupUnverified],
    ),
    (BackupFailed, &[BackupBehind, BackupOverdue, BackupUnverified]),
    (SendNoGoodUplink, &[MailStuck, MailWaits]),
    (RouteUnusable, &[MailStuck, MailWaits]),
];

const OF_FAILED_DISK: &[HealthCode] = &[
    BlobsNotFiled,
    ManifestGap,
    NodeNotServing,
    NodeSlow,
    ReplicaClosed,
    ReplicaNotOpened,
    VoterTakesNoBlobs,
];

/// What takes a running node out of its groups.
const NODE_FAULTS: &[HealthCode] = &[
    DiskLow,
    DiskReadOnly,
    NodeNotServing,
    NodeSlow,
    ReplicaClosed,
    ReplicaNotOpened,
    ReplicaRepairing,
];

const OF_LOST_VOTER: &[HealthCode] = &[
    AccountMoveWaits,
    BlobsMissing,
    BlobsUnderReplicated,
    GroupAlone,
    GroupNoLeader,
    MailSpooled,
    MailWaitsHere,
    QueueCountdown,
    SurvivorCountdown,
];

const OF_LOST_SITE: &[HealthCode] = &[MirrorLag, SiteIsolated];
