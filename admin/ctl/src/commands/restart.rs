//! `cluster restart`: restarts the nodes one by one, each only while every group can do without it.

use std::time::Duration;

use admin_api::restart::{Process, Restart as Request};
use admin_api::{Agreement, endpoints};
use serde::Serialize;
use tokio::time::Instant;

use super::{Session, confirmed};
use crate::cli::Restart;
use crate::{Exit, Failure, output};

#[derive(Serialize)]
struct Step {
    node: u64,
    name: String,
    version: String,
    installed: String,
    restarted: bool,
    #[serde(skip)]
    boot: String,
}

impl Session {
    pub(super) async fn rolling_restart(&self, options: Restart) -> Result<(), Failure> {
        let mut steps = self.restart_plan(&options.node).await?;
        let groups = self.client.call(endpoints::GROUPS).await?;
        let is_restarted = |node: &u64| steps.iter().any(|step| step.node == *node);
        let small = groups.iter().filter(|group| group.wanted.len() < 3);
        let is_outage = small.clone().any(|group| group.wanted.iter().any(is_restarted));
        let small: Vec<u32> = small.map(|group| group.group).collect();
        let row = |step: &Step| {
            vec![
                step.node.to_string(),
                step.name.clone(),
                step.version.clone(),
                step.installed.clone(),
            ]
        };
        let rows: Vec<_> = steps.iter().map(row).collect();
        for line in output::table_lines(&["NODE", "NAME", "RUNNING", "INSTALLED"], &rows) {
            output::note(&line);
        }
        output::note("The nodes restart in this order. The clients of each are disconnected and reconnect.");
        if is_outage {
            let text = "mail will be interrupted, since some groups have fewer than three voters";
            if !options.force && !options.consent.dry_run {
                return Err(Failure::new(
                    Exit::NotAllowed,
                    format!("{text}: add nodes, or use --force"),
                ));
            }
            output::note(&format!("warning: {text}"));
        }
        if !options.consent.dry_run {
            if !options.consent.yes && !confirmed("Type restart to continue: ", "restart")? {
                return Err(Failure::new(Exit::NotAllowed, "nothing was done"));
            }
            if let Err(failure) = self.restart_all(&mut steps, &small, options.timeout).await {
                let left = steps.iter().filter(|step| !step.restarted);
                let left: String = left.map(|step| format!(" --node {}", step.node)).collect();
                let advice = match left.is_empty() {
                    true => "all nodes were restarted".to_owned(),
                    false => format!("fix that, then continue with: everpost cluster restart{left}"),
                };
                return Err(Failure::new(failure.exit, format!("{failure}; {advice}")));
            }
            if !self.json {
                let count = output::count(steps.len() as u64, "node");
                output::line(&format!("{count} restarted; all replicas agree."));
            }
        }
        if self.json {
            return output::json(&serde_json::json!({ "nodes": steps, "outage": is_outage }));
        }
        Ok(())
    }

    /// The chosen nodes, or all. The one that this command talks to comes last.
    async fn restart_plan(&self, names: &[String]) -> Result<Vec<Step>, Failure> {
        let status = self.client.call(endpoints::STATUS).await?;
        let mut chosen = Vec::new();
        for name in names {
            let node = self.node_id(name).await?;
            if status.nodes.iter().all(|member| member.node != node) {
                return Err(Failure::new(Exit::NoSuchObject, format!("there is no node {node}")));
            }
            chosen.push(node);
        }
        let mut members = status.nodes;
        members.retain(|member| chosen.is_empty() || chosen.contains(&member.node));
        members.sort_by_key(|member| (member.node == status.node, member.node));
        let mut steps = Vec::new();
        for member in members {
            let process = match self.client.call(endpoints::NODE_PROCESS.at(&member.node)).await {
                Err(failure) if failure.exit == Exit::NoSuchObject => Err(Failure::new(Exit::NotAllowed, TOO_OLD)),
                answer => answer,
            }?;
            steps.push(Step {
                installed: installed(member.node, &process)?,
                node: member.node,
                name: member.name,
                version: process.version,
                restarted: false,
                boot: process.boot,
            });
        }
        Ok(steps)
    }

