//! The product's state machine beside the model: both go through the same histories, step by step, and clients look at the product.

mod merge_steps;
mod product;
mod recovery;

use std::collections::BTreeMap;

use core_types::{AccountId, NodeId};
use model::client::{Client, KINDS, Told};
use model::history::{Step, steps};
use model::merge::merge;
use model::{Guid, INBOX, MailboxId, Numbering, Op, Side, State};
use state::island::{self, IslandAccount, IslandId};
use state::{MailboxOp, MemoryEngine, Outcome};

use product::Product;

const ANN: AccountId = AccountId([1; 16]);
const NUMBERING: Numbering = Numbering::PRODUCT;

/// UIDNEXT of each name, and of each message its UID and flags.
type Seen<'a> = BTreeMap<&'a str, (u32, BTreeMap<Guid, (u32, u8)>)>;

/// What both must agree in. MODSEQs count changes in the one and ops in the other.
fn seen(state: &State) -> Seen<'_> {
    let rows = state.mailboxes.values();
    rows.map(|row| {
        let messages = row
            .messages
            .iter()
            .map(|(guid, message)| (*guid, (message.uid, message.flags)));
        (row.name.as_str(), (row.uid_next, messages.collect()))
    })
    .collect()
}

/// A trunk or an island, in the model and in the product.
struct Pair {
    model: Side,
    product: Product,
}

impl Pair {
    fn compare(&self, what: &str) {
        let product = self.product.state();
        assert_eq!(seen(&self.model.state), seen(&product), "{what}");
    }

    fn apply(&mut self, seq: &mut u64, op: &Op, what: &str) {
        let before = self.model.state.clone();
        self.model.apply(&NUMBERING, op);
        self.product.apply(seq, &before, op);
        self.compare(what);
    }

    fn look(&mut self, seq: &mut u64) -> State {
        if self.model.slot > 0 {
            let mailboxes: Vec<MailboxId> = self.model.state.mailboxes.keys().copied().collect();
            mailboxes
                .into_iter()
                .for_each(|mailbox| self.model.look(&NUMBERING, mailbox));
        }
        self.product.look(seq);
        self.product.state()
    }

    /// Brings it what somebody made of the account. Nobody sees that yet.
    fn stage(&mut self, seq: &mut u64, model: &Side, part: IslandAccount) -> Staged {
        let encoded = part.encode().unwrap();
        let (island, account) = (part.island, part.account);
        let mut pieces = 0;
        for data in encoded.chunks(encoded.len().div_ceil(3)) {
            let op = MailboxOp::StageIsland {
                island,
                account,
                piece: pieces,
                data: data.to_vec(),
            };
            assert_eq!(self.product.ask(seq, state::Op::Mailbox(op)), Outcome::Done);
            pieces += 1;
        }
        let model = model.clone();
        Staged {
            model,
            merged: None,
            part,
            pieces,
        }
    }

    /// Whether somebody may have been shown the trunk since an island left it. The product may have reason to think so where the history
    /// knows better.
    fn is_shown(&self, part: &IslandAccount) -> bool {
        self.product.lost_episode(part.island.replica) != part.lost_episode
    }

    fn merge(&mut self, seq: &mut u64, staged: &Staged, what: &str) {
        let Staged {
            model,
            merged,
            part,
            pieces,
        } = staged;
        let is_shown = self.is_shown(part);
        merge(
            &NUMBERING,
            &mut self.model,
            model,
            merged.as_ref(),
            is_shown,
            &mut |_| {},
        );
        let op = state::Op::Mailbox(MailboxOp::MergeIsland {
            island: part.island,
            account: part.account,
            pieces: *pieces,
            revision: part.revision,
        });
        let merged = self.product.ask(seq, op.clone());
        assert!(matches!(merged, Outcome::Merged(_)), "{what}: {merged:?}");
        // Whoever does not know that it was merged hands it in again.
        let merged = self.product.state();
        assert_eq!(self.product.ask(seq, op), Outcome::Done);
        assert_eq!(self.product.state(), merged, "{what}");
    }
}

/// What waits to be merged.
struct Staged {
    model: Side,
    /// The island as it was when it was merged last.
    merged: Option<State>,
    part: IslandAccount,
    pieces: u32,
}

/// What a node does without the others, and what it handed in last.
struct Island {
    pair: Pair,
    id: IslandId,
    /// Which of the trunk's states it left.
    fork: usize,
    staged: Option<Staged>,
    merged: Option<Staged>,
}

impl Island {
    /// What it made of the account; `None`: nothing.
    fn part(&self, revision: u64) -> Option<IslandAccount> {
        let Product { fork, engine, .. } = &self.pair.product;
        let whole = island::account_changes(self.id, revision, fork.as_ref().unwrap(), engine, ANN).unwrap();
        let (before, now) = self.pair.product.journal();
        let accounts = island::accounts(engine).unwrap();
        assert_eq!(accounts, island::accounts(&now).unwrap());
        accounts.first()?;
        // A journal says the same without the rest of the state. It does not say how often the replica had been lost.
        let copied = island::account_changes(self.id, revision, &before, &now, ANN).unwrap();
        let lost_episode = whole.lost_episode;
        assert_eq!(whole, IslandAccount { lost_episode, ..copied });
        Some(whole)
    }
}

/// The nodes of a history, and who looks at them.
struct Site {
    seq: u64,
    trunk: Pair,
    /// The trunk's states so far.
    past: Vec<(State, MemoryEngine)>,
    islands: Vec<Option<Island>>,
    told: Vec<Told>,
    clients: Vec<Client>,
}

