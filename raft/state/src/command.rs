//! What can be asked of a group: commands, as they stand in the log.

mod accounts;
mod append;
mod directory;
mod properties;
mod sites;
mod submit;

pub use append::{Append, AppendedMessage};
pub use directory::{DirectoryOp, ListChange};
pub use properties::Properties;
pub use sites::SiteOp;
pub use submit::Submit;

use core_types::{
    AccountId, BlobId, EmailId, Flags, Incarnation, Keyword, MailboxGuid, MailboxName, MessageGuid, ModSeq, NodeId,
    OpId, QueueId, UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::island::{IslandId, QueuePart};
use crate::records::RecordBatch;
use crate::relocation::Step;
use crate::rows::{QueueEntry, QueueEntryV1, RecipientState, SpecialUse};

/// One entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Which attempt this is: a repeat with the same content is answered with the first one's outcome, and one with other
    /// content is refused.
    pub op_id: OpId,
    /// Every op of the same (node, boot) below this number is settled: its maker will never ask for it again, so its
    /// outcome may be forgotten.
    pub settled_below: u64,
    /// When the op was made, by its maker's clock, or, where the queue's worker made it, by the group's own time as that counts it on.
    /// The state machine's time is the greatest it has seen, and never steps further than
    /// [`core_types::limits::OP_TIME_STEP_MAX`] at once.
    pub time: UnixMillis,
    /// What to do.
    pub op: Op,
}

/// A deterministic change of a group's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// For mailbox groups.
    Mailbox(MailboxOp),
    /// For the directory group.
    Directory(DirectoryOp),
    /// For every group: what it says of its own replicas.
    Group(GroupOp),
}

/// Entries that a group writes about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupOp {
    /// The leader had no round trip with this replica for a third of `survivor_after`; stands in the log before anything
    /// that was proposed or answered since.
    ReplicaLost {
        /// Which replica.
        replica: NodeId,
        /// Counts the losses of this replica; a successful append ends an episode.
        episode: u64,
    },
    /// The replica has applied everything up to an index and verified every blob that it refers to.
    CaughtUp {
        /// Which replica.
        replica: NodeId,
        /// The log index.
        index: u64,
    },
    /// From here on `apply` works at this level. Proposed once all replicas know it.
    FeatureLevel {
        /// The level, 1 for the first.
        level: u32,
    },
    /// Gives the replica the lowest free slot, if it has none.
    AssignSlot {
        /// Which replica.
        replica: NodeId,
    },
    /// Frees the slot of a replica that was removed and whose islands are merged.
    FreeSlot {
        /// Which replica.
        replica: NodeId,
    },
    /// The group goes on without a voter that may have an island. Each mailbox's UIDs jump at its next message.
    ReplicaAbsent {
        /// Which replica.
        replica: NodeId,
    },
    /// An absent voter is back and has nothing to merge. Mailboxes that have not jumped yet need not.
    ReplicaReturned {
        /// Which replica.
        replica: NodeId,
        /// The number of the absence that ends.
        absence: u64,
    },
    /// An absent replica is no longer a voter. Each mailbox's UIDs jump further at its next message, however late.
    ReplicaGivenUp {
        /// Which replica.
        replica: NodeId,
    },
}

