//! The checks of what clients are told, in one place: told what happens while it does, asked at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Violation;
use crate::dump::{AccountCounts, Dump, check_counts, compare};
use crate::history::{History, MailboxKey};
use crate::mail::{self, FinalMessage};
use crate::numbering::clients::Clients;
use crate::numbering::{Announcements, MailboxView};
use crate::outbound::Outbound;
use crate::records::{Owner, Records, Writers};
use crate::time::Time;
use crate::{mailbox, merged};

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct Judge {
    /// What clients do and are told.
    pub history: History,
    /// Mail to other domains, and what became of it.
    pub outbound: Outbound,
    /// Operations on generic records.
    pub records: Records,
    announcements: Announcements,
    /// Those that roam, and those that stay at a node; each with the end of its last look.
    clients: BTreeMap<(MailboxKey, Option<u64>), (Time, Clients)>,
    sides: Sides,
    /// See [`Judge::may_change_sides`].
    changes_sides: bool,
    /// See [`Judge::may_fail_over`].
    fails_over: bool,
    /// Accounts of which there were several sides.
    parted: BTreeSet<u32>,
    violations: Vec<Violation>,
}

/// Whether there may be several sides, each of which goes on by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Sides {
    /// Never.
    #[default]
    One,
    /// At any time.
    Several,
    /// There were, and all of them are merged.
    Merged,
}

/// What is there when everything is quiet.
#[derive(Clone, Debug, Default)]
pub struct Last {
    /// Every message, as one node shows it.
    pub messages: Vec<FinalMessage>,
    /// What each node holds.
    pub dumps: BTreeMap<u64, Dump>,
    /// The counters of each account, from any node.
    pub accounts: Vec<AccountCounts>,
}

/// The judgement of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Everything that is wrong.
    pub violations: Vec<Violation>,
    /// Checks of linearizability that were not decided.
    pub gave_up: Vec<String>,
    /// Those that were.
    pub decided: usize,
}

impl Judge {
    /// Nothing happened.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Something was found to be wrong.
    pub fn found(&mut self, violations: impl IntoIterator<Item = Violation>) {
        self.violations.extend(violations);
    }

    /// From now on a group may go on at several sides at a time: what one of them lacks of the others' it is owed only after
    /// [`Judge::merged`].
    pub fn may_part(&mut self) {
        self.sides = Sides::Several;
    }

    /// A node may show one side and then another, as one does that only follows a group: what it showed does not bind it. Its clients are
    /// owed everything in the end all the same.
    pub fn may_change_sides(&mut self) {
        self.changes_sides = true;
    }

    /// Whether [`Judge::may_change_sides`] was called.
    #[must_use]
    pub fn changes_sides(&self) -> bool {
        self.changes_sides
    }

    /// A mirror may take over while its home site runs, so that a group has two quorums.
    pub fn may_fail_over(&mut self) {
        self.fails_over = true;
    }

    /// Whether [`Judge::may_part`] was said.
    #[must_use]
    pub fn has_sides(&self) -> bool {
        self.sides != Sides::One
    }

    /// An account's mail is on several sides.
    pub fn parted(&mut self, account: u32) {
        self.parted.insert(account);
    }

    /// Whether it ever was.
    #[must_use]
    pub fn was_parted(&self, account: u32) -> bool {
        self.parted.contains(&account)
    }

    /// All sides are one again, for good.
    pub fn merged(&mut self) {
        if self.sides == Sides::Several {
            self.sides = Sides::Merged;
        }
    }

    /// A mailbox was looked at: the command that confirmed the state began at `began`, and the last of it was read at
    /// `ended`. Looks may overlap.
    pub fn look(&mut self, node: u64, began: Time, ended: Time, view: &MailboxView) {
        if self.changes_sides {
            self.announcements.forget_node(node);
        }
        let found = self.announcements.observe(node, began, ended, view);
        self.violations.extend(found);
        let stays = (self.sides != Sides::One).then_some(Some(node));
        for place in std::iter::once(None).chain(stays) {
            let (free, clients) = self.clients.entry((view.mailbox.clone(), place)).or_default();
            // Clients do one thing after the other: a look that began before their last one ended is not theirs.
            if began < *free {
                continue;
            }
            *free = ended;
            let found = match self.sides {
                Sides::Several => clients.follow(node, ended, view),
                Sides::One | Sides::Merged => clients.sync(node, ended, view),
            };
            self.violations.extend(found);
        }
    }

    /// A node was started again. Where there are sides, it may go on from before what it showed: the numbers that it gave then are told as
    /// gone only when all is merged.
    pub fn restarted(&mut self, node: u64) {
        if self.sides != Sides::One {
            self.announcements.forget_node(node);
        }
    }

    /// What was found so far, without what only [`Judge::finish`] finds.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// How many violations were found so far, without those that only [`Judge::finish`] finds.
    #[must_use]
    pub fn violation_count(&self) -> usize {
        self.violations.len()
    }

    /// Judges the run. Operations have to end within `bound`; each check of linearizability looks at no more than `budget`
    /// states.
    #[must_use]
    pub fn finish(mut self, now: Time, last: &Last, bound: Duration, budget: usize) -> Report {
        self.found(self.history.overdue(now, bound));
        let is_parted = |account| self.parted.contains(&account);
        let (whole, parted) = (
            self.history.of(|account| !is_parted(account)),
            self.history.of(is_parted),
        );
        let (of_parted, of_whole): (Vec<FinalMessage>, Vec<FinalMessage>) = last
            .messages
            .iter()
            .cloned()
            .partition(|message| is_parted(message.mailbox.account));
        let judgement = mailbox::judge(&whole, budget);
        self.found(mail::judge(&whole, &of_whole));
        self.found(merged::judge(&parted, &of_parted));
        self.found(self.outbound.judge());
        self.found(judgement.violations);
        let records = self.records.judge(|owner| self.writers(owner), budget);
        self.found(records.violations);
        self.found(compare(&last.dumps, 20));
        for account in &last.accounts {
            self.found(check_counts(account));
        }
        Report {
            violations: self.violations,
            gave_up: [judgement.gave_up, records.gave_up].concat(),
            decided: judgement.decided + records.decided,
        }
    }

