//! The rows of the states, as they are stored and as readers get them. Every stored row begins with a version byte.

pub(crate) mod blob;
pub(crate) mod encoded;
mod mirror;
mod queue;
mod queue_v1;
mod recipients;
mod records;
mod recovery;
mod relocation;
mod uid_jumps;
mod wan;
pub(crate) mod wide;

pub use mirror::MirrorRow;
pub use queue::{Destination, QueueEntry, QueuedRecipient, RecipientState};
pub use queue_v1::QueueEntryV1;
pub use recipients::{Forwarding, ListRow, Posting, SentRow, SubmissionRow};
pub use records::{DirectoryRecordRow, RecordHeadRow, RecordRow, RecordScopeRow};
pub use recovery::{ForkAccountRow, ForkFlagsRow, RecoveredGroupRow, RecoveredRow, RecoveryRow};
pub use relocation::{ArrivingRow, ForwardedRow, LeavingRow, RelocationRow};
pub use uid_jumps::{AbsenceCounts, AbsencesRow};
pub use wan::{Exit, ExitsRow, Inlet, InletsRow, SealKeyRow, Secret};

use core_types::{
    AccountId, Address, BlobId, Domain, EmailId, Flags, GroupId, Incarnation, Keyword, MailboxGuid, MailboxName,
    MessageGuid, ModSeq, NodeId, QueueId, SiteId, Uid, UidValidity, UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::island::IslandId;
use crate::outcome::Outcome;

/// RFC 6154 and RFC 9979. `\All` and `\Flagged` are virtual mailboxes, which are not offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SpecialUse {
    /// `\Archive`
    Archive,
    /// `\Drafts`
    Drafts,
    /// `\Junk`
    Junk,
    /// `\Sent`
    Sent,
    /// `\Trash`
    Trash,
    /// `\Snoozed`
    Snoozed,
    /// `\Scheduled`
    Scheduled,
}

impl SpecialUse {
    /// The feature level that a node needs to decode it.
    #[must_use]
    pub const fn feature_level(self) -> u32 {
        match self {
            Self::Archive | Self::Drafts | Self::Junk | Self::Sent | Self::Trash => 1,
            Self::Snoozed | Self::Scheduled => core_types::feature_level::TIMED_MAILBOXES,
        }
    }
}

/// An account as its mailbox group knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountRow {
    /// The INBOX.
    pub inbox: MailboxGuid,
    /// The last UIDVALIDITY that was given to one of its mailboxes.
    pub uid_validity_last: UidValidity,
    /// Octets it may keep; `None` for no limit.
    pub quota_bytes: Option<u64>,
    /// Octets of its messages and records, retained ones not counted.
    pub used_bytes: u64,
    /// Number of its messages, retained ones not counted.
    pub message_count: u64,
    /// Number of its mailboxes.
    pub mailbox_count: u32,
    /// Number of names it is subscribed to.
    pub subscription_count: u32,
}

/// A mailbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailboxRow {
    /// Its identity.
    pub guid: MailboxGuid,
    /// Whose it is.
    pub account: AccountId,
    /// Its name now.
    pub name: MailboxName,
    /// RFC 6154.
    pub special_use: Option<SpecialUse>,
    /// RFC 9051 2.3.1.1
    pub uid_validity: UidValidity,
    /// The UID that the next message gets at least.
    pub uid_next: Uid,
    /// RFC 7162
    pub highest_modseq: ModSeq,
    /// Number of messages.
    pub message_count: u32,
    /// Number of messages without `\Seen`.
    pub unseen_count: u32,
    /// Number of messages with `\Deleted`.
    pub deleted_count: u32,
    /// Octets of its messages.
    pub size_bytes: u64,
    /// The keywords of its messages, and unused ones until [`crate::MailboxOp::DropKeywords`], in order.
    pub keywords: Vec<Keyword>,
    /// The greatest MODSEQ at which a message vanished that is not remembered any more; 0 when all are. Who asks for the
    /// changes since an older one has to take every UID that is not there for vanished.
    pub forgotten_modseq: ModSeq,
    /// The digest of its messages: a sum over them that does not depend on their order.
    pub digest: [u64; 4],
}

