//! Requests about one mailbox group. A node without a usable replica forwards them to a node that has one.
//!
//! Every request can be repeated. Messages are JSON, so that later versions can add fields. The sender has checked the
//! caller's rights.

use std::time::Duration;

use admin_error::{AdminError, Kind};
use core_types::{BoxFuture, GroupId, NodeId, feature_level};
use mailstore::{MailStore, StoreError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::{Class, Protocol, ServiceId};

use crate::backend::GroupSummary;
use crate::request::context::Context;

/// A request that is answered from a group's replica. List it in the handler of [`crate::GroupService`].
pub(crate) trait GroupRequest: Serialize + DeserializeOwned + Send + Sync {
    type Response: Serialize + DeserializeOwned + Send;
    /// Its name on the wire, which never changes.
    const NAME: &'static str;
    /// The time for one node. All nodes together get twice that, which is within the command line's timeout.
    const TIMEOUT: Duration = Duration::from_secs(20);

    fn answer(
        &self,
        context: &Context,
        group: GroupId,
    ) -> impl Future<Output = Result<Self::Response, AdminError>> + Send;
}

/// The mailbox groups of this node's site, in order, with or without a local replica.
///
/// # Errors
/// The directory cannot be read.
pub fn site_groups(store: &MailStore) -> BoxFuture<'_, Result<Vec<GroupId>, AdminError>> {
    Box::pin(async move {
        let mut groups = store.groups().groups_at_home();
        if store.groups().level().await.map_err(StoreError::from)? >= feature_level::LARGE_SITES
            && let Some(site) = store.own_site().await?
        {
            let read = store
                .directory()
                .query(|reader| Ok((reader.groups()?, reader.foundings()?)));
            let (rows, foundings) = read.await?;
            groups.extend(rows.iter().filter(|row| row.site == Some(site)).map(|row| row.group));
            groups.retain(|group| foundings.iter().all(|row| row.group != *group));
            groups.sort_unstable();
            groups.dedup();
        }
        Ok(groups)
    })
}

/// Asks the other nodes for a group's summary. That does not wake a quiesced group.
///
/// # Errors
/// No reachable node serves the group.
pub fn remote_summary(store: &MailStore, group: GroupId) -> BoxFuture<'_, Result<GroupSummary, AdminError>> {
    Box::pin(async move { forward(store, group, &Summarize {}).await })
}

/// Has this node or another one answer.
pub(crate) async fn ask<R: GroupRequest>(
    context: &Context,
    group: GroupId,
    request: &R,
) -> Result<R::Response, AdminError> {
    let groups = context.store.groups();
    // Below this level every node has every group of its site, and may lack the service.
    if !groups.can_serve(group)
        && groups
            .level()
            .await
            .is_ok_and(|level| level >= feature_level::LARGE_SITES)
    {
        let answer = forward(&context.store, group, request).await;
        if answer.is_ok() || !groups.groups_at_home().contains(&group) {
            return answer;
        }
    }
    request.answer(context, group).await
}

/// Drops items from the end until the rest fits a response. The first one always stays.
pub(crate) fn fit_response<T: Serialize>(items: &mut Vec<T>) {
    let mut bytes = 0;
    let last = items.iter().position(|item| {
        bytes += serde_json::to_vec(item).map_or(0, |json| json.len());
        bytes > ITEMS_BYTES_MAX
    });
    items.truncate(last.map_or(usize::MAX, |last| last.max(1)));
}

async fn forward<R: GroupRequest>(store: &MailStore, group: GroupId, request: &R) -> Result<R::Response, AdminError> {
    let json = serde_json::to_string(request).map_err(invalid)?;
    let response = forward_json(store, group, R::NAME, json, R::TIMEOUT).await?;
    serde_json::from_str(&response).map_err(invalid)
}

async fn forward_json(
    store: &MailStore,
    group: GroupId,
    name: &str,
    json: String,
    timeout: Duration,
) -> Result<String, AdminError> {
    let message = (group.0, name.to_owned(), json);
    let (rpc, deadline) = (store.rpc(), Instant::now() + 2 * timeout);
    let mut problem = "no node with a replica is reachable".to_owned();
    for node in replica_nodes(store, group).await? {
        let left = deadline.saturating_duration_since(Instant::now()).min(timeout);
        if left.is_zero() {
            break;
        }
        problem = match GroupProtocol::call(rpc, node, Class::Store, &message, left).await {
            Ok(Ok(json)) => return Ok(json),
            Ok(Err(reason)) => format!("node {node}: {reason}"),
            Err(error) => format!("node {node}: {error}"),
        };
    }
    Err(AdminError::new(
        Kind::Unreachable,
        format!("group {group} is not available: {problem}"),
    ))
}

/// The nodes to ask: voters first, and no mirrors. A node at another site may be connected on demand.
async fn replica_nodes(store: &MailStore, group: GroupId) -> Result<Vec<NodeId>, AdminError> {
    let (rpc, row) = (
        store.rpc(),
        store.directory().query(|reader| reader.group(group)).await?,
    );
    let (mut nodes, learners) = row.map(|row| (row.voters, row.learners)).unwrap_or_default();
    // Otherwise the nodes with the lowest numbers would answer for most groups.
    let first = (group.0 as usize).checked_rem(nodes.len()).unwrap_or(0);
    nodes.rotate_left(first);
    if nodes.iter().all(|node| !rpc.is_remote(*node)) {
        nodes.extend(learners.into_iter().filter(|node| !rpc.is_remote(*node)));
        nodes.retain(|node| rpc.is_reachable(*node));
    }
    nodes.retain(|node| *node != rpc.node());
    nodes.sort_by_key(|node| !rpc.is_reachable(*node));
    Ok(nodes)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Summarize {}

impl GroupRequest for Summarize {
    type Response = GroupSummary;
    const NAME: &'static str = "summarize";
    const TIMEOUT: Duration = Duration::from_secs(3);

    async fn answer(&self, context: &Context, group: GroupId) -> Result<GroupSummary, AdminError> {
        let summary = context.node.group_summary(group).await;
        summary.ok_or_else(|| AdminError::new(Kind::Unreachable, "it knows no leader"))
    }
}

pub(crate) struct GroupProtocol;

impl Protocol for GroupProtocol {
    /// The group, the request's name, and the request.
    type Request = (u32, String, String);
    /// The response, or why this node has none.
    type Response = Result<String, String>;
    const SERVICE: ServiceId = ServiceId(60);
    const VERSION: u8 = 1;
}

pub(crate) fn invalid(error: serde_json::Error) -> AdminError {
    AdminError::new(Kind::Failed, format!("invalid message between nodes: {error}"))
}

/// Half a frame.
const ITEMS_BYTES_MAX: usize = 4 << 20;
