//! The handlers of `cluster restart`.

use admin_api::restart::{Process, Restart};
use axum::Json;
use axum::extract::{Path, State};
use core_types::NodeId;

use crate::cluster::nodes::number;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};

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
