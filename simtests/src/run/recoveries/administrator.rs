//! An administrator who reads `status` on every machine, and does what it and its runbooks advise.
//!
//! Besides that, the administrator knows only what a person in the server room knows: which disks are gone, whether a
//! fault still lasts, and which nodes have exited because they were removed. The unattended start needs real sockets,
//! so its calls of the admin API are made here too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use admin_api::{self as api, HealthCode};
use futures_util::future::join_all;
use oracle::schedule::Schedule;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::{Order, Scene};
use crate::client::{Answer, Failure, admin};
use crate::host::{Host, port};
use crate::run::atlas::{RECOVER_AFTER, STOP_WAITING};

const ROUND_PAUSE: Duration = Duration::from_secs(3);
const STATUS_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a problem lasts before the administrator restarts a node, recovers a group or makes another token.
const ESCALATION_DELAY: Duration = Duration::from_secs(30);
/// How long a person takes to remove a machine that is gone.
const REACTION: Duration = Duration::from_secs(6);
/// As long as `node remove --force` waits for other nodes to take over.
const FORCED_DRAIN: Duration = Duration::from_secs(20);
const DRAIN_POLL: Duration = Duration::from_millis(500);

/// Something to do about a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    NoQuorum,
    ClosedReplica(u64),
    /// The node with this id is a member, and its disk is gone.
    FormerNode(u64),
    NotJoined(u64),
    /// The machine runs a node that the cluster does not list.
    Stranger(u64),
}

pub(super) struct Administrator {
    scene: Rc<Scene>,
    recover_after: Option<Duration>,
    stops_waiting: bool,
    /// Since when each problem has been seen in every round.
    since: BTreeMap<Problem, Instant>,
    seen_this_round: BTreeSet<Problem>,
}

/// The status of each machine that answers.
pub(super) async fn statuses(scene: &Scene) -> BTreeMap<u64, api::Status> {
    let ask = async |host: &Host| {
        let body = admin::request_within(host.address(), "GET", "/v1/status", "", STATUS_TIMEOUT).await;
        Some((host.number(), admin::parse(&body.ok()?).ok()?))
    };
    let answers = join_all(scene.hosts.iter().map(ask)).await;
    answers.into_iter().flatten().collect()
}

impl Administrator {
    pub(super) fn new(scene: Rc<Scene>, schedule: &Schedule) -> Self {
        Self {
            scene,
            recover_after: schedule.knobs.get(RECOVER_AFTER).copied().map(Duration::from_secs),
            stops_waiting: schedule.knob(STOP_WAITING, 0) > 0,
            since: BTreeMap::new(),
            seen_this_round: BTreeSet::new(),
        }
    }

    pub(super) async fn work(mut self) {
        let scene = Rc::clone(&self.scene);
        loop {
            sleep(ROUND_PAUSE).await;
            let statuses = statuses(&scene).await;
            for (machine, status) in &statuses {
                self.tend_node(scene.host(*machine), status).await;
            }
            self.restore_quorum(&statuses).await;

            if let Some((machine, status)) = with_directory(&statuses) {
                if status.checks.iter().any(|check| check.is(HealthCode::MailRolledBack)) {
                    let host = scene.host(machine);
                    self.report("confirm", host, admin::confirm_rollbacks(host.address()).await);
                }
                for host in &scene.hosts {
                    self.tend_membership(scene.host(machine), status, host).await;
                }
            }

            let seen = std::mem::take(&mut self.seen_this_round);
            self.since.retain(|problem, _| seen.contains(problem));
        }
    }

    /// Notes a problem, and returns whether it has lasted this long. Its time then starts again.
    fn is_due(&mut self, problem: Problem, delay: Duration) -> bool {
        let since = *self.since.entry(problem).or_insert_with(Instant::now);
        let is_due = since.elapsed() >= delay;
        if !is_due {
            self.seen_this_round.insert(problem);
        }
        is_due
    }

