//! A user's second address, and the links to it that reset a forgotten password.
//!
//! The address is tied to the account's credential, and only a change by the user carries it over. So whoever had
//! stolen or held the account cannot take it back after an administrator has set a password.

use admin_types::login_policy::PASSWORD_RECOVERY;
use admin_types::settings::ON;
use core_types::{AccountId, BoxFuture, Entropy, UnixMillis, feature_level};
use directory::{Directory, RecordError, RecordType, credential_fingerprint};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};
use state::rows::{Credential, DirectoryAccountRow};

use crate::secrets;

/// A record of an account.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The address that the user has confirmed.
    address: Option<String>,
    /// When that was, in milliseconds since 1970.
    confirmed: u64,
    /// The fingerprint of the credential for which all of this holds.
    credential: String,
    /// The codes that were mailed lately, oldest first. Only the last can be used.
    codes: Vec<Secret>,
    /// The links that were mailed lately.
    links: Vec<Secret>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Secret {
    /// Empty once it is spent. It still counts towards the limit.
    hash: String,
    sent_to: String,
    expires: u64,
}

impl RecordType for Recovery {
    const KIND: &'static str = "password-recovery";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Recovery {
    /// The confirmed address.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }

    /// Whether the address is so new that it may be an intruder's, whom the user is about to lock out.
    #[must_use]
    pub fn is_recent(&self, now: UnixMillis) -> bool {
        now.0.saturating_sub(self.confirmed) < RECENT_MILLIS
    }

    /// The address whose code is awaited.
    #[must_use]
    pub fn unconfirmed(&self, now: UnixMillis) -> Option<&str> {
        let code = self.codes.last().filter(|code| code.is_open(now))?;
        Some(&code.sent_to)
    }

    /// Notes a code for a new address. Returns false if there were too many of late.
    pub fn add_code(&mut self, address: &str, code: &str, now: UnixMillis) -> bool {
        add(&mut self.codes, address, code, now)
    }

    /// Makes the address of this code the confirmed one.
    pub fn confirm(&mut self, code: &str, now: UnixMillis) -> bool {
        let Some(last) = self.codes.last().filter(|last| last.accepts(code, now)) else {
            return false;
        };
        let address = last.sent_to.clone();
        self.clear();
        (self.address, self.confirmed) = (Some(address), now.0);
        true
    }

    /// Notes the secret of a link, and returns where it goes. Earlier links stay valid, so that a stranger who uses up
    /// the limit does not leave the user without one.
    pub fn add_link(&mut self, secret: &str, now: UnixMillis) -> Option<String> {
        let address = self.address.clone()?;
        add(&mut self.links, &address, secret, now).then_some(address)
    }

    /// Removes the address, and spends all codes and links.
    pub fn clear(&mut self) {
        self.address = None;
        self.spend_all();
    }

    /// Spends all codes and links.
    pub fn spend_all(&mut self) {
        for secret in self.codes.iter_mut().chain(&mut self.links) {
            secret.hash.clear();
        }
    }

    fn bind(&mut self, row: &DirectoryAccountRow) {
        let credential = credential_fingerprint(&row.credential);
        if self.credential != credential {
            self.clear();
            self.credential = credential;
        }
    }
}

impl Secret {
    fn is_open(&self, now: UnixMillis) -> bool {
        !self.hash.is_empty() && now.0 < self.expires
    }

    fn accepts(&self, secret: &str, now: UnixMillis) -> bool {
        self.is_open(now) && secrets::matches(&self.hash, secret)
    }
}

fn add(all: &mut Vec<Secret>, address: &str, secret: &str, now: UnixMillis) -> bool {
    all.retain(|secret| now.0 < secret.expires);
    let has_room = all.len() < MAILS_MAX;
    all.extend(has_room.then(|| Secret {
        hash: secrets::hash(secret),
        sent_to: address.to_owned(),
        expires: now.0.saturating_add(SECRET_MILLIS),
    }));
    has_room
}

