//! The recovery file: all that a new machine needs to restore the scheduled backups of a lost cluster.
//!
//! It is kept for years, so a new field needs a default, and no field is renamed or retyped. Not here: what a backup
//! holds itself, such as the locations of cold tiers. The key of encryption at rest opens only the lost disks.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{KEY, S3_CREDENTIALS, TARGET, is_valid};
use crate::backup_destination::S3Credentials;
use crate::storage::S3Access;
use crate::values::decode_text;

/// For [`crate::endpoints::START_RECOVERY`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewRecovery {
    /// The contents of the recovery file.
    pub file: RecoveryFile,
    /// The id of the backup to restore, instead of the newest.
    #[serde(default)]
    pub id: Option<String>,
    /// Leave out the messages that are missing or corrupt in the backup.
    #[serde(default)]
    pub skip_corrupt: bool,
    /// Only rehearse the restore: the new cluster makes no backups to the target.
    #[serde(default)]
    pub trial: bool,
}

/// For [`crate::endpoints::RECOVERY_FILE`]. The file is this as JSON.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryFile {
    /// The version of this format, which is 1.
    pub everpost_recovery: u32,
    /// The folder or bucket of the backups, with its endpoint.
    pub target: String,
    /// The access key of that bucket.
    #[serde(default)]
    pub credentials: Option<S3Credentials>,
    /// The key of encrypted backups.
    #[serde(default)]
    pub key: Option<String>,
    /// Whether the cluster requires encryption at rest.
    #[serde(default)]
    pub encrypted_at_rest: bool,
    /// What opens the buckets of cold tiers.
    #[serde(default)]
    pub tier_access: Option<S3Access>,
}

impl RecoveryFile {
    /// The value of [`Self::everpost_recovery`].
    pub const FORMAT: u32 = 1;
    /// The name of a download.
    pub const NAME: &str = "everpost-recovery.json";

    /// Reads the contents of a file. The error quotes none of them.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = decode_text(bytes)?;
        let file: Self = serde_json::from_str(&text).map_err(|error| {
            let line = error.line();
            format!("it is not a whole recovery file (line {line}); `everpost backup recovery-file` writes one")
        })?;

        file.check()?;
        Ok(file)
    }

    /// Checks the version and the values.
    pub fn check(&self) -> Result<(), String> {
        if self.everpost_recovery != Self::FORMAT {
            let format = self.everpost_recovery;
            return Err(format!("it has the format {format}: use a newer version of Everpost"));
        }

        let credentials = self.credentials.as_ref().map(S3Credentials::to_text);
        for (field, setting, value) in [
            ("target", TARGET, Some(&self.target)),
            ("key", KEY, self.key.as_ref()),
            ("credentials", S3_CREDENTIALS, credentials.as_ref()),
        ] {
            if value.is_some_and(|text| !is_valid(&setting, text)) {
                return Err(format!("its `{field}` must be {}", setting.value));
            }
        }
        Ok(())
    }

    /// The contents of the file.
    #[must_use]
    pub fn to_text(&self) -> String {
        // Strings, numbers and booleans always encode.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }
}

impl fmt::Debug for RecoveryFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryFile")
            .field("target", &self.target)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_survives_an_editor() {
        let text = "\u{feff}{\r\n\"everpost_recovery\": 1, \"target\": \"/mnt/mail\", \"later\": 2}\r\n";
        let file = RecoveryFile::parse(text.as_bytes()).unwrap();

        assert_eq!(file.target, "/mnt/mail");
        assert_eq!(RecoveryFile::parse(file.to_text().as_bytes()), Ok(file));
    }

    #[test]
    fn a_wrong_file_is_refused_without_its_secrets() {
        for (text, cause) in [
            ("hunter2", "not a whole"),
            (r#"{"everpost_recovery": "hunter2"}"#, "not a whole"),
            (r#"{"everpost_recovery": 2, "target": "/a"}"#, "newer version"),
            (r#"{"everpost_recovery": 1, "target": "hunter2"}"#, "`target`"),
            (r#"{"everpost_recovery": 1, "target": "/a", "key": "hunter2"}"#, "`key`"),
        ] {
            let error = RecoveryFile::parse(text.as_bytes()).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
        }
    }
}
