//! The grammar of `everpost user-group` and `everpost account bookers`.

use clap::{Args, Subcommand};

use super::Consent;

/// `everpost user-group VERB`
#[derive(Debug, Subcommand)]
pub enum UserGroup {
    /// Add a group. One with the address of a list or alias follows it.
    Add {
        /// NAME@DOMAIN. It gets no mail, and may be an account's address too.
        name: String,
        /// Accounts, groups, lists and aliases.
        members: Vec<String>,
    },
    /// List the groups.
    List {
        /// Only those that list this account or group.
        #[arg(long)]
        member: Option<String>,
    },
    /// Show a group with its members and send-as rights.
    Show {
        /// The group.
        name: String,
    },
    /// Show or change a group's members.
    Members {
        /// The group.
        name: String,
        /// Accounts, groups, lists or aliases to add.
        #[arg(long, value_name = "WHO", num_args = 1..)]
        add: Vec<String>,
        /// Members to remove. They lose the group's rights at once.
        #[arg(long, value_name = "WHO", num_args = 1..)]
        remove: Vec<String>,
    },
    /// Show or change the addresses that a group's members may send as.
    SendAs {
        /// The group, list or alias.
        name: String,
        /// An address to allow, or @DOMAIN for every address of a domain. May be repeated.
        #[arg(long, value_name = "ADDRESS")]
        grant: Vec<String>,
        /// An address or @DOMAIN to allow no longer. May be repeated.
        #[arg(long, value_name = "ADDRESS")]
        revoke: Vec<String>,
    },
    /// Give a local group a new name in its domain. Its members and rights stay.
    Rename {
        /// The group.
        name: String,
        /// The new NAME@DOMAIN.
        new_name: String,
    },
    /// Bring back a removed group with its members and rights.
    Restore {
        /// The name that it had.
        name: String,
        /// An earlier group of that name.
        #[arg(long)]
        id: Option<String>,
        /// Confirmation.
        #[command(flatten)]
        consent: Consent,
    },
    /// Remove a group. Its rights end, and a new group of that name does not get them.
    Remove {
        /// The group.
        name: String,
        /// Confirmation.
        #[command(flatten)]
        consent: Consent,
    },
}

/// The arguments of `everpost account bookers`.
#[derive(Debug, Args)]
pub struct Bookers {
    /// The room or equipment.
    pub address: String,
    /// Let only these accounts, groups and @DOMAINs book it, and those who may write its calendar.
    #[arg(long, value_name = "WHO", num_args = 1..)]
    pub only: Option<Vec<String>>,
    /// Lift the limit.
    #[arg(long, conflicts_with = "only")]
    pub everyone: bool,
}
