//! The options of `everpost trace`.

use clap::Args;

/// `everpost trace`
#[derive(Debug, Args)]
pub struct Trace {
    /// The envelope sender.
    #[arg(long)]
    pub from: Option<String>,
}
