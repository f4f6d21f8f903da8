//! Personal API tokens. The text of one is `everpost_ID_RANDOM`; the directory keeps its hash under the id.

use admin_api::tokens::{IssuedToken, Token, TokenState};
use admin_api::{Authority, Role, policy};
use core_types::limits::RECORDS_PER_PAGE_MAX;
use core_types::{Entropy, UnixMillis, hex};
use directory::{Directory, RecordError, RecordType, Typed};
use identity::administrators::{self, Administrator};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope};

/// What a token may do.
#[must_use]
pub fn authority(token: &Token) -> Authority {
    Authority::Administrator {
        role: token.role,
        tenant: token.tenant.clone(),
    }
}

/// Gives a token of `holder` its id and secret, and stores it. `parent` is the id of the token that creates it.
pub async fn issue(
    directory: &Directory,
    entropy: &dyn Entropy,
    holder: &Administrator,
    parent: Option<String>,
    mut token: Token,
) -> Result<IssuedToken, RecordError> {
    let mut ancestors = Vec::new();
    if let Some(parent) = parent {
        ancestors = directory
            .load::<Stored>(&Scope::Cluster, &parent)
            .await?
            .value
            .ancestors;
        ancestors.push(parent);
    }
    token.id = format!("{:016x}", u64::from_be_bytes(entropy.bytes()));
    let random: [u8; 32] = entropy.bytes();
    let random = hex::encode(&random);
    let secret = format!("{PREFIX}{}_{random}", token.id);
    let mut record = Typed::<Stored>::decode(&token.id, None)?;
    record.value = Stored {
        hash: blake3::hash(secret.as_bytes()).to_string(),
        name: token.name.clone(),
        administrator: token.administrator.clone(),
        administrator_id: holder.id.clone(),
        role: token.role,
        tenant: token.tenant.clone(),
        created: token.created,
        expires: token.expires,
        ancestors,
    };
    directory.save(&Scope::Cluster, record).await?;
    Ok(IssuedToken { token, secret })
}

/// The token with this secret, in any state. Reads only the local replica.
pub async fn find(directory: &Directory, secret: &str, now: UnixMillis) -> Result<Option<Token>, RecordError> {
    let Some(id) = secret.strip_prefix(PREFIX).and_then(|rest| rest.get(..ID_LENGTH)) else {
        return Ok(None);
    };
    let stored = directory.load::<Stored>(&Scope::Cluster, id).await?.value;
    // `Hash` compares in constant time.
    if blake3::Hash::from_hex(&stored.hash).ok() != Some(blake3::hash(secret.as_bytes())) {
        return Ok(None);
    }
    Ok(stored.resolve(directory, id, now).await?.map(|(token, _)| token))
}

/// All tokens.
#[derive(Debug, Default)]
pub struct Listing {
    /// Each token, with the rights of its administrator.
    pub tokens: Vec<(Token, Authority)>,
    /// The ids of those whose administrator was removed or reset, or whose ancestor was revoked.
    pub orphans: Vec<String>,
}

/// Lists the tokens of all administrators.
pub async fn list(directory: &Directory, now: UnixMillis) -> Result<Listing, RecordError> {
    let (mut listing, mut after) = (Listing::default(), None::<String>);
    loop {
        let page = directory
            .records(
                &Scope::Cluster,
                Stored::KIND,
                "",
                after.as_deref(),
                RECORDS_PER_PAGE_MAX,
            )
            .await?;
        for record in page.records {
            let stored = directory.load::<Stored>(&Scope::Cluster, &record.name).await?.value;
            match stored.resolve(directory, &record.name, now).await? {
                Some(token) => listing.tokens.push(token),
                None => listing.orphans.push(record.name.clone()),
            }
            after = Some(record.name);
        }
        if !page.more {
            return Ok(listing);
        }
    }
}

/// Deletes tokens by their ids.
pub async fn remove(directory: &Directory, ids: &[String]) -> Result<(), RecordError> {
    let deletion = |id: &String| DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(Stored::KIND, id),
        expected: Expected::Any,
        value: None,
    };
    for ids in ids.chunks(core_types::limits::RECORDS_PER_OP_MAX) {
        let changes = ids.iter().map(deletion).collect();
        directory.change_records(changes).await?;
    }
    Ok(())
}

/// An API token as it is stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stored {
    hash: String,
    name: String,
    administrator: String,
    administrator_id: String,
    role: Role,
    tenant: Option<String>,
    created: u64,
    expires: u64,
    /// The ids of the tokens that it descends from. Revoking one of them revokes it too.
    #[serde(default)]
    ancestors: Vec<String>,
}

impl RecordType for Stored {
    const KIND: &'static str = "api-token";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Stored {
    /// The token in its present state, and the rights of its administrator. `None` for an orphan.
    async fn resolve(
        self,
        directory: &Directory,
        id: &str,
        now: UnixMillis,
    ) -> Result<Option<(Token, Authority)>, RecordError> {
        let holder = administrators::find(directory, &self.administrator).await?;
        let Some(holder) = holder.filter(|holder| holder.id == self.administrator_id) else {
            return Ok(None);
        };
        for ancestor in &self.ancestors {
            if directory
                .load::<Self>(&Scope::Cluster, ancestor)
                .await?
                .version()
                .is_none()
            {
                return Ok(None);
            }
        }
        let mut token = Token {
            id: id.to_owned(),
            name: self.name,
            administrator: self.administrator,
            role: self.role,
            tenant: self.tenant,
            created: self.created,
            expires: self.expires,
            state: TokenState::Active,
        };
        if now.0 >= token.expires {
            token.state = TokenState::Expired;
        } else if holder.disabled || !policy::covers(&holder.authority(), &authority(&token)) {
            token.state = TokenState::Suspended;
        }
        Ok(Some((token, holder.authority())))
    }
}

/// Lets secret scanners recognise a token.
const PREFIX: &str = "everpost_";
const ID_LENGTH: usize = 16;
