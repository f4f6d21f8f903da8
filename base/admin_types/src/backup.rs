//! Backups: the settings of their schedule, and what the cluster remembers of them.
//!
//! Times are milliseconds since 1970.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{Definition, Scope, Unset, ValueType};
use crate::values::format_time;
use crate::{Check, HealthCode};

const DAY: u64 = 24 * 3600;
/// The lag that is reported. It outlasts a failed pass and its retry.
const BEHIND_SECONDS: u64 = 180;
const PATTERNS: ValueType = ValueType::Text("patterns separated by commas, in which `*` matches any text");

const fn setting(name: &'static str, value: ValueType, default: Unset, help: &'static str) -> Definition {
    Definition {
        name,
        scope: Scope::Cluster,
        value,
        default,
        secret: false,
        help,
        guide: "operations/backup-and-restore.md#scheduled-backups",
    }
}

/// Where scheduled backups go.
pub const TARGET: Definition = setting(
    "backup.target",
    ValueType::Text("an absolute path, or `s3://BUCKET/PREFIX`"),
    Unset::Means("none, and no backups are scheduled"),
    "The folder or bucket of scheduled backups.",
);

/// Whether their target gets the changes between them.
pub const FOLLOW: Definition = Definition {
    guide: "operations/backup-and-restore.md#following-the-changes",
    ..setting(
        "backup.follow",
        ValueType::Switch,
        Unset::InitiallyOn,
        "Whether changes are copied to the target of scheduled backups within a minute.",
    )
};

/// The name under which a node calls its own admin API while it follows the changes.
pub const FOLLOWER: &str = "backup-follow";

/// How often they are made.
pub const INTERVAL: Definition = setting(
    "backup.interval",
    ValueType::Seconds { min: 10 },
    Unset::Number(DAY),
    "The time between backups. A backup that is twice as old is overdue.",
);

/// When they are made.
pub const TIME: Definition = setting(
    "backup.time",
    ValueType::Text("a time of day in UTC, such as 02:30"),
    Unset::Means("02:00"),
    "The time of day from which the intervals of scheduled backups count.",
);

/// How long they are kept.
pub const KEEP: Definition = setting(
    "backup.keep",
    ValueType::Seconds { min: 10 },
    Unset::Number(30 * DAY),
    "The age at which the schedule prunes a backup. The newest one always stays. An age under a day needs a unit.",
);

/// How many are kept at any age.
pub const KEEP_LAST: Definition = setting(
    "backup.keep_last",
    ValueType::Count("backups"),
    Unset::Initial(3),
    "How many of the newest complete backups the schedule keeps, however old they are.",
);

/// How often they are verified.
pub const VERIFY_INTERVAL: Definition = setting(
    "backup.verify_interval",
    ValueType::Seconds { min: 10 },
    Unset::Number(7 * DAY),
    "The time between verifications, which read all backups in the target.",
);

/// Their key.
pub const KEY_FILE: Definition = setting(
    "backup.key_file",
    ValueType::Text("an absolute path"),
    Unset::Means("none"),
    "The file with the key of scheduled backups, on the node that makes them.",
);

/// Their key, if the cluster stores it.
pub const KEY: Definition = Definition {
    secret: true,
    ..setting(
        "backup.key",
        ValueType::Text("64 hexadecimal digits, as `everpost key generate` writes them"),
        Unset::Means("none"),
        "The key of scheduled backups, unless there is a key file. Keep a copy outside the cluster.",
    )
};

/// The access key of their bucket.
pub const S3_CREDENTIALS: Definition = Definition {
    secret: true,
    ..setting(
        "backup.s3_credentials",
        ValueType::Text("an access key as `KEY_ID:SECRET`"),
        Unset::Means("none"),
        "The access key for the bucket of scheduled backups. Without it, the node's environment applies.",
    )
};

/// The node that makes them.
pub const NODE: Definition = setting(
    "backup.node",
    ValueType::Text("a node's name or id"),
    Unset::Means("the active node with the lowest id"),
    "The node that makes scheduled backups. While it is unreachable, the reachable one with the lowest id does.",
);

/// The folders that they leave out.
pub const EXCLUDE_FOLDERS: Definition = setting(
    "backup.exclude_folders",
    PATTERNS,
    Unset::Means("none"),
    "The folders whose messages scheduled backups leave out.",
);

/// The accounts that they leave out.
pub const EXCLUDE_ACCOUNTS: Definition = setting(
    "backup.exclude_accounts",
    PATTERNS,
    Unset::Means("none"),
    "The accounts whose mail scheduled backups leave out.",
);

