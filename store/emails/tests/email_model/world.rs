//! An account that changes at random, and clients of every earlier state. The truth is read from the message rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use core_types::{Entropy, Flags, MailboxGuid, Uid, UnixMillis};
use emails::{Changes, ChangesError, Counts, Emails, Snapshot, ThreadId, email_id};
use mailstore::testing::TestStore;
use mailstore::{AccountMail, Rights};
use platform::{InlinePool, SeededEntropy};
use state::command::FlagChange;
use state::rows::{MessageRow, SpecialUse};

pub(crate) struct World {
    pub(crate) test: TestStore,
    /// Makes the changes.
    pub(crate) owner: AccountMail,
    /// Is shown the account.
    pub(crate) reader: AccountMail,
    pub(crate) emails: Emails,
    pub(crate) mailboxes: Vec<MailboxGuid>,
    /// Whether messages keep `\Deleted` for a while, and may lose it again.
    pub(crate) undeletes: bool,
    clients: Vec<Client>,
    random: Box<dyn Entropy>,
    seed: u64,
}

/// How many clients got changes, and how many were told to start again.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) answered: usize,
    pub(crate) refused: usize,
}

/// The properties of each object, as text.
type Objects = BTreeMap<String, String>;

#[derive(Clone)]
struct Client {
    follows_threads: bool,
    state: String,
    /// `None` for an object that the client has to fetch.
    objects: BTreeMap<String, Option<String>>,
}

#[derive(Debug)]
struct Fact {
    thread: ThreadId,
    mailboxes: BTreeSet<MailboxGuid>,
    flags: Flags,
}

/// By date and id.
type Facts = BTreeMap<(UnixMillis, core_types::EmailId), Fact>;

impl World {
    pub(crate) async fn new(seed: u64) -> Self {
        let test = TestStore::new(2).await;
        let owner = test.store.account(&test.accounts[0]);
        let level = state::FEATURE_LEVEL;
        let raised = test
            .store
            .propose_group_op(owner.account().group, state::GroupOp::FeatureLevel { level });
        raised.await.unwrap();
        let mut rows = owner.mailboxes().await.unwrap();
        rows.retain(|row| matches!(row.special_use, None | Some(SpecialUse::Archive | SpecialUse::Trash)));
        let world = Self {
            reader: owner.clone(),
            owner,
            test,
            emails: Emails::new(Arc::new(InlinePool)),
            mailboxes: rows.iter().map(|row| row.guid).collect(),
            undeletes: false,
            clients: Vec::new(),
            random: Box::new(SeededEntropy::new(seed)),
            seed,
        };
        for mailbox in world.mailboxes.repeat(2) {
            world.append(mailbox).await;
        }
        world
    }

    pub(crate) fn below(&self, bound: usize) -> usize {
        u32::from_le_bytes(self.random.bytes()) as usize % bound
    }

    pub(crate) fn any_mailbox(&self) -> MailboxGuid {
        self.mailboxes[self.below(self.mailboxes.len())]
    }

    pub(crate) async fn messages(&self, mailbox: MailboxGuid) -> Vec<MessageRow> {
        self.owner.messages(mailbox, Uid(0), usize::MAX).await.unwrap()
    }

    pub(crate) async fn snapshot(&self) -> Snapshot {
        self.emails.snapshot(&self.reader).await.unwrap()
    }

    pub(crate) async fn append(&self, mailbox: MailboxGuid) {
        let text = format!(
            "Message-ID: <{}@example.net>\r\nReferences: <{}@example.net>\r\n\r\n{}",
            self.below(20),
            self.below(20),
            self.below(1000)
        );
        let (message, date) = (
            self.test.ingest(text.as_bytes()).await,
            UnixMillis(self.below(30) as u64 * 1000),
        );
        self.owner
            .append(mailbox, &message, Flags::default(), Some(date))
            .await
            .unwrap();
    }

