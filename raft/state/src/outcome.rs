//! What comes of a command, for its maker ([`Outcome`]) and for everybody who watches ([`Effect`]).

use core_types::{AccountId, BlobId, GroupId, MailboxGuid, MessageGuid, ModSeq, NodeId, Uid, UidValidity};
use serde::{Deserialize, Serialize};

use crate::fingerprint::Fingerprint;
use crate::records::Version;
use crate::rows::AccountRow;

/// What came of a command. Kept with the [`core_types::OpId`] until it is settled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Done; there is nothing more to say.
    Done,
    /// Not done, and nothing was changed.
    Refused(Refusal),
    /// Of `Deliver`: one for each target, in order. Of `Append`: one for each message, none of them an error.
    Delivered(Vec<Result<Placed, Refusal>>),
    /// Of `StoreFlags`.
    Stored {
        /// The mailbox's HIGHESTMODSEQ afterwards.
        highest_modseq: ModSeq,
        /// Messages that `unchanged_since` left out.
        modified: Vec<Uid>,
        /// Messages that are not in the mailbox.
        missing: Vec<MessageGuid>,
    },
    /// Of `Copy` and `Move`.
    Copied {
        /// The target's UIDVALIDITY.
        uid_validity: UidValidity,
        /// Source UID and target UID of each message, in the order of the target UIDs. Messages that had left the source
        /// are not among them.
        uids: Vec<(Uid, Uid)>,
        /// The source's HIGHESTMODSEQ afterwards.
        source_modseq: ModSeq,
    },
    /// Of `Expunge`.
    Expunged {
        /// What was removed.
        uids: Vec<Uid>,
        /// The mailbox's HIGHESTMODSEQ afterwards.
        highest_modseq: ModSeq,
    },
    /// Of `CreateMailbox`, and of `RenameMailbox` with INBOX.
    MailboxCreated {
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Its UIDVALIDITY.
        uid_validity: UidValidity,
    },
    /// Of `JoinNode` and `AddFirstNode`.
    NodeAdded {
        /// The id that the node got.
        node: NodeId,
    },
    /// Of `AddAccount`.
    AccountAdded {
        /// The group it lives in.
        group: GroupId,
    },
    /// Of `Prune`.
    Pruned {
        /// Rows that went.
        rows: u32,
        /// Whether there is more.
        more: bool,
    },
    /// Of `CountRecipients`.
    RecipientsCounted {
        /// `None`: they were counted, and the account may send to them. Otherwise nothing was counted, and so many
        /// milliseconds later it may.
        wait_millis: Option<u64>,
    },
    /// Of `MergeIsland`, the first time; after that it is `Done`.
    Merged(MergeCounts),
    /// Of `HoldAccount`.
    Held {
        /// The account as it is, or was when it left.
        row: AccountRow,
        /// It lives in the other group already.
        has_left: bool,
    },
    /// Of `ChangeRecords`: the new version for each change, or `None` for a deletion.
    RecordsChanged(Vec<Option<Version>>),
    /// Of `Conditional`.
    Conditional {
        /// The account's fingerprint before the op.
        before: Fingerprint,
        /// Its fingerprint after the op.
        after: Fingerprint,
        /// The outcome of the op within.
        outcome: Box<Self>,
    },
}

/// The result of a merge: how often each rule of `docs/design/survivor-mode.md` applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeCounts {
    /// Messages that came from the island, with the UIDs that they had there.
    pub brought: u32,
    /// Messages that came from the island and got other UIDs.
    pub brought_anew: u32,
    /// Messages of the trunk that got other UIDs.
    pub renumbered: u32,
    /// Messages that were expunged because the island had expunged them.
    pub expunged: u32,
    /// Messages that were expunged on one side, and stay where the other side moved them.
    pub moved_and_expunged: u32,
    /// Messages that both sides had moved.
    pub moved_twice: u32,
    /// Messages whose flags the island had changed.
    pub flagged: u32,
    /// Messages that went to another mailbox because theirs no longer exists.
    pub rehomed: u32,
    /// Mailboxes that the island had created.
    pub mailboxes_made: u32,
    /// Mailboxes whose name both sides had created. The trunk's mailbox got their mail.
    pub mailboxes_joined: u32,
    /// Mailboxes that the island had renamed.
    pub mailboxes_renamed: u32,
    /// Mailboxes that the island had deleted.
    pub mailboxes_deleted: u32,
    /// Mailboxes that the island had deleted, and that stay because the trunk has new mail in them.
    pub mailboxes_kept: u32,
}

