//! The engines behind [`core_types::KvEngine`]. The one in memory belongs to the crate `state`.

mod cipher;
mod directory;
mod layout;
mod redb_engine;
mod sled_engine;
mod sled_files;
mod sled_log;
#[cfg(test)]
mod sled_pages;
mod verify;
mod watch;
mod write_back;

pub use cipher::{ValueCipher, Values};
pub use directory::{Quarantined, quarantine};
pub use redb_engine::RedbEngine;
pub use sled_engine::SledEngine;
#[cfg(test)]
pub(crate) use sled_engine::reopen;
pub(crate) use verify::verify;
pub use write_back::WriteBack;
