//! The targets of jobs: the locations that the cluster's owner has named, and the tenants that may use each.

use admin_api::backup;
use admin_api::jobs::{JobTarget, Location, LocationKind};
use admin_api::tenants::contains;
use admin_api::values::trim;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{NodeId, feature_level};
use directory::{Directory, RecordType};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};
use state::rows::NodeDuty;

use crate::jobs::validation::{check_size, require_level, usage};
use crate::request::context::{Context, operations};
use crate::request::json::{Answer, Body};
use crate::request::tenant;

/// All targets, ordered by name.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Targets {
    targets: Vec<JobTarget>,
}

impl RecordType for Targets {
    const KIND: &'static str = "job-targets";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<JobTarget>> {
    let mut targets = usable(context.store.directory(), context.reach.tenant()).await?;
    for target in targets.iter_mut().filter(|_| !context.reach.is_cluster()) {
        target.location = Location {
            kind: target.location.kind,
            ..Location::default()
        };
    }
    Ok(Json(targets))
}

pub(crate) async fn set(State(context): State<Context>, Body(mut target): Body<JobTarget>) -> Answer<()> {
    check_size(&target)?;
    target.name = trim(&target.name).to_owned();
    if !(1..=NAME_CHARS_MAX).contains(&target.name.chars().count()) || target.name.contains(char::is_control) {
        return Err(usage(format!(
            "a target's name has 1 to {NAME_CHARS_MAX} visible characters"
        )));
    }
    target.location = check_location(target.location)?;
    check_level(&context, &target.location).await?;
    crate::settings::check_target_level(&context, &target.location.address).await?;
    // Another node may have another file under the same path.
    let Location {
        address,
        node,
        key_file,
        ca_file,
        ..
    } = &target.location;
    if address.starts_with('/') || node.is_some() || key_file.is_some() || ca_file.is_some() {
        target.location.node = Some(node_of(&context, &target.location).await?.0.to_string());
    }
    for name in std::mem::take(&mut target.tenants) {
        target
            .tenants
            .extend(tenant::choose(&context, Some(name.as_str())).await?);
    }
    let replace = |targets: &mut Vec<JobTarget>| {
        targets.retain(|other| other.name != target.name);
        targets.push(target.clone());
        targets.sort_by(|one, other| one.name.cmp(&other.name));
    };
    change(&context, &replace).await?;
    Ok(Json(()))
}

pub(crate) async fn remove(State(context): State<Context>, Path(name): Path<String>) -> Answer<()> {
    let remove = |targets: &mut Vec<JobTarget>| targets.retain(|target| target.name != trim(&name));
    change(&context, &remove).await?.then_some(Json(())).ok_or_else(missing)
}

/// Takes all targets from a tenant that is removed, so that a new tenant of that name does not get them.
pub(crate) async fn revoke(context: &Context, tenant: &str) -> Result<(), AdminError> {
    let revoke = |targets: &mut Vec<JobTarget>| {
        for target in targets {
            target.tenants.retain(|name| name != tenant);
        }
    };
    change(context, &revoke).await.map(drop)
}

/// The location of a target that the caller may use. Without a name, that of the scheduled backups.
pub(super) async fn find(context: &Context, name: Option<&str>) -> Result<Location, AdminError> {
    if name.is_none() && context.reach.is_cluster() {
        return scheduled(context).await;
    }
    find_for(
        context.store.directory(),
        context.reach.tenant(),
        name.unwrap_or_default(),
    )
    .await
}

/// The location of a target that a tenant, or else the cluster's owner, may use.
pub(super) async fn find_for(directory: &Directory, tenant: Option<&str>, name: &str) -> Result<Location, AdminError> {
    let mut targets = usable(directory, tenant).await?.into_iter();
    let found = targets.find(|target| target.name == trim(name));
    Ok(found.ok_or_else(missing)?.location)
}

/// The node that uses a location.
pub(crate) async fn node_of(context: &Context, location: &Location) -> Result<NodeId, AdminError> {
    let Some(name) = location.node.as_deref().map(trim) else {
        return Ok(operations(context)?.node());
    };
    let nodes = context.store.directory().query(|reader| reader.nodes()).await?;
    let found = nodes.iter().find(|row| match name.parse::<u64>() {
        Ok(id) => row.node.0 == id,
        Err(_) => row.name.eq_ignore_ascii_case(name),
    });
    let missing = || AdminError::new(Kind::NoSuchObject, format!("there is no node {name:?}"));
    Ok(found.ok_or_else(missing)?.node)
}

/// Refuses services that not every node would read.
pub(super) async fn check_level(context: &Context, location: &Location) -> Result<(), AdminError> {
    match location.more_dav.is_empty() && location.graph.is_none() {
        true => Ok(()),
        false => require_level(context, feature_level::GROUPWARE_SERVERS).await,
    }
}