impl MergeCounts {
    /// Adds the counts of another merge.
    pub fn add(&mut self, other: &Self) {
        let Self {
            brought,
            brought_anew,
            renumbered,
            expunged,
            moved_and_expunged,
            moved_twice,
            flagged,
            rehomed,
            mailboxes_made,
            mailboxes_joined,
            mailboxes_renamed,
            mailboxes_deleted,
            mailboxes_kept,
        } = self;
        for (sum, more) in [
            (brought, other.brought),
            (brought_anew, other.brought_anew),
            (renumbered, other.renumbered),
            (expunged, other.expunged),
            (moved_and_expunged, other.moved_and_expunged),
            (moved_twice, other.moved_twice),
            (flagged, other.flagged),
            (rehomed, other.rehomed),
            (mailboxes_made, other.mailboxes_made),
            (mailboxes_joined, other.mailboxes_joined),
            (mailboxes_renamed, other.mailboxes_renamed),
            (mailboxes_deleted, other.mailboxes_deleted),
            (mailboxes_kept, other.mailboxes_kept),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
}

/// Where a delivered message is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The mailbox it went to.
    pub mailbox: MailboxGuid,
    /// Its UIDVALIDITY.
    pub uid_validity: UidValidity,
    /// Its UID there.
    pub uid: Uid,
    /// The mailbox's HIGHESTMODSEQ after it.
    pub modseq: ModSeq,
    /// It had been delivered before, by the same GUID; nothing was added.
    pub repeated: bool,
}

/// Why a command was not done. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The account is not in this group (any more).
    #[error("no such account")]
    NoSuchAccount,
    /// There is no such mailbox (any more).
    #[error("no such mailbox")]
    NoSuchMailbox,
    /// The name, address or id is taken.
    #[error("already exists")]
    AlreadyExists,
    /// No such object (domain, alias, node, token, entry).
    #[error("no such object: {0}")]
    NoSuchObject(String),
    /// INBOX cannot be deleted.
    #[error("INBOX cannot be deleted")]
    InboxStays,
    /// A mailbox cannot be moved below itself.
    #[error("a mailbox cannot be renamed to below itself")]
    IntoItself,
    /// A new name would break the rules for names (too long, too deep).
    #[error("a mailbox name would break a limit: {0}")]
    BadName(String),
    /// The account is full.
    #[error("over quota")]
    OverQuota,
    /// A limit of [`core_types::limits`] would be passed; its name.
    #[error("limit reached: {0}")]
    Limit(String),
    /// The object is still in use; by what.
    #[error("in use: {0}")]
    InUse(String),
    /// The token is spent, expired or unknown.
    #[error("the token is spent, expired or unknown")]
    BadToken,
    /// The same op id came with another content: a defect of its maker.
    #[error("the same op id came with other content")]
    OpIdReused,
    /// The op's memory is gone: it was declared settled before.
    #[error("the op was declared settled before")]
    AlreadySettled,
    /// The op does not belong into this kind of group, or its values do not fit together.
    #[error("invalid op: {0}")]
    Invalid(String),
    /// It is asked of a survivor, and a majority of the group has to decide it.
    #[error("needs the majority of the group's replicas")]
    NeedsMajority,
    /// The account takes no changes for a moment, since it goes to another group. The number changes as long as somebody is at work on that.
    #[error("the account is about to go to another group")]
    Held(u64),
    /// The account lives in that group.
    #[error("the account lives in group {0} now")]
    Moved(GroupId),
    /// The cluster's feature level is below this one. The op was not proposed.
    #[error(
        "this feature needs feature level {0}: install this version of everpost on every node, then run \
         `everpost cluster upgrade`"
    )]
    NeedsLevel(u32),
    /// The condition of the change at this index of a `ChangeRecords` does not hold.
    #[error("the record was changed meanwhile; read it again and retry")]
    RecordConflict(u32),
    /// The condition of a `Conditional` does not hold.
    #[error("the account was changed meanwhile; read it again and retry")]
    StateChanged,
}

/// What changed, for those who watch. Not part of the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A mailbox changed: messages, flags, or its name; or it is gone.
    Mailbox {
        /// Whose.
        account: AccountId,
        /// Which.
        mailbox: MailboxGuid,
        /// Its HIGHESTMODSEQ now.
        highest_modseq: ModSeq,
    },
    /// The account's list of mailboxes, its subscriptions or its records changed.
    MailboxList {
        /// Whose.
        account: AccountId,
    },
    /// A blob is referred to by this group, and was not before.
    BlobAdded {
        /// The blob.
        blob: BlobId,
        /// Who is said to hold it.
        holders: Vec<NodeId>,
    },
    /// No row of this group refers to the blob any more.
    BlobReleased(BlobId),
    /// A message for the manifest.
    Manifest(ManifestEntry),
    /// Something of the queue changed.
    Queue,
    /// Something of the directory changed.
    Directory,
    /// An account's row or records in the directory changed.
    DirectoryAccount(AccountId),
    /// The state was replaced as a whole, by another replica's: whoever watches looks at everything anew. No command has it.
    Replaced,
}

/// One line of a group's plain-text manifest, from which mailboxes can be rebuilt when everything else is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestEntry {
    /// See [`crate::manifest`].
    pub line: String,
}
