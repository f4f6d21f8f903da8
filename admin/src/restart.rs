//! The handlers of `cluster restart`.

use admin_api::restart::{Process, Restart};
use axum::Json;
use axum::extract::{Path, State};
use core_types::NodeId;

use crate::handlers::Answer;
use crate::nodes::number;
use crate::router::Body;
use crate::server::Context;

pub(crate) async fn show(State(context): State<Context>, Path(node): Path<String>) -> Answer<Process> {
    let node = NodeId(number(&node, "node")?);
    context.node.process(node, None).await.map(Json)
}

pub(crate) async fn restart(
    State(context): State<Context>,
    Path(node): Path<String>,
    Body(request): Body<Restart>,
) -> Answer<Process> {
    let node = NodeId(number(&node, "node")?);
    context.node.process(node, Some(request.boot)).await.map(Json)
}
