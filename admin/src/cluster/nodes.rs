//! Requests about nodes that come and go, the groups' places, and the proof that copies agree.

use std::time::Duration;

use admin_api as api;
use admin_api::values::trim;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{GroupId, NodeId};
use state::DirectoryOp;
use state::rows::NodeDuty;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::proposal::change;
use crate::request::site;

pub(crate) async fn workers(State(context): State<Context>) -> Answer<Vec<api::Worker>> {
    Ok(Json(context.node.workers()))
}

pub(crate) async fn departure(State(context): State<Context>, Path(node): Path<String>) -> Answer<api::Departure> {
    context.node.departure(number(&node, "node")?).await.map(Json)
}

pub(crate) async fn drain(
    State(context): State<Context>,
    Path(node): Path<String>,
    Body(request): Body<api::Drain>,
) -> Answer<()> {
    let node = NodeId(number(&node, "node")?);
    let duty = if request.undo {
        NodeDuty::Active
    } else {
        NodeDuty::Leaving {
            heir: request.heir.map(NodeId),
            forced: request.force,
        }
    };
    if request.undo {
        context.store.directory().confirm().await?;
        crate::request::notes::set_unchanged(
            context.store.directory().query(|reader| reader.duty(node)).await? == duty,
        );
    }
    change(&context, DirectoryOp::SetNodeDuty { node, duty }).await
}

/// Refused while anything depends on the node, unless forced, and while a group would lose its majority: the directory looks
/// at the plan, this at how things are.
pub(crate) async fn remove(
    State(context): State<Context>,
    Path(node): Path<String>,
    Body(request): Body<api::RemoveNode>,
) -> Answer<()> {
    let node = number(&node, "node")?;
    context.store.directory().confirm().await?;
    let departure = context.node.departure(node).await?;
    if departure.state == "removed" {
        // The first answer may have been lost.
        return Ok(Json(()));
    }
    may_be_removed(&departure, request.force)
        .map_err(|reason| AdminError::new(Kind::NotAllowed, format!("node {node} cannot be removed: {reason}")))?;
    let op = DirectoryOp::RemoveNode {
        node: NodeId(node),
        forced: request.force,
    };
    change(&context, op).await
}

/// Why a node cannot be removed now.
fn may_be_removed(departure: &api::Departure, force: bool) -> Result<(), String> {
    if let Some(reason) = departure.unsettled_reason() {
        return Err(reason);
    }
    if !departure.would_stop.is_empty() {
        let groups: Vec<String> = departure.would_stop.iter().map(ToString::to_string).collect();
        return Err(format!(
            "without it, groups {} would lose their quorum permanently. Start the nodes that are down, or replace \
             them first",
            groups.join(" ")
        ));
    }
    if force || (departure.state == "drained" && departure.would_lose.is_empty()) {
        return Ok(());
    }
    Err(match departure.state.as_str() {
        "active" => "it is not drained".to_owned(),
        "drained" => format!("{}. Use --force to remove it anyway", departure.would_lose.join("; ")),
        _ if departure.waits.is_empty() => "it is not drained yet".to_owned(),
        _ => departure.waits.join("; "),
    })
}

pub(crate) async fn list_groups(State(context): State<Context>) -> Answer<Vec<api::Group>> {
    context.node.groups().await.map(Json)
}

pub(crate) async fn move_voter(
    State(context): State<Context>,
    Path(group): Path<String>,
    Body(request): Body<api::MoveVoter>,
) -> Answer<()> {
    let group = group_id(&group)?;
    let (from, to) = (NodeId(request.from), NodeId(request.to));
    change(&context, DirectoryOp::MoveVoter { group, from, to }).await
}

pub(crate) async fn pin(
    State(context): State<Context>,
    Path(group): Path<String>,
    Body(request): Body<api::Pin>,
) -> Answer<()> {
    let group = group_id(&group)?;
    let pinned = request.pinned;
    context.store.directory().confirm().await?;
    let before = context.store.directory().query(|reader| reader.pinned_groups()).await?;
    crate::request::notes::set_unchanged(before.contains(&group) == pinned);
    change(&context, DirectoryOp::PinGroup { group, pinned }).await
}

pub(crate) async fn remains(State(context): State<Context>) -> Answer<Vec<api::Remains>> {
    context.node.remains().await.map(Json)
}

pub(crate) async fn recover(State(context): State<Context>, Path(group): Path<String>) -> Answer<api::Recovered> {
    let group = group_id(&group)?;
    if context.caller.source == api::Source::Api {
        let path = api::endpoints::CONFIRM_RECOVERY.at(&group.0).path;
        let text = format!("a recovery needs the cluster's id and the lost nodes: send them to {path}");
        return Err(AdminError::new(Kind::Conflict, text));
    }
    context.node.recover(group).await.map(Json)
}

