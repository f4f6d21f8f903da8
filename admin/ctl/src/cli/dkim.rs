//! The grammar of `everpost dkim`.

use clap::Subcommand;

/// `everpost dkim VERB`
#[derive(Debug, Subcommand)]
pub enum Dkim {
    /// List the keys. With a domain, also show their DNS records.
    List {
        /// The domain (default: all).
        domain: Option<String>,
    },
    /// Make new keys for a domain. They replace the active ones an hour after DNS shows them, or at once if you repeat
    /// the command then.
    Rotate {
        /// The domain.
        domain: String,
    },
}
