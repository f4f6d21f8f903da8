//! Finds out what has changed at the source. Nothing is written here.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::transfer::{MailboxInfo, MessageInfo};
use admin_client::{Failure, ImportDelete};
use core_types::{MailboxName, MessageGuid, hex};

use super::merge::{hide, merge, prepare};
use super::state::{self, Mapping};
use super::{Account, Plan, Run, failed, interrupted, short_hash};
use crate::names;
use crate::report::AccountReport;
use crate::source::{Entry, Folder, Source, Stage, identity};

impl Run<'_> {
    /// A plan for each folder, also for those that have vanished, and the source's subscriptions. With `is_thorough`,
    /// all folders are listed in full.
    pub(super) async fn plan(
        &mut self,
        source: &mut impl Source,
        is_thorough: bool,
    ) -> Result<(Vec<Plan>, Vec<Vec<String>>), Failure> {
        let (options, skipped) = (self.account.options, self.report.skipped.len());
        let found = source.folders(self.report).await.map_err(failed)?;
        let mut plans = Vec::new();
        for (name, folder) in name_folders(found.folders, &options.exclude, self.report) {
            let mut plan = Plan::default();
            (plan.folder, plan.count.name) = (folder, name);
            match source.status(&plan.folder).await {
                Ok(status) => plan.status = status,
                Err(reason) => self.skip_folder(source, &mut plan, reason)?,
            }
            plans.push(plan);
        }
        let is_complete = self.report.skipped.len() == skipped;
        let mappings = self.load_mappings(&plans).await?;
        for mapping in pair(&mut plans, mappings) {
            let is_wanted = MailboxName::parse(&mapping.name).is_ok_and(|name| !is_excluded(&name, &options.exclude));
            if is_complete && is_wanted && (!mapping.mailbox.is_empty() || mapping.copied > 0) {
                let mut plan = Plan::default();
                (plan.count.name, plan.status.uid_validity) = (mapping.name.clone(), mapping.status.uid_validity);
                (plan.mapping, plan.has_vanished) = (mapping, true);
                plans.push(plan);
            }
        }
        for plan in plans.iter_mut().filter(|plan| !plan.is_partial) {
            let is_same = !plan.status.stamp.is_empty() && plan.status == plan.mapping.status && plan.renamed.is_none();
            plan.is_changed = is_thorough || !is_same || (plan.mapping.is_reserved && !options.before_cut_over);
        }
        // What a virtual folder adds depends on all before it.
        plans.sort_by_cached_key(|Plan { folder, count, .. }| {
            let is_last = folder.is_virtual && folder.special_use.is_none();
            (folder.is_virtual, is_last, count.name.clone())
        });
        if plans.iter().any(|plan| plan.folder.is_virtual) && plans.iter().any(|plan| plan.is_changed) {
            self.elsewhere = Some(BTreeSet::new());
        }
        for plan in &mut plans {
            plan.is_changed |= self.elsewhere.is_some() && plan.folder.is_virtual && !plan.is_partial;
            self.plan_folder(source, plan, is_thorough).await?;
        }
        Ok((plans, found.subscriptions))
    }

    /// The folders of the last run. At a cut-over the old server often gets another host name, so it is also known by
    /// the login and a UIDVALIDITY of the INBOX that is a time, and so not the same for all users.
    async fn load_mappings(&mut self, plans: &[Plan]) -> Result<Vec<Mapping>, Failure> {
        let mut mappings = state::mappings(self.owner(), self.source.get(..16).unwrap_or_default()).await?;
        let inbox = plans.iter().find(|plan| plan.folder.is_inbox());
        let validity = inbox
            .map(|plan| plan.status.uid_validity)
            .filter(|value| *value > 100_000_000);
        let is_same = |mapping: &&Mapping| mapping.name == "INBOX" && Some(mapping.status.uid_validity) == validity;
        let own = mappings.iter().find(|mapping| mapping.source == self.source);
        if let Some(mapping) = own.or_else(|| mappings.iter().find(is_same)) {
            self.source.clone_from(&mapping.source);
        }
        mappings.retain(|mapping| mapping.source == self.source);
        Ok(mappings)
    }

    fn skip_folder(&mut self, source: &impl Source, plan: &mut Plan, reason: String) -> Result<(), Failure> {
        if source.has_failed() {
            return Err(interrupted(&reason));
        }
        self.report.skip(format!("mailbox {}", plan.count.name), reason);
        (plan.is_partial, plan.is_changed) = (true, false);
        Ok(())
    }

    async fn plan_folder(
        &mut self,
        source: &mut impl Source,
        plan: &mut Plan,
        is_thorough: bool,
    ) -> Result<(), Failure> {
        let (mut known, mut unchanged) = (Vec::new(), Vec::new());
        if plan.is_changed || self.elsewhere.is_some() {
            (known, plan.stored) = self.load_entries(&plan.mapping).await?;
        }
        if plan.is_changed {
            self.find_pending(&mut known).await?;
        }
        if plan.is_changed && !plan.has_vanished {
            // A folder that only seems to be a renamed one has other messages under the same UIDs.
            let earlier = (!is_thorough && plan.renamed.is_none()).then_some(known.as_slice());
            let earlier = (&plan.mapping.status, earlier.unwrap_or_default());
            let skipped = self.report.skipped.len();
            match source.list_again(&plan.folder, earlier, self.report).await {
                Ok(listing) => {
                    (plan.entries, plan.is_partial) = (listing.entries, self.report.skipped.len() > skipped);
                    unchanged = listing.unchanged;
                    plan.numbers = prepare(listing.numbers, &mut plan.entries, &plan.count.name, self.report);
                }
                Err(reason) => self.skip_folder(source, plan, reason)?,
            }
        }
        (plan.count.messages, plan.count.present) = (plan.mapping.copied, plan.mapping.copied);
        plan.count.keeps_uids = plan.mapping.keeps_uids;
        if plan.is_changed {
            plan.flag_changes = merge(std::mem::take(&mut known), &unchanged, &mut plan.entries);
            self.settle(plan).await?;
        } else if plan.is_partial {
            plan.count.name.clear();
        }
        if let Some(elsewhere) = &mut self.elsewhere {
            let wanted = plan.entries.iter().chain(&known).filter(|entry| entry.is_wanted());
            // The hash of a new message counts once it is read.
            let wanted = wanted.filter(|entry| entry.object != 0 || entry.stage == Stage::Copied);
            elsewhere.extend(wanted.filter_map(Entry::content_id));
        }
        if !plan.mapping.mailbox.is_empty() && !plan.has_vanished && self.mailbox_of(&plan.mapping).is_none() {
            self.warn_of_missing(&plan.mapping.name, plan.count.present);
        }
        Ok(())
    }

    /// Decides the stages that the last run's state alone does not.
    async fn settle(&mut self, plan: &mut Plan) -> Result<(), Failure> {
        if let Some(elsewhere) = self.elsewhere.as_ref().filter(|_| plan.folder.is_virtual) {
            hide(&mut plan.entries, elsewhere);
        }
        // After a change of UIDVALIDITY, the folder may be another one, or may have been rebuilt from a part of it.
        let was = plan.mapping.status.uid_validity;
        let is_other = was != 0 && was != plan.status.uid_validity && self.account.options.delete != ImportDelete::All;
        self.is_replaced |= is_other && plan.folder.is_inbox();
        for entry in plan.entries.iter_mut().filter(|entry| entry.is_gone()) {
            if plan.is_partial {
                (entry.is_unlisted, entry.is_elsewhere) = (false, false);
            } else if is_other {
                entry.stage = Stage::Kept;
            }
        }
        self.adopt(plan).await?;
        let wanted = || plan.entries.iter().filter(|entry| entry.is_wanted());
        plan.count.messages = wanted().count();
        plan.count.present = wanted().filter(|entry| entry.stage == Stage::Copied).count();
        plan.count.flagged = plan.flag_changes.len();
        Ok(())
    }

    /// Finds the messages that a killed run has copied.
    async fn find_pending(&self, known: &mut [Entry]) -> Result<(), Failure> {
        let pending = known.iter().filter(|entry| entry.stage == Stage::New);
        let found = self.account.find(pending.map(|entry| entry.guid).collect()).await?;
        for entry in known.iter_mut().filter(|entry| entry.stage == Stage::New) {
            if let Some(found) = found.get(&entry.guid) {
                (entry.stage, entry.hash) = (Stage::Copied, short_hash(&found.blob));
            }
        }
        Ok(())
    }

    /// Finds the new entries that the mailbox has from an import without state, or from the same server's files.
    async fn adopt(&self, plan: &mut Plan) -> Result<(), Failure> {
        let Some(mailbox) = self.target_of(&plan.mapping).filter(|mailbox| mailbox.messages > 0) else {
            return Ok(());
        };
        let is_same = plan
            .numbers
            .is_some_and(|numbers| numbers.uid_validity == mailbox.uid_validity);
        let new = || {
            plan.entries
                .iter()
                .enumerate()
                .filter(|(_, entry)| entry.stage == Stage::New)
        };
        let after = match (new().next(), plan.mapping.mailbox.is_empty()) {
            (Some(_), true) => 0,
            (Some((_, Entry { uid: Some(uid), .. })), false) if is_same => uid - 1,
            _ => return Ok(()),
        };
        let guids: BTreeMap<_, _> = new().map(|(index, entry)| (entry.guid, index)).collect();
        let dated = new().filter(|_| is_same);
        let dated: BTreeMap<_, _> = dated
            .map(|(index, entry)| ((entry.uid, entry.seconds()), index))
            .collect();
        let mut take = |message: MessageInfo| {
            let guid = MessageGuid::parse_hex(&message.guid)
                .map(|guid| guid.0)
                .unwrap_or_default();
            let by_uid = || dated.get(&(Some(message.uid), message.internal_date / 1000));
            if let Some(entry) = guids
                .get(&guid)
                .or_else(by_uid)
                .and_then(|index| plan.entries.get_mut(*index))
            {
                (entry.guid, entry.hash, entry.stage) = (guid, short_hash(&message.blob), Stage::Copied);
            }
        };
        self.account.each_message(mailbox, after, &mut take).await
    }

    pub(super) fn warn_of_missing(&mut self, mailbox: &str, count: usize) {
        if count > 0 {
            self.report.warn(format!(
                "mailbox {mailbox} lacks {} that an earlier import copied: mail that was moved or deleted here is not \
                 copied again; `everpost undelete` restores deleted mail",
                admin_client::output::count(count as u64, "message")
            ));
        }
    }
}

