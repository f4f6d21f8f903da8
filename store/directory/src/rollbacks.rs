//! The sites that have recovered by themselves from older disk images, and so may have lost mail.
//!
//! Invariant: a site's record is deleted only by a person who has seen its latest rollback.
//!
//! Not here: the recovery, which decides whether mail can have been lost (`cluster::repair::rollback`).

use std::collections::BTreeSet;

use admin_types::lost::{ConfirmRollback, RolledBackSite};
use core_types::{BoxFuture, GroupId, SiteId};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, MergePolicy, Scope};

use crate::json::{RecordType, Typed};
use crate::records::decode;
use crate::{Directory, LookupError, RecordError};

/// A site's rollbacks since the last confirmation. The record is named by the site's id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBack {
    /// A time before which no mail is lost, in milliseconds since 1970, if one is known.
    pub since: Option<u64>,
    /// The time of the latest recovery.
    pub until: u64,
    /// The mailbox groups that were recovered.
    pub groups: BTreeSet<u32>,
}

impl RecordType for RolledBack {
    const KIND: &'static str = "rolled-back-site";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl RolledBack {
    /// Widens it so that it covers another rollback too.
    pub fn include(&mut self, other: &Self) {
        // `None` is the smaller value, so an unknown start stays unknown.
        self.since = self.since.min(other.since);
        self.until = self.until.max(other.until);
        self.groups.extend(&other.groups);
    }
}

/// Adds a rollback to its site's record. It can be repeated.
pub fn record(directory: &Directory, site: SiteId, mut rollback: RolledBack) -> BoxFuture<'_, Result<(), RecordError>> {
    Box::pin(async move {
        let name = site.0.to_string();
        directory.confirm().await?;
        let mut record = directory.load::<RolledBack>(&Scope::Cluster, &name).await?;

        if record.version().is_some() {
            rollback.include(&record.value);
        }
        record.value = rollback;
        directory.save(&Scope::Cluster, record).await
    })
}

/// The rollbacks that nobody has confirmed, each with at most `accounts_max` addresses.
pub fn list(directory: &Directory, accounts_max: usize) -> BoxFuture<'_, Result<Vec<RolledBackSite>, RecordError>> {
    Box::pin(async move {
        let scope = Scope::Cluster;
        let page = directory.records(&scope, RolledBack::KIND, "", None, PAGE_ROWS).await?;

        let mut sites = Vec::new();
        for record in &page.records {
            let stored: Typed<RolledBack> = decode(&record.name, Some(record))?;
            sites.push(describe(directory, &record.name, &stored.value, accounts_max).await?);
        }
        Ok(sites)
    })
}

/// Deletes a site's record. Returns false if there is none, or if the site was rolled back again meanwhile.
pub fn confirm(directory: &Directory, seen: ConfirmRollback) -> BoxFuture<'_, Result<bool, RecordError>> {
    Box::pin(async move {
        directory.confirm().await?;
        let record = directory.load::<RolledBack>(&Scope::Cluster, &seen.id).await?;
        if record.version().is_none() || record.value.until != seen.until {
            return Ok(false);
        }

        let change = record.change(Scope::Cluster)?;
        let deletion = DirectoryChange { value: None, ..change };
        directory.change_records(vec![deletion]).await?;
        Ok(true)
    })
}

async fn describe(
    directory: &Directory,
    id: &str,
    rollback: &RolledBack,
    accounts_max: usize,
) -> Result<RolledBackSite, LookupError> {
    let sites = directory.query(|reader| reader.sites()).await?;
    let site = sites.into_iter().find(|row| row.site.0.to_string() == id);

    let mut groups = directory.query(|reader| reader.groups()).await?;
    groups.retain(|row| rollback.groups.contains(&row.group.0));
    let account_count: u64 = groups.iter().map(|row| row.account_count).sum();

    let limit = accounts_max.min(usize::try_from(account_count).unwrap_or(usize::MAX));
    let groups: BTreeSet<GroupId> = groups.into_iter().map(|row| row.group).collect();
    let accounts = addresses(directory, &groups, limit).await?;

    Ok(RolledBackSite {
        id: id.to_owned(),
        site: site.map_or_else(|| id.to_owned(), |row| row.name),
        since: rollback.since,
        until: rollback.until,
        account_count,
        accounts,
    })
}

/// The addresses of at most `limit` accounts of these groups, sorted.
async fn addresses(
    directory: &Directory,
    groups: &BTreeSet<GroupId>,
    limit: usize,
) -> Result<Vec<String>, LookupError> {
    let mut found = Vec::new();
    let mut after = None;
    while found.len() < limit {
        let mut page = directory.query(move |reader| reader.accounts(after, PAGE_ROWS)).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.account);

        page.retain(|row| groups.contains(&row.group));
        found.extend(page.iter().map(|row| row.address.to_string()));
    }

    found.sort();
    found.truncate(limit);
    Ok(found)
}

/// The rows of one read.
const PAGE_ROWS: usize = 500;
