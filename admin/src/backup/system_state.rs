//! Reads everything but mailboxes and their messages, for a backup. `restore` writes it back.

use std::collections::BTreeSet;
use std::time::Duration;

use admin_api::system_state::{
    AccountRecords, AccountState, AliasState, DomainState, ListState, QueuedMessage, RecordValue, StoredRecord,
    SystemCursor, SystemPage, SystemState,
};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{AccountId, BlobId, GroupId, QueueId, hex};
use futures_util::future::join_all;
use groupware::records::{COLLECTION, LOCK, OBJECT};
use mailstore::StoreError;
use mailstore::retention::{DELETED_COLLECTION, DELETED_OBJECT};
use serde::{Deserialize, Serialize};
use state::ReadError;
use state::directory::Reader;
use state::records::{DirectoryChange, Scope};
use state::rows::{Credential, DirectoryAccountRow, QueueEntry};

use crate::accounts::addresses::POSTINGS;
use crate::changes::versions::LEASE_KIND;
use crate::request::account::{find_account, login_of, stored_address};
use crate::request::context::Context;
use crate::request::group_requests::{GroupRequest, ask, fit_response, site_groups};
use crate::request::json::{Answer, Body};
use crate::request::names::texts;
use crate::request::site::site_name;

pub(crate) async fn directory(State(context): State<Context>, Body(cursor): Body<SystemCursor>) -> Answer<SystemPage> {
    let after = match &cursor.after {
        Some(text) => Some(AccountId::parse_hex(text).ok_or_else(|| bad_cursor(text))?),
        None => None,
    };
    let store = &context.store;
    store.directory().confirm().await?;
    let read = store.directory().query(|reader| {
        let mut state = match after {
            None => without_accounts(reader)?,
            Some(_) => SystemState::default(),
        };
        let mut rows = reader.accounts(after, ACCOUNTS_PER_PAGE)?;
        let last = rows.last().filter(|_| rows.len() == ACCOUNTS_PER_PAGE);
        let next = last.map(|row| row.account.to_string());
        rows.retain(|row| row.active);
        for row in &rows {
            state.accounts.push(account(reader, row)?);
        }
        Ok((SystemPage { state, next }, rows))
    });
    let (mut page, rows) = read.await?;
    // The directory has only the first quota. That stands in where the mailbox group is unreachable.
    let groups: BTreeSet<GroupId> = rows.iter().map(|row| row.group).collect();
    let synced = groups.into_iter().map(|group| async move {
        let synced = store.sync_group(group, GROUP_TIMEOUT).await;
        synced.ok().map(|()| group)
    });
    let synced: BTreeSet<GroupId> = join_all(synced).await.into_iter().flatten().collect();
    for (state, row) in page.state.accounts.iter_mut().zip(&rows) {
        if synced.contains(&row.group) {
            match store.account(&login_of(row)).quota().await {
                Ok(quota) => state.quota_bytes = quota.limit_bytes,
                // It is being removed.
                Err(StoreError::Refused(state::Refusal::NoSuchAccount)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(Json(page))
}

fn without_accounts(reader: &Reader<'_>) -> Result<SystemState, ReadError> {
    let cluster = reader.cluster()?.map(|row| format!("{:032x}", row.cluster));
    let mut state = SystemState {
        cluster: cluster.unwrap_or_default(),
        settings: reader.settings()?.into_iter().collect(),
        records: records(reader, &Scope::Cluster)?,
        ..SystemState::default()
    };
    for row in reader.domains()? {
        state.domains.push(DomainState {
            name: row.domain.to_string(),
            catch_all: reader.catch_all(&row.domain)?.as_ref().map(ToString::to_string),
            site: site_name(reader, reader.domain_home(&row.domain)?)?,
            records: records(reader, &Scope::Domain(row.domain))?,
        });
    }
    for row in reader.aliases()? {
        state.aliases.push(AliasState {
            address: row.address.to_string(),
            targets: texts(&row.targets),
        });
    }
    for row in reader.lists()? {
        let posting = POSTINGS.iter().find(|(posting, _)| *posting == row.posting);
        state.lists.push(ListState {
            address: row.address.to_string(),
            owner: row.owner.to_string(),
            posting: posting.map_or("", |(_, name)| name).to_owned(),
            members: texts(&row.members),
        });
    }
    Ok(state)
}

fn account(reader: &Reader<'_>, row: &DirectoryAccountRow) -> Result<AccountState, ReadError> {
    let forwarding = reader.forwarding(row.account)?;
    Ok(AccountState {
        id: row.account.to_string(),
        address: row.address.to_string(),
        password_hash: match &row.credential {
            Credential::Password(hash) => Some(hash.clone()),
            Credential::None => None,
        },
        quota_bytes: row.quota_bytes,
        site: site_name(reader, reader.group(row.group)?.and_then(|group| group.site))?,
        keep_copy: forwarding.as_ref().is_some_and(|it| it.keep_copy),
        forward_to: forwarding.map(|it| texts(&it.targets)).unwrap_or_default(),
        records: records(reader, &Scope::Account(row.account))?,
    })
}

fn records(reader: &Reader<'_>, scope: &Scope) -> Result<Vec<StoredRecord>, ReadError> {
    let stored = |change: DirectoryChange| StoredRecord {
        kind: change.key.kind,
        name: change.key.name,
        value: RecordValue::new(change.value.unwrap_or_default()),
    };
    let mut records = reader.export_records(scope)?;
    // The audit log would outweigh the rest in every backup. It has an export of its own.
    records.retain(|record| ![audit::RECORD_KIND, LEASE_KIND].contains(&record.key.kind.as_str()));
    Ok(records.into_iter().map(stored).collect())
}

pub(crate) async fn account_records(
    State(context): State<Context>,
    Path(address): Path<String>,
) -> Answer<AccountRecords> {
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let mail = context.store.account(&login_of(&row));
    mail.sync().await?;
    let mut records = Vec::new();
    // Calendars and address books are read in pages.
    let is_wanted = |kind: &str| is_backed_up(kind) && ![COLLECTION, OBJECT].contains(&kind);
    for (key, record) in mail.records_of_kinds(is_wanted).await? {
        records.push(StoredRecord {
            kind: key.kind,
            name: key.name,
            value: RecordValue::new(mail.read_value(&record.value).await?),
        });
    }
    Ok(Json(AccountRecords { records }))
}

/// Whether account records of a kind are backed up and restored. A restored outbox would send mail that has since been
/// sent or canceled. Uploads are temporary, and too large for one response. Deleted objects are left out like mail.
pub(crate) fn is_backed_up(kind: &str) -> bool {
    !kind.starts_with("outbox") && !["jmap-upload", LOCK, DELETED_OBJECT, DELETED_COLLECTION].contains(&kind)
}

/// A page holds entries of one group. The cursor is `GROUP-ID`, with the last entry that was read, or `GROUP-`.
pub(crate) async fn queue(State(context): State<Context>, Body(cursor): Body<SystemCursor>) -> Answer<SystemPage> {
    let text = cursor.after.as_deref().unwrap_or("0-");
    let (first, after) = text.split_once('-').ok_or_else(|| bad_cursor(text))?;
    let first = GroupId(first.parse().map_err(|_| bad_cursor(text))?);
    let after = QueueId::parse_hex(after);
    let mut page = SystemPage::default();
    let Some(group) = site_groups(&context.store).await?.into_iter().find(|it| *it >= first) else {
        return Ok(Json(page));
    };
    let after = after.filter(|_| group == first);
    let (entries, has_more) = ask(&context, group, &ExportQueue { after }).await?;
    page.next = Some(match entries.last() {
        Some(last) if has_more => format!("{}-{}", group.0, last.id),
        _ => format!("{}-", group.0.saturating_add(1)),
    });
    page.state.queue = entries;
    Ok(Json(page))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ExportQueue {
    after: Option<QueueId>,
}

impl GroupRequest for ExportQueue {
    /// The entries, and whether more may follow.
    type Response = (Vec<QueuedMessage>, bool);
    const NAME: &'static str = "export_queue";

    async fn answer(&self, context: &Context, group: GroupId) -> Result<Self::Response, AdminError> {
        context.store.sync_group(group, GROUP_TIMEOUT).await?;
        let read = context.store.groups().query(group, |view| {
            state::mailbox::Reader::new(view).queue(self.after, ENTRIES_PER_PAGE)
        });
        let rows = read.await.map_err(StoreError::from)?;
        let mut entries = rows.iter().map(queued).collect::<Result<Vec<_>, _>>()?;
        fit_response(&mut entries);
        let has_more = rows.len() == ENTRIES_PER_PAGE || entries.len() < rows.len();
        Ok((entries, has_more))
    }
}

fn queued(entry: &QueueEntry) -> Result<QueuedMessage, AdminError> {
    let failed = |error| AdminError::new(Kind::Failed, format!("queue entry {}: {error}", entry.id));
    let waiting = entry.recipients.iter().filter(|recipient| recipient.is_waiting());
    Ok(QueuedMessage {
        id: entry.id.to_string(),
        blob: entry.blob.to_string(),
        size: entry.size,
        from: entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
        to: waiting.map(|recipient| recipient.address.to_string()).collect(),
        entry: hex::encode(&entry.to_row().map_err(failed)?),
    })
}

pub(crate) async fn queued_message(
    State(context): State<Context>,
    Path(blob): Path<String>,
) -> Answer<Option<RecordValue>> {
    let malformed = || AdminError::new(Kind::Usage, format!("{blob:?} is not the hash of a message"));
    let blob = BlobId::parse_hex(&blob).ok_or_else(malformed)?;
    let bytes = match context.store.open_blob(blob).await {
        Err(StoreError::BlobMissing(_)) => return Ok(Json(None)),
        opened => opened?,
    };
    Ok(Json(Some(RecordValue::new(bytes.read_all(0..bytes.size()).await?))))
}

fn bad_cursor(text: &str) -> AdminError {
    AdminError::new(Kind::Usage, format!("{text:?} is not a valid page cursor"))
}

/// The quota of each may take a round trip to another site.
const ACCOUNTS_PER_PAGE: usize = 100;
const ENTRIES_PER_PAGE: usize = 200;
/// How long a group may take to confirm that the local replica is current.
const GROUP_TIMEOUT: Duration = Duration::from_secs(14);