    async fn restart_all(&self, steps: &mut [Step], small: &[u32], timeout: Duration) -> Result<(), Failure> {
        self.wait_until_redundant(small, timeout).await?;
        for step in steps {
            output::note(&restarting(step.node));
            let version = self.restart_one(step, small, timeout).await?.version;
            step.restarted = true;
            output::note(&format!(
                "node {}: serving, version {}",
                step.node,
                output::visible(&version)
            ));
            self.wait_until_redundant(small, timeout).await?;
        }
        Ok(())
    }

    /// Repeats the request until a new process answers it.
    async fn restart_one(&self, step: &Step, small: &[u32], timeout: Duration) -> Result<Process, Failure> {
        let (node, mut wait) = (step.node, Wait::new(timeout));
        let request = Request {
            boot: step.boot.clone(),
        };
        loop {
            let reason = match self.client.send(endpoints::RESTART_NODE.at(&node), &request).await {
                Ok(process) if process.boot != step.boot => return Ok(process),
                Ok(process) => installed(node, &process).map(|_| "it is still stopping".to_owned())?,
                Err(failure) if failure.exit == Exit::Unreachable => failure.message,
                // Another node has stopped since the last check.
                Err(failure) if failure.exit == Exit::TryAgain => {
                    self.wait_until_redundant(small, timeout).await?;
                    failure.message
                }
                Err(failure) => return Err(failure),
            };
            wait.pause(&format!("node {node} has not restarted ({reason})")).await?;
        }
    }

    async fn wait_until_redundant(&self, small: &[u32], timeout: Duration) -> Result<(), Failure> {
        let mut wait = Wait::new(timeout);
        loop {
            let reason = match self.client.call(endpoints::CHECK).await {
                Ok(agreement) => obstacle(&agreement, small),
                Err(failure) => Some(failure.message),
            };
            let Some(reason) = reason else { return Ok(()) };
            wait.pause(&format!("`everpost check` does not pass ({reason})"))
                .await?;
        }
    }
}

/// The line that is printed before a node is told to restart.
#[must_use]
pub fn restarting(node: u64) -> String {
    format!("node {node}: restarting")
}

/// The version that a restart would run.
fn installed(node: u64, process: &Process) -> Result<String, Failure> {
    process.installed.clone().ok_or_else(|| {
        let problem = output::visible(process.problem.as_deref().unwrap_or_default());
        Failure::new(
            Exit::Configuration,
            format!("node {node} would not start again: {problem}"),
        )
    })
}

/// Why no node may stop now. The `small` groups never survive the loss of a voter.
fn obstacle(agreement: &Agreement, small: &[u32]) -> Option<String> {
    if !agreement.agree || !agreement.complete {
        return Some(agreement.problems.first().cloned().unwrap_or_default());
    }
    let mut groups = agreement.groups.iter().filter(|group| !small.contains(&group.group));
    let weak = groups.find(|group| group.bears_losses.unwrap_or(0) == 0)?;
    Some(format!("group {} cannot lose a voter yet", weak.group))
}

/// Paces a polling loop, and reports what it waits for.
struct Wait {
    begun: Instant,
    shown: Instant,
    timeout: Duration,
}

impl Wait {
    fn new(timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            begun: now,
            shown: now,
            timeout,
        }
    }

    async fn pause(&mut self, reason: &str) -> Result<(), Failure> {
        let reason = output::visible(reason);
        if self.begun.elapsed() >= self.timeout {
            return Err(Failure::new(Exit::TryAgain, format!("timeout: {reason}")));
        }
        if self.shown.elapsed() >= PROGRESS_INTERVAL {
            output::note(&format!("waiting: {reason}"));
            self.shown = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

const TOO_OLD: &str = "this node runs version 0.1, which cannot be restarted on request: run \
     `systemctl restart everpost` on one node at a time, waiting until `everpost check` passes";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use admin_api::GroupAgreement;

    use super::*;

    #[test]
    fn no_node_restarts_until_every_group_can_lose_one() {
        let group = |group, losses| GroupAgreement {
            group,
            bears_losses: Some(losses),
            ..GroupAgreement::default()
        };
        let mut agreement = Agreement {
            agree: true,
            complete: true,
            groups: vec![group(0, 1), group(1, 0)],
            problems: Vec::new(),
        };
        assert_eq!(obstacle(&agreement, &[]).unwrap(), "group 1 cannot lose a voter yet");
        assert_eq!(obstacle(&agreement, &[1]), None);
        agreement.complete = false;
        agreement.problems.push("node 3 does not answer".to_owned());
        assert_eq!(obstacle(&agreement, &[1]).unwrap(), "node 3 does not answer");
    }
}