/// The age of the messages that they leave out.
pub const EXCLUDE_OLDER_THAN: Definition = setting(
    "backup.exclude_older_than",
    ValueType::Seconds { min: DAY },
    Unset::Means("never"),
    "The age from which scheduled backups leave a message out.",
);

/// Whether a setting of type [`ValueType::Text`] takes this value.
#[must_use]
pub fn is_valid(setting: &Definition, text: &str) -> bool {
    let is_plain = !text.is_empty() && !text.contains(char::is_control);
    is_plain
        && match setting.name {
            "backup.target" => text.starts_with('/') || text.strip_prefix("s3://").is_some_and(|rest| !rest.is_empty()),
            "backup.key_file" => text.starts_with('/'),
            "backup.key" => text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit()),
            "backup.s3_credentials" => text.split_once(':').is_some_and(|(id, secret)| {
                !id.is_empty() && !secret.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
            }),
            "backup.time" => time_of_day(text).is_some(),
            _ => true,
        }
}

/// The time since midnight of `2:30` or `02:30`.
#[must_use]
pub fn time_of_day(text: &str) -> Option<Duration> {
    let (hour, minute) = text.trim_end_matches("UTC").trim_end().split_once(':')?;
    let (hour, minute): (u64, u64) = (hour.parse().ok()?, minute.parse().ok()?);
    (hour < 24 && minute < 60).then(|| Duration::from_secs(hour * 3600 + minute * 60))
}

/// The name under which a target is remembered: without the options of S3, and without a final slash.
#[must_use]
pub fn target_name(target: &str) -> &str {
    let options = target.split_once('?').filter(|_| target.starts_with("s3://"));
    options.map_or(target, |(name, _)| name).trim_end_matches('/')
}

/// What the cluster remembers of the backups in one target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupStatus {
    /// The target's [name](target_name).
    pub target: String,
    /// When the first complete backup of the whole system began.
    pub first: Option<u64>,
    /// When the last one began.
    pub last: Option<u64>,
    /// Why the last attempt failed, if it did.
    pub failure: Option<String>,
    /// When the last verification ended.
    pub verified: Option<u64>,
    /// The first problem that it found.
    pub corruption: Option<String>,
    /// When the backup began that the target no longer has. It counts only while it equals `last`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<u64>,
    /// The state of the copy that follows the changes. The key is absent without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub following: Option<Following>,
    /// When that state was reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub following_reported: Option<u64>,
    /// The age in seconds of the oldest change that this copy lacks, or 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_seconds: Option<u64>,
}

/// The state of a copy that follows the changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Following {
    /// The time of the oldest change that the target lacks. `null` if it has all.
    pub waiting_since: Option<u64>,
    /// Why the last attempt to copy the changes failed, if it did.
    pub obstacle: Option<String>,
}

impl Following {
    /// The obstacle while the target works, but some accounts cannot be compared with it.
    pub const GROUP_OUTAGE: &str = "a mailbox group does not answer";

    /// How far the copy is behind at this time.
    #[must_use]
    pub fn behind_seconds(&self, now: u64) -> u64 {
        self.waiting_since
            .map_or(0, |since| now.saturating_sub(since).div_ceil(1000).max(1))
    }
}

/// For `endpoints::RECORD_BACKUP`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupReport {
    /// The folder or bucket.
    pub target: String,
    /// What happened.
    pub event: BackupEvent,
}

/// The outcome of a backup command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupEvent {
    /// A complete backup of the whole system began at this time.
    Created(u64),
    /// A backup of a domain or an account was written.
    CreatedPart,
    /// A backup of the whole system, or a step of the schedule, failed for this reason.
    Failed(String),
    /// All backups were verified, with this first problem.
    Verified(Option<String>),
    /// The target lacks the backup that began at this time. With `null`, it has its last backup again.
    Missing(Option<u64>),
    /// The copy that follows the changes has this state.
    Followed(Following),
}

impl BackupStatus {
    /// The line of `everpost status`.
    #[must_use]
    pub fn summary(status: Option<&Self>) -> String {
        let Some((status, last)) = status.and_then(|status| Some((status, status.last?))) else {
            return "none yet; see `everpost backup create`".to_owned();
        };
        let verification = match (status.verified, &status.corruption) {
            (None, _) => "not verified yet".to_owned(),
            (Some(time), None) => format!("verified {}", format_time(time)),
            (Some(time), Some(_)) => format!("found corrupt {}", format_time(time)),
        };
        let following = match status.behind_seconds {
            None => String::new(),
            Some(0) => "; following, up to date".to_owned(),
            Some(seconds @ 1..120) => format!("; following, {seconds} s behind"),
            Some(seconds) => format!("; following, {} min behind", seconds / 60),
        };
        format!("{} in {}; {verification}{following}", format_time(last), status.target)
    }

