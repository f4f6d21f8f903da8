//! Seeing to it that what a group refers to is there: here, and on the other voters.
//!
//! Each node fetches what it lacks itself. Of the others it knows who lacks what (`tracker`), so that the number of copies is
//! told truthfully. Three things keep that knowledge right: the receipts of what is new; a question to a voter for what it
//! was known to lack; and a comparison of everything, which goes through the names in pages and sends one digest for each, so that a
//! voter that has all of a page costs one small exchange.
//!
//! Memory: one page of names, what is lacking, one frame for each of a few fetches. Not here: what is referred to, when to go on
//! (the node knows both).

mod checkpoint;
mod missing;
mod progress;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::limits::{BLOB_FETCH_TIMEOUT, BLOB_FETCHES_MAX, BLOB_PAGE_MAX};
use core_types::{BlobId, BoxFuture, GroupId, NodeId};
use futures_util::StreamExt;
use tokio::time::Instant;
use transport::{Class, Rpc};

use self::checkpoint::Cursor;
pub use self::checkpoint::RepairCheckpoint;
use self::missing::MissingBlobs;
pub use self::progress::RepairProgress;
use crate::BlobStore;
use crate::count::Count;
use crate::error::BlobError;
use crate::fetch::{Fetcher, ask};
use crate::tracker::ReplicaTracker;
use crate::wire::{Request, Response};

/// The blobs that a group refers to, as this node's replica knows it.
#[async_trait]
pub trait References: Send + Sync {
    /// At most `limit` of them above `after`, ascending; none at the end.
    ///
    /// # Errors
    /// When they cannot be listed now.
    async fn page(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<BlobId>, BlobError>;

    /// For each of these blobs whether it is referred to now.
    ///
    /// # Errors
    /// When that cannot be told now.
    async fn are_referenced(&self, ids: &[BlobId]) -> Result<Vec<bool>, BlobError>;

    /// The blobs of queued mail for the cluster's own mailboxes that is being delivered, or is about to be.
    ///
    /// # Errors
    /// When that cannot be told now.
    async fn being_delivered(&self) -> Result<BTreeSet<BlobId>, BlobError> {
        Ok(BTreeSet::new())
    }
}

/// The references of each group of this node.
pub type ReferencesOf = Arc<dyn Fn(GroupId) -> Arc<dyn References> + Send + Sync>;

/// How a group's blobs are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairReport {
    /// Blobs that fewer voters than wanted are known to have. A voter of which nothing is known yet does not count.
    pub under_replicated: u64,
    /// Blobs that this node is to hold and does not, as far as it knows.
    pub lacking_here: u64,
    /// Of them, those that no member of the group which could be reached has, voter or learner. When it is not zero, mail is
    /// missing: an alarm.
    pub missing: u64,
    /// The missing blobs that every member of the group has said it lacks. Silence makes no blob lost.
    pub lost: Vec<BlobId>,
}

/// What [`Repair::compare`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compared {
    /// A page of a comparison that somebody waits for: go on.
    Soon,
    /// Another page; there is time for the next.
    Page,
    /// The last page of the comparison in the background.
    End,
}

/// The blobs of one group, on this node.
pub struct Repair {
    store: BlobStore,
    fetcher: Fetcher,
    rpc: Arc<dyn Rpc>,
    group: GroupId,
    copies: ReplicaTracker,
    /// Who follows the group without a vote. They hold its blobs too, or some of them.
    learners: BTreeSet<NodeId>,
    /// Of those that this node lacks: no member who was reached has them.
    missing: MissingBlobs,
    /// Members of the group that were removed from the cluster. They will never answer.
    removed: BTreeSet<NodeId>,
    /// The comparison of this node also reads the end of each file.
    checks_lengths: bool,
    /// With those whom nothing is known of yet, or no longer.
    soon: Option<Walk>,
    /// How far `soon` has got. It outlasts a page that is cancelled.
    cursor: Option<Cursor>,
    /// How many blobs of the last page this node lacked, and how many that page had.
    last_page: (u64, u64),
    /// Blobs that this node lacked and has now.
    fetched: u64,
    /// With all, again and again.
    background: Option<Walk>,
    /// When the next background page is due, and the earliest time of a pass that includes the other nodes.
    pass_at: Instant,
    peers_at: Instant,
    /// At a mirror: since when the neighbours have had nothing of what this node lacks.
    starved: Option<Instant>,
    /// How many cold blobs the last round of fetches has left for an unmetered uplink.
    cold_waiting: usize,
}

