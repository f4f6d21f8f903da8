//! STORE, EXPUNGE, UID EXPUNGE (RFC 3501 6.4.6, 6.4.3; RFC 4315 2.1).
//!
//! They run in steps. After a failure the earlier steps stay, and the client is told of them.

use core_types::Flags;
use core_types::limits::IMAP_STEP_MESSAGES_MAX;
use imap_proto::command::StoreOp;
use imap_proto::{Code, SequenceSet};
use state::command::FlagChange;

use crate::errors::{Answer, Failure};
use crate::selected::{Expected, Mailbox};
use crate::session::Session;
use crate::steps::Steps;

impl Session {
    pub(crate) async fn store(
        &mut self,
        uid: bool,
        set: &SequenceSet,
        op: StoreOp,
        silent: bool,
        flags: Flags,
    ) -> Result<Answer, Failure> {
        let (client, mail, mailbox) = self.selected()?;
        mailbox.check_writable()?;
        let numbers: Vec<u32> = mailbox.numbers_to_change(set, uid)?.into_iter().flatten().collect();
        check_keywords(mailbox, &numbers, op, &flags)?;
        let mut some_gone = false;
        let mut steps = Steps::default();
        for step in numbers.chunks(STORE_STEP_MESSAGES) {
            steps.next(client).await?;
            let messages = mailbox.guids(step);
            some_gone |= messages.len() < step.len();
            if messages.is_empty() {
                continue;
            }
            let expected = expected(mailbox, step, op, &flags);
            let stored = mail.store_flags(mailbox.guid, &messages, change(op), &flags).await?;
            some_gone |= !stored.missing.is_empty();
            mailbox.pull(mail, &expected).await?;
            if silent {
                continue;
            }
            // RFC 3501 7.2.6: FLAGS names a keyword before a FETCH response uses it.
            mailbox.tell_keywords(client).await?;
            for &number in step {
                mailbox.tell_flags(client, number, uid).await?;
            }
        }
        // RFC 2180 4.2: whoever counts in sequence numbers does not know yet that some are gone.
        Ok(Answer::ok("STORE completed").noting_expunged(some_gone && !uid))
    }

    /// `set`: of these UIDs only.
    pub(crate) async fn expunge(&mut self, set: Option<&SequenceSet>) -> Result<Answer, Failure> {
        let (_, mail, mailbox) = self.selected()?;
        mailbox.check_writable()?;
        mailbox.pull(mail, &Expected::new()).await?;
        if self.expunge_deleted(set).await? {
            let (_, mail, mailbox) = self.selected()?;
            mailbox.pull(mail, &Expected::new()).await?;
        }
        Ok(Answer::ok("EXPUNGE completed"))
    }

    /// Expunges the messages with `\Deleted` that the session knows of; whether there were any.
    pub(crate) async fn expunge_deleted(&mut self, set: Option<&SequenceSet>) -> Result<bool, Failure> {
        let (client, mail, mailbox) = self.selected()?;
        let mut numbers: Vec<u32> = match set {
            Some(set) => mailbox.numbers(set, true)?.into_iter().flatten().collect(),
            None => (1..=mailbox.view.exists()).collect(),
        };
        numbers.retain(|&number| {
            let message = mailbox.view.by_sequence_number(number);
            message.is_some_and(|message| message.flags.has(Flags::DELETED) && !message.gone)
        });
        let mut steps = Steps::default();
        for step in numbers.chunks(IMAP_STEP_MESSAGES_MAX) {
            steps.next(client).await?;
            mail.expunge(mailbox.guid, &mailbox.guids(step), true).await?;
        }
        Ok(!numbers.is_empty())
    }
}

/// Messages per op of a STORE. Reason: a message costs a fraction of one that is copied or expunged, and each step waits
/// for a commit.
const STORE_STEP_MESSAGES: usize = 4 * IMAP_STEP_MESSAGES_MAX;

pub(crate) const TOO_MANY_KEYWORDS: &str = "Too many keywords for one message";

/// Refuses, before any step, a STORE that would give a message too many keywords.
fn check_keywords(mailbox: &Mailbox, numbers: &[u32], op: StoreOp, flags: &Flags) -> Result<(), Answer> {
    if flags.keywords.is_empty() || matches!(op, StoreOp::Remove) {
        return Ok(());
    }
    let mut checked = None;
    for message in mailbox.present(numbers) {
        let before = message.flags;
        if checked.replace(before) == Some(before) {
            continue;
        }
        let after = changed(before.clone(), op, flags);
        // One that has too many, from a merge, may be changed otherwise.
        if !after.fit_one_message() && !after.keywords.is_subset(&before.keywords) {
            return Err(Answer::no(Code::Limit, TOO_MANY_KEYWORDS));
        }
    }
    Ok(())
}

/// The flags that the client expects these messages to have afterwards.
pub(crate) fn expected(mailbox: &Mailbox, numbers: &[u32], op: StoreOp, flags: &Flags) -> Expected {
    let messages = mailbox.present(numbers);
    messages
        .map(|message| (message.entry.uid, changed(message.flags.clone(), op, flags)))
        .collect()
}

fn change(op: StoreOp) -> FlagChange {
    match op {
        StoreOp::Replace => FlagChange::Replace,
        StoreOp::Add => FlagChange::Add,
        StoreOp::Remove => FlagChange::Remove,
    }
}

/// What the client expects a message's flags to be afterwards.
fn changed(mut before: Flags, op: StoreOp, flags: &Flags) -> Flags {
    match op {
        StoreOp::Replace => return flags.clone(),
        StoreOp::Add => before.add(flags),
        StoreOp::Remove => before.remove(flags),
    }
    before
}
