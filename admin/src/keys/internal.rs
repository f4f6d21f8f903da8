//! The keys of nodes, the certificate authority, web sessions and links. None of them has a grace period.
//!
//! A rotation only writes records. Each node does its part when it reads them, so it needs no coordinator.

use std::time::Duration;

use admin_api::{KeyKind, KeyStatus};
use admin_error::{AdminError, Kind};
use core_types::{GroupId, NodeId, feature_level};
use directory::cluster_keys::{self, AuthorityKey, LinkKey, MemberKey, SessionKey, key_id};
use directory::{RecordError, RecordType};
use mailstore::StoreError;
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, RecordKey, Scope};
use state::rows::Secret;
use state::{DirectoryOp, ReadError};
use tokio::time::{Instant, sleep};
use transport::{Authority, KEY_PROOF_TIMEOUT, Validity};

use crate::request::context::Context;
use crate::request::proposal::settle;

pub(super) fn list(reader: &Reader<'_>) -> Result<Vec<KeyStatus>, ReadError> {
    let (Some(authority), Some(session)) = (cluster_keys::authority(reader)?, cluster_keys::session_key(reader)?)
    else {
        return Ok(Vec::new());
    };
    let status = |kind, id, since, next_step: Option<String>| KeyStatus {
        kind,
        name: String::new(),
        id,
        since,
        rotating: next_step.is_some(),
        next_step,
    };
    let (mut keys, mut behind) = (Vec::new(), Vec::new());
    for row in cluster_keys::members(reader)? {
        let member = cluster_keys::member_key(reader, row.node)?;
        if member.issuer != authority.issuer() {
            behind.push(row.name.clone());
        }
        let next_step = member.is_due.then(|| waiting_for(&row.name));
        keys.push(KeyStatus {
            name: row.name,
            ..status(KeyKind::Node, key_id(&row.key), member.since, next_step)
        });
    }
    let next_step = (!behind.is_empty()).then(|| waiting_for(&behind.join(", ")));
    let links = cluster_keys::link_key(reader)?;
    let link_id = links.secret.map(|secret| key_id(&secret)).unwrap_or_default();
    keys.extend([
        status(
            KeyKind::Authority,
            key_id(&authority.certificate),
            authority.since,
            next_step,
        ),
        status(KeyKind::Session, key_id(&session.secret), session.since, None),
        status(KeyKind::Links, link_id, links.since, None),
    ]);
    Ok(keys)
}

pub(super) async fn rotate_nodes(context: &Context) -> Result<(), AdminError> {
    prepare(context).await?;
    let nodes = context.store.directory().query(|reader| reader.nodes()).await?;
    for row in &nodes {
        request_new_key(context, row.node).await?;
    }
    // A removed node may rejoin. Every copy of its disk would be a member again for as long as it kept its key.
    for row in context.store.directory().query(|reader| reader.removed_nodes()).await? {
        request_new_key(context, row.node).await?;
    }
    wait_for_nodes(context).await?;
    if nodes.len() > 1 {
        // The caller's next secrets must not travel over a connection that was made with a stolen key.
        sleep(KEY_PROOF_TIMEOUT + FOLLOWER_LAG).await;
    }
    Ok(())
}

/// Also replaces the keys of sessions and sites, since the first of each derives from the first authority's key.
pub(super) async fn rotate_authority(context: &Context) -> Result<(), AdminError> {
    prepare(context).await?;
    let (directory, entropy, now) = (
        context.store.directory(),
        context.store.entropy(),
        context.store.clock().now(),
    );
    let row = directory.query(|reader| reader.cluster()).await?;
    let row = row.ok_or_else(|| failed(&"the cluster is not initialized yet"))?;
    let authority = Authority::create(row.cluster, Validity::usual(now), entropy.as_ref());
    let authority = authority.map_err(|error| failed(&error))?;
    // A token's fingerprint of the authority binds only an honest holder.
    let mut tokens = directory.query(|reader| reader.join_tokens()).await?;
    tokens.retain(|token| token.expires > now);
    let record = AuthorityKey {
        certificate: authority.certificate().to_vec(),
        key: authority.key().to_vec(),
        since: Some(now.0),
        revoked_tokens: tokens.iter().map(|token| key_id(&token.token_key)).collect(),
    };
    let secret = Secret(entropy.bytes());
    settle(directory.propose(DirectoryOp::RotateSealKey { secret }).await?)?;
    let mut changes = new_session_key(context)?;
    changes.push(put("", &record)?);
    directory.change_records(changes).await?;
    wait_for_nodes(context).await
}

