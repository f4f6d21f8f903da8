//! Proposes changes to the directory, and turns refusals into errors.

use admin_error::AdminError;
use axum::Json;
use state::{DirectoryOp, Outcome};

use crate::request::context::Context;
use crate::request::json::Answer;
use crate::request::refusals;

pub(crate) async fn change(context: &Context, op: DirectoryOp) -> Answer<()> {
    match context.store.directory().propose(op.clone()).await? {
        Outcome::Refused(refusal) => Err(refusals::explain(context, &op, refusal).await),
        _ => Ok(Json(())),
    }
}

pub(crate) fn settle(outcome: Outcome) -> Result<Outcome, AdminError> {
    match outcome {
        Outcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(outcome),
    }
}
