//! One run: a cluster is founded, clients work while faults happen, everything is healed, and everything is checked.

mod administrator;
mod atlas;
mod availability;
mod branches;
mod costs;
mod faults;
mod found;
mod goals;
mod links;
mod memory;
mod mirror;
mod recoveries;
mod report;
mod traffic;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use cluster::environment::Intervals;
use oracle::Violation;
use oracle::judge::Judge;
use oracle::schedule::{ClientRole, Fault, Schedule, Step};
use oracle::time::Time;
use platform::{RuleId, SeededEntropy};

use crate::book::Book;
use crate::check;
use crate::host::{self, Host};
use crate::inspect::{Inspect, is_patient};
use crate::net::{Weather, internet};
use crate::os::{EPOCH_SECONDS, Seeded};
use crate::outside::{OUTSIDE, Outside};
use crate::panics;
use crate::site::{MANY_NODES, Site, Standing};
use crate::trace::Trace;
use crate::workload::Client;
use crate::workload::world::World;

pub use atlas::{Family, NODES};
pub use branches::expected;
use found::{Slot, found, last_look};
use links::Links;
pub use report::Report;
use report::{index_differences, is_of_the_disk};
use watch::Watch;

/// What a run is to be.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Which faults happen when; its seed decides everything else.
    pub schedule: Schedule,
    /// Keep every line of the trace.
    pub keep_trace: bool,
}

/// Runs a plan, in a thread of its own.
#[must_use]
pub fn run(plan: Plan) -> Report {
    let (seed, begin) = (plan.schedule.seed, Instant::now());
    let report = std::thread::Builder::new()
        .name(format!("seed {seed}"))
        .stack_size(16 << 20)
        .spawn(move || Run::new(plan).run())
        .ok()
        .and_then(|thread| thread.join().ok())
        .unwrap_or_else(|| Report {
            seed,
            violations: vec!["I34: the run panicked".to_owned()],
            ..Report::default()
        });
    Report {
        // In the thread of the run the clocks stand still.
        real: begin.elapsed().as_secs_f64(),
        ..report
    }
}

struct Run {
    plan: Plan,
    trace: Trace,
    book: Book,
    entropy: SeededEntropy,
    users: u32,
    groups: u32,
    weather: Weather,
    /// Where mail for other domains goes.
    outside: Outside,
    /// The faults that last just now, by their place in the schedule, and the rules of disks that go with them.
    active: BTreeMap<usize, (Fault, Option<RuleId>)>,
    /// Who is to be a member.
    site: Site,
    links: Links,
    /// The names of clients and of the world outside in the simulated network.
    names: Vec<String>,
    /// What administrators were asked to do.
    admins: Vec<Slot>,
    /// Leaders that are to die, by the places of their events; how many receipts each machine had then.
    doomed: BTreeMap<usize, Vec<u64>>,
    /// Whose death an event was.
    victims: BTreeMap<usize, u64>,
    /// The clients' world, once there are clients.
    world: Option<World>,
    watch: Watch,
    inspect: Option<Inspect>,
}

/// How long the cluster may take to be founded.
const FOUNDED_WITHIN: Duration = Duration::from_secs(60);
/// How long clients may take to end.
const CLIENTS_END_WITHIN: Duration = Duration::from_secs(90);
/// How long a change of the members may take after the last fault.
const ADMINS_END_WITHIN: Duration = Duration::from_secs(180);

impl Run {
    fn new(plan: Plan) -> Self {
        let schedule = &plan.schedule;
        let knob = |name, default| usize::try_from(schedule.knob(name, default)).unwrap_or(2);
        let (trace, book) = (Trace::new(plan.keep_trace), Book::default());
        let places = schedule.knob(atlas::SITES, 1);
        let (mut site, weather) = (Site::in_places(places), Weather::default());
        weather.set_distance(Duration::from_millis(schedule.knob(atlas::DISTANCE, 0)));
        if site.is_wide() {
            weather.set_routers();
        }
        let outside = Outside::new(schedule.seed, book.clone(), trace.clone());
        if schedule.knob(atlas::OUTSIDE_BEHIND_LINES, 0) > 0 {
            weather.put_outside_behind_lines();
            site.is_behind_lines = true;
            // No bound holds against a server that defers mail.
            outside.calm_down();
        }
        Self {
            outside,
            trace,
            book,
            entropy: SeededEntropy::new(schedule.seed ^ 0x66_6175_6c74),
            users: u32::try_from(knob("users", 2)).unwrap_or(2),
            groups: u32::try_from(knob("groups", 2)).unwrap_or(2) * u32::try_from(places).unwrap_or(1),
            weather,
            active: BTreeMap::new(),
            site,
            links: Links::default(),
            names: vec![OUTSIDE.to_owned()],
            admins: Vec::new(),
            doomed: BTreeMap::new(),
            victims: BTreeMap::new(),
            world: None,
            watch: Watch::default(),
            inspect: None,
            plan,
        }
    }

