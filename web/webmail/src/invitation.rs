//! The routes of the invitation card in a message.

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use scheduling::{CalendarMail, Invitation, Proposal, Response};
use serde::Deserialize;
use vobject::Zone;

use crate::Context;
use crate::api::{Answer, Input, User};

pub(crate) fn routes() -> Router<Context> {
    Router::new()
        .route("/invitation/describe", post(describe))
        .route("/invitation/apply", post(apply))
        .route("/invitation/propose", post(propose))
        .route("/invitation/decide", post(decide))
}

#[derive(Deserialize)]
struct Form {
    mail: CalendarMail,
    /// Names of the browser's time zone, best first.
    zones: Vec<String>,
    response: Option<Response>,
}

#[derive(Deserialize)]
struct ProposalForm {
    #[serde(flatten)]
    form: Form,
    proposal: Proposal,
}

#[derive(Deserialize)]
struct DecisionForm {
    #[serde(flatten)]
    form: Form,
    accept: bool,
}

impl Form {
    fn zone(&self) -> Zone {
        let mut names = self.zones.iter().take(2);
        names.find_map(|name| Zone::named(name)).unwrap_or(Zone::UTC)
    }
}

async fn describe(State(context): State<Context>, user: User, Input(form): Input<Form>) -> Answer<Invitation> {
    let zone = form.zone();
    Ok(Json(
        context.scheduling.invitation(&user.account, &form.mail, zone).await?,
    ))
}

async fn apply(State(context): State<Context>, user: User, Input(form): Input<Form>) -> Answer<Invitation> {
    context
        .scheduling
        .apply_invitation(&user.account, &form.mail, form.response)
        .await?;
    describe(State(context), user, Input(form)).await
}

async fn propose(State(context): State<Context>, user: User, Input(input): Input<ProposalForm>) -> Answer<Invitation> {
    let ProposalForm { form, proposal } = input;
    context
        .scheduling
        .propose_time(&user.account, &form.mail, &proposal, &form.zone())
        .await?;
    describe(State(context), user, Input(form)).await
}

async fn decide(State(context): State<Context>, user: User, Input(input): Input<DecisionForm>) -> Answer<Invitation> {
    let DecisionForm { form, accept } = input;
    context
        .scheduling
        .decide_proposal(&user.account, &form.mail, accept)
        .await?;
    describe(State(context), user, Input(form)).await
}
