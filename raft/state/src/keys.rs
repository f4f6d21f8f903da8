//! The keys of the states: where each row stands.
//!
//! Keys are logical: the crate `raft` puts the group and its incarnation in front of them and keeps its own rows beside
//! them. Each begins with a byte that names its space; numbers are big-endian, so that the order of the bytes is the
//! order of the values; at most the last part has a variable length.
//!
//! | space | key behind it | row |
//! | --- | --- | --- |
//! | 01 | | [`crate::rows::GroupMetaRow`] |
//! | 02 | | the group's digest, [`crate::digest::Digest`]; the only row it does not cover |
//! | 03 | slot (1) | the replica that holds the slot, a node id |
//! | 04 | node (8) | [`crate::rows::ReplicaRow`] |
//! | 05 | node (8) boot (16) | [`crate::rows::OpWindowRow`] |
//! | 06 | node (8) boot (16) seq (8) | [`crate::rows::OpRow`] |
//! | 07 | incarnation (4) | [`crate::rows::RecoveryRow`]: how that life of the group began |
//! | 08 | incarnation (4) term (8) | [`crate::history::TermRow`] |
//! | 0E | | [`crate::rows::AbsencesRow`] |
//! | 0F | mailbox (16) | [`crate::rows::AbsenceCounts`]: the absences that its UIDs have jumped over |
//! | 10 | account (16) | [`crate::rows::AccountRow`] |
//! | 11 | mailbox (16) | [`crate::rows::MailboxRow`] |
//! | 12 | account (16) name | the GUID of the mailbox of that name |
//! | 13 | account (16) name | a subscription |
//! | 14 | mailbox (16) uid (4) | [`crate::rows::MessageRow`] |
//! | 15 | mailbox (16) modseq (8) uid (4) | [`crate::rows::ChangeRow`]: what changed last at that MODSEQ |
//! | 16 | account (16) message (16) | [`crate::rows::GuidRow`]: where a message is, or that it was here |
//! | 17 | account (16) message (16) | [`crate::rows::RetainedRow`] |
//! | 18 | mailbox (16) | [`crate::rows::DeletedMailboxRow`]; its messages still stand in 14, 15 and 16 |
//! | 19 | blob (32) | how many rows of 14, 17, 1B and 31 refer to the blob |
//! | 1A | blob (32) | the message's structure, for as long as the blob is referred to |
//! | 1B | queue id (16) | [`crate::rows::QueueEntry`] |
//! | 1C | due (8) queue id (16) | an entry that is not held, by when it is due |
//! | 1D | queue id (16) | an entry that was here |
//! | 1E | due (8) kind (1) and what it names | what `Prune` lets go of, and when: [`crate::rows::Prunable`], or a list of them |
//! | 1F | account (16) | [`crate::rows::SubmissionRow`]: to how many recipients the account sent lately |
//! | 20 | account (16) mailbox (16) | on an island only: [`crate::island::NoteRow`] |
//! | 21 | account (16) | on an island only: something of the account changed |
//! | 22 | node (8) fork (8) number (4) account (16) | what an island made of the account is merged, up to that many ops |
//! | 23 | node (8) fork (8) number (4) account (16) piece (4) | a piece of it that waits to be merged |
//! | 24 | mailbox (16) incarnation (4) | [`crate::rows::RecoveredRow`]: what the mailbox was when that life of the group ended |
//! | 25 | queue id (16) | on an island only: something was done with the entry; whether nobody else can have it |
//! | 26 | node (8) fork (8) number (4) | what an island made of its queue is merged, up to that many ops |
//! | 27 | account (16) | [`crate::rows::LeavingRow`]: the account goes to another group, or went there |
//! | 28 | account (16) | [`crate::rows::ArrivingRow`]: the account comes from another group, and nobody sees it here yet |
//! | 29 | account (16) mailbox (16) | rows of that mailbox have come |
//! | 2A | account (16) message (16) | on an island only: [`crate::island::SharedFlagsRow`] |
//! | 2B | account (16) mailbox (16) | on an island only: [`crate::island::SharedNameRow`] |
//! | 2C | account (16) name | on an island only: [`crate::island::SharedSubscriptionRow`] |
//! | 2D | mailbox (16), uid (first 3) | a block of flag ranges (`ranges`); without the UID, a MODSEQ that none of them exceeds |
//! | 2E | account (16) mailbox (16) | on an island only: [`crate::island::SpecialUseRow`] |
//! | 2F | node (8) fork (8) number (4) | [`crate::island::JournalHistory`] |
//! | 30 | account (16) | [`crate::rows::RecordHeadRow`] |
//! | 31 | account (16) kind 00 name | [`crate::rows::RecordRow`] |
//! | 32 | account (16) counter (8) | the [`RecordKey`] of the record whose version has that counter |
//! | 33 | account (16) uidvalidity (4) name | [`crate::load::LoadRow`] |
//! | 34 | account (16) message (16) incarnation (4) | [`crate::rows::ForkFlagsRow`] |
//! | 35 | account (16) incarnation (4) | [`crate::rows::ForkAccountRow`] |
//! | 36 | account (16) number (8) | [`crate::rows::ForwardedRow`] |
//! | 37 | account (16) number (8) piece (4) | a piece of its changes |
//! | 3A | account (16) bucket (2) | keys of message ids, each with its thread ([`crate::threads`]) |
//! | 3B | account (16) email (16) | [`crate::threads::JoinedRow`] |
//! | 3C | blob (32), a key of 3B | that row goes with the blob |
//! | 3D | account (16) | the account waits for a [`crate::threads::Backfill`] |
//! | 3E | mailbox (16) | [`crate::resync::ResyncRow`] |
//! | 40 | | [`crate::rows::ClusterRow`] |
//! | 41 | site (2) | [`crate::rows::SiteRow`] |
//! | 42 | node (8) | [`crate::rows::NodeRow`] |
//! | 43 | group (4) | [`crate::rows::GroupRow`] |
//! | 44 | domain | [`crate::rows::DomainRow`] |
//! | 45 | account (16) | [`crate::rows::DirectoryAccountRow`] |
//! | 46 | domain 00 local part, folded | the account of that address |
//! | 47 | domain 00 local part, folded | [`crate::rows::AliasRow`] |
//! | 48 | token key (32) | [`crate::rows::JoinTokenRow`] |
//! | 49 | name | a setting's value |
//! | 4A | node (8) | [`crate::rows::NodeDuty`], where it is another than [`crate::rows::NodeDuty::Active`] |
//! | 4B | node (8) | [`crate::rows::RemovedNodeRow`] |
//! | 4C | group (4) | the group was placed by hand: a group id |
//! | 4D | account (16) | [`crate::rows::Forwarding`] |
//! | 4E | domain 00 local part, folded | [`crate::rows::ListRow`] |
//! | 4F | domain | who gets the domain's mail that nobody else gets, an address |
//! | 50 | group (4) incarnation (4) | [`crate::rows::RecoveredGroupRow`] |
//! | 51 | group (4) | [`crate::rows::FoundingRow`]: the group has not begun yet |
//! | 52 | site (2) | [`crate::rows::RemovedSiteRow`] |
//! | 53 | node (8) | [`crate::rows::UplinksRow`] |
//! | 54 | account (16) | [`crate::rows::RelocationRow`] |
//! | 55 | version (4) | [`crate::rows::SealKeyRow`] |
//! | 56 | node (8) | [`crate::rows::ExitsRow`] |
//! | 57 | node (8) | [`crate::rows::InletsRow`] |
//! | 58 | group (4) | [`crate::rows::MirrorRow`] |
//! | 59 | domain | the site at which its new accounts live |
//! | 60 | scope | [`crate::rows::RecordScopeRow`]; a scope is 00, or 01 domain 00, or 02 account (16) |
//! | 61 | scope, kind 00 name | [`crate::rows::DirectoryRecordRow`] |
//!
//! Not here: what is in the rows ([`crate::rows`]).

