//! COPY and MOVE (RFC 3501 6.4.7, RFC 6851), with COPYUID (RFC 4315 3).
//!
//! Up to [`MESSAGES_PER_OP_MAX`] messages are one atomic op; more go in steps. A COPY whose step fails expunges the copies
//! of the earlier steps. A MOVE stops, with each message in exactly one of the mailboxes (RFC 6851 3.3).
//! Between accounts no step is atomic, so the store records each step of a MOVE and finishes it after a failure.

use std::collections::BTreeSet;
use std::time::Duration;

use core_types::limits::{IMAP_STEP_MESSAGES_MAX, MESSAGES_PER_OP_MAX};
use core_types::{MailboxGuid, MailboxName, MessageGuid, Uid, UidValidity};
use imap_proto::{Code, SequenceSet, Status};
use mailstore::acl::Transfer;
use mailstore::{AccountMail, Rights, StoreError};
use state::Refusal;

use crate::errors::{Answer, Failure};
use crate::selected::Expected;
use crate::session::Session;
use crate::steps::Steps;

/// What one step did.
struct Copied {
    uid_validity: UidValidity,
    /// Source UID and target UID of each message.
    uids: Vec<(Uid, Uid)>,
}

impl Session {
    pub(crate) async fn copy(
        &mut self,
        uid: bool,
        set: &SequenceSet,
        name: &MailboxName,
        move_them: bool,
    ) -> Result<Answer, Failure> {
        let (_, _, mailbox) = self.selected()?;
        if move_them {
            mailbox.check_writable()?;
        }
        let mut numbers: Vec<u32> = Vec::new();
        for number in mailbox.numbers_to_change(set, uid)?.into_iter().flatten() {
            match mailbox.view.by_sequence_number(number) {
                Some(message) if !message.gone => numbers.push(number),
                // RFC 2180 4.4.1: a copy is of all of them or none.
                _ if !uid => return Err(Answer::no(Code::ExpungeIssued, "Some of the messages are gone").into()),
                _ => {}
            }
        }
        let (owner, row) = self.target(name).await?;
        let target = row.guid;
        let is_readable = owner.rights(target).await?.contains(Rights::READ);
        let (_, mail, mailbox) = self.selected()?;
        let transfer = mail.transfer_to(mailbox.guid, &owner, target, move_them).await?;
        if numbers.is_empty() {
            return Ok(Answer::ok("No messages"));
        }
        let mut done = Vec::new();
        let outcome = self.transfer(&numbers, &transfer, move_them, &mut done).await;
        let (client, mail, mailbox) = self.selected()?;
        if !move_them && let Err(mut failure) = outcome {
            // Taking back one's own copies needs no right.
            if let Err(error) = undo_copy(&owner.unchecked(), target, &done).await {
                let user = mail.user().address.to_string();
                tracing::warn!(user, mailbox = name.as_str(), %error, "cannot undo a failed COPY; some copies remain");
                if let Failure::Answer(answer) = &mut failure {
                    answer.text = "COPY failed, and some copies remain in the target mailbox";
                }
            }
            return Err(failure);
        }
        if done.is_empty() {
            return outcome.map(|()| Answer::ok("No messages"));
        }
        // It is done, whatever cannot be looked at now, or is gone meanwhile: who hears no copies again.
        let _ = mailbox.pull(mail, &Expected::new()).await;
        // RFC 4315 3: the UIDs of a mailbox are only for those who may select it.
        let code = copy_uid(done).filter(|_| is_readable);
        if !move_them {
            return Ok(Answer {
                code,
                ..Answer::ok("COPY completed")
            });
        }
        // RFC 6851 4.3: before the EXPUNGEs, so not in the tagged response.
        if let Some(code) = code {
            client
                .say(|encoder| encoder.untagged(Status::Ok, Some(&code), "Moved"))
                .await?;
        }
        outcome.map(|()| Answer::ok("MOVE completed"))
    }

