//! Jobs: backups, restores, imports, exports and maintenance that run on a node, and the targets that they use.
//!
//! Times are milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::START_JOB`]. Without `target` and `location`, the `backup.*` settings give the location.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewJob {
    /// What to do.
    pub kind: JobKind,
    /// The name of a configured target.
    pub target: Option<String>,
    /// A path or host instead. Only the cluster's owner may give one.
    pub location: Option<Location>,
    /// The account's address, domain, node or site to act on; `null` for the whole cluster.
    pub scope: Option<String>,
    /// Restore: use the last backup up to this time, such as `2d` or `2031-05-17 08:30`.
    pub at: Option<String>,
    /// Restore: only this mailbox and those below it.
    pub mailbox: Option<String>,
    /// Restore: put the messages below this mailbox.
    pub into: Option<String>,
    /// Restore: only this folder of an account's files, and no mail. `/` stands for all files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Restore: also give changed files the content of the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
    /// Import: the login name on the IMAP server, if it is not the account's address.
    pub user: Option<String>,
    /// Import: the password on the IMAP server. It is neither stored nor shown.
    pub password: Option<String>,
    /// Key rotation: the file on the node with the new key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_key_file: Option<String>,
    /// Restart: as the command's `--update`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update: bool,
    /// Restart: as the command's `--timeout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_seconds: Option<u64>,
    /// Backup: write every file again. Restore: skip corrupt messages. Otherwise as the command's `--force`.
    #[serde(default)]
    pub force: bool,
    /// Show the plan, and change nothing. A backup, verification or export has no plan.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a job does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobKind {
    /// Makes a backup.
    #[default]
    Backup,
    /// Checks every file of a target's backups.
    Verify,
    /// Restores from a backup.
    Restore,
    /// Copies mail into an account.
    Import,
    /// Writes accounts to files.
    Export,
    /// Restarts nodes one by one.
    Restart,
    /// Removes a node, once nothing depends on it.
    RemoveNode,
    /// Removes a site with its nodes, once its queues are empty.
    RemoveSite,
    /// Fails a lost site over to its mirrors.
    FailOver,
    /// Encrypts a target's backups with a new key.
    RotateKey,
}

impl JobKind {
    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Verify => "verify",
            Self::Restore => "restore",
            Self::Import => "import",
            Self::Export => "export",
            Self::Restart => "restart",
            Self::RemoveNode => "remove-node",
            Self::RemoveSite => "remove-site",
            Self::FailOver => "fail-over",
            Self::RotateKey => "rotate-key",
        }
    }

    /// Whether it acts on nodes or sites, and so needs no location.
    #[must_use]
    pub const fn is_maintenance(self) -> bool {
        matches!(
            self,
            Self::Restart | Self::RemoveNode | Self::RemoveSite | Self::FailOver
        )
    }

    /// Whether its plan is shown and confirmed first.
    #[must_use]
    pub const fn needs_plan(self) -> bool {
        self.is_maintenance() || matches!(self, Self::Restore | Self::RotateKey)
    }

    /// Whether it can use a location of this kind.
    #[must_use]
    pub fn uses(self, location: LocationKind) -> bool {
        match self {
            Self::Backup | Self::Verify | Self::Restore | Self::RotateKey => location == LocationKind::Backup,
            Self::Import => location != LocationKind::Backup,
            Self::Export => matches!(location, LocationKind::Maildir | LocationKind::Mbox),
            Self::Restart | Self::RemoveNode | Self::RemoveSite | Self::FailOver => false,
        }
    }
}

/// A folder, bucket or server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Location {
    /// What it holds.
    pub kind: LocationKind,
    /// An absolute path, `s3://BUCKET/PREFIX` for backups, or `HOST[:PORT]` for IMAP.
    pub address: String,
    /// The name or id of the node that uses it; `null` for the node that is asked.
    pub node: Option<String>,
    /// The file with the key of encrypted backups.
    pub key_file: Option<String>,
    /// IMAP: `implicit`, `starttls` or `none`; `null` for STARTTLS on port 143, and else implicit TLS.
    pub tls: Option<String>,
    /// IMAP: a PEM file with further authorities to trust.
    pub ca_file: Option<String>,
    /// Migrations: `HOST[:PORT]` of the SMTP server that takes the mail of the accounts that are not cut over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smtp: Option<String>,
    /// Migrations: the URL of the CalDAV and CardDAV server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dav: Option<String>,
    /// Migrations: further such URLs, for a provider that has calendars and contacts on different hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_dav: Vec<String>,
    /// Migrations: the URL of Microsoft Graph, from which the calendars and contacts of Microsoft 365 come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub graph: Option<String>,
    /// Migrations: `HOST[:PORT]` of the ManageSieve server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sieve: Option<String>,
}

