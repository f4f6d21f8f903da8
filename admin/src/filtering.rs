//! The spam and virus filter, held mail and Sieve scripts.

pub(crate) mod classifier;
pub(crate) mod hold;
pub(crate) mod policy;
pub(crate) mod scanners;
pub(crate) mod senders;
pub(crate) mod sieve;
