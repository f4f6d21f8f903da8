//! Runs a [`Sender`] for each push subscription in the mailbox groups that this node leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use core_types::{AccountId, BoxFuture, GroupId, Leads};
use directory::{Account, RecordType};
use mailstore::StoreError;
use state::Effect;
use state::mailbox::Reader;
use state::records::RecordKey;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use worker::Worker;

use super::new_mail::Arrivals;
use super::record::{Subscription, Subscriptions};
use super::sender::Sender;
use crate::Context;

/// Sends to the users' push subscriptions. `leads` tells whether this node leads a group. It never returns.
pub fn send_pushes(context: Context, leads: Leads, worker: Worker) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (groups, worker, mut tasks) = (context.store.groups(), Arc::new(worker), BTreeMap::new());
        let local = Arc::clone(groups);
        let leads: Leads = Arc::new(move |group| leads(group) || local.alone(group).is_some_and(|it| it.takes_changes));
        loop {
            let mut led = BTreeSet::from_iter(groups.groups_at_home());
            led.retain(|group| *group != GroupId::DIRECTORY && leads(*group));
            tasks.retain(|group, _| led.contains(group));
            for group in led {
                tasks.entry(group).or_insert_with(|| {
                    spawn(
                        Supervisor {
                            context: context.clone(),
                            group,
                            leads: Arc::clone(&leads),
                            senders: BTreeMap::new(),
                        }
                        .run(Arc::clone(&worker)),
                    )
                });
            }
            worker.tick(LEADER_INTERVAL).await;
        }
    })
}

/// A task that ends when it is dropped.
type Task = JoinSet<()>;

struct Running {
    subscription: Subscription,
    /// Handed to the next sender, so that a renewal repeats no notification.
    arrivals: Arc<Mutex<Arrivals>>,
    _task: Task,
}

struct Supervisor {
    context: Context,
    group: GroupId,
    leads: Leads,
    senders: BTreeMap<AccountId, BTreeMap<String, Running>>,
}

impl Supervisor {
    async fn run(mut self, worker: Arc<Worker>) {
        loop {
            if let Err(error) = self.follow(&worker).await {
                worker.start().fail(&error);
            }
            worker.tick(LEADER_INTERVAL).await;
        }
    }

    /// Scans the group's accounts, and then follows their changes until another scan is needed.
    async fn follow(&mut self, worker: &Worker) -> Result<(), StoreError> {
        let groups = Arc::clone(self.context.store.groups());
        let mut effects = groups.effects(self.group)?;
        let (mut changed, mut after) = (BTreeSet::from_iter(self.senders.keys().copied()), None);
        loop {
            let page = groups
                .query(self.group, |view| Reader::new(view).accounts(after, ACCOUNTS_PER_PAGE))
                .await?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            changed.extend(page.iter().map(|(account, _)| *account));
        }
        let deadline = Instant::now() + SCAN_INTERVAL;
        loop {
            for account in std::mem::take(&mut changed) {
                let run = worker.start();
                if let Err(error) = self.reconcile(account).await {
                    run.fail(&error);
                }
                tokio::task::yield_now().await;
            }
            let Ok(Ok(batch)) = timeout_at(deadline, effects.recv()).await else {
                return Ok(());
            };
            for effect in batch.iter() {
                match effect {
                    Effect::MailboxList { account } => _ = changed.insert(*account),
                    Effect::Replaced => return Ok(()),
                    _ => {}
                }
            }
        }
    }

    /// Starts and stops an account's senders to match its record.
    async fn reconcile(&mut self, id: AccountId) -> Result<(), StoreError> {
        let (store, key) = (&self.context.store, RecordKey::new(Subscriptions::KIND, ""));
        let mut old = self.senders.remove(&id).unwrap_or_default();
        if store
            .groups()
            .query(self.group, |view| Reader::new(view).records(id).get(&key))
            .await?
            .is_none()
        {
            return Ok(());
        }
        // The user's restrictions are part of the Mailbox state. A disabled account gets no pushes.
        let Some(user) = store.directory().web_account(id).await? else {
            return Ok(());
        };
        let mail = store.account_as(
            &Account {
                group: self.group,
                ..user.account
            },
            user.access,
        );
        for (name, subscription) in mail.load::<Subscriptions>("").await?.value.by_id {
            let running = match old.remove(&name) {
                Some(running) if running.subscription == subscription => running,
                previous => {
                    let fresh = || Arc::new(Mutex::new(Arrivals::new(store.clock().now())));
                    let arrivals = previous.map_or_else(fresh, |previous| previous.arrivals);
                    let sender = Sender {
                        context: self.context.clone(),
                        mail: mail.clone(),
                        id: name.clone(),
                        subscription: subscription.clone(),
                        arrivals: Arc::clone(&arrivals),
                        leads: Arc::clone(&self.leads),
                    };
                    Running {
                        subscription,
                        arrivals,
                        _task: spawn(sender.run()),
                    }
                }
            };
            self.senders.entry(id).or_default().insert(name, running);
        }
        Ok(())
    }
}

fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Task {
    JoinSet::from_iter([future])
}

/// How soon a change of leader is noticed.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
const SCAN_INTERVAL: Duration = Duration::from_secs(600);
const ACCOUNTS_PER_PAGE: usize = 200;