    fn report(&self, command: &str, host: &Host, result: Answer<()>) {
        let outcome = if result.is_ok() { "done" } else { "refused" };
        self.scene.book.count(&format!("admin.{command}.{outcome}"));
        let text = result.map_or_else(|failure| failure.to_string(), |()| outcome.to_owned());
        let what = format!("machine {}: {text}", host.number());
        self.scene.trace.note("admin", command, &what, &[]);
    }

    fn order(&self, host: &Host, order: Order) {
        self.scene.orders.borrow_mut().push((host.number(), order));
        self.report(&format!("{order:?}").to_lowercase(), host, Ok(()));
    }

    async fn tend_node(&mut self, host: &Host, status: &api::Status) {
        if self.stops_waiting && advises(status, "`everpost cluster stop-waiting` serves") {
            let result = post(host, "/v1/cluster/stop-waiting", "").await;
            self.report("stop-waiting", host, result);
        }
        if advises(status, "Restart the node") && self.is_due(Problem::ClosedReplica(host.number()), ESCALATION_DELAY) {
            self.order(host, Order::Restart);
        }
    }

    /// Runs `cluster recover` on the best machine, if any status names it.
    async fn restore_quorum(&mut self, statuses: &BTreeMap<u64, api::Status>) {
        let scene = Rc::clone(&self.scene);
        let names_it = |status: &api::Status| {
            advises(status, "everpost cluster recover") || advises(status, "everpost group recover")
        };
        // To recover a node that a working cluster does not list would make a second cluster.
        let cluster = with_directory(statuses);
        let is_member = |node| cluster.is_none_or(|(_, cluster)| cluster.nodes.iter().any(|it| it.node == node));
        let members: Vec<_> = statuses.iter().filter(|(_, status)| is_member(status.node)).collect();
        let is_advised = members.iter().any(|(_, status)| names_it(status));
        let delay = match self.recover_after {
            Some(delay) => delay,
            None if scene.has_faults.get() => return,
            None => ESCALATION_DELAY,
        };
        if !is_advised || !self.is_due(Problem::NoQuorum, delay) {
            return;
        }

        let mut previews = Vec::new();
        for (machine, _) in members {
            let host = scene.host(*machine);
            match preview_recovery(host).await {
                Ok(groups) => previews.push((host, groups)),
                Err(failure) => self.report("recover", host, Err(failure)),
            }
        }
        let last_change = |groups: &[api::Remains]| groups.iter().map(|group| group.last_change).max();
        let best = previews
            .iter()
            .max_by_key(|(_, groups)| (groups.len(), last_change(groups)));
        if let Some((host, groups)) = best {
            self.report("recover", host, recover(host, groups).await);
        }
    }

