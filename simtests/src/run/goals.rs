//! Holds `status` to what a client sees (I48).
//!
//! The schedule's faults all have health checks of their own, and last less than two minutes. So at the end of a run, one
//! listener of the healed cluster is broken, which nothing but its outcomes can show.

use std::net::IpAddr;
use std::time::Duration;

use admin_api::status::{Goal, GoalState};
use admin_api::{Health, HealthCode, Status};
use futures_util::future::join_all;
use oracle::rng::Rng;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, sleep, timeout};
use turmoil::Sim;

use super::Run;
use super::found::Slot;
use crate::client::admin as ask;
use crate::host::{Host, port};
use crate::net::Weather;
use crate::net::listeners::Breakage;
use crate::site::Standing;

/// The share of the runs, in thousandths, that end with a broken listener.
const SHARE: u64 = 250;
const LISTENERS: [(u16, Goal); 4] = [
    (port::SMTP, Goal::Receive),
    (port::LMTP, Goal::Receive),
    (port::SUBMISSION, Goal::Send),
    (port::IMAP, Goal::Read),
];

const NOTICED_WITHIN: Duration = Duration::from_secs(120);
const CLEARED_WITHIN: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// A client that watches one goal at one node, and reads the status of all.
struct Checker {
    weather: Weather,
    nodes: Vec<IpAddr>,
    victim: IpAddr,
    breakage: Breakage,
    goal: Goal,
}

impl Run {
    pub(super) fn check_goals(&mut self, sim: &mut Sim<'_>, hosts: &[Host]) -> Result<(), String> {
        let mut rng = Rng::named(self.plan.schedule.seed, "goals");
        if !rng.chance(SHARE) || !self.book.violations().is_empty() {
            return Ok(());
        }

        let is_member = |host: &&Host| self.site.standing(host.number()) == Some(Standing::Member);
        let members = Vec::from_iter(hosts.iter().filter(is_member).filter(|host| host.running().is_some()));
        let (Some(victim), Some(&(port, goal))) = (rng.pick(&members), rng.pick(&LISTENERS)) else {
            return Ok(());
        };
        let checker = Checker {
            weather: self.weather.clone(),
            nodes: members.iter().map(|host| host.address()).collect(),
            victim: victim.address(),
            breakage: Breakage {
                machine: victim.number(),
                port,
                hangs: rng.chance(500),
            },
            goal,
        };
        self.book.count("goal.broken");

        // Its deadlines have passed, and its looks would only cost time.
        self.inspect = None;
        let outcome = Slot::default();
        let result = outcome.clone();
        sim.client("goal-checker", async move {
            result.set(checker.run().await.map_err(|wrong| format!("I48: {wrong}")));
            Ok(())
        });
        self.step_until(sim, hosts, 2 * (NOTICED_WITHIN + CLEARED_WITHIN), || outcome.is_set())?;
        outcome.take()
    }
}

impl Checker {
    async fn run(self) -> Result<(), String> {
        self.weather.break_listener(Some(self.breakage));
        let names_goal = |status: &Status| {
            let state = status.goals.unwrap_or_default().get(self.goal);
            status.health == Health::Error && state == GoalState::Failing && has_failed_outcome(status)
        };
        self.until_all(NOTICED_WITHIN, false, names_goal).await?;

        self.weather.break_listener(None);
        self.until_all(CLEARED_WITHIN, true, |status| !has_failed_outcome(status))
            .await
    }

    /// Waits until every node's status is right, while the listener greets a client or does not.
    async fn until_all(&self, limit: Duration, greets: bool, is_right: impl Fn(&Status) -> bool) -> Result<(), String> {
        let (begin, breakage) = (Instant::now(), self.breakage);
        loop {
            sleep(LOOK_EVERY).await;
            if self.is_greeted().await != greets {
                return Err(format!("{breakage:?} does not show in the listener's greeting"));
            }
            // Asking all nodes is costly in a large cluster.
            let is_late = begin.elapsed() >= limit;
            if !is_late && !status(self.victim).await.is_ok_and(|status| is_right(&status)) {
                continue;
            }

            let statuses = join_all(self.nodes.iter().map(|node| status(*node))).await;
            let mut answers = self.nodes.iter().zip(statuses);
            match answers.find(|(_, status)| !status.as_ref().is_ok_and(&is_right)) {
                None => return Ok(()),
                Some((node, status)) if is_late => {
                    let said = status.map(|status| (status.goals, status.checks));
                    return Err(format!(
                        "{breakage:?}, greeting {greets} for {limit:?}: {node} says {said:?}"
                    ));
                }
                Some(_) => {}
            }
        }
    }

    async fn is_greeted(&self) -> bool {
        let greeting = async {
            let mut stream = turmoil::net::TcpStream::connect((self.victim, self.breakage.port)).await?;
            stream.read_u8().await
        };
        matches!(timeout(Duration::from_secs(2), greeting).await, Ok(Ok(_)))
    }
}

fn has_failed_outcome(status: &Status) -> bool {
    let codes = [
        HealthCode::MailNotAccepted,
        HealthCode::MailNotReadable,
        HealthCode::MailNotSent,
    ];
    status.key_of_any(&codes).is_some()
}

async fn status(node: IpAddr) -> Result<Status, String> {
    let body = ask::request(node, "GET", "/v1/status", "").await;
    body.and_then(|body| ask::parse(&body))
        .map_err(|failure| failure.to_string())
}