pub(crate) async fn stop_waiting(State(context): State<Context>) -> Answer<api::WaitsEnded> {
    context.node.stop_waiting().await.map(Json)
}

pub(crate) async fn confirm_recovery(
    State(context): State<Context>,
    Path(group): Path<String>,
    Body(lost): Body<api::LostNodes>,
) -> Answer<api::Recovered> {
    let group = group_id(&group)?;
    if lost.cluster != context.node.status().await?.cluster {
        return Err(AdminError::new(Kind::Conflict, "this node belongs to another cluster"));
    }
    let remains = context.node.remains().await?;
    if let Some(mut left) = remains.into_iter().find(|left| left.group == group.0) {
        left.voters.retain(|node| !left.answering.contains(node));
        if left.voters.iter().any(|node| !lost.nodes.contains(node)) {
            let text = format!("nodes {:?} do not answer: name each as lost, or start it", left.voters);
            return Err(AdminError::new(Kind::Conflict, text));
        }
    }
    context.node.recover(group).await.map(Json)
}

pub(crate) async fn check(State(context): State<Context>) -> Answer<api::Agreement> {
    context.node.agreement().await.map(Json)
}

pub(crate) async fn check_step(
    State(context): State<Context>,
    Body(request): Body<api::CheckRequest>,
) -> Answer<api::CheckStep> {
    context.node.check_step(request).await.map(Json)
}

pub(crate) fn number(text: &str, kind: &str) -> Result<u64, AdminError> {
    text.parse()
        .map_err(|_| AdminError::new(Kind::Usage, format!("{text:?} is not a valid {kind} number")))
}

pub(crate) fn group_id(text: &str) -> Result<GroupId, AdminError> {
    let number = u32::try_from(number(text, "group")?);
    number
        .map(GroupId)
        .map_err(|_| AdminError::new(Kind::NoSuchObject, format!("no such group: {text}")))
}

pub(crate) async fn status(State(context): State<Context>) -> Answer<api::Status> {
    let mut status = context.node.status().await?;
    let own = status.clone();
    let (reported, ()) = tokio::join!(
        context.node.reported_checks(&own),
        super::other_sites::assess(&context.store, &mut status)
    );
    status.add_reported(reported);
    Ok(Json(status))
}

pub(crate) async fn add_node(
    State(context): State<Context>,
    Body(request): Body<api::NewNode>,
) -> Answer<api::JoinToken> {
    let directory = context.store.directory();
    directory.confirm().await?;
    let site = site::find(&context, request.site.as_deref()).await?;
    let (token_key, token) = context.node.new_join_token(site).await?;
    let valid = u64::try_from(TOKEN_VALID.as_millis()).unwrap_or(u64::MAX);
    // The group judges by its own time: a node whose clock is hours behind would give tokens that are over already.
    let groups = context.store.groups();
    let time = groups.query(GroupId::DIRECTORY, |view| state::group::Reader::new(view).time());
    let time = time
        .await
        .map_err(|error| AdminError::new(Kind::Unreachable, error.to_string()))?;
    let now = context.store.clock().now().max(time.unwrap_or_default());
    let expires = now.saturating_add(valid);
    let op = DirectoryOp::AddJoinToken {
        token_key,
        site,
        name: trim(&request.name).to_owned(),
        expires,
    };
    let Json(()) = change(&context, op).await?;
    Ok(Json(api::JoinToken {
        token,
        valid_seconds: TOKEN_VALID.as_secs(),
    }))
}

/// How long a join token is good.
const TOKEN_VALID: Duration = Duration::from_secs(15 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn force_removes_a_node_unless_a_group_would_stop_for_good() {
        let mut departure = api::Departure {
            state: "draining".to_owned(),
            waits: vec!["group 1: something".to_owned()],
            ..api::Departure::default()
        };
        assert_eq!(may_be_removed(&departure, false), Err("group 1: something".to_owned()));
        assert_eq!(may_be_removed(&departure, true), Ok(()));
        departure.would_stop = vec![1, 4];
        let refused = may_be_removed(&departure, true).unwrap_err();
        assert!(refused.contains("groups 1 4"), "{refused}");
        departure.unsettled = vec![4];
        let refused = may_be_removed(&departure, true).unwrap_err();
        assert!(refused.contains("groups 4 have no quorum"), "{refused}");
        let mut drained = api::Departure {
            state: "drained".to_owned(),
            ..api::Departure::default()
        };
        assert_eq!(may_be_removed(&drained, false), Ok(()));
        // Nobody could look into its spool.
        drained.would_lose = vec!["something".to_owned()];
        let refused = may_be_removed(&drained, false).unwrap_err();
        assert_eq!(refused, "something. Use --force to remove it anyway");
        assert_eq!(may_be_removed(&drained, true), Ok(()));
    }
}
