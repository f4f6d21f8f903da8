//! Adds mailbox groups to a running site.

use std::time::Duration;

use admin_api::rebalance::NewGroups;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::{GroupId, NodeId, feature_level};
use mailstore::StoreError;
use serde::{Deserialize, Serialize};
use state::rows::{GroupRow, NodeDuty};
use state::{DirectoryOp, SiteOp};

use crate::request::context::Context;
use crate::request::group_requests::{GroupRequest, ask};
use crate::request::json::{Answer, Body};
use crate::request::proposal::change;
use crate::request::{notes, site};

/// Returns the numbers of the new groups.
pub(crate) async fn add(State(context): State<Context>, Body(request): Body<NewGroups>) -> Answer<Vec<u32>> {
    check_level(&context).await?;
    let directory = context.store.directory();
    directory.confirm().await?;
    let site = site::find(&context, request.site.as_deref()).await?;
    let mut groups = directory.query(|reader| reader.groups_of(site)).await?;
    let last = groups.last().map(|row| row.group).unwrap_or_default();
    groups.retain(|row| row.site == Some(site));
    let (count, founder) = (request.count, choose_founder(&context, &groups).await?);
    context.store.prepare_added_groups(site, last).await?;
    let Json(()) = change(&context, DirectoryOp::Site(SiteOp::AddGroups { site, count, founder })).await?;
    let groups = directory.query(|reader| reader.groups_of(site)).await?;
    let mut mirrors = directory.query(|reader| reader.mirrors()).await?;
    mirrors.retain(|(mirror, _)| mirror.home == site);
    if !mirrors.is_empty() && mirrors.iter().all(|(mirror, _)| mirror.group <= last) {
        let text = "the new groups have no mirror, so their accounts will have none: run `everpost mirror set` again";
        notes::add_warning(Some(text.to_owned()));
    }
    let numbers = groups.iter().map(|row| row.group.0);
    Ok(Json(numbers.filter(|group| *group > last.0).collect()))
}

pub(crate) async fn check_level(context: &Context) -> Result<(), AdminError> {
    let refusal = context
        .store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::LARGE_SITES)
        .await;
    refusal
        .map_err(StoreError::from)?
        .map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// Whether a group may get accounts. An added one needs its voters first.
pub(crate) async fn is_formed(context: &Context, group: GroupId) -> Result<bool, AdminError> {
    if context.store.voters_needed(group).await?.is_none() {
        return Ok(true);
    }
    let foundings = context.store.directory().query(|reader| reader.foundings()).await?;
    Ok(foundings.iter().all(|row| row.group != group) && ask(context, group, &CheckFormed {}).await.is_ok())
}

/// The same as an error.
pub(crate) async fn check_formed(context: &Context, group: GroupId) -> Result<(), AdminError> {
    if is_formed(context, group).await? {
        return Ok(());
    }
    let text = format!("the new group {group} does not have all its voters yet: see `everpost group list`");
    Err(AdminError::new(Kind::TryAgain, text))
}

/// A voter is certain to be a store node.
async fn choose_founder(context: &Context, groups: &[GroupRow]) -> Result<NodeId, AdminError> {
    for row in groups {
        for &node in &row.voters {
            let duty = context.store.directory().query(|reader| reader.duty(node)).await?;
            if duty == NodeDuty::Active && context.node.unreachable_for(node).is_none() {
                return Ok(node);
            }
        }
    }
    let text = "no reachable node of that site votes in its groups: see `everpost site list` and `everpost status`";
    Err(AdminError::new(Kind::Unreachable, text))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CheckFormed {}

impl GroupRequest for CheckFormed {
    type Response = ();
    const NAME: &'static str = "check_formed";
    const TIMEOUT: Duration = Duration::from_secs(1);

    async fn answer(&self, context: &Context, group: GroupId) -> Result<(), AdminError> {
        Ok(context.store.check_formed(group).await?)
    }
}
