//! Whether there is a backup that outlasts the disk of the mail.

use admin_api::backup::TARGET;
use admin_api::backup_destination::Medium;
use admin_api::go_live::{Cause, Step};
use admin_api::{HealthCode, Status};
use admin_error::AdminError;

use super::steps::reported;
use crate::jobs::targets;
use crate::request::context::{Context, operations};

pub(super) async fn step(context: &Context, status: &Status) -> Step {
    let Some(backup) = &status.backup else {
        return Cause::NoBackup.step();
    };
    let codes = [
        HealthCode::BackupMissing,
        HealthCode::BackupFailed,
        HealthCode::BackupCorrupt,
    ];
    let overdue = || reported(status, &[HealthCode::BackupOverdue]).filter(|_| backup.last.is_some());
    let step = match reported(status, &codes).or_else(overdue) {
        Some(problem) => Cause::BackupFailed.step().because(problem),
        None => match (medium(context, &backup.target).await, backup.last) {
            (Ok(Medium::DataDisk), _) => Cause::BackupOnSameDisk.step(),
            (Ok(Medium::Volatile), _) => Cause::BackupVolatile.step(),
            (Ok(Medium::Separate), Some(time)) => Cause::BackedUp.step().at(time),
            (Ok(Medium::Separate), None) => Cause::BackupPending.step(),
            (Err(error), _) => Cause::BackupUnseen.step().because(error.message),
        },
    };
    step.with("target", &backup.target)
}

/// Asks the node that makes the scheduled backups. Without a schedule, the folder is taken to be on this node.
async fn medium(context: &Context, target: &str) -> Result<Medium, AdminError> {
    if target.starts_with("s3://") {
        return Ok(Medium::Separate);
    }
    let (operations, directory) = (operations(context)?, context.store.directory());
    let node = match directory.query(|reader| reader.setting(TARGET.name)).await? {
        Some(_) => targets::node_of(context, &targets::scheduled(context).await?).await?,
        None => operations.node(),
    };
    operations.medium(node, target.to_owned()).await
}
