//! Starts, shows and stops transfers of ownership. See `docs/design/ownership.md`.
//!
//! A transfer is a directory record until it ends, so it outlasts the request and the node that started it.

pub(crate) mod runner;

use admin_api::rights::{Meetings, TransferProgress, TransferStage};
use admin_api::values::format_size;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{AccountId, GroupId, feature_level, hex};
use directory::lease::LeaseRecord;
use directory::{Account, RecordError, RecordType, Typed};
use mailstore::StoreError;
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, MergePolicy, Scope};

use crate::accounts::rights;
use crate::jobs::migration::records::all;
use crate::request::account::mail_of;
use crate::request::context::Context;
use crate::request::json::Answer;
use crate::request::{notes, replica};

/// A transfer that has not ended, under the former owner's id. It is also the lease of the node that runs it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Transfer {
    /// See [`groupware::OwnershipTransfer::id`].
    id: String,
    /// The id of the new owner's account.
    heir: String,
    meetings: Meetings,
    stage: TransferStage,
    done: u64,
    total: u64,
    error: Option<String>,
    is_blocked: bool,
    holder: Option<u64>,
    heartbeats: u64,
}

impl RecordType for Transfer {
    const KIND: &'static str = groupware::TRANSFER;
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl LeaseRecord for Transfer {
    fn holder(&self) -> Option<u64> {
        self.holder
    }
}

pub(crate) async fn show(
    State(context): State<Context>,
    Path(address): Path<String>,
) -> Answer<Option<TransferProgress>> {
    replica::catch_up_briefly(&context.store).await;
    let record = load(&context, mail_of(&context, &address).await?.account()).await?;
    if record.version().is_none() {
        return Ok(Json(None));
    }
    let transfer = record.value;
    let heir = account(&context, &transfer.heir).await?;
    Ok(Json(Some(TransferProgress {
        to: heir.map(|heir| heir.address.to_string()).unwrap_or_default(),
        stage: transfer.stage,
        done: transfer.done.min(transfer.total),
        total: transfer.total,
        error: transfer.error,
        is_blocked: transfer.is_blocked,
    })))
}

/// The heir keeps the copies, and the former owner the originals. Meetings that were passed on or canceled stay so.
pub(crate) async fn stop(State(context): State<Context>, Path(address): Path<String>) -> Answer<()> {
    let (directory, mail) = (context.store.directory(), mail_of(&context, &address).await?);
    let attempt = || async {
        directory.confirm().await?;
        let record = load(&context, mail.account()).await?;
        let stage = record.version().map(|_| record.value.stage);
        if stage.is_some_and(|stage| stage <= TransferStage::Copying) {
            let change = record.change(Scope::Cluster)?;
            directory
                .change_records(vec![DirectoryChange { value: None, ..change }])
                .await?;
        }
        Ok::<_, RecordError>(stage)
    };
    match directory.retry(|| Box::pin(attempt())).await? {
        Some(stage) if stage > TransferStage::Copying => {
            let text = format!("all that {address} had has been copied, so the transfer cannot be stopped any more");
            Err(AdminError::new(Kind::NotAllowed, text))
        }
        stage => {
            notes::set_unchanged(stage.is_none());
            Ok(Json(()))
        }
    }
}

/// Refuses to remove an account that a transfer still needs.
pub(super) async fn check_unused(context: &Context, id: AccountId) -> Result<(), AdminError> {
    for record in all::<Transfer>(context.store.directory(), "").await? {
        if [&record.key().name, &record.value.heir].contains(&&id.to_string()) {
            return Err(busy(context, &record).await);
        }
    }
    Ok(())
}

/// A transfer that has passed all checks. Nothing is stored yet.
pub(super) struct Plan {
    leaver: Account,
    heir: Account,
    meetings: Meetings,
    total: u64,
}

impl Plan {
    /// `None` if an earlier transfer has left nothing to do.
    pub(super) async fn new(
        context: &Context,
        leaver: &Account,
        heir: &Account,
        meetings: Meetings,
    ) -> Result<Option<Self>, AdminError> {
        let level = context
            .store
            .groups()
            .check_level(GroupId::DIRECTORY, feature_level::OWNERSHIP_TRANSFER);
        if let Some(refusal) = level.await.map_err(StoreError::from)? {
            return Err(refusal.into());
        }
        if context.store.directory().resource(heir.id).await?.kind.is_some() {
            let text = format!(
                "{} is a room or equipment: choose a person or a shared account",
                heir.address
            );
            return Err(AdminError::new(Kind::Usage, text));
        }
        let mut plan = Self {
            leaver: leaver.clone(),
            heir: heir.clone(),
            meetings,
            total: 0,
        };
        let (from, to) = (leaver.id.to_string(), heir.id.to_string());
        for record in all::<Transfer>(context.store.directory(), "").await? {
            let (other, its_heir) = (&record.key().name, &record.value.heir);
            if (other, its_heir) == (&from, &to) {
                return Ok(Some(plan));
            }
            if *other == from || *other == to || *its_heir == from {
                return Err(busy(context, &record).await);
            }
        }
        let (owned, collections) = rights::belongings_of(context, leaver).await?;
        if owned.is_empty() && context.groupware.has_heirs(leaver.id).await? {
            return Ok(None);
        }
        let (own, other) = (&leaver.address.domain, &heir.address.domain);
        if !owned.users.is_empty() && !context.store.directory().same_tenant(own, other).await? {
            let text = format!(
                "those who use the folders and calendars of {} would lose them, because {other} cannot share with {own}: \
                 choose an account of {own}, or give both domains to one tenant",
                leaver.address
            );
            return Err(AdminError::new(Kind::NotAllowed, text));
        }
        if owned.files + owned.folders > 0 {
            plan.check_file_service(context).await?;
        }
        if owned.links > 0 && !context.store.directory().leavers_link_rules(leaver).await?.is_allowed {
            notes::add_warning(Some(format!(
                "the public links and feeds of {} are blocked, so they end with the transfer",
                leaver.address
            )));
        }
        let home = context.groupware.unchecked(heir).await?;
        if let Err(groupware::Error::Limit(what)) = home.check_room_for(collections).await {
            let text = format!("{} would have too many {what}: choose another account", heir.address);
            return Err(AdminError::new(Kind::Exists, text));
        }
        plan.check_quota(home.quota().await?, owned.bytes)?;
        plan.total = owned.files + owned.objects;
        Ok(Some(plan))
    }