impl Account<'_> {
    /// Passes the messages of a mailbox above a UID to `take`.
    pub(super) async fn each_message(
        self,
        mailbox: &MailboxInfo,
        mut after: u32,
        take: &mut dyn FnMut(MessageInfo),
    ) -> Result<(), Failure> {
        let transfer = self.transfer();
        loop {
            let page = transfer.messages(self.address, &mailbox.guid, after).await?;
            after = page.messages.last().map_or(after, |last| last.uid);
            page.messages.into_iter().for_each(&mut *take);
            if !page.more {
                return Ok(());
            }
        }
    }
}

/// Gives each plan the mapping of its folder, or a new one. Returns the mappings without a folder.
fn pair(plans: &mut [Plan], mut mappings: Vec<Mapping>) -> Vec<Mapping> {
    let mut ids: BTreeSet<String> = mappings.iter().map(|mapping| mapping.id.clone()).collect();
    // A renamed folder is known by its UIDVALIDITY, unless others have the same.
    let mut uses = BTreeMap::<u32, (usize, usize)>::new();
    for plan in plans.iter() {
        uses.entry(plan.status.uid_validity).or_default().0 += 1;
    }
    for mapping in mappings.iter().filter(|mapping| !mapping.mailbox.is_empty()) {
        uses.entry(mapping.status.uid_validity).or_default().1 += 1;
    }
    for plan in plans.iter_mut().filter(|plan| !plan.folder.is_inbox()) {
        let validity = plan.status.uid_validity;
        let is_same = |mapping: &Mapping| {
            mapping.status.uid_validity == validity && !mapping.mailbox.is_empty() && mapping.name != "INBOX"
        };
        if validity != 0
            && uses.get(&validity) == Some(&(1, 1))
            && let Some(index) = mappings.iter().position(is_same)
        {
            plan.mapping = mappings.swap_remove(index);
            plan.renamed = Some(plan.count.name.clone()).filter(|name| *name != plan.mapping.name);
        }
    }
    mappings.sort_by_key(|mapping| mapping.mailbox.is_empty());
    for plan in plans {
        let name = &plan.count.name;
        if plan.mapping.id.is_empty() {
            plan.mapping = match mappings.iter().position(|mapping| mapping.name == *name) {
                Some(index) => mappings.remove(index),
                None => new_mapping(name, &mut ids),
            };
        }
        plan.mapping.levels.clone_from(&plan.folder.levels);
    }
    mappings
}

