//! Searches and verifies the audit log.

use std::time::Duration;

use admin_api::audit::{AuditPage, AuditSearch, AuditVerification};
use admin_api::audit_rule::Owner;
use admin_api::tenants::contains;
use admin_error::{AdminError, Kind};
use audit::{CopyCheck, CopyReport};
use axum::Json;
use axum::extract::State;
use core_types::NodeId;
use transport::{Class, Protocol};

use crate::backend::Node;
use crate::changes::objects::{self, own_tenant};
use crate::request::context::Context;
use crate::request::group_requests::{GroupProtocol, invalid};
use crate::request::json::{Answer, Body};

pub(crate) async fn search(State(context): State<Context>, Body(mut search): Body<AuditSearch>) -> Answer<AuditPage> {
    let log = log_of(context.node.as_ref())?;
    let own = own_tenant(&context);
    // The tenant need not exist any more.
    let chosen = objects::normalize(&context, Owner::Tenant, search.tenant.as_deref().unwrap_or_default());
    search.tenant = Some(chosen).filter(|name| !name.is_empty());
    if !contains(own, search.tenant.as_deref()) {
        return Err(AdminError::new(Kind::NoSuchObject, "there is no such tenant"));
    }
    let not_before = match own {
        // An earlier tenant of the same name was someone else.
        Some(own) => identity::tenants::created(context.store.directory(), own).await?,
        None => 0,
    };
    Ok(Json(log.search(search, own, not_before).await?))
}

pub(crate) async fn verify(State(context): State<Context>) -> Answer<AuditVerification> {
    let (context, rows) = (
        &context,
        context.store.directory().query(|reader| reader.nodes()).await?,
    );
    let nodes = Vec::from_iter(rows.into_iter().map(|row| (row.node, row.name)));
    let verified = audit::verify(nodes, &|node, check| Box::pin(ask(context, node, check))).await;
    Ok(Json(verified))
}

/// Answers the request [`CHECK_COPY`].
pub(crate) async fn check_copy(node: &dyn Node, json: &str) -> Result<String, AdminError> {
    let check = serde_json::from_str(json).map_err(invalid)?;
    serde_json::to_string(&log_of(node)?.check_copy(check).await?).map_err(invalid)
}

async fn ask(context: &Context, node: NodeId, check: CopyCheck) -> Result<CopyReport, String> {
    let (rpc, json) = (context.store.rpc(), serde_json::json!(check).to_string());
    let answer = if node == rpc.node() {
        check_copy(context.node.as_ref(), &json)
            .await
            .map_err(|error| error.message)?
    } else if rpc.is_reachable(node) || rpc.is_remote(node) {
        let message = (0, CHECK_COPY.to_owned(), json);
        let answer = GroupProtocol::call(rpc, node, Class::Store, &message, CHECK_TIMEOUT).await;
        answer.map_err(|error| error.to_string())??
    } else {
        return Err("it is unreachable".to_owned());
    };
    serde_json::from_str(&answer).map_err(|error| error.to_string())
}

fn log_of(node: &dyn Node) -> Result<audit::Log, AdminError> {
    node.audit()
        .ok_or_else(|| AdminError::new(Kind::NotAllowed, "this node keeps no audit log"))
}

/// The name on the wire of the request to check a node's copy.
pub(crate) const CHECK_COPY: &str = "check_audit_copy";
/// Within the command line's timeout.
const CHECK_TIMEOUT: Duration = Duration::from_secs(45);

pub(crate) fn not_recorded(error: &dyn std::fmt::Display) -> AdminError {
    let text = format!("the request was carried out, but is missing from the audit log: {error}");
    AdminError::new(Kind::Failed, text)
}
