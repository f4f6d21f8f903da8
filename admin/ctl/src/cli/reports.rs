//! The options of `everpost report`.

use clap::Subcommand;

/// `everpost report`
#[derive(Debug, Subcommand)]
pub enum Report {
    /// Summarise the reports that have arrived at `reports.address`.
    List {
        /// Only reports about this domain.
        #[arg(long)]
        domain: Option<String>,
        /// Only reports that arrived since then: `7d`, `today` or `2031-05-17` (UTC).
        #[arg(long, value_name = "TIME", default_value = "30d")]
        since: String,
    },
    /// Show the rows of a received report.
    Show {
        /// Its ID in `report list`.
        id: String,
    },
    /// Send this node's reports now, including what it has counted today.
    Send,
}