    /// Makes the node on a machine a member, by commands on the machine `at`.
    async fn tend_membership(&mut self, at: &Host, status: &api::Status, host: &Host) {
        let machine = host.number();
        let address = SocketAddr::new(host.address(), port::CLUSTER).to_string();
        let is_unattended = self.scene.unattended.borrow().contains(&machine);

        let Some(member) = status.nodes.iter().find(|node| node.address == address) else {
            if is_unattended || host.is_removed() || advises(status, "everpost node add") {
                self.admit(at, host).await;
            }
            return;
        };

        let is_former = host.is_removed() || (host.node_id() != Some(member.node) && !host.is_joining());
        if is_former {
            let is_reported =
                !member.is_reachable() && status.checks.iter().any(|it| it.is(HealthCode::NodeUnreachable));
            let delay = if is_unattended { Duration::ZERO } else { REACTION };
            if is_reported && self.is_due(Problem::FormerNode(member.node), delay) {
                self.scene.removing.set(Some(machine));
                let result = remove_by_force(at, member.node).await;
                self.scene.removing.set(None);
                self.report("remove", host, result);
            }
        } else if member.duty == "leaving" && member.is_reachable() {
            // A node that rejoins is draining.
            let result = post(at, &format!("/v1/nodes/{}/drain", member.node), r#"{"undo":true}"#).await;
            self.report("undo-drain", host, result);
        }
    }

    /// Has a machine join that the cluster does not list.
    async fn admit(&mut self, at: &Host, host: &Host) {
        let machine = host.number();
        let has_data = host.node_id().is_some();
        let is_due = if host.is_joining() {
            self.is_due(Problem::NotJoined(machine), ESCALATION_DELAY)
        } else {
            !has_data || host.is_removed() || self.is_due(Problem::Stranger(machine), REACTION)
        };
        if !is_due {
            return;
        }
        if has_data && host.is_joining() && self.scene.is_healed.get() {
            // A node that a recovered directory has never heard of cannot rejoin.
            return self.order(host, Order::Wipe);
        }

        let token = create_token(at, host).await;
        if let Ok(token) = &token {
            if host.node_id().is_some() {
                host.rejoin(token.clone());
                self.order(host, Order::Restart);
            } else {
                host.set_token(token.clone());
            }
        }
        self.report("add", host, token.map(drop));
    }
}

/// The first machine that knows a leader of the directory, and its status.
fn with_directory(statuses: &BTreeMap<u64, api::Status>) -> Option<(u64, &api::Status)> {
    let is_led_directory = |group: &api::GroupStatus| group.group == 0 && group.leader.is_some();
    let mut all = statuses.iter().map(|(machine, status)| (*machine, status));
    all.find(|(_, status)| status.groups.iter().any(is_led_directory))
}

fn advises(status: &api::Status, words: &str) -> bool {
    let says = |check: &api::Check| check.advice.contains(words) || check.message.contains(words);
    status.checks.iter().any(says)
}

/// `cluster recover --dry-run`: the groups that would be recovered, the directory first.
async fn preview_recovery(host: &Host) -> Answer<Vec<api::Remains>> {
    let mut groups: Vec<api::Remains> = get(host, "/v1/remains").await?;
    groups.retain(|group| !group.has_majority);
    let unusable: Vec<String> = groups.iter().filter_map(|group| group.unusable.clone()).collect();
    groups.retain(|group| group.unusable.is_none());
    if !groups.is_empty() {
        return Ok(groups);
    }
    if unusable.is_empty() {
        return Err(Failure::Refused("every group has a quorum".to_owned()));
    }
    Err(Failure::Refused(unusable.join("; ")))
}

async fn recover(host: &Host, groups: &[api::Remains]) -> Answer<()> {
    for group in groups {
        post(host, &format!("/v1/groups/{}/recover", group.group), "").await?;
    }
    Ok(())
}

/// `node remove --force`, unless its preview says that a group would stop.
async fn remove_by_force(at: &Host, node: u64) -> Answer<()> {
    let path = format!("/v1/nodes/{node}/departure");
    let mut departure: api::Departure = get(at, &path).await?;
    if departure.state == "removed" {
        return Ok(());
    }
    if !departure.would_stop.is_empty() {
        return Err(Failure::Refused(format!(
            "groups {:?} would stop",
            departure.would_stop
        )));
    }

    post(at, &format!("/v1/nodes/{node}/drain"), r#"{"force":true}"#).await?;
    let begun = Instant::now();
    while departure.state != "drained" && begun.elapsed() < FORCED_DRAIN {
        sleep(DRAIN_POLL).await;
        departure = get(at, &path).await?;
    }
    post(at, &format!("/v1/nodes/{node}/remove"), r#"{"force":true}"#).await
}

/// `node add`.
async fn create_token(at: &Host, host: &Host) -> Answer<String> {
    let request = format!(r#"{{"name":"{}"}}"#, host.name());
    let body = admin::request(at.address(), "POST", "/v1/nodes", &request).await?;
    let api::JoinToken { token, .. } = admin::parse(&body)?;
    Ok(token)
}

async fn get<T: DeserializeOwned>(host: &Host, path: &str) -> Answer<T> {
    admin::parse(&admin::request(host.address(), "GET", path, "").await?)
}

async fn post(host: &Host, path: &str, body: &str) -> Answer<()> {
    admin::request(host.address(), "POST", path, body).await.map(drop)
}
