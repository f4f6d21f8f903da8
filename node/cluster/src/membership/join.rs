//! The join service: exchanges a join token for a node id and a certificate.

use std::sync::Arc;

use admin_types::settings::{ENCRYPTION_REQUIRED, ON, PLAIN_NODES, is_plain_node};
use async_trait::async_trait;
use bytes::Bytes;
use core_types::{NodeId, SiteId, codec};
use directory::cluster_keys;
use serde::{Deserialize, Serialize};
use state::rows::{JoinTokenRow, NodeDuty, NodeRow, SealKeyRow};
use state::{DirectoryOp, Outcome, Refusal};
use transport::{Authority, JoinService, Refused, Validity};

use crate::Cluster;
use crate::files::Places;

/// The request of a joining node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Its public key. A node that rejoins names the one with which it first joined.
    pub node_key: [u8; 32],
    /// Where its cluster port is reached, `host:port`.
    pub address: String,
}

/// The response to a join request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinResponse {
    /// The id of the new node.
    pub node: NodeId,
    /// Its site.
    pub site: SiteId,
    /// DER.
    pub certificate: Vec<u8>,
    /// DER.
    pub authority: Vec<u8>,
    /// The members: id, address and public key.
    pub nodes: Vec<(NodeId, String, [u8; 32])>,
    /// Their sites and uplinks.
    pub places: Places,
    /// The site encryption keys, if there are several sites. The node may have to fetch the directory from another one.
    pub seal_keys: Vec<SealKeyRow>,
}

/// Version byte of a request by a new node.
pub const JOIN_VERSION: u8 = 2;
/// Version byte of a request by a removed node that rejoins with its data.
pub const RETURN_VERSION: u8 = 3;
/// Version byte of the response to any of the requests.
pub const JOINED_VERSION: u8 = 4;
/// Version byte of a request by a new front-only node. Version 0.1 refuses it.
pub const FRONT_JOIN_VERSION: u8 = 5;
/// Version byte of a request by a new node that encrypts. It is sent only after the refusal [`NEEDS_KEY`].
pub const ENCRYPTED_JOIN_VERSION: u8 = 6;
/// The same for a front-only node.
pub const ENCRYPTED_FRONT_JOIN_VERSION: u8 = 7;
/// The size limit of a response, which lists every node of the cluster with its uplinks.
pub const JOIN_RESPONSE_BYTES: u64 = 4 * 1024 * 1024;
/// The size limit of a request.
pub const JOIN_MESSAGE_BYTES: u64 = 60 * 1024;

/// The refusal of a rejoin by a node that was never removed.
pub const IS_MEMBER: &str = "this machine is a member of the cluster already";
/// The start of the refusal of a new node that has not said that it encrypts. Joining nodes look for these words.
pub const NEEDS_KEY: &str = "the cluster requires encryption at rest";
const IS_UNKNOWN: &str = "no removed node has this machine's key; a new node needs an empty data directory";
const CANNOT_REJOIN: &str = "it was removed from another site, or the token's name is taken, or it was removed too \
     long ago for the cluster's feature level (see `everpost cluster upgrade`)";

/// Admits new nodes, and readmits removed ones.
pub(crate) struct JoinHandler(pub(crate) Arc<Cluster>);

impl JoinHandler {
    /// Marks a node before it joins, so that it is never taken for a store node.
    async fn mark_front_only(&self, token_key: [u8; 32], key: [u8; 32]) -> Result<(), Refused> {
        let directory = self.0.store.directory();
        directory.confirm().await.map_err(Refused::because)?;
        let read = directory.query(|reader| {
            let is_unspent = reader
                .join_token(&token_key)?
                .is_some_and(|token| token.spent.is_none());
            let is_new = is_unspent && reader.nodes()?.iter().all(|row| row.key != key);
            Ok((reader.has_large_sites()?, is_new))
        });
        let (is_supported, is_new) = read.await.map_err(Refused::because)?;
        if !is_supported {
            let text = "a front-only node needs feature level 6: run `everpost cluster upgrade` first";
            return Err(Refused(text.to_owned()));
        }
        if is_new {
            let marked = directory.change_records(vec![super::profile::marker(&key, true)]).await;
            marked.map_err(Refused::because)?;
        }
        Ok(())
    }

