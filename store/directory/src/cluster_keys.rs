//! The cluster's own keys: the certificate authority, the nodes' public keys, and the keys of sessions and links.
//!
//! The rows of the cluster and its nodes keep the first keys. A replacement is a record, which takes precedence.
//! Not here: making keys, and installing them on a node. `docs/design/key-rotation.md` has the protocol.

use core_types::{NodeId, hex};
use serde::{Deserialize, Serialize};
use state::ReadError;
use state::directory::Reader;
use state::records::{MergePolicy, RecordKey, Scope};
use state::rows::{JoinTokenRow, NodeRow};

use crate::{RecordType, Typed};

/// The certificate authority.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct AuthorityKey {
    /// The certificate (DER).
    pub certificate: Vec<u8>,
    /// The private key (PKCS#8 DER).
    pub key: Vec<u8>,
    /// When it replaced another, in milliseconds since 1970.
    pub since: Option<u64>,
    /// The [`key_id`] of each join token that was still valid then.
    pub revoked_tokens: Vec<String>,
}

impl RecordType for AuthorityKey {
    const KIND: &'static str = "authority-key";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl AuthorityKey {
    /// The [`MemberKey::issuer`] of a node that has a certificate from it.
    #[must_use]
    pub fn issuer(&self) -> Option<String> {
        self.since.map(|_| key_id(&self.certificate))
    }
}

/// The state of a node's key. The record is named by the node's id.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberKey {
    /// The public key, unless it is the one with which the node joined.
    pub key: Option<[u8; 32]>,
    /// When it replaced another, in milliseconds since 1970.
    pub since: Option<u64>,
    /// Whether the node has yet to replace it.
    pub is_due: bool,
    /// The [`key_id`] of the authority that has issued the node's certificate, unless that is the first authority.
    pub issuer: Option<String>,
}

impl RecordType for MemberKey {
    const KIND: &'static str = "node-key";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// A key of web sessions. The current one has the empty name. Each is also kept under its [`key_id`], to decrypt what
/// was stored with it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SessionKey {
    /// Random bytes.
    pub secret: [u8; 32],
    /// When it replaced another, in milliseconds since 1970.
    pub since: Option<u64>,
}

impl RecordType for SessionKey {
    const KIND: &'static str = "session-key";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// A key that is mixed into calendar feed links and URLAUTH tokens, so that all of them can be revoked at once.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct LinkKey {
    /// Random bytes; `None` before the first rotation.
    pub secret: Option<[u8; 32]>,
    /// When it was made, in milliseconds since 1970.
    pub since: Option<u64>,
}

impl RecordType for LinkKey {
    const KIND: &'static str = "link-key";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl LinkKey {
    /// What a link has to contain for a stored secret.
    #[must_use]
    pub fn token(&self, stored: &str) -> String {
        match &self.secret {
            Some(key) => hex::encode(&blake3::keyed_hash(key, stored.as_bytes()).as_bytes()[..16]),
            None => stored.to_owned(),
        }
    }
}

/// A short name for a key or certificate. It reveals nothing of a secret.
#[must_use]
pub fn key_id(key: &[u8]) -> String {
    hex::encode(&blake3::derive_key("everpost key id 1", key)[..8])
}

/// The current authority; `None` while the replica is empty.
pub fn authority(reader: &Reader<'_>) -> Result<Option<AuthorityKey>, ReadError> {
    if let Some(replaced) = find(reader, "")? {
        return Ok(Some(replaced));
    }
    Ok(reader.cluster()?.map(|row| AuthorityKey {
        certificate: row.ca_certificate,
        key: row.ca_key,
        ..AuthorityKey::default()
    }))
}

/// The join tokens, without those that a new authority has revoked.
pub fn join_tokens(reader: &Reader<'_>) -> Result<Vec<JoinTokenRow>, ReadError> {
    let revoked = authority(reader)?.unwrap_or_default().revoked_tokens;
    let mut tokens = reader.join_tokens()?;
    tokens.retain(|row| !revoked.contains(&key_id(&row.token_key)));
    Ok(tokens)
}

/// The state of a node's key.
pub fn member_key(reader: &Reader<'_>, node: NodeId) -> Result<MemberKey, ReadError> {
    Ok(find(reader, &node.to_string())?.unwrap_or_default())
}

/// All nodes, each with its current key in place of its first.
pub fn members(reader: &Reader<'_>) -> Result<Vec<NodeRow>, ReadError> {
    let mut nodes = reader.nodes()?;
    for row in &mut nodes {
        row.key = member_key(reader, row.node)?.key.unwrap_or(row.key);
    }
    Ok(nodes)
}

/// The current key of web sessions; `None` while the replica is empty.
pub fn session_key(reader: &Reader<'_>) -> Result<Option<SessionKey>, ReadError> {
    match find(reader, "")? {
        Some(replaced) => Ok(Some(replaced)),
        None => session_key_by_id(reader, None),
    }
}

/// A current or former key of web sessions. Without an id it is the first, which derives from the first authority.
pub fn session_key_by_id(reader: &Reader<'_>, id: Option<&str>) -> Result<Option<SessionKey>, ReadError> {
    if let Some(id) = id {
        return find(reader, id);
    }
    Ok(reader.cluster()?.map(|row| SessionKey {
        secret: blake3::derive_key("everpost web sessions 1", &row.ca_key),
        since: None,
    }))
}

/// The key of links.
pub fn link_key(reader: &Reader<'_>) -> Result<LinkKey, ReadError> {
    Ok(find(reader, "")?.unwrap_or_default())
}

/// An invalid record is an error: falling back would make a replaced key valid again.
fn find<T: RecordType>(reader: &Reader<'_>, name: &str) -> Result<Option<T>, ReadError> {
    let Some(record) = reader.record(&Scope::Cluster, &RecordKey::new(T::KIND, name))? else {
        return Ok(None);
    };
    let decoded = crate::records::decode(name, Some(&record));
    let typed: Typed<T> = decoded.map_err(|error| ReadError::Corrupt(error.to_string()))?;
    Ok(Some(typed.value))
}
