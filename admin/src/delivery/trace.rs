//! The handler of the message trace.

use admin_api::trace::{Trace, TraceSearch, TracedMessage};
use axum::Json;
use axum::extract::State;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn search(State(context): State<Context>, Body(search): Body<TraceSearch>) -> Answer<Trace> {
    let mut trace = match context.reach.holdings() {
        Some(domains) => context.node.trace_within(search, domains.clone()).await?,
        None => context.node.trace(search).await?,
    };
    if !context.reach.reads_mail() {
        trace.messages.iter_mut().for_each(remove_quotations);
    }
    Ok(Json(trace))
}

/// The filter's findings and what a Sieve script computed can quote a message.
fn remove_quotations(message: &mut TracedMessage) {
    for event in &mut message.events {
        let names: &[&str] = match event.event.as_str() {
            "filtered" | "held" => &["reason"],
            "sieve" | "misfiled" => &["error", "note", "mailbox"],
            _ => &[],
        };
        event.fields.retain(|name, _| !names.contains(&name.as_str()));
    }
    message.derived.iter_mut().for_each(remove_quotations);
}
