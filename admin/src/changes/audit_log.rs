//! Searches the audit log.

use admin_api::audit::{AuditPage, AuditSearch};
use admin_api::audit_rule::Owner;
use admin_api::tenants::contains;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;

use crate::changes::objects::{self, own_tenant};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn search(State(context): State<Context>, Body(mut search): Body<AuditSearch>) -> Answer<AuditPage> {
    let log = context.node.audit();
    let log = log.ok_or_else(|| AdminError::new(Kind::NotAllowed, "this node keeps no audit log"))?;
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
