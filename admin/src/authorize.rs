//! Decides whether a caller may make a request: by the endpoint's policy, then by the objects it names.
//!
//! An object outside the caller's reach gets the same refusal whether or not it exists.

mod bodies;
mod mail;
mod reach;

use std::sync::Arc;

use admin_api::Authority;
use admin_api::policy::Target;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::mail::former_accounts;
pub(crate) use self::reach::Reach;
use crate::pipeline::Call;
use crate::tenants::quota::{self, Turn};
use crate::{AdminError, Kind};

/// Checks rights and tenant quotas, and sets the call's reach. It may narrow the request's body. The result must be
/// held until the handler has finished.
pub(crate) async fn authorize(call: &mut Call) -> Result<Turn, AdminError> {
    if call.context.caller.authority != Authority::CLUSTER_OWNER {
        Box::pin(check(call)).await?;
    }
    Box::pin(quota::admit(call)).await
}

async fn check(call: &mut Call) -> Result<(), AdminError> {
    let rule = call.endpoint.policy;
    if !rule.allows(&call.context.caller.authority) {
        return Err(denied("your role does not allow this"));
    }
    call.context.reach = Arc::new(Reach::of(&call.context).await?);
    let (reach, parameter) = (&call.context.reach, call.parameter.as_deref().unwrap_or_default());
    match rule.target {
        Target::Domain => reach.check_domain(parameter)?,
        Target::Address => reach.check_address(parameter)?,
        Target::Body => bodies::check_target(call)?,
        Target::Cluster | Target::Handler => {}
    }
    bodies::check_values(call).await?;
    bodies::check_restrictions(call)?;
    mail::check(call).await
}

/// The request's body, as its handler will read it.
pub(crate) fn body<T: DeserializeOwned>(call: &Call) -> Result<T, AdminError> {
    serde_json::from_slice(&call.body).map_err(invalid)
}

pub(crate) fn replace_body(call: &mut Call, body: &impl Serialize) -> Result<(), AdminError> {
    call.body = serde_json::to_vec(body).map_err(invalid)?.into();
    Ok(())
}

pub(crate) fn denied(why: &str) -> AdminError {
    AdminError::new(Kind::NotAllowed, format!("permission denied: {why}"))
}

fn invalid(error: serde_json::Error) -> AdminError {
    AdminError::new(Kind::Usage, format!("invalid request: {error}"))
}