/// A comparison under way.
struct Walk {
    with: BTreeSet<NodeId>,
    count: Count,
}

impl Repair {
    /// Nothing is known yet of who has what.
    #[must_use]
    pub fn new(store: BlobStore, rpc: Arc<dyn Rpc>, group: GroupId) -> Self {
        Self {
            fetcher: Fetcher::new(store.clone(), Arc::clone(&rpc)).in_background(),
            copies: ReplicaTracker::new(rpc.node()),
            store,
            rpc,
            group,
            learners: BTreeSet::new(),
            missing: MissingBlobs::default(),
            removed: BTreeSet::new(),
            checks_lengths: false,
            soon: None,
            cursor: None,
            last_page: (0, 0),
            fetched: 0,
            background: None,
            pass_at: Instant::now(),
            peers_at: Instant::now(),
            starved: None,
            cold_waiting: 0,
        }
    }

    /// Who votes in the group, and who follows it only. This node is to hold the blobs too, whether it votes or not: a learner
    /// must have every blob before it may become a voter. The copies of the other learners are not counted, but used.
    pub fn set_members(&mut self, voters: &BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) {
        self.copies.set_voters(voters);
        self.learners.clone_from(learners);
    }

    /// These nodes were removed from the cluster. A blob counts as lost without their answer.
    pub fn set_removed(&mut self, removed: BTreeSet<NodeId>) {
        self.removed = removed;
    }

    /// The other members of the group, which may have a blob that this node lacks.
    fn other_members(&self) -> BTreeSet<NodeId> {
        let members = self.copies.voters().union(&self.learners).copied();
        members
            .filter(|node| *node != self.rpc.node() && !self.removed.contains(node))
            .collect()
    }

    /// The group refers to a blob from now on; whom the receipts name.
    pub fn added(&mut self, blob: BlobId, holders: &[NodeId]) {
        // The receipts of a piggybacked blob name all voters beforehand. One that was behind gets the entry without it.
        let (this, mut holders) = (self.rpc.node(), holders.to_vec());
        holders.retain(|node| *node != this || self.store.pins().was_stored(blob));
        self.copies.added(blob, &holders);
        self.walks().for_each(|walk| walk.count.added(blob));
    }

    /// The group does not refer to a blob any more.
    pub fn released(&mut self, blob: BlobId) {
        self.store.journal().release(blob);
        self.store.pins().add_candidate(blob);
        self.copies.released(blob);
        self.walks().for_each(|walk| walk.count.released(blob));
        self.missing.remove(blob);
    }

    fn walks(&mut self) -> impl Iterator<Item = &mut Walk> {
        self.soon.iter_mut().chain(&mut self.background)
    }

    /// Some of these changes were not told: everything is compared again soon.
    pub fn missed_changes(&mut self) {
        self.copies.missed();
    }

    /// What this node has is looked at anew, before [`Repair::is_complete_locally`] says yes. The report says what was known before.
    pub fn invalidate_local(&mut self) {
        self.copies.invalidate_local();
    }

    /// [`Repair::invalidate_local`], and the next comparison also quarantines the files that are empty or truncated.
    pub fn check_lengths(&mut self) {
        self.checks_lengths = true;
        self.invalidate_local();
    }

    /// Whether this node has, for certain, every blob that was referred to when it was doubted last.
    #[must_use]
    pub fn is_complete_locally(&self) -> bool {
        self.copies.is_complete_locally()
    }

    /// [`Repair::is_complete_locally`], except for the lost blobs.
    #[must_use]
    pub fn has_all_but_lost(&self) -> bool {
        let lost = self.missing.denied_by(&self.other_members());
        self.copies.has_all_here_but(&lost)
    }

    /// [`Repair::has_all_but_lost`], without waiting for the answer of a learner that is unreachable.
    #[must_use]
    pub fn has_what_is_left(&self) -> bool {
        let mut members = self.other_members();
        members.retain(|node| !self.learners.contains(node) || self.rpc.is_reachable(*node));
        self.copies.has_all_here_but(&self.missing.denied_by(&members))
    }