    fn run(mut self) -> Report {
        let seed = self.plan.schedule.seed;
        let _seeded = Seeded::begin(seed);
        panics::watch();
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .epoch(UNIX_EPOCH + Duration::from_secs(EPOCH_SECONDS.unsigned_abs()))
            .simulation_duration(Duration::from_secs(100_000))
            .tick_duration(self.tick())
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(Duration::from_millis(1))
            .udp_capacity(65_536)
            .tcp_capacity(65_536)
            .build();
        let members = self.plan.schedule.nodes.clone();
        let mut tuning = host::tuning(&self.plan.schedule);
        if self.has_deadlines() {
            // The deadlines hold for the wait after a lone boot that the shipped binary has.
            tuning.intervals.alone_if_behind = Intervals::default().alone_if_behind;
        }
        let hosts: Vec<Host> = (1..=atlas::machines(&self.plan.schedule))
            .map(|number| {
                let address = sim.lookup(format!("node-{number}"));
                let standing = if members.contains(&number) {
                    Standing::Member
                } else {
                    Standing::Spare
                };
                self.site.place(number, address, standing);
                Host::new(
                    (number, address),
                    (seed, tuning.clone()),
                    (
                        self.groups,
                        u32::try_from(self.site.places()).unwrap_or(1),
                        self.lines_of(number),
                    ),
                    self.weather.clone(),
                    self.outside.clone(),
                    self.trace.clone(),
                )
            })
            .collect();
        for host in &hosts {
            let host = host.clone();
            sim.host(host.name(), move || host.clone().run());
        }
        let outside = self.outside.clone();
        sim.host(OUTSIDE, move || outside.clone().serve());
        let book = self.book.clone();
        let _branches = branches::count(&book);
        let result = self.phases(&mut sim, &hosts);
        if let Err(error) = result.and_then(|()| self.check_goals(&mut sim, &hosts)) {
            let (id, what) = error.split_once(": ").unwrap_or(("I34", &error));
            let at = Time::after(sim.elapsed());
            book.found([Violation::at(id.to_owned().leak(), at, what)]);
        }
        for host in &hosts {
            let is_gone = self.site.standing(host.number()) == Some(Standing::Gone);
            let fired = host.disk().fired();
            for (reason, meanwhile) in host.ended() {
                // A disk that is full or broken ends a node by design, and so does its removal; anything else is a defect.
                if !is_of_the_disk(&reason, &meanwhile, &fired) && !is_gone {
                    book.violation("I34", format!("{} ended: {reason}", host.name()));
                }
            }
            for (name, count) in fired {
                book.add(&name, count);
            }
        }
        for panic in panics::take() {
            book.violation("I34", format!("a task ended: {panic}"));
        }
        for (name, count) in self.weather.hits() {
            book.add(name, count);
        }
        let mut violations: Vec<String> = book.violations().iter().map(ToString::to_string).collect();
        if !violations.is_empty() {
            violations.extend(index_differences(&hosts, self.groups));
        }
        let simulated = sim.elapsed().as_secs_f64();
        // Before the nodes are dropped, which is in no order.
        let (hash, events) = self.trace.hash();
        Report {
            seed,
            hash,
            events,
            violations,
            coverage: book.coverage(),
            simulated,
            lines: self.trace.lines(),
            checkpoints: self.trace.checkpoints(),
            real: 0.0,
        }
    }

    /// The lines by which a machine is reached from other sites: none of the last one of each site, which is behind the others.
    fn lines_of(&self, machine: u64) -> Vec<u64> {
        let (nodes, lines) = (atlas::NODES as u64, self.plan.schedule.knob(atlas::LINES, 0));
        if machine.is_multiple_of(nodes) {
            return Vec::new();
        }
        let most = if self.site.is_wide() {
            internet::LINES
        } else {
            atlas::LINES_MAX
        };
        let before = (machine - 1) / nodes * most;
        // Each gateway has one whose address stays, and one whose address changes.
        let are_apart = self.plan.schedule.knob(atlas::LINES_APART, 0) > 0;
        let own = (0..lines).filter(|line| !are_apart || line / 2 == (machine - 1) % nodes);
        own.map(|line| before + line + 1).collect()
    }

