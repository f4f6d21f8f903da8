//! Updates and destroys emails with the ops of STORE, COPY, MOVE and EXPUNGE.
//!
//! Each email's change is checked and planned as steps. All emails that take the same step share one op. An email
//! takes no step after one that failed, and expunging comes last, so a failure never leaves it in no mailbox.
//!
//! Two clients may each remove the copy that the other keeps. So an update first hides a copy with `\Deleted`, and
//! expunges it only if the email is still visible afterwards.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{Flags, Keyword, MailboxGuid, Uid};
use emails::Email;
use jmap_proto::SetError;
use mailstore::{Rights, StoreError};
use state::command::FlagChange;
use state::rows::MessageRow;

use super::patch::Patch;
use super::target::{Target, allow_if, write_error};
use crate::set_error;

pub(super) enum Change {
    Update(Patch),
    Destroy,
}

/// What is done to a copy in its mailbox, in the order of execution.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    RemoveFlags(u8, BTreeSet<Keyword>),
    AddFlags(u8, BTreeSet<Keyword>),
    CopyTo(MailboxGuid),
    MoveTo(MailboxGuid),
    Hide,
    Expunge,
}

type Plan<'a> = Vec<(Step, &'a (MailboxGuid, MessageRow))>;
type Failures<'a> = BTreeMap<&'a str, SetError>;

/// Makes the changes, which are keyed by email id, and returns the errors of those that failed.
pub(super) async fn apply<'a>(target: &Target<'_>, changes: &'a BTreeMap<String, Change>) -> Failures<'a> {
    let mut pending = Vec::from_iter(changes.iter().map(|(id, change)| (id.as_str(), change)));
    let (mut failures, mut error) = (
        Failures::new(),
        StoreError::Unavailable("the email keeps moving".to_owned()),
    );
    for _ in 0..ATTEMPTS_MAX {
        if pending.is_empty() {
            break;
        }
        match attempt(target, &pending, &mut failures).await {
            Ok(moved) => pending.retain(|(id, _)| moved.contains(id)),
            Err(cause) => {
                error = cause;
                break;
            }
        }
    }
    let error = set_error(error);
    failures.extend(pending.into_iter().map(|(id, _)| (id, error.clone())));
    failures
}

/// Returns the emails that another client has moved meanwhile. They need a new plan.
async fn attempt<'a>(
    target: &Target<'_>,
    changes: &[(&'a str, &Change)],
    failures: &mut Failures<'a>,
) -> Result<BTreeSet<&'a str>, StoreError> {
    let snapshot = target.call.context.emails.snapshot(&target.mail).await?;
    let emails = Vec::from_iter(
        changes
            .iter()
            .map(|(id, _)| snapshot.email(emails::parse_email_id(id)?)),
    );
    let (mut batches, mut room) = (BTreeMap::<_, Vec<_>>::new(), None);
    for (&(id, change), email) in changes.iter().zip(&emails) {
        let planned = async {
            let plan = plan(target, email.as_ref().ok_or_else(SetError::not_found)?, change)?;
            reserve(target, &plan, &mut room)
                .await
                .map(|()| plan)
                .map_err(set_error)
        };
        match planned.await {
            Ok(plan) => {
                for (step, (mailbox, row)) in plan {
                    batches.entry((step, *mailbox)).or_default().push((id, row));
                }
            }
            Err(error) => _ = failures.insert(id, error),
        }
    }
    let (mut moved, mut outage) = (BTreeSet::new(), None::<SetError>);
    for ((step, mailbox), mut batch) in batches {
        batch.retain(|(id, _)| !failures.contains_key(id) && !moved.contains(id));
        batch.sort_by_key(|(_, row)| row.uid);
        let result = match outage.take() {
            Some(error) => Err(error),
            None if batch.is_empty() => continue,
            None if step == Step::Hide => remove_copies(target, mailbox, &batch).await.map_err(write_error),
            None => execute(target, step, mailbox, &batch).await.map_err(write_error),
        };
        match result {
            Ok(done) => moved.extend(
                batch
                    .iter()
                    .filter(|(_, row)| !done.contains(&row.uid))
                    .map(|(id, _)| *id),
            ),
            Err(error) => {
                failures.extend(batch.iter().map(|(id, _)| (*id, error.clone())));
                outage = is_outage(&error).then_some(error);
            }
        }
    }
    Ok(moved)
}

/// Whether each further write would wait for its timeout.
pub(super) fn is_outage(error: &SetError) -> bool {
    is_outage_kind(error.kind)
}

pub(super) fn is_outage_kind(kind: &str) -> bool {
    matches!(kind, "serverUnavailable" | "serverPartialFail")
}

