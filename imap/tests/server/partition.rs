//! QRESYNC clients on both sides of a partition and after its merge, over the real state machine.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{Batch, GroupId, MailboxName, NodeId};
use state::island::{IslandId, account_changes};
use state::overlay::Changed;
use state::{GroupOp, MailboxOp, MemoryEngine, Outcome};

use crate::client::{Client, Server};

const SURVIVOR: NodeId = NodeId(3);

type Listing = BTreeMap<u32, String>;

/// What a client remembers of INBOX.
#[derive(Clone)]
struct Cache {
    modseq: String,
    flags: Listing,
    /// Whether it tells the server which UIDs it has.
    names_uids: bool,
    /// When it last synchronised.
    moment: usize,
}

/// What the test knows of one side's INBOX.
#[derive(Clone, Default)]
struct Side {
    listing: Listing,
    /// The moments whose changes this side has.
    past: BTreeSet<usize>,
    /// For each UID, the moment at which it last came, changed or left.
    changed: BTreeMap<u32, usize>,
}

/// One node that shows one side at a time.
struct Story {
    server: Server,
    client: Client,
    group: GroupId,
    validity: String,
    caches: Vec<Cache>,
    random: usize,
    side: Side,
    /// Counts the checks.
    moment: usize,
    is_partitioned: bool,
    /// Whether the group has the feature level at which a client from before a fork gets only the changes.
    is_exact: bool,
}

fn between<'a>(text: &'a str, before: &str, after: char) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

fn flags_by_uid(answer: &str) -> Listing {
    let message = |line| {
        Some((
            between(line, "(UID ", ' ')?.parse().ok()?,
            between(line, "FLAGS (", ')')?.to_owned(),
        ))
    };
    let answer = answer.replace(" \\Recent", "").replace("\\Recent", "");
    answer.lines().filter_map(message).collect()
}

fn vanished(answer: &str) -> Vec<std::ops::RangeInclusive<u32>> {
    let lists = answer
        .lines()
        .filter_map(|line| line.strip_prefix("* VANISHED (EARLIER) "));
    let range = |text: &str| {
        let (first, last) = text.split_once(':').unwrap_or((text, text));
        first.parse().unwrap()..=last.parse().unwrap()
    };
    lists.flat_map(|list| list.split(',')).map(range).collect()
}

