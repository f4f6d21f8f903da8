//! Messages that have left their folders: which were moved, which are expunged here, and when none is.

use std::collections::BTreeSet;

use admin_api::import::{FoundMessage, MailChange};
use admin_client::{Failure, ImportDelete, output};
use core_types::hex;

use super::merge::FlagChange;
use super::special_uses::special_use_of;
use super::{Departed, Plan, Run};
use crate::source::{Entry, Stage};

/// The sizes and dates of the new messages that could not be read or stored.
#[derive(Default)]
struct NotCopied {
    sizes: BTreeSet<u64>,
    dates: BTreeSet<i64>,
}

impl NotCopied {
    fn of(plans: &[Plan]) -> Self {
        let entries = plans.iter().flat_map(|plan| &plan.entries);
        let new = entries.filter(|entry| entry.stage == Stage::New);
        let (sizes, dates) = new.map(|entry| (entry.size, entry.date)).unzip();
        Self { sizes, dates }
    }

    /// Whether a message that has left its folder may be one of them. A move keeps its size or its date.
    fn may_include(&self, entry: &Entry) -> bool {
        self.sizes.contains(&entry.size) || self.dates.contains(&entry.date)
    }
}

impl Run<'_> {
    pub(super) fn collect_departed(&mut self, plans: &[Plan]) {
        for plan in plans {
            for entry in plan.entries.iter().filter(|entry| entry.is_gone()) {
                let key = self.departure_key(entry);
                self.departed.entry(key).or_default().push(Departed {
                    guid: entry.guid,
                    mailbox: plan.mapping.mailbox.clone(),
                    flags: entry.flags.clone(),
                });
            }
        }
    }

    /// The message that a new entry was before the source moved it.
    pub(super) fn take_departed(&mut self, entry: &Entry) -> Option<Departed> {
        let key = self.departure_key(entry);
        self.departed.get_mut(&key)?.pop()
    }

    fn departure_key(&self, entry: &Entry) -> u64 {
        match self.account.options.dry_run {
            true => entry.seconds().rotate_left(32) ^ entry.size,
            false => entry.hash,
        }
    }

    /// Expunges what the source has deleted, and deletes the mailboxes of vanished folders.
    pub(super) async fn delete(&mut self, plans: &mut [Plan], is_replaceable: bool) -> Result<(), Failure> {
        let options = self.account.options;
        for entry in plans.iter_mut().flat_map(|plan| &mut plan.entries) {
            if entry.is_gone() && self.moved.contains(&entry.guid) {
                entry.retire();
            }
        }
        let remaining = self.moved.len() + plans.iter().map(|plan| plan.count.present).sum::<usize>();
        let lost: usize = plans.iter().filter(|plan| !is_emptied_often(plan)).map(deleted).sum();
        let is_bare = plans.iter().all(|plan| plan.has_vanished || plan.folder.is_inbox());
        let is_bare = is_bare && plans.iter().filter(|plan| plan.has_vanished).count() > 1;
        let is_doubtful = remaining == 0 || is_bare || self.is_replaced || lost > remaining.max(MANY);
        let is_postponed = self.hides_mail || (self.is_incomplete && options.delete != ImportDelete::All);
        let (not_copied, condition) = match (options.dry_run, is_postponed) {
            (false, false) => (NotCopied::of(plans), "copy the skipped messages"),
            _ => (NotCopied::default(), "list all folders"),
        };
        // Children go before their parents.
        for plan in plans.iter_mut().rev().filter(|plan| plan.is_changed) {
            let most = if plan.has_vanished { MANY } else { SEVERAL };
            let is_emptied = plan.count.messages == 0 && deleted(plan) > most && !is_emptied_often(plan);
            let is_ignored = is_replaceable && plan.numbers.is_none();
            let (is_deleting, is_reported) = match options.delete {
                ImportDelete::All => (true, false),
                ImportDelete::Safe if !is_ignored => (!is_doubtful && !is_emptied, true),
                _ => (false, false),
            };
            for entry in plan.entries.iter_mut().filter(|entry| entry.is_gone()) {
                let is_kept = entry.stage == Stage::Kept && options.delete != ImportDelete::All;
                entry.stage = if is_deleting && !is_kept {
                    Stage::Copied
                } else {
                    Stage::Kept
                };
            }
            if !is_postponed {
                self.expunge_gone(plan, &not_copied).await?;
            }
            // They stay `Copied`, so the next run finds them gone again.
            let postponed = deleted(plan);
            if postponed > 0 {
                self.report.warn(format!(
                    "mailbox {} keeps {} that the source no longer lists there, until a run can {condition}",
                    plan.count.name,
                    output::count(postponed as u64, "message")
                ));
            }
            let kept = plan.entries.iter().filter(|entry| entry.is_gone()).count() - postponed;
            if kept > 0 && is_reported {
                self.report.warn(format!(
                    "mailbox {} keeps {} that the source no longer lists: if they were deleted on purpose, import with \
                     `--delete all`",
                    plan.count.name,
                    output::count(kept as u64, "message")
                ));
            }
            if options.dry_run {
                continue;
            }
            if plan.has_vanished && is_deleting && !is_postponed && kept + postponed == 0 {
                self.delete_mailbox(plan).await?;
            }
            if plan.has_vanished || plan.entries.iter().any(|entry| entry.is_unlisted || entry.is_elsewhere) {
                self.save(plan).await?;
            }
        }
        Ok(())
    }

    async fn expunge_gone(&self, plan: &mut Plan, not_copied: &NotCopied) -> Result<(), Failure> {
        let is_due = |entry: &Entry| is_deleted(entry) && !not_copied.may_include(entry);
        let guids = plan
            .entries
            .iter()
            .filter(|entry| is_due(entry))
            .map(|entry| entry.guid);
        let (found, mut messages) = (self.account.find(guids.collect()).await?, Vec::new());
        for entry in plan.entries.iter_mut().filter(|entry| is_due(entry)) {
            let copy = found.get(&entry.guid);
            if copy.is_some_and(|copy| copy.mailbox == plan.mapping.mailbox && !is_marked(copy, entry)) {
                messages.push(hex::encode(&entry.guid));
            }
            entry.retire();
        }
        plan.count.deleted = messages.len();
        match self.account.options.dry_run {
            true => Ok(()),
            false => self.account.expunge(&plan.mapping.mailbox, messages).await,
        }
    }

    /// It stays if the user has renamed it or has put mail into it.
    async fn delete_mailbox(&self, plan: &mut Plan) -> Result<(), Failure> {
        let mailbox = self.mailbox_of(&plan.mapping);
        if let Some(mailbox) = mailbox.filter(|mailbox| mailbox.name == plan.mapping.name_here) {
            let mailbox = mailbox.guid.clone();
            self.account.change(MailChange::DeleteEmpty { mailbox }).await?;
        }
        plan.mapping.mailbox.clear();
        plan.mapping.shares.clear();
        Ok(())
    }
}

/// Whether it has left its folder since the last run.
pub(super) fn is_deleted(entry: &Entry) -> bool {
    entry.is_gone() && entry.stage == Stage::Copied
}

fn deleted(plan: &Plan) -> usize {
    plan.entries.iter().filter(|entry| is_deleted(entry)).count()
}

fn is_emptied_often(plan: &Plan) -> bool {
    matches!(special_use_of(plan), Some("\\Trash" | "\\Junk"))
}

/// Whether the user has given the copy a flag that shows interest in it. Clients set the others by themselves.
fn is_marked(copy: &FoundMessage, entry: &Entry) -> bool {
    let unimportant = ["\\Seen", "\\Deleted", "$Junk", "Junk", "$NotJunk", "NotJunk", "NonJunk"];
    let added = FlagChange::between(&entry.flags, &copy.flags).unwrap_or_default().add;
    added
        .iter()
        .any(|flag| !unimportant.iter().any(|other| other.eq_ignore_ascii_case(flag)))
}

/// Deletions above which a vanished folder, or the loss of half an account, is taken for a fault of the source.
const MANY: usize = 50;
/// The same for a folder that lists nothing.
const SEVERAL: usize = 10;
