//! Finds sites by name, and their names by id.

use admin_error::{AdminError, Kind};
use core_types::SiteId;
use state::ReadError;
use state::directory::Reader;

use crate::request::context::Context;

/// The site of a name; where none is said, that of the node that was asked.
pub(crate) async fn find(context: &Context, name: Option<&str>) -> Result<SiteId, AdminError> {
    let Some(name) = name else {
        let own = context.store.own_site().await?;
        return own.ok_or_else(|| AdminError::new(Kind::Failed, "this node does not know its site yet"));
    };
    let sites = context.store.directory().query(|reader| reader.sites()).await?;
    let found = sites.iter().find(|row| row.name == name);
    found.map(|row| row.site).ok_or_else(|| {
        AdminError::new(
            Kind::NoSuchObject,
            format!("there is no site {name}: see `everpost site list`"),
        )
    })
}

pub(crate) fn site_name(reader: &Reader<'_>, site: Option<SiteId>) -> Result<Option<String>, ReadError> {
    let found = reader.sites()?.into_iter().find(|row| Some(row.site) == site);
    Ok(found.map(|row| row.name))
}
