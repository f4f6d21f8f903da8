//! Random histories: nodes leave the trunk at different points and come back in any order, more than once, while clients that
//! stay or roam look on; sometimes an island becomes the trunk.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::{Client, KINDS, Told};
use crate::merge::{merge, recover};
use crate::random::Random;
use crate::{Guid, INBOX, MailboxId, Numbering, Op, Place, Rule, Side, State};

/// Small blocks, so that histories of a few dozen ops fill them.
pub const SMALL: Numbering = Numbering {
    block: 4,
    slots: 8,
    lift: 1 << 20,
    jump: (1 << 12, 1 << 40),
    without: None,
};

/// What happened in a history, so that the product can be led through it.
#[derive(Clone, Debug)]
pub enum Step {
    /// A change, made at a node: on its island, or on the trunk.
    Change(usize, Op),
    /// A client looks at a node.
    Look(usize, usize),
    /// A node is alone, as of the trunk's state of this number, and with these ops of which it does not know whether they happened.
    Leave(usize, usize, Vec<Op>),
    /// What it did so far is handed in, as this revision.
    HandIn(usize, u32),
    /// The trunk merges what was handed in last. Whether somebody may have looked at the trunk since the node left it.
    Merge(usize, bool),
    /// It shows the trunk again.
    Together(usize),
}

struct Node {
    slot: u32,
    island: Option<Island>,
    /// The trunk's state that it has applied at least.
    knows: usize,
    told: Told,
}

/// What a node does without the others, and how far the trunk has that. This account is one of many that are merged one after the other:
/// everybody goes on between the steps. So may the node itself, when it was only taken for lost, or has lost the others again; then it is
/// merged once more.
struct Island {
    side: Side,
    /// Somebody may have been shown the trunk since it was left.
    is_trunk_shown: bool,
    /// Counts what was changed or shown.
    revision: u32,
    /// As it was when it was handed in.
    handed_in: Option<(Side, u32)>,
    /// The revision up to which the trunk has it.
    merged: u32,
    /// As it was then.
    merged_state: Option<State>,
    /// The others are back: the node takes no changes.
    is_held: bool,
}

impl Island {
    fn new(side: Side) -> Self {
        Self {
            side,
            is_trunk_shown: false,
            revision: 1,
            handed_in: None,
            merged: 0,
            merged_state: None,
            is_held: false,
        }
    }

    /// A client is told what is there; `false` where the node cannot say it now.
    fn show(&mut self, numbering: &Numbering) -> bool {
        let mailboxes: Vec<MailboxId> = self.side.state.mailboxes.keys().copied().collect();
        let is_noted = mailboxes.iter().all(|mailbox| self.side.shown.contains(mailbox));
        if !numbering.has(Rule::NotedLooks) && (self.is_held || is_noted) {
            return true;
        }
        if self.is_held {
            // Nothing is noted any more: the merge has to know of it already, and to come yet.
            return is_noted && self.merged < self.revision;
        }
        for mailbox in mailboxes {
            self.side.look(numbering, mailbox);
        }
        self.revision += 1;
        true
    }
}

struct World {
    numbering: Numbering,
    random: Random,
    trunk: Side,
    /// The trunk's states so far, and the op that led to each next one, if one did.
    past: Vec<(State, Option<Op>)>,
    nodes: Vec<Node>,
    /// Whether clients go from node to node.
    roams: bool,
    /// Whether the others go on while a node is alone; or they are down.
    goes_on: bool,
    clients: Vec<(Client, usize)>,
    last_guid: Guid,
    last_mailbox: MailboxId,
    delivered: BTreeSet<Guid>,
    removed: BTreeSet<Guid>,
    counts: Counts,
    steps: Vec<Step>,
    /// Whether a person wants to read what happens.
    is_told: bool,
}

/// What a run had in it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Merges of islands.
    pub merges: u32,
    /// Those of them that were merged before, and went on.
    pub again: u32,
    /// Islands that became the trunk.
    pub recoveries: u32,
}

