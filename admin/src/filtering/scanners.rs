//! Requests about external scanners.

use admin_api::scanners::{NewScanner, Scanner, ScannerTested};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use scanners::Manager;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<Scanner>> {
    Ok(Json(manager(&context)?.list().await?))
}

pub(crate) async fn add(State(context): State<Context>, Body(new): Body<NewScanner>) -> Answer<ScannerTested> {
    Ok(Json(manager(&context)?.add(new).await?))
}

pub(crate) async fn test(State(context): State<Context>, Path(name): Path<String>) -> Answer<ScannerTested> {
    Ok(Json(manager(&context)?.test(&name).await?))
}

pub(crate) async fn remove(State(context): State<Context>, Path(name): Path<String>) -> Answer<()> {
    Ok(Json(manager(&context)?.remove(&name).await?))
}

fn manager(context: &Context) -> Result<Manager, AdminError> {
    let missing = || AdminError::new(Kind::Failed, "this node does not manage scanners");
    context.node.scanners().ok_or_else(missing)
}
