//! The ops of the directory group.

use core_types::{AccountId, Address, Domain, GroupId, Incarnation, NodeId, SiteId, UnixMillis};
use serde::{Deserialize, Serialize};

use super::SiteOp;
use crate::records::DirectoryChange;
use crate::rows::{Credential, Exit, Forwarding, ListRow, NodeDuty, NodeUplink, Posting, Secret};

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