    fn phases(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) -> Result<(), String> {
        if self.has_recoveries() {
            return self.run_recoveries(sim, hosts);
        }
        let addresses = self.site.members();
        self.inspect = Some(Inspect::new(
            hosts,
            self.site.clone(),
            &self.book,
            self.plan.schedule.seed,
        ));
        // Founding.
        let outcome = Slot::default();
        let first = hosts.get(..addresses.len()).unwrap_or(hosts).to_vec();
        let mut world = World::new(self.book.clone(), hosts, self.site.clone(), self.users);
        world.adapt_to(&self.plan.schedule);
        let replace_after = self.plan.schedule.knob("replace_after", 0);
        let survivor_after = self.plan.schedule.knob(atlas::SURVIVOR_AFTER, 0);
        if survivor_after > 0 {
            self.book.judge(Judge::may_part);
        }
        // A node that only follows a group shows whatever side it reaches.
        if survivor_after > 0 && addresses.len() > atlas::NODES {
            self.book.judge(Judge::may_change_sides);
        }
        let settings = [("replace_after", replace_after), ("survivor_after", survivor_after)];
        let clients = &self.plan.schedule.clients;
        let with_script = clients.iter().any(|client| client.role == ClientRole::Sieve);
        let founding = found(world.clone(), first, settings.to_vec(), with_script, outcome.clone());
        sim.client("founder", founding);
        let within = FOUNDED_WITHIN * if self.site.is_large() { 4 } else { 1 };
        self.step_until(sim, hosts, within, || outcome.is_set())
            .map_err(|error| format!("founding: {error}"))?;
        outcome.take()?;
        let prober = self.has_probes().then(|| self.start_prober(sim, &world)).transpose()?;
        if self.plan.schedule.knob(atlas::MIRROR, 0) > 0 {
            self.mirror(sim, hosts, &world)?;
        }
        self.trace.note("run", "founded", "", &[]);
        // What every run begins with is no rare branch.
        self.book.count_afresh();
        self.inspect(|inspect| inspect.founded());
        self.world = Some(world.clone());
        // Load and faults.
        let stop = Arc::new(AtomicBool::new(false));
        let clients = self.start_clients(sim, &world, &stop);
        match &prober {
            Some(prober) => self.run_with_probes(sim, prober)?,
            None => self.run_schedule(sim, hosts)?,
        }
        self.trace.note("run", "healed", "", &[]);
        self.inspect(|inspect| inspect.healed(sim.elapsed()));
        self.outside.calm_down();
        stop.store(true, Ordering::Relaxed);
        self.step_until(sim, hosts, CLIENTS_END_WITHIN, || clients.iter().all(Slot::is_set))
            .map_err(|error| format!("I33: a client's operation did not end: {error}"))?;
        let admins = std::mem::take(&mut self.admins);
        self.step_until(sim, hosts, ADMINS_END_WITHIN, || admins.iter().all(Slot::is_set))
            .map_err(|error| format!("I33: a change of the members did not end: {error}"))?;
        // Quiet, and the last look.
        let outcome = Slot::default();
        let (result, outside) = (outcome.clone(), self.outside.clone());
        let counted = (self.plan.schedule.knob(atlas::LOCAL_MAIL, 0) > 0).then(|| self.weather.clone());
        let fails_back = self.plan.schedule.knob(atlas::FAIL_BACK, 0) > 0;
        sim.client("checker", async move {
            result.set(last_look(&world, &outside, counted, fails_back).await);
            Ok(())
        });
        self.step_until(sim, hosts, check::QUEUES_EMPTY_WITHIN + check::QUIET_WITHIN, || {
            outcome.is_set()
        })
        .map_err(|error| format!("I32: {error}"))?;
        outcome.take()?;
        if let Some(prober) = &prober {
            self.audit_probes(sim, prober)?;
        }
        self.settle(sim, hosts)?;
        self.measure_costs(sim, hosts)?;
        self.measure_traffic(sim, hosts)
    }

    fn has_probes(&self) -> bool {
        self.plan.schedule.knob(atlas::PROBES, 0) > 0
    }

    fn has_recoveries(&self) -> bool {
        self.plan.schedule.knob(atlas::RECOVERIES, 0) > 0
    }

    fn has_deadlines(&self) -> bool {
        self.has_probes() || self.has_recoveries()
    }

    /// The step in which hosts take turns.
    fn tick(&self) -> Duration {
        let schedule = &self.plan.schedule;
        let longest = if self.site.is_wide() || self.has_deadlines() || schedule.nodes.len() >= MANY_NODES {
            WIDE_TICK_MILLIS
        } else {
            TICK_MILLIS_MAX
        };
        Duration::from_millis(schedule.knob("tick", 1).clamp(1, longest))
    }

