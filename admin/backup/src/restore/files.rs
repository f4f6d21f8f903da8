//! Restores the files and folders that an account lacks or has overwritten. A file's record is sent after its last blob.

use std::collections::BTreeSet;

use admin_api::system_state::{HeldAccount, StoredRecord};
use admin_api::transfer::{BATCH_MESSAGES, LoadFiles, MessageInfo};
use admin_client::output::visible;
use admin_client::{Exit, Failure};
use futures_util::future::{join_all, try_join_all};
use migrate::file_reader::{blobs_of, parse};

use super::mail::{CONCURRENT_READS, Check};
use super::plan::{AccountPlan, Plan};
use super::{Job, RestoreOptions};
use crate::repository::{Account, Kind, now};
use crate::verify::batches;

/// Which files are restored.
pub(super) struct Scope {
    /// With it, nothing but the files in this folder is restored.
    pub(super) folder: Option<files::Path>,
    overwrites: bool,
}

impl Scope {
    pub(super) fn of(options: &RestoreOptions) -> Result<Self, Failure> {
        let folder = options.folder.as_deref().map(files::Path::parse).transpose();
        Ok(Self {
            folder: folder.map_err(|error| Failure::new(Exit::Usage, format!("--folder: {error}")))?,
            overwrites: options.overwrite,
        })
    }

    fn has(&self, record: &StoredRecord) -> bool {
        let is_within = |folder: &files::Path| parse(record).is_some_and(|saved| folder.contains(&saved.path));
        self.folder.as_ref().is_none_or(is_within)
    }
}

/// Pages of files, and the account that they go to.
pub(super) struct Target<'a> {
    address: &'a str,
    pages: &'a [String],
    is_new: bool,
    held: Option<&'a HeldAccount>,
}

impl<'a> Target<'a> {
    pub(super) fn of(account: &'a AccountPlan) -> Self {
        Self {
            address: &account.state.address,
            pages: &account.files,
            is_new: account.is_new,
            held: None,
        }
    }

    pub(super) fn held(held: &'a HeldAccount, kept: &'a Account) -> Self {
        Self {
            address: &held.address,
            pages: &kept.files,
            is_new: true,
            held: Some(held),
        }
    }

    fn request(&self, job: &Job) -> LoadFiles {
        LoadFiles {
            overwrite: job.files.overwrites,
            started: now(),
            is_new: self.is_new,
            held: self.held.cloned(),
            ..LoadFiles::default()
        }
    }

    /// The records of a page that the account lacks. A new account has some after an interrupted restore.
    async fn missing(&self, job: &Job, mut records: Vec<StoredRecord>) -> Result<Vec<StoredRecord>, Failure> {
        records.retain(|record| job.files.has(record));
        if self.held.is_some() || records.is_empty() {
            return Ok(records);
        }
        let request = LoadFiles {
            records,
            dry_run: true,
            ..self.request(job)
        };
        let missing = match job.transfer.load_files(self.address, &request, Vec::new()).await {
            Err(failure) if self.is_new && failure.exit == Exit::NoSuchObject => return Ok(request.records),
            missing => missing?,
        };
        let records = request.records.into_iter().zip(missing);
        Ok(records
            .filter_map(|(record, is_missing)| is_missing.then_some(record))
            .collect())
    }
}

/// The number of files to restore. [`verify`] reports the pages that cannot be read.
pub(super) async fn count(job: &Job, plan: &Plan) -> Result<u64, Failure> {
    let (mut total, mut is_found) = (0, false);
    for account in &plan.accounts {
        for hash in &account.files {
            let records = job.repository.files(hash).await.unwrap_or_default();
            is_found |= records.iter().any(|record| job.files.has(record));
            total += count_files(&Target::of(account).missing(job, records).await?);
        }
    }
    if let Some(folder) = job.files.folder.as_ref().filter(|_| !is_found) {
        let (id, folder) = (&plan.snapshot.id, visible(&folder.to_string()));
        let text = format!("backup {id} has no folder {folder}: give its path at that time, or another --at");
        return Err(Failure::new(Exit::NoSuchObject, text));
    }
    Ok(total)
}

/// Reads all that the plan needs, and notes the pages and blobs to skip.
pub(super) async fn verify(check: &mut Check<'_>, plan: &Plan) -> Result<(), Failure> {
    let job = check.job;
    let mut targets = Vec::from_iter(plan.accounts.iter().map(Target::of));
    targets.extend(plan.held.iter().map(|(held, kept)| Target::held(held, kept)));
    for target in targets {
        let address = visible(target.address);
        for hash in target.pages {
            match job.repository.files(hash).await {
                Ok(records) => verify_page(check, &address, &target.missing(job, records).await?).await?,
                Err(failure) => check.skip(&format!("files of {address}"), hash, &failure)?,
            }
        }
    }
    Ok(())
}

async fn verify_page(check: &mut Check<'_>, address: &str, records: &[StoredRecord]) -> Result<(), Failure> {
    let (repository, (blobs, owners)) = (&check.job.repository, blobs_with_owners(records));
    let mut owners = owners.into_iter();
    for batch in batches(&blobs, CONCURRENT_READS) {
        let reads = Vec::from_iter(batch.iter().map(|it| repository.read(Kind::FileData, &it.blob)));
        let results = join_all(reads).await;
        for ((info, result), owner) in batch.iter().zip(results).zip(&mut owners) {
            if let Err(failure) = result {
                let path = records.get(owner).and_then(parse).unwrap_or_default().path.to_string();
                check.skip(&format!("the file {path:?} of {address}"), &info.blob, &failure)?;
            }
        }
    }
    Ok(())
}

/// Returns the number of files that it added.
pub(super) async fn load(job: &Job, target: Target<'_>, corrupt: &BTreeSet<String>) -> Result<u64, Failure> {
    let mut total = 0;
    for hash in target.pages {
        if corrupt.contains(hash) {
            continue;
        }
        let mut records = target.missing(job, job.repository.files(hash).await?).await?;
        records.retain(|record| blobs_of(record).iter().all(|it| !corrupt.contains(&it.blob)));
        total += count_files(&records);
        let (blobs, owners) = blobs_with_owners(&records);
        let (mut request, mut sent_blobs, mut sent_records) = (target.request(job), 0, 0);
        let mut batches = batches(&blobs, BATCH_MESSAGES).into_iter();
        while sent_records < records.len() {
            let mut contents = Vec::new();
            for part in batches.next().unwrap_or_default().chunks(CONCURRENT_READS) {
                let reads = Vec::from_iter(part.iter().map(|it| job.repository.read(Kind::FileData, &it.blob)));
                contents.extend(try_join_all(reads).await?);
            }
            let bytes: usize = contents.iter().map(bytes::Bytes::len).sum();
            job.pacer.admit(&job.client, bytes as u64).await?;
            sent_blobs += contents.len();
            let complete = owners.get(sent_blobs).copied().unwrap_or(records.len());
            request.records = records.get(sent_records..complete).unwrap_or_default().to_vec();
            job.transfer.load_files(target.address, &request, contents).await?;
            sent_records = complete;
        }
    }
    Ok(total)
}

/// All blobs in order, and the index of each one's record.
fn blobs_with_owners(records: &[StoredRecord]) -> (Vec<MessageInfo>, Vec<usize>) {
    let numbered = |(index, record)| blobs_of(record).into_iter().map(move |blob| (blob, index));
    records.iter().enumerate().flat_map(numbered).unzip()
}

fn count_files(records: &[StoredRecord]) -> u64 {
    records
        .iter()
        .filter_map(parse)
        .filter(|saved| !saved.is_folder)
        .count() as u64
}
