//! The files behind storage policies: stubs, released stubs, and rewriting a blob in another form.
//!
//! A stub that is no longer needed moves to `blobs.released/`, and stays there until its object is dealt with.
//! Everything here blocks. A blob's files change only under the naming lock, so a removed blob never comes back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use core_types::{BlobId, DiskError, DiskErrorKind, File, OpenMode};
use serde::{Deserialize, Serialize};

use super::header;
use crate::error::BlobError;
use crate::files::{BLOB_DIR, Files, Stored, beside_path, compressed_path, directory, plain_path, read_tail};
use crate::format::{self, Kind};

/// Where a cold blob is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stub {
    /// The folder or bucket.
    pub target: String,
    /// The object's name. No other target has an object of this name.
    pub name: String,
    /// The message's size in bytes.
    pub size: u64,
}

/// Which files a blob has. It has several while it changes form.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forms {
    /// `.eml.zst`
    pub compressed: bool,
    /// `.eml`
    pub plain: bool,
    /// `.cold`
    pub stub: bool,
}

/// What a node has to do with an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The size in its stub, if it has one for the object.
    pub stub_size: Option<u64>,
    /// It has a local file, so its upload may be unfinished.
    pub has_file: bool,
    /// It has a released stub, so it may be deleting the object.
    pub is_released: bool,
}

