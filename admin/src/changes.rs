//! Change tracking: the values and versions of objects, and searches of the audit log.

pub(crate) mod audit_log;
pub(crate) mod objects;
pub(crate) mod values;
pub(crate) mod versions;
