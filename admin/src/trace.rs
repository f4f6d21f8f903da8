//! The handler of the message trace.

use admin_api::trace::{Trace, TraceSearch};
use axum::Json;
use axum::extract::State;

use crate::handlers::Answer;
use crate::router::Body;
use crate::server::Context;

pub(crate) async fn search(State(context): State<Context>, Body(search): Body<TraceSearch>) -> Answer<Trace> {
    context.node.trace(search).await.map(Json)
}