    /// Copies or moves step by step. `done` gets the result of each step that took a message.
    async fn transfer(
        &mut self,
        numbers: &[u32],
        transfer: &Transfer,
        move_them: bool,
        done: &mut Vec<Copied>,
    ) -> Result<(), Failure> {
        let (client, _, mailbox) = self.selected()?;
        let step_size = if !transfer.is_atomic() {
            SLOW_STEP_MESSAGES
        } else if numbers.len() > MESSAGES_PER_OP_MAX {
            IMAP_STEP_MESSAGES_MAX
        } else {
            MESSAGES_PER_OP_MAX
        };
        let mut steps = Steps::default();
        for step in numbers.chunks(step_size) {
            steps.next(client).await?;
            if !move_them && !done.is_empty() {
                // A client that gave up will copy again.
                client.pause().await?;
            }
            let copied = transfer.step(mailbox.guids(step)).await?;
            if !copied.uids.is_empty() {
                done.push(Copied {
                    uid_validity: copied.uid_validity,
                    uids: copied.uids,
                });
            }
        }
        Ok(())
    }
}

/// COPYUID for all steps; `None` if the target's UIDVALIDITY changed between them, or if it would be too long.
fn copy_uid(steps: Vec<Copied>) -> Option<Code> {
    let validity = steps.first()?.uid_validity;
    if steps.iter().any(|step| step.uid_validity != validity) {
        return None;
    }
    let (from, to): (Vec<Uid>, Vec<Uid>) = steps.into_iter().flat_map(|step| step.uids).unzip();
    let fits = range_count(&from) + range_count(&to) <= COPYUID_RANGES_MAX;
    fits.then_some(Code::CopyUid(validity, from, to))
}

fn range_count(uids: &[Uid]) -> usize {
    uids.chunk_by(|one, next| one.0.checked_add(1) == Some(next.0)).count()
}

/// RFC 3501 6.4.7: a failed COPY restores the target mailbox.
async fn undo_copy(mail: &AccountMail, target: MailboxGuid, steps: &[Copied]) -> Result<(), StoreError> {
    for step in steps {
        let mut attempts = 1;
        while let Err(error) = expunge_copies(mail, target, step).await {
            if attempts >= UNDO_ATTEMPTS || matches!(error, StoreError::Refused(_)) {
                return Err(error);
            }
            attempts += 1;
            tokio::time::sleep(UNDO_PAUSE).await;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

async fn expunge_copies(mail: &AccountMail, target: MailboxGuid, step: &Copied) -> Result<(), StoreError> {
    let uids: BTreeSet<Uid> = step.uids.iter().map(|&(_, copy)| copy).collect();
    let Some((&first, last)) = uids.first().zip(uids.last()) else {
        return Ok(());
    };
    mail.sync().await?;
    // Other mail may have arrived between two copies.
    let rows = mail.messages(target, first, (last.0 - first.0) as usize + 1).await?;
    match mail.mailbox(target).await? {
        None => return Ok(()),
        // The UIDs may denote other messages now.
        Some(row) if row.uid_validity != step.uid_validity => {
            return Err(Refusal::Invalid("the mailbox has a new UIDVALIDITY".to_owned()).into());
        }
        Some(_) => {}
    }
    let copies = rows.iter().filter(|row| uids.contains(&row.uid));
    let copies: Vec<MessageGuid> = copies.map(|row| row.guid).collect();
    mail.expunge(target, &copies, false).await.map(drop)
}

/// Messages per step where each takes a commit. Reason: a failure leaves so many in both mailboxes for a minute.
const SLOW_STEP_MESSAGES: usize = 20;
/// What failed the COPY may fail the undo too; these attempts outlast a change of leader.
const UNDO_ATTEMPTS: u32 = 5;
const UNDO_PAUSE: Duration = Duration::from_secs(2);
/// UID ranges in both sets of a COPYUID, up to 22 bytes each. Reason: Python's imaplib drops the connection at a line of
/// 1,000,000 bytes, after the command has succeeded. Clients cope without the code (RFC 4315 3).
const COPYUID_RANGES_MAX: usize = 45_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copyuid_is_left_out_above_its_limit_of_ranges() {
        let code = |count: usize, stride: u32| {
            let uids = (1..).take(count).map(|uid| (Uid(uid * stride), Uid(uid))).collect();
            copy_uid(vec![Copied {
                uid_validity: UidValidity(1),
                uids,
            }])
        };
        assert!(code(2 * COPYUID_RANGES_MAX, 1).is_some());
        // The target's UIDs are one range.
        assert!(code(COPYUID_RANGES_MAX - 1, 2).is_some());
        assert!(code(COPYUID_RANGES_MAX, 2).is_none());
    }
}
