//! One pass over a node's blobs, which gives each the form that its policy asks for and verifies part of the tier.

use std::collections::{BTreeMap, BTreeSet};

use admin_types::storage::StoragePass;
use blobstore::{BlobError, BlobStore, Forms, Stub};
use core_types::{BlobId, NodeId, UnixMillis};

use crate::mover::{BATCH, concurrently};
use crate::policy::{self, Policies};
use crate::wishes::{Wish, Wishes};
use crate::{Tier, failed};

/// The cold blobs that a pass verifies.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Slice {
    All,
    /// By the first two bytes of their ids, wrapping around.
    Part {
        start: u16,
        length: u16,
    },
}

impl Slice {
    /// The slice moves with the clock, so a restart needs no saved position. Each node is at another place.
    pub(crate) fn between(from: UnixMillis, to: UnixMillis, node: NodeId) -> Self {
        let step = |time: UnixMillis| time.0 / (VERIFY_CYCLE_MILLIS >> 16);
        let start = step(from).wrapping_add(node.0.wrapping_mul(40_503)) & 0xffff;
        match u16::try_from(step(to).saturating_sub(step(from))) {
            Ok(length) => Self::Part {
                start: u16::try_from(start).unwrap_or(0),
                length,
            },
            Err(_) => Self::All,
        }
    }

    fn contains(self, id: BlobId) -> bool {
        let [first, second, ..] = id.0;
        match self {
            Self::All => true,
            Self::Part { start, length } => u16::from_be_bytes([first, second]).wrapping_sub(start) < length,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Evict {
        target: String,
    },
    Recall {
        target: String,
        is_plain: bool,
        next_target: Option<String>,
    },
    Convert {
        is_plain: bool,
    },
    Verify {
        target: String,
    },
}

pub(crate) struct Pass<'a> {
    tier: &'a Tier,
    blobs: &'a BlobStore,
    policies: &'a Policies,
    slice: Slice,
    /// Without it, messages that are due for a tier stay in local files.
    may_upload: bool,
    /// Batches that are not full yet.
    waiting: BTreeMap<Action, Vec<BlobId>>,
    /// What failed for a whole batch is not tried again in this pass.
    blocked: BTreeSet<Action>,
    report: StoragePass,
    has_postponed_verification: bool,
}

/// The result of a pass.
pub(crate) struct Finished {
    pub(crate) report: StoragePass,
    /// Part of the slice was left unverified to spare a metered uplink.
    pub(crate) has_postponed_verification: bool,
}

impl<'a> Pass<'a> {
    pub(crate) fn new(tier: &'a Tier, policies: &'a Policies, slice: Slice, number: u64) -> Self {
        Self {
            tier,
            blobs: tier.store.blobs(),
            policies,
            slice,
            may_upload: false,
            waiting: BTreeMap::new(),
            blocked: BTreeSet::new(),
            report: StoragePass {
                number,
                ..StoragePass::default()
            },
            has_postponed_verification: false,
        }
    }

    pub(crate) async fn run(mut self) -> Finished {
        let targets: BTreeSet<&String> = self.policies.values().flat_map(|policy| &policy.tier).collect();
        for target in Vec::from_iter(targets) {
            // A tier that is down is reported even if nothing has to move.
            if objects::reason_to_wait(target).await.is_none()
                && let Err(error) = self.tier.mover.archive.check(target).await
            {
                self.note(&error);
            }
        }
        if let Err(error) = self.walk().await {
            self.note(&error);
        }
        for (action, ids) in std::mem::take(&mut self.waiting) {
            self.carry_out(action, ids).await;
        }
        self.report.cold_by_tier.retain(|_, count| *count > 0);
        Finished {
            report: self.report,
            has_postponed_verification: self.has_postponed_verification,
        }
    }

    async fn walk(&mut self) -> Result<(), BlobError> {
        self.may_upload = self.tier.site.may_upload().await?;
        let lost = self.blobs.lost_in_tier();
        let mut next = Some(0);
        while let Some(first) = next {
            let wishes = Wishes::collect(&self.tier.store, self.policies, first).await?;
            for byte in first..=wishes.last {
                for (id, forms) in self.blobs.forms(byte).await? {
                    let stub = if forms.stub {
                        self.blobs.stub(id).await
                    } else {
                        Ok(None)
                    };
                    let stub = match stub {
                        Ok(stub) => stub,
                        Err(error) => {
                            self.note(&error);
                            continue;
                        }
                    };
                    let is_due = self.slice.contains(id) || lost.contains(&id);
                    let Some(action) = self.plan(forms, stub, wishes.of.get(&id), is_due) else {
                        continue;
                    };
                    let batch = self.waiting.entry(action.clone()).or_default();
                    batch.push(id);
                    if batch.len() >= BATCH {
                        let ids = std::mem::take(batch);
                        self.carry_out(action, ids).await;
                        // An administrator can stop a long move by changing the policy.
                        if policy::read_all(self.tier.store.directory()).await.map_err(failed)? != *self.policies {
                            self.waiting.clear();
                            return Err(failed("a policy changed during the pass; the next one continues"));
                        }
                    }
                }
            }
            next = wishes.last.checked_add(1);
        }
        Ok(())
    }

    /// A blob without a wish stays where it is: it is queued, expunged, or about to be referenced.
    fn plan(&mut self, forms: Forms, stub: Option<Stub>, wish: Option<&Wish<'_>>, is_due: bool) -> Option<Action> {
        if !forms.compressed && !forms.plain {
            let Stub { target, size, .. } = stub?;
            count_cold(&mut self.report, &target, size);
            return match wish {
                Some(&Wish { tier, is_plain }) if tier != Some(target.as_str()) => {
                    let next_target = tier.filter(|_| self.may_upload).map(str::to_owned);
                    Some(Action::Recall {
                        target,
                        is_plain,
                        next_target,
                    })
                }
                _ => is_due.then_some(Action::Verify { target }),
            };
        }
        let Wish { tier, is_plain } = *wish?;
        if let Some(target) = tier.filter(|_| self.may_upload).map(str::to_owned) {
            return Some(Action::Evict { target });
        }
        let has_other_form = if is_plain { forms.compressed } else { forms.plain };
        (has_other_form || forms.stub).then_some(Action::Convert { is_plain })
    }

