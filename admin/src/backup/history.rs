//! What the cluster remembers of its backups, and the health checks that follow from it.

use admin_api::Check;
use admin_api::backup::{self, BackupEvent, BackupReport, BackupStatus, target_name};
use admin_error::AdminError;
use axum::Json;
use axum::extract::State;
use core_types::BoxFuture;
use directory::{Directory, RecordError, RecordType};
use serde::{Deserialize, Serialize};
use state::Refusal;
use state::records::{MergePolicy, Scope};

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

/// The targets that were written to, the most recently used first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct History {
    targets: Vec<BackupStatus>,
}

impl RecordType for History {
    const KIND: &'static str = "backup";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<BackupStatus>> {
    Ok(Json(targets(context.store.directory()).await?))
}

pub(crate) async fn record(State(context): State<Context>, Body(report): Body<BackupReport>) -> Answer<()> {
    let directory = context.store.directory();
    let target = shorten(target_name(&report.target));
    let mut attempts = 0;
    loop {
        directory.confirm().await?;
        let is_scheduled = setting(directory, backup::TARGET.name)
            .await?
            .as_deref()
            .map(target_name)
            == Some(&*target);
        let mut history = directory.load::<History>(&Scope::Cluster, NAME).await?;
        let targets = &mut history.value.targets;
        let known = targets.iter().position(|status| status.target == target);
        let mut status = known.map(|index| targets.remove(index)).unwrap_or_default();
        match &report.event {
            BackupEvent::Created(time) => {
                status.first = status.first.or(Some(*time));
                (status.last, status.failure) = (Some(*time), None);
            }
            BackupEvent::CreatedPart => {}
            // A mistyped target or a copy of a backup says nothing about the cluster's health.
            _ if known.is_none() && !is_scheduled => return Ok(Json(())),
            BackupEvent::Failed(cause) => status.failure = Some(shorten(cause)),
            BackupEvent::Verified(problem) => {
                status.verified = Some(context.store.clock().now().0);
                status.corruption = problem.as_deref().map(shorten);
            }
        }
        status.target.clone_from(&target);
        targets.insert(0, status);
        if targets.len() > TARGETS_MAX {
            // One with only parts goes first, so that backups of many accounts do not displace the system's.
            let part = targets.iter().rposition(|status| status.last.is_none());
            targets.remove(part.filter(|index| *index > 0).unwrap_or(TARGETS_MAX));
        }
        match directory.save(&Scope::Cluster, history).await {
            Err(RecordError::Refused(Refusal::RecordConflict(_))) if attempts < ATTEMPTS_MAX => attempts += 1,
            result => return Ok(Json(result?)),
        }
    }
}

/// The targets that backups were recently written to.
pub(crate) async fn targets(directory: &Directory) -> Result<Vec<BackupStatus>, AdminError> {
    Ok(directory.load::<History>(&Scope::Cluster, NAME).await?.value.targets)
}

/// The scheduled target, or else the one with the newest backup, and its failed checks. Nothing if there is neither,
/// or if the directory cannot be read.
pub fn backup_health(directory: &Directory, now: u64) -> BoxFuture<'_, (Option<BackupStatus>, Vec<Check>)> {
    Box::pin(async move { health(directory, now).await.unwrap_or_default() })
}

async fn health(directory: &Directory, now: u64) -> Result<(Option<BackupStatus>, Vec<Check>), AdminError> {
    let known = targets(directory).await?;
    let status = match setting(directory, backup::TARGET.name)
        .await?
        .as_deref()
        .map(target_name)
    {
        Some(target) => Some(BackupStatus {
            target: target.to_owned(),
            ..known
                .into_iter()
                .find(|status| status.target == target)
                .unwrap_or_default()
        }),
        None => (known.into_iter().filter(|status| status.last.is_some())).max_by_key(|status| status.last),
    };
    let Some(status) = status else {
        return Ok((None, Vec::new()));
    };
    let interval = setting(directory, backup::INTERVAL.name).await?;
    let verify_interval = setting(directory, backup::VERIFY_INTERVAL.name).await?;
    let checks = status.checks(
        backup::INTERVAL.duration(interval.as_deref()),
        backup::VERIFY_INTERVAL.duration(verify_interval.as_deref()),
        now,
    );
    Ok((Some(status), checks))
}

async fn setting(directory: &Directory, name: &str) -> Result<Option<String>, AdminError> {
    Ok(directory.query(|reader| reader.setting(name)).await?)
}

fn shorten(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ")
}

const NAME: &str = "history";
const ATTEMPTS_MAX: u32 = 5;
/// Together these keep the record within its size limit.
const TARGETS_MAX: usize = 10;
const TEXT_BYTES_MAX: usize = 1000;
