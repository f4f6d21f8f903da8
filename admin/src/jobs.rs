//! The handlers of jobs. A job runs with all rights, so what a tenant may ask for is decided here.

pub(crate) mod collector;
pub(crate) mod migration;
pub(crate) mod targets;
mod validation;

use admin_api::backup::TARGET;
use admin_api::jobs::{BackupSearch, Job, JobKind, Jobs, Location, LocationKind, NewJob, StoredBackup};
use admin_api::recovery_file::NewRecovery;
use admin_api::tenants::contains;
use admin_api::values::{clean_address, trim};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{NodeId, feature_level};

use self::validation::{check_size, require_level, usage};
use crate::backend::operations::ApprovedJob;
use crate::backup::destination::warn_of_medium;
use crate::request::account::find_account;
use crate::request::context::{Context, operations};
use crate::request::json::{Answer, Body};
use crate::request::names::{parse_address, parse_domain};
use crate::request::replica::catch_up;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Jobs> {
    let mut all = operations(&context)?.jobs().await?;
    all.jobs.retain(|job| is_visible(&context, job));
    Ok(Json(all))
}

pub(crate) async fn show(State(context): State<Context>, Path(id): Path<String>) -> Answer<Job> {
    Ok(Json(find(&context, &id).await?.1))
}

pub(crate) async fn cancel(State(context): State<Context>, Path(id): Path<String>) -> Answer<()> {
    let (node, job) = find(&context, &id).await?;
    crate::request::notes::set_unchanged(job.state != admin_api::jobs::JobState::Running);
    operations(&context)?.cancel(node, job.id).await.map(Json)
}

pub(crate) async fn start(State(context): State<Context>, Body(mut request): Body<NewJob>) -> Answer<Job> {
    check_size(&request)?;
    let kind = request.kind;
    request.scope = request.scope.map(|text| parse_scope(kind, &text)).transpose()?;
    authorize(&context, &request)?;
    let location = match (&request.location, &request.target) {
        (None, None) if kind.is_maintenance() => Location::default(),
        _ if kind.is_maintenance() => return Err(usage("this kind of job takes no target or location")),
        (Some(_), Some(_)) => return Err(usage("give either a target or a location")),
        (Some(location), None) => targets::check_location(location.clone())?,
        (None, None) if !kind.uses(LocationKind::Backup) => return Err(usage("give a target or a location")),
        (None, name) => targets::find(&context, name.as_deref()).await?,
    };
    check_options(&request, location.kind)?;
    if kind == JobKind::RotateKey {
        require_level(&context, feature_level::SERVICE_KEYS).await?;
    }
    if request.folder.is_some() || request.overwrite {
        check_file_options(&request)?;
        // An older node would ignore them, and restore the whole account.
        require_level(&context, feature_level::FILE_DESKTOPS).await?;
    }
    if let (JobKind::Import, Some(address)) = (kind, &request.scope) {
        let account = find_account(&context, &parse_address(address)?).await?;
        request.scope = Some(account.address.to_string());
    }
    let node = targets::node_of(&context, &location).await?;
    let job = ApprovedJob {
        request,
        location,
        caller: context.caller.clone(),
        tenant: context.reach.tenant().map(String::from),
        recovery: None,
    };
    operations(&context)?.start(node, job).await.map(Json)
}

pub(crate) async fn start_recovery(State(context): State<Context>, Body(recovery): Body<NewRecovery>) -> Answer<Job> {
    check_size(&recovery)?;
    let file = &recovery.file;
    file.check()
        .map_err(|cause| usage(format!("cannot use the recovery file: {cause}")))?;

    let location = Location {
        address: file.target.clone(),
        ..Location::default()
    };
    let request = NewJob {
        kind: JobKind::Restore,
        location: Some(location.clone()),
        ..NewJob::default()
    };
    let job = ApprovedJob {
        request,
        location,
        caller: context.caller.clone(),
        tenant: None,
        recovery: Some(recovery),
    };
    let operations = operations(&context)?;
    operations.start(operations.node(), job).await.map(Json)
}

pub(crate) async fn backups(
    State(context): State<Context>,
    Body(search): Body<BackupSearch>,
) -> Answer<Vec<StoredBackup>> {
    let (node, location) = backup_target(&context, &search).await?;
    let backups = operations(&context)?.backups(node, location).await;
    if context.reach.is_cluster() {
        return backups.map(Json);
    }
    let hide = |error: AdminError| AdminError::new(error.kind, "cannot read the target: ask the cluster's owner");
    let mut backups = backups.map_err(hide)?;
    backups.retain(|backup| match (backup.time, &backup.scope) {
        (Some(time), Some(scope)) => was_within_reach(&context, scope, time),
        (time, _) => time.is_some(),
    });
    for whole in backups.iter_mut().filter(|backup| backup.scope.is_none()) {
        (whole.messages, whole.bytes) = (None, None);
    }
    // The patterns may name other tenants' accounts.
    for exclusions in backups.iter_mut().filter_map(|backup| backup.exclusions.as_mut()) {
        exclusions.clear();
    }
    Ok(Json(backups))
}