    /// Refuses a new node without a key if the cluster requires encryption and has no exception for it.
    async fn check_plain(&self, token_key: [u8; 32]) -> Result<(), Refused> {
        if self.name_that_needs_key(token_key).await?.is_none() {
            return Ok(());
        }

        // The exception may be newer than the local replica.
        self.0.store.directory().confirm().await.map_err(Refused::because)?;
        let Some(name) = self.name_that_needs_key(token_key).await? else {
            return Ok(());
        };

        Err(Refused(format!(
            "{NEEDS_KEY}, and this node has no key: copy a member's key file to this machine, and name it with \
             `setup --encrypt FILE` or as `encryption_key_file` in the configuration. To let the node store mail \
             unencrypted, add {name} to the cluster's setting `{}`. Then join again with the same token",
            PLAIN_NODES.name
        )))
    }

    /// The node name in an unspent token, if that node must encrypt. A spent token is a retry, or is refused later.
    async fn name_that_needs_key(&self, token_key: [u8; 32]) -> Result<Option<String>, Refused> {
        let read = self.0.store.directory().query(|reader| {
            let is_required = reader.setting(ENCRYPTION_REQUIRED.name)?.as_deref() == Some(ON);
            let plain_nodes = reader.setting(PLAIN_NODES.name)?;
            let token = reader.join_token(&token_key)?.filter(|token| token.spent.is_none());

            let name = token.map(|token| token.name);
            Ok(name.filter(|name| is_required && !is_plain_node(plain_nodes.as_deref(), name)))
        });
        read.await.map_err(Refused::because)
    }