    fn writers(&self, owner: Owner) -> Writers {
        match owner {
            Owner::Account(user) if self.was_parted(user) && self.fails_over => Writers::Quorums,
            Owner::Account(user) if self.was_parted(user) => Writers::Islands,
            // The directory has no islands and no mirror that takes over.
            Owner::Account(_) | Owner::Cluster | Owner::Domain | Owner::User(_) => Writers::Quorum,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Action, Outcome, Token};
    use crate::numbering::ViewMessage;

    fn view(uids: &[u32]) -> MailboxView {
        let message = |uid: &u32| ViewMessage {
            uid: *uid,
            identity: u128::from(*uid),
            flags: crate::history::FlagSet::default(),
            modseq: 0,
            uidl: None,
        };
        MailboxView {
            mailbox: MailboxKey::new(1, "INBOX"),
            uid_validity: 1,
            uid_next: uids.last().map_or(1, |uid| uid + 1),
            highest_modseq: 0,
            messages: uids.iter().map(message).collect(),
            vanished: None,
            forgotten_modseq: 0,
        }
    }

    #[test]
    fn looks_that_overlap_owe_each_other_nothing() {
        let mut judge = Judge::new();
        judge.look(1, Time(10), Time(20), &view(&[1, 2]));
        judge.look(1, Time(5), Time(30), &view(&[1]));
        assert_eq!(judge.violation_count(), 0);
        judge.look(1, Time(21), Time(40), &view(&[1]));
        assert_eq!(judge.violation_count(), 1, "UIDNEXT fell");
        judge.look(2, Time(41), Time(42), &view(&[1]));
        judge.look(1, Time(43), Time(44), &view(&[1]));
        assert_eq!(judge.violation_count(), 1);
        judge.look(2, Time(45), Time(46), &view(&[1, 2, 3]));
        judge.look(2, Time(47), Time(48), &view(&[1, 3]));
        judge.look(2, Time(49), Time(50), &view(&[1, 2, 3]));
        assert_eq!(judge.violation_count(), 2, "UID 2 came back");
    }

    #[test]
    fn who_changes_sides_is_not_bound_by_what_it_showed() {
        for (changes_sides, found) in [(false, 1), (true, 0)] {
            let mut judge = Judge::new();
            judge.may_part();
            if changes_sides {
                judge.may_change_sides();
            }
            judge.look(1, Time(10), Time(20), &view(&[1, 4]));
            judge.look(1, Time(21), Time(30), &view(&[1]));
            assert_eq!(judge.violation_count(), found, "UIDNEXT fell");
        }
    }

    #[test]
    fn what_a_side_lacks_it_is_owed_after_the_merge() {
        for is_merged in [false, true] {
            let mut judge = Judge::new();
            judge.may_part();
            judge.look(1, Time(10), Time(20), &view(&[1, 2, 40]));
            judge.look(2, Time(21), Time(30), &view(&[1, 3]));
            judge.look(1, Time(31), Time(40), &view(&[1, 2, 40]));
            assert_eq!(judge.violation_count(), 0);
            judge.merged();
            if is_merged {
                judge.look(1, Time(41), Time(50), &view(&[1, 2, 40, 41]));
                judge.look(2, Time(51), Time(60), &view(&[1, 2, 40, 41]));
                // Who stayed at node 2 was told of 4 as the next one.
                assert_eq!(judge.violation_count(), 2);
            } else {
                // Who stayed at node 1 was told of 41 as the next one.
                judge.look(1, Time(41), Time(50), &view(&[1, 2, 3, 40]));
                assert_eq!(judge.violation_count(), 3);
            }
        }
    }

    #[test]
    fn everything_is_judged_at_the_end() {
        let mut judge = Judge::new();
        let inbox = MailboxKey::new(1, "INBOX");
        let deliver = Action::Deliver {
            to: inbox.clone(),
            token: Token(1),
            digest: [0; 32],
        };
        let op = judge.history.invoke(1, 1, Time(1), deliver);
        judge.history.end(op, Time(50_000_000), Outcome::Ok, |_| {});
        let read = Action::Read {
            mailbox: inbox,
            messages: Some(Vec::new()),
            some: Vec::new(),
            count: None,
        };
        let op = judge.history.invoke(1, 1, Time(50_000_001), read);
        judge.history.end(op, Time(50_000_002), Outcome::Ok, |_| {});
        let mut last = Last::default();
        last.dumps.insert(1, Dump::new());
        let mut other = Dump::new();
        other.put("a", "b", 1);
        last.dumps.insert(2, other);
        last.accounts.push(AccountCounts::default());
        let report = judge.finish(Time(60_000_000), &last, Duration::from_secs(10), 1000);
        let ids: Vec<&str> = report.violations.iter().map(|violation| violation.id).collect();
        assert_eq!(ids, ["I33", "I01", "I13", "I12", "I16"]);
        assert_eq!((report.decided, report.gave_up.len()), (1, 0));
    }
}