pub(crate) async fn test_target(
    State(context): State<Context>,
    Body(search): Body<BackupSearch>,
) -> Answer<Option<String>> {
    let directory = context.store.directory();
    catch_up(&context.store).await;
    let is_scheduled = search.target.is_none();
    if is_scheduled && directory.query(|reader| reader.setting(TARGET.name)).await?.is_none() {
        return Ok(Json(None));
    }
    let (node, location) = backup_target(&context, &search).await?;
    let address = location.address.clone();
    let problem = operations(&context)?.test_target(node, location, is_scheduled).await?;
    if problem.is_none() {
        warn_of_medium(&context, node, address).await;
    }
    Ok(Json(problem.map(|problem| format!("node {node}: {problem}"))))
}

async fn backup_target(context: &Context, search: &BackupSearch) -> Result<(NodeId, Location), AdminError> {
    let location = targets::find(context, search.target.as_deref()).await?;
    if location.kind != LocationKind::Backup {
        return Err(usage("this target is not for backups"));
    }
    Ok((targets::node_of(context, &location).await?, location))
}

fn authorize(context: &Context, request: &NewJob) -> Result<(), AdminError> {
    let refusal = if context.reach.is_cluster() {
        return Ok(());
    } else if request.kind.is_maintenance() || matches!(request.kind, JobKind::Verify | JobKind::RotateKey) {
        "only the cluster's owner may start this kind of job"
    } else if request.location.is_some() || request.target.is_none() {
        "only the cluster's owner names paths and hosts: choose one of your targets"
    } else if !request
        .scope
        .as_deref()
        .is_some_and(|scope| is_within_reach(context, scope))
    {
        "name one of your own domains or accounts"
    } else {
        return Ok(());
    };
    Err(AdminError::new(Kind::NotAllowed, refusal))
}

fn check_options(request: &NewJob, location: LocationKind) -> Result<(), AdminError> {
    let (kind, is_whole) = (request.kind, request.scope.is_none());
    Err(usage(match kind {
        _ if !kind.is_maintenance() && !kind.uses(location) => "this kind of job cannot use this kind of target",
        JobKind::Backup | JobKind::Verify | JobKind::Export if request.dry_run => "this kind of job has no dry run",
        _ if kind != JobKind::Restart && (request.update || request.timeout_seconds.is_some()) => {
            "only a restart takes `update` and `timeout_seconds`"
        }
        JobKind::Verify if !is_whole => "a verification reads the whole target, and takes no scope",
        JobKind::Restore if is_whole && (request.mailbox.is_some() || request.into.is_some()) => {
            "name the account or domain whose mailbox is restored"
        }
        JobKind::RotateKey if !is_whole => "a key belongs to the whole target, so its rotation takes no scope",
        JobKind::RotateKey if !request.new_key_file.as_ref().is_some_and(|path| path.starts_with('/')) => {
            "give the absolute path of the file with the new key"
        }
        JobKind::Import if is_whole => "name the account that gets the mail",
        JobKind::Import if location == LocationKind::Imap && request.password.is_none() => {
            "give the password on the IMAP server"
        }
        JobKind::Export if is_whole => "name the account or domain to export",
        JobKind::RemoveNode if is_whole => "name the node",
        JobKind::RemoveSite | JobKind::FailOver if is_whole => "name the site",
        _ => return Ok(()),
    }))
}

/// The rules of `backup restore` for `--folder` and `--overwrite`.
fn check_file_options(request: &NewJob) -> Result<(), AdminError> {
    Err(usage(match &request.scope {
        _ if request.kind != JobKind::Restore => "only a restore takes `folder` and `overwrite`",
        _ if request.mailbox.is_some() || request.into.is_some() => "give either options for mail or options for files",
        None => "name the account whose files are restored",
        Some(scope) if request.folder.is_some() && !scope.contains('@') => "name the account whose folder is restored",
        Some(_) => return Ok(()),
    }))
}

fn parse_scope(kind: JobKind, text: &str) -> Result<String, AdminError> {
    let cleaned = clean_address(text);
    Ok(match cleaned.trim_start_matches('@') {
        _ if kind.is_maintenance() => trim(text).to_owned(),
        address if address.contains('@') => parse_address(address)?.to_string(),
        domain => parse_domain(domain)?.to_string(),
    })
}

async fn find(context: &Context, id: &str) -> Result<(NodeId, Job), AdminError> {
    let missing = || AdminError::new(Kind::NoSuchObject, "there is no such job: see `everpost job list`");
    let node = id.split_once('-').and_then(|(node, _)| node.parse().ok());
    let node = NodeId(node.ok_or_else(missing)?);
    let member = context.store.directory().query(|reader| reader.node(node)).await?;
    member.ok_or_else(missing)?;
    let job = operations(context)?.job(node, id.to_owned()).await?;
    Ok((node, job.filter(|job| is_visible(context, job)).ok_or_else(missing)?))
}

fn is_visible(context: &Context, job: &Job) -> bool {
    let scope = job.request.scope.as_deref().unwrap_or_default();
    contains(context.reach.tenant(), job.tenant.as_deref()) && was_within_reach(context, scope, job.started)
}

/// A domain may have belonged to another tenant at that time.
fn was_within_reach(context: &Context, scope: &str, time: u64) -> bool {
    context.reach.had(scope.rsplit('@').next().unwrap_or(scope), time)
}

fn is_within_reach(context: &Context, scope: &str) -> bool {
    match scope.contains('@') {
        true => context.reach.has_address(scope),
        false => context.reach.has_domain(scope),
    }
}
