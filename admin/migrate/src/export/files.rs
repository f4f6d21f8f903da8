//! Writes an account's files and folders as they are, with the files' times.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use admin_api::system_state::StoredRecord;
use admin_api::values::format_time;
use admin_client::Failure;
use admin_client::transfer::Transfer;
use core_types::BlobId;
use files::backup::Saved;
use files::records::{DELETED, DELETED_ITEM};
use mailstore::retention::deletion_time;

use super::cannot_write;
use super::writer::{create_directory, create_file};
use crate::file_reader::{BlobReader, Origin, blobs_of, parse};
use crate::report::AccountReport;

pub(super) async fn export(transfer: &Transfer, root: &Path, report: &mut AccountReport) -> Result<(), Failure> {
    let (address, mut after) = (report.address.clone(), None);
    loop {
        let page = transfer.list_files(&address, after).await?;
        write_page(Origin::Account(transfer, &address), &page.records, root, report).await?;
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Deleted files and earlier versions go to `deleted-files/TIME` beside `root`.
pub(super) async fn write_page(
    origin: Origin<'_>,
    records: &[StoredRecord],
    root: &Path,
    report: &mut AccountReport,
) -> Result<(), Failure> {
    let failed = |error: io::Error| cannot_write(root, &error);
    let blobs = Vec::from_iter(records.iter().flat_map(blobs_of));
    let mut reader = BlobReader::new(origin, &blobs);
    for record in records {
        let Some(saved) = parse(record) else {
            if record.kind != DELETED {
                report.skip(format!("file {}", record.name), "its record is corrupt".to_owned());
            }
            continue;
        };
        let top = match deletion_time(&record.name).filter(|_| record.kind == DELETED_ITEM) {
            Some(time) => root
                .with_file_name("deleted-files")
                .join(format_time(time.0).replace([' ', ':'], "-")),
            None => root.to_owned(),
        };
        let (path, Some(mut file)) = create(top, &saved, &record.name, report).map_err(failed)? else {
            continue;
        };
        let mut is_whole = true;
        for _ in saved.entry.chunks() {
            match reader.read().await? {
                Some(bytes) => file.write_all(&bytes).map_err(failed)?,
                None => is_whole = false,
            }
        }
        if is_whole {
            let seconds = u32::try_from(saved.entry.modified).unwrap_or_default();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds.into()))
                .map_err(failed)?;
            report.files += 1;
        } else {
            fs::remove_file(path).map_err(failed)?;
            report.skip(
                format!("file {}", saved.path),
                "no node can read it: run `everpost check`".to_owned(),
            );
        }
    }
    Ok(())
}

/// Creates a file or folder with those above it. A name that is taken, or that the file system refuses, is changed.
fn create(
    mut path: PathBuf,
    saved: &Saved,
    id: &str,
    report: &mut AccountReport,
) -> io::Result<(PathBuf, Option<File>)> {
    create_directory(&path)?;
    let (mut names, mut file) = (saved.path.names().peekable(), None);
    while let Some(name) = names.next() {
        let is_file = !saved.is_folder && names.peek().is_none();
        let attempt = |path: &Path| match is_file {
            true => create_file(path).map(Some),
            false => create_directory(path).map(|()| None),
        };
        path.push(name);
        file = match attempt(&path) {
            Err(error) if NAME_ERRORS.contains(&error.kind()) => {
                let plain = name.replace(|it: char| it.is_control() || r#"\:*?"<>|"#.contains(it), "_");
                let hash = BlobId::of(if is_file { id } else { name }.as_bytes()).to_string();
                let other = files::Path::parse(&plain)
                    .unwrap_or_default()
                    .with_remark(&format!("{hash:.8}"));
                report.warn(format!("{name:?} is written as {:?}", other.name()));
                path.set_file_name(other.name());
                attempt(&path)?
            }
            created => created?,
        };
    }
    Ok((path, file))
}

const NAME_ERRORS: [ErrorKind; 3] = [
    ErrorKind::AlreadyExists,
    ErrorKind::InvalidFilename,
    ErrorKind::InvalidInput,
];