    /// Whether this node was looked at since it was doubted last: [`RepairReport::lacking_here`] is of now then.
    #[must_use]
    pub fn is_verified_locally(&self) -> bool {
        self.copies.is_verified_locally()
    }

    /// Whether [`Repair::repair_missing`] has anything to do.
    #[must_use]
    pub fn has_missing_blobs(&self) -> bool {
        self.copies.has_missing_blobs()
    }

    /// Whether this node has found so many missing blobs that it should fetch them before it compares on. A node that is
    /// filled then needs one comparison, in the order of the ids.
    #[must_use]
    pub fn has_a_page_to_fetch(&self) -> bool {
        self.copies.listed(self.rpc.node()) >= BLOB_PAGE_MAX as u64
    }

    /// How the group's blobs are.
    #[must_use]
    pub fn report(&self) -> RepairReport {
        if self.is_mirror() {
            // How the voters' copies are is for them to say.
            let lacking_here = self.copies.lacking_here().saturating_sub(self.missing.count());
            return RepairReport {
                lacking_here,
                ..RepairReport::default()
            };
        }
        RepairReport {
            under_replicated: self.copies.under_replicated(),
            lacking_here: self.copies.lacking_here(),
            missing: self.missing.count(),
            lost: Vec::from_iter(self.missing.denied_by(&self.other_members())),
        }
    }

    /// Fetches what is lacking here, and asks voters that can be reached for what they were known to lack.
    ///
    /// # Errors
    /// What `references` gives, and errors of this node's disk. What peers do is no error.
    pub fn repair_missing<'a>(&'a mut self, references: &'a dyn References) -> BoxFuture<'a, Result<(), BlobError>> {
        Box::pin(async move {
            let this = self.rpc.node();
            let goes_far = self.crosses_sites();
            // Their delivery may be bringing these to this site, and a metered link must not carry them twice.
            let postponed = match goes_far && self.mirrors_over_metered_link() {
                true => references.being_delivered().await?,
                false => BTreeSet::new(),
            };

            let was_waiting = std::mem::take(&mut self.cold_waiting) > 0;
            for page in self.copies.lacking(this).chunks(BLOB_PAGE_MAX) {
                let page = self.still_referenced(references, page).await?;
                let has = self.store.has_all(page.clone()).await?;
                let (here, lacking): (Vec<_>, Vec<_>) = page.into_iter().zip(has).partition(|(_, has)| *has);
                for (id, _) in here {
                    self.has_locally(id);
                }
                let lacking = lacking.into_iter().map(|(id, _)| id);
                self.fetch(lacking.filter(|id| !postponed.contains(id)).collect(), goes_far)
                    .await?;
            }
            if self.cold_waiting == 0 {
                self.copies.take_up_again();
            } else if !was_waiting {
                tracing::warn!(group = %self.group, "the repair of cold messages waits for an unmetered uplink");
            }

            for voter in self.copies.voters().clone() {
                if voter == this || !self.rpc.is_reachable(voter) {
                    continue;
                }
                for page in self.copies.lacking(voter).chunks(BLOB_PAGE_MAX) {
                    let page = self.still_referenced(references, page).await?;
                    let Some(has) = self.fetcher.has_on(voter, &page).await else {
                        break;
                    };
                    for (id, _) in page.iter().zip(has).filter(|(_, has)| *has) {
                        self.copies.has(voter, *id);
                    }
                }
            }
            Ok(())
        })
    }

