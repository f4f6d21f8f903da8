//! What can be asked of a group: commands, as they stand in the log.

mod append;
mod properties;
mod sites;
mod submit;

pub use append::{Append, AppendedMessage};
pub use properties::Properties;
pub use sites::SiteOp;
pub use submit::Submit;

use core_types::{
    AccountId, Address, BlobId, Domain, EmailId, Flags, GroupId, Incarnation, Keyword, MailboxGuid, MailboxName,
    MessageGuid, ModSeq, NodeId, OpId, QueueId, SiteId, UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::island::{IslandId, QueuePart};
use crate::records::{DirectoryChange, RecordBatch};
use crate::relocation::Step;
use crate::rows::{
    Credential, Exit, Forwarding, ListRow, NodeDuty, NodeUplink, Posting, QueueEntry, QueueEntryV1, RecipientState,
    Secret, SpecialUse,
};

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

/// What can be asked of the directory group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryOp {
    /// The first entry of a cluster's life.
    FoundCluster {
        /// 128 random bits.
        cluster: u128,
        /// The certificate authority's certificate (DER).
        #[serde(with = "serde_bytes")]
        ca_certificate: Vec<u8>,
        /// Its private key (PKCS#8 DER); whoever has the directory can certify nodes.
        #[serde(with = "serde_bytes")]
        ca_key: Vec<u8>,
        /// The first site.
        site: SiteId,
        /// The site's name.
        site_name: String,
        /// How many mailbox groups the site gets; their ids are 1 to this number.
        mailbox_groups: u32,
    },
    /// Announces a node that may join with a token.
    AddJoinToken {
        /// The public key that the token's secret gives (Ed25519, 32 octets).
        token_key: [u8; 32],
        /// The site that the node joins.
        site: SiteId,
        /// The name that the node will have.
        name: String,
        /// Until when the token is good.
        expires: UnixMillis,
    },
    /// Spends a token: its key gets the next node id. The same key again gets the same answer; another is refused.
    JoinNode {
        /// The token's public key.
        token_key: [u8; 32],
        /// The node's own public key (Ed25519).
        node_key: [u8; 32],
        /// Where its cluster port is reached, `host:port`.
        address: String,
    },
    /// Adds the first node, without a token. Only while there is none.
    AddFirstNode {
        /// The site.
        site: SiteId,
        /// Its name.
        name: String,
        /// Its public key (Ed25519).
        node_key: [u8; 32],
        /// Where its cluster port is reached, `host:port`.
        address: String,
    },
    /// A node's cluster port is reached elsewhere now.
    SetNodeAddress {
        /// The node.
        node: NodeId,
        /// `host:port`
        address: String,
    },
    /// Sets which nodes hold replicas of a group; the group's leader brings its membership there.
    SetPlacement {
        /// The group.
        group: GroupId,
        /// Those that vote.
        voters: Vec<NodeId>,
        /// Those that only follow.
        learners: Vec<NodeId>,
    },
    /// Adds a domain of ours.
    AddDomain {
        /// The domain.
        domain: Domain,
    },
    /// Removes a domain. Refused while an account or alias is in it.
    RemoveDomain {
        /// The domain.
        domain: Domain,
    },
    /// Adds an account; its mailboxes are made in its group afterwards.
    AddAccount {
        /// Its id.
        account: AccountId,
        /// Its address, which is also its login name.
        address: Address,
        /// The mailbox group it lives in; `None`: the one of the first site with the fewest accounts.
        group: Option<GroupId>,
        /// How it logs in.
        credential: Credential,
        /// Octets it may keep; `None` for no limit.
        quota_bytes: Option<u64>,
    },
    /// The account's mailboxes are there: from now on it takes mail and logs in.
    ActivateAccount {
        /// The account.
        account: AccountId,
    },
    /// Sets how an account logs in.
    SetCredential {
        /// The account.
        account: AccountId,
        /// The new credential.
        credential: Credential,
    },
    /// Removes an account's entry: it takes no mail and does not log in from now on.
    RemoveAccount {
        /// The account.
        account: AccountId,
    },
    /// Sets an alias: mail to `address` goes to all targets.
    SetAlias {
        /// The alias; no account has it.
        address: Address,
        /// Where its mail goes, at least one.
        targets: Vec<Address>,
    },
    /// Removes an alias.
    RemoveAlias {
        /// The alias.
        address: Address,
    },
    /// Sets or (with `None`) clears a cluster-wide setting.
    SetSetting {
        /// Its name.
        name: String,
        /// Its value.
        value: Option<String>,
    },
    /// Says what a node's replicas are for. Refused when too few other nodes could take its places, unless forced.
    SetNodeDuty {
        /// The node.
        node: NodeId,
        /// Its duty from now on.
        duty: NodeDuty,
    },
    /// Removes a node: its certificate is refused from now on, and its id never used again. Refused while it is to vote
    /// anywhere, or is not leaving; when forced, only where it is the last voter.
    RemoveNode {
        /// The node.
        node: NodeId,
        /// Remove it from the groups in which it votes, too.
        forced: bool,
    },
    /// [`DirectoryOp::SetPlacement`], if the voters that are to be are still these.
    ChangePlacement {
        /// The group.
        group: GroupId,
        /// The voters when the plan was made. From feature level 6 the learners may follow, and then must match too.
        expected: Vec<NodeId>,
        /// Those that are to vote.
        voters: Vec<NodeId>,
        /// Those that are only to follow.
        learners: Vec<NodeId>,
    },
    /// Has a voter give its place to another node, by an administrator's wish: the group is pinned.
    MoveVoter {
        /// The group.
        group: GroupId,
        /// It votes, and is only to follow.
        from: NodeId,
        /// It is to vote.
        to: NodeId,
    },
    /// Says whether a group stays where it is while the others are spread evenly.
    PinGroup {
        /// The group.
        group: GroupId,
        /// Whether it stays.
        pinned: bool,
    },
    /// Sets where an account's mail goes, or (with `None`) ends that.
    SetForwarding {
        /// The account.
        account: AccountId,
        /// Where to.
        forwarding: Option<Forwarding>,
    },
    /// Adds a distribution list. No account or alias has its address, and its owner is in a domain of ours.
    AddList(ListRow),
    /// Changes a distribution list.
    ChangeList {
        /// The list.
        address: Address,
        /// What changes.
        change: ListChange,
    },
    /// Removes a distribution list.
    RemoveList {
        /// The list.
        address: Address,
    },
    /// Says who gets the mail of a domain that nobody else gets.
    SetCatchAll {
        /// The domain.
        domain: Domain,
        /// Who; nobody with `None`.
        target: Option<Address>,
    },
    /// Writes down that a mailbox group begins another life from one replica, since its majority was lost for good: that node is
    /// its only voter, and the others follow.
    RecoverGroup {
        /// The group.
        group: GroupId,
        /// Its life from now on; above the one that is known.
        incarnation: Incarnation,
        /// The life that ended.
        ended: Incarnation,
        /// The node whose replica was left.
        by: NodeId,
        /// Up to which entry of the ended life everything was there.
        applied: u64,
    },
    /// Adds a site. Its mailbox groups begin with its first node.
    AddSite {
        /// Its name.
        name: String,
        /// How many mailbox groups it gets.
        mailbox_groups: u32,
    },
    /// Removes a site. Refused while it has a node or an account.
    RemoveSite {
        /// The site.
        site: SiteId,
    },
    /// A mailbox group has begun: from now on accounts may live in it.
    GroupFounded {
        /// The group.
        group: GroupId,
        /// The node that began it.
        by: NodeId,
    },
    /// Says by which uplinks a node is reached from other sites, in place of what was said before.
    SetUplinks {
        /// The node.
        node: NodeId,
        /// Its uplinks, the preferred one first; none where it has no way of its own to other sites.
        uplinks: Vec<NodeUplink>,
    },
    /// Has an account live in another mailbox group. Its mail is brought there while it is used.
    RelocateAccount {
        /// The account.
        account: AccountId,
        /// The group.
        to: GroupId,
        /// Drawn for this move: what is said of another one is not taken for it.
        number: u64,
    },
    /// Has it stay where it is. Refused when it lives there already.
    StopRelocation {
        /// The account.
        account: AccountId,
    },
    /// The account lives in the other group.
    AccountRelocated {
        /// The account.
        account: AccountId,
        /// Of which move.
        number: u64,
    },
    /// Nothing of the account is left where it does not live.
    RelocationEnded {
        /// The account.
        account: AccountId,
        /// Of which move.
        number: u64,
    },
    /// Has what crosses sites sealed with another key from now on.
    RotateSealKey {
        /// The key.
        secret: Secret,
    },
    /// Says by which uplinks of a node mail may leave for other domains, in place of what was said before.
    SetExits {
        /// The node.
        node: NodeId,
        /// The preferred one first.
        exits: Vec<Exit>,
    },
    /// Mirrors, home sites, and the end of a site.
    Site(SiteOp),
    /// Says whether mail gets in by the uplinks of a node, in place of what was said before.
    SetInlets {
        /// The node.
        node: NodeId,
        /// Those of which it is known.
        inlets: Vec<crate::rows::Inlet>,
    },
    /// Writes and deletes records of the directory in order, all or none.
    ChangeRecords(Vec<DirectoryChange>),
    /// Merges an account's password and restrictions with those that the directory has.
    ChangeLogin(Box<crate::directory::logins::LoginChange>),
    /// Gives an account another address, and makes the old one an alias.
    RenameAccount(Box<crate::directory::Rename>),
    /// [`DirectoryOp::SetSetting`] for each name and value, all or none.
    SetSettings(Vec<(String, Option<String>)>),
}

/// What changes of a distribution list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListChange {
    /// Another owner.
    pub owner: Option<Address>,
    /// Others may send to it.
    pub posting: Option<Posting>,
    /// Who comes; who is there already is passed over.
    pub add: Vec<Address>,
    /// Who goes, before the others come; who is not there is passed over.
    pub remove: Vec<Address>,
}
