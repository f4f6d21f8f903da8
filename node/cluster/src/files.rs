//! The node's small files in the data directory: its identity, and what it must know before it has the directory.
//!
//! Invariant: a file is replaced atomically, so after a crash it is either the old or the new one. Values carry a
//! checksum, so that corruption is not mistaken for another address, key or log position.

use core_types::codec::{self, CodecError};
use core_types::{Disk, DiskError, DiskErrorKind, NodeId, OpenMode, SiteId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::rows::UplinksRow;

/// What a node knows of its cluster before it has the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The nodes: id, `host:port` of the cluster port, public key.
    pub nodes: Vec<(NodeId, String, [u8; 32])>,
}

/// The topology as the directory last had it. A node needs it to reach other sites before its directory replica is
/// open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places {
    /// The site of each node.
    pub sites: Vec<(NodeId, SiteId)>,
    /// The uplinks of each node.
    pub uplinks: Vec<UplinksRow>,
}

/// The parameters of a new cluster. The file exists until the first node has finished the bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding {
    /// The id of the cluster.
    pub cluster: u128,
    /// The certificate of its authority (DER).
    pub ca_certificate: Vec<u8>,
    /// The private key of its authority (PKCS#8 DER).
    pub ca_key: Vec<u8>,
    /// The first site.
    pub site: SiteId,
    /// Its name.
    pub site_name: String,
    /// The name of the first node.
    pub node_name: String,
    /// Its public key.
    pub node_key: [u8; 32],
    /// Its cluster address, `host:port`.
    pub address: String,
    /// How many mailbox groups the site gets.
    pub mailbox_groups: u32,
}

/// Why a small file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The value cannot be encoded or decoded.
    #[error("{0}: {1}")]
    Damaged(String, CodecError),
    /// The checksum does not match.
    #[error("{0}: corrupt, checksum mismatch")]
    Checksum(String),
}

/// The node's key and certificate, as `transport::NodeIdentity` encodes them.
pub const IDENTITY: &str = "identity";
/// The format version of the data directory, as a decimal number. Opening the directory checks it.
pub const FORMAT: &str = "format";
/// [`Seed`]
pub const SEED: &str = "seed";
/// [`Places`]
pub const PLACES: &str = "places";
/// The site encryption keys, as a list of [`state::rows::SealKeyRow`]. Only a cluster with several sites has the file.
pub const SEAL_KEYS: &str = "seal.keys";
/// The `host:port` of each edge, as a list of strings. Needs feature level 8.
pub const EDGES: &str = "edges";
/// [`Founding`]
pub const FOUNDING: &str = "founding";
/// A marker beside [`FOUNDING`]: the new cluster defers mail until a restore has ended.
pub const RESTORING: &str = "restoring";
/// An empty marker. It exists from the rejoin of a removed node until its directory replica has caught up. Meanwhile,
/// the record of the removal in that replica is ignored.
pub const RETURNED: &str = "returned";

/// The log positions of the other nodes: see [`crate::membership::fence`].
pub(crate) const REMEMBERED: &str = "remembered";
/// The losses of a rollback recovery that the directory does not have yet: see [`crate::repair::rollback`].
pub(crate) const ROLLED_BACK: &str = "rolled-back";
/// The time and progress of the last scrub: see [`crate::maintenance::scrub`].
pub(crate) const SCRUB: &str = "scrub";
/// The directory of what blob repair knew at the last orderly stop: see [`crate::maintenance::copies::checkpoints`].
pub(crate) const CHECKPOINTS: &str = "copies";
/// Readings of the wall clock, with the running time of each: see [`crate::clocks`].
pub(crate) const CLOCK: &str = "clock";

