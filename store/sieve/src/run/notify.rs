//! Notifications by mail (RFC 5435, RFC 5436).

use core_types::Address;

use super::{Halt, Run};
use crate::arguments::Arguments;
use crate::limits::NOTIFY_RECIPIENTS_MAX;
use crate::{Action, Outgoing, compose, mailto, quote};

impl Run {
    pub(super) fn notify(&mut self, arguments: &Arguments<'_>) -> Result<(), Halt> {
        let uri = mailto::parse(arguments.text("method"))?;
        // RFC 5436 2.7
        if self.header.is_auto_submitted(&mut self.budget)? {
            self.note("no notification of an automatic message");
            return Ok(());
        }
        let recipients = self.not_yet_notified(uri.to.iter().chain(&uri.cc))?;
        if recipients.is_empty() {
            return Ok(());
        }
        let (name, author) = self.author(arguments)?;
        let mut field = |name| self.header.first(name, &mut self.budget).map(Option::unwrap_or_default);
        let (from, original) = (field("From")?, field("Subject")?);
        let subject = arguments
            .optional("message")
            .or(uri.subject.as_deref())
            .unwrap_or(&original);
        let owner = quote(&self.environment.recipient.to_string());
        let header = compose::header(&self.environment, self.outcome.actions.len(), &name, &author, subject)
            .addresses("To", &uri.to)
            .addresses("Cc", &uri.cc)
            .field("Auto-Submitted", &format!("auto-notified; owner-email={owner}"));
        let header = match arguments.text("importance") {
            "1" => header.field("Importance", "high"),
            "3" => header.field("Importance", "low"),
            _ => header,
        };
        let summary = || format!("A message has arrived.\n\nFrom: {from:.500}\nSubject: {original:.500}\n");
        let message = compose::finish(header, compose::text(&uri.body.unwrap_or_else(summary)));
        let sender = self.environment.sender.as_ref().map(|_| author.clone());
        self.push_action(Action::Notify(Outgoing {
            sender,
            author,
            recipients,
            message,
        }))?;
        Ok(())
    }

    /// Each address gets one notification of a message.
    fn not_yet_notified<'a>(&self, addresses: impl Iterator<Item = &'a Address>) -> Result<Vec<Address>, String> {
        let (mut notified, mut new) = (Vec::new(), Vec::new());
        for action in &self.outcome.actions {
            if let Action::Notify(earlier) = action {
                notified.extend(earlier.recipients.iter().map(Address::folded));
            }
        }
        for address in addresses {
            if !notified.contains(&address.folded()) {
                notified.push(address.folded());
                new.push(address.clone());
            }
        }
        if notified.len() > NOTIFY_RECIPIENTS_MAX {
            return Err(format!(
                "more than {NOTIFY_RECIPIENTS_MAX} recipients of notifications for one message"
            ));
        }
        Ok(new)
    }
}
