//! Negative replies, with the user, sender and recipient that they concern, for the server's log.

use super::{Action, Machine, push_reply};
use crate::reply::Reply;

/// A negative reply and what it refused. The texts are the client's: shortened, and otherwise unchecked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The verb of the command; `CONNECT` before the first one.
    pub command: &'static str,
    /// The name given to AUTH, or empty.
    pub user: String,
    /// The path given to MAIL, or empty.
    pub sender: String,
    /// The path given to RCPT, or empty.
    pub recipient: String,
    /// The reply.
    pub reply: Reply,
}

/// What the current command concerns.
#[derive(Debug)]
pub(super) struct Subject {
    pub(super) command: &'static str,
    pub(super) user: String,
    pub(super) sender: String,
    /// One for RCPT; those of the transaction for DATA and BDAT.
    pub(super) recipients: Vec<String>,
}

impl Default for Subject {
    fn default() -> Self {
        Self {
            command: "CONNECT",
            user: String::new(),
            sender: String::new(),
            recipients: Vec::new(),
        }
    }
}

/// Characters of a client's text that reach the log.
const EXCERPT_CHARS_MAX: usize = 320;

pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS_MAX).collect()
}

impl Machine {
    /// Sends a reply, and reports it if it is negative.
    pub(super) fn reply(&self, reply: &Reply, out: &mut Vec<Action>) {
        self.report(reply, &self.subject.recipients, out);
        push_reply(reply, out);
    }

    /// Reports a negative reply once for each recipient, or once if there is none.
    pub(super) fn report(&self, reply: &Reply, recipients: &[String], out: &mut Vec<Action>) {
        if reply.code < 400 {
            return;
        }
        let nobody = recipients.is_empty().then(String::new);
        out.extend(recipients.iter().cloned().chain(nobody).map(|recipient| {
            Action::Refused(Box::new(Refused {
                command: self.subject.command,
                user: self.subject.user.clone(),
                sender: self.subject.sender.clone(),
                recipient,
                reply: reply.clone(),
            }))
        }));
    }
}
