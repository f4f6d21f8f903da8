//! Finds the messages of a backup that an account no longer has in any of its mailboxes.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::AccountState;
use admin_api::transfer::{AccountContents, LoadMailbox, MailboxInfo, MessageInfo};
use admin_client::{Exit, Failure};
use core_types::MailboxName;

use super::Job;
use super::plan::{AccountPlan, MailboxPlan};
use super::repair::Losses;
use crate::repository::{Account, fingerprint};

/// Which mailboxes are restored, and where to.
pub(super) struct Selection {
    pub(super) mailbox: Option<MailboxName>,
    pub(super) into: Option<MailboxName>,
}

impl Selection {
    pub(super) fn has(&self, name: &str) -> bool {
        self.below(name).is_some()
    }

    /// The part of a selected name that is kept below `into`.
    fn below(&self, name: &str) -> Option<String> {
        let Some(top) = &self.mailbox else {
            return Some(format!("/{name}"));
        };
        let rest = name.strip_prefix(top.as_str())?;
        (rest.is_empty() || rest.starts_with('/')).then(|| rest.to_owned())
    }

    /// The name that a mailbox's messages go to. A renamed mailbox is found by its GUID.
    fn target(&self, source: &MailboxInfo, live: &[MailboxInfo]) -> String {
        if let Some((into, rest)) = self.into.as_ref().zip(self.below(&source.name)) {
            return format!("{}{rest}", into.as_str());
        }
        let same = live.iter().find(|it| it.guid == source.guid);
        same.unwrap_or(source).name.clone()
    }
}

/// A message in the account or in the backup. Text is kept as fingerprints, because there may be millions.
#[derive(Clone, Copy)]
struct Entry {
    guid: u128,
    blob: u128,
    /// The name of the mailbox that it is in, or would go to.
    place: u128,
    /// The index of its mailbox in the backup, and its UID.
    source: (usize, u32),
    is_selected: bool,
}

impl Entry {
    fn new(message: &MessageInfo, place: &str, mailbox: usize, is_selected: bool) -> Self {
        Self {
            guid: fingerprint(&message.guid),
            blob: fingerprint(&message.blob),
            place: fingerprint(place),
            source: (mailbox, message.uid),
            is_selected,
        }
    }
}

/// Plans the partial restore of one account.
pub(super) async fn plan(
    job: &Job,
    state: AccountState,
    mail: Option<Account>,
    is_new: bool,
    selection: &Selection,
) -> Result<AccountPlan, Failure> {
    // An interrupted restore leaves an inactive account, which counts as new and has mail.
    let live = match job.transfer.contents(&state.address).await {
        Err(failure) if is_new && failure.exit == Exit::NoSuchObject => AccountContents::default(),
        contents => contents?,
    };
    let sources = mail.as_ref().map(|mail| mail.mailboxes.as_slice()).unwrap_or_default();
    let (mut saved, mut selected) = (Vec::new(), 0);
    for (index, source) in sources.iter().enumerate() {
        let place = selection.target(&source.info, &live.mailboxes);
        let is_selected = selection.has(&source.info.name);
        for hash in &source.pages {
            for message in job.repository.page(hash).await? {
                selected += u64::from(is_selected);
                saved.push(Entry::new(&message, &place, index, is_selected));
            }
        }
    }
    let entries = list(job, &state.address, &live).await?;
    let live_blobs: BTreeSet<u128> = entries.iter().map(|entry| entry.blob).collect();
    let mut missing = find(saved, entries);

    let mut losses = Losses::default();
    for (index, source) in sources.iter().enumerate() {
        if live_blobs.is_empty() || !selection.has(&source.info.name) {
            continue;
        }
        let absent = missing.get(&index);
        for hash in &source.pages {
            let mut page = job.repository.page(hash).await?;
            page.retain(|it| live_blobs.contains(&fingerprint(&it.blob)));
            page.retain(|it| absent.is_none_or(|uids| !uids.contains(&it.uid)));
            losses.check(job, &state.address, &page).await;
        }
    }

    let subscribed = mail.as_ref().map(|it| it.subscriptions.as_slice()).unwrap_or_default();
    let (mut mailboxes, mut subscriptions) = (Vec::new(), Vec::new());
    for (index, source) in sources.iter().enumerate() {
        let (info, only) = (&source.info, missing.remove(&index).unwrap_or_default());
        let name = selection.target(info, &live.mailboxes);
        let is_created = is_new || live.mailboxes.iter().all(|it| it.name != name);
        let is_in_place = selection.into.is_none();
        if !selection.has(&info.name) || (only.is_empty() && !(is_created && is_in_place)) {
            continue;
        }
        MailboxName::parse(&name).map_err(|error| Failure::new(Exit::Usage, format!("{name:?}: {error}")))?;
        if is_created && (!is_in_place || subscribed.contains(&info.name)) {
            subscriptions.push(name.clone());
        }
        let is_use_free = is_in_place && live.mailboxes.iter().all(|it| it.special_use != info.special_use);
        let target = LoadMailbox {
            name,
            special_use: info.special_use.clone().filter(|_| is_use_free),
            ..LoadMailbox::default()
        };
        mailboxes.push(MailboxPlan {
            source: source.clone(),
            target,
            only: Some(only),
        });
    }
    let is_whole_account = is_new || (selection.mailbox.is_none() && selection.into.is_none());
    let whole = mail.as_ref().filter(|_| is_whole_account);
    let mut plan = AccountPlan {
        groupware: whole.map(|mail| mail.groupware.clone()).unwrap_or_default(),
        files: whole.map(|mail| mail.files.clone()).unwrap_or_default(),
        state,
        mail,
        is_new,
        grants: None,
        mailboxes,
        subscriptions,
        present: 0,
        losses,
    };
    plan.present = selected.saturating_sub(plan.messages() + plan.losses.messages.len() as u64);
    Ok(plan)
}