    /// Takes each step of the schedule at its time.
    fn run_schedule(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) -> Result<(), String> {
        let begin = sim.elapsed();
        let steps = self.plan.schedule.steps();
        let mut steps = steps.into_iter().peekable();
        let mut image_at = Duration::ZERO;
        let mut healed = false;
        while !healed {
            let now = sim.elapsed() - begin;
            while let Some((_, step)) = steps.next_if(|(at, _)| at.since_start() <= now) {
                healed |= step == Step::Heal;
                self.take(sim, hosts, step);
            }
            if now >= image_at {
                image_at = now + IMAGES_EVERY;
                for host in hosts.iter().filter(|host| host.running().is_some()) {
                    host.take_image(sim.elapsed());
                }
            }
            self.step_with_faults(sim, hosts)?;
        }
        Ok(())
    }

    fn step_with_faults(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) -> Result<(), String> {
        self.bury(sim, hosts);
        self.doom(sim, hosts);
        self.watch(sim.elapsed(), hosts);
        self.step(sim)
    }

    /// Has the clients work until they are told to stop; each slot is set when those of one machine have.
    fn start_clients(&mut self, sim: &mut turmoil::Sim<'_>, world: &World, stop: &Arc<AtomicBool>) -> Vec<Slot> {
        let mut slots = Vec::new();
        for (name, plans) in links::machines_of_clients(&self.plan.schedule) {
            let client = |plan| Client::new(plan, world.clone(), self.trace.clone(), Arc::clone(stop));
            let clients: Vec<Client> = plans.into_iter().map(client).collect();
            let ended = Slot::default();
            slots.push(ended.clone());
            self.names.push(name.clone());
            sim.client(name, async move {
                let tasks = clients
                    .into_iter()
                    .map(|client| tokio::task::spawn_local(client.work()));
                futures_util::future::try_join_all(tasks).await?;
                ended.set(Ok(()));
                Ok(())
            });
        }
        slots
    }

    /// At rest, seen from outside; in some runs for longer, to see what memory does.
    fn settle(&self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) -> Result<(), String> {
        let is_settled = |now| self.inspect.as_ref().is_none_or(|inspect| inspect.is_settled(now));
        while !is_settled(sim.elapsed()) {
            self.step(sim)?;
        }
        if is_patient(self.plan.schedule.seed) && !self.has_probes() {
            self.look_at_memory(sim, hosts)?;
        }
        Ok(())
    }

    fn inspect(&self, look: impl FnOnce(&Inspect)) {
        if let Some(inspect) = &self.inspect {
            look(inspect);
        }
    }

    fn watch(&mut self, now: Duration, hosts: &[Host]) {
        self.watch.look(now, hosts, &self.book, &self.trace);
        for group in self.watch.take_parted() {
            self.trace.note("run", "alone", &format!("group {}", group.0), &[]);
            if let Some(world) = &self.world {
                world.part(group);
            }
        }
    }

    fn step(&self, sim: &mut turmoil::Sim<'_>) -> Result<(), String> {
        self.weather.deliver(sim.elapsed());
        sim.step().map_err(|error| error.to_string())?;
        self.inspect(|inspect| inspect.look(sim.elapsed()));
        Ok(())
    }

    fn step_until(
        &mut self,
        sim: &mut turmoil::Sim<'_>,
        hosts: &[Host],
        within: Duration,
        done: impl Fn() -> bool,
    ) -> Result<(), String> {
        let deadline = sim.elapsed() + within;
        let mut supervised = sim.elapsed();
        while !done() {
            // A node that a fault made stop only now is started again, as whatever supervises it would.
            if sim.elapsed() >= supervised {
                supervised += SUPERVISED_EVERY;
                hosts.iter().for_each(|host| self.start(sim, host));
            }
            if sim.elapsed() > deadline {
                return Err(format!("not within {within:?}"));
            }
            self.watch(sim.elapsed(), hosts);
            self.step(sim)?;
        }
        Ok(())
    }
}

/// The longest step in which hosts take turns: no datagram is faster, and every host is looked at once in it.
const TICK_MILLIS_MAX: u64 = 4;
/// The same with more than two sites: what a step costs grows with the cube of the number of hosts.
const WIDE_TICK_MILLIS: u64 = 10;
/// Between two looks whether a node has to be started again.
const SUPERVISED_EVERY: Duration = Duration::from_millis(500);
/// Between two images of the disks.
const IMAGES_EVERY: Duration = Duration::from_secs(2);
