//! Setting up scheduled backups without a shell: where they go, and the secrets that the cluster keeps for that.

use std::fmt;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::go_live::Cause;

/// The folder for backups on a disk.
pub const FOLDER_NAME: &str = "everpost-backup";

/// Where a folder for backups is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Medium {
    /// On a disk that also holds the node's data directory.
    DataDisk,
    /// In memory, or in a container's own file system.
    Volatile,
    /// On another disk or machine.
    Separate,
}

impl Medium {
    /// The finding of the go-live check, unless a target on this medium outlasts the mail.
    #[must_use]
    pub fn warning(self, target: &str) -> Option<String> {
        let cause = match self {
            Self::DataDisk => Cause::BackupOnSameDisk,
            Self::Volatile => Cause::BackupVolatile,
            Self::Separate => return None,
        };
        let finding = cause.step().with("target", target).message;
        Some(format!(
            "{finding} Such a backup does not outlast this machine: use another disk, a network share or a bucket"
        ))
    }
}

/// The cause and the remedy, if a target is written for another program or for a shell. It would otherwise be taken for
/// a local folder. The text never repeats the target, which may contain a password.
#[must_use]
pub fn target_mistake(target: &str) -> Option<&'static str> {
    let scheme = target.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    let first_part = target.split('/').next().unwrap_or_default();
    match scheme.as_deref() {
        _ if target.starts_with(char::is_whitespace) => Some("it begins with a space: remove that"),
        _ if target.starts_with(['~', '$']) => Some("`~` and variables are not expanded: write the absolute path"),
        // The parser of buckets names what is wrong with these.
        _ if target.starts_with("s3:") => None,
        Some("s3") => None,
        Some("file") => Some("file:// is not supported: write the folder's path alone"),
        Some("http" | "https") => Some("a URL is not supported: write a bucket as s3://BUCKET/PREFIX?endpoint=URL"),
        Some(_) => Some(OTHER_MACHINE),
        None if target.starts_with('\\') || names_a_host(first_part) => Some(OTHER_MACHINE),
        None => None,
    }
}

/// Whether the first part of a path reads as `[USER@]HOST:`, as for scp, rsync and NFS. The colon of a time does not.
fn names_a_host(part: &str) -> bool {
    let Some((host, rest)) = part.split_once(':') else {
        return false;
    };
    if host.starts_with('[') || host.contains("@[") {
        return true;
    }

    let is_digit = |character: char| character.is_ascii_digit();
    let is_time = host.ends_with(is_digit) && rest.starts_with(is_digit) && host.parse::<Ipv4Addr>().is_err();
    !is_time
}

/// What to do about a target on another machine.
pub const OTHER_MACHINE: &str = "a folder of another machine is not supported: mount it, for example with NFS, SMB or \
    sshfs, and give the mounted path, or use s3://BUCKET/PREFIX";

/// For [`crate::endpoints::SET_BACKUP_DESTINATION`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupDestination {
    /// `s3://BUCKET/PREFIX`, or a folder on the node that is asked. The folder is created if its parent exists.
    pub target: String,
    /// For a bucket; `null` keeps those that are stored, or else uses the node's environment.
    #[serde(default)]
    pub credentials: Option<S3Credentials>,
    /// Generate a key, unless the schedule has one.
    #[serde(default)]
    pub encrypt: bool,
}

/// The access key of a bucket.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct S3Credentials {
    /// The access key ID.
    pub key_id: String,
    /// The secret access key.
    pub secret: String,
}

impl S3Credentials {
    /// Reads the value of the setting, `KEY_ID:SECRET`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (key_id, secret) = text.split_once(':')?;
        Some(Self {
            key_id: key_id.to_owned(),
            secret: secret.to_owned(),
        })
    }

    /// The value of the setting.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!("{}:{}", self.key_id, self.secret)
    }
}

impl fmt::Debug for S3Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Credentials")
            .field("key_id", &self.key_id)
            .finish_non_exhaustive()
    }
}

/// For [`crate::endpoints::BACKUP_SECRETS`]: what the cluster stores for the target of the schedule.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupSecrets {
    /// The setting `backup.key`, which is also the content of a key file.
    pub key: Option<String>,
    /// The setting `backup.s3_credentials`.
    pub credentials: Option<S3Credentials>,
}

impl fmt::Debug for BackupSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupSecrets").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_for_another_program_is_no_local_folder() {
        for (target, remedy) in [
            ("backup@nas:/volume1/mail", "mount it"),
            ("nas:mail", "mount it"),
            ("nas::module", "mount it"),
            ("192.0.2.1:9000/bucket", "mount it"),
            ("[2001:db8::1]:/mail", "mount it"),
            ("sftp://nas/mail", "mount it"),
            ("\\\\nas\\mail", "mount it"),
            ("D:\\mail", "mount it"),
            ("https://s3.example.net/mail", "endpoint="),
            ("file:///srv/mail", "path alone"),
            ("~/mail", "not expanded"),
            ("$HOME/mail", "not expanded"),
            (" /srv/mail", "space"),
        ] {
            assert!(target_mistake(target).unwrap().contains(remedy), "{target}");
        }
        for target in [
            "/srv/a:b",
            "mail",
            "./nas:mail",
            "old/nas:mail",
            "ann@example.org",
            "mail-2031-05-17T02:30:00",
            "S3://mail/a?endpoint=https://s3.example.net",
        ] {
            assert_eq!(target_mistake(target), None, "{target}");
        }
    }
}