async fn list(job: &Job, address: &str, live: &AccountContents) -> Result<Vec<Entry>, Failure> {
    let mut entries = Vec::new();
    for mailbox in &live.mailboxes {
        let (mut after, mut more) = (0, mailbox.messages > 0);
        while more {
            let page = job.transfer.messages(address, &mailbox.guid, after).await?;
            more = page.more;
            for message in &page.messages {
                after = message.uid;
                entries.push(Entry::new(message, &mailbox.name, 0, false));
            }
        }
    }
    Ok(entries)
}

/// The UIDs of the selected messages that are missing, by mailbox.
///
/// Each live message stands for one of the backup: the one with its GUID, else one with its bytes that belongs in its
/// mailbox, else any with its bytes. A user who had two copies therefore gets two back.
fn find(mut saved: Vec<Entry>, live: Vec<Entry>) -> BTreeMap<usize, BTreeSet<u32>> {
    let mut live: BTreeMap<u128, Entry> = live.into_iter().map(|entry| (entry.guid, entry)).collect();
    saved.retain(|entry| live.remove(&entry.guid).is_none());
    let mut places: BTreeMap<u128, Vec<u128>> = BTreeMap::new();
    for entry in live.into_values() {
        places.entry(entry.blob).or_default().push(entry.place);
    }
    saved.retain(|entry| {
        let Some(places) = places.get_mut(&entry.blob) else {
            return true;
        };
        let same = places.iter().position(|place| *place == entry.place);
        same.map(|at| places.swap_remove(at)).is_none()
    });
    // In doubt, the copy that was asked for is the lost one.
    saved.sort_by_key(|entry| entry.is_selected);
    saved.retain(|entry| places.get_mut(&entry.blob).and_then(Vec::pop).is_none());
    let mut missing: BTreeMap<usize, BTreeSet<u32>> = BTreeMap::new();
    for entry in saved.iter().filter(|entry| entry.is_selected) {
        missing.entry(entry.source.0).or_default().insert(entry.source.1);
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each is a GUID, which is also its UID, a blob and a mailbox. Mailbox 1 is selected.
    fn missing(saved: &[(u32, u128, u128)], live: &[(u32, u128, u128)]) -> Vec<u32> {
        let entry = |&(guid, blob, place): &(u32, u128, u128)| Entry {
            guid: guid.into(),
            blob,
            place,
            source: (0, guid),
            is_selected: place == 1,
        };
        let found = find(saved.iter().map(entry).collect(), live.iter().map(entry).collect());
        found.into_values().flatten().collect()
    }

    #[test]
    fn each_live_message_stands_for_one_of_the_backup() {
        assert_eq!(missing(&[(1, 7, 1), (2, 8, 1), (3, 9, 2)], &[(1, 7, 1)]), [2]);
        // Moved by MOVE, and by COPY and EXPUNGE.
        assert!(missing(&[(1, 7, 1), (2, 8, 1)], &[(1, 7, 2), (5, 8, 2)]).is_empty());
        // One of two copies was deleted; the other stayed, or was moved.
        assert_eq!(missing(&[(1, 7, 1), (2, 7, 2)], &[(2, 7, 2)]), [1]);
        assert_eq!(missing(&[(1, 7, 1), (2, 7, 2)], &[(5, 7, 3)]), [1]);
        // Both were deleted, and the selected one was restored under a new GUID.
        assert!(missing(&[(1, 7, 1), (2, 7, 2)], &[(5, 7, 1)]).is_empty());
        assert_eq!(missing(&[(1, 7, 1), (2, 7, 1)], &[(5, 7, 1)]), [2]);
    }

    #[test]
    fn a_selected_mailbox_brings_those_below_it() {
        let name = |text: &str| Some(MailboxName::parse(text).unwrap());
        let target = |selection: &Selection, name: &str| {
            let name = name.to_owned();
            let source = MailboxInfo {
                name,
                ..MailboxInfo::default()
            };
            selection.has(&source.name).then(|| selection.target(&source, &[]))
        };
        let mut selection = Selection {
            mailbox: name("Work"),
            into: name("Back"),
        };
        assert_eq!(target(&selection, "Work").unwrap(), "Back");
        assert_eq!(target(&selection, "Work/2031").unwrap(), "Back/2031");
        assert_eq!(target(&selection, "Workshop"), None);
        selection.mailbox = None;
        assert_eq!(target(&selection, "INBOX").unwrap(), "Back/INBOX");
    }
}
