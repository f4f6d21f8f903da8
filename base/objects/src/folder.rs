//! Objects as files, readable by their owner only. All functions block.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use bytes::Bytes;

use crate::{Error, Object};

pub(crate) fn put(root: &Path, objects: &[(String, Bytes)]) -> Result<(), Error> {
    let mut written = Vec::new();
    let result = write_and_rename(root, objects, &mut written);
    if result.is_err() {
        for path in written {
            let _ = fs::remove_file(path);
        }
    }
    result
}

fn write_and_rename(root: &Path, objects: &[(String, Bytes)], written: &mut Vec<PathBuf>) -> Result<(), Error> {
    static COUNTER: AtomicU64 = AtomicU64::new(0);
    let staging = root.join(TEMPORARY);
    // The root may be given to another user, who must then be able to reach it.
    if let Some(parent) = root.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        create_folder(parent, 0o755).map_err(failed("create", root))?;
    }
    create_folder(&staging, 0o700).map_err(failed("create", root))?;
    // `syncfs` reports the write errors since its descriptor was opened.
    let anchor = File::open(root).map_err(failed("open", root))?;
    let is_bulk = objects.len() >= BULK_FILES_MIN && has_reliable_syncfs(&anchor);
    let sync_all = || rustix::fs::syncfs(&anchor).map_err(|errno| failed("sync", root)(errno.into()));
    let time = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    for (name, bytes) in objects {
        let number = COUNTER.fetch_add(1, Ordering::Relaxed);
        let temporary = staging.join(format!("{}-{time}-{number}", std::process::id()));
        let mut write = || {
            let mut file = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&temporary)?;
            written.push(temporary.clone());
            file.write_all(bytes)?;
            if is_bulk { Ok(()) } else { file.sync_all() }
        };
        write().map_err(failed("write", &root.join(name)))?;
    }
    if is_bulk {
        sync_all()?;
    }
    let mut folders = BTreeSet::new();
    for ((name, _), temporary) in objects.iter().zip(written.iter()) {
        let path = root.join(name);
        let folder = path.parent().unwrap_or(root);
        if folders.insert(folder.to_owned()) {
            create_folder(folder, 0o700).map_err(failed("create", folder))?;
        }
        fs::rename(temporary, &path).map_err(failed("write", &path))?;
    }
    if is_bulk {
        return sync_all();
    }
    folders
        .iter()
        .try_for_each(|folder| sync_folder(folder).map_err(failed("sync", folder)))
}

/// Creates a folder and its parents durably.
fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    if let Some(parent) = parent {
        create_folder(parent, mode)?;
    }
    match fs::DirBuilder::new().mode(mode).create(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Err(_) if !path.is_dir() => Err(ErrorKind::NotADirectory.into()),
        _ => sync_folder(parent.unwrap_or_else(|| Path::new("."))),
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        // SMB and some FUSE file systems cannot sync a folder.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        result => result,
    }
}

/// Whether this is ext4, XFS or Btrfs. On network and FUSE file systems, `syncfs` may do nothing.
fn has_reliable_syncfs(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|stat| matches!(i128::from(stat.f_type), 0xEF53 | 0x5846_5342 | 0x9123_683E))
}

pub(crate) fn get(path: &Path) -> Result<Option<Bytes>, Error> {
    let bytes = unless_missing(fs::read(path)).map_err(failed("read", path))?;
    Ok(bytes.map(Bytes::from))
}

pub(crate) fn size(path: &Path) -> Result<Option<u64>, Error> {
    let metadata = unless_missing(fs::metadata(path)).map_err(failed("examine", path))?;
    Ok(metadata.filter(fs::Metadata::is_file).map(|metadata| metadata.len()))
}

pub(crate) fn list(root: &Path, prefix: &str) -> Result<Vec<Object>, Error> {
    let (mut objects, mut folders) = (Vec::new(), vec![prefix.to_owned()]);
    while let Some(folder) = folders.pop() {
        let path = root.join(&folder);
        let mut read = || -> io::Result<()> {
            for entry in unless_missing(fs::read_dir(&path))?.into_iter().flatten() {
                let entry = entry?;
                let part = entry.file_name().to_string_lossy().into_owned();
                if part.starts_with('.') || part == "lost+found" {
                    continue;
                }
                let name = if folder.is_empty() {
                    part
                } else {
                    format!("{folder}/{part}")
                };
                match unless_missing(entry.metadata())? {
                    Some(metadata) if metadata.is_dir() => folders.push(name),
                    Some(metadata) => objects.push(Object {
                        name,
                        size: metadata.len(),
                    }),
                    None => {}
                }
            }
            Ok(())
        };
        read().map_err(failed("list", &path))?;
    }
    Ok(objects)
}

pub(crate) fn sample_folders(root: &Path) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for (folder, is_folder) in entries(root)? {
        if is_folder {
            names.extend(any_object(root, folder)?);
        }
    }
    Ok(names)
}

/// Deletions leave empty folders behind, so the search goes on until it finds a file.
fn any_object(root: &Path, folder: String) -> Result<Option<String>, Error> {
    let mut folders = vec![folder];
    while let Some(folder) = folders.pop() {
        for (part, is_folder) in entries(&root.join(&folder))? {
            let name = format!("{folder}/{part}");
            if !is_folder {
                return Ok(Some(name));
            }
            folders.push(name);
        }
    }
    Ok(None)
}

/// The names in a folder that [`list`] heeds, and whether each is a folder.
fn entries(path: &Path) -> Result<Vec<(String, bool)>, Error> {
    let read = || -> io::Result<Vec<(String, bool)>> {
        let mut found = Vec::new();
        for entry in unless_missing(fs::read_dir(path))?.into_iter().flatten() {
            let entry = entry?;
            let part = entry.file_name().to_string_lossy().into_owned();
            if !part.starts_with('.') && part != "lost+found" {
                found.push((part, entry.file_type()?.is_dir()));
            }
        }
        Ok(found)
    };
    read().map_err(failed("list", path))
}

pub(crate) fn delete(path: &Path) -> Result<(), Error> {
    unless_missing(fs::remove_file(path))
        .map(drop)
        .map_err(failed("delete", path))
}

pub(crate) fn remove_temporary_files(root: &Path) -> Result<(), Error> {
    let path = root.join(TEMPORARY);
    let entries = unless_missing(fs::read_dir(&path)).map_err(failed("list", &path))?;
    entries
        .into_iter()
        .flatten()
        .flatten()
        .try_for_each(|entry| delete(&entry.path()))
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(crate) fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let advice = match error.kind() {
            ErrorKind::ReadOnlyFilesystem => CONFINED,
            _ => "",
        };
        Error(format!("cannot {verb} {}: {error}{advice}", path.display()))
    }
}

/// The packaged unit makes all but the data directory read-only.
const CONFINED: &str =
    "; if systemd runs the node, add the folder to ReadWritePaths with `systemctl edit everpost`, and restart it";
/// The folder of files that are being written.
const TEMPORARY: &str = ".tmp";
/// Fewer files are synced one by one, because `syncfs` also writes out the data of other programs.
const BULK_FILES_MIN: usize = 32;