fn plan<'a>(target: &Target<'_>, email: &'a Email, change: &Change) -> Result<Plan<'a>, SetError> {
    let old = email.mailboxes();
    let (mailboxes, flags) = match change {
        Change::Update(patch) => (patch.mailboxes(old.clone())?, patch.flags(&email.flags)?),
        Change::Destroy => Default::default(),
    };
    for to in mailboxes.difference(&old) {
        target.require(*to, Rights::INSERT)?;
        allow_if(target.permitted(*to, &flags) == flags)?;
    }
    let (mut plan, mut added, mut survivor) = (Plan::new(), mailboxes.difference(&old), None);
    for copy @ (mailbox, row) in &email.copies {
        if !mailboxes.contains(mailbox) {
            let Some(to) = added.next() else {
                allow_if(target.permissions.rights(*mailbox).contains(Rights::DELETE))?;
                plan.push((
                    if mailboxes.is_empty() {
                        Step::Expunge
                    } else {
                        Step::Hide
                    },
                    copy,
                ));
                continue;
            };
            target.require(*mailbox, Rights::DELETE)?;
            plan.push((Step::MoveTo(*to), copy));
        }
        survivor = Some(copy);
        let remove = without(&row.flags, &flags);
        let mut asked = without(&flags, &email.flags);
        asked.add(&remove);
        allow_if(target.permitted(*mailbox, &asked) == asked)?;
        // This includes the keywords that only another copy has, which may be about to go.
        let add = target.permitted(*mailbox, &without(&flags, &row.flags));
        plan.extend((!remove.is_empty()).then_some((Step::RemoveFlags(remove.system, remove.keywords), copy)));
        plan.extend((!add.is_empty()).then_some((Step::AddFlags(add.system, add.keywords), copy)));
    }
    plan.extend(added.filter_map(|to| Some((Step::CopyTo(*to), survivor?))));
    Ok(plan)
}

/// Takes a plan's copies from what the quota has left, so that a plan which does not fit changes nothing.
async fn reserve(target: &Target<'_>, plan: &Plan<'_>, room: &mut Option<u64>) -> Result<(), StoreError> {
    let copies = plan.iter().filter(|(step, _)| matches!(step, Step::CopyTo(_)));
    let bytes: u64 = copies.map(|(_, (_, row))| row.size).sum();
    if bytes > 0 && room.is_none() {
        let quota = target.mail.quota().await?;
        *room = Some(quota.limit_bytes.unwrap_or(u64::MAX).saturating_sub(quota.used_bytes));
    }
    if let Some(room) = room {
        *room = room.checked_sub(bytes).ok_or(state::Refusal::OverQuota)?;
    }
    Ok(())
}

/// Removes copies, unless one has become the last of its email. Returns those that are removed.
async fn remove_copies(
    target: &Target<'_>,
    mailbox: MailboxGuid,
    batch: &[(&str, &MessageRow)],
) -> Result<BTreeSet<Uid>, StoreError> {
    execute(target, Step::Hide, mailbox, batch).await?;
    let snapshot = target.call.context.emails.snapshot(&target.mail).await?;
    let (spare, last): (Vec<_>, Vec<_>) = batch
        .iter()
        .copied()
        .partition(|(_, row)| snapshot.copies(row.email_id).is_some());
    if !last.is_empty() {
        execute(
            target,
            Step::RemoveFlags(Flags::DELETED, BTreeSet::new()),
            mailbox,
            &last,
        )
        .await?;
    }
    let guids = Vec::from_iter(spare.iter().map(|(_, row)| row.guid));
    Ok(BTreeSet::from_iter(target.mail.expunge(mailbox, &guids, true).await?))
}

/// Returns the copies that were still in the mailbox.
async fn execute(
    target: &Target<'_>,
    step: Step,
    mailbox: MailboxGuid,
    batch: &[(&str, &MessageRow)],
) -> Result<BTreeSet<Uid>, StoreError> {
    let (mail, guids) = (&target.mail, Vec::from_iter(batch.iter().map(|(_, row)| row.guid)));
    let sources = |uids: Vec<(Uid, Uid)>| uids.into_iter().map(|(source, _)| source).collect();
    let (change, system, keywords) = match step {
        Step::RemoveFlags(system, keywords) => (FlagChange::Remove, system, keywords),
        Step::AddFlags(system, keywords) => (FlagChange::Add, system, keywords),
        Step::Hide => (FlagChange::Add, Flags::DELETED, BTreeSet::new()),
        // The store would require the rights to all flags. The plan has checked those to the email's own.
        Step::CopyTo(to) => return Ok(sources(mail.unchecked().copy(mailbox, to, guids).await?.uids)),
        Step::MoveTo(to) => {
            mail.require_move_target(to).await?;
            return Ok(sources(mail.unchecked().move_messages(mailbox, to, guids).await?.uids));
        }
        Step::Expunge => return Ok(BTreeSet::from_iter(mail.expunge(mailbox, &guids, false).await?)),
    };
    let missing = BTreeSet::from_iter(
        mail.store_flags(mailbox, &guids, change, &Flags { system, keywords })
            .await?
            .missing,
    );
    Ok(batch
        .iter()
        .filter(|(_, row)| !missing.contains(&row.guid))
        .map(|(_, row)| row.uid)
        .collect())
}

fn without(flags: &Flags, others: &Flags) -> Flags {
    let mut rest = flags.clone();
    rest.remove(others);
    rest
}

const ATTEMPTS_MAX: usize = 4;
