//! The handlers of statistics.

use admin_api::statistics::{History, NodeResources};
use axum::Json;
use axum::extract::State;

use crate::request::context::{Context, operations};
use crate::request::json::Answer;

pub(crate) async fn resources(State(context): State<Context>) -> Answer<Vec<NodeResources>> {
    operations(&context)?.resources().await.map(Json)
}

pub(crate) async fn history(State(context): State<Context>) -> Answer<History> {
    operations(&context)?.history().await.map(Json)
}
