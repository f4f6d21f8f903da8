//! What the cluster remembers of its backups, and the health checks that follow from it.
//!
//! While the directory cannot commit, for lack of a quorum or of disk space, results wait in a file of their node.

use std::mem::discriminant;

use admin_api::backup::{self, BackupEvent, BackupReport, BackupStatus, Following, target_name};
use admin_api::{Check, settings};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::BoxFuture;
use directory::{Directory, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::backend::Node;
use crate::backend::operations::Operations;
use crate::request::context::{Context, operations};
use crate::request::json::{Answer, Body};
use crate::request::replica::catch_up;

/// The targets that were written to, the most recently used first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct History {
    targets: Vec<BackupStatus>,
}

impl RecordType for History {
    const KIND: &'static str = "backup";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl History {
    fn add_all(&mut self, reports: &[(u64, BackupReport)], scheduled: Option<&str>, now: u64) {
        for (time, report) in reports {
            // A time from a clock that was ahead must not outrank every later result.
            for status in &mut self.targets {
                (status.last, status.verified) = (status.last.min(Some(now)), status.verified.min(Some(now)));
                status.following_reported = status.following_reported.min(Some(now));
            }
            self.add(*time, report, scheduled);
        }
    }

    /// Adds a result. One that has waited for a quorum does not replace a newer one.
    fn add(&mut self, time: u64, report: &BackupReport, scheduled: Option<&str>) {
        let (targets, target) = (&mut self.targets, shorten(target_name(&report.target)));
        let known = targets.iter().position(|status| status.target == target);
        let mut status = known.map(|index| targets.remove(index)).unwrap_or_default();
        let is_newest = status.last <= Some(time);
        match &report.event {
            BackupEvent::Created(began) if is_newest => {
                status.first = status.first.or(Some(*began));
                (status.last, status.failure) = (Some(*began), None);
                status.missing = None;
            }
            BackupEvent::Created(_) | BackupEvent::CreatedPart => {}
            // A mistyped target or a copy of a backup says nothing about the cluster's health.
            _ if known.is_none() && scheduled.map(target_name) != Some(&*target) => return,
            BackupEvent::Failed(cause) if is_newest => status.failure = Some(shorten(cause)),
            BackupEvent::Verified(problem) if status.verified <= Some(time) => {
                status.verified = Some(time);
                status.corruption = problem.as_deref().map(shorten);
            }
            BackupEvent::Followed(following) if status.following_reported <= Some(time) => {
                status.following_reported = Some(time);
                status.following = Some(Following {
                    waiting_since: following.waiting_since,
                    obstacle: following.obstacle.as_deref().map(shorten),
                });
            }
            BackupEvent::Failed(_) | BackupEvent::Verified(_) | BackupEvent::Followed(_) => {}
            BackupEvent::Missing(began) => status.missing = *began,
        }
        if matches!(report.event, BackupEvent::Followed(_)) {
            // Only one target is followed at a time.
            for other in targets.iter_mut() {
                (other.following, other.following_reported) = (None, None);
            }
        }
        status.target = target;
        targets.insert(0, status);
        if targets.len() > TARGETS_MAX {
            // One with only parts goes first, so that backups of many accounts do not displace the system's.
            let part = targets.iter().rposition(|status| status.last.is_none());
            targets.remove(part.filter(|index| *index > 0).unwrap_or(TARGETS_MAX));
        }
    }
}

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<BackupStatus>> {
    let now = context.store.clock().now().0;
    Ok(Json(targets(&*context.node, context.store.directory(), now).await?))
}

pub(crate) async fn record(State(context): State<Context>, Body(report): Body<BackupReport>) -> Answer<()> {
    let (store, now) = (&context.store, context.store.clock().now().0);
    if catch_up(store).await {
        match save(store.directory(), &[(now, report.clone())], now).await {
            Err(error) if matches!(error.kind, Kind::TryAgain | Kind::Unreachable) => {}
            result => return result.map(Json),
        }
    }
    // The next look repeats this report, and an older version could not read it from the node's file.
    if matches!(report.event, BackupEvent::Missing(_)) {
        return Ok(Json(()));
    }

    let operations = operations(&context)?;
    add_unsaved(&mut operations.unsaved_reports().lock(), now, report);
    operations.flush_reports().await;
    Ok(Json(()))
}

fn add_unsaved(unsaved: &mut Vec<(u64, BackupReport)>, now: u64, report: BackupReport) {
    unsaved.retain(|(_, old)| old.target != report.target || discriminant(&old.event) != discriminant(&report.event));
    unsaved.push((now, report));
    if unsaved.len() > UNSAVED_MAX {
        unsaved.remove(0);
    }
}

