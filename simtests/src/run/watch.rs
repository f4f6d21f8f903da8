//! Looks at the replicas while a run goes on: who leads, whose snapshots and logs change. What is rare is counted and noted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::GroupId;

use crate::book::Book;
use crate::host::Host;
use crate::trace::Trace;

/// Between two looks.
const EVERY: Duration = Duration::from_millis(20);
/// Islands are looked for at every look, because the oracle must know them. Replicas only feed counters.
const LOOKS_PER_REPLICA_LOOK: u32 = 5;
/// So long after a message's bytes became durable somewhere its delivery counts as under way.
const DELIVERY: Duration = Duration::from_millis(100);

/// What was seen last.
#[derive(Debug, Default)]
pub(super) struct Watch {
    next: Duration,
    looks: u32,
    /// By group: the newest term with a leader, and who that is.
    leaders: BTreeMap<Life, (u64, u64)>,
    /// By group: the entry of the last change of the members.
    members: BTreeMap<Life, u64>,
    /// By machine, its life and group.
    replicas: BTreeMap<(u64, u64, Life), Reach>,
    receipts: u64,
    delivering_until: Duration,
    /// Groups that go on at a node without their majority, by machine.
    alone: BTreeSet<(u64, GroupId)>,
    /// Those of which nobody was told yet.
    parted: Vec<GroupId>,
}

/// A group, and which of its incarnations.
type Life = (u32, u32);

/// Up to where snapshot and purged log reach.
type Reach = (Option<u64>, Option<u64>);

impl Watch {
    /// Looks, if it is time to.
    pub(super) fn look(&mut self, now: Duration, hosts: &[Host], book: &Book, trace: &Trace) {
        if now < self.next {
            return;
        }
        self.next = now + EVERY;
        self.looks += 1;
        let receipts: u64 = hosts.iter().map(Host::receipts).sum();
        if receipts > self.receipts {
            self.receipts = receipts;
            self.delivering_until = now + DELIVERY;
        }
        for host in hosts {
            let Some(running) = host.running() else { continue };
            let lonely = running.survivors.island_statuses();
            self.alone.retain(|(machine, group)| {
                *machine != host.number() || lonely.iter().any(|other| other.group == *group)
            });
            for other in lonely {
                if self.alone.insert((host.number(), other.group)) {
                    self.parted.push(other.group);
                }
            }
            if !self.looks.is_multiple_of(LOOKS_PER_REPLICA_LOOK) {
                continue;
            }
            for group in running.groups.list() {
                let status = group.status();
                let number = status.group.0;
                let life = (number, status.incarnation.0);
                if group.is_leader() {
                    self.leads(now, host, life, status.term, book, trace);
                }
                let members = self.members.entry(life).or_insert(status.membership.index);
                if status.membership.index > *members {
                    *members = status.membership.index;
                    book.count("branch.membership_change");
                    let voters: Vec<u64> = status.membership.voters.iter().map(|node| node.0).collect();
                    trace.note("run", "members", &format!("group {number}: voters {voters:?}"), &[]);
                }
                let key = (host.number(), host.lives(), life);
                let (snapshot, purged) = (status.snapshot, status.purged);
                let seen = self.replicas.entry(key).or_insert((snapshot, purged));
                if snapshot > seen.0 {
                    seen.0 = snapshot;
                    book.count("branch.snapshot_made_or_installed");
                }
                if purged > seen.1 {
                    seen.1 = purged;
                    book.count("branch.log_purged");
                }
            }
        }
    }

    /// The groups that went on somewhere without their majority since this was asked last.
    pub(super) fn take_parted(&mut self) -> Vec<GroupId> {
        std::mem::take(&mut self.parted)
    }

    fn leads(&mut self, now: Duration, host: &Host, life: Life, term: u64, book: &Book, trace: &Trace) {
        let (group, incarnation) = life;
        let known = self.leaders.get(&life).copied();
        if known.is_some_and(|(newest, _)| newest >= term) {
            return;
        }
        let before = self.leaders.keys().filter(|(other, _)| *other == group).count();
        if known.is_none() && before > 0 {
            book.count(if before == 1 {
                "branch.failed_over"
            } else {
                "branch.failed_over_again"
            });
            trace.note(
                "run",
                "recovered",
                &format!("group {group}: incarnation {incarnation:#x}"),
                &[],
            );
        }
        self.leaders.insert(life, (term, host.number()));
        let text = format!("group {group}: {} in term {term}", host.name());
        trace.note("run", "leader", &text, &[]);
        if known.is_some_and(|(_, node)| node != host.number()) {
            book.count("branch.leader_change");
            if now < self.delivering_until {
                book.count("branch.leader_change_in_delivery");
            }
        }
    }
}
