//! Administrators and their one-time links. Each is a record of the cluster, under the login name.

use admin_types::{Authority, Role};
use core_types::{BoxFuture, Entropy, UnixMillis};
use directory::{Directory, RecordError, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope, Value};

use crate::factors::Factors;
use crate::secrets;

/// A person who may use the console.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Administrator {
    /// Random, and new after a reset. Sessions and API tokens are bound to it.
    pub id: String,
    /// The role.
    pub role: Role,
    /// The tenant, or `None` for the whole cluster.
    pub tenant: Option<String>,
    /// Logins and API tokens are refused.
    pub disabled: bool,
    /// Raising it ends all sessions.
    pub generation: u64,
    /// The password hash, as a PHC string.
    pub password: Option<String>,
    /// After a reset, single sign-on is refused until the link was used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reset: bool,
    /// The hash of the one-time link's token.
    link: String,
    link_expires: u64,
}

impl RecordType for Administrator {
    const KIND: &'static str = "administrator";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Administrator {
    /// What the administrator may do.
    #[must_use]
    pub fn authority(&self) -> Authority {
        Authority::Administrator {
            role: self.role,
            tenant: self.tenant.clone(),
        }
    }

    /// Revokes the password, sessions, API tokens and link. Returns the token of a new link, and when it expires.
    pub fn invite(&mut self, entropy: &dyn Entropy, now: UnixMillis) -> (String, UnixMillis) {
        let token = secrets::random(entropy);
        self.is_reset = !self.id.is_empty();
        self.id = secrets::random(entropy);
        self.password = None;
        self.link = secrets::hash(&token);
        self.link_expires = now.0.saturating_add(LINK_MILLIS);
        (token, UnixMillis(self.link_expires))
    }

    /// Whether a link with this token can be used.
    #[must_use]
    pub fn accepts_link(&self, token: &str, now: UnixMillis) -> bool {
        secrets::matches(&self.link, token) && now.0 < self.link_expires && !self.disabled
    }

    /// Sets the password hash, which spends the link.
    pub fn set_password(&mut self, phc: String) {
        self.password = Some(phc);
        self.is_reset = false;
        self.spend_link();
    }

    /// Makes the link useless.
    pub fn spend_link(&mut self) {
        self.link.clear();
    }
}

/// A login name in its stored form. It has no colon, so it cannot pass for a `unix:` or `system:` caller.
#[must_use]
pub fn parse_name(text: &str) -> Option<String> {
    let name = admin_types::values::trim(text).to_lowercase();
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(|c| c.is_alphanumeric() || "._-+@'".contains(c));
    is_valid.then_some(name)
}

/// The administrator of this name, also if disabled.
pub async fn find(directory: &Directory, name: &str) -> Result<Option<Administrator>, RecordError> {
    Ok(load(directory, name).await?.map(|record| record.value))
}

/// [`find`] for a change.
pub fn load<'a>(
    directory: &'a Directory,
    name: &'a str,
) -> BoxFuture<'a, Result<Option<Typed<Administrator>>, RecordError>> {
    Box::pin(async move {
        let Some(name) = parse_name(name) else { return Ok(None) };
        let record = directory.load(&Scope::Cluster, &name).await?;
        Ok(record.version().map(|_| record))
    })
}

/// All administrators, in the order of their names.
pub async fn list(directory: &Directory) -> Result<Vec<(String, Administrator)>, RecordError> {
    let mut all: Vec<(String, Administrator)> = Vec::new();
    loop {
        let after = all.last().map(|(name, _)| name.as_str());
        let limit = core_types::limits::RECORDS_PER_PAGE_MAX;
        let page = directory
            .records(&Scope::Cluster, Administrator::KIND, "", after, limit)
            .await?;
        for record in page.records {
            if let Value::Bytes(bytes) = &record.value {
                let typed = Typed::decode(&record.name, Some((record.version, bytes.as_slice())))?;
                all.push((record.name, typed.value));
            }
        }
        if !page.more {
            return Ok(all);
        }
    }
}

/// Stores an administrator after [`Administrator::invite`], and removes the second factors in the same write.
pub async fn save_invited(directory: &Directory, record: &Typed<Administrator>) -> Result<(), RecordError> {
    replace(directory, record, Some(record.encode()?)).await
}

/// Removes an administrator and the second factors.
pub async fn remove(directory: &Directory, record: &Typed<Administrator>) -> Result<(), RecordError> {
    replace(directory, record, None).await
}

async fn replace(
    directory: &Directory,
    record: &Typed<Administrator>,
    value: Option<Vec<u8>>,
) -> Result<(), RecordError> {
    let administrator = DirectoryChange {
        scope: Scope::Cluster,
        key: record.key().clone(),
        expected: record.expected(),
        value,
    };
    let factors = DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(Factors::KIND, record.key().name.as_str()),
        expected: Expected::Any,
        value: None,
    };
    directory.change_records(vec![administrator, factors]).await.map(drop)
}

/// How long a one-time link is valid.
const LINK_MILLIS: u64 = 24 * 3600 * 1000;
/// The length of a login name: that of a mail address.
const NAME_BYTES_MAX: usize = 254;