/// What can be asked of a mailbox group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MailboxOp {
    /// Makes an account's mailboxes. `AlreadyExists` if the account is there.
    CreateAccount {
        /// The account.
        account: AccountId,
        /// The GUID of its INBOX.
        inbox: MailboxGuid,
        /// Further mailboxes to begin with; the account is subscribed to them and to INBOX.
        mailboxes: Vec<(MailboxName, MailboxGuid, Option<SpecialUse>)>,
        /// Octets it may keep; `None` for no limit.
        quota_bytes: Option<u64>,
    },
    /// Removes an account with everything in it. Its messages are retained as expunged ones are.
    RemoveAccount {
        /// The account.
        account: AccountId,
    },
    /// Sets or lifts an account's quota.
    SetQuota {
        /// The account.
        account: AccountId,
        /// Octets; `None` for no limit.
        quota_bytes: Option<u64>,
    },
    /// Adds one message to mailboxes of one or several accounts: a delivery or an APPEND.
    Deliver(Delivery),
    /// Changes flags. Messages that are not in the mailbox (any more) are passed over.
    StoreFlags {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Which messages.
        messages: Vec<MessageGuid>,
        /// How `flags` is meant.
        change: FlagChange,
        /// The flags.
        flags: Flags,
        /// RFC 7162: leave out messages whose MODSEQ is above this.
        unchanged_since: Option<ModSeq>,
    },
    /// Copies messages within the account, all or none. The copies keep flags, internal date and EmailId.
    Copy {
        /// The account.
        account: AccountId,
        /// The mailbox they are in.
        from: MailboxGuid,
        /// The mailbox they go to.
        to: MailboxGuid,
        /// Which messages, in the order in which they get their UIDs.
        messages: Vec<MessageGuid>,
        /// The copies' GUIDs are [`MessageGuid::derive`]d with this.
        seed: [u8; 16],
    },
    /// Moves messages within the account (RFC 6851), all or none; they keep their GUIDs.
    Move {
        /// The account.
        account: AccountId,
        /// The mailbox they are in.
        from: MailboxGuid,
        /// The mailbox they go to.
        to: MailboxGuid,
        /// Which messages, in the order in which they get their UIDs.
        messages: Vec<MessageGuid>,
    },
    /// Expunges messages; those that are not in the mailbox (any more) are passed over.
    Expunge {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Which messages.
        messages: Vec<MessageGuid>,
        /// Only those that have `\Deleted` when the op is applied.
        only_deleted: bool,
    },
    /// Makes a mailbox, and its superiors where they are missing (RFC 9051 6.3.4).
    CreateMailbox {
        /// The account.
        account: AccountId,
        /// Its name.
        name: MailboxName,
        /// Its GUID; those of missing superiors are derived from it.
        guid: MailboxGuid,
        /// RFC 6154.
        special_use: Option<SpecialUse>,
    },
    /// Deletes a mailbox with its messages; not INBOX. Mailboxes below it stay.
    DeleteMailbox {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
    },
    /// Renames a mailbox and all below it. For INBOX: moves its messages into a new mailbox (RFC 9051 6.3.6).
    RenameMailbox {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Its new name; superiors that are missing are made.
        to: MailboxName,
        /// The GUID of the new mailbox when INBOX is renamed; those of missing superiors are derived from it.
        new_guid: MailboxGuid,
    },
    /// Subscribes to a name, which need not exist, or ends it.
    Subscribe {
        /// The account.
        account: AccountId,
        /// The name.
        name: MailboxName,
        /// `false` ends it.
        subscribed: bool,
    },
    /// Takes an entry into the queue, in the form that it had before there were destinations: [`MailboxOp::EnqueueAll`].
    Enqueue(Box<QueueEntryV1>),
    /// A node is about to try the recipients of an entry that are due.
    AttemptStarted {
        /// The entry.
        entry: QueueId,
        /// The node that tries.
        node: NodeId,
        /// Until when nobody else may try.
        deadline: UnixMillis,
    },
    /// What came of an attempt. An entry whose recipients are all settled is removed.
    AttemptFinished {
        /// The entry.
        entry: QueueId,
        /// The new state of recipients, by their index in the entry.
        results: Vec<(u32, RecipientState)>,
        /// When to try the rest again.
        next_attempt: UnixMillis,
    },
    /// An administrator's word on an entry.
    QueueControl {
        /// The entry.
        entry: QueueId,
        /// What to do with it.
        action: QueueAction,
    },
    /// Lets go of what is past its time: retained messages, tombstones, memories of deliveries. At most `limit` rows, so
    /// that one op stays short; repeated until nothing is left.
    Prune {
        /// Rows at most.
        limit: u32,
    },
    /// Takes all entries of a message into the queue, or none. Each is idempotent by its id.
    EnqueueAll(Vec<QueueEntry>),
    /// Puts off entries whose destination is known not to answer, as if each had been tried. Those that are gone, held, or tried
    /// now are passed over.
    Postpone {
        /// The entries, at most [`core_types::limits::QUEUE_POSTPONED_MAX`].
        entries: Vec<QueueId>,
        /// What is wrong with the destination.
        reason: String,
        /// When to try them.
        next_attempt: UnixMillis,
    },
    /// The sender of an entry was told that it is delayed.
    DelayTold {
        /// The entry.
        entry: QueueId,
    },
    /// A node that restarted says which attempts it does not go on with: nobody has to wait for their deadlines. What an older
    /// program held until mail could be relayed is let go, too.
    AbandonAttempts {
        /// The node.
        node: NodeId,
        /// The entries, at most [`core_types::limits::QUEUE_POSTPONED_MAX`]; those that it does not try are passed over.
        entries: Vec<QueueId>,
    },
    /// Counts recipients to whom an account is about to send, unless they are more than it may send to at a time.
    CountRecipients {
        /// The account.
        account: AccountId,
        /// How many.
        recipients: u32,
        /// To how many it may send within [`core_types::limits::SUBMISSION_WINDOW`].
        limit: u32,
    },
    /// [`MailboxOp::DeleteMailbox`] while the mailbox has the name by which it was found; `NoSuchMailbox` otherwise.
    DeleteNamed {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Its name.
        name: MailboxName,
    },
    /// [`MailboxOp::RenameMailbox`] while the mailbox has the name by which it was found; `NoSuchMailbox` otherwise.
    RenameNamed {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Its name.
        name: MailboxName,
        /// Its new name.
        to: MailboxName,
        /// As there.
        new_guid: MailboxGuid,
    },
    /// On an island: records that these mailboxes are shown to a client.
    Show {
        /// The mailboxes. Those that do not exist are skipped.
        mailboxes: Vec<MailboxGuid>,
    },
    /// Stores a piece of an island's changes to an account. It is invisible until [`MailboxOp::MergeIsland`].
    StageIsland {
        /// Which island.
        island: IslandId,
        /// The account.
        account: AccountId,
        /// Which piece, from 0.
        piece: u32,
        /// A piece of [`crate::island::IslandAccount::encode`], at most [`core_types::limits::ISLAND_PIECE_BYTES`].
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// Merges an island's staged changes to an account, atomically and only once.
    MergeIsland {
        /// Which island.
        island: IslandId,
        /// The account.
        account: AccountId,
        /// How many pieces there are.
        pieces: u32,
        /// [`crate::island::IslandAccount::revision`]. An island that has changed since a merge is merged again.
        revision: u64,
    },
    /// [`MailboxOp::EnqueueAll`] for entries that other nodes may have too, from an earlier proposal or in their spool.
    /// An island sends them only after the queue takeover.
    EnqueueShared(Vec<QueueEntry>),
    /// On an island: marks all queue entries as shared, before the queue is merged.
    ShareQueue,
    /// Merges at most [`core_types::limits::QUEUE_POSTPONED_MAX`] entries of an island's queue. It can be repeated.
    MergeQueue {
        /// Which island.
        island: IslandId,
        /// The entries. After the last part, a submission of the same or an earlier revision changes nothing.
        part: QueuePart,
    },
    /// A step on an account's way from one group to another.
    Relocate(Box<Step>),
    /// On a successor's island: continues the island of a survivor that has gone silent.
    TakeOver {
        /// That island.
        island: IslandId,
        /// The revision of its accounts, as far as it was replicated to this node.
        revision: u64,
    },
    /// Writes and deletes records of an account, all or none.
    ChangeRecords(RecordBatch),
    /// Removes keywords that no message has from a mailbox's list. The proposer has read the messages. Only the later
    /// changes are checked here, and the op is refused if they are more than
    /// [`core_types::limits::MESSAGES_PER_OP_MAX`].
    DropKeywords {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// The keywords. Those that a message changed after `since` has stay.
        keywords: Vec<Keyword>,
        /// The mailbox's HIGHESTMODSEQ before the proposer read the messages.
        since: ModSeq,
    },
    /// Adds messages to one mailbox and may expunge another message, all or none.
    Append(Append),
    /// A step of a restore or an import, which may keep the source's UIDs.
    Load(crate::load::Load),
    /// Restores, drops or prunes deleted mail.
    Retention(crate::retention::Retention),
    /// One step of the merge of a large account.
    MergeStep(crate::island::MergeStep),
    /// Extends the leases that a node still holds.
    RenewAttempts {
        /// The node.
        node: NodeId,
        /// At most [`core_types::limits::QUEUE_POSTPONED_MAX`] entries.
        entries: Vec<QueueId>,
        /// Their new end, relative to the command's time.
        deadline: UnixMillis,
    },
    /// As [`Self::QueueControl`], but refused unless the entry is still held for this reason.
    ControlHeld {
        /// The entry.
        entry: QueueId,
        /// What to do.
        action: QueueAction,
        /// The reason that the proposer has read.
        reason: String,
    },
    /// [`MailboxOp::Deliver`] where each target gets its own [`crate::delivered_to`] field. A target whose account cannot
    /// record the address is refused with [`crate::Refusal::RecordConflict`].
    DeliverAddressed {
        /// The message without the field.
        delivery: Delivery,
        /// The address of each target, unless it needs no field.
        addresses: Vec<Option<String>>,
    },
    /// [`MailboxOp::Deliver`] that is refused with `NoSuchMailbox` unless each target's mailbox has this name.
    DeliverNamed(Delivery, MailboxName),
    /// Counts a message's recipients and queues it.
    Submit(Submit),
    /// Lets new messages join the threads of older mail.
    LinkThreads(crate::threads::Backfill),
    /// Gives a mailbox a special use, which the account's other mailboxes lose, or removes its use.
    SetSpecialUse(AccountId, MailboxGuid, Option<SpecialUse>),
    /// A client's change that depends on the account's state, and reports that state before and after it.
    Conditional(Box<crate::fingerprint::Conditional>),
    /// [`MailboxOp::DeleteMailbox`] that is refused with `InUse` while a message there lacks `\Deleted`.
    DeleteEmpty {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
    },
    /// Reserves the id under which a journal is merged: see [`crate::island::JournalHistory::branch`].
    ClaimIsland(IslandId, crate::island::JournalHistory),
    /// Makes the UID jump that is due in a mailbox, if any, without waiting for its next message.
    JumpUids(AccountId, MailboxGuid),
}