    /// Refuses a request whose kind does not match the history of its key (I26).
    ///
    /// Data belongs to the node id under which it was written. So a removed node can only rejoin, and only a removed
    /// node can.
    async fn check(&self, token_key: [u8; 32], key: [u8; 32], is_rejoin: bool) -> Result<(), Refused> {
        let directory = self.0.store.directory();
        if is_rejoin {
            directory.confirm().await.map_err(Refused::because)?;
        }
        let read = directory.query(|reader| {
            let was_removed = reader.removed_nodes()?.iter().any(|row| row.key == key);
            let member = reader.nodes()?.into_iter().find(|row| row.key == key);
            let groups = reader.groups()?;
            let votes = |row: &NodeRow| groups.iter().any(|group| group.voters.contains(&row.node));
            // A node that has rejoined is a member that is leaving and votes nowhere. It may repeat its request.
            let has_rejoined = match &member {
                Some(row) => !votes(row) && reader.duty(row.node)? != NodeDuty::Active,
                None => false,
            };
            // A request with a token that this key has spent is a retry after a lost response, whatever has changed
            // since.
            let spent_by =
                |row: &JoinTokenRow| row.token_key == token_key && row.spent.is_some_and(|(by, _)| by == key);
            let is_retry = reader.join_tokens()?.iter().any(spent_by);
            // The second value is `None` for a non-member, and otherwise says whether the member may repeat its rejoin.
            Ok((was_removed, member.map(|_| has_rejoined || is_retry)))
        });
        match read.await.map_err(Refused::because)? {
            (_, Some(false)) if is_rejoin => Err(Refused::because(IS_MEMBER)),
            (false, None) if is_rejoin => Err(Refused::because(IS_UNKNOWN)),
            (true, _) if !is_rejoin => Err(Refused::because(Refusal::AlreadyExists)),
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl JoinService for JoinHandler {
    async fn join(&self, token_key: [u8; 32], request: Bytes) -> Result<Bytes, Refused> {
        let cluster = &self.0;
        let others = [
            RETURN_VERSION,
            FRONT_JOIN_VERSION,
            ENCRYPTED_JOIN_VERSION,
            ENCRYPTED_FRONT_JOIN_VERSION,
        ];
        let version = codec::version_of(&request).filter(|version| others.contains(version));
        let version = version.unwrap_or(JOIN_VERSION);
        let is_rejoin = version == RETURN_VERSION;
        let request: JoinRequest = codec::decode(version, &request, JOIN_MESSAGE_BYTES).map_err(Refused::because)?;
        self.check(token_key, request.node_key, is_rejoin).await?;
        // A node that rejoins is never refused for its key: it may hold the only copy of acknowledged mail.
        if [JOIN_VERSION, FRONT_JOIN_VERSION].contains(&version) {
            self.check_plain(token_key).await?;
        }
        if [FRONT_JOIN_VERSION, ENCRYPTED_FRONT_JOIN_VERSION].contains(&version) {
            self.mark_front_only(token_key, request.node_key).await?;
        }
        let directory = cluster.store.directory();
        let op = DirectoryOp::JoinNode {
            token_key,
            node_key: request.node_key,
            address: request.address,
        };
        let node = match directory.propose(op).await.map_err(Refused::because)? {
            Outcome::NodeAdded { node } => node,
            Outcome::Refused(Refusal::AlreadyExists) if is_rejoin => return Err(Refused(CANNOT_REJOIN.to_owned())),
            Outcome::Refused(refusal) => return Err(Refused::because(refusal)),
            outcome => return Err(Refused(format!("unexpected outcome {outcome:?}"))),
        };
        let read = directory.query(|reader| {
            let issuer = cluster_keys::authority(reader)?;
            let row = reader.node(node)?;
            let seal_keys = match reader.sites()?.len() {
                0 | 1 => Vec::new(),
                _ => reader.seal_keys()?,
            };
            let nodes = cluster_keys::members(reader)?;
            Ok((issuer, row, nodes, reader.uplinks()?, seal_keys))
        });
        let (issuer, row, nodes, uplinks, seal_keys) = read.await.map_err(Refused::because)?;
        let (Some(issuer), Some(row)) = (issuer, row) else {
            return Err(Refused(
                "this node's directory replica is not up to date; try again".to_owned(),
            ));
        };
        let authority = Authority::load(&issuer.certificate, &issuer.key).map_err(Refused::because)?;
        let certificate = authority
            .issue_node_certificate(
                &row.key,
                row.site,
                node,
                Validity::usual(cluster.clock.now()),
                cluster.entropy.as_ref(),
            )
            .map_err(Refused::because)?;
        tracing::info!(%node, name = row.name, address = row.address, "a node joined");
        let places = Places {
            sites: nodes.iter().map(|row| (row.node, row.site)).collect(),
            uplinks,
        };
        let answer = JoinResponse {
            node,
            site: row.site,
            certificate,
            authority: issuer.certificate,
            nodes: nodes.into_iter().map(|row| (row.node, row.address, row.key)).collect(),
            places,
            seal_keys,
        };
        let bytes = codec::encode(JOINED_VERSION, &answer, JOIN_RESPONSE_BYTES).map_err(Refused::because)?;
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v1!().check::<JoinRequest>("join-request", JOIN_VERSION);
        fixtures::v1!().check::<JoinRequest>("rejoin-request", RETURN_VERSION);
        fixtures::v6!().check::<JoinRequest>("front-join-request", FRONT_JOIN_VERSION);
        fixtures::v9!().check::<JoinRequest>("encrypted-join-request", ENCRYPTED_JOIN_VERSION);
        fixtures::v9!().check::<JoinRequest>("encrypted-front-join-request", ENCRYPTED_FRONT_JOIN_VERSION);
        fixtures::v9!().check_bytes("join", "needs-key", NEEDS_KEY.as_bytes());
        fixtures::v1!().check::<JoinResponse>("join-response", JOINED_VERSION);
    }
}
