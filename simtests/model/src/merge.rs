//! What becomes of an island when the majority is back: three states (where it left the trunk, what it made of that, what the
//! trunk made of it) become one. Also what becomes of a trunk whose majority never comes back.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Guid, INBOX, Mailbox, MailboxId, Numbering, Place, Rule, Side, State};

/// Where a message goes in a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Want {
    /// It stays where the trunk has it, or has it not.
    Ours,
    /// It goes where the island has it.
    Theirs(MailboxId, u32),
    /// It goes.
    Gone,
}

/// What the merge does with a message that was in one place at the fork and is in others now.
fn want(fork: Place, ours: Place, theirs: Place) -> Want {
    let wanted = |place| match place {
        Place::In(mailbox, uid) => Want::Theirs(mailbox, uid),
        Place::Gone(_) => Want::Gone,
        Place::Never => Want::Ours,
    };
    match (ours, theirs) {
        // Only the trunk did something with it.
        _ if theirs == fork => Want::Ours,
        // Only the island did.
        _ if ours == fork => wanted(theirs),
        // Expunged on one side and moved to another mailbox on the other: it stays.
        (Place::Gone(left), Place::In(mailbox, uid)) if left != mailbox => Want::Theirs(mailbox, uid),
        (Place::In(mailbox, _), Place::Gone(left)) if left == mailbox => Want::Gone,
        // The island comes later in merge order.
        (Place::In(..), Place::In(mailbox, uid)) => Want::Theirs(mailbox, uid),
        _ => Want::Ours,
    }
}

/// Merges an island into the trunk. `is_shown`: whether the trunk may have been shown to anybody since the island left it.
/// `merged`: the island as it was when this trunk merged it last. `meanwhile` is called when a half is done: nobody may see that.
///
/// # Panics
/// If the island has no fork point.
pub fn merge(
    numbering: &Numbering,
    trunk: &mut Side,
    island: &Side,
    merged: Option<&State>,
    is_shown: bool,
    meanwhile: &mut dyn FnMut(&mut Side),
) {
    let fork = island.fork.as_ref().expect("an island has a fork point");
    let base = merged.filter(|_| numbering.has(Rule::SinceLastMerge)).unwrap_or(fork);
    let theirs = &island.state;
    let ours = trunk.state.clone();
    trunk.state.uid_validity = ours.uid_validity.max(theirs.uid_validity);

    let guids: BTreeSet<Guid> = ours.guids().into_iter().chain(theirs.guids()).collect();
    let mut wants: BTreeMap<Guid, Want> = BTreeMap::new();
    for guid in guids {
        let mut wanted = want(base.place(guid), ours.place(guid), theirs.place(guid));
        if !numbering.has(Rule::GoneForEver) && wanted == Want::Gone && ours.flags(guid) != fork.flags(guid) {
            wanted = Want::Ours;
        }
        if is_new_here(fork, &ours, theirs, guid) {
            wanted = Want::Ours;
        }
        wants.insert(guid, wanted);
    }
    // First what leaves, so that no message is in two places.
    for (guid, wanted) in &wants {
        if let Place::In(mailbox, _) = trunk.state.place(*guid)
            && *wanted != Want::Ours
        {
            trunk.leave(numbering, mailbox, *guid);
        }
        let left = match ours.place(*guid) {
            Place::Never => theirs.place(*guid),
            place => place,
        };
        if let (Want::Gone, Place::In(left, _) | Place::Gone(left)) = (wanted, left) {
            trunk.state.expunged.insert(*guid, left);
        }
    }
    mailboxes(numbering, trunk, (fork, base), theirs, &wants);
    let homes = homes(numbering, trunk, fork, theirs, &wants);
    // Then what comes with its number, and after it what needs another one: above everything that anybody was told.
    let mut fresh: Vec<(MailboxId, bool, u32, Guid, u8)> = Vec::new();
    for (guid, wanted) in &wants {
        match *wanted {
            Want::Theirs(mailbox, uid) => {
                let flags = merged_flags(*guid, base, &ours, theirs);
                let told = ours.mailboxes.get(&mailbox).map_or(1, |row| row.uid_next);
                let home = homes.get(&mailbox).copied().unwrap_or(mailbox);
                let stays = home == mailbox && uid >= told && !is_shown || !numbering.has(Rule::FreshUids);
                if stays {
                    trunk.enter_at(numbering, home, *guid, flags, uid);
                } else {
                    fresh.push((home, true, uid, *guid, flags));
                }
            }
            Want::Ours => {
                let Place::In(mailbox, uid) = trunk.state.place(*guid) else {
                    continue;
                };
                let known = fork.mailboxes.get(&mailbox).map_or(1, |row| row.uid_next);
                let flags = merged_flags(*guid, base, &ours, theirs);
                if uid >= known && island.shown.contains(&mailbox) && numbering.has(Rule::FreshUids) {
                    trunk.leave(numbering, mailbox, *guid);
                    fresh.push((mailbox, false, uid, *guid, flags));
                } else if trunk.state.flags(*guid) != Some(flags) {
                    let modseq = trunk.modseq(numbering, mailbox);
                    let message = trunk.state.message_mut(mailbox, *guid);
                    (message.flags, message.modseq) = (flags, modseq);
                }
            }
            Want::Gone => {}
        }
    }
    for (mailbox, row) in trunk.state.all_mut() {
        row.uid_next = row.uid_next.max(theirs.any(*mailbox).map_or(1, |row| row.uid_next));
    }
    meanwhile(trunk);
    fresh.sort_unstable();
    for (mailbox, _, _, guid, flags) in fresh {
        trunk.enter(numbering, mailbox, guid, flags);
    }
    if numbering.has(Rule::ModSeqAfterMerge) {
        modseqs(trunk, fork, theirs);
    }
}

