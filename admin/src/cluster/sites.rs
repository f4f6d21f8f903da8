//! Requests about sites.

use std::time::Duration;

use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::limits::UPLINK_REST_MAX;
use core_types::{Domain, GroupId, SiteId};
use futures_util::future::join_all;
use state::rows::{Secret, SiteRow};
use state::{DirectoryOp, SiteOp};

use crate::cluster::new_groups;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;
use crate::request::proposal::change;
use crate::request::site::find;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<api::Site>> {
    let read = context.store.directory().query(|reader| {
        let (sites, nodes, groups) = (reader.sites()?, reader.nodes()?, reader.groups()?);
        let mut closing = Vec::new();
        for row in &sites {
            closing.extend(reader.is_closing(row.site)?.then_some(row.site));
        }
        Ok((sites, nodes, groups, reader.foundings()?, closing))
    });
    let (sites, nodes, groups, foundings, closing) = read.await?;
    let site = |row: SiteRow| {
        let own = groups.iter().filter(|group| group.site == Some(row.site));
        let waits = own
            .clone()
            .any(|group| foundings.iter().any(|founding| founding.group == group.group));
        api::Site {
            nodes: nodes
                .iter()
                .filter(|node| node.site == row.site)
                .map(|node| node.node.0)
                .collect(),
            mailbox_groups: own.clone().count() as u64,
            accounts: own.map(|group| group.account_count).sum(),
            state: match waits {
                _ if closing.contains(&row.site) => "closing",
                true => "waits for a node",
                false => "active",
            }
            .to_owned(),
            name: row.name,
        }
    };
    Ok(Json(sites.into_iter().map(site).collect()))
}

pub(crate) async fn ping(State(context): State<Context>, Path(name): Path<String>) -> Answer<Vec<api::Pong>> {
    let site = find(&context, Some(&name)).await?;
    context.node.ping(site).await.map(Json)
}

pub(crate) async fn uplinks(State(context): State<Context>) -> Answer<Vec<api::NodeUplinks>> {
    context.node.uplinks().await.map(Json)
}

pub(crate) async fn test_uplinks(
    State(context): State<Context>,
    Path(name): Path<String>,
) -> Answer<Vec<api::UplinkTested>> {
    let domain = Domain::parse(&name).map_err(|error| AdminError::new(Kind::Usage, format!("{name}: {error}")))?;
    context.node.test_uplinks(domain).await.map(Json)
}

pub(crate) async fn rotate_key(State(context): State<Context>) -> Answer<()> {
    let secret = Secret(context.store.entropy().bytes());
    change(&context, DirectoryOp::RotateSealKey { secret }).await
}

pub(crate) async fn rest_uplink(
    State(context): State<Context>,
    Body(api::Rest { node, uplink, seconds }): Body<api::Rest>,
) -> Answer<()> {
    let time = Duration::from_secs(seconds);
    if time > UPLINK_REST_MAX {
        let text = format!(
            "an uplink can be drained for at most {} seconds at a time",
            UPLINK_REST_MAX.as_secs()
        );
        return Err(AdminError::new(Kind::Usage, text));
    }
    let member = context
        .store
        .directory()
        .query(|reader| reader.node(core_types::NodeId(node)));
    if member.await?.is_none() {
        return Err(AdminError::new(Kind::NoSuchObject, format!("there is no node {node}")));
    }
    context.node.rest_uplink(node, uplink, time).await.map(Json)
}

pub(crate) async fn add(State(context): State<Context>, Body(request): Body<api::NewSite>) -> Answer<()> {
    let op = DirectoryOp::AddSite {
        name: api::values::trim(&request.name).to_owned(),
        mailbox_groups: request.mailbox_groups,
    };
    change(&context, op).await
}

pub(crate) async fn remove(State(context): State<Context>, Path(name): Path<String>) -> Answer<()> {
    context.store.directory().confirm().await?;
    let site = find(&context, Some(&name)).await?;
    change(&context, DirectoryOp::RemoveSite { site }).await
}

