//! The checks against a DNS server in memory, and the keys in a real directory.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, missing_docs)]

#[path = "stories/arc.rs"]
mod arc;
#[path = "stories/dkim.rs"]
mod dkim;
#[path = "stories/dmarc.rs"]
mod dmarc;
#[path = "stories/outbound.rs"]
mod outbound;
#[path = "stories/spf.rs"]
mod spf;
#[path = "stories/support.rs"]
mod support;
