//! Source routing: packets from an uplink's address or device leave through that uplink's router.
//!
//! Where the main table would choose another router, the node keeps a table and rules of its own. It never changes the
//! main table or anyone else's rule. Its rules stay when it stops, so that a login over the second line survives a
//! restart. It uses the system directly, and no simulation runs it.
//!
//! Not here: whether a line works, and which one a connection uses (`uplink`).

mod host;
mod marks;
mod netlink;
mod plan;

use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use admin_types::{Check, HealthCode};
use config::{Config, Uplink};
use core_types::{BoxFuture, NodeId};
use parking_lot::Mutex;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use self::host::Selector;
pub use self::host::{Host, Line};
use self::netlink::Netlink;
use self::plan::Plan;

/// What the node could not correct.
#[derive(Debug, Default)]
pub struct Problems(Mutex<Vec<String>>);

impl Problems {
    /// The health checks that fail.
    pub fn checks(&self) -> Vec<Check> {
        let check = |problem: &String| HealthCode::UplinkRouting.check(format!("{problem}."));
        self.0.lock().iter().map(check).collect()
    }

    fn set(&self, problems: Vec<String>) {
        let mut known = self.0.lock();
        for problem in problems.iter().filter(|problem| !known.contains(problem)) {
            tracing::warn!(problem, "cannot route an uplink");
        }
        *known = problems;
    }
}

/// Corrects the routing now, and returns the task that follows later changes. Needs a multi-threaded runtime.
pub fn start(config: &Config, node: NodeId, problems: Arc<Problems>) -> BoxFuture<'static, ()> {
    let first_table = TABLE_BASE + (node.0 % 1_000_000) as u32 * TABLES_PER_NODE;
    let mut reconciler = Reconciler {
        uplinks: config.uplinks.clone(),
        floating: config.floating_addresses().into_iter().map(IpAddr::V4).collect(),
        tables: first_table..first_table + TABLES_PER_NODE,
        lines: Vec::new(),
        refreshed: Instant::now(),
        marks: None,
    };
    let mut previous = block_in_place(|| reconciler.pass());
    Box::pin(async move {
        // Without uplinks, the first pass has removed what an earlier configuration left.
        while !reconciler.uplinks.is_empty() {
            sleep(POLL_INTERVAL).await;
            let found = block_in_place(|| reconciler.pass());
            // A device that is just being configured causes a problem for one pass only.
            previous.retain(|problem| found.contains(problem));
            problems.set(std::mem::replace(&mut previous, found));
        }
    })
}

struct Reconciler {
    uplinks: Vec<Uplink>,
    floating: Vec<IpAddr>,
    tables: Range<u32>,
    /// The lines at the last refresh, which asks for routers and loads the marks again.
    lines: Vec<Option<Line>>,
    refreshed: Instant,
    /// The last nftables commands, and their result.
    marks: Option<(String, io::Result<()>)>,
}

impl Reconciler {
    /// Returns the problems that remain.
    fn pass(&mut self) -> Vec<String> {
        match self.try_pass() {
            Ok(problems) => problems,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => Vec::new(),
            Err(error) => vec![format!("cannot read the routing tables: {error}")],
        }
    }

    fn try_pass(&mut self) -> io::Result<Vec<String>> {
        let mut host = Host::read()?;
        let lines: Vec<Option<Line>> = self.uplinks.iter().map(|uplink| host.line(uplink)).collect();
        if lines != self.lines || self.refreshed.elapsed() >= REFRESH_INTERVAL {
            (self.lines, self.refreshed, self.marks) = (lines, Instant::now(), None);
            self.uplinks.iter().for_each(|uplink| host.solicit(uplink));
            host = Host::read()?;
        }
        let mut plan = Plan::new(&host, &self.uplinks, &self.floating, self.tables.clone());
        let (mut failed, mut cause) = (Vec::new(), None);
        for change in plan.changes(&host) {
            let command = change.command(&host);
            match Netlink::open()?.apply(&change) {
                Ok(()) => tracing::info!(command, "routing changed"),
                Err(error) => {
                    failed.push(command);
                    cause.get_or_insert(error);
                }
            }
        }
        if let Some(cause) = cause {
            let commands = failed.join("; ");
            plan.problems.push(format!(
                "cannot route each uplink through its own router: {cause}. Run as root: `{commands}`"
            ));
        }
        let problem = self.load_marks(&host, &plan);
        plan.problems.extend(problem);
        Ok(plan.problems)
    }

    fn load_marks(&mut self, host: &Host, plan: &Plan) -> Option<String> {
        let mut rules = host.rules.iter().filter(|rule| self.tables.contains(&rule.table));
        if plan.marks.is_empty() && !rules.any(|rule| matches!(rule.selector, Selector::Mark(_))) {
            return None;
        }
        let ruleset = marks::ruleset(self.tables.start, &self.floating, &plan.marks);
        self.marks.take_if(|(loaded, _)| *loaded != ruleset);
        let (_, result) = self
            .marks
            .get_or_insert_with(|| (ruleset.clone(), marks::load(&ruleset)));
        let error = result.as_ref().err()?;
        Some(format!(
            "the floating address answers through one router only: `nft` of the package nftables failed: {error}"
        ))
    }
}

/// Far above the numbers that people choose.
const TABLE_BASE: u32 = 7_440_000;
const TABLES_PER_NODE: u32 = 100;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