impl Location {
    /// Microsoft Graph in the worldwide cloud.
    pub const GRAPH: &str = "https://graph.microsoft.com/v1.0";
    /// Google's CalDAV and CardDAV.
    const GOOGLE_DAV: [&str; 2] = [
        "https://apidata.googleusercontent.com/caldav/v2/{user}/user",
        "https://www.googleapis.com/carddav/v1/principals/{user}/lists/default/",
    ];

    /// Sets the URLs of the DAV servers. The word `google` stands for both of Google's.
    #[must_use]
    pub fn with_dav<'a>(self, urls: impl IntoIterator<Item = &'a str>) -> Self {
        let expanded = urls
            .into_iter()
            .flat_map(|url| match url.eq_ignore_ascii_case("google") {
                true => Self::GOOGLE_DAV.to_vec(),
                false => vec![url],
            });
        let mut urls = expanded.map(str::to_owned);
        Self {
            dav: urls.next(),
            more_dav: urls.collect(),
            ..self
        }
    }

    /// The URLs of all servers of calendars and contacts.
    pub fn groupware_urls(&self) -> impl Iterator<Item = &String> {
        self.dav.iter().chain(&self.more_dav).chain(&self.graph)
    }
}

/// What a [`Location`] holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LocationKind {
    /// Backups.
    #[default]
    Backup,
    /// Accounts on an IMAP server.
    Imap,
    /// Maildirs.
    Maildir,
    /// Files in the mbox format.
    Mbox,
}

impl LocationKind {
    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Imap => "imap",
            Self::Maildir => "maildir",
            Self::Mbox => "mbox",
        }
    }
}

/// Reads a [`JobKind`] or [`LocationKind`] from its name.
pub fn parse_kind<T: serde::de::DeserializeOwned>(name: &str) -> Result<T, String> {
    serde_json::from_value(name.into()).map_err(|error| error.to_string())
}

/// A location with a name. In a folder of Maildirs or mbox files, each account has the entry named by its address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobTarget {
    /// Its name.
    pub name: String,
    /// Where it is. Only the cluster's owner sees more than its kind.
    pub location: Location,
    /// The tenants whose owners may use it.
    #[serde(default)]
    pub tenants: Vec<String>,
}

/// For [`crate::endpoints::JOB`]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Job {
    /// Its id, which begins with that of its node.
    pub id: String,
    /// What was asked for, without the password.
    pub request: NewJob,
    /// Who started it.
    pub started_by: String,
    /// That person's tenant.
    pub tenant: Option<String>,
    /// When it started.
    pub started: u64,
    /// When it ended, if that is known.
    pub ended: Option<u64>,
    /// How far it is.
    pub state: JobState,
    /// Its plan, progress and result, as the command line prints them. A listing has only the last line.
    pub output: Vec<String>,
}

/// How far a [`Job`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// It is running.
    Running,
    /// It succeeded.
    Done,
    /// It failed, and its output says why.
    Failed,
    /// An administrator cancelled it.
    Cancelled,
    /// Its node stopped.
    Interrupted,
}

impl JobState {
    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Interrupted => "interrupted",
        }
    }
}

/// For [`crate::endpoints::JOBS`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Jobs {
    /// The newest comes first.
    pub jobs: Vec<Job>,
    /// Whether every node answered.
    pub complete: bool,
}

/// Names a target of backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupSearch {
    /// The name of a configured target; `null` for that of the `backup.*` settings.
    pub target: Option<String>,
}

/// One backup in a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredBackup {
    /// Its id.
    pub id: String,
    /// When it began; `null` if it cannot be read.
    pub time: Option<u64>,
    /// The address or domain that it is restricted to.
    pub scope: Option<String>,
    /// The number of its messages; `null` if some belong to other tenants.
    pub messages: Option<u64>,
    /// Their size, likewise.
    pub bytes: Option<u64>,
    /// What it leaves out on purpose, in words.
    #[serde(default)]
    pub exclusions: Option<String>,
    /// Whether it holds all that it was to hold.
    pub complete: bool,
    /// Whether it is a point: it was made by following the changes, and is thinned out soon.
    #[serde(default)]
    pub point: bool,
}
