//! `everpost lost` and `everpost node confirm-loss`: the commands with which a person accepts a loss.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::endpoints;
use admin_api::lost::{ConfirmRollback, GiveUp, GivenUp, LostKind, LostMessage};
use admin_api::values::trim;
use admin_client::{Consent, Exit, Failure, output};

use super::Session;
use crate::cli::Lost;

impl Session {
    pub(super) async fn lost(&self, command: Lost) -> Result<(), Failure> {
        match command {
            Lost::List => self.list_lost().await,
            Lost::GiveUp { consent } => self.give_up(consent.into()).await,
            Lost::Confirm { consent } => self.confirm_rollbacks(consent.into()).await,
        }
    }

    async fn list_lost(&self) -> Result<(), Failure> {
        let messages = self.client.call(endpoints::LOST_MESSAGES).await?;
        if self.json {
            return output::json(&messages);
        }

        let headings = ["ACCOUNT", "MAILBOX", "UID", "KIND", "BLOB", "DATE", "FROM", "SUBJECT"];
        let rows: Vec<_> = messages.iter().map(row).collect();
        output::table(&headings, &rows, "no lost messages");

        for site in self.client.call(endpoints::ROLLED_BACK_SITES).await? {
            output::line(&output::visible(&site.to_string()));
        }
        Ok(())
    }

    async fn confirm_rollbacks(&self, consent: Consent) -> Result<(), Failure> {
        let sites = self.client.call(endpoints::ROLLED_BACK_SITES).await?;
        if sites.is_empty() {
            return self.tell_unchanged("no site has a rollback to confirm");
        }

        let mut plan = "these losses will no longer be reported:".to_owned();
        for site in &sites {
            plan.push_str("\n  ");
            plan.push_str(&output::visible(&site.to_string()));
        }
        if !self.confirm_plan(&plan, consent, "confirm")? {
            return Ok(());
        }

        for site in sites {
            let seen = ConfirmRollback {
                id: site.id,
                until: site.until,
            };
            self.client.send(endpoints::CONFIRM_ROLLBACK, &seen).await?;
        }
        self.tell("the loss is confirmed")
    }

    async fn give_up(&self, consent: Consent) -> Result<(), Failure> {
        let lost = self.client.call(endpoints::LOST_MESSAGES).await?;
        let (messages, others): (Vec<_>, Vec<_>) = lost.into_iter().partition(LostMessage::is_mail);
        if !others.is_empty() {
            let others = lines(&others);
            output::note(&format!(
                "These are lost too, and have to be deleted in their usual way:{others}"
            ));
        }
        if messages.is_empty() {
            return self.tell_unchanged("no message is known to be lost");
        }
        let plan = format!(
            "{} will be removed for good, and clients will delete their own copies:{}",
            output::count(messages.len() as u64, "lost message"),
            lines(&messages)
        );
        if !self.confirm_plan(&plan, consent, "give-up")? {
            return Ok(());
        }

        let mut total = GivenUp::default();
        for request in requests(messages) {
            let done = self.client.send(endpoints::GIVE_UP_MESSAGES, &request).await?;
            total.messages += done.messages;
            total.held += done.held;
            total.found += done.found;
        }
        if self.json {
            return output::json(&total);
        }
        output::line(&format!("{} given up", output::count(total.messages, "message")));
        if total.held > 0 {
            output::line(&format!(
                "{} kept under a legal hold",
                output::count(total.held, "message")
            ));
        }
        if total.found > 0 {
            output::line(&format!(
                "{} found on a node, and kept",
                output::count(total.found, "message")
            ));
        }
        Ok(())
    }

    pub(super) async fn confirm_loss(&self, wanted: &str, consent: Consent) -> Result<(), Failure> {
        let wanted = trim(wanted);
        let mut nodes = self.client.call(endpoints::REPLACED_NODES).await?;
        nodes.retain(|node| wanted.parse().map_or(node.name == wanted, |id: u64| node.node == id));
        let node = match nodes.as_slice() {
            [node] => node,
            [] => {
                let text = format!("node {wanted} was not replaced automatically, or its loss is confirmed already");
                return Err(Failure::new(Exit::NoSuchObject, text));
            }
            several => {
                let ids: Vec<u64> = several.iter().map(|node| node.node).collect();
                let text = format!(
                    "several replaced nodes had that name: choose one of {}",
                    output::numbers(&ids)
                );
                return Err(Failure::new(Exit::Usage, text));
            }
        };

        let id = node.node;
        let plan = format!(
            "the old volume of node {id} ({}) will count as lost, with any mail that only it has. It will no longer \
             rejoin by itself",
            node.name
        );
        if !self.confirm_plan(&plan, consent, &id.to_string())? {
            return Ok(());
        }
        self.client.call(endpoints::CONFIRM_LOSS.at(&id)).await?;
        self.tell(&format!("the loss of node {id} is confirmed"))
    }
}

fn row(message: &LostMessage) -> Vec<String> {
    let kind = match message.kind {
        LostKind::Message => "message",
        LostKind::Deleted => "deleted",
        LostKind::Queued => "queued",
        LostKind::Record => "record",
    };
    vec![
        message.account.clone().unwrap_or_default(),
        message
            .mailbox
            .clone()
            .or_else(|| message.object.clone())
            .unwrap_or_default(),
        message.uid.map(|uid| uid.to_string()).unwrap_or_default(),
        kind.to_owned(),
        message.blob.clone(),
        message.date.clone().unwrap_or_default(),
        message.from.clone().unwrap_or_default(),
        message.subject.clone().unwrap_or_default(),
    ]
}

fn lines(messages: &[LostMessage]) -> String {
    let mut text = String::new();
    for message in messages {
        text.push_str("\n  ");
        text.push_str(&output::visible(&message.to_string()));
    }
    text
}

/// The requests name the blobs of the plan, so a message that is lost after the confirmation is not given up.
fn requests(messages: Vec<LostMessage>) -> Vec<GiveUp> {
    let mut by_group = BTreeMap::<u32, BTreeSet<String>>::new();
    for message in messages {
        by_group.entry(message.group).or_default().insert(message.blob);
    }
    let mut requests = Vec::new();
    for (group, blobs) in by_group {
        for blobs in Vec::from_iter(blobs).chunks(BLOBS_PER_REQUEST) {
            let blobs = blobs.to_vec();
            requests.push(GiveUp { group, blobs });
        }
    }
    requests
}

/// So few that a request ends well within its timeout.
const BLOBS_PER_REQUEST: usize = 16;