/// A message of a mailbox, without its structure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageRow {
    /// Its number in the mailbox. (Part of the key.)
    pub uid: Uid,
    /// Its identity.
    pub guid: MessageGuid,
    /// What its copies share.
    pub email_id: EmailId,
    /// Its bytes' name.
    pub blob: BlobId,
    /// Their number, with its [`crate::delivered_to`] field.
    pub size: u64,
    /// RFC 9051 2.3.3
    pub internal_date: UnixMillis,
    /// When it came into this mailbox (RFC 8514).
    pub save_date: UnixMillis,
    /// Its flags.
    pub flags: Flags,
    /// The last change's MODSEQ.
    pub modseq: ModSeq,
}

/// A change of a mailbox since some MODSEQ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The message came or its flags changed; the row as it is now.
    Message(MessageRow),
    /// The message left the mailbox.
    Vanished {
        /// Its UID.
        uid: Uid,
        /// Its identity.
        guid: MessageGuid,
        /// When, in changes.
        modseq: ModSeq,
    },
}

/// How an account logs in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credential {
    /// A PHC string of argon2id.
    Password(String),
    /// It does not.
    None,
}

/// The cluster as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRow {
    /// 128 random bits.
    pub cluster: u128,
    /// The certificate authority's certificate (DER).
    #[serde(with = "serde_bytes")]
    pub ca_certificate: Vec<u8>,
    /// Its private key (PKCS#8 DER).
    #[serde(with = "serde_bytes")]
    pub ca_key: Vec<u8>,
    /// The id that the next node gets: ids are never used again.
    pub next_node: NodeId,
}

/// A site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRow {
    /// Its id.
    pub site: SiteId,
    /// Its name.
    pub name: String,
}

/// A site that was removed. The row stays for ever: its number is never used again, nor those of its groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedSiteRow {
    /// Its id.
    pub site: SiteId,
    /// Its name; another site may have it now.
    pub name: String,
    /// The greatest of its groups.
    pub last_group: GroupId,
}

/// A mailbox group that has not begun yet. Nothing lives in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundingRow {
    /// The group.
    pub group: GroupId,
    /// The node that begins it, as its only voter; `None` while its site has no node.
    pub node: Option<NodeId>,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRow {
    /// Its id.
    pub node: NodeId,
    /// Where it stands.
    pub site: SiteId,
    /// Its name.
    pub name: String,
    /// Its public key (Ed25519).
    pub key: [u8; 32],
    /// Where its cluster port is reached, `host:port`.
    pub address: String,
}

/// An ISP link of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUplink {
    /// Its name, by which an administrator knows it.
    pub name: String,
    /// Where the node's cluster port is reached by it, `host:port`; `None` where nothing from outside gets in.
    pub address: Option<String>,
    /// Whether what crosses it is paid for: it is used only where no other one works.
    pub is_metered: bool,
}

/// The uplinks of a node that has any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UplinksRow {
    /// The node.
    pub node: NodeId,
    /// At least one, the preferred one first.
    pub uplinks: Vec<NodeUplink>,
}

/// What a node's replicas are for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeDuty {
    /// It votes where the plan wants it to.
    #[default]
    Active,
    /// It is to vote nowhere: others take its places. It follows all groups, and serves, until it is removed.
    Leaving {
        /// The node that takes its places where it can; any otherwise.
        heir: Option<NodeId>,
        /// Where nobody can take a place, the group goes on with fewer voters.
        forced: bool,
    },
}

/// A node that was removed. The row stays until the node itself comes back: nobody else gets its id, nor its key another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedNodeRow {
    /// The node.
    pub node: NodeId,
    /// Where it stood.
    pub site: SiteId,
    /// Its name; another node may have it now.
    pub name: String,
    /// Its public key (Ed25519), by which it is known when it comes back.
    pub key: [u8; 32],
    /// When it was removed, in op time or, where that lagged behind, by the clock of who asked for it.
    pub removed: UnixMillis,
    /// Whether it may come back, for some time, to hand in what it accepted while it was cut off.
    pub may_hand_in_islands: bool,
}

/// Where a group's replicas are to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRow {
    /// The group.
    pub group: GroupId,
    /// Its life.
    pub incarnation: Incarnation,
    /// The site it belongs to; `None` for the directory group.
    pub site: Option<SiteId>,
    /// Those that are to vote.
    pub voters: Vec<NodeId>,
    /// Those that are only to follow.
    pub learners: Vec<NodeId>,
    /// How many accounts live in it.
    pub account_count: u64,
}

/// A token with which a node may join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenRow {
    /// The public key that its secret gives.
    pub token_key: [u8; 32],
    /// The site that the node joins.
    pub site: SiteId,
    /// The name that the node will have.
    pub name: String,
    /// Until when it is good.
    pub expires: UnixMillis,
    /// Who spent it: the node's key and the id it got.
    pub spent: Option<([u8; 32], NodeId)>,
}