/// Tries to save the results that wait for the directory's quorum. It can be canceled.
pub fn save_backup_reports<'a>(
    operations: &'a dyn Operations,
    directory: &'a Directory,
    now: u64,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let reports = operations.unsaved_reports().lock().clone();
        if !reports.is_empty() && save(directory, &reports, now).await.is_ok() {
            operations
                .unsaved_reports()
                .lock()
                .retain(|report| !reports.contains(report));
        }
    })
}

async fn save(directory: &Directory, reports: &[(u64, BackupReport)], now: u64) -> Result<(), AdminError> {
    directory.confirm().await?;
    let scheduled = setting(directory, backup::TARGET.name).await?;
    let add = |history: &mut Typed<History>| {
        history.value.add_all(reports, scheduled.as_deref(), now);
        Ok(true)
    };
    directory.update(&Scope::Cluster, NAME, add).await.map(drop)
}

/// The targets that backups were recently written to.
async fn targets(node: &dyn Node, directory: &Directory, now: u64) -> Result<Vec<BackupStatus>, AdminError> {
    let unsaved = node.operations().map(|it| it.unsaved_reports().lock().clone());
    let scheduled = setting(directory, backup::TARGET.name).await?;
    let mut history = directory.load::<History>(&Scope::Cluster, NAME).await?.value;
    history.add_all(&unsaved.unwrap_or_default(), scheduled.as_deref(), now);

    let interval = setting(directory, backup::INTERVAL.name).await?;
    let follows = setting(directory, backup::FOLLOW.name).await?.as_deref() == Some(settings::ON)
        && backup::INTERVAL.duration(interval.as_deref()).is_some();
    let followed = scheduled.as_deref().filter(|_| follows).map(target_name);
    for status in &mut history.targets {
        if followed != Some(status.target.as_str()) {
            (status.following, status.following_reported) = (None, None);
        }
        status.behind_seconds = status.lag().map(|it| it.behind_seconds(now));
    }
    Ok(history.targets)
}

/// The scheduled target, or else the one with the newest backup, and its failed checks. Nothing if there is neither,
/// or if the directory cannot be read.
pub fn backup_health<'a>(
    node: &'a dyn Node,
    directory: &'a Directory,
    now: u64,
) -> BoxFuture<'a, (Option<BackupStatus>, Vec<Check>)> {
    Box::pin(async move { health(node, directory, now).await.unwrap_or_default() })
}

async fn health(
    node: &dyn Node,
    directory: &Directory,
    now: u64,
) -> Result<(Option<BackupStatus>, Vec<Check>), AdminError> {
    let known = targets(node, directory, now).await?;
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
/// Together these keep the record within its size limit.
const TARGETS_MAX: usize = 10;
const TEXT_BYTES_MAX: usize = 1000;
/// Each kind of result for each target.
const UNSAVED_MAX: usize = 4 * TARGETS_MAX;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_result_does_not_replace_a_newer_one() {
        let mut history = History::default();
        let mut add = |time, event| {
            history.add(
                time,
                &BackupReport {
                    target: "/t".to_owned(),
                    event,
                },
                None,
            );
            (history.targets[0].last, history.targets[0].failure.is_some())
        };
        assert_eq!(add(21, BackupEvent::Created(20)), (Some(20), false));
        assert_eq!(add(11, BackupEvent::Created(10)), (Some(20), false));
        assert_eq!(add(12, BackupEvent::Failed(String::new())), (Some(20), false));
        assert_eq!(add(22, BackupEvent::Failed(String::new())), (Some(20), true));
    }

    #[test]
    fn a_survivor_s_late_report_does_not_set_the_copy_back() {
        let mut history = History::default();
        let mut waiting_after = |time, waiting_since| {
            let event = BackupEvent::Followed(Following {
                waiting_since,
                obstacle: None,
            });
            let target = "/t".to_owned();
            history.add(time, &BackupReport { target, event }, Some("/t"));
            history.targets[0].following.as_ref().unwrap().waiting_since
        };

        assert_eq!(waiting_after(11, Some(10)), Some(10));
        assert_eq!(waiting_after(30, None), None);
        assert_eq!(waiting_after(21, Some(20)), None);
    }

    #[test]
    fn a_backup_is_missing_until_it_is_back_or_replaced() {
        let mut history = History::default();
        let mut is_missing_after = |time, event| {
            let target = "/t".to_owned();
            history.add(time, &BackupReport { target, event }, None);
            history.targets[0].is_missing()
        };

        assert!(!is_missing_after(11, BackupEvent::Created(10)));
        assert!(is_missing_after(12, BackupEvent::Missing(Some(10))));
        assert!(!is_missing_after(13, BackupEvent::Missing(None)));
        assert!(is_missing_after(14, BackupEvent::Missing(Some(10))));
        assert!(!is_missing_after(21, BackupEvent::Created(20)));
        assert!(!is_missing_after(22, BackupEvent::Missing(Some(10))));
    }
}