pub(super) fn check_location(mut location: Location) -> Result<Location, AdminError> {
    location.address = trim(&location.address).to_owned();
    if location.kind == LocationKind::Backup {
        crate::backup::destination::check_spelling(&location.address)?;
    }

    let is_path = |text: &String| text.starts_with('/') && !text.contains(char::is_control);
    let is_host =
        |text: &String| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c));
    let is_url = |text: &String| {
        let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
        let host = rest.and_then(|rest| rest.split('/').next());
        host.is_some_and(|host| is_host(&host.to_owned())) && !text.contains(char::is_control)
    };
    let address = &location.address;
    Err(usage(match location.kind {
        LocationKind::Backup if !backup::is_valid(&backup::TARGET, address) => {
            "backups need an absolute path, or s3://BUCKET/PREFIX"
        }
        LocationKind::Imap if !is_host(address) => "give the IMAP server as HOST or HOST:PORT",
        _ if !location.smtp.iter().all(is_host) => "give the SMTP server as HOST or HOST:PORT",
        _ if !location.sieve.iter().all(is_host) => "give the ManageSieve server as HOST or HOST:PORT",
        _ if !location
            .graph
            .iter()
            .all(|url| is_url(url) && url.starts_with("https:")) =>
        {
            "give Microsoft Graph as a URL such as https://graph.microsoft.com/v1.0"
        }
        _ if location.more_dav.len() >= DAV_URLS_MAX => "give at most 8 DAV servers",
        _ if !location.groupware_urls().all(is_url) => {
            "give the DAV server as a URL without a login: https://HOST/PATH"
        }
        LocationKind::Maildir | LocationKind::Mbox if !is_path(address) => "give an absolute path",
        _ if !location.key_file.iter().chain(&location.ca_file).all(is_path) => "give the file's absolute path",
        _ if !matches!(location.tls.as_deref(), None | Some("implicit" | "starttls" | "none")) => {
            "tls is implicit, starttls or none"
        }
        _ => return Ok(location),
    }))
}

/// The target of the scheduled backups, with the node that makes them.
pub(crate) async fn scheduled(context: &Context) -> Result<Location, AdminError> {
    let read = context.store.directory().query(|reader| {
        let mut active = Vec::new();
        for row in reader.nodes()? {
            active.extend((reader.duty(row.node)? == NodeDuty::Active).then_some(row.node));
        }
        let (target, key_file) = (
            reader.setting(backup::TARGET.name)?,
            reader.setting(backup::KEY_FILE.name)?,
        );
        Ok((target, key_file, reader.setting(backup::NODE.name)?, active))
    });
    let (address, key_file, node, mut active) = read.await?;
    let address = address.ok_or_else(|| usage("no backups are scheduled: choose a target, or set `backup.target`"))?;
    let mut location = Location {
        address,
        node,
        key_file,
        ..Location::default()
    };
    // The same choice as the schedule's.
    let is_reachable = |node: &NodeId| context.node.unreachable_for(*node).is_none();
    if location.node.is_none() || !is_reachable(&node_of(context, &location).await?) {
        active.retain(is_reachable);
        location.node = active.iter().min().map(|node| node.0.to_string());
    }
    Ok(location)
}

/// The targets of a tenant and those below it, without the names of other tenants. The cluster's owner has all.
async fn usable(directory: &Directory, tenant: Option<&str>) -> Result<Vec<JobTarget>, AdminError> {
    let mut targets = directory.load::<Targets>(&Scope::Cluster, NAME).await?.value.targets;
    targets.retain_mut(|target| {
        target.tenants.retain(|name| contains(tenant, Some(name.as_str())));
        tenant.is_none() || !target.tenants.is_empty()
    });
    Ok(targets)
}

/// Returns whether the edit changed anything.
pub(super) async fn change(context: &Context, edit: &(dyn Fn(&mut Vec<JobTarget>) + Sync)) -> Result<bool, AdminError> {
    let edit = |record: &mut directory::Typed<Targets>| {
        let before = record.value.targets.clone();
        edit(&mut record.value.targets);
        Ok(record.value.targets != before)
    };
    context.store.directory().update(&Scope::Cluster, NAME, edit).await
}

fn missing() -> AdminError {
    AdminError::new(
        Kind::NoSuchObject,
        "there is no such target: see `everpost target list`",
    )
}

/// Each is read in every pass of a migration.
const DAV_URLS_MAX: usize = 8;
const NAME: &str = "all";
/// A name fits a menu.
const NAME_CHARS_MAX: usize = 64;