pub(super) async fn rotate_sessions(context: &Context) -> Result<(), AdminError> {
    prepare(context).await?;
    context
        .store
        .directory()
        .change_records(new_session_key(context)?)
        .await?;
    Ok(())
}

pub(super) async fn rotate_links(context: &Context) -> Result<(), AdminError> {
    prepare(context).await?;
    let key = LinkKey {
        secret: Some(context.store.entropy().bytes()),
        since: Some(context.store.clock().now().0),
    };
    context.store.directory().change_records(vec![put("", &key)?]).await?;
    Ok(())
}

/// Checks the feature level, and brings the local replica up to date.
async fn prepare(context: &Context) -> Result<(), AdminError> {
    let checked = context
        .store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::CLUSTER_KEYS);
    if let Some(refusal) = checked.await.map_err(StoreError::from)? {
        return Err(refusal.into());
    }
    Ok(context.store.directory().confirm().await?)
}

async fn request_new_key(context: &Context, node: NodeId) -> Result<(), RecordError> {
    let edit = |record: &mut directory::Typed<MemberKey>| {
        record.value.is_due = true;
        Ok(true)
    };
    context
        .store
        .directory()
        .update(&Scope::Cluster, &node.to_string(), edit)
        .await
        .map(drop)
}

/// Gives the reachable nodes time to do their part. The list of keys names those that have not.
async fn wait_for_nodes(context: &Context) -> Result<(), AdminError> {
    let deadline = Instant::now() + NODES_WAIT;
    while Instant::now() < deadline {
        sleep(POLL).await;
        let behind = context.store.directory().query(nodes_behind).await?;
        if !behind.into_iter().any(|node| context.store.rpc().is_reachable(node)) {
            break;
        }
    }
    Ok(())
}

fn nodes_behind(reader: &Reader<'_>) -> Result<Vec<NodeId>, ReadError> {
    let issuer = cluster_keys::authority(reader)?.and_then(|authority| authority.issuer());
    let mut behind = Vec::new();
    for row in reader.nodes()? {
        let member = cluster_keys::member_key(reader, row.node)?;
        if member.is_due || member.issuer != issuer {
            behind.push(row.node);
        }
    }
    Ok(behind)
}

fn new_session_key(context: &Context) -> Result<Vec<DirectoryChange>, AdminError> {
    let key = SessionKey {
        secret: context.store.entropy().bytes(),
        since: Some(context.store.clock().now().0),
    };
    Ok(vec![put("", &key)?, put(&key_id(&key.secret), &key)?])
}

fn put<T: RecordType>(name: &str, value: &T) -> Result<DirectoryChange, AdminError> {
    Ok(DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(T::KIND, name),
        expected: Expected::Any,
        value: Some(serde_json::to_vec(value).map_err(|error| failed(&error))?),
    })
}

fn waiting_for(nodes: &str) -> String {
    format!("waiting for {nodes}; a node that is down follows when it returns")
}

fn failed(error: &dyn std::fmt::Display) -> AdminError {
    AdminError::new(Kind::Failed, format!("cannot create the key: {error}"))
}

/// Well within the timeout of a request.
const NODES_WAIT: Duration = Duration::from_secs(20);
/// How much later than this node a connected one normally learns of a change.
const FOLLOWER_LAG: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(100);