    /// One thing that a mail client does.
    pub(crate) async fn change(&self) {
        let (mail, from, to) = (&self.owner, self.any_mailbox(), self.any_mailbox());
        let rows = self.messages(from).await;
        if rows.is_empty() {
            return self.append(from).await;
        }
        let guids: Vec<_> = (0..=self.below(2)).map(|_| rows[self.below(rows.len())].guid).collect();
        match self.below(9) {
            0 | 1 => self.append(to).await,
            2 => drop(mail.copy(from, to, guids).await.unwrap()),
            3 => drop(mail.move_messages(from, to, guids).await.unwrap()),
            4 => {
                mail.store_flags(from, &guids, FlagChange::Add, &Flags::system(Flags::DELETED))
                    .await
                    .unwrap();
                mail.expunge(from, &guids, true).await.unwrap();
            }
            _ => {
                let mut flags = emails::keyword_flags(["$seen", "$draft", "$flagged", "work"][self.below(4)]).unwrap();
                if self.undeletes && self.below(2) == 0 {
                    flags.system |= Flags::DELETED;
                }
                mail.store_flags(from, &guids, FlagChange::Replace, &flags)
                    .await
                    .unwrap();
            }
        }
    }

    /// Some changes, each followed by a check.
    pub(crate) async fn run(&mut self, count: usize) -> Tally {
        let mut sum = Tally::default();
        for _ in 0..count {
            self.change().await;
            let tally = self.check().await;
            sum.answered += tally.answered;
            sum.refused += tally.refused;
        }
        sum
    }

    /// Clients of every earlier state synchronise, while others like them stay away. One stops after its first page.
    pub(crate) async fn check(&mut self) -> Tally {
        let (snapshot, facts) = (self.snapshot().await, self.facts().await);
        assert_eq!(snapshot.state(), emails::state(&self.reader).await.unwrap());
        check_index(&snapshot, &facts).await;
        let cold = Emails::new(Arc::new(InlinePool)).snapshot(&self.reader).await;
        check_index(&cold.unwrap(), &facts).await;
        let mut truth = [Objects::new(), Objects::new()];
        for ((_, id), fact) in &facts {
            truth[0].insert(email_id(*id), format!("{fact:?}"));
            truth[1]
                .entry(fact.thread.to_string())
                .or_default()
                .push_str(&email_id(*id));
        }
        let (mut tally, slow) = (Tally::default(), self.below(self.clients.len() + 1));
        for (at, mut client) in self.clients.clone().into_iter().enumerate() {
            let mut has_more = client.next_page(&snapshot, if at == slow { 1 } else { 1000 }).await;
            self.clients.extend((at == slow).then(|| client.clone()));
            while has_more == Some(true) {
                has_more = client.next_page(&snapshot, 7).await;
            }
            if has_more.is_none() {
                tally.refused += 1;
                continue;
            }
            tally.answered += 1;
            let truth = &truth[usize::from(client.follows_threads)];
            let fetch =
                |(id, known): (String, Option<String>)| (id.clone(), known.unwrap_or_else(|| truth[&id].clone()));
            assert_eq!(
                client.objects.into_iter().map(fetch).collect::<Objects>(),
                *truth,
                "seed {}",
                self.seed
            );
            assert_eq!(client.state, snapshot.state());
        }
        for (follows_threads, truth) in [false, true].into_iter().zip(truth) {
            let objects = truth.into_iter().map(|(id, text)| (id, Some(text))).collect();
            self.clients.push(Client {
                follows_threads,
                state: snapshot.state(),
                objects,
            });
        }
        tally
    }

    /// Whatever happened before, new clients get real changes.
    pub(crate) async fn check_new_clients(&mut self) {
        let older = std::mem::take(&mut self.clients);
        assert_eq!(self.run(3).await.refused, 0, "seed {}", self.seed);
        self.clients.extend(older);
    }

