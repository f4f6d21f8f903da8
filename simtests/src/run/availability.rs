//! Runs a schedule with probes (I42). Its clock stops while they run, so a fault lasts until they succeed.

use std::time::Duration;

use core_types::GroupId;
use futures_util::future::{LocalBoxFuture, join};
use oracle::availability::{AFTER_DISASTER, bounds, outbound_bounds};
use oracle::schedule::{Fault, Step};
use oracle::time::Time;
use tokio::sync::mpsc;
use turmoil::Sim;

use super::atlas::EXPIRE_AFTER;
use super::found::Slot;
use super::{Run, mirror};
use crate::host::Host;
use crate::inspect::Inspect;
use crate::net::line::DEFAULT_LINE;
use crate::workload::probe::{Probes, Round};
use crate::workload::world::World;

/// A node that a disk error stopped restarts only at the end of the schedule, so a merge may not come before that.
const MERGE_ROUNDS_MAX: usize = 12;
const MERGE_ROUND_PAUSE: Duration = Duration::from_millis(500);

/// The probes, and the simulated host that sends them.
pub(super) struct Prober {
    probes: Probes,
    world: World,
    jobs: mpsc::UnboundedSender<LocalBoxFuture<'static, ()>>,
}

impl Run {
    /// Creates the probes' accounts.
    pub(super) fn start_prober(&mut self, sim: &mut Sim<'_>, world: &World) -> Result<Prober, String> {
        let (jobs, mut queue) = mpsc::unbounded_channel::<LocalBoxFuture<'static, ()>>();
        sim.client("prober", async move {
            while let Some(job) = queue.recv().await {
                job.await;
            }
            Ok(())
        });
        let schedule = &self.plan.schedule;
        let probes = Probes::new(
            world.clone(),
            self.trace.clone(),
            schedule.seed,
            schedule.knob(EXPIRE_AFTER, 0),
        );
        let prober = Prober {
            probes: probes.clone(),
            world: world.clone(),
            jobs,
        };
        self.run_job(sim, &prober, async move {
            probes
                .set_up()
                .await
                .map_err(|failure| format!("founding: the probes: {failure}"))
        })?;
        Ok(prober)
    }

    /// Probes before the first fault, whenever faults begin, and just before and after they end.
    pub(super) fn run_with_probes(&mut self, sim: &mut Sim<'_>, prober: &Prober) -> Result<(), String> {
        self.probe(sim, prober, &[], Round::Full)?;
        let mut clock = Duration::ZERO;
        for steps in self.plan.schedule.steps().chunk_by(|one, next| one.0 == next.0) {
            let at = steps[0].0.since_start();
            self.advance(sim, prober, at - clock, || false)?;
            clock = at;
            // A node that is just returning is not healthy yet.
            let mut faults = self.active_faults();
            let is_ending = steps.iter().any(|(_, step)| matches!(step, Step::End(_)));
            if is_ending {
                self.probe(sim, prober, &faults, Round::Plain)?;
            }
            for (_, step) in steps {
                self.take(sim, &prober.world.hosts, *step);
                if let Step::Begin(place) = step {
                    let fault = self.plan.schedule.events[*place].fault.clone();
                    self.enact(sim, prober, &fault)?;
                    faults.push(fault);
                }
            }
            if !faults.is_empty() {
                self.probe(sim, prober, &faults, Round::Full)?;
            }
            if is_ending {
                self.probe_merge(sim, prober, &faults)?;
            }
        }
        Ok(())
    }

    /// Keeps probing while a survivor has changes to merge.
    fn probe_merge(&mut self, sim: &mut Sim<'_>, prober: &Prober, faults: &[Fault]) -> Result<(), String> {
        let is_merged = || {
            prober
                .world
                .hosts
                .iter()
                .filter_map(Host::running)
                .all(|node| node.survivors.island_statuses().is_empty())
        };
        for _ in 0..MERGE_ROUNDS_MAX {
            if self.advance(sim, prober, MERGE_ROUND_PAUSE, is_merged)? {
                break;
            }
            self.probe(sim, prober, faults, Round::Plain)?;
        }
        Ok(())
    }

    /// Checks in the healed cluster that every probe is where it belongs.
    pub(super) fn audit_probes(&mut self, sim: &mut Sim<'_>, prober: &Prober) -> Result<(), String> {
        let probes = prober.probes.clone();
        self.run_job(sim, prober, async move {
            probes
                .audit()
                .await
                .map_err(|failure| format!("I32: listing the probes: {failure}"))
        })
    }

    /// Carries out a fault that has several stages.
    fn enact(&mut self, sim: &mut Sim<'_>, prober: &Prober, fault: &Fault) -> Result<(), String> {
        match fault {
            Fault::SiteRollback { nodes, gap } => self.roll_back(sim, prober, &hosts(prober, nodes), *gap),
            Fault::FailoverFlap { home, flaps, up } => {
                self.run_job(sim, prober, mirror::fail_over(self.site.clone()))?;
                self.flap(sim, prober, &hosts(prober, home), *flaps, *up)
            }
            _ => Ok(()),
        }
    }

