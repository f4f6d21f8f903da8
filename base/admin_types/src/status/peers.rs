//! The checks that other nodes have found, as part of the answering node's status.

use super::Status;
use crate::{Check, HealthCode};

impl Check {
    /// The check as another node's finding, in words that are true on any node.
    #[must_use]
    pub fn reported_by(self, node: u64) -> Self {
        if self.reporter.is_some() {
            return self;
        }

        let name = format!("node {node}");
        let message = self.message.replace("this node", &name);
        let message = match message.contains(&name) {
            true => message,
            false => format!("{name} reports: {message}"),
        };
        let advice = self.advice.replace("this node", &name);
        Self {
            message,
            advice: advice.replace("This node", &format!("Node {node}")),
            reporter: Some(node),
            ..self
        }
    }
}

impl Status {
    /// The checks that the answering node has found itself.
    pub fn own_checks(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.reporter.is_none())
    }

    /// Adds what other nodes have found and this status does not tell yet.
    pub fn add_reported(&mut self, reported: Vec<Check>) {
        for check in reported {
            if !self.tells(&check) {
                self.checks.push(check);
            }
        }
        self.diagnose();
    }

    /// One node's word is enough for a problem, but each node has its own outcomes.
    fn tells(&self, reported: &Check) -> bool {
        let mut alike = self.checks.iter().filter(|known| known.key() == reported.key());
        if reported.is_any(OUTCOMES) {
            alike.any(|known| reported.message.ends_with(&known.message))
        } else {
            alike.any(|known| known.reporter != reported.reporter && known.severity >= reported.severity)
        }
    }
}

const OUTCOMES: &[HealthCode] = &[
    HealthCode::MailNotAccepted,
    HealthCode::MailNotReadable,
    HealthCode::MailNotSent,
];