/// A mailbox was deleted there with mail of which the island had not changed anything. What has another number here since then
/// counts as new: the island does not say what was in the mailbox.
fn is_new_here(fork: &State, ours: &State, theirs: &State, guid: Guid) -> bool {
    let Place::In(mailbox, uid) = ours.place(guid) else {
        return false;
    };
    let (Some(known), Some(deleted)) = (fork.mailboxes.get(&mailbox), theirs.deleted.get(&mailbox)) else {
        return false;
    };
    let message = deleted.messages.get(&guid);
    uid >= known.uid_next && message.is_some_and(|message| message.modseq <= known.highest_modseq)
}

/// Deletes, renames and makes mailboxes as the island did.
fn mailboxes(
    numbering: &Numbering,
    trunk: &mut Side,
    (fork, base): (&State, &State),
    theirs: &State,
    wants: &BTreeMap<Guid, Want>,
) {
    for (mailbox, row) in theirs
        .deleted
        .iter()
        .filter(|(mailbox, _)| !fork.deleted.contains_key(mailbox))
    {
        if trunk.state.any(*mailbox).is_none() {
            // Made and deleted there: another island may have it still, and its numbers were given.
            let tombstone = Mailbox {
                messages: BTreeMap::new(),
                ..row.clone()
            };
            trunk.state.deleted.insert(*mailbox, tombstone);
            continue;
        }
        // Deleted there: here, too, where nothing new came into it.
        let gets = |(guid, wanted): (&Guid, &Want)| match wanted {
            Want::Ours => matches!(trunk.state.place(*guid), Place::In(place, _) if place == *mailbox),
            Want::Theirs(place, _) => place == mailbox,
            Want::Gone => false,
        };
        if !wants.iter().any(gets)
            && let Some(deleted) = trunk.state.mailboxes.remove(mailbox)
        {
            trunk.state.deleted.insert(*mailbox, deleted);
        }
    }
    // Old names go first, so that a name may pass from one mailbox to another.
    let is_renamed = |mailbox: &MailboxId| {
        let name = theirs.mailboxes.get(mailbox).map(|row| &row.name);
        name.is_some() && base.mailboxes.get(mailbox).is_some_and(|row| Some(&row.name) != name)
    };
    let renamed: Vec<MailboxId> = trunk.state.mailboxes.keys().copied().filter(is_renamed).collect();
    let mut names = BTreeMap::new();
    for mailbox in &renamed {
        names.insert(*mailbox, std::mem::take(&mut trunk.state.mailbox_mut(*mailbox).name));
    }
    for (mailbox, old) in names {
        let new = &theirs.mailboxes[&mailbox].name;
        let free = [new, &old].into_iter().find(|name| trunk.state.named(name).is_none());
        let name = free.cloned().unwrap_or_else(|| trunk.state.unused(new));
        trunk.state.mailbox_mut(mailbox).name = name;
    }
    // Made there: as it is, unless its name is taken.
    for (mailbox, row) in &theirs.mailboxes {
        let is_known = [&trunk.state, fork]
            .into_iter()
            .any(|state| state.any(*mailbox).is_some());
        if !is_known {
            let mut made = Mailbox {
                messages: BTreeMap::new(),
                ..row.clone()
            };
            // Others that were lost may have given more numbers in it than this one knows.
            jump(numbering, trunk.jump, &mut made);
            // Where the name is taken it counts as deleted: nobody may bring it again, with other numbers.
            let is_free = trunk.state.named(&row.name).is_none();
            let place = if is_free {
                &mut trunk.state.mailboxes
            } else {
                &mut trunk.state.deleted
            };
            place.insert(*mailbox, made);
        }
    }
}

