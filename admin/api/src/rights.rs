//! What an account can reach and has shared, and the transfer of what it owns.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a [`Right`] applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RightKind {
    /// One mailbox, or all of an account.
    Mailbox,
    /// A sender address.
    SendAs,
    /// A folder of files.
    Folder,
    /// A calendar.
    Calendar,
    /// An address book.
    AddressBook,
    /// All calendars of an account, as its delegate.
    Delegation,
    /// The booking of a room or of equipment.
    Room,
    /// The login at an application.
    Application,
    /// A public link to a file or folder.
    Link,
    /// The feed of a calendar.
    Feed,
}

impl RightKind {
    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Mailbox => "mailbox",
            Self::SendAs => "send-as",
            Self::Folder => "folder",
            Self::Calendar => "calendar",
            Self::AddressBook => "address-book",
            Self::Delegation => "delegation",
            Self::Room => "room",
            Self::Application => "application",
            Self::Link => "link",
            Self::Feed => "feed",
        }
    }
}

/// What one grantee may do with one thing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Right {
    /// The type of the thing.
    pub kind: RightKind,
    /// The account that has it, or the sender address. Empty for an application.
    pub owner: String,
    /// Its name or path; `null` for all that the account has of this type.
    pub name: Option<String>,
    /// An address, `group:NAME@DOMAIN` or `@DOMAIN`. Empty for a link or feed, and for what is open to everyone.
    pub grantee: String,
    /// `free-busy`, `read`, `write`, `full`, or the letters of RFC 4314. Empty if the type has no degrees.
    pub rights: String,
    /// The right has no effect: the owner is disabled, the grantee is no colleague, or the link has ended.
    pub suspended: bool,
    /// When a link ends, in seconds since 1970.
    pub expires: Option<u64>,
    /// Names the thing in a [`Revocation`]; `null` if the right follows from another, or is changed where it is set.
    pub id: Option<String>,
}

/// All that an account can reach and has shared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountRights {
    /// The account's address.
    pub address: String,
    /// Whether it is disabled, so that it can use none of its rights.
    pub disabled: bool,
    /// Its groups, with those that contain them.
    pub groups: Vec<String>,
    /// Its rights. Each names the grantee through which the account has it.
    pub reaches: Vec<Right>,
    /// The rights of others on what it has.
    pub shared: Vec<Right>,
    /// What could not be read, so that the lists are incomplete.
    pub errors: Vec<String>,
}

/// Which accounts' shares to list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RightSearch {
    /// Only those of this account.
    pub owner: Option<String>,
    /// The `next` of the previous page.
    pub after: Option<String>,
}

/// The shares, links and feeds of some accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightPage {
    /// The rights. A page may have none although more follow.
    pub rights: Vec<Right>,
    /// What could not be read.
    pub errors: Vec<String>,
    /// Where the next page starts; `null` after the last.
    pub next: Option<String>,
}

/// A [`Right`] on something of an account, to revoke.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Revocation {
    /// Its `kind`.
    pub kind: RightKind,
    /// Its `id`.
    pub id: String,
    /// Its `grantee`.
    pub grantee: String,
}

/// What an account owns besides mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Belongings {
    /// Its files.
    pub files: u64,
    /// Its folders of files.
    pub folders: u64,
    /// Its calendars. The default one counts only if it is not empty.
    pub calendars: u64,
    /// Likewise.
    pub address_books: u64,
    /// Their events, tasks and contacts.
    pub objects: u64,
    /// What all of these count towards the quota.
    pub bytes: u64,
    /// The future meetings that it organizes.
    pub meetings: u64,
    /// The grantees of its folders, calendars and address books.
    pub users: Vec<String>,
    /// Its public links and calendar feeds.
    pub links: u64,
}

impl Belongings {
    /// Whether a transfer would have nothing to pass on.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files + self.folders + self.calendars + self.address_books == 0 && !self.is_used_by_others()
    }

    /// Whether others lose something while the account is disabled.
    #[must_use]
    pub fn is_used_by_others(&self) -> bool {
        !self.users.is_empty() || self.links + self.meetings > 0
    }
}

/// What becomes of the future meetings that a leaver organizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Meetings {
    /// They get a new organizer, and keep their attendees and rooms.
    #[default]
    Pass,
    /// They are canceled, and their rooms are free.
    Cancel,
}

/// The steps of a transfer of ownership, in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TransferStage {
    /// The meetings are passed on or canceled.
    #[default]
    Meetings,
    /// Files and collections are copied to the new owner.
    Copying,
    /// The copies get their shares, links and feeds.
    Sharing,
    /// The originals are deleted.
    Clearing,
}

/// A transfer of ownership that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferProgress {
    /// The new owner.
    pub to: String,
    /// What it is doing.
    pub stage: TransferStage,
    /// The files, events, tasks and contacts that have arrived.
    pub done: u64,
    /// How many there are.
    pub total: u64,
    /// Why its last attempt failed. It tries again by itself.
    pub error: Option<String>,
    /// Whether an administrator must remove the cause of that error.
    pub is_blocked: bool,
}
