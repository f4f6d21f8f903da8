//! Merges an island's accounts one at a time: a small one by a single op, a large one in steps.

use std::cmp::Reverse;

use core_types::{AccountId, GroupId, KvRead, feature_level};
use state::island::{self, Cursor, IslandId, MergeStep, Plan, Sides};
use state::{MailboxOp, MergeCounts, ReadError};

use super::GroupRouter;
use super::changes::Changes;
use super::error::MergeError;
use super::island::Island;
use super::journal::Replay;

/// Accounts that one [`MergeStep::Unchanged`] names.
const UNCHANGED_PER_OP: usize = 1024;

/// An account that waits for its merge.
#[derive(Clone, Copy)]
struct Pending {
    account: AccountId,
    /// The revision up to which the trunk has merged it.
    merged: Option<u64>,
    /// A later revision whose steps were interrupted.
    interrupted: Option<u64>,
    /// The number of changed messages, capped at one more than fit in a step. 0 if the group's level has no steps.
    size: usize,
}

/// One pass over an island's accounts.
pub(super) struct Pass<'a> {
    router: &'a GroupRouter,
    group: GroupId,
    island: &'a Island,
    /// The id under which the island is merged.
    branch: IslandId,
    /// How many records of the journal the trunk knows under that id.
    claimed: u64,
    accounts: Vec<AccountId>,
    /// The accounts still to merge, in reverse order.
    pending: Vec<Pending>,
    /// The most messages that one step merges.
    step_rows: usize,
    counts: MergeCounts,
}

impl GroupRouter {
    /// Merges all accounts of an island that takes no changes.
    pub(super) async fn merge_accounts(
        &self,
        group: GroupId,
        island: &Island,
    ) -> Result<(usize, MergeCounts), MergeError> {
        island.verify().await?;
        Pass::new(self, group, island).await?.finish().await
    }
}

impl<'a> Pass<'a> {
    /// Finds the accounts to merge. The island takes no changes meanwhile.
    pub(super) async fn new(router: &'a GroupRouter, group: GroupId, island: &'a Island) -> Result<Self, MergeError> {
        let claimed = island.ops();
        let branch = router.claim_island(group, island, claimed).await?;
        let mut pass = Self {
            router,
            group,
            island,
            branch,
            claimed,
            accounts: island.accounts().await?,
            pending: Vec::new(),
            step_rows: router.inner.groups.inner.config.merge_step_rows,
            counts: MergeCounts::default(),
        };
        for account in pass.accounts.clone() {
            let pending = pass.inspect(account).await?;
            if pending.merged < Some(island.revision_of(account)) {
                pass.pending.push(pending);
            } else {
                island.freeze(account);
                island.mark_merged(account);
            }
        }
        // Accounts that were merged before follow the order of their revisions, so that the journal is replayed only
        // once. Among equals, large accounts go first, so that the many small ones are held only briefly.
        pass.pending
            .sort_by_key(|it| (Reverse(it.merged), it.size, Reverse(it.account)));
        Ok(pass)
    }

    /// Whether the pass is more than one step's work.
    pub(super) fn is_large(&self) -> bool {
        self.pending.iter().map(|pending| pending.size).sum::<usize>() > self.step_rows
    }

    /// Merges the pending accounts, each as it is when its turn comes.
    pub(super) async fn run(&mut self) -> Result<(), MergeError> {
        let mut earlier = Replay::default();
        loop {
            self.merge_wanted().await?;
            self.island
                .set_merge_progress(self.accounts.len() - self.pending.len(), self.accounts.len());
            // An account for which a client waits goes next, unless it needs a replay of the journal.
            let wanted = self.island.wanted();
            let first = self
                .pending
                .iter()
                .rposition(|it| it.merged.is_none() && wanted.contains(&it.account));
            let Some(next) = first.map(|at| self.pending.remove(at)).or_else(|| self.pending.pop()) else {
                return Ok(());
            };
            self.merge(next.account, &mut earlier).await?;
        }
    }

