//! Tenants, their quotas and their usage.

pub(crate) mod quota;
pub(crate) mod tree;
pub(crate) mod usage;
