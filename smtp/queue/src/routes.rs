//! All routes that an administrator has set.
//!
//! Not here: how one is written (`route`).

use core_types::Domain;
use directory::{Directory, LookupError};
use relay::{Route, SmartHost};

use crate::route::{ROUTE_PREFIX, RouteError, parse_route};
use crate::scheduler::DestinationKey;

/// The domain of the route for all domains without one of their own.
pub const ALL_DOMAINS: &str = "*";

/// The routes, by domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routes(pub Vec<SavedRoute>);

/// A route as it stands in the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedRoute {
    /// The domain, or [`ALL_DOMAINS`].
    pub domain: String,
    /// Where its mail goes; an error when the setting is no route, and the domain's mail waits.
    pub route: Result<Route, RouteError>,
}

impl Routes {
    /// The routes as this node knows them.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn read(directory: &Directory) -> Result<Self, LookupError> {
        let settings = directory.query(|reader| reader.settings()).await?;
        let routes = settings.iter().filter_map(|(name, value)| {
            Some(SavedRoute {
                domain: name.strip_prefix(ROUTE_PREFIX)?.to_owned(),
                route: parse_route(value),
            })
        });
        Ok(Self(routes.collect()))
    }

    /// The route that counts for a domain; none: its MX records do.
    #[must_use]
    pub fn of(&self, domain: &Domain) -> Option<&SavedRoute> {
        let named = |name: &str| self.0.iter().find(|saved| saved.domain == name);
        named(domain.as_str()).or_else(|| named(ALL_DOMAINS))
    }

    /// What the mail for a domain waits for: where one host takes that of many, they share it.
    pub(crate) fn lane(&self, domain: &Domain) -> DestinationKey {
        match self.of(domain).map(|saved| &saved.route) {
            Some(Ok(Route::SmartHost(SmartHost { host, port, login, .. }))) => {
                let user = login.as_ref().map(|login| login.user.clone());
                DestinationKey::SmartHost(host.clone(), *port, user)
            }
            Some(Ok(Route::Mx) | Err(_)) | None => DestinationKey::Domain(domain.clone()),
        }
    }
}
