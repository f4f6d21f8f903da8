//! Integration tests of the IMAP parser and encoder.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod imap_codec_oracle;
mod mutated_commands;
