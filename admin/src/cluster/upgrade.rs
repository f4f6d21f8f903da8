//! Requests about versions and the cluster's feature level.

use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::GroupId;
use state::GroupOp;

use crate::request::context::Context;
use crate::request::json::Answer;

pub(crate) async fn versions(State(context): State<Context>) -> Answer<api::Versions> {
    context.node.versions().await.map(Json)
}

/// Raises the directory's level. The nodes and the other groups follow it by themselves.
pub(crate) async fn upgrade(State(context): State<Context>) -> Answer<api::Versions> {
    // A replica that lags may not know every member.
    context.store.directory().confirm().await?;
    let mut versions = context.node.versions().await?;
    let level = versions.target_level;
    if versions.level < level {
        let obstacles = versions.obstacles();
        if !obstacles.is_empty() {
            let message = format!("the cluster was not upgraded: {}", obstacles.join(" "));
            return Err(AdminError::new(Kind::NotAllowed, message));
        }
        let op = GroupOp::FeatureLevel { level };
        context.store.propose_group_op(GroupId::DIRECTORY, op).await?;
        tracing::info!(level, "feature level raised");
        versions.level = level;
    }
    Ok(Json(versions))
}
