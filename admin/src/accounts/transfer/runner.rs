//! Carries out transfers of ownership. The directory's leader takes each one that has no node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use admin_api::rights::{Meetings, TransferStage};
use admin_error::{AdminError, Kind};
use core_types::{AccountId, BoxFuture, GroupId, Leads};
use directory::Directory;
use directory::lease::{Claim, JobKind, Lease, LeaseError, LeaseWatch, run_jobs};
use groupware::OwnershipTransfer;
use state::records::Scope;
use tokio::time::{Instant, sleep};
use worker::Worker;

use super::{Transfer, account};
use crate::accounts::meetings;
use crate::jobs::migration::records::all;
use crate::request::context::Context;
use crate::request::drive::{files_of, from_files};

/// Runs until it is dropped.
pub(crate) async fn run(context: Context, leads: Leads, worker: Worker) {
    run_jobs(Transfers { context, leads, worker }).await;
}

struct Transfers {
    context: Context,
    leads: Leads,
    worker: Worker,
}

impl JobKind for Transfers {
    type Record = Transfer;
    /// The id of the former owner's account, and the transfer.
    type Job = (String, Transfer);

    const JOBS_AT_ONCE: usize = 8;

    fn directory(&self) -> &Directory {
        self.context.store.directory()
    }

    fn worker(&self) -> &Worker {
        &self.worker
    }

    fn claims<'a>(&'a self, watch: &'a mut LeaseWatch) -> BoxFuture<'a, Vec<Claim<Transfer, Self::Job>>> {
        Box::pin(async move {
            let mut claims = Vec::new();
            // After an error, the next poll reads again.
            for mut record in all::<Transfer>(self.directory(), "").await.unwrap_or_default() {
                if watch.is_available(&record) && (self.leads)(GroupId::DIRECTORY) {
                    record.value.holder = Some(u64::from_le_bytes(self.context.store.entropy().bytes()));
                    let job = (record.key().name.clone(), record.value.clone());
                    claims.push(Claim { record, job });
                }
            }
            claims
        })
    }

    fn perform(self: Arc<Self>, (leaver, transfer): Self::Job, lease: Arc<Lease<Transfer>>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let run = Run {
                context: self.context.clone(),
                lease,
                leaver,
                arrived: Arc::new(AtomicU64::new(transfer.done)),
                transfer,
            };
            run.attend(&self.worker).await;
        })
    }
}

/// A transfer, while this node has its lease.
struct Run {
    context: Context,
    lease: Arc<Lease<Transfer>>,
    /// The id of the former owner's account.
    leaver: String,
    /// As it was when the lease was taken.
    transfer: Transfer,
    arrived: Arc<AtomicU64>,
}

impl Run {
    async fn attend(&self, worker: &Worker) {
        let heartbeat = |transfer: &mut Transfer| {
            transfer.heartbeats += 1;
            transfer.done = self.arrived.load(Ordering::Relaxed);
        };
        let ended = self.lease.renew_during(HEARTBEAT, &heartbeat, self.work(worker)).await;

        // After an error, the transfer was stopped or has to be taken again.
        if matches!(ended, Ok(Ok(()))) {
            self.finish().await;
        }
    }

    /// One op ends the transfer and gives the heir's copies their ids. If it fails, the last stage is repeated.
    async fn finish(&self) {
        let groupware = &self.context.groupware;
        let accounts = AccountId::parse_hex(&self.leaver).zip(AccountId::parse_hex(&self.transfer.heir));
        let finished = self.lease.finish(|record| {
            Box::pin(async move {
                let Some((leaver, heir)) = accounts.filter(|_| record.value.stage == TransferStage::Clearing) else {
                    return Ok((record, Vec::new()));
                };
                let changes = groupware.note_completion(&record.value.id, leaver, heir).await?;
                Ok((record, changes))
            })
        });
        if let Err(error) = finished.await {
            tracing::warn!(account = self.leaver, %error, "cannot record the end of a transfer");
        }
    }

