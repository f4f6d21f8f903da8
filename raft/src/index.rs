//! The engines behind [`core_types::KvEngine`]. The one in memory belongs to the crate `state`.

mod layout;
mod sled_engine;
mod sled_files;
#[cfg(test)]
mod sled_pages;
mod verify;
mod watch;
mod write_back;

#[cfg(test)]
pub(crate) use sled_engine::reopen;
pub use sled_engine::{Quarantined, SledEngine, quarantine};
pub(crate) use verify::verify;
pub use write_back::{FlushPolicy, WriteBack};
