//! Looks at a source and its account without changing either.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::transfer::MessageInfo;
use admin_client::Failure;
use core_types::MessageGuid;
use serde::Serialize;

use super::deletions::is_deleted;
use super::merge::FlagChange;
use super::plan::name_folders;
use super::{Account, Guid, Plan, Run, failed};
use crate::report::AccountReport;
use crate::source::{Entry, Source, Stage};

/// A folder and its mailbox.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Comparison {
    /// The mailbox's name.
    pub(crate) name: String,
    pub(crate) source_messages: usize,
    pub(crate) messages: usize,
    /// Those that were never copied.
    pub(crate) missing: usize,
    /// The source's flag changes and deletions that are not carried over yet.
    pub(crate) outdated: usize,
    /// Those that the user has flagged, moved or deleted here.
    pub(crate) changed_here: usize,
    pub(crate) only_here: usize,
    /// Those that clients download again.
    pub(crate) new_uids: usize,
}

/// How much a source has.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) mailboxes: usize,
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

/// Lists a source. A message of a virtual folder counts if no other folder has one of its date and size.
pub(crate) async fn measure(
    mut source: impl Source,
    exclude: &[String],
    report: &mut AccountReport,
) -> Result<Size, Failure> {
    let (mut size, mut seen) = (Size::default(), BTreeSet::new());
    let folders = source.folders(report).await.map_err(failed)?.folders;
    let mut folders = Vec::from_iter(name_folders(folders, exclude, report).into_values());
    folders.sort_by_key(|folder| folder.is_virtual);
    for folder in folders {
        size.mailboxes += 1;
        for entry in source.list(&folder, report).await.map_err(failed)?.entries {
            if seen.insert((entry.date, entry.size)) || !folder.is_virtual {
                size.messages += 1;
                size.bytes = size.bytes.saturating_add(entry.size);
            }
        }
    }
    report.skip_hidden(source.hidden());
    Ok(size)
}

impl Account<'_> {
    /// Reads both sides in full. It fails if a folder cannot be listed.
    pub(crate) async fn compare(
        self,
        mut source: impl Source,
        report: &mut AccountReport,
    ) -> Result<Vec<Comparison>, Failure> {
        let skipped = report.skipped.len();
        let mut run = Run::new(self, source.key(), report, &|_| {}).await?;
        let (plans, _) = run.plan(&mut source, true).await?;
        if let Some(skipped) = run.report.skipped.get(skipped) {
            return Err(failed(format!("cannot compare {}: {}", skipped.item, skipped.reason)));
        }
        let mut comparisons = Vec::new();
        for plan in &plans {
            let comparison = run.compare(plan).await?;
            if !(plan.folder.is_virtual || plan.has_vanished) || comparison.source_messages + comparison.messages > 0 {
                comparisons.push(comparison);
            }
        }
        Ok(comparisons)
    }
}

impl Run<'_> {
    async fn compare(&self, plan: &Plan) -> Result<Comparison, Failure> {
        let mut result = Comparison {
            name: plan.mapping.name_here.clone(),
            source_messages: plan.count.messages,
            missing: plan.count.messages - plan.count.present,
            outdated: plan.flag_changes.len() + plan.entries.iter().filter(|entry| is_deleted(entry)).count(),
            ..Comparison::default()
        };
        let copied = plan.entries.iter().filter(|entry| entry.stage == Stage::Copied);
        let mut copied: BTreeMap<Guid, &Entry> = copied.map(|entry| (entry.guid, entry)).collect();
        let outdated: BTreeSet<Guid> = plan.flag_changes.iter().map(|(guid, _)| *guid).collect();
        if let Some(mailbox) = self.target_of(&plan.mapping) {
            let is_same = plan
                .numbers
                .is_some_and(|numbers| numbers.uid_validity == mailbox.uid_validity);
            result.name.clone_from(&mailbox.name);
            let mut take = |message: MessageInfo| {
                result.messages += 1;
                match copied.remove(&guid_of(&message)) {
                    Some(entry) if entry.is_gone() => {}
                    Some(entry) => {
                        let differs = FlagChange::between(&entry.flags, &message.flags).is_some();
                        result.changed_here += usize::from(differs && !outdated.contains(&entry.guid));
                        result.new_uids += usize::from(!is_same || entry.uid != Some(message.uid));
                    }
                    None => result.only_here += 1,
                }
            };
            self.account.each_message(mailbox, 0, &mut take).await?;
        }
        result.changed_here += copied.values().filter(|entry| !entry.is_gone()).count();
        Ok(result)
    }
}

pub(super) fn guid_of(message: &MessageInfo) -> Guid {
    MessageGuid::parse_hex(&message.guid)
        .map(|guid| guid.0)
        .unwrap_or_default()
}