impl Story {
    async fn new(seed: usize, is_exact: bool) -> Self {
        let server = Server::new().await;
        let group = server.store.accounts[0].group;
        if is_exact {
            let level = core_types::feature_level::EXACT_RESYNC;
            let raised = server
                .store
                .store
                .propose_group_op(group, GroupOp::FeatureLevel { level });
            raised.await.unwrap();
        }
        let mut client = server.login().await;
        client.ok("ENABLE QRESYNC").await;
        for mailbox in ["Junk", "INBOX", "INBOX", "INBOX"] {
            client.append(mailbox, b"x").await;
        }
        let answer = client.ok("EXAMINE INBOX").await;
        client.ok("UNSELECT").await;
        let empty = |names_uids| Cache {
            modseq: "1".to_owned(),
            flags: Listing::new(),
            names_uids,
            moment: 0,
        };
        Self {
            group,
            validity: between(&answer, "[UIDVALIDITY ", ']').unwrap().to_owned(),
            caches: vec![empty(false), empty(true)],
            server,
            client,
            random: seed,
            side: Side {
                past: BTreeSet::from([0]),
                ..Side::default()
            },
            moment: 0,
            is_partitioned: false,
            is_exact,
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = (self.random * 75 + 74) % 65_537;
        self.random / 16 % bound
    }

    /// Adds a message, flags one and removes one. Clients come before and after that.
    async fn visit(&mut self) {
        self.check().await;
        for kind in 0..3 {
            self.change(kind).await;
        }
        self.check().await;
    }

    /// Adds, flags or removes a message.
    async fn change(&mut self, kind: usize) {
        let count = self.side.listing.len();
        if kind == 0 || count < 2 {
            self.client.ok("SELECT Junk").await;
            self.client.ok("COPY 1 INBOX").await;
        } else {
            self.client.ok("SELECT INBOX").await;
            let number = self.below(count) + 1;
            let command = match kind {
                1 => format!("STORE {number} FLAGS (k{})", self.random),
                _ => format!("MOVE {number} Trash"),
            };
            self.client.ok(&command).await;
        }
        self.observe().await;
    }

    /// Starts a new moment, and notes how INBOX differs from the last one.
    async fn observe(&mut self) {
        self.moment += 1;
        self.client.ok("EXAMINE INBOX").await;
        let listing = flags_by_uid(&self.client.ok("UID FETCH 1:* FLAGS").await);
        for uid in listing.keys().chain(self.side.listing.keys()) {
            if listing.get(uid) != self.side.listing.get(uid) {
                self.side.changed.insert(*uid, self.moment);
            }
        }
        self.side.listing = listing;
        self.side.past.insert(self.moment);
    }

    /// Clients of every earlier moment resynchronise; others like them stay away.
    async fn check(&mut self) {
        self.observe().await;
        let mut arrived = self.caches.clone();
        for cache in &mut arrived {
            self.resynchronise(cache).await;
        }
        // One of each kind stays away from now on, with whatever it kept from the sides that it has seen.
        let pair = 2 * self.below(arrived.len() / 2);
        self.caches.extend_from_slice(&arrived[pair..pair + 2]);
        self.client.ok("UNSELECT").await;
    }

    async fn resynchronise(&mut self, cache: &mut Cache) {
        let names_uids = cache.names_uids && !cache.flags.is_empty();
        let mut known = String::new();
        if names_uids {
            let uids = Vec::from_iter(cache.flags.keys().map(u32::to_string));
            known = format!(" {}", uids.join(","));
        }
        let select = format!("EXAMINE INBOX (QRESYNC ({} {}{known}))", self.validity, cache.modseq);
        let mut answer = self.client.ok(&select).await;
        if names_uids {
            let new_mail = format!("UID FETCH 1:* FLAGS (CHANGEDSINCE {})", cache.modseq);
            answer += &self.client.ok(&new_mail).await;
        }
        let vanished = vanished(&answer);
        let fetched = flags_by_uid(&answer);
        let context = format!("{select}: {answer}");

        let uid_next: u32 = between(&answer, "[UIDNEXT ", ']').unwrap().parse().unwrap();
        assert!(
            names_uids || vanished.iter().all(|uids| *uids.end() < uid_next),
            "{context}"
        );
        if self.is_exact && self.side.past.contains(&cache.moment) {
            let is_asked =
                |uid: &u32| !names_uids || cache.flags.contains_key(uid) || self.side.listing.contains_key(uid);
            let changed = self.side.changed.iter().filter(|(_, moment)| **moment > cache.moment);
            let expected = BTreeSet::from_iter(changed.map(|(uid, _)| *uid).filter(is_asked));
            let told = vanished
                .iter()
                .cloned()
                .flatten()
                .take(1000)
                .chain(fetched.keys().copied());
            assert_eq!(BTreeSet::from_iter(told), expected, "{context}");
        }

        cache
            .flags
            .retain(|uid, _| !vanished.iter().any(|uids| uids.contains(uid)));
        cache.flags.extend(fetched);
        cache.modseq = between(&answer, "[HIGHESTMODSEQ ", ']').unwrap().to_owned();
        cache.moment = self.moment;

        // A client that names no UIDs is told nothing of those above UIDNEXT (RFC 7162 3.2.5.1). So until the merge, it
        // may keep messages that this side never had.
        let mut compared = cache.flags.clone();
        if self.is_partitioned && !cache.names_uids {
            compared.retain(|uid, _| self.side.changed.contains_key(uid));
        }
        assert_eq!(compared, self.side.listing, "{context}");
    }

    /// An outage in which the sides take turns, and its merge. `is_trunk_up` says whether the trunk has clients in a
    /// round.
    async fn outage(&mut self, number: u32, is_trunk_up: &[bool], mut changes: impl FnMut(&mut Self) -> Vec<usize>) {
        let test = &self.server.store;
        let store = test.store.clone();
        let mail = store.account(&test.accounts[0]);
        let inbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid;
        let fork = self.rows().await;
        let fork_moment = self.moment;
        let mut island = fork.clone();
        let mut other_side = self.side.clone();

        self.is_partitioned = true;
        for is_trunk_up in is_trunk_up {
            if *is_trunk_up {
                let lost = GroupOp::ReplicaLost {
                    replica: SURVIVOR,
                    episode: u64::from(number) + 1,
                };
                store.propose_group_op(self.group, lost).await.unwrap();
                let kinds = changes(self);
                self.use_side(kinds).await;
            }
            let trunk = self.switch(&island, true).await;
            std::mem::swap(&mut self.side, &mut other_side);
            self.propose(MailboxOp::Show { mailboxes: vec![inbox] }).await;
            let kinds = changes(self);
            self.use_side(kinds).await;
            island = self.switch(&trunk, false).await;
            std::mem::swap(&mut self.side, &mut other_side);
        }
        self.is_partitioned = false;

        // The merge repeats what either side has changed since the fork (U4).
        self.merge(number, &fork, &island).await;
        for (uid, moment) in self.side.changed.clone().into_iter().chain(other_side.changed) {
            if moment > fork_moment {
                self.side.changed.insert(uid, self.moment + 1);
            }
        }
        self.side.past.extend(other_side.past);
        self.check().await;
    }

    /// The survivor accepts a message, clients see it there, and the trunk goes on without that node.
    async fn lose_survivor(&mut self) {
        let store = self.server.store.store.clone();
        let replica = SURVIVOR;
        for op in [GroupOp::AssignSlot { replica }, GroupOp::CaughtUp { replica, index: 1 }] {
            store.propose_group_op(self.group, op).await.unwrap();
        }
        let trunk_side = self.side.clone();
        let trunk = self.switch(&self.rows().await, true).await;
        self.use_side(vec![0]).await;

        self.switch(&trunk, false).await;
        self.side = trunk_side;
        let absent = GroupOp::ReplicaAbsent { replica };
        store.propose_group_op(self.group, absent).await.unwrap();
    }

    async fn use_side(&mut self, kinds: Vec<usize>) {
        self.check().await;
        for kind in kinds {
            self.change(kind).await;
        }
        self.check().await;
    }

    async fn rows(&self) -> Batch {
        let read = self.server.store.store.groups().query(self.group, |view| {
            let mut rows = Batch::default();
            view.scan(&[], &[0xff], &mut |key, value| {
                rows.put(key, value);
                true
            })?;
            Ok(rows)
        });
        read.await.unwrap()
    }

    /// Shows the side that has these rows, and returns those of the side before.
    async fn switch(&self, to: &Batch, is_island: bool) -> Batch {
        let (before, groups) = (self.rows().await, &self.server.store.groups);
        let mut clear = Batch::default();
        before.iter().for_each(|(key, _)| clear.delete(key));
        groups.damage(self.group, &clear).unwrap();
        groups.damage(self.group, to).unwrap();
        groups.set_alone(self.group, is_island.then_some(true));
        before
    }

    async fn propose(&self, op: MailboxOp) -> Outcome {
        self.server.store.store.propose(self.group, op).await.unwrap()
    }

    async fn merge(&self, number: u32, fork: &Batch, rows: &Batch) {
        let (account, base) = (self.server.store.accounts[0].id, &MemoryEngine::default());
        let island = IslandId {
            replica: SURVIVOR,
            fork: 1,
            number,
        };
        let part = account_changes(
            island,
            1,
            &Changed { base, batch: fork },
            &Changed { base, batch: rows },
            account,
        );
        let data = part.unwrap().encode().unwrap();
        self.propose(MailboxOp::StageIsland {
            island,
            account,
            piece: 0,
            data,
        })
        .await;
        let merged = self
            .propose(MailboxOp::MergeIsland {
                island,
                account,
                pieces: 1,
                revision: 1,
            })
            .await;
        assert!(matches!(merged, Outcome::Merged(_)), "{merged:?}");
    }
}

#[tokio::test]
async fn a_qresync_client_has_exactly_the_mailbox_on_either_side_and_after_the_merge() {
    for seed in 0..8 {
        let mut story = Story::new(seed, false).await;
        story.visit().await;
        // In the other stories the trunk is down.
        let is_trunk_up = [seed % 4 > 0, seed % 4 > 1];
        story.outage(0, &is_trunk_up, |_| vec![0, 1, 2]).await;
        story.visit().await;
    }
}

/// `RESYNC_SEEDS=500` runs more histories.
#[tokio::test]
async fn a_client_whose_history_the_mailbox_has_gets_only_the_changes_across_outages() {
    let changes = |story: &mut Story| (0..story.below(4)).map(|_| story.below(3)).collect();
    for seed in 0..std::env::var("RESYNC_SEEDS").map_or(8, |count| count.parse().unwrap()) {
        let mut story = Story::new(seed, true).await;
        for number in 0..3 {
            let kinds = changes(&mut story);
            story.use_side(kinds).await;
            let is_trunk_up = Vec::from_iter((0..=story.below(2)).map(|_| story.below(2) == 0));
            story.outage(number, &is_trunk_up, changes).await;
        }
        story.visit().await;
    }
}

#[tokio::test]
async fn pruned_expunges_are_told_without_the_uids_that_outages_skipped() {
    let mut story = Story::new(1, true).await;
    for number in 0..2 {
        story.visit().await;
        story.outage(number, &[false], |_| vec![0, 2, 2, 0]).await;
    }
    let test = &story.server.store;
    let step = core_types::limits::OP_TIME_STEP_MAX;
    for _ in 0..=core_types::limits::DELIVERY_MEMORY.as_secs() / step.as_secs() {
        test.clock.advance(u64::try_from(step.as_millis()).unwrap());
        story.propose(MailboxOp::Prune { limit: 1000 }).await;
    }

    let select = format!("EXAMINE INBOX (QRESYNC ({} 1))", story.validity);
    let answer = story.client.ok(&select).await;
    let mut gone = story.side.changed;
    gone.retain(|uid, _| !story.side.listing.contains_key(uid));
    assert!(vanished(&answer).into_iter().flatten().eq(gone.into_keys()), "{answer}");
}

#[tokio::test]
async fn every_client_drops_the_mail_of_a_lost_survivor_before_new_mail_arrives() {
    let mut story = Story::new(1, true).await;
    story.visit().await;
    story.lose_survivor().await;

    // This one has seen the survivor's message, and names no UIDs.
    let mut cache = story.caches[story.caches.len() - 2].clone();
    story.observe().await;
    assert!(!cache.names_uids && cache.flags.len() > story.side.listing.len());
    story.resynchronise(&mut cache).await;
    story.check().await;
}