impl Stub {
    fn encode(&self) -> String {
        let body = format!("{MAGIC}\n{}\n{}\n{}\n", self.target, self.name, self.size);
        format!("{body}{:08x}\n", crc32c::crc32c(body.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines().skip(1);
        let stub = Self {
            target: lines.next()?.to_owned(),
            name: lines.next()?.to_owned(),
            size: lines.next()?.parse().ok()?,
        };
        (stub.encode().as_bytes() == bytes).then_some(stub)
    }
}

impl Files {
    pub(crate) fn has_stub(&self, id: BlobId) -> bool {
        self.cold.is_attached() && self.disk.open(&stub_path(id), OpenMode::Read).is_ok()
    }

    /// Needs the naming lock. A corrupt stub names no object, and is deleted.
    pub(crate) fn release_stub(&self, id: BlobId) -> Result<(), BlobError> {
        if !self.cold.is_attached() {
            return Ok(());
        }
        let stub = self.read_stub(id);
        if !matches!(stub, Ok(None)) {
            // First, so that no header outlasts its stub.
            optional(self.disk.remove(&header::path(id)))?;
        }
        match stub {
            Ok(None) => {}
            Ok(Some(stub)) => {
                self.disk.create_dir_all(RELEASED_DIR)?;
                self.disk.rename(&stub_path(id), &released_path(id, &stub.name))?;
            }
            Err(BlobError::Corrupt(_)) => self.disk.remove(&stub_path(id))?,
            Err(error) => return Err(error),
        }
        self.cold.forget(id);
        Ok(())
    }

    pub(super) fn remove_corrupt_stub(&self, id: BlobId) -> Result<(), BlobError> {
        let _naming = self.naming.lock();
        match self.read_stub(id) {
            Err(BlobError::Corrupt(_)) => self.release_stub(id),
            other => other.map(drop),
        }
    }

    pub(super) fn read_stub(&self, id: BlobId) -> Result<Option<Stub>, BlobError> {
        self.read_stub_at(id, &stub_path(id))
    }

    /// Gives a missing blob a durable file. Returns its size.
    pub(super) fn write_download(&self, stored: &Stored) -> Result<u64, BlobError> {
        let (id, temp, file) = (stored.id, self.create_temp()?, compressed_file(stored)?);
        temp.file.write_at(0, &file)?;
        temp.file.sync_data()?;
        self.disk.create_dir_all(&directory(id))?;
        {
            let _naming = self.naming.lock();
            temp.name(&compressed_path(id))?;
        }
        self.disk.sync_dir(&directory(id))?;
        Ok(file.len() as u64)
    }

    /// Writes stubs durably, and returns those that it wrote. A blob without a file gets none.
    pub(super) fn write_stubs(&self, stubs: Vec<(BlobId, Stub)>) -> Result<Vec<(BlobId, Stub)>, BlobError> {
        self.disk.create_dir_all(RELEASED_DIR)?;
        let mut temps = Vec::new();
        for (_, stub) in &stubs {
            let temp = self.create_temp()?;
            temp.file.write_at(0, stub.encode().as_bytes())?;
            temps.push(temp);
        }
        let files: Vec<&dyn File> = temps.iter().map(|temp| &*temp.file).collect();
        self.disk.sync_many(BLOB_DIR, &files, &[])?;
        let (mut written, mut directories) = (Vec::new(), BTreeSet::new());
        for ((id, stub), temp) in stubs.into_iter().zip(&temps) {
            let _naming = self.naming.lock();
            if !self.is_named(id) {
                continue;
            }
            if !self.read_stub(id).is_ok_and(|old| old.as_ref() == Some(&stub)) {
                self.release_stub(id)?;
            }
            temp.name(&stub_path(id))?;
            directories.insert(directory(id));
            written.push((id, stub));
        }
        self.disk.sync_many(BLOB_DIR, &[], &Vec::from_iter(directories))?;
        Ok(written)
    }

    /// Removes a blob's file if it still has this stub. Returns the bytes freed.
    pub(super) fn remove_if_stubbed(&self, id: BlobId, stub: &Stub) -> Result<u64, BlobError> {
        let _naming = self.naming.lock();
        match self.read_stub(id)? {
            Some(current) if current == *stub => self.remove_local(id),
            _ => Err(BlobError::NotFound(id)),
        }
    }

    /// Writes a blob in one form. Once that is durable, removes the other form and releases the stub.
    pub(super) fn rewrite(&self, stored: &Stored, is_plain: bool) -> Result<(), BlobError> {
        let (id, temp) = (stored.id, self.create_temp()?);
        let mut new = Vec::new();
        let old = if is_plain {
            let (mut offset, table) = (0, self.create_temp()?);
            for index in 0..stored.table.frames.len() {
                let frame = stored.frame(index)?;
                temp.file.write_at(offset, &frame)?;
                offset += frame.len() as u64;
            }
            table
                .file
                .write_at(0, &format::plain_table(&stored.table.outline()).encode())?;
            // The table first: a message without it counts as corrupt.
            new.extend([(table, beside_path(id)), (temp, plain_path(id))]);
            vec![compressed_path(id)]
        } else {
            temp.file.write_at(0, &compressed_file(stored)?)?;
            new.push((temp, compressed_path(id)));
            vec![plain_path(id), beside_path(id)]
        };
        new.iter().try_for_each(|(temp, _)| temp.file.sync_data())?;
        {
            let _naming = self.naming.lock();
            if !self.is_named(id) && !self.has_stub(id) {
                return Err(BlobError::NotFound(id));
            }
            for (temp, path) in &new {
                temp.name(path)?;
            }
        }
        self.disk.sync_dir(&directory(id))?;
        let _naming = self.naming.lock();
        for (_, path) in &new {
            optional(self.disk.open(path, OpenMode::Read))?.ok_or(BlobError::NotFound(id))?;
        }
        for path in old {
            optional(self.disk.remove(&path))?;
        }
        self.release_stub(id)
    }

    pub(super) fn forms(&self, first: u8) -> Result<BTreeMap<BlobId, Forms>, BlobError> {
        let mut all = BTreeMap::<BlobId, Forms>::new();
        for second in self.list_seconds(first)? {
            let names = optional(self.disk.list(&format!("{BLOB_DIR}/{first:02x}/{second:02x}")))?;
            for name in names.unwrap_or_default() {
                let Some((id, suffix)) = split_name(&name) else {
                    continue;
                };
                match suffix {
                    "eml.zst" => all.entry(id).or_default().compressed = true,
                    "eml" => all.entry(id).or_default().plain = true,
                    "cold" => all.entry(id).or_default().stub = true,
                    _ => {}
                }
            }
        }
        Ok(all)
    }

    pub(super) fn claim(&self, id: BlobId, name: &str) -> Result<Claim, BlobError> {
        let _naming = self.naming.lock();
        Ok(Claim {
            stub_size: self
                .read_stub(id)?
                .filter(|stub| stub.name == name)
                .map(|stub| stub.size),
            has_file: self.is_named(id),
            is_released: optional(self.disk.open(&released_path(id, name), OpenMode::Read))?.is_some(),
        })
    }

    /// `None` if there has never been a stub.
    pub(super) fn released_names(&self) -> Result<Option<Vec<String>>, BlobError> {
        optional(self.disk.list(RELEASED_DIR))
    }

    pub(super) fn released(&self, only: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, Stub)>, BlobError> {
        let names = self.released_names()?.unwrap_or_default();
        let ids = names.iter().filter_map(|name| Some((split_name(name)?.0, name)));
        let mut stubs = Vec::new();
        for (id, name) in ids.filter(|(id, _)| only.is_none_or(|only| only == *id)).take(limit) {
            let path = format!("{RELEASED_DIR}/{name}");
            match self.read_stub_at(id, &path) {
                Err(BlobError::Corrupt(_)) => {
                    tracing::warn!(
                        path,
                        "a released stub is corrupt; its object may remain in the cold tier"
                    );
                    self.disk.remove(&path)?;
                }
                stub => stubs.extend(stub?.map(|stub| (id, stub))),
            }
        }
        Ok(stubs)
    }

    pub(super) fn forget_released(&self, id: BlobId, stub: &Stub) -> Result<(), BlobError> {
        optional(self.disk.remove(&released_path(id, &stub.name))).map(drop)
    }

    fn read_stub_at(&self, id: BlobId, path: &str) -> Result<Option<Stub>, BlobError> {
        let Some(file) = optional(self.disk.open(path, OpenMode::Read))? else {
            return Ok(None);
        };
        let stub = Stub::decode(&read_tail(&file, file.len()?)?);
        stub.map(Some).ok_or(BlobError::Corrupt(id))
    }
}

/// The whole compressed file of a blob, from verified frames.
pub(super) fn compressed_file(stored: &Stored) -> Result<Bytes, BlobError> {
    let mut table = (*stored.table).clone();
    let mut file = Vec::with_capacity(usize::try_from(table.frames_len()).unwrap_or(0) + format::TABLE_BYTES_MAX);
    table.kind = Kind::Zstd;
    for (index, frame) in table.frames.iter_mut().enumerate() {
        let encoded = stored.verified_encoded(index)?;
        frame.encoded_len = u32::try_from(encoded.len()).map_err(|_| BlobError::OutOfRange)?;
        file.extend_from_slice(&encoded);
    }
    file.extend_from_slice(&table.encode_skippable());
    Ok(file.into())
}

fn stub_path(id: BlobId) -> String {
    format!("{}/{id}.cold", directory(id))
}

fn released_path(id: BlobId, name: &str) -> String {
    format!("{RELEASED_DIR}/{id}.{}", BlobId::of(name.as_bytes()))
}

fn split_name(name: &str) -> Option<(BlobId, &str)> {
    let (id, suffix) = name.split_once('.')?;
    Some((BlobId::parse_hex(id)?, suffix))
}

pub(super) fn optional<T>(result: Result<T, DiskError>) -> Result<Option<T>, BlobError> {
    match result {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}

const MAGIC: &str = "everpost-cold 1";
const RELEASED_DIR: &str = "blobs.released";
