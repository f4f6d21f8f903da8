//! Integration tests of the MIME scanner.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod mime_parser_oracle;
mod scan_properties;
