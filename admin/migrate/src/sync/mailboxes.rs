//! The mailboxes of a source's folders: their names, UIDVALIDITY and subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::import::{BATCH_ITEMS, MailChange};
use admin_api::transfer::{LoadMailbox, LoadTarget};
use admin_client::transfer::Transfer;
use admin_client::{Client, Exit, Failure};

use super::plan::is_excluded;
use super::state;
use super::{Plan, Run};
use crate::names;

/// The present names of the mailboxes that imports have filled, by their names at the sources.
pub(crate) struct MailboxNames(BTreeMap<String, String>);

impl MailboxNames {
    pub(crate) async fn load(client: &Client, address: &str) -> Result<Self, Failure> {
        let existing = Transfer::new(client).contents(address).await?.mailboxes;
        let mut names = BTreeMap::new();
        for mapping in state::mappings((client, address), "").await? {
            if let Some(mailbox) = existing.iter().find(|mailbox| mailbox.guid == mapping.mailbox) {
                for separator in [".", "/"] {
                    let name = mapping.levels.join(separator);
                    let prefixed = names.entry(format!("INBOX{separator}{name}"));
                    prefixed.or_insert_with(|| mailbox.name.clone());
                    names.insert(name, mailbox.name.clone());
                }
            }
        }
        Ok(Self(names))
    }

    /// The name may have either separator, and the prefix `INBOX`.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

impl Run<'_> {
    /// Carries over the source's renames, except to mailboxes that the user has renamed.
    pub(super) async fn rename(&mut self, plans: &mut [Plan]) -> Result<(), Failure> {
        // Renaming a mailbox also renames its children, so this is checked first.
        let is_untouched = |plan: &Plan| {
            let mailbox = self.mailbox_of(&plan.mapping);
            mailbox.is_some_and(|mailbox| mailbox.name == plan.mapping.name_here)
        };
        let untouched: Vec<bool> = plans.iter().map(is_untouched).collect();
        for (plan, is_untouched) in plans.iter_mut().zip(untouched) {
            let Some(name) = plan.renamed.take().filter(|_| plan.is_changed) else {
                continue;
            };
            if is_untouched {
                self.rename_mailbox(&plan.mapping.mailbox, &name).await?;
            }
            if self
                .mailbox_of(&plan.mapping)
                .is_none_or(|mailbox| mailbox.name == name)
            {
                plan.mapping.name_here.clone_from(&name);
            }
            plan.mapping.name = name;
        }
        Ok(())
    }

    pub(super) async fn rename_mailbox(&mut self, guid: &str, name: &str) -> Result<(), Failure> {
        let (mailbox, to) = (guid.to_owned(), name.to_owned());
        match self.account.change(MailChange::Rename { mailbox, to }).await {
            Err(failure) if matches!(failure.exit, Exit::Usage | Exit::Exists | Exit::NoSuchObject) => {
                self.report
                    .warn(format!("cannot rename a mailbox to {name}: {}", failure.message));
            }
            result => result?,
        }
        self.existing = self.account.mailboxes().await?;
        Ok(())
    }

    /// Whether the mail that a mailbox has may get new UIDs, so that the source's mail keeps its own.
    pub(super) fn may_renumber(&self, plan: &Plan) -> bool {
        let is_new = plan.mapping.mailbox.is_empty() || plan.mapping.status.uid_validity != plan.status.uid_validity;
        self.account.options.before_cut_over && is_new && plan.count.present == 0
    }

    /// Begins a load. Only an empty mailbox takes the source's UIDVALIDITY, so its mail may move to a
    /// temporary mailbox meanwhile.
    pub(super) async fn begin(&mut self, mailbox: &LoadMailbox, plan: &Plan) -> Result<LoadTarget, Failure> {
        let (transfer, address) = (self.account.transfer(), self.account.address);
        let mut target = transfer.begin_load(address, mailbox).await?;
        let validity = target.mailbox.uid_validity;
        let is_other = mailbox.numbers.is_some_and(|numbers| numbers.uid_validity != validity);
        if is_other && target.mailbox.messages > 0 && self.may_renumber(plan) {
            let temporary = LoadMailbox {
                name: format!("{TEMPORARY_PREFIX}{}", target.mailbox.guid),
                ..LoadMailbox::default()
            };
            let temporary = transfer.begin_load(address, &temporary).await?.mailbox;
            // Mail can arrive between the two steps.
            for _ in 0..3 {
                let (from, to) = (target.mailbox.guid.clone(), temporary.guid.clone());
                self.account.change(MailChange::MoveAll { from, to }).await?;
                target = transfer.begin_load(address, mailbox).await?;
                if target.keeps_uids {
                    break;
                }
            }
            let (from, to, mailbox) = (temporary.guid.clone(), target.mailbox.guid.clone(), temporary.guid);
            self.account.change(MailChange::MoveAll { from, to }).await?;
            self.account.change(MailChange::DeleteEmpty { mailbox }).await?;
        }
        self.existing.retain(|known| known.guid != target.mailbox.guid);
        self.existing.push(target.mailbox.clone());
        Ok(target)
    }

    /// Moves back the mail that a killed run has left in temporary mailboxes.
    pub(super) async fn empty_temporary_mailboxes(&self) -> Result<(), Failure> {
        for temporary in &self.existing {
            if let Some(to) = temporary.name.strip_prefix(TEMPORARY_PREFIX).map(str::to_owned)
                && self.existing.iter().any(|mailbox| mailbox.guid == to)
            {
                let (from, mailbox) = (temporary.guid.clone(), temporary.guid.clone());
                self.account.change(MailChange::MoveAll { from, to }).await?;
                self.account.change(MailChange::DeleteEmpty { mailbox }).await?;
            }
        }
        Ok(())
    }

    /// Carries over the changes to the source's subscriptions.
    pub(super) async fn subscribe(&self, plans: &[Plan], subscriptions: &[Vec<String>]) -> Result<(), Failure> {
        let listed = plans.iter().filter(|plan| !plan.has_vanished);
        let mappings: BTreeMap<_, _> = listed.map(|plan| (&plan.folder.levels, plan)).collect();
        let mut now = BTreeSet::new();
        for levels in subscriptions {
            if let Some(plan) = mappings.get(levels) {
                let is_left_out = plan.folder.is_virtual && plan.mapping.mailbox.is_empty();
                now.extend((!is_left_out).then(|| plan.mapping.name_here.clone()));
            } else if let Ok(name) = names::mailbox_name(levels)
                && !is_excluded(&name, &self.account.options.exclude)
            {
                now.insert(name.to_string());
            }
        }
        let (record, mut before) = (format!("subscriptions/{}", self.source), BTreeSet::new());
        let mut take = |_: &str, text: &str| before.extend(text.lines().map(str::to_owned));
        state::read(self.owner(), record.clone(), &mut take).await?;
        if now.is_empty() || now == before {
            return Ok(());
        }
        let (transfer, added) = (
            self.account.transfer(),
            Vec::from_iter(now.difference(&before).cloned()),
        );
        transfer.subscribe(self.account.address, &added).await?;
        for names in Vec::from_iter(before.difference(&now).cloned()).chunks(BATCH_ITEMS) {
            let names = names.to_vec();
            self.account.change(MailChange::Unsubscribe { names }).await?;
        }
        self.write(vec![(record, Some(Vec::from_iter(now).join("\n")))]).await
    }
}

/// The name of a temporary mailbox, before the GUID of the mailbox whose mail it holds.
const TEMPORARY_PREFIX: &str = "Temporary import folder ";