    /// Compares one page of names: with those of whom nothing is known, else with all in the background. Between two pages
    /// the changes that are known by then are told.
    ///
    /// # Errors
    /// As [`Repair::repair_missing`].
    pub fn compare<'a>(&'a mut self, references: &'a dyn References) -> BoxFuture<'a, Result<Compared, BlobError>> {
        Box::pin(async move {
            self.copies.settle();
            if self.soon.is_none() {
                let (this, mut due) = (self.rpc.node(), self.comparable(self.copies.due()));
                // A new node fills first. The voters' disks are busy with sending it their files.
                if due.contains(&this) && !self.copies.voters().contains(&this) && !self.is_mirror() {
                    due = BTreeSet::from([this]);
                }
                if !due.is_empty() {
                    due.iter().for_each(|node| self.copies.begin(*node));
                    self.soon = Some(Walk::new(due));
                }
            }
            if let Some(mut walk) = self.soon.take() {
                let before = walk.with.clone();
                self.cursor = Some(walk.cursor());
                let ended = self.compare_page(references, &mut walk).await;
                self.cursor = None;
                if ended.is_err() {
                    walk.with.clear();
                }
                for silent in before.difference(&walk.with) {
                    self.copies.cut_short(*silent);
                }
                if ended? {
                    walk.with.iter().for_each(|node| self.copies.complete(*node));
                    self.copies.counted(walk.count);
                    self.checks_lengths &= !self.is_verified_locally();
                } else if !walk.with.is_empty() {
                    self.cursor = Some(walk.cursor());
                    self.soon = Some(walk);
                    return Ok(Compared::Soon);
                }
                return Ok(Compared::Page);
            }
            let mut walk = match self.background.take() {
                Some(walk) => walk,
                None => Walk::new(self.comparable(self.copies.all())),
            };
            // It would count them a second time.
            if self.copies.has_set_aside() {
                walk.with.remove(&self.rpc.node());
            }
            if self.compare_page(references, &mut walk).await? {
                self.copies.counted(walk.count);
                return Ok(Compared::End);
            }
            self.background = Some(walk);
            Ok(Compared::Page)
        })
    }

    /// [`Repair::compare`], with rests while no copy is missing. They follow each page of a large group, so that an idle
    /// hour costs the same in any store. Most passes check only its own files: the other nodes do the same for theirs.
    ///
    /// # Errors
    /// As [`Repair::repair_missing`].
    pub async fn compare_when_due(&mut self, references: &dyn References) -> Result<Compared, BlobError> {
        for (voter, id) in self.store.health().take_unconfirmed(self.group) {
            if references.are_referenced(&[id]).await? == [true] {
                self.copies.lacks(voter, id);
            }
        }
        self.copies.settle();
        let whole_pass = REST_PER_BLOB.saturating_mul(u32::try_from(self.store.status().blobs).unwrap_or(u32::MAX));
        let is_healthy = !self.has_missing_blobs() && self.report() == RepairReport::default();
        if self.soon.is_none() && is_healthy && self.comparable(self.copies.due()).is_empty() {
            let now = Instant::now();
            let large_store_delay = (whole_pass * PASSES_PER_PEER_PASS).saturating_sub(PEERS_INTERVAL);
            if now < self.pass_at {
                return Ok(Compared::End);
            } else if self.background.is_none() && now < self.peers_at + large_store_delay {
                self.background = Some(Walk::new(BTreeSet::from([self.rpc.node()])));
            } else if self.background.is_none() {
                self.peers_at = now + PEERS_INTERVAL;
            }
        }
        let compared = self.compare(references).await?;
        let pages = u32::try_from(self.copies.total() / BLOB_PAGE_MAX as u64).unwrap_or(u32::MAX);
        if compared == Compared::End {
            self.pass_at = Instant::now() + whole_pass.min(REST_MAX);
        } else if self.background.is_some() && pages > 0 {
            self.pass_at = Instant::now() + whole_pass / pages;
        }
        Ok(compared)
    }

    /// Those of these nodes with which a comparison would find something new.
    fn comparable(&self, nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let this = self.rpc.node();
        let is_worth_asking = |node: NodeId| self.rpc.is_reachable(node) && !self.copies.is_far_behind(node);
        nodes
            .into_iter()
            .filter(|node| *node == this || is_worth_asking(*node))
            .collect()
    }

    /// Whether it was the last page. Who does not answer is left out from then on.
    async fn compare_page(&mut self, references: &dyn References, walk: &mut Walk) -> Result<bool, BlobError> {
        let this = self.rpc.node();
        let after = walk.count.after();
        let page = references.page(after, BLOB_PAGE_MAX).await?;
        walk.count.page(&page);
        let Some(last) = page.last().copied() else {
            return Ok(true);
        };
        let digest = digest(page.iter());
        for node in walk.with.clone() {
            let has = if node == this {
                if self.checks_lengths {
                    self.store.quarantine_truncated(page.clone()).await?;
                }
                Some(self.store.has_all(page.clone()).await?)
            } else {
                let request = Request::Compare {
                    group: self.group,
                    after,
                    through: last,
                    digest,
                };
                match ask(&self.rpc, node, Class::Bulk, &request, BLOB_FETCH_TIMEOUT).await {
                    Ok(Response::Same) => continue,
                    Ok(_) => self.fetcher.has_on(node, &page).await,
                    Err(_) => None,
                }
            };
            let Some(has) = has else {
                walk.with.remove(&node);
                continue;
            };
            if node == this {
                self.last_page = (has.iter().filter(|has| !**has).count() as u64, page.len() as u64);
            }
            for (id, _) in page.iter().zip(has).filter(|(_, has)| !*has) {
                self.copies.lacks(node, *id);
            }
        }
        Ok(false)
    }

