//! What a merge, an account move and the removal of an account do with each key space.
//!
//! The match has no wildcard arm, so a new space does not compile until it is classified.

use super::Space;
use crate::island::Part;

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Class {
    /// The part of an island that must be merged when such a row changed there.
    pub(crate) part: Part,
    /// Whether the rows go along when their account moves to another group.
    pub(crate) on_move: OnMove,
    /// The keys begin with an account id, and the rows are deleted as they are when that account is removed. Mailboxes,
    /// messages and records are not: they are retained.
    pub(crate) deleted_with_account: bool,
}

/// How the rows of a space get to an account's new group. The number is the position in the order of copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnMove {
    /// They belong to no account, or the new group makes its own.
    NotCopied,
    /// The keys begin with a mailbox GUID; copied for each mailbox of the account.
    WithMailbox(u8),
    /// The keys begin with the account id; copied after all mailboxes.
    WithAccount(u8),
}

impl Space {
    /// The space of a key.
    pub(crate) fn of(key: &[u8]) -> Option<Self> {
        let byte = *key.first()?;
        Self::ALL.iter().copied().find(|space| *space as u8 == byte)
    }

    pub(crate) const fn class(self) -> Class {
        let (part, on_move, deleted_with_account) = match self {
            Self::Mailbox => (Part::Accounts, OnMove::WithMailbox(0), false),
            Self::MailboxName => (Part::Accounts, OnMove::WithAccount(7), false),
            Self::Subscription => (Part::Accounts, OnMove::WithAccount(2), true),
            Self::Message => (Part::Accounts, OnMove::WithMailbox(1), false),
            Self::Change => (Part::Accounts, OnMove::WithMailbox(2), false),
            Self::Guid => (Part::Accounts, OnMove::WithAccount(0), false),
            Self::Retained => (Part::Accounts, OnMove::WithAccount(1), false),
            Self::DeletedMailbox => (Part::Accounts, OnMove::WithMailbox(4), false),
            Self::Submission | Self::Load => (Part::None, OnMove::WithAccount(3), true),
            Self::ThreadLinks | Self::UnlinkedAccount => (Part::None, OnMove::WithAccount(3), true),
            // After the rows that refer to blobs. They go with their blobs, so a revived account has them.
            Self::JoinedThread => (Part::None, OnMove::WithAccount(6), false),
            Self::Recovered | Self::Resync => (Part::None, OnMove::WithMailbox(3), false),
            Self::Record => (Part::Accounts, OnMove::WithAccount(4), false),
            Self::RecordChange => (Part::Accounts, OnMove::WithAccount(5), false),
            Self::RecordHead => (Part::Accounts, OnMove::WithAccount(6), false),
            Self::Account
            | Self::IslandMailbox
            | Self::IslandAccount
            | Self::IslandFlags
            | Self::IslandName
            | Self::IslandSpecialUse
            | Self::IslandSubscription => (Part::Accounts, OnMove::NotCopied, false),
            // An account move copies the rows that they stand for.
            Self::FlagRanges => (Part::Accounts, OnMove::NotCopied, false),
            Self::Queue | Self::QueueGone => (Part::Queue, OnMove::NotCopied, false),
            // The group's own rows, and rows that are derived from others.
            Self::Meta
            | Self::Digest
            | Self::Slot
            | Self::Replica
            | Self::Absences
            | Self::UidJump
            | Self::OpWindow
            | Self::Op
            | Self::Recovery
            | Self::Term
            | Self::ForkFlags
            | Self::ForkAccount
            | Self::Blob
            | Self::Structure
            | Self::JoinedBlob
            | Self::QueueDue
            | Self::Prune
            | Self::Merged
            | Self::Staged
            | Self::IslandQueue
            | Self::MergedQueue
            | Self::JournalHistory
            | Self::Leaving
            | Self::Forwarded
            | Self::ForwardedPiece
            | Self::Arriving
            | Self::ArrivingMailbox => (Part::None, OnMove::NotCopied, false),
            // The directory.
            Self::Cluster
            | Self::Site
            | Self::Node
            | Self::Group
            | Self::Domain
            | Self::DirectoryAccount
            | Self::Address
            | Self::Alias
            | Self::JoinToken
            | Self::Setting
            | Self::NodeDuty
            | Self::RemovedNode
            | Self::Pinned
            | Self::Forwarding
            | Self::List
            | Self::CatchAll
            | Self::RecoveredGroup
            | Self::Founding
            | Self::RemovedSite
            | Self::Uplinks
            | Self::Relocation
            | Self::SealKey
            | Self::Exits
            | Self::Inlets
            | Self::Mirror
            | Self::RecordScope
            | Self::DirectoryRecord
            | Self::DomainHome => (Part::None, OnMove::NotCopied, false),
        };
        Class {
            part,
            on_move,
            deleted_with_account,
        }
    }
}