/// Runs the history of a seed; prints it when it is to be told.
///
/// # Errors
/// Which promise was broken.
pub fn run(numbering: Numbering, seed: u64, is_told: bool) -> Result<Counts, String> {
    let mut world = World::new(numbering, seed, is_told);
    world.run(true)?;
    world.judge()?;
    Ok(world.counts)
}

/// The steps of a seed's history, in which no island becomes the trunk; and how many nodes there are.
#[must_use]
pub fn steps(numbering: Numbering, seed: u64) -> (Vec<Step>, usize) {
    let mut world = World::new(numbering, seed, false);
    // What is wrong with it is for `run` to say.
    let _ = world.run(false);
    (world.steps, world.nodes.len())
}

impl World {
    fn new(numbering: Numbering, seed: u64, is_told: bool) -> Self {
        let mut random = Random::new(seed);
        let nodes = 2 + random.below(4);
        let (roams, goes_on) = (random.percent(50), random.percent(70));
        let mut world = Self {
            roams,
            goes_on,
            numbering,
            trunk: Side::trunk(),
            past: Vec::new(),
            nodes: (1..=nodes)
                .map(|slot| Node {
                    slot: u32::try_from(slot).unwrap_or(0),
                    island: None,
                    knows: 0,
                    told: Told::default(),
                })
                .collect(),
            clients: (0..5).map(|at| (Client::new(KINDS[at]), random.below(nodes))).collect(),
            random,
            last_guid: 0,
            last_mailbox: INBOX,
            delivered: BTreeSet::new(),
            removed: BTreeSet::new(),
            counts: Counts::default(),
            steps: Vec::new(),
            is_told,
        };
        world.past.push((world.trunk.state.clone(), None));
        world
    }

    fn run(&mut self, may_recover: bool) -> Result<(), String> {
        for _ in 0..10 + self.random.below(60) {
            match self.random.below(100) {
                0..50 => self.change(),
                50..72 => {
                    let client = self.random.below(self.clients.len());
                    let node = if self.roams {
                        self.random.below(self.nodes.len())
                    } else {
                        self.clients[client].1
                    };
                    if !self.is_down(node) {
                        self.look(client, node)?;
                    }
                }
                72..84 => self.leave(),
                84..92 => {
                    let node = self.random.below(self.nodes.len());
                    self.come_back(node)?;
                }
                92..99 => {
                    let node = self.random.below(self.nodes.len());
                    self.come_nearer(node)?;
                }
                // Once: who forked from which trunk would be a model of its own.
                _ if may_recover && self.counts.recoveries == 0 => self.lose_the_majority(),
                _ => {}
            }
        }
        while let Some(node) = self.nodes.iter().position(|node| node.island.is_some()) {
            self.come_back(node)?;
        }
        Ok(())
    }

    fn tell(&self, what: impl FnOnce() -> String) {
        if self.is_told {
            println!("{}", what());
        }
    }

    fn side(&mut self, node: usize) -> &mut Side {
        match &mut self.nodes[node].island {
            Some(island) => &mut island.side,
            None => &mut self.trunk,
        }
    }

    /// Whether nobody answers at a node: it has lost the majority, and another one goes on.
    fn is_down(&self, node: usize) -> bool {
        let is_alone = |node: &Node| node.island.as_ref().is_some_and(|island| !island.is_held);
        !self.goes_on && self.nodes[node].island.is_none() && self.nodes.iter().any(is_alone)
    }

