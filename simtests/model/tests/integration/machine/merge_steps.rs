//! Each merge of a history is also done in steps, on a copy of the trunk, and compared with the single op.

use std::collections::BTreeMap;

use model::client::{Client, Told};
use model::history::{Step, steps};
use model::random::Random;
use model::{Guid, INBOX, Op, State};
use state::island::{IslandId, MergeStep, Plan, Sides};
use state::{MailboxOp, MemoryEngine, Outcome};

use super::product::Product;
use super::{ANN, NUMBERING, Site, each_seed, replica, seen};

/// The first message that is delivered between two steps.
const LATE: Guid = 1_000_000;

/// An island as it was submitted.
#[derive(Clone)]
struct Submitted {
    id: (IslandId, u64),
    fork: MemoryEngine,
    island: MemoryEngine,
    merged: Option<(u64, MemoryEngine)>,
}

impl Submitted {
    fn of(site: &Site, node: usize, revision: u64, merged: Option<&Self>) -> Self {
        let island = site.islands[node].as_ref().unwrap();
        let merged = merged.filter(|merged| merged.id.0 == island.id);
        Self {
            id: (island.id, revision),
            fork: island.pair.product.fork.clone().unwrap(),
            island: island.pair.product.engine.clone(),
            merged: merged.map(|merged| (merged.id.1, merged.island.clone())),
        }
    }

    fn sides<'a>(&'a self, trunk: &'a Product) -> Sides<'a> {
        Sides {
            fork: &self.fork,
            island: &self.island,
            merged: self.merged.as_ref().map(|(revision, then)| (*revision, then as _)),
            trunk: &trunk.engine,
        }
    }

    fn plan(&self, trunk: &Product, rows: usize) -> Plan {
        Plan::new(&self.sides(trunk), self.id, ANN, rows).unwrap()
    }

    /// Merges in steps. `between` returns whether the merge is interrupted and planned again.
    fn merge(&self, site: &Site, rows: usize, mut between: impl FnMut(&mut Product, &mut u64) -> bool) -> State {
        let (mut trunk, mut seq) = (Product::trunk(site.trunk.product.engine.clone()), site.seq);
        let mut plan = self.plan(&trunk, rows);
        while let Some(ops) = plan.next_step(&self.sides(&trunk)).unwrap() {
            let has_more = matches!(ops.last(), Some(MailboxOp::MergeStep(_)));
            assert!(commit(&mut trunk, &mut seq, ops));
            if has_more && between(&mut trunk, &mut seq) {
                plan = self.plan(&trunk, rows + 1);
            }
        }
        trunk.state()
    }
}

fn commit(trunk: &mut Product, seq: &mut u64, ops: Vec<MailboxOp>) -> bool {
    ops.into_iter()
        .all(|op| !matches!(trunk.ask(seq, state::Op::Mailbox(op)), Outcome::Refused(_)))
}

/// Mailbox names, and each message's mailbox and flags.
fn contents(state: &State) -> (Vec<&str>, BTreeMap<Guid, (&str, u8)>) {
    let mut messages = BTreeMap::new();
    for (name, (_, rows)) in seen(state) {
        for (guid, (_, flags)) in rows.range(..LATE) {
            assert_eq!(messages.insert(*guid, (name, *flags)), None);
        }
    }
    (seen(state).into_keys().collect(), messages)
}

fn check_contents(whole: &State, stepped: &State, what: &str) {
    let (mut whole, mut stepped) = (contents(whole), contents(stepped));
    // A deleted mailbox that stays for its new mail has given up its name.
    if stepped.0.iter().any(|name| name.contains("(deleted")) {
        for (names, messages) in [&mut whole, &mut stepped] {
            names.clear();
            messages.values_mut().for_each(|(name, _)| *name = "");
        }
    }
    assert_eq!(whole, stepped, "{what}");
}

fn ends_well(mut client: Client, state: &State) -> Result<(), String> {
    client.sync(state).and_then(|()| client.compare(state))
}

