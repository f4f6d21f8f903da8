//! Finds the tenant that a request names, within the caller's reach.

use admin_api::tenants::{Tenant, contains};
use admin_error::{AdminError, Kind};
use identity::tenants as stored;

use crate::error::denied;
use crate::request::context::Context;

/// The stored name of an existing tenant within the caller's reach; without a name, the caller's own.
pub(crate) async fn choose(context: &Context, name: Option<&str>) -> Result<Option<String>, AdminError> {
    match name {
        _ if context.reach.user().is_some() => Err(denied("only administrators see tenants")),
        Some(name) => Ok(Some(find(context, name).await?.name)),
        None => Ok(context.reach.tenant().map(str::to_owned)),
    }
}

pub(crate) async fn find(context: &Context, name: &str) -> Result<Tenant, AdminError> {
    let (name, directory) = (within_reach(context, name)?, context.store.directory());
    if !stored::exists(directory, &name).await? {
        directory.confirm().await?;
    }
    let Some(quota) = stored::find(directory, &name).await? else {
        let text = format!("there is no tenant {name}: see `everpost tenant list`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    };
    Ok(Tenant { name, quota })
}

pub(crate) fn within_reach(context: &Context, name: &str) -> Result<String, AdminError> {
    let name = stored::parse_name(name).map_err(|why| AdminError::new(Kind::Usage, why))?;
    match context.reach.tenant() {
        Some(own) if !contains(Some(own), Some(&name)) => {
            Err(denied(&format!("the names of your tenants start with {own}/")))
        }
        _ => Ok(name),
    }
}