fn new_mapping(name: &str, ids: &mut BTreeSet<String>) -> Mapping {
    let mut id = name.to_owned();
    loop {
        id = hex::encode(identity(&[id.as_bytes()]).split_at(8).0);
        if ids.insert(id.clone()) {
            return Mapping {
                id,
                name: name.to_owned(),
                name_here: name.to_owned(),
                ..Mapping::default()
            };
        }
    }
}

/// Gives each folder a name of its own. Those that need no change choose first.
pub(super) fn name_folders(
    mut folders: Vec<Folder>,
    exclude: &[String],
    report: &mut AccountReport,
) -> BTreeMap<String, Folder> {
    folders.sort_by_cached_key(|folder| (!names::is_exact(&folder.levels), folder.place.clone()));
    let (mut named, mut taken) = (BTreeMap::new(), BTreeSet::new());
    for folder in folders {
        let place = folder.place.display();
        match names::mailbox_name(&folder.levels) {
            Ok(name) if is_excluded(&name, exclude) => {}
            Ok(name) => {
                let unique = names::unique(&name, &mut taken);
                if unique != name.as_str() || !names::is_exact(&folder.levels) {
                    report.warn(format!("mailbox {place} is imported as {unique}"));
                }
                named.insert(unique, folder);
            }
            Err(error) => report.skip(format!("mailbox {place}"), error.to_string()),
        }
    }
    named
}

pub(super) fn is_excluded(name: &MailboxName, exclude: &[String]) -> bool {
    let texts = exclude.iter().map(|text| text.trim_end_matches('/'));
    let mut excluded = texts.filter_map(|text| MailboxName::parse(text).ok());
    excluded.any(|excluded| *name == excluded || name.is_below(&excluded))
}