    /// Refuses to move files out of everybody's reach.
    async fn check_file_service(&self, context: &Context) -> Result<(), AdminError> {
        let directory = context.store.directory();
        let domain = &self.heir.address.domain;
        let of_leaver = directory.service_rules(&self.leaver.address.domain).await?;
        let of_heir = directory.service_rules(domain).await?;
        if of_heir.files != Some(false) || of_leaver.files == Some(false) {
            return Ok(());
        }
        let text = format!(
            "nobody could reach the files of {}, because files are off for {domain}: choose another account, or run \
             `everpost policy set --domain {domain} --files on`",
            self.leaver.address
        );
        Err(AdminError::new(Kind::NotAllowed, text))
    }

    fn check_quota(&self, quota: state::mailbox::Quota, bytes: u64) -> Result<(), AdminError> {
        let room = quota.limit_bytes.unwrap_or(u64::MAX).saturating_sub(quota.used_bytes);
        if bytes <= room {
            return Ok(());
        }
        let (leaver, heir, bytes, room) = (
            &self.leaver.address,
            &self.heir.address,
            format_size(bytes),
            format_size(room),
        );
        let text = format!(
            "the files, calendars and contacts of {leaver} take {bytes}, but the quota of {heir} has only {room} left, so \
             nothing was changed: raise it with `everpost account quota {heir} SIZE`, or choose another account"
        );
        Err(AdminError::new(Kind::Exists, text))
    }

    /// Stores the transfer for the runner. One that is waiting after an error tries again at once.
    pub(super) async fn start(&self, context: &Context) -> Result<(), AdminError> {
        let (directory, heir) = (context.store.directory(), self.heir.id.to_string());
        let id = hex::encode(&context.store.entropy().bytes::<8>());
        let attempt = || async {
            let (mut record, mut changes) = (load(context, &self.leaver).await?, Vec::new());
            if record.version().is_none() {
                changes = context.groupware.note_heir(&id, &self.leaver, &self.heir).await?;
                record.value = Transfer {
                    id: id.clone(),
                    heir: heir.clone(),
                    meetings: self.meetings,
                    total: self.total,
                    ..Transfer::default()
                };
            }
            (record.value.error, record.value.is_blocked) = (None, false);
            changes.push(record.change(Scope::Cluster)?);
            directory.change_records(changes).await?;
            Ok::<_, groupware::Error>(record)
        };
        let record = directory.retry(|| Box::pin(attempt())).await?;
        match record.value.heir == heir {
            true => Ok(()),
            false => Err(busy(context, &record).await),
        }
    }
}

async fn load(context: &Context, leaver: &Account) -> Result<Typed<Transfer>, RecordError> {
    let directory = context.store.directory();
    directory.load(&Scope::Cluster, &leaver.id.to_string()).await
}

async fn account(context: &Context, id: &str) -> Result<Option<Account>, AdminError> {
    match AccountId::parse_hex(id) {
        Some(id) => Ok(context.groupware.account(id).await?),
        None => Ok(None),
    }
}

async fn busy(context: &Context, record: &Typed<Transfer>) -> AdminError {
    let leaver = address_of(context, &record.key().name).await;
    let heir = address_of(context, &record.value.heir).await;
    let text = format!(
        "the files and calendars of {leaver} are still being transferred to {heir}: wait, or stop that with `everpost \
         account hand-over {leaver} --stop`"
    );
    AdminError::new(Kind::NotAllowed, text)
}

async fn address_of(context: &Context, id: &str) -> String {
    let found = account(context, id).await.ok().flatten();
    found.map_or_else(|| "a removed account".to_owned(), |it| it.address.to_string())
}
