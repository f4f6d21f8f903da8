//! Recipients with a mailbox here: their message delivered under the GUIDs that it got when it came, so that whatever is tried
//! twice is delivered once. Those whose domain was another's when the message came are looked up by their address.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::{AccountId, GroupId, MessageGuid, QueueId};
use directory::{Account, LookupError, Recipient};
use futures_util::future::join_all;
use mailstore::{Ingested, PlanProgress, StoreError};
use relay::{Fate, Outcome, Status};
use state::rows::{Destination, QueueEntry, QueuedRecipient};

use crate::arrived::Arrived;
use crate::remote::later;
use crate::worker::Worker;

/// Who gets it under which GUID.
type Target = (AccountId, MessageGuid);
type Targets = BTreeSet<Target>;

/// Delivers an entry of the group `queue` to recipients that are ours; the outcomes are in their order.
pub(crate) async fn deliver(
    worker: &Worker,
    queue: GroupId,
    entry: &QueueEntry,
    waiting: &[(u32, &QueuedRecipient)],
) -> Vec<Outcome> {
    if entry.plan().is_some() {
        return vec![Box::pin(run_plan(worker, queue, entry)).await; waiting.len()];
    }
    let mut groups: BTreeMap<GroupId, Targets> = BTreeMap::new();
    // Each mailbox gets it once, whoever it was for: an alias that has moved here leads to one that is named beside it.
    let moved = entry.recipients.first().map(|first| first.guid);
    let guid = |recipient: &QueuedRecipient| match recipient.account {
        Some(_) => recipient.guid,
        None => moved.unwrap_or(recipient.guid),
    };
    // A merge sends a survivor's messages after an account that has moved, under their GUIDs and with their sizes.
    let was_stored = moved.is_some_and(|guid| entry.id == QueueId::of_message(guid.0, 0));
    let is_new_here = entry.destination != Destination::Local && !was_stored;
    let mut arrived = moved.filter(|_| is_new_here).map(|guid| Arrived {
        store: &worker.store,
        queue,
        entry,
        guid,
        message: None,
    });
    let mut addresses = Vec::new();
    let mut places = Vec::with_capacity(waiting.len());
    for (_, recipient) in waiting {
        let requeued = match &mut arrived {
            Some(arrived) => Box::pin(arrived.requeue(recipient)).await,
            None => Ok(None),
        };
        let found = match requeued {
            Ok(None) => find(worker, recipient).await,
            Ok(Some(outcome)) => Err(outcome),
            Err(error) => Err(not_now(&error.to_string())),
        };
        for (group, account) in found.iter().flatten() {
            groups.entry(*group).or_default().insert((*account, guid(recipient)));
            addresses.push((*account, &recipient.address));
        }
        places.push(found);
    }
    let mut outcomes = take_those_away(worker, &mut groups).await;
    if !groups.is_empty() {
        let message = match arrived.and_then(|arrived| arrived.message) {
            Some(message) => Ok(message),
            None => worker.store.take_again(entry.blob).await,
        };
        let message = message.map(|message| match was_stored && entry.size == message.size() {
            true => message,
            false => message.addressed(&addresses),
        });
        let each = groups
            .into_iter()
            .map(|(group, targets)| deliver_to_group(worker, entry, &message, group, targets));
        outcomes.extend(join_all(each).await.into_iter().flatten());
    }
    let mut all = Vec::with_capacity(waiting.len());
    for (place, (_, recipient)) in places.into_iter().zip(waiting) {
        all.push(match place {
            Ok(accounts) => {
                let outcome = |(_, account)| outcomes.get(&(account, guid(recipient))).cloned();
                let each = accounts.into_iter().map(outcome);
                let each = each.map(|outcome| outcome.unwrap_or_else(|| not_now("not tried")));
                // One that has it gets it no second time.
                each.max_by_key(|outcome| outcome.fate == Fate::Later)
                    .unwrap_or_else(|| not_now("no user has this address"))
            }
            Err(outcome) => outcome,
        });
    }
    all
}

/// Makes an attempt at an entry with a delivery plan, which has one recipient.
async fn run_plan(worker: &Worker, queue: GroupId, entry: &QueueEntry) -> Outcome {
    let Some(account) = entry.recipients.first().and_then(|recipient| recipient.account) else {
        return not_now("the delivery plan has no account");
    };
    let account = match find_account(worker, account).await {
        Ok(account) => account,
        Err(outcome) => return outcome,
    };
    match worker.store.run_queued_plan(queue, entry, &account).await {
        Ok(PlanProgress::Done) => settled(Status(2, 0, 0), "delivered"),
        // DSNs are left to the new entry.
        Ok(PlanProgress::Evaluated(id)) => Outcome {
            fate: Fate::Sent { reports: true },
            ..settled(Status(2, 0, 0), &format!("evaluated and queued as {id}"))
        },
        Err(error) => not_now(&error.to_string()),
    }
}

