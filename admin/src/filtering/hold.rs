//! Requests about held mail and the daily report.

use std::sync::Arc;

use admin_api::daily_report::{Report, ReportDay};
use admin_api::hold::{HeldContent, HoldControl, HoldControlled, HoldPage, HoldSearch};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::GroupId;
use filter::daily_report::DailyReport;
use filter::hold::Holds;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn search(State(context): State<Context>, Body(search): Body<HoldSearch>) -> Answer<HoldPage> {
    Ok(Json(
        holds(&context)?.search(&search, context.reach.reads_mail()).await?,
    ))
}

pub(crate) async fn show(State(context): State<Context>, Path(id): Path<String>) -> Answer<HeldContent> {
    Ok(Json(holds(&context)?.show(&id).await?))
}

pub(crate) async fn control(State(context): State<Context>, Body(batch): Body<HoldControl>) -> Answer<HoldControlled> {
    let group = GroupId(batch.group);
    if context
        .store
        .directory()
        .query(|reader| reader.group(group))
        .await?
        .is_none()
    {
        return Err(AdminError::new(
            Kind::NoSuchObject,
            format!("there is no group {group}"),
        ));
    }
    let (holds, mut batch) = (holds(&context)?, batch);
    let mut controlled = holds.control(&batch).await?;
    // A cursor is the id of anybody's entry, so a tenant gets none.
    while controlled.next.is_some() && !context.reach.is_cluster() {
        batch.after = controlled.next;
        let (done, skipped) = (controlled.done, controlled.skipped_viruses);
        controlled = holds.control(&batch).await?;
        controlled.done += done;
        controlled.skipped_viruses += skipped;
    }
    Ok(Json(controlled))
}

pub(crate) async fn show_report(State(context): State<Context>, Body(day): Body<ReportDay>) -> Answer<Report> {
    Ok(Json(daily_report(&context)?.show(day).await?))
}

pub(crate) async fn send_report(State(context): State<Context>, Body(day): Body<ReportDay>) -> Answer<Report> {
    Ok(Json(daily_report(&context)?.send(day).await?))
}

pub(crate) fn holds(context: &Context) -> Result<Holds, AdminError> {
    let holds = context.node.holds().ok_or_else(starting)?;
    Ok(holds.within(context.reach.viewer()))
}

fn daily_report(context: &Context) -> Result<Arc<DailyReport>, AdminError> {
    context.node.daily_report().ok_or_else(starting)
}

fn starting() -> AdminError {
    AdminError::new(Kind::TryAgain, "the node is starting: try again")
}