    /// Those to which something refers; the others are forgotten.
    async fn still_referenced(
        &mut self,
        references: &dyn References,
        page: &[BlobId],
    ) -> Result<Vec<BlobId>, BlobError> {
        let referenced = references.are_referenced(page).await?;
        let mut still = Vec::with_capacity(page.len());
        for (id, is_referenced) in page.iter().zip(referenced) {
            if is_referenced {
                still.push(*id);
            } else {
                self.copies.forget(*id);
                self.missing.remove(*id);
            }
        }
        Ok(still)
    }

    fn has_locally(&mut self, id: BlobId) {
        self.fetched += 1;
        self.copies.has(self.rpc.node(), id);
        self.missing.remove(id);
    }

    /// Leaves a cold blob for later. No peer is asked for it, since that would download it too.
    fn postpone(&mut self, id: BlobId) {
        self.missing.remove(id);
        self.cold_waiting += 1;
        if self.cold_waiting > COLD_LISTED_MAX {
            self.copies.set_aside(id);
        }
    }

    /// Whether this node follows voters at another site.
    fn is_mirror(&self) -> bool {
        let voters = self.copies.voters();
        !voters.contains(&self.rpc.node()) && voters.iter().any(|voter| self.rpc.is_remote(*voter))
    }

    /// Whether this node is a mirror that may fetch over a metered link, and has to.
    fn mirrors_over_metered_link(&self) -> bool {
        let mut voters = self.copies.voters().iter();
        self.is_mirror() && voters.any(|voter| self.rpc.mirror_class(*voter) != Class::Bulk)
    }

    /// Whether this node fetches from another site. Of a mirror's nodes the first one does, and the others have it from there: bytes cross once.
    fn crosses_sites(&self) -> bool {
        let is_there = |node: &NodeId| !self.rpc.is_remote(*node) && self.rpc.is_reachable(*node);
        let is_starved = self.starved.is_some_and(|since| since.elapsed() >= NEIGHBOUR_TIMEOUT);
        !self.is_mirror() || is_starved || !self.learners.range(..self.rpc.node()).any(is_there)
    }

    async fn fetch(&mut self, mut ids: Vec<BlobId>, goes_far: bool) -> Result<(), BlobError> {
        let members = self.copies.voters().iter().chain(&self.learners).copied();
        let (mut far, near): (Vec<NodeId>, Vec<NodeId>) = members.partition(|node| self.rpc.is_remote(*node));
        far.retain(|node| goes_far && self.rpc.is_reachable(*node));
        let wanted = ids.len();
        let cold_before = self.cold_waiting;
        if let Some(source) = self.batch_source(&near) {
            let fetched = BTreeSet::from_iter(self.fetcher.fetch_small(&ids, source).await?);
            ids.retain(|id| !fetched.contains(id));
            fetched.into_iter().for_each(|id| self.has_locally(id));
        }
        let mut left = self
            .fetch_from(&self.fetcher.clone(), ids, &near, BLOB_FETCHES_MAX)
            .await?;
        let postponed = self.cold_waiting - cold_before;
        let is_fed = left.is_empty() || left.len() + postponed < wanted;
        self.starved = (!is_fed && !goes_far).then(|| self.starved.unwrap_or_else(Instant::now));
        if !far.is_empty() {
            let fetcher = match far.iter().all(|node| self.rpc.mirror_class(*node) == Class::Bulk) {
                true => self.fetcher.over_wan(),
                false => self.fetcher.over_wan().urgently(),
            };
            left = self.fetch_from(&fetcher, left, &far, WAN_FETCHES).await?;
        }
        self.note_missing(left).await;
        Ok(())
    }

