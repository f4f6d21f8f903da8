//! The handlers of DMARC and TLS reports.

use admin_api::reports::{ReceivedReports, ReportSearch, ReportsSent};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn search(
    State(context): State<Context>,
    Body(search): Body<ReportSearch>,
) -> Answer<ReceivedReports> {
    let found = context.node.received_reports(search).await;
    if context.reach.is_cluster() {
        return found.map(Json);
    }
    let mut found = found.map_err(|error| match error.kind {
        Kind::Usage => error,
        // The text may name the provider's mailbox.
        kind => AdminError::new(kind, "reports are not available: ask your provider"),
    })?;
    found
        .reports
        .retain(|report| context.reach.had(&report.domain, report.received));
    found.unreadable.clear();
    Ok(Json(found))
}

pub(crate) async fn send(State(context): State<Context>) -> Answer<ReportsSent> {
    context.node.send_reports().await.map(Json)
}