/// What to do with flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlagChange {
    /// `FLAGS`
    Replace,
    /// `+FLAGS`
    Add,
    /// `-FLAGS`
    Remove,
}

/// An administrator's word on a queue entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueAction {
    /// Do not try until released.
    Hold,
    /// Try again as if it had just come.
    Release,
    /// Forget it, without a notice to anybody.
    Drop,
    /// Try it now, whatever is known of its destination.
    Retry,
}

/// One message for one or several mailboxes of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The message.
    pub message: NewMessage,
    /// Where its bytes are.
    pub receipts: Receipts,
    /// Who gets it. Each is applied or refused by itself.
    pub targets: Vec<DeliveryTarget>,
    /// Whether a target over its quota is refused (APPEND, LMTP) or gets it all the same (SMTP, whose recipient was
    /// accepted at RCPT).
    pub enforce_quota: bool,
}

/// A message that is about to become an entry of mailboxes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMessage {
    /// Its bytes' name.
    pub blob: BlobId,
    /// Their number.
    pub size: u64,
    /// What all its copies share.
    pub email_id: EmailId,
    /// RFC 9051 2.3.3.
    pub internal_date: UnixMillis,
    /// Envelope, part tree, preview: made by the crate `mime`, opaque here, a versioned cache. Empty when it would be
    /// larger than [`core_types::limits::STRUCTURE_BYTES_MAX`]; it is then made from the blob when asked for.
    #[serde(with = "serde_bytes")]
    pub structure: Vec<u8>,
}

