//! The declarations, by subject. Each row answers the questions in the order of the fields of [`Kind`].

mod accounts;
mod cluster;
mod logins;
mod mail;
mod mailbox;
mod office;

use crate::Author::{Administrator, Either, User};
use crate::Backup::{Apart, Copied, Held, Listed, Omitted, Paged};
use crate::Export::{Exported, Unexported};
use crate::Home::{Account, AnyScope, Cluster, Domain, Mailbox};
use crate::Removal::{Dormant, Returns, Unrelated};
use crate::Rename::{Rewritten, Unchanged};
use crate::Restore::{AsStored, Derived, Never, NewIds, NewIdsInName, NewIdsInValue, Paused, WholeOnly};
use crate::Right::{Credential, Grant, Guard, NoRight};
use crate::Secrecy::{Plain, Secret};
use crate::Transfer::{Moves, Stays};
use crate::{Backup, Export, Home, Kind, Removal, Rename, Restore, Right, Secrecy, Transfer};

/// The kinds under their headings in `docs/design/records.md`.
pub(crate) const SECTIONS: &[(&str, &[Kind])] = &[
    ("Logins", logins::KINDS),
    ("Accounts, groups and tenants", accounts::KINDS),
    ("Mail flow and retention", mail::KINDS),
    ("Nodes, keys and jobs", cluster::KINDS),
    ("Users' mail and settings", mailbox::KINDS),
    ("Calendars, contacts and files", office::KINDS),
];

#[expect(clippy::too_many_arguments, reason = "a row of a table, with a type for each column")]
const fn kind(
    name: &'static str,
    home: Home,
    secrecy: Secrecy,
    backup: Backup,
    restore: Restore,
    right: Right,
    rename: Rename,
    removal: Removal,
    transfer: Transfer,
    export: Export,
    contents: &'static str,
) -> Kind {
    Kind {
        name,
        home,
        secrecy,
        backup,
        restore,
        right,
        rename,
        removal,
        transfer,
        export,
        contents,
    }
}
