//! A client's retry of an append or copy with an unknown outcome, at another node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use consensus::local::LocalGroups;
use core_types::{Flags, MailboxGuid, MailboxName, MessageGuid, NodeId, SiteId, Uid, UnixMillis};
use mailstore::testing::TestStore;
use mailstore::{AccountMail, Batch, RemoteService, StoreError};
use state::DirectoryOp;
use tokio::time::sleep;
use transport::{Refused, Service, ServiceId};

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];
const MESSAGE: &[u8] = b"Subject: hello\r\n\r\nbody\r\n";

/// Two nodes with the same groups.
struct Pair {
    nodes: [TestStore; 2],
    inbox: MailboxGuid,
    archive: MailboxGuid,
}

impl Pair {
    async fn new() -> Self {
        let groups = Arc::new(LocalGroups::new(NODES[0], 4));
        let first = TestStore::on(1, NODES[0], Arc::clone(&groups), false).await;
        let second = TestStore::of_node(NODES[1], groups).await;
        for number in 1..=2 {
            let (token_key, name) = ([number; 32], format!("node-{number}"));
            let (site, expires) = (SiteId(1), UnixMillis(u64::MAX));
            let token = DirectoryOp::AddJoinToken {
                token_key,
                site,
                name,
                expires,
            };
            first.directory_op(token).await;
            let join = DirectoryOp::JoinNode {
                token_key,
                node_key: token_key,
                address: "a:1".to_owned(),
            };
            first.directory_op(join).await;
        }
        // Both draw the same random numbers, and a GUID begins with the time.
        second.clock.advance(1000);
        first.answer(
            NODES[1],
            ServiceId::STORE,
            Arc::new(RemoteService(second.store.clone())),
        );
        second.answer(NODES[0], ServiceId::STORE, Arc::new(RemoteService(first.store.clone())));
        first.set_near(NODES[1], true);
        second.set_near(NODES[0], true);
        let mailboxes = first.store.account(&first.accounts[0]).mailboxes().await.unwrap();
        let guid = |name: &str| mailboxes.iter().find(|row| row.name.as_str() == name).unwrap().guid;
        Self {
            nodes: [first, second],
            inbox: guid("INBOX"),
            archive: guid("Archive"),
        }
    }

    fn mail(&self, node: usize) -> AccountMail {
        self.nodes[node].store.account(&self.nodes[0].accounts[0])
    }

    /// As IMAP does: by name if it can.
    async fn append(&self, node: usize, texts: &[&[u8]]) -> Result<Vec<u32>, StoreError> {
        let (mail, name, flags) = (self.mail(node), MailboxName::inbox(), Flags::default());
        let mut batch = Batch::default();
        for text in texts {
            let message = self.nodes[node].ingest(text).await;
            if texts.len() == 1
                && let Some(placed) = mail.append_by_name((&name, self.inbox), &message, &flags, None).await?
            {
                return Ok(vec![placed.uid.0]);
            }
            mail.add_to_batch(&mut batch, message, flags.clone(), None).await?;
        }
        let placed = mail.append_batch(self.inbox, batch, None).await?;
        Ok(placed.iter().map(|placed| placed.uid.0).collect())
    }

    async fn copy(&self, node: usize) -> Result<Vec<(u32, u32)>, StoreError> {
        let guids = self.guids(self.inbox).await;
        let copied = self.mail(node).copy(self.inbox, self.archive, guids).await?;
        Ok(copied.uids.iter().map(|(from, to)| (from.0, to.0)).collect())
    }

    async fn guids(&self, mailbox: MailboxGuid) -> Vec<MessageGuid> {
        let rows = self.mail(0).messages(mailbox, Uid(0), usize::MAX).await.unwrap();
        rows.iter().map(|row| row.guid).collect()
    }

    /// The group commits the request, but only after it has failed.
    async fn in_doubt<T: std::fmt::Debug>(&self, request: impl Future<Output = Result<T, StoreError>>) {
        let (groups, group) = (&self.nodes[0].groups, self.nodes[0].accounts[0].group);
        groups.hang(group);
        let result = request.await;
        assert!(matches!(result, Err(StoreError::Unknown)), "{result:?}");
        assert!(!groups.go_on(group).unwrap().is_empty());
    }
}

