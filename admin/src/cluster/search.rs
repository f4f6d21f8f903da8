//! The handlers of the full-text index.

use admin_api::search::SearchStatus;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;

use crate::request::context::Context;
use crate::request::json::Answer;

pub(crate) async fn status(State(context): State<Context>) -> Answer<SearchStatus> {
    Ok(Json(context.node.search_status().await))
}

pub(crate) async fn rebuild(State(context): State<Context>) -> Answer<()> {
    if !context.node.rebuild_search() {
        let text = "this node has no search index: it needs `search_index = true` and the role `front`";
        return Err(AdminError::new(Kind::Unusable, text));
    }
    tracing::info!("rebuilding the search index");
    Ok(Json(()))
}