/// A domain of ours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainRow {
    /// The domain.
    pub domain: Domain,
    /// Accounts and aliases in it.
    pub address_count: u64,
}

/// An account as the directory knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryAccountRow {
    /// Its id.
    pub account: AccountId,
    /// Its address as it was written.
    pub address: Address,
    /// The group that holds its mailboxes.
    pub group: GroupId,
    /// How it logs in.
    pub credential: Credential,
    /// Octets it may keep; `None` for no limit.
    pub quota_bytes: Option<u64>,
    /// Its mailboxes are there.
    pub active: bool,
}

/// An alias.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasRow {
    /// The alias.
    pub address: Address,
    /// Where its mail goes.
    pub targets: Vec<Address>,
}

// What follows is the state's own memory; readers of mail see little of it.

/// What a group knows of itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMetaRow {
    /// The greatest op time so far; `None` before the first op.
    pub time: Option<UnixMillis>,
    /// The level at which `apply` works; 0 is the first format's, before any entry said so.
    pub feature_level: u32,
}

/// What the log says of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRow {
    /// The last episode in which it was lost; 0 for none.
    pub lost_episode: u64,
    /// Up to which log index it has applied everything and verified every blob; 0 for never.
    pub caught_up: u64,
}

/// The ops of one boot of one node that are not settled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpWindowRow {
    /// Everything below is settled: never asked for again.
    pub settled_below: u64,
    /// How many outcomes are remembered.
    pub remembered: u32,
    /// The greatest seq among them.
    pub greatest: u64,
    /// The op time of the last one.
    pub time: UnixMillis,
}

/// An op that was applied, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpRow {
    /// The hash of the op.
    pub digest: [u8; 32],
    /// Its outcome.
    pub outcome: Outcome,
}

/// An entry of a mailbox's change index, at (MODSEQ, UID).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeRow {
    /// The message is there, and that was its last change.
    Live,
    /// The message left.
    Vanished(MessageGuid),
}

/// Where a message of an account is, or where it was: a GUID is delivered once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GuidRow {
    /// It is there; or that mailbox was deleted with it.
    Live {
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Its UID there.
        uid: Uid,
    },
    /// It was expunged.
    Gone {
        /// The mailbox.
        mailbox: MailboxGuid,
        /// That mailbox's UIDVALIDITY.
        uid_validity: UidValidity,
        /// Its UID there.
        uid: Uid,
        /// When, in changes of the mailbox.
        modseq: ModSeq,
    },
}

/// An expunged message whose bytes are kept for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedRow {
    /// The account it belonged to.
    pub account: AccountId,
    /// The mailbox it was in.
    pub mailbox: MailboxGuid,
    /// When it was expunged, in op time.
    pub expunged: UnixMillis,
    /// The message as it was.
    pub message: MessageRow,
}

/// A mailbox that was deleted: the tombstone. Its messages still stand where they stood, and are let go with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedMailboxRow {
    /// The mailbox as it was, with its UIDNEXT and HIGHESTMODSEQ.
    pub mailbox: MailboxRow,
    /// When it was deleted, in op time.
    pub deleted: UnixMillis,
}

/// What `Prune` lets go of once it is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Prunable {
    /// The bytes of an expunged message.
    Retained(AccountId, MessageGuid),
    /// The memory that a message was delivered.
    Guid(AccountId, MessageGuid),
    /// The memory that a message left a mailbox.
    Vanished(MailboxGuid, ModSeq, Uid),
    /// A deleted mailbox with its messages.
    Mailbox(MailboxGuid),
    /// The memory that a queue entry was here.
    QueueGone(QueueId),
    /// The memory that what an island made of an account is merged.
    Merged(IslandId, AccountId),
    /// A piece of what an island made of an account, that was never merged.
    Staged(IslandId, AccountId, u32),
    /// The memory that what an island made of its queue is merged.
    MergedQueue(IslandId),
    /// The tombstone of a record, by the counter of its version.
    RecordTombstone(AccountId, u64),
    /// The records of a removed account.
    Records(AccountId),
    /// The flags that a message had when an incarnation ended.
    ForkFlags(AccountId, MessageGuid, Incarnation),
    /// The base for merging an account from an ended incarnation.
    ForkAccount(AccountId, Incarnation),
    /// The runs of a merged journal.
    JournalHistory(IslandId),
}