/// One mailbox that a message goes to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryTarget {
    /// The account.
    pub account: AccountId,
    /// The entry's GUID, made at the end of data: the same GUID is delivered once, however often it is asked for.
    pub guid: MessageGuid,
    /// The mailbox; `None` for INBOX.
    pub mailbox: Option<MailboxGuid>,
    /// Its first flags.
    pub flags: Flags,
}

/// Which replicas hold a blob durably, as its maker knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipts {
    /// Under which incarnation of the group the blob was put.
    pub incarnation: Incarnation,
    /// The log index of the membership that the putter saw. Another one at the leader: `StaleMembership`.
    pub membership_index: u64,
    /// The voters that made it durable.
    pub nodes: Vec<NodeId>,
    /// The voters that refused or did not answer within [`core_types::limits::BLOB_PUT_TIMEOUT`], this put or one shortly before
    /// it.
    pub skipped: Vec<NodeId>,
}

impl Receipts {
    /// Of a group with so many voters this many have to hold a blob, whatever the others do: never fewer than two, where there
    /// are two. Two voters commit nothing without each other, so that this refuses nothing that could be acknowledged.
    #[must_use]
    pub const fn copies_least(voters: usize) -> usize {
        if voters >= 2 { 2 } else { 1 }
    }
}
