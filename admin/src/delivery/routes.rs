//! Requests about routes: how mail for other domains leaves.
//!
//! A route is a setting of the directory. Its password goes in and never comes out. Not here: how a route is written (crate
//! `queue`).

use std::time::Duration;

use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{GroupId, feature_level};
use mailstore::StoreError;
use queue::{ALL_DOMAINS, Probe, ROUTE_PREFIX, Routes, SavedRoute, format_route, parse_route};
use relay::{Route, SmartHost};
use state::DirectoryOp;
use tokio::time::Instant;

use crate::request::context::Context;
use crate::request::json::{Answer, Body, HIDDEN};
use crate::request::names::{parse_address, parse_domain};
use crate::request::proposal::change;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<api::Route>> {
    let routes = Routes::read(context.store.directory()).await?;
    Ok(Json(routes.0.iter().map(shown).collect()))
}

pub(crate) async fn set(State(context): State<Context>, Body(request): Body<api::Route>) -> Answer<()> {
    let name = setting_of(&request.domain)?;
    parse_route(&request.route).map_err(|error| AdminError::new(Kind::Usage, error.to_string()))?;
    let value = Some(request.route);
    check_level(&context, &name, value.as_deref()).await?;
    change(&context, DirectoryOp::SetSetting { name, value }).await
}

/// Refuses a pinned route while the cluster may have nodes that cannot read it, and would defer its mail.
pub(crate) async fn check_level(context: &Context, name: &str, value: Option<&str>) -> Result<(), AdminError> {
    let route = value.filter(|_| name.starts_with(ROUTE_PREFIX)).map(parse_route);
    let Some(Ok(Route::SmartHost(SmartHost { pin: Some(_), .. }))) = route else {
        return Ok(());
    };
    let refusal = context
        .store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::PINNED_CERTIFICATES)
        .await;
    refusal
        .map_err(StoreError::from)?
        .map_or(Ok(()), |refusal| Err(refusal.into()))
}

pub(crate) async fn remove(State(context): State<Context>, Path(domain): Path<String>) -> Answer<()> {
    let name = setting_of(&domain)?;
    let directory = context.store.directory();
    directory.confirm().await?;
    if directory.query(|reader| reader.setting(&name)).await?.is_none() {
        let message = format!("there is no route for {domain}");
        return Err(AdminError::new(Kind::NoSuchObject, message));
    }
    change(&context, DirectoryOp::SetSetting { name, value: None }).await
}

/// Goes the way of a message to an address, and sends none.
pub(crate) async fn test(
    State(context): State<Context>,
    Body(request): Body<api::RouteTest>,
) -> Answer<api::RouteTested> {
    let to = parse_address(&request.to)?;
    let from = request.from.as_deref().map(parse_address).transpose()?;
    let directory = context.store.directory();
    directory.confirm().await?;
    let routes = Routes::read(directory).await?;
    let route = routes.of(&to.domain).map(shown);
    let relay = context.node.relay();
    let tried = queue::probe(directory, relay.as_ref(), (from, to), Instant::now() + TEST_TIME).await;
    let outcome = match tried {
        Probe::Taken => None,
        Probe::NotTaken(outcome) => Some(outcome),
    };
    Ok(Json(api::RouteTested {
        route_of: route.as_ref().map(|route| route.domain.clone()),
        route: route.map_or_else(|| "mx:".to_owned(), |route| route.route),
        taken: outcome.is_none(),
        reply: outcome.as_ref().map(|outcome| outcome.reply.clone()),
        remote: outcome.and_then(|outcome| outcome.remote),
    }))
}

fn shown(saved: &SavedRoute) -> api::Route {
    api::Route {
        domain: saved.domain.clone(),
        route: saved.route.as_ref().map_or_else(|_| HIDDEN.to_owned(), format_route),
        problem: saved.route.as_ref().err().map(ToString::to_string),
    }
}

/// The name of the setting that is a domain's route.
pub(crate) fn setting_of(domain: &str) -> Result<String, AdminError> {
    if domain == ALL_DOMAINS {
        return Ok(format!("{ROUTE_PREFIX}{ALL_DOMAINS}"));
    }
    Ok(format!("{ROUTE_PREFIX}{}", parse_domain(domain)?))
}

/// How long a test may take: less than the command line waits.
const TEST_TIME: Duration = Duration::from_secs(50);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::site;

    #[tokio::test(start_paused = true)]
    async fn a_pinned_route_needs_the_upgraded_cluster() {
        let (test, context, _) = site().await;
        let pinned = format!("smtps://h:465?sha256={}", relay::Fingerprint::of(b"certificate"));
        let set_route = |route: &str| {
            let request = api::Route {
                domain: ALL_DOMAINS.to_owned(),
                route: route.to_owned(),
                problem: None,
            };
            set(State(context.clone()), Body(request))
        };
        test.groups.set_level(2);
        let Json(()) = set_route("smtps://h").await.unwrap();
        let refused = set_route(&pinned).await.unwrap_err();
        assert!(refused.message.contains("everpost cluster upgrade"), "{refused}");
        let setting = api::Setting {
            name: "route.*".to_owned(),
            value: Some(pinned.clone()),
        };
        let as_setting = crate::settings::set(State(context.clone()), Body(setting)).await;
        assert_eq!(as_setting.unwrap_err().message, refused.message);
        test.groups.set_level(3);
        let Json(()) = set_route(&pinned).await.unwrap();
        assert_eq!(list(State(context.clone())).await.unwrap().0[0].route, pinned);
    }
}