    async fn facts(&self) -> Facts {
        let mut facts = Facts::new();
        for mailbox in &self.mailboxes {
            if !self.reader.rights(*mailbox).await.unwrap().contains(Rights::READ) {
                continue;
            }
            for row in self
                .messages(*mailbox)
                .await
                .iter()
                .filter(|row| !row.flags.has(Flags::DELETED))
            {
                let thread = self.owner.thread_ids(std::slice::from_ref(row)).await.unwrap()[0].unwrap();
                let new = Fact {
                    thread,
                    mailboxes: BTreeSet::new(),
                    flags: Flags::default(),
                };
                let fact = facts.entry((row.internal_date, row.email_id)).or_insert(new);
                fact.mailboxes.insert(*mailbox);
                fact.flags.add(&row.flags);
            }
        }
        facts
    }
}

impl Client {
    /// Whether there are more changes; `None` if they cannot be calculated.
    async fn next_page(&mut self, snapshot: &Snapshot, limit: usize) -> Option<bool> {
        let page = match self.follows_threads {
            true => snapshot.thread_changes(&self.state, limit).await,
            false => snapshot.email_changes(&self.state, limit).await,
        };
        let Changes {
            new_state,
            has_more,
            created,
            updated,
            destroyed,
        } = match page {
            Err(ChangesError::CannotCalculate(_)) => return None,
            page => page.unwrap(),
        };
        assert!(created.len() + updated.len() + destroyed.len() <= limit);
        assert!(
            created.into_iter().all(|id| self.objects.insert(id, None).is_none()),
            "a known object is created"
        );
        assert!(
            updated.into_iter().all(|id| self.objects.insert(id, None).is_some()),
            "an unknown object is updated"
        );
        assert!(
            destroyed.iter().all(|id| self.objects.remove(id).is_some()),
            "an unknown object is destroyed"
        );
        self.state = new_state;
        Some(has_more)
    }
}

async fn check_index(snapshot: &Snapshot, facts: &Facts) {
    let threads = snapshot.threads().await.unwrap();
    assert_eq!(snapshot.ids().count(), facts.len());
    let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for ((_, id), fact) in facts {
        let email = snapshot.email(*id).unwrap();
        assert_eq!((&email.mailboxes(), &email.flags), (&fact.mailboxes, &fact.flags));
        assert_eq!(threads.thread_of(*id), Some(fact.thread));
        members.entry(fact.thread).or_default().push(*id);
    }
    assert!(
        threads
            .ids()
            .map(|id| (id, threads.emails(id).collect::<Vec<_>>()))
            .eq(members)
    );

    let is_trash = |guid| snapshot.view(guid).unwrap().mailbox.special_use == Some(SpecialUse::Trash);
    let is_unread = |fact: &Fact| !fact.flags.has(Flags::SEEN) && !fact.flags.has(Flags::DRAFT);
    for mailbox in snapshot.views().map(|view| view.mailbox.guid) {
        let mut here: Vec<_> = facts
            .iter()
            .rev()
            .filter(|(_, fact)| fact.mailboxes.contains(&mailbox))
            .collect();
        assert!(snapshot.newest(mailbox).eq(here.iter().map(|(key, _)| key.1)));
        let unread = here.iter().filter(|(_, fact)| is_unread(fact)).count();
        assert_eq!(
            snapshot.email_counts(mailbox),
            Counts {
                total: here.len(),
                unread
            }
        );

        let mut seen = BTreeSet::new();
        here.retain(|(_, fact)| seen.insert(fact.thread));
        assert!(threads.newest(mailbox).eq(here.iter().map(|(key, _)| key.1)));
        let counts =
            |fact: &Fact| is_unread(fact) && fact.mailboxes.iter().any(|guid| is_trash(*guid) == is_trash(mailbox));
        seen.retain(|thread| facts.values().any(|fact| fact.thread == *thread && counts(fact)));
        assert_eq!(
            threads.counts(mailbox),
            Counts {
                total: here.len(),
                unread: seen.len()
            }
        );
    }
}
