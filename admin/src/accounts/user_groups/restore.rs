//! Restores a removed user group, under its old id, so that all that was shared with it holds again.

use admin_api::retention::{DormantKind, DormantRight};
use admin_api::user_groups::{RestoredUserGroup, UserGroupRestore};
use admin_api::values::trim;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use directory::user_groups::RemovedUserGroup;
use directory::{Directory, Grantee, GranteeId, UserGroup, UserGroupSource};

use super::{check_free, describe, list_or_alias, parse_name};
use crate::accounts::rights::{dormant, reach};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn plan(
    State(context): State<Context>,
    Path(name): Path<String>,
    Body(request): Body<UserGroupRestore>,
) -> Answer<RestoredUserGroup> {
    Ok(Json(prepare(&context, &name, &request).await?.described))
}

pub(crate) async fn restore(
    State(context): State<Context>,
    Path(name): Path<String>,
    Body(request): Body<UserGroupRestore>,
) -> Answer<RestoredUserGroup> {
    let plan = prepare(&context, &name, &request).await?;
    context
        .store
        .directory()
        .restore_user_group(&plan.group, &plan.members)
        .await?;
    Ok(Json(plan.described))
}

struct Plan {
    group: UserGroup,
    members: Vec<GranteeId>,
    described: RestoredUserGroup,
}

async fn prepare(context: &Context, name: &str, request: &UserGroupRestore) -> Result<Plan, AdminError> {
    let directory = context.store.directory();
    let name = parse_name(context, name)?;
    directory.confirm().await?;

    let mut candidates = directory.removed_user_groups(&name).await?;
    candidates.retain(|it| context.reach.owns(it.group.id.domain()));
    let id = request.id.as_deref().map(trim);
    let is_meant = |it: &RemovedUserGroup| id.is_none_or(|id| it.group.id.record_name() == id);
    let Some(position) = candidates.iter().rposition(is_meant) else {
        let text = format!("no removed user group {name} is known: add it anew with `everpost user-group add`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    };
    let RemovedUserGroup { mut group, removed } = candidates.remove(position);
    check_free(directory, &name).await?;

    let members = adapt_to_source(directory, &mut group).await?;
    let described = RestoredUserGroup {
        group: describe(directory, &group, Some(&members)).await?,
        removed,
        rights: rights_of(context, &group).await?,
        other_ids: candidates.iter().map(|it| it.group.id.record_name()).collect(),
    };
    Ok(Plan {
        group,
        members: members.iter().map(Grantee::id).collect(),
        described,
    })
}

/// Returns the members that come back. Nobody does whom the group's source may have dropped meanwhile.
async fn adapt_to_source(directory: &Directory, group: &mut UserGroup) -> Result<Vec<Grantee>, AdminError> {
    if group.source == UserGroupSource::Ldap {
        // The next sync adds them.
        return Ok(Vec::new());
    }

    let mut members = directory.direct_members(group).await?;
    group.source = UserGroupSource::Local;
    if list_or_alias(directory, &group.name).await?.is_some() {
        group.source = UserGroupSource::Address;
        let listed = directory.listed_members(group).await?;
        members.retain(|member| listed.contains(&member.id()));
    }
    Ok(members)
}

async fn rights_of(context: &Context, group: &UserGroup) -> Result<Vec<DormantRight>, AdminError> {
    let directory = context.store.directory();
    let records = dormant::records_of(directory, &GranteeId::Group(group.id.clone())).await?;
    let mut rights = dormant::describe(directory, &records).await?;

    for limit in reach::limits_naming(context, &Grantee::Group(group.clone())).await? {
        rights.push(DormantRight {
            kind: DormantKind::SharedBy,
            name: limit.name.unwrap_or(limit.owner),
        });
    }
    Ok(rights)
}