    /// A batch that changes tiers moves on at once, since the disk may have no room for the whole tier.
    async fn carry_out(&mut self, action: Action, ids: Vec<BlobId>) {
        let Action::Recall {
            next_target: Some(target),
            ..
        } = action.clone()
        else {
            return self.run_and_count(action, ids).await;
        };
        let evict = Action::Evict { target };
        if self.blocked.contains(&evict) {
            self.report.postponed += ids.len() as u64;
            return;
        }
        self.run_and_count(action, ids.clone()).await;
        let mut recalled = Vec::new();
        for id in ids {
            if matches!(self.blobs.stub(id).await, Ok(None)) {
                recalled.push(id);
            }
        }
        self.run_and_count(evict, recalled).await;
    }

    async fn run_and_count(&mut self, action: Action, ids: Vec<BlobId>) {
        self.report.postponed += ids.len() as u64;
        if ids.is_empty() || self.blocked.contains(&action) {
            return;
        }
        let results = self.run_batch(&action, ids).await.unwrap_or_else(|error| {
            self.blocked.insert(action.clone());
            vec![Err(error)]
        });
        for result in results {
            let report = &mut self.report;
            match (result, &action) {
                (Ok(size), Action::Evict { target }) => {
                    report.moved += 1;
                    count_cold(report, target, size);
                }
                (Ok(size), Action::Recall { target, .. }) => {
                    report.recalled += 1;
                    if let Some(count) = report.cold_by_tier.get_mut(target) {
                        *count -= 1;
                    }
                    report.cold -= 1;
                    report.cold_bytes = report.cold_bytes.saturating_sub(size);
                }
                (Ok(_), Action::Convert { .. }) => report.converted += 1,
                (Ok(_), Action::Verify { .. }) => report.verified += 1,
                // Collected meanwhile.
                (Err(BlobError::NotFound(_)), _) => {}
                (Err(error), _) => {
                    self.note(&error);
                    continue;
                }
            }
            self.report.postponed -= 1;
        }
    }

    /// Returns the size or error of each blob that was tried.
    async fn run_batch(&mut self, action: &Action, ids: Vec<BlobId>) -> Result<Vec<Result<u64, BlobError>>, BlobError> {
        let mover = &self.tier.mover;
        if let Action::Evict { target } | Action::Recall { target, .. } | Action::Verify { target } = action {
            if let Some(reason) = objects::reason_to_wait(target).await {
                self.has_postponed_verification |= matches!(action, Action::Verify { .. });
                return Err(failed(reason));
            }
            mover.archive.check(target).await?;
        }
        let is_plain = match action {
            Action::Evict { target } => {
                let objects = ids
                    .into_iter()
                    .map(|id| (id, self.tier.site.name(target, id)))
                    .collect();
                return mover.evict(target, objects).await;
            }
            Action::Recall { is_plain, .. } | Action::Convert { is_plain } => Some(*is_plain),
            Action::Verify { .. } => None,
        };
        let jobs = ids.into_iter().map(|id| self.visit(id, is_plain)).collect();
        Ok(concurrently(jobs).await)
    }

    /// Makes a blob local in the given form, or else verifies its object. A lost object is looked for on other nodes.
    async fn visit(&self, id: BlobId, is_plain: Option<bool>) -> Result<u64, BlobError> {
        let stub = self.blobs.stub(id).await?;
        let result = match (is_plain, &stub) {
            (Some(_), _) if !self.blobs.has_free(FREE_BYTES_MIN).await? => Err(BlobError::Full),
            (Some(is_plain), _) => self.blobs.make_local(id, is_plain).await,
            (None, Some(stub)) => self.blobs.verify_cold(id, stub).await,
            (None, None) => Err(BlobError::NotFound(id)),
        };
        if result.is_err()
            && self.blobs.is_lost_in_tier(id)
            && self.tier.fetcher.fetch(id, &self.tier.store.blob_nodes()).await.is_ok()
        {
            // The next pass uploads it again.
            tracing::warn!(blob = %id, "a blob that the cold tier had lost was copied from another node");
        }
        result.map(|()| stub.map_or(0, |stub| stub.size))
    }

    fn note(&mut self, error: &BlobError) {
        self.report.error.get_or_insert_with(|| error.to_string());
    }
}

fn count_cold(report: &mut StoragePass, target: &str, size: u64) {
    report.cold += 1;
    report.cold_bytes += size;
    *report.cold_by_tier.entry(target.to_owned()).or_default() += 1;
}

/// Each node reads all its cold blobs in this time.
const VERIFY_CYCLE_MILLIS: u64 = 90 * 86_400_000;
/// Recalling and decompressing leave this much of the disk to new mail.
const FREE_BYTES_MIN: u64 = 2 * 1024 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daily_passes_verify_each_blob_once_in_a_cycle() {
        let day = |number: u64| UnixMillis(1_800_000_000_000 + number * 86_400_000);
        let slices: Vec<_> = (0..90).map(|n| Slice::between(day(n), day(n + 1), NodeId(2))).collect();
        for byte in 0..=u8::MAX {
            let visits = slices.iter().filter(|slice| slice.contains(BlobId([byte; 32])));
            assert_eq!(visits.count(), 1, "{byte}");
        }
    }
}