    /// Runs the last pass, during which the island takes no changes. Returns the number of accounts and the counts.
    pub(super) async fn finish(mut self) -> Result<(usize, MergeCounts), MergeError> {
        debug_assert!(
            !self.island.is_open() && self.island.is_durable(),
            "I18: the last pass merges a final, durable journal"
        );
        self.run().await?;
        // Accounts that were frozen early are merged at an older revision. Advance them to the last one, or a node with
        // a journal replica would merge them again.
        let revision = self.island.revisions().accounts;
        let frozen = self
            .accounts
            .iter()
            .map(|account| (*account, self.island.revision_of(*account)));
        let early: Vec<_> = frozen.filter(|(_, at)| *at < revision).collect();
        for accounts in early.chunks(UNCHANGED_PER_OP) {
            let step = MergeStep::Unchanged {
                island: self.branch,
                revision,
                accounts: accounts.to_vec(),
            };
            self.router
                .commit_merge_op(self.group, MailboxOp::MergeStep(step))
                .await?;
        }
        Ok((self.accounts.len(), self.counts))
    }

    /// Looks up how far the trunk has merged an account, and how large its merge is.
    async fn inspect(&self, account: AccountId) -> Result<Pending, MergeError> {
        let id = self.branch;
        let changes = self.island.changes();
        self.compare(&changes, None, |sides| {
            let merged = island::merged_revision(sides.trunk, &id, account)?;
            let cursor = Cursor::load(sides.trunk, id, account)?;
            let has_steps = state::group::Reader::new(sides.trunk).feature_level()? >= feature_level::MERGE_STEPS;
            Ok(Pending {
                account,
                merged,
                interrupted: cursor.map(Cursor::revision).filter(|revision| Some(*revision) > merged),
                size: if has_steps {
                    sides.change_count(account, self.step_rows + 1)?
                } else {
                    0
                },
            })
        })
        .await
    }

    /// Freezes an account and returns its revision. On return its changes are durable, and claimed.
    async fn freeze(&mut self, account: AccountId) -> Result<u64, MergeError> {
        let revision = self.island.freeze(account);
        self.island.flush().await?;

        // The journal grows during a large merge.
        if revision > self.claimed {
            if self.router.claim_island(self.group, self.island, revision).await? != self.branch {
                return Err(MergeError::BranchTaken);
            }
            self.claimed = revision;
        }
        Ok(revision)
    }

    /// Merges one account. `earlier` caches the island's state at a previous merge, for the following accounts.
    async fn merge(&mut self, account: AccountId, earlier: &mut Replay) -> Result<(), MergeError> {
        let revision = self.freeze(account).await?;
        let mut pending = self.inspect(account).await?;
        while pending.merged < Some(revision) {
            if let Some(ops) = pending.merged {
                tracing::info!(group = self.group.0, %account, ops, "an already merged account is being merged again");
                *earlier = self.replay(std::mem::take(earlier), ops).await?;
            }
            let merged = pending.merged.map(|ops| (ops, &earlier.changes));
            match pending.interrupted {
                // Complete the interrupted revision first, so that all messages are compared with one earlier state.
                Some(ops) if ops < revision => {
                    let then = self.replay(Replay::default(), ops).await?;
                    self.merge_in_steps(account, (ops, &then.changes), merged).await?;
                    pending.merged = Some(ops);
                    pending.interrupted = None;
                    continue;
                }
                None if pending.size <= self.step_rows => self.merge_at_once(account, merged).await?,
                _ => {
                    self.merge_in_steps(account, (revision, &self.island.changes()), merged)
                        .await?
                }
            }
            break;
        }
        self.island.mark_merged(account);
        Ok(())
    }

    /// Merges the small accounts for which clients wait at other nodes.
    async fn merge_wanted(&mut self) -> Result<(), MergeError> {
        for account in self.island.wanted() {
            let Pending {
                merged,
                interrupted,
                size,
                ..
            } = self.inspect(account).await?;
            if merged.is_none() && interrupted.is_none() && size <= self.step_rows {
                self.freeze(account).await?;
                self.merge_at_once(account, None).await?;
                self.island.mark_merged(account);
                self.pending.retain(|pending| pending.account != account);
            }
        }
        Ok(())
    }