    /// The state of following, given that the last complete backup has all earlier changes.
    #[must_use]
    pub fn lag(&self) -> Option<Following> {
        let mut following = self.following.clone()?;
        following.waiting_since = following.waiting_since.map(|since| since.max(self.last.unwrap_or(0)));
        Some(following)
    }

    /// Whether the target no longer has its last complete backup.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        // A node of an older version records a new backup without clearing `missing`.
        self.missing.is_some() && self.missing == self.last
    }

    /// Its health, given the intervals of backups and verifications. `None` is never.
    #[must_use]
    pub fn checks(&self, interval: Option<Duration>, verify_interval: Option<Duration>, now: u64) -> Vec<Check> {
        let is_overdue = |time: u64, interval: Option<Duration>| {
            let age = Duration::from_millis(now.saturating_sub(time));
            interval.is_some_and(|interval| age > interval.saturating_mul(2))
        };
        let (target, mut checks) = (&self.target, Vec::new());
        if let Some(began) = self.missing.filter(|_| self.is_missing()) {
            let text = format!(
                "The last complete backup, from {}, is no longer in {target}.",
                format_time(began)
            );
            checks.push(HealthCode::BackupMissing.check(text));
        }
        if let Some(failure) = self.failure.as_ref().filter(|_| interval.is_some()) {
            checks.push(HealthCode::BackupFailed.check(format!("The last backup to {target} failed: {failure}.")));
        }
        if let Some(following) = self.lag()
            && let Some(since) = following.waiting_since
            && following.behind_seconds(now) > BEHIND_SECONDS
        {
            let cause = following.obstacle.as_ref().map(|cause| format!(": {cause}"));
            let (since, cause) = (format_time(since), cause.unwrap_or_default());
            let text = format!("The copy in {target} lacks the changes since {since}{cause}.");
            checks.push(HealthCode::BackupBehind.check(text));
        }
        if is_overdue(self.last.unwrap_or(0), interval) {
            checks.push(HealthCode::BackupOverdue.check(match self.last {
                Some(last) => format!("The last complete backup to {target} is from {}.", format_time(last)),
                None => format!("No complete backup to {target} has been made yet."),
            }));
        }
        if let Some(problem) = &self.corruption {
            checks.push(HealthCode::BackupCorrupt.check(format!("The verification of {target} failed: {problem}.")));
        } else if let Some(time) = self.verified.or(self.first)
            && interval.is_some()
            && is_overdue(time, verify_interval)
        {
            let text = format!("The backups in {target} were not verified since {}.", format_time(time));
            checks.push(HealthCode::BackupUnverified.check(text));
        }
        checks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_and_its_verification_are_overdue_after_two_intervals() {
        let status = BackupStatus {
            first: Some(1000),
            last: Some(5000),
            ..BackupStatus::default()
        };
        let codes = |interval: Option<u64>, now| {
            let checks = status.checks(interval.map(Duration::from_secs), Some(Duration::from_secs(4)), now);
            checks.into_iter().map(|check| check.code).collect::<Vec<_>>()
        };
        assert!(codes(Some(1), 7000).is_empty());
        assert_eq!(codes(Some(1), 7001), ["BACKUP_OVERDUE"]);
        assert_eq!(codes(Some(9), 9001), ["BACKUP_UNVERIFIED"]);
        assert!(codes(None, 99_000).is_empty());
    }

    #[test]
    fn a_copy_is_behind_only_while_a_change_waits() {
        let status = |waiting_since| BackupStatus {
            last: Some(1000),
            following: Some(Following {
                waiting_since,
                obstacle: Some("no route".to_owned()),
            }),
            ..BackupStatus::default()
        };
        assert!(status(None).checks(None, None, 9_000_000).is_empty());
        assert!(status(Some(2000)).checks(None, None, 182_000).is_empty());

        let checks = status(Some(2000)).checks(None, None, 182_001);
        assert!(checks[0].is(HealthCode::BackupBehind));
        assert!(checks[0].message.ends_with(": no route."));

        let mut backed_up = status(Some(2000));
        backed_up.last = Some(100_000);
        assert!(backed_up.checks(None, None, 182_001).is_empty());
    }

    #[test]
    fn only_the_last_backup_can_be_missing() {
        let mut status = BackupStatus {
            last: Some(5000),
            missing: Some(5000),
            ..BackupStatus::default()
        };
        assert!(status.checks(None, None, 6000)[0].is(HealthCode::BackupMissing));

        status.last = Some(5500);
        assert!(status.checks(None, None, 6000).is_empty());
    }
}