mod class;

use core_types::kv::prefix_end;
use core_types::{
    AccountId, Address, BlobId, Domain, EmailId, GroupId, Incarnation, MailboxGuid, MailboxName, MessageGuid, ModSeq,
    NodeId, OpId, QueueId, SiteId, Slot, Uid, UnixMillis,
};

pub(crate) use self::class::OnMove;
use crate::island::IslandId;
use crate::records::{RecordKey, Scope};

/// Declares [`Space`] together with the list of its variants.
macro_rules! spaces {
    ($($name:ident = $byte:literal,)*) => {
        /// The key spaces. See the table above.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum Space {
            $($name = $byte,)*
        }

        impl Space {
            /// Every space, in key order.
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

spaces! {
    Meta = 0x01,
    Digest = 0x02,
    Slot = 0x03,
    Replica = 0x04,
    OpWindow = 0x05,
    Op = 0x06,
    Recovery = 0x07,
    Term = 0x08,
    Absences = 0x0E,
    UidJump = 0x0F,
    Account = 0x10,
    Mailbox = 0x11,
    MailboxName = 0x12,
    Subscription = 0x13,
    Message = 0x14,
    Change = 0x15,
    Guid = 0x16,
    Retained = 0x17,
    DeletedMailbox = 0x18,
    Blob = 0x19,
    Structure = 0x1A,
    Queue = 0x1B,
    QueueDue = 0x1C,
    QueueGone = 0x1D,
    Prune = 0x1E,
    Submission = 0x1F,
    IslandMailbox = 0x20,
    IslandAccount = 0x21,
    Merged = 0x22,
    Staged = 0x23,
    Recovered = 0x24,
    IslandQueue = 0x25,
    MergedQueue = 0x26,
    Leaving = 0x27,
    Arriving = 0x28,
    ArrivingMailbox = 0x29,
    IslandFlags = 0x2A,
    IslandName = 0x2B,
    IslandSubscription = 0x2C,
    FlagRanges = 0x2D,
    IslandSpecialUse = 0x2E,
    JournalHistory = 0x2F,
    RecordHead = 0x30,
    Record = 0x31,
    RecordChange = 0x32,
    Load = 0x33,
    ForkFlags = 0x34,
    ForkAccount = 0x35,
    Forwarded = 0x36,
    ForwardedPiece = 0x37,
    ThreadLinks = 0x3A,
    JoinedThread = 0x3B,
    JoinedBlob = 0x3C,
    UnlinkedAccount = 0x3D,
    Resync = 0x3E,
    Cluster = 0x40,
    Site = 0x41,
    Node = 0x42,
    Group = 0x43,
    Domain = 0x44,
    DirectoryAccount = 0x45,
    Address = 0x46,
    Alias = 0x47,
    JoinToken = 0x48,
    Setting = 0x49,
    NodeDuty = 0x4A,
    RemovedNode = 0x4B,
    Pinned = 0x4C,
    Forwarding = 0x4D,
    List = 0x4E,
    CatchAll = 0x4F,
    RecoveredGroup = 0x50,
    Founding = 0x51,
    RemovedSite = 0x52,
    Uplinks = 0x53,
    Relocation = 0x54,
    SealKey = 0x55,
    Exits = 0x56,
    Inlets = 0x57,
    Mirror = 0x58,
    DomainHome = 0x59,
    RecordScope = 0x60,
    DirectoryRecord = 0x61,
}

impl Space {
    /// A key of this space from its parts.
    pub(crate) fn key(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        key.push(self as u8);
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key
    }

    /// All keys of this space that begin with these parts: from the first to the second, exclusively.
    pub(crate) fn range(self, parts: &[&[u8]]) -> (Vec<u8>, Vec<u8>) {
        let from = self.key(parts);
        // No space is 0xFF, so every prefix has an end.
        let to = prefix_end(&from).unwrap_or_default();
        (from, to)
    }
}

pub(crate) fn meta() -> Vec<u8> {
    Space::Meta.key(&[])
}

pub(crate) fn digest() -> Vec<u8> {
    Space::Digest.key(&[])
}

pub(crate) fn slot(slot: Slot) -> Vec<u8> {
    Space::Slot.key(&[&[slot.0]])
}

pub(crate) fn replica(node: NodeId) -> Vec<u8> {
    Space::Replica.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn op_window(id: OpId) -> Vec<u8> {
    Space::OpWindow.key(&[&id.node.0.to_be_bytes(), &id.boot.to_be_bytes()])
}

pub(crate) fn op(id: OpId) -> Vec<u8> {
    Space::Op.key(&[&id.node.0.to_be_bytes(), &id.boot.to_be_bytes(), &id.seq.to_be_bytes()])
}

pub(crate) fn recovery(life: Incarnation) -> Vec<u8> {
    Space::Recovery.key(&[&life.0.to_be_bytes()])
}

pub(crate) fn term(incarnation: Incarnation, term: u64) -> Vec<u8> {
    Space::Term.key(&[&incarnation.0.to_be_bytes(), &term.to_be_bytes()])
}

pub(crate) fn absences() -> Vec<u8> {
    Space::Absences.key(&[])
}

pub(crate) fn uid_jump(mailbox: MailboxGuid) -> Vec<u8> {
    Space::UidJump.key(&[&mailbox.0])
}

pub(crate) fn account(account: AccountId) -> Vec<u8> {
    Space::Account.key(&[&account.0])
}

pub(crate) fn mailbox(mailbox: MailboxGuid) -> Vec<u8> {
    Space::Mailbox.key(&[&mailbox.0])
}

pub(crate) fn mailbox_name(account: AccountId, name: &MailboxName) -> Vec<u8> {
    Space::MailboxName.key(&[&account.0, name.as_str().as_bytes()])
}

pub(crate) fn subscription(account: AccountId, name: &MailboxName) -> Vec<u8> {
    Space::Subscription.key(&[&account.0, name.as_str().as_bytes()])
}

pub(crate) fn message(mailbox: MailboxGuid, uid: Uid) -> Vec<u8> {
    Space::Message.key(&[&mailbox.0, &uid.0.to_be_bytes()])
}

pub(crate) fn change(mailbox: MailboxGuid, modseq: ModSeq, uid: Uid) -> Vec<u8> {
    Space::Change.key(&[&mailbox.0, &modseq.0.to_be_bytes(), &uid.0.to_be_bytes()])
}

pub(crate) fn guid(account: AccountId, message: MessageGuid) -> Vec<u8> {
    Space::Guid.key(&[&account.0, &message.0])
}

pub(crate) fn retained(account: AccountId, message: MessageGuid) -> Vec<u8> {
    Space::Retained.key(&[&account.0, &message.0])
}

pub(crate) fn deleted_mailbox(mailbox: MailboxGuid) -> Vec<u8> {
    Space::DeletedMailbox.key(&[&mailbox.0])
}

pub(crate) fn blob(blob: BlobId) -> Vec<u8> {
    Space::Blob.key(&[&blob.0])
}

pub(crate) fn structure(blob: BlobId) -> Vec<u8> {
    Space::Structure.key(&[&blob.0])
}

/// Half of the blob's id tells the structures of one millisecond apart.
pub(crate) fn ordered_structure(time: UnixMillis, blob: BlobId) -> Vec<u8> {
    Space::Structure.key(&[&time.0.to_be_bytes(), blob.0.split_at(16).0])
}

/// The bucket of a key of [`crate::threads::Links`].
pub(crate) fn thread_links(account: AccountId, key: u64) -> Vec<u8> {
    let [high, low, ..] = key.to_be_bytes();
    Space::ThreadLinks.key(&[&account.0, &[high, low & 0xF0]])
}

pub(crate) fn joined_thread(account: AccountId, email: EmailId) -> Vec<u8> {
    Space::JoinedThread.key(&[&account.0, &email.0])
}

pub(crate) fn unlinked_account(account: AccountId) -> Vec<u8> {
    Space::UnlinkedAccount.key(&[&account.0])
}

pub(crate) fn queue(entry: QueueId) -> Vec<u8> {
    Space::Queue.key(&[&entry.0])
}

pub(crate) fn queue_due(due: UnixMillis, entry: QueueId) -> Vec<u8> {
    Space::QueueDue.key(&[&due.0.to_be_bytes(), &entry.0])
}

pub(crate) fn queue_gone(entry: QueueId) -> Vec<u8> {
    Space::QueueGone.key(&[&entry.0])
}

/// `kind` and `name` keep apart what is due at the same time.
pub(crate) fn prune(due: UnixMillis, kind: u8, name: &[u8]) -> Vec<u8> {
    Space::Prune.key(&[&due.0.to_be_bytes(), &[kind], name])
}

pub(crate) fn submission(account: AccountId) -> Vec<u8> {
    Space::Submission.key(&[&account.0])
}

pub(crate) fn island_mailbox(account: AccountId, mailbox: MailboxGuid) -> Vec<u8> {
    Space::IslandMailbox.key(&[&account.0, &mailbox.0])
}

pub(crate) fn island_account(account: AccountId) -> Vec<u8> {
    Space::IslandAccount.key(&[&account.0])
}

pub(crate) fn island_flags(account: AccountId, message: MessageGuid) -> Vec<u8> {
    Space::IslandFlags.key(&[&account.0, &message.0])
}

pub(crate) fn island_name(account: AccountId, mailbox: MailboxGuid) -> Vec<u8> {
    Space::IslandName.key(&[&account.0, &mailbox.0])
}

pub(crate) fn island_special_use(account: AccountId, mailbox: MailboxGuid) -> Vec<u8> {
    Space::IslandSpecialUse.key(&[&account.0, &mailbox.0])
}

pub(crate) fn island_subscription(account: AccountId, name: &MailboxName) -> Vec<u8> {
    Space::IslandSubscription.key(&[&account.0, name.as_str().as_bytes()])
}

pub(crate) fn merged(island: &IslandId, account: AccountId) -> Vec<u8> {
    Space::Merged.key(&[&of_island(island, account)])
}

pub(crate) fn staged(island: &IslandId, account: AccountId, piece: u32) -> Vec<u8> {
    Space::Staged.key(&[&of_island(island, account), &piece.to_be_bytes()])
}

pub(crate) fn recovered(mailbox: MailboxGuid, ended: Incarnation) -> Vec<u8> {
    Space::Recovered.key(&[&mailbox.0, &ended.0.to_be_bytes()])
}

pub(crate) fn resync(mailbox: MailboxGuid) -> Vec<u8> {
    Space::Resync.key(&[&mailbox.0])
}

pub(crate) fn island_queue(entry: QueueId) -> Vec<u8> {
    Space::IslandQueue.key(&[&entry.0])
}

pub(crate) fn merged_queue(island: &IslandId) -> Vec<u8> {
    Space::MergedQueue.key(&[&named(island)])
}

/// The keys of [`merged`] for all accounts.
pub(crate) fn merged_accounts(island: &IslandId) -> (Vec<u8>, Vec<u8>) {
    Space::Merged.range(&[&named(island)])
}

pub(crate) fn journal_history(island: &IslandId) -> Vec<u8> {
    Space::JournalHistory.key(&[&named(island)])
}

pub(crate) fn leaving(account: AccountId) -> Vec<u8> {
    Space::Leaving.key(&[&account.0])
}

pub(crate) fn forwarded(account: AccountId, number: u64) -> Vec<u8> {
    Space::Forwarded.key(&[&account.0, &number.to_be_bytes()])
}

pub(crate) fn forwarded_piece(account: AccountId, number: u64, piece: u32) -> Vec<u8> {
    Space::ForwardedPiece.key(&[&account.0, &number.to_be_bytes(), &piece.to_be_bytes()])
}

pub(crate) fn arriving(account: AccountId) -> Vec<u8> {
    Space::Arriving.key(&[&account.0])
}

pub(crate) fn arriving_mailbox(account: AccountId, mailbox: MailboxGuid) -> Vec<u8> {
    Space::ArrivingMailbox.key(&[&account.0, &mailbox.0])
}

pub(crate) fn record(account: AccountId, key: &RecordKey) -> Vec<u8> {
    Space::Record.key(&[&account.0, key.kind.as_bytes(), &[0], key.name.as_bytes()])
}

pub(crate) fn record_change(account: AccountId, counter: u64) -> Vec<u8> {
    Space::RecordChange.key(&[&account.0, &counter.to_be_bytes()])
}

/// The range of an account's record changes above a counter.
pub(crate) fn record_changes_after(account: AccountId, counter: u64) -> (Vec<u8>, Vec<u8>) {
    let (_, to) = Space::RecordChange.range(&[&account.0]);
    (record_change(account, counter.saturating_add(1)), to)
}

/// What an island made of an account.
pub(crate) fn of_island(island: &IslandId, account: AccountId) -> Vec<u8> {
    [&named(island)[..], &account.0].concat()
}

fn named(island: &IslandId) -> Vec<u8> {
    [
        &island.replica.0.to_be_bytes()[..],
        &island.fork.to_be_bytes(),
        &island.number.to_be_bytes(),
    ]
    .concat()
}

pub(crate) fn cluster() -> Vec<u8> {
    Space::Cluster.key(&[])
}

pub(crate) fn site(site: SiteId) -> Vec<u8> {
    Space::Site.key(&[&site.0.to_be_bytes()])
}

pub(crate) fn node(node: NodeId) -> Vec<u8> {
    Space::Node.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn group(group: GroupId) -> Vec<u8> {
    Space::Group.key(&[&group.0.to_be_bytes()])
}

pub(crate) fn domain(domain: &Domain) -> Vec<u8> {
    Space::Domain.key(&[domain.as_str().as_bytes()])
}

pub(crate) fn directory_account(account: AccountId) -> Vec<u8> {
    Space::DirectoryAccount.key(&[&account.0])
}

/// The account, alias or list of an address, whatever its case. No domain holds a NUL, so no two addresses have one key.
pub(crate) fn by_address(space: Space, address: &Address) -> Vec<u8> {
    space.key(&[
        address.domain.as_str().as_bytes(),
        &[0],
        address.local_part.folded().as_bytes(),
    ])
}

pub(crate) fn join_token(token_key: &[u8; 32]) -> Vec<u8> {
    Space::JoinToken.key(&[token_key])
}

pub(crate) fn setting(name: &str) -> Vec<u8> {
    Space::Setting.key(&[name.as_bytes()])
}

pub(crate) fn node_duty(node: NodeId) -> Vec<u8> {
    Space::NodeDuty.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn removed_node(node: NodeId) -> Vec<u8> {
    Space::RemovedNode.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn pinned(group: GroupId) -> Vec<u8> {
    Space::Pinned.key(&[&group.0.to_be_bytes()])
}

pub(crate) fn founding(group: GroupId) -> Vec<u8> {
    Space::Founding.key(&[&group.0.to_be_bytes()])
}

pub(crate) fn removed_site(site: SiteId) -> Vec<u8> {
    Space::RemovedSite.key(&[&site.0.to_be_bytes()])
}

pub(crate) fn uplinks(node: NodeId) -> Vec<u8> {
    Space::Uplinks.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn seal_key(version: u32) -> Vec<u8> {
    Space::SealKey.key(&[&version.to_be_bytes()])
}

pub(crate) fn inlets(node: NodeId) -> Vec<u8> {
    Space::Inlets.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn exits(node: NodeId) -> Vec<u8> {
    Space::Exits.key(&[&node.0.to_be_bytes()])
}

pub(crate) fn relocation(account: AccountId) -> Vec<u8> {
    Space::Relocation.key(&[&account.0])
}

pub(crate) fn forwarding(account: AccountId) -> Vec<u8> {
    Space::Forwarding.key(&[&account.0])
}

pub(crate) fn mirror(group: GroupId) -> Vec<u8> {
    Space::Mirror.key(&[&group.0.to_be_bytes()])
}

pub(crate) fn domain_home(domain: &Domain) -> Vec<u8> {
    Space::DomainHome.key(&[domain.as_str().as_bytes()])
}

pub(crate) fn catch_all(domain: &Domain) -> Vec<u8> {
    Space::CatchAll.key(&[domain.as_str().as_bytes()])
}

pub(crate) fn recovered_group(group: GroupId, life: Incarnation) -> Vec<u8> {
    Space::RecoveredGroup.key(&[&group.0.to_be_bytes(), &life.0.to_be_bytes()])
}

/// The key part of a scope. None is a prefix of another.
pub(crate) fn scope(scope: &Scope) -> Vec<u8> {
    match scope {
        Scope::Cluster => vec![0],
        Scope::Domain(domain) => [&[1], domain.as_str().as_bytes(), &[0]].concat(),
        Scope::Account(account) => [&[2], account.0.as_slice()].concat(),
    }
}

/// The account of a [`directory_account`] key, or of a [`directory_record`] key in an account's scope.
pub(crate) fn directory_owner(key: &[u8]) -> Option<AccountId> {
    let id = match key {
        [space, id @ ..] if *space == Space::DirectoryAccount as u8 => id,
        [space, 2, id @ ..] if *space == Space::DirectoryRecord as u8 => id,
        _ => return None,
    };
    id.first_chunk().copied().map(AccountId)
}

pub(crate) fn fork_account(account: AccountId, ended: Incarnation) -> Vec<u8> {
    Space::ForkAccount.key(&[&account.0, &ended.0.to_be_bytes()])
}

pub(crate) fn fork_flags(account: AccountId, message: MessageGuid, ended: Incarnation) -> Vec<u8> {
    Space::ForkFlags.key(&[&account.0, &message.0, &ended.0.to_be_bytes()])
}

pub(crate) fn directory_record(owner: &Scope, key: &RecordKey) -> Vec<u8> {
    Space::DirectoryRecord.key(&[&scope(owner), key.kind.as_bytes(), &[0], key.name.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_keys_is_the_order_of_values() {
        let mailbox = MailboxGuid([7; 16]);
        assert!(message(mailbox, Uid(255)) < message(mailbox, Uid(256)));
        assert!(change(mailbox, ModSeq(1), Uid(9)) < change(mailbox, ModSeq(2), Uid(1)));
        assert!(queue_due(UnixMillis(255), QueueId([9; 16])) < queue_due(UnixMillis(256), QueueId([0; 16])));
    }

    #[test]
    fn addresses_are_one_key_in_every_case_and_never_anothers() {
        let key = |text: &str| by_address(Space::Address, &Address::parse(text).unwrap());
        assert_eq!(key("Ann@Our.example"), key("ann@our.example"));
        assert_ne!(key("ann@our.example"), key("ann@our.example.org"));
    }

    #[test]
    fn a_range_holds_its_prefix_and_nothing_else() {
        let (from, to) = Space::Message.range(&[&[0xFF; 16]]);
        assert!(from <= message(MailboxGuid([0xFF; 16]), Uid(u32::MAX)));
        assert!(to > message(MailboxGuid([0xFF; 16]), Uid(u32::MAX)));
        assert_eq!(to, vec![Space::Change as u8]);
    }
}
