//! Adds, drains, replaces and removes nodes.
//!
//! A long procedure shows its progress. Running it again completes one that was interrupted.

use std::time::Duration;

use admin_api::status::by_group;
use admin_api::{self as api, endpoints};
use serde_json::json;
use tokio::time::Instant;

use crate::{Consent, Exit, Failure, Pending, Session, output};

impl Session {
    /// The id of the node with this number or name. A number is always an id.
    pub fn node_id<'a>(&'a self, node: &'a str) -> Pending<'a, u64> {
        Box::pin(async move {
            let node = api::values::trim(node);
            if let Ok(id) = node.parse() {
                return Ok(id);
            }
            let nodes = self.client.call(endpoints::STATUS).await?.nodes;
            let found = nodes.iter().find(|row| row.name == node).map(|row| row.node);
            found.ok_or_else(|| {
                let names: Vec<_> = nodes.iter().map(|row| row.name.as_str()).collect();
                let text = format!("there is no node {node}: the nodes are {}", names.join(", "));
                Failure::new(Exit::NoSuchObject, text)
            })
        })
    }

    /// Prints a join token for a new node.
    pub fn add_node(&self, name: String, site: Option<String>) -> Pending<'_, ()> {
        Box::pin(async move {
            let token = self
                .client
                .send(endpoints::ADD_NODE, &api::NewNode { name, site })
                .await?;
            if self.json {
                return output::json(&token);
            }
            output::note(&format!(
                "The token is valid once, for {} minutes. On the new machine, run `everpost setup --join TOKEN`; if it has \
             its configuration file, run `everpost node join --config FILE --token TOKEN`.",
                token.valid_seconds / 60
            ));
            output::line(&token.token);
            Ok(())
        })
    }

    /// Moves a node's replicas to other nodes, or with `undo` returns it to service.
    pub fn drain(
        &self,
        node: u64,
        undo: bool,
        to: Option<u64>,
        force: bool,
        no_wait: bool,
        consent: Consent,
    ) -> Pending<'_, ()> {
        Box::pin(async move {
            let departure = self.departure(node).await?;
            if departure.state == "removed" {
                return Err(was_removed(node));
            }
            if undo {
                let request = api::Drain {
                    undo,
                    ..api::Drain::default()
                };
                let done = format!("node {node} is back in service");
                return self.change(endpoints::DRAIN_NODE.at(&node), &request, &done).await;
            }
            let plan = match &departure.refusal {
                Some(refusal) if !force => return Err(not_drained(node, refusal)),
                Some(refusal) => format!(
                    "node {node} ({}) will be drained although {refusal}: its groups ({}) will have fewer voters and \
                 tolerate fewer failures",
                    departure.name,
                    groups(&departure.votes_in)
                ),
                None => format!(
                    "node {node} ({}) will be drained: other nodes will replace it in groups {}",
                    departure.name,
                    groups(&departure.votes_in)
                ),
            };
            // Without force nothing is lost, and it can be taken back.
            let consent = Consent {
                yes: consent.yes || !force,
                ..consent
            };
            if !self.confirm_node(&departure, &plan, node, consent)? {
                return Ok(());
            }
            self.start_drain(node, force, to).await?;
            if !no_wait {
                self.until_drained(node, None).await?;
            }
            let departure = self.departure(node).await?;
            if self.json {
                return output::json(&departure);
            }
            output::line(&match departure.state.as_str() {
                "removed" => format!("node {node} is removed"),
                "drained" => format!("node {node} is drained: remove it, or return it to service with --undo"),
                _ => format!("node {node} is being drained; `everpost node drain {node}` shows the progress"),
            });
            Ok(())
        })
    }

    /// Removes a node once nothing depends on it.
    pub fn remove_node(&self, node: u64, force: bool, consent: Consent) -> Pending<'_, ()> {
        Box::pin(async move {
            let departure = self.departure(node).await?;
            if departure.state == "removed" {
                return self.tell_removed(node);
            }
            if departure.state == "active" && departure.reachable && !force && !departure.votes_in.is_empty() {
                return Err(Failure::new(
                    Exit::NotAllowed,
                    format!("node {node} is running and votes: drain it first with `everpost node drain {node}`"),
                ));
            }
            if departure.state == "active"
                && !force
                && let Some(refusal) = &departure.refusal
            {
                return Err(not_drained(node, refusal));
            }
            let departure = self.check_settled(departure, force && !consent.dry_run).await?;
            let plan = removal_plan(&departure, force);
            if !self.confirm_node(&departure, &plan, node, consent)? {
                return Ok(());
            }
            if departure.state == "active" || (force && !departure.forced) {
                self.start_drain(node, force, departure.heir).await?;
            }
            self.finish_removal(node, force).await
        })
    }

    /// Replaces a node `with` another. Without one, prints a join token for a new node.
    pub fn replace(
        &self,
        node: u64,
        with: Option<u64>,
        name: Option<String>,
        force: bool,
        consent: Consent,
    ) -> Pending<'_, ()> {
        Box::pin(async move {
            let departure = self.departure(node).await?;
            let is_removed = departure.state == "removed";
            let Some(heir) = with else {
                if is_removed {
                    return Err(was_removed(node));
                }
                let name = name.unwrap_or_else(|| format!("{}-new", departure.name));
                let next = format!("Once the new node is running: everpost node replace {node} --with {name}");
                if consent.dry_run {
                    let plan = format!("a join token will be created for the new node {name}. {next}");
                    return self.confirm_node(&departure, &plan, node, consent).map(|_| ());
                }
                let status = self.client.call(endpoints::STATUS).await?;
                // If the status does not list the node, the new one joins the site of the node that is asked.
                let site = status
                    .nodes
                    .iter()
                    .find(|row| row.node == node)
                    .map(|row| row.site.clone());
                return self.add_node(name, site).await.map(|()| output::note(&next));
            };
            if is_removed {
                return self.tell_removed(node);
            }
            let new = self.departure(heir).await?;
            if new.state != "active" || !new.reachable {
                return Err(Failure::new(
                    Exit::NotAllowed,
                    format!("node {heir} cannot be the replacement now: it is being drained itself or is unreachable"),
                ));
            }
            let departure = self.check_settled(departure, force && !consent.dry_run).await?;
            let plan = format!(
                "node {heir} ({}) will replace node {node} in groups {}.\nThen: {}",
                new.name,
                groups(&departure.votes_in),
                removal_plan(&departure, force)
            );
            if !self.confirm_node(&departure, &plan, node, consent)? {
                return Ok(());
            }
            self.start_drain(node, force, Some(heir)).await?;
            self.finish_removal(node, force).await
        })
    }

    async fn departure(&self, node: u64) -> Result<api::Departure, Failure> {
        self.client.call(endpoints::DEPARTURE.at(&node)).await
    }

    /// If `is_forced`, fails unless the node's groups have a quorum and stable voters. An election or a change of
    /// voters gets a moment to end. A removal without force waits for that in any case.
    async fn check_settled(&self, mut departure: api::Departure, is_forced: bool) -> Result<api::Departure, Failure> {
        let node = departure.node;
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        while is_forced && let Some(reason) = departure.unsettled_reason() {
            if Instant::now() >= deadline {
                let text = format!("node {node} cannot be removed: {reason}");
                return Err(Failure::new(Exit::NotAllowed, text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            departure = self.departure(node).await?;
        }
        Ok(departure)
    }

    async fn start_drain(&self, node: u64, force: bool, heir: Option<u64>) -> Result<(), Failure> {
        let request = api::Drain {
            undo: false,
            force,
            heir,
        };
        self.client.send(endpoints::DRAIN_NODE.at(&node), &request).await
    }

    /// Shows the plan and asks for confirmation. Returns false in a dry run.
    fn confirm_node(
        &self,
        object: &impl serde::Serialize,
        plan: &str,
        node: u64,
        consent: Consent,
    ) -> Result<bool, Failure> {
        if consent.dry_run && self.json {
            output::json(&json!({ "plan": plan, "node": object }))?;
            return Ok(false);
        }
        output::note(plan);
        if consent.dry_run {
            return Ok(false);
        }
        let node = node.to_string();
        output::confirm(consent.yes, &node, "nothing was done")?;
        Ok(true)
    }

    async fn finish_removal(&self, node: u64, force: bool) -> Result<(), Failure> {
        let mut attempts = 1;
        loop {
            if attempts == 1 || !force {
                self.until_drained(node, force.then_some(FORCED_TIMEOUT)).await?;
            }
            let request = api::RemoveNode { force };
            match self.client.send(endpoints::REMOVE_NODE.at(&node), &request).await {
                // Rebalancing may be changing a group, whose voters then verify their blobs again.
                Err(failure) if failure.exit == Exit::NotAllowed && attempts < REMOVAL_ATTEMPTS => {
                    self.check_settled(self.departure(node).await?, force).await?;
                    attempts += 1;
                }
                result => return result.and_then(|()| self.tell_removed(node)),
            }
        }
    }

    /// Also when an earlier command did it, whose answer was lost.
    fn tell_removed(&self, node: u64) -> Result<(), Failure> {
        if self.json {
            return output::json(&json!({ "done": true }));
        }
        output::line(&format!("node {node} is removed; no other node gets its number"));
        output::note(
            "Its disk still holds the cluster's keys. Erase it, or run `everpost key rotate --all --revoke`: see \
             docs/operations/keys.md.",
        );
        Ok(())
    }

    /// Waits until nothing depends on the node or until the timeout, and shows the progress.
    async fn until_drained(&self, node: u64, timeout: Option<Duration>) -> Result<(), Failure> {
        let begun = Instant::now();
        let mut reported = Instant::now();
        let mut silent_since: Option<Instant> = None;
        loop {
            match self.departure(node).await {
                Ok(departure) if matches!(departure.state.as_str(), "drained" | "removed") => return Ok(()),
                Ok(departure) if departure.state == "active" => {
                    return Err(Failure::new(
                        Exit::NotAllowed,
                        format!("node {node} was returned to service in the meantime"),
                    ));
                }
                Ok(departure) => {
                    silent_since = None;
                    if reported.elapsed() >= PROGRESS_INTERVAL {
                        reported = Instant::now();
                        output::note(&progress(&departure, begun.elapsed()));
                    }
                }
                // The node that was asked may be handing over just now.
                Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::TryAgain) => {
                    let since = *silent_since.get_or_insert_with(Instant::now);
                    if since.elapsed() >= SILENCE_TIMEOUT {
                        return Err(failure);
                    }
                }
                Err(failure) => return Err(failure),
            }
            if timeout.is_some_and(|timeout| begun.elapsed() >= timeout) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn was_removed(node: u64) -> Failure {
    Failure::new(Exit::NoSuchObject, format!("node {node} was removed"))
}

fn not_drained(node: u64, refusal: &str) -> Failure {
    Failure::new(
        Exit::NotAllowed,
        format!(
            "node {node} cannot be drained: {refusal}. Add a node first (`everpost node add`), or use --force to \
             accept fewer replicas"
        ),
    )
}

fn removal_plan(departure: &api::Departure, force: bool) -> String {
    let mut plan = format!(
        "node {} ({}) will be removed permanently: the other nodes will refuse its connections, unless it rejoins to \
         merge its unreplicated data",
        departure.node, departure.name
    );
    if departure.state != "drained" && !departure.votes_in.is_empty() {
        plan.push_str(&format!(
            ".\nBefore that, other nodes will replace it in groups {}",
            groups(&departure.votes_in)
        ));
    }
    if !departure.would_lose.is_empty() {
        let how = if force {
            "the removal will not wait for this"
        } else {
            "the removal will wait for this"
        };
        plan.push_str(&format!(
            ".\nAt risk if it were removed now ({how}):\n  {}",
            by_group::merge(&departure.would_lose).join("\n  ")
        ));
    }
    if let Some(reason) = departure.unsettled_reason().filter(|_| force) {
        plan.push_str(&format!(".\nIt would be refused now: {reason}"));
    }
    plan
}

fn progress(departure: &api::Departure, elapsed: Duration) -> String {
    let mut text = format!("node {}, {} s", departure.node, elapsed.as_secs());
    if !departure.votes_in.is_empty() {
        text.push_str(&format!(": still votes in groups {}", groups(&departure.votes_in)));
    }
    for why in by_group::merge(&departure.waits).iter().take(3) {
        text.push_str(&format!("; {why}"));
    }
    text
}

fn groups(ids: &[u32]) -> String {
    if ids.is_empty() {
        return "none".to_owned();
    }
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How long the node that is asked may be silent.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a forced removal waits for others to take over, before it goes on without.
const FORCED_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a forced removal waits for an election or a change of voters, before it is refused.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the removal of a drained node is requested before its refusal counts.
const REMOVAL_ATTEMPTS: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    fn departure() -> api::Departure {
        api::Departure {
            node: 3,
            name: "mx3".to_owned(),
            state: "draining".to_owned(),
            votes_in: vec![0, 2],
            waits: vec!["group 2: node 4 has not verified all blobs yet".to_owned()],
            would_lose: vec!["group 2: only 1 other nodes are sure".to_owned()],
            ..api::Departure::default()
        }
    }

    #[test]
    fn progress_says_what_is_still_waited_for() {
        assert_eq!(
            progress(&departure(), Duration::from_secs(4)),
            "node 3, 4 s: still votes in groups 0 2; group 2: node 4 has not verified all blobs yet"
        );
    }

    #[test]
    fn the_plan_of_a_removal_names_what_would_be_lost() {
        let plan = removal_plan(&departure(), true);
        assert!(
            plan.contains("only 1 other nodes are sure") && plan.contains("the removal will not wait for this"),
            "{plan}"
        );
        let drained = api::Departure {
            state: "drained".to_owned(),
            votes_in: vec![],
            would_lose: vec![],
            ..departure()
        };
        assert!(!removal_plan(&drained, false).contains("Before that"));
    }
}