/// Replaces a file atomically and durably.
pub fn write(disk: &dyn Disk, path: &str, bytes: &[u8]) -> Result<(), DiskError> {
    let temporary = format!("{path}.new");
    match disk.remove(&temporary) {
        Err(error) if error.kind != DiskErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.open(&temporary, OpenMode::CreateNew)?;
    file.write_at(0, bytes)?;
    file.sync_data()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir("")
}

/// Reads a file; `None` if it does not exist.
pub fn read(disk: &dyn Disk, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let length = file.len()?.min(BYTES_MAX + 2 + CHECKSUM_BYTES as u64);
    let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
    file.read_exact_at(0, &mut bytes)?;
    Ok(Some(bytes))
}

/// Writes bytes with their checksum.
pub fn write_sealed(disk: &dyn Disk, path: &str, bytes: &[u8]) -> Result<(), DiskError> {
    let mut framed = vec![CHECKSUMMED];
    framed.extend_from_slice(&crc32c::crc32c(bytes).to_le_bytes());
    framed.extend_from_slice(bytes);
    write(disk, path, &framed)
}

/// Reads what [`write_sealed`] wrote, or a file without a checksum from an older version. `None` if it does not exist.
pub fn read_sealed(disk: &dyn Disk, path: &str) -> Result<Option<Vec<u8>>, FileError> {
    let Some(stored) = read(disk, path)? else {
        return Ok(None);
    };
    match stored.split_first_chunk::<{ 1 + CHECKSUM_BYTES }>() {
        Some(([CHECKSUMMED, checksum @ ..], bytes)) if crc32c::crc32c(bytes).to_le_bytes() == *checksum => {
            Ok(Some(bytes.to_vec()))
        }
        _ if stored.first() == Some(&VERSION) => Ok(Some(stored)),
        _ => Err(FileError::Checksum(path.to_owned())),
    }
}

/// Whether a node has ever run in this data directory.
pub fn has_data(disk: &dyn Disk) -> bool {
    ["log", "snapshots", "blobs.journal"]
        .iter()
        .any(|directory| disk.list(directory).is_ok_and(|names| !names.is_empty()))
}

/// Encodes a value and writes it with a checksum.
pub fn write_value<T: Serialize>(disk: &dyn Disk, path: &str, value: &T) -> Result<(), FileError> {
    let bytes = codec::encode(VERSION, value, BYTES_MAX).map_err(|error| FileError::Damaged(path.to_owned(), error))?;
    Ok(write_sealed(disk, path, &bytes)?)
}

/// Reads what [`write_value`] wrote; `None` if the file does not exist.
pub fn read_value<T: DeserializeOwned>(disk: &dyn Disk, path: &str) -> Result<Option<T>, FileError> {
    let Some(bytes) = read_sealed(disk, path)? else {
        return Ok(None);
    };
    let value = codec::decode(VERSION, &bytes, BYTES_MAX);
    value
        .map(Some)
        .map_err(|error| FileError::Damaged(path.to_owned(), error))
}

/// Removes a file durably.
pub fn remove(disk: &dyn Disk, path: &str) -> Result<(), DiskError> {
    disk.remove(path)?;
    disk.sync_dir("")
}

/// The codec version of a value. It is also the first byte of a file that has no checksum.
const VERSION: u8 = 1;
/// The first byte of a file with a checksum. It differs from [`VERSION`] in two bits, so one flipped bit cannot confuse
/// them.
const CHECKSUMMED: u8 = 2;
const CHECKSUM_BYTES: usize = 4;
/// The largest encoded value. Its file also has the marker, the checksum and the version.
const BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use platform::FaultyDisk;

    #[test]
    fn a_small_file_is_the_old_one_or_the_new_one_after_a_crash() {
        for seed in 0..40 {
            let disk = FaultyDisk::new();
            write(&disk, "f", b"old").unwrap();
            let second = write(&disk, "f", b"newer");
            disk.crash(seed);
            assert!(second.is_ok());
            assert_eq!(read(&disk, "f").unwrap().as_deref(), Some(&b"newer"[..]));
        }
        assert_eq!(read(&FaultyDisk::new(), "f").unwrap(), None);
    }

    #[test]
    fn values_round_trip_and_damage_is_named() {
        let disk = FaultyDisk::new();
        let seed = Seed {
            nodes: vec![(NodeId(1), "h:1".to_owned(), [1; 32])],
        };
        write_value(&disk, SEED, &seed).unwrap();
        assert_eq!(read_value::<Seed>(&disk, SEED).unwrap(), Some(seed));
    }

    #[test]
    fn the_largest_value_that_can_be_written_can_be_read() {
        let disk = FaultyDisk::new();
        let text = |length| "x".repeat(usize::try_from(length).unwrap());
        let mut values = (BYTES_MAX - 16..=BYTES_MAX).rev().map(text);
        let largest = values.find(|value| write_value(&disk, "f", value).is_ok()).unwrap();
        assert!(read_value::<String>(&disk, "f").unwrap() == Some(largest));
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let disk = FaultyDisk::new();
        let seed = Seed {
            nodes: vec![(NodeId(1), "h:1".to_owned(), [1; 32])],
        };
        write_value(&disk, SEED, &seed).unwrap();
        let length = read(&disk, SEED).unwrap().unwrap().len() as u64;
        for octet in 0..length {
            for bit in 0..8 {
                disk.flip_bit(SEED, octet, bit);
                assert_eq!(
                    read_value::<Seed>(&disk, SEED).unwrap_err().to_string(),
                    "seed: corrupt, checksum mismatch",
                    "bit {bit} of octet {octet}"
                );
                disk.flip_bit(SEED, octet, bit);
            }
        }
        assert_eq!(read_value::<Seed>(&disk, SEED).unwrap(), Some(seed));
    }

    #[test]
    fn a_file_cut_anywhere_is_noticed() {
        let disk = FaultyDisk::new();
        write_sealed(&disk, "f", b"some bytes").unwrap();
        let whole = read(&disk, "f").unwrap().unwrap();
        for length in 0..whole.len() {
            write(&disk, "f", &whole[..length]).unwrap();
            assert!(read_sealed(&disk, "f").is_err(), "{length} octets");
        }
    }

    #[test]
    fn a_file_without_a_checksum_is_read_as_before() {
        let disk = FaultyDisk::new();
        let seed = Seed {
            nodes: vec![(NodeId(1), "h:1".to_owned(), [1; 32])],
        };
        write(&disk, SEED, &codec::encode(VERSION, &seed, BYTES_MAX).unwrap()).unwrap();
        assert_eq!(read_value::<Seed>(&disk, SEED).unwrap(), Some(seed));
    }
}

#[cfg(test)]
pub(crate) mod format_tests {
    use super::*;

    /// Checks the value in one of these files, with its checksum.
    pub(crate) fn check<T: Serialize + DeserializeOwned>(name: &str) {
        let disk = platform::FaultyDisk::new();
        let encode = |value: &T| {
            write_value(&disk, name, value).unwrap();
            read(&disk, name).unwrap().unwrap()
        };
        let decode = |bytes: &[u8]| {
            write(&disk, name, bytes).unwrap();
            read_value(&disk, name).map(Option::unwrap)
        };
        fixtures::v1!().check_with(&format!("files/{name}"), encode, decode);
    }

    #[test]
    fn files_keep_their_names_and_bytes() {
        check::<Seed>(SEED);
        check::<Places>(PLACES);
        check::<Founding>(FOUNDING);
        check::<Vec<state::rows::SealKeyRow>>(SEAL_KEYS);
    }
}