fn check_merge(site: &mut Site, step: &Step, submitted: &Submitted, random: &mut Random, what: &str) {
    let quiet = submitted.merge(site, 1 + random.below(3), |_, _| false);
    let (mut clients, mut told, mut late) = (site.clients.clone(), Told::default(), LATE);
    let mut interruptions = 3;
    let busy = submitted.merge(site, 1, |trunk, seq| {
        told.tell(&trunk.state())
            .unwrap_or_else(|broken| panic!("{what}: {broken}"));
        if random.percent(15) {
            trunk.apply(seq, &site.trunk.model.state, &Op::Deliver(late, INBOX, 0));
            late += 1;
        }
        if random.percent(15) {
            trunk.lose(seq, submitted.id.0.replica);
            let client = random.below(clients.len());
            clients[client]
                .sync(&trunk.state())
                .unwrap_or_else(|broken| panic!("{what}: {broken}"));
        }
        let is_interrupted = interruptions > 0 && random.percent(20);
        interruptions -= u32::from(is_interrupted);
        is_interrupted
    });
    site.take(step, what);
    let whole = site.trunk.product.state();
    check_contents(&whole, &quiet, what);
    check_contents(&whole, &busy, what);
    assert_eq!(
        busy.mailboxes[&INBOX].messages.range(LATE..).count(),
        (LATE..late).count(),
        "{what}"
    );
    // Otherwise a client may depend on a merge that is still to come.
    let mut islands = site.islands.iter().flatten();
    if islands.all(|it| it.id == submitted.id.0 && it.pair.product.engine.entries() == submitted.island.entries()) {
        for (before, during) in site.clients.iter().zip(clients) {
            assert_eq!(ends_well(before.clone(), &quiet), Ok(()), "{what}");
            assert_eq!(ends_well(during, &busy), Ok(()), "{what}, with reads between the steps");
        }
    }
}

#[test]
fn steps_merge_as_one_op_does_and_no_client_misses_anything() {
    each_seed(150, |seed, is_told| {
        let (steps, nodes) = steps(NUMBERING, seed);
        let (mut site, mut random) = (Site::new(nodes, seed), Random::new(seed));
        let (mut staged, mut merged) = (vec![None; nodes], vec![None; nodes]);
        for (number, step) in steps.iter().enumerate() {
            let what = format!("seed {seed}, step {number}: {step:?}");
            if is_told {
                println!("{what}");
            }
            match *step {
                Step::HandIn(node, revision) => {
                    staged[node] = Some(Submitted::of(&site, node, revision.into(), merged[node].as_ref()));
                }
                Step::Merge(node, _) if site.islands[node].as_ref().unwrap().staged.is_some() => {
                    merged[node] = staged[node].take();
                    check_merge(&mut site, step, merged[node].as_ref().unwrap(), &mut random, &what);
                    continue;
                }
                _ => {}
            }
            site.take(step, &what);
        }
    });
}

/// Node 0 alone has taken mail into the INBOX and a new mailbox, and was read.
fn survivor() -> (Site, Submitted) {
    let mut site = Site::new(3, 0);
    site.take(&Step::Leave(0, 0, vec![]), "");
    site.take(&Step::Change(0, Op::Create(1, "one".to_owned())), "");
    for guid in (1..10).rev() {
        site.take(&Step::Change(0, Op::Deliver(guid, guid % 2, 0)), "");
    }
    site.take(&Step::Look(0, 0), "");
    let submitted = Submitted::of(&site, 0, 20, None);
    assert_eq!(submitted.id.0.replica, replica(0));
    (site, submitted)
}

#[test]
fn interrupted_steps_keep_the_uids_if_only_the_survivor_was_active() {
    let (site, submitted) = survivor();
    let mut interruptions = 0..5;
    let merged = submitted.merge(&site, 1, |_, _| interruptions.next().is_some());
    assert_eq!(seen(&merged), seen(&Product::trunk(submitted.island).state()));
}

#[test]
fn a_step_is_refused_when_another_node_has_continued_the_merge() {
    let (mut site, submitted) = survivor();
    let trunk = &mut site.trunk.product;
    let plans = [submitted.plan(trunk, 1), submitted.plan(trunk, 1)];
    let accepted = plans.map(|mut plan| {
        let ops = plan.next_step(&submitted.sides(trunk)).unwrap().unwrap();
        assert!(matches!(ops.last(), Some(MailboxOp::MergeStep(MergeStep::Part(_)))));
        commit(trunk, &mut site.seq, ops)
    });
    assert_eq!(accepted, [true, false]);
}
