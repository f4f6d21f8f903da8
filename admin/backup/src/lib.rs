//! Getting mail out of a data directory.

pub mod recover;