/// A node that cannot decode the requests, and counts them.
#[derive(Default)]
struct OlderNode(AtomicU32);

#[async_trait]
impl Service for OlderNode {
    async fn serve(&self, _: NodeId, _: Bytes) -> Result<Bytes, Refused> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Err(Refused("malformed: unknown variant".to_owned()))
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_at_another_node_stores_nothing_and_a_later_append_does() {
    let pair = Pair::new().await;
    pair.in_doubt(pair.append(0, &[MESSAGE])).await;
    for (node, uid) in [(1, 1), (1, 2), (0, 3)] {
        assert_eq!(pair.append(node, &[MESSAGE]).await.unwrap(), [uid]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_announcement_of_a_retry_that_was_served_swallows_no_message() {
    let pair = Pair::new().await;
    pair.in_doubt(pair.append(0, &[MESSAGE])).await;
    for (node, uid) in [(0, 1), (1, 2)] {
        assert_eq!(pair.append(node, &[MESSAGE]).await.unwrap(), [uid]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_fails_too_is_recognised_at_the_first_node() {
    let pair = Pair::new().await;
    pair.in_doubt(pair.append(0, &[MESSAGE])).await;
    pair.in_doubt(pair.append(1, &[MESSAGE])).await;
    assert_eq!(pair.append(0, &[MESSAGE]).await.unwrap(), [1]);
    assert_eq!(pair.guids(pair.inbox).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_is_told_when_it_returns() {
    let pair = Pair::new().await;
    pair.nodes[0].set_near(NODES[1], false);
    pair.in_doubt(pair.append(0, &[MESSAGE])).await;
    sleep(Duration::from_secs(60)).await;
    pair.nodes[0].set_near(NODES[1], true);
    sleep(Duration::from_millis(50)).await;
    assert_eq!(pair.append(1, &[MESSAGE]).await.unwrap(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_retried_batch_adds_only_what_is_new() {
    let pair = Pair::new().await;
    pair.in_doubt(pair.append(0, &[MESSAGE, MESSAGE])).await;
    let placed = pair.append(1, &[MESSAGE, MESSAGE, MESSAGE]).await;
    assert_eq!(placed.unwrap(), [1, 2, 3]);
    assert_eq!(pair.guids(pair.inbox).await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_retried_copy_reports_the_first_copies() {
    let pair = Pair::new().await;
    pair.append(0, &[MESSAGE, b"Subject: other\r\n\r\n"]).await.unwrap();
    pair.in_doubt(pair.copy(0)).await;
    assert_eq!(pair.copy(1).await.unwrap(), [(1, 1), (2, 2)]);
    assert_eq!(pair.copy(0).await.unwrap(), [(1, 3), (2, 4)]);
}

#[tokio::test(start_paused = true)]
async fn a_retried_copy_replaces_copies_that_were_deleted() {
    let pair = Pair::new().await;
    pair.append(0, &[MESSAGE]).await.unwrap();
    pair.in_doubt(pair.copy(0)).await;
    let copies = pair.guids(pair.archive).await;
    pair.mail(0).expunge(pair.archive, &copies, false).await.unwrap();
    assert_eq!(pair.copy(1).await.unwrap(), [(1, 2)]);
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_append_asks_no_node_and_an_older_node_is_not_pestered() {
    let (pair, older) = (Pair::new().await, Arc::new(OlderNode::default()));
    pair.nodes[0].answer(NODES[1], ServiceId::STORE, older.clone());
    pair.append(0, &[MESSAGE]).await.unwrap();
    pair.append(0, &[MESSAGE]).await.unwrap();
    assert_eq!(older.0.load(Ordering::Relaxed), 0);
    pair.in_doubt(pair.append(0, &[MESSAGE])).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(older.0.load(Ordering::Relaxed), 2);
    assert_eq!(pair.append(0, &[MESSAGE]).await.unwrap(), [3]);
}