    async fn work(&self, worker: &Worker) -> Result<(), LeaseError> {
        let (mut stage, mut pause) = (self.transfer.stage, POLL_INTERVAL);
        loop {
            let report = worker.start();
            match Box::pin(self.perform(stage)).await {
                Ok(None) => return Ok(()),
                Ok(Some(next)) => {
                    (stage, pause) = (next, POLL_INTERVAL);
                    self.write(&|it| (it.stage, it.error, it.is_blocked) = (next, None, false))
                        .await?;
                }
                Err(error) => {
                    let is_blocked = matches!(error.kind, Kind::Exists | Kind::NotAllowed | Kind::Usage);
                    tracing::warn!(
                        account = self.leaver,
                        ?stage,
                        error = error.message,
                        "transfer interrupted"
                    );
                    report.fail(&error.message);
                    report.finish();
                    let note =
                        |it: &mut Transfer| (it.error, it.is_blocked) = (Some(error.message.clone()), is_blocked);
                    self.write(&note).await?;
                    self.wait(if is_blocked { PAUSE_MAX } else { pause }).await;
                    pause = PAUSE_MAX.min(pause * 2);

                    // This fails if the transfer was stopped meanwhile, which no heartbeat may have noticed yet.
                    self.write(&|_| {}).await?;
                }
            }
        }
    }

    /// Does the work of one stage, and returns the next.
    async fn perform(&self, stage: TransferStage) -> Result<Option<TransferStage>, AdminError> {
        let (context, files) = (&self.context, files_of(&self.context));
        context.store.directory().confirm().await?;
        let (leaver, heir) = (
            account(context, &self.leaver).await?,
            account(context, &self.transfer.heir).await?,
        );
        let Some((leaver, heir)) = leaver.zip(heir) else {
            tracing::warn!(
                account = self.leaver,
                "transfer abandoned, because one of its accounts was removed"
            );
            return Ok(None);
        };
        let (id, arrived) = (&self.transfer.id, Arc::clone(&self.arrived));
        let transfer = OwnershipTransfer::new(&context.groupware, id, &leaver, &heir, arrived);
        let failed = |error: files::Error| match error {
            files::Error::OverQuota => {
                let heir = &heir.address;
                let text =
                    format!("the quota of {heir} is used up: raise it with `everpost account quota {heir} SIZE`");
                AdminError::new(Kind::Exists, text)
            }
            error => from_files(error),
        };
        let of_collections = |error: groupware::Error| match error {
            groupware::Error::OverQuota => failed(files::Error::OverQuota),
            error => error.into(),
        };
        Ok(Some(match stage {
            TransferStage::Meetings => {
                sleep(LAST_WRITES_TIME).await;
                transfer.create_collections().await.map_err(of_collections)?;
                match self.transfer.meetings {
                    Meetings::Pass => {
                        meetings::hand_over(context, &leaver, &heir, &|name| transfer.collection_name(name)).await?
                    }
                    Meetings::Cancel => meetings::cancel(context, &leaver).await?,
                };
                TransferStage::Copying
            }
            TransferStage::Copying => {
                transfer.begin_copying().await?;
                transfer.copy_collections().await.map_err(of_collections)?;
                files.copy_transferred(&transfer).await.map_err(failed)?;
                TransferStage::Sharing
            }
            // A failover has lost the mark, so the copies may be of another state.
            TransferStage::Sharing if transfer.start().await?.is_none() => TransferStage::Copying,
            TransferStage::Sharing => {
                transfer.share_collections().await?;
                files.share_transferred(&transfer).await.map_err(failed)?;
                meetings::rehost(context, &transfer).await?;
                TransferStage::Clearing
            }
            TransferStage::Clearing => {
                transfer.clear_collections().await?;
                files.clear_transferred(&transfer).await.map_err(failed)?;
                let (account, heir) = (leaver.address.to_string(), heir.address.to_string());
                tracing::info!(account, heir, "files and calendars transferred");
                return Ok(None);
            }
        }))
    }

    /// Ends early when a repeated request has cleared the error, or the transfer was stopped.
    async fn wait(&self, pause: Duration) {
        let (directory, end) = (self.context.store.directory(), Instant::now() + pause);
        while Instant::now() < end {
            sleep(POLL_INTERVAL).await;
            let current = directory.load::<Transfer>(&Scope::Cluster, &self.leaver).await;
            if current.is_ok_and(|record| record.value.error.is_none()) {
                return;
            }
        }
    }

    async fn write(&self, edit: &(dyn Fn(&mut Transfer) + Sync)) -> Result<(), LeaseError> {
        let with_progress = |transfer: &mut Transfer| {
            edit(transfer);
            transfer.done = self.arrived.load(Ordering::Relaxed);
        };
        self.lease.update(&with_progress).await
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_secs(2);
/// The longest pause after an error.
const PAUSE_MAX: Duration = Duration::from_secs(120);
/// How long a request may go on with rights that it has lost.
const LAST_WRITES_TIME: Duration = Duration::from_secs(1);