    fn change(&mut self) {
        let node = self.random.below(self.nodes.len());
        if self.is_down(node) {
            return;
        }
        if let Some(island) = &mut self.nodes[node].island {
            if island.is_held {
                return;
            }
            island.revision += 1;
        }
        let state = self.side(node).state.clone();
        let mailboxes: Vec<MailboxId> = state.mailboxes.keys().copied().collect();
        let messages: Vec<Guid> = state.guids();
        let mailbox = self.random.pick(&mailboxes).copied().unwrap_or(INBOX);
        let message = self.random.pick(&messages).copied();
        let flag = 1 << self.random.below(3);
        let name = format!("box{}", self.random.below(4));
        let op = match (self.random.below(100), message) {
            (0..10, _) => {
                self.last_mailbox += 1;
                Op::Create(self.last_mailbox, name)
            }
            (10..14, _) => Op::Rename(mailbox, name),
            (14..18, _) => Op::Delete(mailbox),
            (18..38, Some(guid)) => Op::Flag(guid, flag, self.random.percent(60)),
            (38..50, Some(guid)) => Op::Expunge(guid),
            (50..62, Some(guid)) => Op::Move(guid, mailbox),
            _ => {
                self.last_guid += 1;
                let mailbox = if self.random.percent(60) { INBOX } else { mailbox };
                Op::Deliver(self.last_guid, mailbox, 0)
            }
        };
        match &op {
            Op::Deliver(guid, ..) => drop(self.delivered.insert(*guid)),
            Op::Expunge(guid) => drop(self.removed.insert(*guid)),
            Op::Delete(mailbox) if *mailbox != INBOX => {
                self.removed.extend(state.mailboxes[mailbox].messages.keys());
            }
            _ => {}
        }
        let numbering = self.numbering;
        let is_trunk = self.nodes[node].island.is_none();
        self.side(node).apply(&numbering, &op);
        self.steps.push(Step::Change(node, op.clone()));
        self.tell(|| {
            format!(
                "node {} {}: {op:?}",
                node + 1,
                if is_trunk { "on the trunk" } else { "alone" }
            )
        });
        if is_trunk {
            self.note(Some(op));
        }
    }

    /// Remembers the trunk's new state, and what led to it.
    fn note(&mut self, op: Option<Op>) {
        if let Some(last) = self.past.last_mut() {
            last.1 = op;
        }
        self.past.push((self.trunk.state.clone(), None));
    }

    fn look(&mut self, client: usize, node: usize) -> Result<(), String> {
        let numbering = self.numbering;
        match &mut self.nodes[node].island {
            Some(island) => {
                if !island.show(&numbering) {
                    return Ok(());
                }
            }
            None => {
                // It has waited until it shows everything.
                self.nodes[node].knows = self.past.len() - 1;
                let is_held = |node: &Node| node.island.as_ref().is_some_and(|island| island.is_held);
                if numbering.has(Rule::LooksUntilMerge) || !self.nodes.iter().any(is_held) {
                    self.count_as_shown(None);
                }
            }
        }
        self.steps.push(Step::Look(client, node));
        let state = self.side(node).state.clone();
        self.tell(|| format!("client {client} looks at node {}: {}", node + 1, listed(&state)));
        self.nodes[node].told.tell(&state)?;
        let is_trunk = self.nodes[node].island.is_none();
        let (client, _) = &mut self.clients[client];
        client.sync(&state)?;
        // Who asks by MODSEQ and comes from an island finds everything at once, also before the island is merged.
        if is_trunk && self.counts.merges == 0 && client.is_qresync() {
            client.compare(&state)?;
        }
        Ok(())
    }

    /// A node hears nobody any more. It may lag, and the end of its log may or may not have been committed.
    fn leave(&mut self) {
        let node = self.random.below(self.nodes.len());
        if let Some(island) = &mut self.nodes[node].island {
            // In the middle of a merge, perhaps.
            island.is_held = false;
            return;
        }
        if self.is_down(node) {
            return;
        }
        let last = self.past.len() - 1;
        let lag = if self.random.percent(50) {
            0
        } else {
            self.random.below(4)
        };
        let fork = last.saturating_sub(lag).max(self.nodes[node].knows);
        let mut island = Side::island(&self.past[fork].0, self.nodes[node].slot);
        // A merge is one entry: where it is in the tail, the tail ends before it.
        let behind = self.past.iter().skip(fork).take(self.random.below(3));
        let tail: Vec<Op> = behind.map_while(|(_, op)| op.clone()).collect();
        for op in &tail {
            island.apply(&self.numbering, op);
        }
        self.steps.push(Step::Leave(node, fork, tail.clone()));
        self.tell(|| {
            format!(
                "node {} is alone, {} behind, with {tail:?}: {}",
                node + 1,
                last - fork,
                listed(&island.state)
            )
        });
        self.nodes[node].island = Some(Island::new(island));
    }

