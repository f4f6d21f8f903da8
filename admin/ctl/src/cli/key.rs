//! The grammar of `everpost key`.

use std::path::PathBuf;

use clap::Subcommand;

/// `everpost key VERB`
#[derive(Debug, Subcommand)]
pub enum Key {
    /// Write a new random key to a file, for `encryption_key_file` in a node's configuration.
    Generate {
        /// The key file. It must not exist yet, and belongs outside the data directory.
        file: PathBuf,
    },
    /// Decrypt one file of an encrypted data directory or of the cold tier. It needs no running node.
    Decrypt {
        /// The encrypted file.
        file: PathBuf,
        /// The key file (default: `encryption_key_file` of the file given with `--config`).
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
        /// The output file; it must not exist yet (default: standard output, unless that is a terminal).
        #[arg(long, value_name = "FILE")]
        to: Option<PathBuf>,
    },
}
