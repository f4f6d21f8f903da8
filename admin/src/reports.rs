//! The handlers of DMARC and TLS reports.

use admin_api::reports::{ReceivedReports, ReportSearch, ReportsSent};
use axum::Json;
use axum::extract::State;

use crate::handlers::Answer;
use crate::router::Body;
use crate::server::Context;

pub(crate) async fn search(
    State(context): State<Context>,
    Body(search): Body<ReportSearch>,
) -> Answer<ReceivedReports> {
    context.node.received_reports(search).await.map(Json)
}

pub(crate) async fn send(State(context): State<Context>) -> Answer<ReportsSent> {
    context.node.send_reports().await.map(Json)
}