/// Takes out the groups that do not answer now, with what that means for their targets: a delivery would wait for them for long,
/// and others for that.
async fn take_those_away(worker: &Worker, groups: &mut BTreeMap<GroupId, Targets>) -> BTreeMap<Target, Outcome> {
    let asked = groups.keys().map(|group| async {
        let answer = worker.store.try_group(*group, ANSWER_TIMEOUT).await;
        Some((*group, answer.err()?))
    });
    let away = join_all(asked).await;
    let mut outcomes = BTreeMap::new();
    for (group, error) in away.into_iter().flatten() {
        let outcome = not_now(&error.to_string());
        let targets = groups.remove(&group).unwrap_or_default();
        outcomes.extend(targets.into_iter().map(|target| (target, outcome.clone())));
    }
    outcomes
}

/// A recipient's accounts, and the groups in which they live now.
async fn find(worker: &Worker, recipient: &QueuedRecipient) -> Result<Vec<(GroupId, AccountId)>, Outcome> {
    let directory = worker.store.directory();
    let Some(account) = recipient.account else {
        let found = match recipient.notify & QueuedRecipient::LIST_MEMBER {
            0 => directory.recipient(&recipient.address).await,
            _ => directory.list_member(&recipient.address).await,
        };
        return match found {
            Ok(Recipient::Known {
                accounts,
                foreign,
                lists,
            }) if foreign.is_empty() && lists.is_empty() => {
                Ok(accounts.iter().map(|account| (account.group, account.id)).collect())
            }
            Ok(Recipient::Unattended) => Err(not_now(
                "the address is local now, but has no recipient yet: set `postmaster`",
            )),
            Ok(Recipient::Unknown) => Err(Outcome {
                fate: Fate::Never,
                ..settled(Status(5, 1, 1), "the domain is here now, and has no such mailbox")
            }),
            Ok(_) => Err(not_now(
                "the address is here now, and leads on to lists or other domains, where mail that was on its way before does not go: \
                 give it a mailbox until this has arrived",
            )),
            Err(error) => Err(not_now(&error.to_string())),
        };
    };
    Ok(vec![(find_account(worker, account).await?.group, account)])
}

async fn find_account(worker: &Worker, account: AccountId) -> Result<Account, Outcome> {
    let directory = worker.store.directory();
    let row = async {
        let row = directory.query(|reader| reader.account(account)).await?;
        if row.is_some() {
            return Ok(row);
        }
        // A "no" of this replica alone may be an old one.
        directory.confirm().await?;
        directory.query(|reader| reader.account(account)).await
    };
    match row.await {
        Ok(Some(row)) => Ok(Account {
            id: account,
            address: row.address,
            group: row.group,
        }),
        Ok(None) => Err(Outcome {
            fate: Fate::Never,
            ..settled(Status(5, 1, 1), "the mailbox does not exist any more")
        }),
        Err(error @ LookupError(_)) => Err(not_now(&error.to_string())),
    }
}

async fn deliver_to_group(
    worker: &Worker,
    entry: &QueueEntry,
    message: &Result<Ingested, StoreError>,
    group: GroupId,
    targets: Targets,
) -> Vec<(Target, Outcome)> {
    let targets: Vec<_> = targets.into_iter().collect();
    let placed = match message {
        Ok(message) => {
            worker
                .store
                .deliver_from_queue(group, message, entry.created, &targets)
                .await
        }
        Err(error) => Err(error.clone()),
    };
    match placed {
        Ok(placed) => targets
            .into_iter()
            .zip(placed)
            .map(|(target, placed)| match placed {
                Ok(_) => (target, settled(Status(2, 0, 0), "delivered")),
                // The directory says that the account is there: it is on its way from one group to another.
                Err(refusal) => (target, not_now(&refusal.to_string())),
            })
            .collect(),
        Err(error) => {
            let outcome = not_now(&error.to_string());
            targets.into_iter().map(|target| (target, outcome.clone())).collect()
        }
    }
}

fn settled(status: Status, reply: &str) -> Outcome {
    Outcome {
        fate: Fate::Sent { reports: false },
        status,
        reply: reply.to_owned(),
        remote: None,
        used_tls: None,
        tls_problem: None,
        is_unreached: false,
        is_busy: false,
        is_rcpt_refusal: false,
        is_address_refusal: false,
    }
}

fn not_now(reason: &str) -> Outcome {
    later(UNAVAILABLE, reason.to_owned())
}

/// The status of mail whose mailbox cannot be reached now.
pub(crate) const UNAVAILABLE: Status = Status(4, 3, 0);
/// How long a group may take to answer at all.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
