//! QRESYNC clients on both sides of a partition and after its merge, over the real state machine.

use std::collections::BTreeMap;

use core_types::{Batch, GroupId, MailboxName, NodeId};
use state::island::{IslandId, account_changes};
use state::overlay::Changed;
use state::{GroupOp, MailboxOp, MemoryEngine, Outcome};

use crate::client::{Client, Server};

const SURVIVOR: NodeId = NodeId(3);

/// What a client remembers of INBOX.
#[derive(Clone)]
struct Cache {
    modseq: String,
    flags: BTreeMap<u32, String>,
}

/// One node that shows one side at a time.
struct Story {
    server: Server,
    client: Client,
    group: GroupId,
    validity: String,
    caches: Vec<Cache>,
    random: usize,
}

fn between<'a>(text: &'a str, before: &str, after: char) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

fn flags_by_uid(answer: &str) -> BTreeMap<u32, String> {
    let message = |line| {
        Some((
            between(line, "(UID ", ' ')?.parse().ok()?,
            between(line, "FLAGS (", ')')?.to_owned(),
        ))
    };
    answer.lines().filter_map(message).collect()
}

impl Story {
    async fn new(seed: usize) -> Self {
        let server = Server::new().await;
        let mut client = server.login().await;
        client.ok("ENABLE QRESYNC").await;
        for mailbox in ["Junk", "INBOX", "INBOX", "INBOX"] {
            client.append(mailbox, b"x").await;
        }
        let answer = client.ok("EXAMINE INBOX").await;
        client.ok("UNSELECT").await;
        Self {
            group: server.store.accounts[0].group,
            validity: between(&answer, "[UIDVALIDITY ", ']').unwrap().to_owned(),
            caches: vec![Cache {
                modseq: "1".to_owned(),
                flags: BTreeMap::new(),
            }],
            server,
            client,
            random: seed,
        }
    }

    /// Adds a message, flags one and removes one. Clients come before and after that.
    async fn visit(&mut self) {
        self.check().await;
        self.client.ok("SELECT Junk").await;
        self.client.ok("COPY 1 INBOX").await;
        let answer = self.client.ok("SELECT INBOX").await;
        let exists = answer
            .lines()
            .find_map(|line| line.strip_prefix("* ")?.strip_suffix(" EXISTS"));
        let count: usize = exists.unwrap().parse().unwrap();
        self.random = (self.random * 75 + 74) % 65_537;
        let (flagged, removed) = (self.random % count + 1, self.random / 16 % count + 1);
        self.client
            .ok(&format!("STORE {flagged} FLAGS (k{})", self.random))
            .await;
        self.client.ok(&format!("MOVE {removed} Trash")).await;
        self.check().await;
    }

    /// Clients of every earlier moment resynchronise; others like them stay away.
    async fn check(&mut self) {
        let mut arrived = self.caches.clone();
        for cache in &mut arrived {
            let select = format!("EXAMINE INBOX (QRESYNC ({} {}))", self.validity, cache.modseq);
            let answer = self
                .client
                .ok(&select)
                .await
                .replace(" \\Recent", "")
                .replace("\\Recent", "");
            let vanished = answer
                .lines()
                .filter_map(|line| line.strip_prefix("* VANISHED (EARLIER) "));
            for range in vanished.flat_map(|uids| uids.split(',')) {
                let (first, last) = range.split_once(':').unwrap_or((range, range));
                let range = first.parse::<u32>().unwrap()..=last.parse().unwrap();
                cache.flags.retain(|uid, _| !range.contains(uid));
            }
            cache.flags.extend(flags_by_uid(&answer));
            cache.modseq = between(&answer, "[HIGHESTMODSEQ ", ']').unwrap().to_owned();
            let all = self
                .client
                .ok("UID FETCH 1:* FLAGS")
                .await
                .replace(" \\Recent", "")
                .replace("\\Recent", "");
            assert_eq!(cache.flags, flags_by_uid(&all), "{select}: {answer}");
        }
        self.caches.extend(arrived.pop());
        self.client.ok("UNSELECT").await;
    }

    async fn rows(&self) -> Batch {
        let read = self.server.store.store.groups().query(self.group, |view| {
            let mut rows = Batch::default();
            view.scan(&[], &[0xff], &mut |key, value| {
                rows.put(key, value);
                true
            })?;
            Ok(rows)
        });
        read.await.unwrap()
    }

    /// Shows the side that has these rows, and returns those of the side before.
    async fn switch(&self, to: &Batch, is_island: bool) -> Batch {
        let (before, groups) = (self.rows().await, &self.server.store.groups);
        let mut clear = Batch::default();
        before.iter().for_each(|(key, _)| clear.delete(key));
        groups.damage(self.group, &clear).unwrap();
        groups.damage(self.group, to).unwrap();
        groups.set_alone(self.group, is_island.then_some(true));
        before
    }

    async fn propose(&self, op: MailboxOp) -> Outcome {
        self.server.store.store.propose(self.group, op).await.unwrap()
    }

    async fn merge(&self, fork: &Batch, rows: &Batch) {
        let (account, base) = (self.server.store.accounts[0].id, &MemoryEngine::default());
        let island = IslandId {
            replica: SURVIVOR,
            fork: 1,
            number: 0,
        };
        let part = account_changes(
            island,
            1,
            &Changed { base, batch: fork },
            &Changed { base, batch: rows },
            account,
        );
        let data = part.unwrap().encode().unwrap();
        self.propose(MailboxOp::StageIsland {
            island,
            account,
            piece: 0,
            data,
        })
        .await;
        let merged = self
            .propose(MailboxOp::MergeIsland {
                island,
                account,
                pieces: 1,
                revision: 1,
            })
            .await;
        assert!(matches!(merged, Outcome::Merged(_)), "{merged:?}");
    }
}

#[tokio::test]
async fn a_qresync_client_has_exactly_the_mailbox_on_either_side_and_after_the_merge() {
    for seed in 0..8 {
        let mut story = Story::new(seed).await;
        story.visit().await;
        let test = &story.server.store;
        let (store, mail) = (test.store.clone(), test.store.account(&test.accounts[0]));
        let inbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap().guid;
        let fork = story.rows().await;
        let mut island = fork.clone();
        for round in 0..2 {
            // In the other stories the trunk is down.
            if seed % 4 > round {
                let lost = GroupOp::ReplicaLost {
                    replica: SURVIVOR,
                    episode: 1,
                };
                store.propose_group_op(story.group, lost).await.unwrap();
                story.visit().await;
            }
            let trunk = story.switch(&island, true).await;
            story.propose(MailboxOp::Show { mailboxes: vec![inbox] }).await;
            story.visit().await;
            island = story.switch(&trunk, false).await;
        }
        story.merge(&fork, &island).await;
        story.visit().await;
    }
}
