//! Requests about accounts that are to live in another mailbox group.

use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::GroupId;
use state::DirectoryOp;

use crate::cluster::{new_groups, sites};
use crate::request::account::{self, find_account, stored_address};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::proposal::change;
use crate::request::{notes, site};

pub(crate) async fn begin(
    State(context): State<Context>,
    Path(address): Path<String>,
    Body(request): Body<api::NewRelocation>,
) -> Answer<()> {
    context.store.directory().confirm().await?;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let there = |what: &str| AdminError::new(Kind::Exists, format!("account {address} is already {what}"));
    let to = match (request.site, request.group) {
        (Some(name), None) => {
            let site = site::find(&context, Some(&name)).await?;
            let groups = context.store.directory().query(|reader| reader.groups()).await?;
            if groups
                .iter()
                .any(|group| group.group == row.group && group.site == Some(site))
            {
                return Err(there(&format!("at site {name}")));
            }
            let read = context.store.directory().query(|reader| reader.relocation(row.account));
            let moving = read.await?.filter(|moving| !moving.is_there && !moving.is_stopped);
            let is_there = |to: GroupId| groups.iter().any(|group| group.group == to && group.site == Some(site));
            match moving {
                // The same again, by whoever wants to wait for it.
                Some(moving) if is_there(moving.to) => moving.to,
                _ => sites::emptiest_group(&context, site, &row.address.domain).await?,
            }
        }
        (None, Some(group)) if GroupId(group) == row.group => return Err(there(&format!("in group {group}"))),
        (None, Some(group)) => GroupId(group),
        _ => {
            return Err(AdminError::new(
                Kind::Usage,
                "specify either `site` or `group` as the destination",
            ));
        }
    };
    new_groups::check_formed(&context, to).await?;
    let mirrors = context.store.directory().query(|reader| reader.mirrors()).await?;
    let has_mirror = |group: GroupId| mirrors.iter().any(|(mirror, _)| mirror.group == group);
    notes::add_warning((has_mirror(row.group) && !has_mirror(to)).then(|| {
        let command = format!("everpost mirror set --account {address}");
        format!("the new group has no mirror, so the account will lose its own: run `{command}` after the move")
    }));
    let (account, number) = (row.account, u64::from_le_bytes(context.store.entropy().bytes()));
    change(&context, DirectoryOp::RelocateAccount { account, to, number }).await
}

pub(crate) async fn stop(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    context.store.directory().confirm().await?;
    let account = find_account(&context, &stored_address(&context, &address).await?)
        .await?
        .account;
    change(&context, DirectoryOp::StopRelocation { account }).await
}

pub(crate) async fn show(
    State(context): State<Context>,
    Path(address): Path<String>,
) -> Answer<Option<api::Relocation>> {
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let read = context.store.directory().query(|reader| {
        let (relocation, groups) = (reader.relocation(row.account)?, reader.groups()?);
        Ok((relocation, groups, reader.sites()?))
    });
    let (relocation, groups, sites) = read.await?;
    let Some(relocation) = relocation else {
        return Ok(Json(None));
    };
    let group = groups.iter().find(|group| group.group == relocation.to);
    let site = sites
        .iter()
        .find(|site| group.is_some_and(|group| group.site == Some(site.site)));
    // How far it is may not be known now: that is no failure.
    let arriving = context.store.arriving(relocation.to, row.account).await.ok().flatten();
    let quota = context.store.account(&account::login_of(&row)).quota().await.ok();
    let state = match (relocation.is_there, relocation.is_stopped) {
        (true, _) => "there",
        (false, true) => "stopped",
        (false, false) => "coming",
    };
    Ok(Json(Some(api::Relocation {
        site: site.map(|site| site.name.clone()).unwrap_or_default(),
        group: relocation.to.0,
        state: state.to_owned(),
        messages_there: arriving.map_or(0, |arriving| arriving.messages),
        messages: quota.map_or(0, |quota| quota.message_count),
    })))
}