/// One step towards the end of a site that has begun: its nodes accept no more mail, and it is removed once nothing depends on them.
pub(crate) async fn close(
    State(context): State<Context>,
    Path(name): Path<String>,
    Body(api::CloseSite { force }): Body<api::CloseSite>,
) -> Answer<api::Closure> {
    let directory = context.store.directory();
    directory.confirm().await?;
    let site = find(&context, Some(&name)).await?;
    if site == find(&context, None).await? {
        let text = format!("this node belongs to site {name}, which would be removed: ask one of a site that stays");
        return Err(AdminError::new(Kind::NotAllowed, text));
    }
    if !directory.query(|reader| reader.is_closing(site)).await? {
        if force {
            abandon_moves_to(&context, site).await?;
        }
        let Json(()) = change(&context, DirectoryOp::Site(SiteOp::Close { site })).await?;
    }
    let mut closure = context.node.closure(site).await?;
    if closure.waits.is_empty() && (force || closure.would_lose.is_empty()) {
        let Json(()) = change(&context, DirectoryOp::Site(SiteOp::Dissolve { site })).await?;
        closure.removed = true;
    }
    Ok(Json(closure))
}

/// Ends the moves to a lost site that were stopped: nobody is there who would.
async fn abandon_moves_to(context: &Context, site: SiteId) -> Result<(), AdminError> {
    let store = &context.store;
    let read = store
        .directory()
        .query(|reader| Ok((reader.groups_of(site)?, reader.relocations()?)));
    let (groups, moves) = read.await?;
    for row in moves.iter().filter(|row| row.is_stopped && !row.is_there) {
        let is_lost = groups.iter().any(|there| there.group == row.to) && !store.is_shown(row.to).await;
        if is_lost && store.abandon_relocation(row).await? {
            let text = format!(
                "account {} has already moved to that site. The nodes of group {} still have its mail as of the move: \
                 save it with `everpost recover mail --from-blobs` before `account remove --force`",
                row.account, row.from
            );
            return Err(AdminError::new(Kind::NotAllowed, text));
        }
    }
    Ok(())
}

pub(crate) async fn set_domain_home(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<api::DomainHome>,
) -> Answer<()> {
    let domain = parse_domain(&domain)?;
    let site = match &request.site {
        Some(name) => Some(find(&context, Some(name)).await?),
        None => None,
    };
    change(&context, DirectoryOp::Site(SiteOp::SetDomainHome { domain, site })).await
}

/// The mailbox group of a site with the fewest accounts, among those with a quorum if there are any. An account of a
/// `domain` whose other accounts there are all mirrored gets a group with the same mirror.
pub(crate) async fn emptiest_group(context: &Context, site: SiteId, domain: &Domain) -> Result<GroupId, AdminError> {
    if context
        .store
        .directory()
        .query(|reader| reader.is_closing(site))
        .await?
    {
        return Err(AdminError::new(
            Kind::NotAllowed,
            "that site is being removed: choose another with --site",
        ));
    }
    let read = context.store.directory().query(|reader| {
        let mut groups = reader.groups_of(site)?;
        let mut mirrors = reader.mirrors()?;
        mirrors.retain(|(mirror, _)| mirror.home == site);
        if mirrors.len() < groups.len()
            && let Some(wanted) = reader.domain_mirrors(site)?.get(domain)
        {
            groups.retain(|row| {
                mirrors
                    .iter()
                    .any(|(it, _)| (it.group, it.at) == (row.group, wanted.at))
            });
        }
        Ok((groups, reader.relocations()?))
    });
    let (mut groups, moving) = read.await?;
    let coming = |group| moving.iter().filter(|row| row.to == group && !row.is_there).count() as u64;
    groups.sort_by_cached_key(|row| (row.account_count + coming(row.group), row.group));
    let mut groups = groups.iter().map(|row| row.group).collect::<Vec<_>>().into_iter();
    while let Some(group) = groups.next() {
        if !new_groups::is_formed(context, group).await? {
            continue;
        }
        if context.store.has_quorum(group).await {
            return Ok(group);
        }
        // All at once, since each takes its whole timeout if the site is down.
        let probes: Vec<_> = groups.clone().map(|other| context.store.has_quorum(other)).collect();
        for (other, has_quorum) in groups.zip(join_all(probes).await) {
            if has_quorum && new_groups::is_formed(context, other).await? {
                return Ok(other);
            }
        }
        return Ok(group);
    }
    Err(AdminError::new(Kind::Failed, "the site has no mailbox group"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_accounts_avoid_groups_without_a_quorum() {
        let (test, context, _) = crate::testing::site().await;
        let site = SiteId(1);
        let domain = &test.accounts[0].address.domain;
        let down = emptiest_group(&context, site, domain).await.unwrap();
        test.set_available(down, false);
        let alone = emptiest_group(&context, site, domain).await.unwrap();
        test.groups.set_alone(alone, Some(true));
        let chosen = emptiest_group(&context, site, domain).await.unwrap();
        assert!(![down, alone, test.accounts[0].group].contains(&chosen));
    }
}