/// Whether the administrator has turned recovery on, and every node knows it.
pub async fn is_on(directory: &Directory) -> Result<bool, RecordError> {
    let read = directory.query(|reader| {
        Ok(reader.has_level(feature_level::SELF_HELP)?
            && reader.setting(PASSWORD_RECOVERY.name)?.as_deref() == Some(ON))
    });
    Ok(read.await?)
}

/// The account, if recovery is on, and the account is enabled and has a password that is kept here.
pub fn eligible(
    directory: &Directory,
    account: AccountId,
) -> BoxFuture<'_, Result<Option<DirectoryAccountRow>, RecordError>> {
    Box::pin(async move {
        if !is_on(directory).await? || directory.web_account(account).await?.is_none() {
            return Ok(None);
        }
        let row = directory.query(|reader| reader.account(account)).await?;
        Ok(row.filter(|row| row.credential != Credential::None && !directory::is_external(&row.credential)))
    })
}

/// What holds for the account's credential, in the local replica.
pub async fn load(directory: &Directory, row: &DirectoryAccountRow) -> Result<Recovery, RecordError> {
    let mut recovery = directory
        .load::<Recovery>(&Scope::Account(row.account), "")
        .await?
        .value;
    recovery.bind(row);
    Ok(recovery)
}

/// Stores the edit if it returns true, and returns the record then.
pub fn update<'a>(
    directory: &'a Directory,
    row: &'a DirectoryAccountRow,
    edit: &'a (dyn Fn(&mut Recovery) -> bool + Sync),
) -> BoxFuture<'a, Result<Option<Recovery>, RecordError>> {
    Box::pin(async move {
        directory.confirm().await?;
        let scope = Scope::Account(row.account);
        let attempt = || async {
            let mut record = directory.load::<Recovery>(&scope, "").await?;
            record.value.bind(row);
            if !edit(&mut record.value) {
                return Ok(None);
            }
            let edited = record.value.clone();
            directory.save(&scope, record).await.map(|()| Some(edited))
        };
        directory.retry(attempt).await
    })
}

/// Keeps the address after the user has changed the password, if it is the `wanted` one. Links and codes are spent.
pub async fn carry_over(
    directory: &Directory,
    old: &DirectoryAccountRow,
    new: &DirectoryAccountRow,
    wanted: &str,
) -> Result<(), RecordError> {
    if load(directory, old).await?.address() != Some(wanted) {
        return Ok(());
    }
    let keep = |recovery: &mut Recovery| recovery.address.replace(wanted.to_owned()).is_none();
    update(directory, new, &keep).await.map(drop)
}

/// The account whose link has this token, if the link can be used. Needs a quorum, since it may be spent elsewhere.
pub fn find<'a>(
    directory: &'a Directory,
    token: &'a str,
    now: UnixMillis,
) -> BoxFuture<'a, Result<Option<DirectoryAccountRow>, RecordError>> {
    Box::pin(async move {
        let Some((account, secret)) = secrets::parse_link_token(token) else {
            return Ok(None);
        };
        directory.confirm().await?;
        let Some(row) = eligible(directory, account).await? else {
            return Ok(None);
        };
        let links = load(directory, &row).await?.links;
        Ok(links.iter().any(|link| link.accepts(secret, now)).then_some(row))
    })
}

/// Eight random digits. They prove only that a logged-in user reads the mail of an address.
#[must_use]
pub fn new_code(entropy: &dyn Entropy) -> String {
    format!("{:08}", u64::from_le_bytes(entropy.bytes()) % 100_000_000)
}

/// How long a code or a link works. The texts of the pages say "an hour".
const SECRET_MILLIS: u64 = 3600 * 1000;
/// How long an address counts as new.
const RECENT_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// Codes, and links, that one account gets in that time.
const MAILS_MAX: usize = 3;