    /// Records blobs that could not be fetched, and asks each member whether it has them. A failed fetch does not tell.
    async fn note_missing(&mut self, mut ids: Vec<BlobId>) {
        let is_mirror = self.is_mirror();
        ids.retain(|id| {
            // A mirror lags. Only what all voters lack as well is not to be had.
            let mut voters = self.copies.voters().iter();
            if is_mirror && !voters.all(|voter| self.copies.is_lacking(*voter, *id)) {
                self.missing.remove(*id);
                return false;
            }
            if self.missing.insert(*id) && !is_mirror {
                tracing::error!(blob = %id, group = %self.group, "a referenced blob is missing on every reachable node");
            }
            true
        });
        if ids.is_empty() {
            return;
        }

        for node in self.other_members() {
            if self.rpc.is_reachable(node)
                && let Some(has) = self.fetcher.has_on(node, &ids).await
            {
                for (id, has) in ids.iter().zip(has) {
                    self.missing.note_answer(*id, node, has);
                }
            }
        }
    }

    /// The voter that is known to lack the fewest blobs, or else a learner, which may be filling too. Among equals each
    /// group takes another, to spread the load.
    fn batch_source(&self, near: &[NodeId]) -> Option<NodeId> {
        let is_source = |node: &NodeId| *node != self.rpc.node() && self.rpc.is_reachable(*node);
        let mut sources: Vec<NodeId> = near.iter().copied().filter(is_source).collect();
        let turn = (self.group.0 as usize).checked_rem(sources.len())?;
        sources.rotate_left(turn);
        let rank = |node: &NodeId| (!self.copies.voters().contains(node), self.copies.listed(*node));
        sources.into_iter().min_by_key(rank)
    }

    /// Fetches so many at a time; gives those that none of these nodes had.
    async fn fetch_from(
        &mut self,
        fetcher: &Fetcher,
        ids: Vec<BlobId>,
        nodes: &[NodeId],
        together: usize,
    ) -> Result<Vec<BlobId>, BlobError> {
        let from = |id: BlobId| {
            let mut nodes = nodes.to_vec();
            nodes.sort_by_key(|node| self.copies.is_lacking(*node, id));
            (id, nodes)
        };
        // Whoever is known to lack one is asked last.
        let asked: Vec<(BlobId, Vec<NodeId>)> = ids.into_iter().map(from).collect();
        let fetches = asked
            .into_iter()
            .map(|(id, nodes)| async move { (id, fetcher.fetch(id, &nodes).await) });
        let mut fetches = futures_util::stream::iter(fetches).buffer_unordered(together);
        let mut left = Vec::new();
        while let Some((id, fetched)) = fetches.next().await {
            match fetched {
                Ok(()) => self.has_locally(id),
                Err(BlobError::Unavailable(_)) => left.push(id),
                Err(BlobError::Postponed(_)) => self.postpone(id),
                Err(BlobError::WrongHash(_) | BlobError::Full) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(left)
    }
}

/// The rests of a background pass, for each blob on the node. All groups together then check 20 blobs a second.
const REST_PER_BLOB: Duration = Duration::from_millis(50);
/// The longest rest between two passes. Reason: a small group of a large node is cheap to check.
const REST_MAX: Duration = Duration::from_secs(3600);
/// Between two background passes that include the other nodes, at least.
const PEERS_INTERVAL: Duration = Duration::from_secs(600);
/// In a large store, one background pass in so many includes the other nodes. Reason: it makes each of them check its
/// files too.
const PASSES_PER_PEER_PASS: u32 = 10;
/// So many postponed blobs stay listed, and show when the wait is over. More would crowd out those that can be fetched.
const COLD_LISTED_MAX: usize = 8;
/// Blobs that come from another site at a time. Reason: each frame has to come in its time over a line of 256 KiB a second.
const WAN_FETCHES: usize = 4;
/// How long a mirror's node waits for the one that fetches for its site: that one's disk may be full. Reason: the largest message takes nearly as
/// long over such a line.
const NEIGHBOUR_TIMEOUT: Duration = Duration::from_secs(300);

impl Walk {
    fn new(with: BTreeSet<NodeId>) -> Self {
        Self {
            with,
            count: Count::begin(),
        }
    }
}

/// What stands for these blobs, in this order.
pub(crate) fn digest<'a>(ids: impl Iterator<Item = &'a BlobId>) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    for id in ids {
        hasher.update(&id.0);
    }
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests;