    fn roll_back(&mut self, sim: &mut Sim<'_>, prober: &Prober, hosts: &[Host], gap: Duration) -> Result<(), String> {
        let mut newest = sim.elapsed();
        for (index, host) in hosts.iter().enumerate() {
            if index > 0 {
                self.advance(sim, prober, gap, || false)?;
            }
            newest = sim.elapsed();
            host.take_image(newest);
            self.trace.note(&host.name(), "image", "", &[]);
            self.probe(sim, prober, &[], Round::Plain)?;
        }
        for host in hosts {
            self.kill(sim, host, false);
            if !host.restore(sim.elapsed(), Duration::ZERO) {
                return Err(format!("{} has no image", host.name()));
            }
        }
        prober.probes.roll_back(Time::after(newest));
        self.inspect(Inspect::rolled_back);
        hosts.iter().for_each(|host| self.start(sim, host));
        Ok(())
    }

    /// The line fails for the last time at the worst moment: when the first home node leaves an old incarnation.
    fn flap(
        &mut self,
        sim: &mut Sim<'_>,
        prober: &Prober,
        home: &[Host],
        flaps: u64,
        up: Duration,
    ) -> Result<(), String> {
        let (faults, mirrored) = (self.active_faults(), self.site.mirrored());
        let incarnations = || -> Vec<_> {
            let of = |host: &Host, group| Some(host.running()?.groups.group(GroupId(group))?.incarnation());
            let all = home
                .iter()
                .flat_map(|host| (0..=mirrored).map(move |group| of(host, group)));
            all.collect()
        };
        let old = incarnations();
        for flap in 1..=flaps {
            self.probe(sim, prober, &faults, Round::Plain)?;
            self.trace.note("run", "line up", "", &[]);
            self.weather.set(Vec::new());
            let up = if flap == flaps { AFTER_DISASTER } else { up };
            let has_switched = self.advance(sim, prober, up, || incarnations() != old)?;
            self.trace.note("run", "line down", "", &[]);
            self.weather.set(faults.clone());
            self.book.count("link.flap");
            if has_switched {
                return Ok(());
            }
        }
        Err(format!(
            "I32: no home node joined the new incarnation within {AFTER_DISASTER:?}"
        ))
    }

    fn probe(&mut self, sim: &mut Sim<'_>, prober: &Prober, faults: &[Fault], round: Round) -> Result<(), String> {
        let (probes, bounds) = (prober.probes.clone(), bounds(&self.plan.schedule.nodes, faults));
        let is_cut = |fault: &Fault| matches!(fault, Fault::FailoverFlap { .. });
        probes.set_line_down(self.active_faults().iter().any(is_cut));
        let outbound = outbound_bounds(&self.plan.schedule.nodes, faults, |node| self.lines_to_outside(node));
        let has_trouble = faults.iter().any(|fault| matches!(fault, Fault::LineTrouble { .. }));
        let (outside, size) = (self.outside.clone(), if has_trouble { 20_000 } else { 100 });
        self.run_job(sim, prober, async move {
            let (local, outbound) = join(
                probes.run(&bounds, round),
                probes.run_outbound(&outbound, size, &outside),
            )
            .await;
            local.and(outbound)
        })
    }

    /// The lines over which a node itself reaches the outside server. None in runs without outbound probes.
    fn lines_to_outside(&self, node: u64) -> Vec<u64> {
        if !self.weather.is_outside_behind_lines() {
            return Vec::new();
        }
        let uplinks = self.lines_of(node);
        if uplinks.is_empty() {
            vec![DEFAULT_LINE]
        } else {
            uplinks
        }
    }

    /// Runs a job on the prober's host. Every job has a timeout of its own.
    fn run_job(
        &mut self,
        sim: &mut Sim<'_>,
        prober: &Prober,
        job: impl Future<Output = Result<(), String>> + 'static,
    ) -> Result<(), String> {
        let outcome = Slot::default();
        let result = outcome.clone();
        let sent = prober.jobs.send(Box::pin(async move { result.set(job.await) }));
        sent.map_err(|_| "the prober has stopped")?;
        self.advance(sim, prober, Duration::MAX, || outcome.is_set())?;
        outcome.take()
    }

    /// Lets time pass without restarting any node, and returns whether `done` ended the wait.
    fn advance(
        &mut self,
        sim: &mut Sim<'_>,
        prober: &Prober,
        limit: Duration,
        done: impl Fn() -> bool,
    ) -> Result<bool, String> {
        let begin = sim.elapsed();
        while !done() && sim.elapsed() - begin < limit {
            self.step_with_faults(sim, &prober.world.hosts)?;
        }
        Ok(done())
    }
}

fn hosts(prober: &Prober, nodes: &[u64]) -> Vec<Host> {
    nodes
        .iter()
        .map(|node| prober.world.hosts[*node as usize - 1].clone())
        .collect()
}
