//! The queue of a group that goes on at its survivor, and what the others make of it.

use core_types::{Address, BlobId, Domain, MessageGuid, QueueId};
use state::command::Receipts;
use state::mailbox::Reader;
use state::rows::{Destination, QueueEntry, QueuedRecipient, RecipientState};
use state::{MailboxOp, Outcome};

use super::survivors::{AFTER, ANN, MAIL, Site};
use super::*;
use consensus::{Consensus, ProposeError};

fn id(number: u8) -> QueueId {
    QueueId([number; 16])
}

/// A message on its way to one address elsewhere.
pub(crate) fn queued(number: u8, receipts: Receipts) -> QueueEntry {
    let recipient = QueuedRecipient {
        address: Address::parse("you@elsewhere.example").unwrap(),
        guid: MessageGuid([number; 16]),
        account: None,
        notify: 0,
        original: None,
        state: RecipientState::Waiting(None),
    };
    let time = UnixMillis(1_700_000_000_000);
    QueueEntry {
        id: id(number),
        destination: Destination::Remote(Domain::parse("elsewhere.example").unwrap()),
        blob: BlobId([number; 32]),
        size: 10,
        receipts,
        reverse_path: None,
        submitter: Some(ANN),
        return_full: false,
        envelope_id: None,
        smtputf8: false,
        require_tls: false,
        eight_bit: false,
        long_lines: false,
        recipients: vec![recipient],
        created: time,
        expires: time.saturating_add(1_000_000),
        next_attempt: time,
        attempts: 0,
        urgent: false,
        delay_told: false,
        held: None,
        attempt: None,
        structure: Vec::new(),
    }
}

impl Site {
    pub(super) async fn enqueue(&mut self, node: u64, number: u8) -> Result<Outcome, ProposeError> {
        let membership = self.faces[&node].membership(MAIL).unwrap();
        let receipts = Receipts {
            incarnation: membership.incarnation,
            membership_index: membership.index,
            nodes: membership.voters,
            skipped: Vec::new(),
        };
        let entries = vec![queued(number, receipts)];
        self.ask(node, Op::Mailbox(MailboxOp::EnqueueAll(entries))).await
    }

    /// The other side takes the message.
    async fn send(&mut self, node: u64, number: u8) {
        let finished = MailboxOp::AttemptFinished {
            entry: id(number),
            results: vec![(0, RecipientState::Done)],
            next_attempt: UnixMillis(0),
        };
        self.done(node, Op::Mailbox(finished)).await;
    }

    async fn queue<T: Send>(&self, node: u64, read: impl FnOnce(Reader<'_>) -> T + Send) -> T {
        let face: Arc<dyn Consensus> = Arc::new(self.faces[&node].clone());
        face.query(MAIL, |view| Ok(read(Reader::new(view)))).await.unwrap()
    }

    /// Which of the first ten entries wait, and which are or were there.
    pub(super) async fn queued(&self, node: u64) -> (Vec<u8>, Vec<u8>) {
        let read = |reader: Reader<'_>| {
            let waiting = (1..10).filter(|number| reader.queue_entry(id(*number)).unwrap().is_some());
            let known = (1..10).filter(|number| reader.knows_queued(id(*number)).unwrap());
            (waiting.collect(), known.collect())
        };
        self.queue(node, read).await
    }

    async fn is_sole(&self, node: u64, number: u8) -> bool {
        self.queue(node, |reader| reader.is_sole(id(number)).unwrap()).await
    }

    async fn until_alone(&self, node: u64) {
        for _ in 0..60 {
            if self.faces[&node].alone(MAIL).is_some() {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        panic!(
            "{:?}",
            self.cluster.running[&node].group(MAIL).map(|group| group.status())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_survivor_works_its_queue_and_the_others_know_afterwards_what_was_sent() {
    let mut site = Site::start().await;
    for number in [1, 2] {
        site.enqueue(1, number).await.unwrap();
    }
    site.crash(1).await;
    site.crash(2).await;
    // The majority was asked first.
    site.enqueue(3, 3).await.unwrap();
    for number in [4, 5] {
        site.enqueue(3, number).await.unwrap();
    }
    let mut sole = Vec::new();
    for number in 1..=5 {
        sole.push(site.is_sole(3, number).await);
    }
    assert_eq!(sole, [false, false, false, true, true]);
    let begun = site.faces[&3].alone(MAIL).unwrap();
    assert!(begun.takes_changes && begun.since.elapsed() < AFTER);
    site.send(3, 2).await;
    site.send(3, 5).await;
    site.boot(1).await;
    site.boot(2).await;
    site.until_together().await;
    site.check([]).await;
    for node in 1..=3 {
        assert_eq!(
            site.queued(node).await,
            (vec![1, 3, 4], vec![1, 2, 3, 4, 5]),
            "node {node}"
        );
        assert_eq!(site.faces[&node].alone(MAIL), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_in_the_middle_of_a_merge_neither_loses_nor_repeats_what_was_queued() {
    for is_told in [false, true] {
        let mut site = Site::start().await;
        site.enqueue(1, 1).await.unwrap();
        site.cluster.net.cut_off(3);
        site.until_alone(3).await;
        for number in [2, 3, 4] {
            site.enqueue(3, number).await.unwrap();
        }
        site.send(3, 3).await;
        site.cluster.net.heal();
        // It dies when the merge begins, or when the first of the others has its queue.
        loop {
            let is_begun = site.faces[&3].alone(MAIL).is_none_or(|alone| !alone.takes_changes);
            if is_begun && (!is_told || site.queued(1).await.1.contains(&2) || site.queued(2).await.1.contains(&2)) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // Whatever it finds when it starts again, it does not send what the others may be sending.
        assert!(!site.is_sole(3, 2).await);
        site.crash(3).await;
        // The others go on with what they have.
        if is_told {
            site.send(1, 2).await;
        }
        site.boot(3).await;
        site.until_together().await;
        site.check([]).await;
        let waiting = if is_told { vec![1, 4] } else { vec![1, 2, 4] };
        for node in 1..=3 {
            assert_eq!(
                site.queued(node).await,
                (waiting.clone(), vec![1, 2, 3, 4]),
                "node {node}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_queue_goes_along_when_the_survivor_goes_on_for_good() {
    let mut site = Site::start().await;
    site.enqueue(1, 1).await.unwrap();
    site.crash(1).await;
    site.crash(2).await;
    site.until_alone(3).await;
    for number in [2, 3] {
        site.enqueue(3, number).await.unwrap();
    }
    site.send(3, 3).await;
    site.recover().await;
    assert_eq!(site.queued(3).await, (vec![1, 2], vec![1, 2, 3]));
    assert!(!site.is_sole(3, 2).await);
    site.enqueue(3, 4).await.unwrap();
}