    /// Merges an account with a single op. `merged` is the revision of its previous merge and the island's state then.
    async fn merge_at_once(&mut self, account: AccountId, merged: Option<(u64, &Changes)>) -> Result<(), MergeError> {
        let island = self.island;
        let changes = self.island.changes();
        let id = (self.branch, island.revision_of(account));
        let part = self.compare(&changes, merged, |sides| sides.whole(id, account)).await?;
        let begin = || island.mark_submitted(account);
        let counts = self.router.merge_account(self.group, &part, &begin).await?;
        self.record_progress(&counts);
        Ok(())
    }

    /// Merges an account as of `revision`, in steps. Small accounts that clients wait for are merged in between.
    async fn merge_in_steps(
        &mut self,
        account: AccountId,
        (revision, changes): (u64, &Changes),
        merged: Option<(u64, &Changes)>,
    ) -> Result<(), MergeError> {
        tracing::info!(group = self.group.0, %account, revision, "a large account is being merged in steps");
        let id = (self.branch, revision);
        let rows = self.step_rows;
        let mut plan = self
            .compare(changes, merged, |sides| Plan::new(sides, id, account, rows))
            .await?;
        while let Some(ops) = self.compare(changes, merged, |sides| plan.next_step(sides)).await? {
            if ops.is_empty() {
                // The step had nothing to propose. Let other tasks run during a long scan.
                tokio::task::yield_now().await;
                continue;
            }
            for op in ops {
                if matches!(op, MailboxOp::StageIsland { .. }) {
                    self.router.commit_merge_op(self.group, op).await?;
                    continue;
                }
                self.island.mark_submitted(account);
                let counts = self.router.commit_merge_op(self.group, op).await?;
                self.record_progress(&counts);
            }
            self.merge_wanted().await?;
        }
        Ok(())
    }

    fn record_progress(&mut self, counts: &MergeCounts) {
        self.island.note_progress();
        self.island.add_merge_counts(counts);
        self.counts.add(counts);
    }

    /// The island's changes after `ops` records. It continues `from` unless that is empty or already further.
    async fn replay(&self, mut from: Replay, ops: u64) -> Result<Replay, MergeError> {
        if !(1..=ops).contains(&from.records) {
            from = Replay::new(self.router.inner.scratch.changes());
        }
        Ok(self.island.replay(from, ops).await?)
    }

    /// Calls `read` with the fork point, the island and the trunk. The local replica applies nothing meanwhile.
    async fn compare<T: Send>(
        &self,
        changes: &Changes,
        merged: Option<(u64, &Changes)>,
        mut read: impl FnMut(&Sides<'_>) -> Result<T, ReadError> + Send,
    ) -> Result<T, MergeError> {
        let group = self.router.inner.groups.group(self.group);
        let group = group.filter(|group| self.island.is_pinned_in(&group.inner.replica.rows));
        let group = group.ok_or(MergeError::ReplicaClosed)?;
        let mut result = None;
        let mut compare = |trunk: &dyn KvRead, fork: &dyn KvRead| {
            result = Some(changes.over(fork, |island| {
                let sides = Sides {
                    fork,
                    island,
                    merged: None,
                    trunk,
                };
                match merged {
                    Some((ops, then)) => then.over(fork, |then| {
                        read(&Sides {
                            merged: Some((ops, then)),
                            ..sides
                        })
                    }),
                    None => read(&sides),
                }
            }));
        };
        let pool = &group.inner.replica.pool;
        let mut locked = |trunk: &dyn KvRead| {
            pool.run_here(&mut || self.island.with_locked_fork(&mut |fork| compare(trunk, fork)));
        };
        group.read(&mut locked).await?;
        Ok(result.ok_or(MergeError::ReplicaSilent)??)
    }
}