/// Where mail goes whose mailbox is not there: into the one that has its name, or into a new one.
fn homes(
    numbering: &Numbering,
    trunk: &mut Side,
    fork: &State,
    theirs: &State,
    wants: &BTreeMap<Guid, Want>,
) -> BTreeMap<MailboxId, MailboxId> {
    let mut homes = BTreeMap::new();
    for wanted in wants.values() {
        let Want::Theirs(mailbox, _) = wanted else { continue };
        if trunk.state.mailboxes.contains_key(mailbox) || homes.contains_key(mailbox) {
            continue;
        }
        let name = &theirs.any(*mailbox).or(fork.any(*mailbox)).expect("it has mail").name;
        let home = trunk.state.named(name).unwrap_or_else(|| {
            // An earlier merge may have made it, and somebody may have deleted that one, too.
            let mut made = successor(*mailbox);
            while trunk.state.deleted.contains_key(&made) {
                made = successor(made);
            }
            if !trunk.state.mailboxes.contains_key(&made) {
                trunk.make(numbering, made, name.clone());
            }
            made
        });
        homes.insert(*mailbox, home);
    }
    homes
}

/// The mailbox that takes the place of one that was deleted.
#[must_use]
pub const fn successor(mailbox: MailboxId) -> MailboxId {
    mailbox + 1_000_000
}

/// What changed on either side since the fork comes after everything that anybody was told.
fn modseqs(trunk: &mut Side, fork: &State, theirs: &State) {
    // Those that were deleted, too: another trunk may have them yet.
    for (mailbox, row) in trunk.state.all_mut() {
        let Some(island) = theirs.any(*mailbox) else { continue };
        let known = fork.any(*mailbox).map_or(0, |row| row.highest_modseq);
        if island.highest_modseq == known {
            // Nobody looked at it there.
            continue;
        }
        let modseq = row.highest_modseq.max(island.highest_modseq) + 1;
        row.highest_modseq = modseq;
        for (guid, message) in &mut row.messages {
            let changed_there = island.messages.get(guid).is_some_and(|message| message.modseq > known);
            if message.modseq > known || changed_there {
                message.modseq = modseq;
            }
        }
        let there: BTreeSet<u32> = row.messages.values().map(|message| message.uid).collect();
        let vanished = island.vanished.iter().filter(|(_, modseq)| **modseq > known);
        // Also the numbers that its mail had there and has not kept.
        let given_up = island.messages.values().filter(|message| message.modseq > known);
        let gone: Vec<u32> = vanished
            .map(|(uid, _)| *uid)
            .chain(given_up.map(|message| message.uid))
            .filter(|uid| !there.contains(uid))
            .collect();
        row.vanished.extend(gone.into_iter().map(|uid| (uid, modseq)));
        for vanished in row.vanished.values_mut().filter(|vanished| **vanished > known) {
            *vanished = modseq;
        }
    }
}