    /// Somebody was shown the trunk, or what came to it from an island, and may have seen any other island before.
    fn count_as_shown(&mut self, from: Option<usize>) {
        let others = self
            .nodes
            .iter_mut()
            .enumerate()
            .filter(|(node, _)| Some(*node) != from);
        for island in others.filter_map(|(_, node)| node.island.as_mut()) {
            island.is_trunk_shown = true;
        }
    }

    fn come_back(&mut self, node: usize) -> Result<(), String> {
        while self.nodes[node].island.is_some() {
            self.come_nearer(node)?;
        }
        Ok(())
    }

    /// The next thing that happens to an island once others are there.
    fn come_nearer(&mut self, node: usize) -> Result<(), String> {
        let Some(island) = &mut self.nodes[node].island else {
            return Ok(());
        };
        if island.handed_in.is_some() {
            return self.merge(node);
        }
        if island.merged < island.revision {
            // Where a copy is handed in, or the others are lost once more, the node goes on.
            island.is_held = self.random.percent(70);
            island.handed_in = Some((island.side.clone(), island.revision));
            self.steps.push(Step::HandIn(node, island.revision));
            self.tell(|| format!("node {} hands in what it did", node + 1));
            return Ok(());
        }
        self.nodes[node].island = None;
        self.nodes[node].knows = self.past.len() - 1;
        self.steps.push(Step::Together(node));
        self.tell(|| format!("node {} shows the trunk", node + 1));
        Ok(())
    }

    fn merge(&mut self, node: usize) -> Result<(), String> {
        let island = self.nodes[node].island.as_mut().expect("whoever asks has looked");
        let (side, revision) = island.handed_in.take().expect("whoever asks has looked");
        self.counts.again += u32::from(island.merged > 0);
        island.merged = revision;
        let merged = island.merged_state.replace(side.state.clone());
        let is_shown = island.is_trunk_shown;
        self.counts.merges += 1;
        self.steps.push(Step::Merge(node, is_shown));
        if self.numbering.has(Rule::KeepJournal) {
            let (whole, clients) = (self.numbering.has(Rule::WholeMerge), &mut self.clients);
            let mut half = Ok(());
            let before = self.trunk.state.clone();
            merge(
                &self.numbering,
                &mut self.trunk,
                &side,
                merged.as_ref(),
                is_shown,
                &mut |trunk| {
                    if !whole {
                        let seen: Result<Vec<()>, String> = clients
                            .iter_mut()
                            .map(|(client, _)| client.sync(&trunk.state))
                            .collect();
                        half = seen.map(drop);
                    }
                },
            );
            half?;
            if let Some(merged) = &merged {
                nothing_is_undone((merged, &side.state), (&before, &self.trunk.state))?;
            }
            if !side.shown.is_empty() {
                self.count_as_shown(Some(node));
            }
        }
        self.tell(|| {
            format!(
                "the trunk has what node {} did: {}",
                node + 1,
                listed(&self.trunk.state)
            )
        });
        self.note(None);
        Ok(())
    }