impl Site {
    /// The INBOX is nearly at the end of a block in most histories: whose block it is fills up.
    fn new(nodes: usize, seed: u64) -> Self {
        let mut seq = 0;
        let mut trunk = Pair {
            model: Side::trunk(),
            product: Product::new(nodes, &mut seq),
        };
        let blocks = u32::try_from(seed % 7).unwrap();
        if let Some(uid_next) = (NUMBERING.block * blocks).checked_sub(2) {
            trunk.model.state.mailboxes.get_mut(&INBOX).unwrap().uid_next = uid_next;
            trunk.product.set_uid_next(uid_next);
        }
        Self {
            seq,
            past: vec![(trunk.model.state.clone(), trunk.product.engine.clone())],
            trunk,
            islands: (0..nodes).map(|_| None).collect(),
            told: vec![Told::default(); nodes],
            clients: KINDS.iter().map(|kind| Client::new(*kind)).collect(),
        }
    }

    /// Remembers the trunk's new state.
    fn note(&mut self) {
        let trunk = &self.trunk;
        self.past
            .push((trunk.model.state.clone(), trunk.product.engine.clone()));
    }

    /// Before somebody is shown the trunk, its log says who does not hear it.
    fn note_lost(&mut self, seq: &mut u64) {
        for node in (0..self.islands.len()).filter(|node| self.islands[*node].is_some()) {
            self.trunk.product.lose(seq, replica(node));
        }
        self.past.last_mut().unwrap().1 = self.trunk.product.engine.clone();
    }

    fn pair(&mut self, node: usize) -> &mut Pair {
        match &mut self.islands[node] {
            Some(island) => &mut island.pair,
            None => &mut self.trunk,
        }
    }

    fn take(&mut self, step: &Step, what: &str) {
        let mut seq = self.seq;
        match step {
            Step::Change(node, op) => {
                self.pair(*node).apply(&mut seq, op, what);
                if self.islands[*node].is_none() {
                    self.note();
                }
            }
            Step::Look(client, node) => {
                if self.islands[*node].is_none() {
                    self.note_lost(&mut seq);
                }
                let state = self.pair(*node).look(&mut seq);
                let told = self.told[*node].tell(&state);
                let synced = told.and_then(|()| self.clients[*client].sync(&state));
                synced.unwrap_or_else(|broken| panic!("{what}: {broken}"));
            }
            Step::Leave(node, fork, tail) => self.islands[*node] = Some(self.leave(&mut seq, *node, *fork, tail)),
            Step::HandIn(node, revision) => {
                let island = self.islands[*node].as_mut().unwrap();
                let part = island.part(u64::from(*revision));
                island.staged = part.map(|mut part| {
                    if let Some(merged) = &island.merged {
                        part.rebase(&merged.part);
                    }
                    Staged {
                        merged: island.merged.as_ref().map(|merged| merged.model.state.clone()),
                        ..self.trunk.stage(&mut seq, &island.pair.model, part)
                    }
                });
            }
            Step::Merge(node, is_shown) => {
                if let Some(staged) = self.islands[*node].as_mut().unwrap().staged.take() {
                    assert!(!is_shown || self.trunk.is_shown(&staged.part), "{what}");
                    self.trunk.merge(&mut seq, &staged, what);
                    self.trunk.compare(what);
                    self.islands[*node].as_mut().unwrap().merged = Some(staged);
                }
                self.note();
            }
            Step::Together(node) => self.islands[*node] = None,
        }
        self.seq = seq;
    }

    fn leave(&self, seq: &mut u64, node: usize, fork: usize, tail: &[Op]) -> Island {
        let (state, engine) = &self.past[fork];
        let slot = u32::try_from(node + 1).unwrap();
        let mut pair = Pair {
            model: Side::island(state, slot),
            product: Product::island(engine, slot),
        };
        for op in tail {
            pair.apply(seq, op, "the end of the log");
        }
        Island {
            pair,
            id: IslandId {
                replica: replica(node),
                fork: *seq,
                number: 1,
            },
            fork,
            staged: None,
            merged: None,
        }
    }

    /// Everybody has what is there.
    fn judge(&mut self, what: &str) {
        let state = self.trunk.product.state();
        for (client, kind) in self.clients.iter_mut().zip(KINDS) {
            let checked = client.sync(&state).and_then(|()| client.compare(&state));
            checked.unwrap_or_else(|broken| panic!("{what}, {kind:?} at the end: {broken}"));
        }
    }
}

fn replica(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

/// Calls `lead` with the first seeds, or with others: `MODEL_SEEDS=FROM+COUNT`. One alone (`MODEL_SEEDS=SEED`) is told step by step.
fn each_seed(count: u64, lead: impl Fn(u64, bool)) {
    let (from, count) = match std::env::var("MODEL_SEEDS") {
        Ok(text) => {
            let (from, count) = text.split_once('+').unwrap_or((&text, "1"));
            (from.parse().unwrap(), count.parse().unwrap())
        }
        Err(_) => (0, count),
    };
    (from..from + count).for_each(|seed| lead(seed, count == 1));
}

#[test]
fn the_state_machine_does_as_the_model_in_every_step() {
    each_seed(300, |seed, is_told| {
        let (steps, nodes) = steps(NUMBERING, seed);
        let mut site = Site::new(nodes, seed);
        for (number, step) in steps.iter().enumerate() {
            let what = format!("seed {seed}, step {number}: {step:?}");
            if is_told {
                println!("{what}");
            }
            site.take(step, &what);
        }
        site.judge(&format!("seed {seed}"));
    });
}