fn merged_flags(guid: Guid, fork: &State, ours: &State, theirs: &State) -> u8 {
    match (fork.flags(guid).unwrap_or(0), ours.flags(guid), theirs.flags(guid)) {
        // A flag is as the side has it that changed it; where both did, they did the same.
        (fork, Some(ours), Some(theirs)) => (ours & (ours ^ fork)) | (theirs & !(ours ^ fork)),
        (_, Some(flags), None) | (_, None, Some(flags)) => flags,
        (flags, None, None) => flags,
    }
}

/// The trunk that an island becomes when the majority is gone for good: far above whatever the old one may have given.
#[must_use]
pub fn recover(numbering: &Numbering, island: &Side) -> Side {
    // By another distance for each node: two may do it without knowing of each other.
    let slot = if numbering.has(Rule::RecoveryJump) {
        island.slot
    } else {
        0
    };
    let mut trunk = Side {
        state: island.state.clone(),
        slot: 0,
        fork: None,
        shown: BTreeSet::new(),
        lifted: BTreeSet::new(),
        jump: (numbering.jump.0 * slot, numbering.jump.1 * u64::from(slot)),
    };
    for (mailbox, row) in &mut trunk.state.mailboxes {
        let fork = island.fork.as_ref().and_then(|fork| fork.mailboxes.get(mailbox));
        jump(numbering, trunk.jump, row);
        row.lost = (fork.map_or(0, |fork| fork.highest_modseq), row.highest_modseq);
    }
    trunk.state.uid_validity += numbering.slots * 1024 * slot;
    // What got its number alone gets another one: somebody may have been told more by those that are lost.
    let mut anew: Vec<(MailboxId, u32, Guid)> = Vec::new();
    for (mailbox, row) in &island.state.mailboxes {
        let fork = island.fork.as_ref().and_then(|fork| fork.mailboxes.get(mailbox));
        let known = fork.map_or(1, |row| row.uid_next);
        let messages = row.messages.iter().filter(|(_, message)| message.uid >= known);
        anew.extend(messages.map(|(guid, message)| (*mailbox, message.uid, *guid)));
    }
    anew.sort_unstable();
    for (mailbox, _, guid) in anew {
        let flags = trunk.leave(numbering, mailbox, guid).flags;
        trunk.enter(numbering, mailbox, guid, flags);
    }
    trunk
}

/// Puts a mailbox's numbers above whatever those may have given that were lost.
fn jump(numbering: &Numbering, (uids, modseqs): (u32, u64), row: &mut Mailbox) {
    if uids > 0 {
        row.uid_next = (row.uid_next + uids).next_multiple_of(numbering.block * numbering.slots);
        row.highest_modseq += modseqs;
    }
}

impl State {
    /// A mailbox, deleted or not.
    #[must_use]
    pub fn any(&self, mailbox: MailboxId) -> Option<&Mailbox> {
        self.mailboxes.get(&mailbox).or_else(|| self.deleted.get(&mailbox))
    }

    fn all_mut(&mut self) -> impl Iterator<Item = (&MailboxId, &mut Mailbox)> {
        self.mailboxes.iter_mut().chain(&mut self.deleted)
    }

    /// The flags of a message that is there.
    #[must_use]
    pub fn flags(&self, guid: Guid) -> Option<u8> {
        let mut rows = self.mailboxes.values();
        rows.find_map(|row| row.messages.get(&guid))
            .map(|message| message.flags)
    }

    /// A name like this one that no mailbox has.
    fn unused(&self, name: &str) -> String {
        let numbered = (2..).map(|number| format!("{name} {number}"));
        numbered
            .into_iter()
            .find(|name| self.named(name).is_none())
            .expect("there are enough")
    }
}

const _: () = assert!(INBOX == 0);