    /// An island becomes the trunk; what the others have, they hand in.
    fn lose_the_majority(&mut self) {
        // Somebody has what a majority had.
        let is_held = self.nodes.iter().any(|node| node.island.is_none());
        let alone = self.nodes.iter().position(|node| node.island.is_some());
        let Some(node) = alone.filter(|_| is_held) else {
            return;
        };
        self.counts.recoveries += 1;
        let island = self.nodes[node].island.take().expect("it was looked for").side;
        let fork = island.fork.clone().expect("an island has a fork point");
        let old = std::mem::replace(&mut self.trunk, recover(&self.numbering, &island));
        let common = self.past.iter().position(|(state, _)| *state == fork).unwrap_or(0);
        for other in 0..self.nodes.len() {
            if other == node {
                continue;
            }
            let was = self.nodes[other].island.take().map(|island| island.side);
            let slot = self.nodes[other].slot;
            let mut held = was.unwrap_or_else(|| Side::island(&old.state, slot));
            // What it knows beyond that point, the new trunk does not know. Nobody knows what was told of it, so all was.
            let left = held
                .fork
                .as_ref()
                .and_then(|left| self.past.iter().position(|(state, _)| state == left));
            if left.is_none_or(|left| left > common) {
                held.fork = Some(fork.clone());
                let known = [&held.state, &old.state].into_iter();
                held.shown = known
                    .flat_map(|state| state.mailboxes.keys().chain(state.deleted.keys()))
                    .copied()
                    .collect();
            }
            let mut held = Island::new(held);
            held.is_trunk_shown = true;
            self.nodes[other].island = Some(held);
        }
        self.tell(|| format!("node {} is the trunk now: {}", node + 1, listed(&self.trunk.state)));
        self.past = vec![(self.trunk.state.clone(), None)];
        for node in &mut self.nodes {
            node.knows = 0;
        }
    }

    fn judge(&mut self) -> Result<(), String> {
        let mut places: BTreeMap<Guid, u32> = BTreeMap::new();
        for row in self.trunk.state.mailboxes.values() {
            for guid in row.messages.keys() {
                *places.entry(*guid).or_default() += 1;
            }
        }
        if let Some((guid, _)) = places.iter().find(|(_, places)| **places > 1) {
            return Err(format!("message {guid} is there twice"));
        }
        for guid in self.delivered.difference(&self.removed) {
            if !places.contains_key(guid) {
                return Err(format!("message {guid} is lost: {:?}", self.trunk.state.place(*guid)));
            }
        }
        let mut names = BTreeSet::new();
        if let Some(twice) = self.trunk.state.mailboxes.values().find(|row| !names.insert(&row.name)) {
            return Err(format!("two mailboxes are called {}", twice.name));
        }
        debug_assert_ne!(self.trunk.state.place(0), Place::In(INBOX, 0));
        for node in 0..self.nodes.len() {
            self.look(0, node)?;
        }
        for client in 0..self.clients.len() {
            self.look(client, 0)?;
            self.clients[client].0.compare(&self.trunk.state)?;
        }
        Ok(())
    }
}

/// A message with which an island did nothing between two merges is left as the trunk has it, but for its number. Each side is given as it
/// was before and is afterwards.
fn nothing_is_undone(island: (&State, &State), trunk: (&State, &State)) -> Result<(), String> {
    let seen = |state: &State, guid| match state.place(guid) {
        Place::In(mailbox, _) => Some((mailbox, state.flags(guid))),
        Place::Gone(_) | Place::Never => None,
    };
    for guid in island.0.guids() {
        let is_left = island.0.place(guid) == island.1.place(guid) && island.0.flags(guid) == island.1.flags(guid);
        if is_left && seen(trunk.0, guid) != seen(trunk.1, guid) {
            return Err(format!(
                "what was done with message {guid} after a merge is undone by the next"
            ));
        }
    }
    Ok(())
}

/// What is where, in one line.
fn listed(state: &State) -> String {
    let mut text = String::new();
    for row in state.mailboxes.values() {
        let mut messages: Vec<_> = row
            .messages
            .iter()
            .map(|(guid, message)| (message.uid, *guid, message.flags))
            .collect();
        messages.sort_unstable();
        text += &format!(
            "{}/{} next {} modseq {:x} {messages:?}; ",
            row.name, row.uid_validity, row.uid_next, row.highest_modseq
        );
    }
    text
}
