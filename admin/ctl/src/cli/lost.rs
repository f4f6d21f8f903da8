//! The grammar of `everpost lost`.

use clap::Subcommand;

use super::Consent;

/// `everpost lost VERB`
#[derive(Debug, Subcommand)]
pub enum Lost {
    /// List the lost messages by account, mailbox and UID. Run `everpost check` first, to have the nodes look for all.
    List,
    /// Remove the lost messages from their mailboxes for good. Every node that may have them must be running.
    GiveUp {
        /// Confirmation options.
        #[command(flatten)]
        consent: Consent,
    },
    /// Confirm that a site has lost mail by going back to older disk images. This ends `MAIL_ROLLED_BACK`.
    Confirm {
        /// Confirmation options.
        #[command(flatten)]
        consent: Consent,
    },
}
