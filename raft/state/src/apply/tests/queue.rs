//! Tests of the queue's ops.

use core_types::limits::{QUEUE_ATTEMPT_TIME, QUEUE_EXPIRY, QUEUE_POSTPONED_MAX, QUEUE_RETRY_MAX, SMTP_RECIPIENTS_MAX};
use core_types::{Address, Domain, QueueId, Slot, feature_level};

use super::*;
use crate::command::QueueAction;
use crate::rows::{Destination, QueueEntry, QueueEntryV1, QueuedRecipient, RecipientState};

const ENTRY: QueueId = QueueId([5; 16]);

fn entry(recipient_count: usize) -> QueueEntry {
    let recipient = QueuedRecipient {
        address: Address::parse("b@elsewhere.example").unwrap(),
        guid: message(1),
        account: None,
        notify: QueuedRecipient::NOTIFY_FAILURE,
        original: None,
        state: RecipientState::Waiting(None),
    };
    QueueEntry {
        id: ENTRY,
        destination: Destination::Local,
        blob: BlobId::of(b"queued"),
        size: 6,
        receipts: Receipts::default(),
        reverse_path: None,
        submitter: None,
        return_full: false,
        envelope_id: None,
        smtputf8: false,
        require_tls: false,
        eight_bit: false,
        long_lines: false,
        recipients: vec![recipient; recipient_count],
        created: START,
        expires: START.saturating_add(1000),
        next_attempt: START.saturating_add(10),
        attempts: 0,
        urgent: false,
        delay_told: false,
        held: None,
        attempt: None,
        structure: vec![],
    }
}

fn due(group: &Group, after_start: u64) -> usize {
    group
        .reader()
        .queue_due(None, START.saturating_add(after_start), 9)
        .unwrap()
        .len()
}

#[test]
fn an_entry_is_due_at_its_time_and_not_while_it_is_tried_or_held() {
    let mut group = Group::with_ann();
    group.done(MailboxOp::EnqueueAll(vec![entry(2)]));
    group.done(MailboxOp::EnqueueAll(vec![entry(2)]));
    assert_eq!((due(&group, 9), due(&group, 10)), (0, 1));
    assert_eq!(
        group.reader().queue_next_due(START).unwrap(),
        Some(START.saturating_add(10))
    );

    let start = |node| MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(node),
        deadline: START.saturating_add(50),
    };
    group.done(start(1));
    assert!(matches!(group.ask(start(2)), Outcome::Refused(Refusal::InUse(_))));
    assert_eq!((due(&group, 49), due(&group, 50)), (0, 1));

    let results = vec![(0, RecipientState::Done)];
    group.done(MailboxOp::AttemptFinished {
        entry: ENTRY,
        results,
        next_attempt: START.saturating_add(70),
    });
    assert_eq!((due(&group, 69), due(&group, 70)), (0, 1));
    group.done(MailboxOp::QueueControl {
        entry: ENTRY,
        action: QueueAction::Hold,
    });
    assert_eq!(due(&group, 1000), 0);
    assert!(matches!(group.ask(start(1)), Outcome::Refused(Refusal::InUse(_))));
    group.done(MailboxOp::QueueControl {
        entry: ENTRY,
        action: QueueAction::Release,
    });
    assert_eq!(
        (
            due(&group, 0),
            group.reader().queue_entry(ENTRY).unwrap().unwrap().attempts
        ),
        (1, 0)
    );
}

#[test]
fn an_entrys_times_are_the_groups_whatever_a_nodes_clock_says() {
    let day = millis(OP_TIME_STEP_MAX);
    let stored = |group: &Group| group.reader().queue_entry(ENTRY).unwrap().unwrap();
    // A node that is three days ahead: the group follows by one at once.
    let mut group = Group::with_ann();
    group.now = START.saturating_add(3 * day);
    let ahead = QueueEntry {
        created: group.now,
        expires: group.now.saturating_add(1000),
        next_attempt: group.now.saturating_add(10),
        ..entry(1)
    };
    group.done(MailboxOp::EnqueueAll(vec![ahead.clone()]));
    let time = START.saturating_add(day);
    let after = |time: UnixMillis, pause| time.saturating_add(pause);
    assert_eq!(
        (
            stored(&group).created,
            stored(&group).next_attempt,
            stored(&group).expires
        ),
        (ahead.created, after(time, 10), after(time, 1000))
    );
    group.done(MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(1),
        deadline: group.now.saturating_add(50),
    });
    let time = after(time, day);
    assert_eq!(stored(&group).attempt, Some((NodeId(1), after(time, 50))));
    // One that is behind.
    group.now = START;
    group.done(MailboxOp::AttemptFinished {
        entry: ENTRY,
        results: vec![],
        next_attempt: START.saturating_add(70),
    });
    assert_eq!(stored(&group).next_attempt, after(time, 70));

    // Nothing lasts for longer than it may.
    let far = START.saturating_add(1000 * day);
    group.done(MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(1),
        deadline: far,
    });
    assert_eq!(
        stored(&group).attempt,
        Some((NodeId(1), after(time, millis(QUEUE_ATTEMPT_TIME))))
    );
    group.done(MailboxOp::AttemptFinished {
        entry: ENTRY,
        results: vec![],
        next_attempt: far,
    });
    let longest = millis(QUEUE_RETRY_MAX) / 4 * 5;
    assert_eq!(stored(&group).next_attempt, after(time, longest));
    let never = QueueEntry {
        id: QueueId([6; 16]),
        created: START,
        expires: far,
        next_attempt: far,
        ..entry(1)
    };
    group.done(MailboxOp::EnqueueAll(vec![never]));
    let never = group.reader().queue_entry(QueueId([6; 16])).unwrap().unwrap();
    assert_eq!(
        (never.next_attempt, never.expires),
        (after(time, longest), after(time, millis(QUEUE_EXPIRY)))
    );
}

#[test]
fn a_first_lease_excludes_other_nodes_and_its_attempt_is_counted() {
    let mut group = Group::with_ann().at_level(feature_level::FIRST_LEASE);
    let leased = QueueEntry {
        attempt: Some((NodeId(1), START.saturating_add(u64::from(u32::MAX)))),
        ..entry(1)
    };
    group.done(MailboxOp::EnqueueAll(vec![leased]));
    let lease = millis(core_types::limits::QUEUE_LEASE);
    assert_eq!((due(&group, lease - 1), due(&group, lease)), (0, 1));
    let other = MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(2),
        deadline: START.saturating_add(50),
    };
    assert!(matches!(group.ask(other), Outcome::Refused(Refusal::InUse(_))));
    group.done(MailboxOp::AttemptFinished {
        entry: ENTRY,
        results: vec![],
        next_attempt: START,
    });
    let entry = group.reader().queue_entry(ENTRY).unwrap().unwrap();
    assert_eq!((entry.attempts, entry.attempt), (1, None));
}

#[test]
fn an_entry_ends_with_its_last_recipient_and_does_not_come_back() {
    let mut group = Group::with_ann();
    group.done(MailboxOp::EnqueueAll(vec![entry(2)]));
    let finish = |results| MailboxOp::AttemptFinished {
        entry: ENTRY,
        results,
        next_attempt: START,
    };
    group.done(finish(vec![(0, RecipientState::Done)]));
    group.done(finish(vec![
        (0, RecipientState::Waiting(None)),
        (1, RecipientState::Waiting(Some("450".into()))),
    ]));
    assert_eq!(
        group.reader().queue_entry(ENTRY).unwrap().unwrap().recipients[0].state,
        RecipientState::Done
    );
    assert!(matches!(
        group.ask(finish(vec![(2, RecipientState::Done)])),
        Outcome::Refused(Refusal::Invalid(_))
    ));
    let applied = group.applied(Op::Mailbox(finish(vec![(1, RecipientState::Failed("550".into()))])));
    assert_eq!(
        applied.effects,
        [Effect::BlobReleased(BlobId::of(b"queued")), Effect::Queue]
    );
    assert_eq!(group.reader().queue(None, 9).unwrap(), vec![]);
    // A repetition from the spool, long after its op id was settled.
    group.done(MailboxOp::EnqueueAll(vec![entry(2)]));
    assert_eq!((group.reader().queue(None, 9).unwrap(), due(&group, 1000)), (vec![], 0));
}

#[test]
fn a_dropped_entry_is_forgotten_and_an_empty_one_refused() {
    let mut group = Group::with_ann();
    assert!(matches!(
        group.ask(MailboxOp::EnqueueAll(vec![entry(0)])),
        Outcome::Refused(Refusal::Invalid(_))
    ));
    group.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    assert_eq!(group.reader().counts().unwrap().queue_entries, 1);
    group.done(MailboxOp::QueueControl {
        entry: ENTRY,
        action: QueueAction::Drop,
    });
    let again = group.ask(MailboxOp::QueueControl {
        entry: ENTRY,
        action: QueueAction::Drop,
    });
    assert!(matches!(again, Outcome::Refused(Refusal::NoSuchObject(_))));
    assert!(!group.reader().references_blob(BlobId::of(b"queued")).unwrap());
    assert_eq!(due(&group, 1000), 0);
}

/// An entry of the version before, as it stands in old logs.
fn old_entry(entry: &QueueEntry) -> QueueEntryV1 {
    QueueEntryV1 {
        id: entry.id,
        blob: entry.blob,
        size: entry.size,
        receipts: entry.receipts.clone(),
        reverse_path: entry.reverse_path.clone(),
        return_full: entry.return_full,
        envelope_id: entry.envelope_id.clone(),
        smtputf8: entry.smtputf8,
        recipients: entry.recipients.clone(),
        created: entry.created,
        expires: entry.expires,
        next_attempt: entry.next_attempt,
        attempts: entry.attempts,
        held: entry.held.clone(),
        attempt: entry.attempt,
        structure: entry.structure.clone(),
    }
}

fn version_of_row(group: &Group, id: QueueId) -> u8 {
    group.engine.get(&keys::queue(id)).unwrap().unwrap()[0]
}

#[test]
fn an_entry_of_version_1_is_read_and_stays_one_until_it_needs_more() {
    let mut group = Group::with_ann();
    let mut local = entry(2);
    local.recipients[0].account = Some(ANN);
    group.done(MailboxOp::Enqueue(Box::new(old_entry(&local))));
    let stored = group.reader().queue_entry(ENTRY).unwrap().unwrap();
    assert_eq!(
        (&stored.destination, &stored.recipients),
        (&Destination::Local, &local.recipients)
    );
    // What an older program made of it, and what this one makes of the same ops, are the same octets.
    group.done(MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(1),
        deadline: START,
    });
    assert_eq!(version_of_row(&group, ENTRY), 1);
    let stored = group.reader().queue_entry(ENTRY).unwrap().unwrap();
    let as_before = store::encode(&old_entry(&stored)).unwrap();
    assert_eq!(group.engine.get(&keys::queue(ENTRY)).unwrap().unwrap(), as_before);
    group.done(MailboxOp::DelayTold { entry: ENTRY });
    assert_eq!(version_of_row(&group, ENTRY), 2);
    assert!(group.reader().queue_entry(ENTRY).unwrap().unwrap().delay_told);

    // A report that waited until mail could be relayed.
    let id = QueueId([7; 16]);
    let report = QueueEntry { id, ..entry(2) };
    group.done(MailboxOp::Enqueue(Box::new(old_entry(&report))));
    let elsewhere = Destination::Remote(Domain::parse("elsewhere.example").unwrap());
    assert_eq!(group.reader().queue_entry(id).unwrap().unwrap().destination, elsewhere);
}

/// Entries of one message, for as many domains.
fn of_message(count: u16) -> Vec<QueueEntry> {
    let one = |number| QueueEntry {
        id: QueueId::of_message([8; 16], number),
        destination: Destination::Remote(Domain::parse(&format!("d{number}.example")).unwrap()),
        require_tls: true,
        ..entry(1)
    };
    (0..count).map(one).collect()
}

#[test]
fn all_entries_of_a_message_come_or_none_does() {
    let mut group = Group::with_ann();
    let mut entries = of_message(3);
    entries[2].recipients.clear();
    assert!(matches!(
        group.ask(MailboxOp::EnqueueAll(entries)),
        Outcome::Refused(Refusal::Invalid(_))
    ));
    assert!(matches!(
        group.ask(MailboxOp::EnqueueAll(vec![])),
        Outcome::Refused(Refusal::Invalid(_))
    ));
    assert_eq!(group.reader().queue(None, 9).unwrap(), vec![]);
    assert!(!group.reader().references_blob(BlobId::of(b"queued")).unwrap());

    let entries = of_message(3);
    group.done(MailboxOp::EnqueueAll(entries.clone()));
    let of_message = |group: &Group| group.reader().queue_of_message(entries[1].id).unwrap().len();
    assert_eq!((of_message(&group), version_of_row(&group, entries[0].id)), (3, 2));
    group.done(MailboxOp::QueueControl {
        entry: entries[1].id,
        action: QueueAction::Drop,
    });
    // A repetition brings back none.
    group.done(MailboxOp::EnqueueAll(entries.clone()));
    assert_eq!(of_message(&group), 2);
    assert!(group.reader().references_blob(BlobId::of(b"queued")).unwrap());
}

#[test]
fn the_recipients_of_one_op_are_as_many_as_a_transaction_has() {
    let sized = |recipients| QueueEntry {
        id: QueueId([u8::try_from(recipients % 251).unwrap(); 16]),
        ..entry(recipients)
    };
    let mut group = Group::with_ann();
    let half = SMTP_RECIPIENTS_MAX / 2;
    for (last, fits) in [(half - 1, true), (half, true), (half + 1, false)] {
        let outcome = group.ask(MailboxOp::EnqueueAll(vec![sized(half), sized(last)]));
        assert_eq!(outcome == Outcome::Done, fits, "{last}: {outcome:?}");
    }
}

#[test]
fn entries_of_a_silent_domain_are_put_off_as_if_they_had_been_tried() {
    let mut group = Group::with_ann();
    let entries = of_message(5);
    let ids: Vec<QueueId> = entries.iter().map(|entry| entry.id).collect();
    group.done(MailboxOp::EnqueueAll(entries));
    let control = |entry, action| MailboxOp::QueueControl { entry, action };
    group.done(control(ids[0], QueueAction::Hold));
    group.done(control(ids[1], QueueAction::Drop));
    group.done(control(ids[2], QueueAction::Retry));
    group.done(MailboxOp::AttemptStarted {
        entry: ids[3],
        node: NodeId(2),
        deadline: START.saturating_add(50),
    });
    let postpone = |entries| MailboxOp::Postpone {
        entries,
        reason: "no server answers".to_owned(),
        next_attempt: START.saturating_add(900),
    };
    group.done(postpone(ids.clone()));
    let stored = |group: &Group, id| group.reader().queue_entry(id).unwrap().unwrap();
    let next = ids
        .iter()
        .filter(|id| **id != ids[1])
        .map(|id| stored(&group, *id).next_attempt.0 - START.0);
    assert_eq!(next.collect::<Vec<_>>(), [10, 0, 10, 900]);
    let put_off = stored(&group, ids[4]);
    assert_eq!(put_off.attempts, 1);
    assert_eq!(
        put_off.recipients[0].state,
        RecipientState::Waiting(Some("no server answers".to_owned()))
    );
    let many = vec![ids[1]; QUEUE_POSTPONED_MAX];
    group.done(postpone(many.clone()));
    assert!(matches!(
        group.ask(postpone([many, vec![ids[1]]].concat())),
        Outcome::Refused(Refusal::Limit(_))
    ));
}

#[test]
fn what_is_to_be_tried_now_is_due_now_unless_it_is_held() {
    let mut group = Group::with_ann();
    group.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    let control = |action| MailboxOp::QueueControl { entry: ENTRY, action };
    assert_eq!(due(&group, 0), 0);
    group.done(control(QueueAction::Retry));
    let stored = |group: &Group| group.reader().queue_entry(ENTRY).unwrap().unwrap();
    assert_eq!((due(&group, 0), stored(&group).urgent), (1, true));
    group.done(MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(1),
        deadline: START.saturating_add(50),
    });
    assert!(!stored(&group).urgent);
    group.done(control(QueueAction::Hold));
    assert!(matches!(
        group.ask(control(QueueAction::Retry)),
        Outcome::Refused(Refusal::InUse(_))
    ));
}

#[test]
fn what_is_to_be_tried_now_while_it_is_tried_is_due_at_its_end() {
    let mut group = Group::with_ann();
    group.done(MailboxOp::EnqueueAll(vec![entry(1)]));
    group.done(MailboxOp::AttemptStarted {
        entry: ENTRY,
        node: NodeId(1),
        deadline: group.now.saturating_add(50),
    });
    group.done(MailboxOp::QueueControl {
        entry: ENTRY,
        action: QueueAction::Retry,
    });
    let finished = MailboxOp::AttemptFinished {
        entry: ENTRY,
        results: vec![],
        next_attempt: group.now.saturating_add(1000),
    };
    group.done(finished);
    let after = group.reader().queue_entry(ENTRY).unwrap().unwrap();
    assert!(after.urgent && after.next_attempt <= group.now, "{after:?}");
}

#[test]
fn a_node_that_began_anew_lets_go_of_its_own_attempts_only() {
    let mut group = Group::with_ann();
    let entries = of_message(2);
    let ids: Vec<QueueId> = entries.iter().map(|entry| entry.id).collect();
    group.done(MailboxOp::EnqueueAll(entries));
    for (entry, node) in [(ids[0], NodeId(1)), (ids[1], NodeId(2))] {
        group.done(MailboxOp::AttemptStarted {
            entry,
            node,
            deadline: START.saturating_add(50),
        });
    }
    assert_eq!(
        group.reader().queue_abandoned_by(NodeId(1), None, 9).unwrap(),
        (vec![ids[0]], None)
    );
    assert_eq!(
        group.reader().queue_abandoned_by(NodeId(1), None, 1).unwrap(),
        (vec![ids[0]], Some(ids[0]))
    );
    assert_eq!(due(&group, 49), 0);
    group.done(MailboxOp::AbandonAttempts {
        node: NodeId(1),
        entries: ids.clone(),
    });
    let tries = |id| {
        group
            .reader()
            .queue_entry(id)
            .unwrap()
            .unwrap()
            .attempt
            .map(|(node, _)| node)
    };
    assert_eq!(
        (tries(ids[0]), tries(ids[1]), due(&group, 49)),
        (None, Some(NodeId(2)), 1)
    );
}

#[test]
fn what_an_older_program_held_for_want_of_a_relay_is_let_go() {
    let mut group = Group::with_ann();
    let held = |id, reason: &str| QueueEntry {
        id: QueueId([id; 16]),
        held: Some(reason.to_owned()),
        ..entry(1)
    };
    let by_administrator = QueueEntry {
        attempt: Some((NodeId(1), START)),
        ..held(2, "held by an administrator")
    };
    let entries = [held(1, "waits until mail can be relayed"), by_administrator];
    for entry in &entries {
        group.done(MailboxOp::Enqueue(Box::new(old_entry(entry))));
    }
    let (ids, _) = group.reader().queue_abandoned_by(NodeId(1), None, 9).unwrap();
    assert_eq!(ids, [entries[0].id, entries[1].id]);
    group.done(MailboxOp::AbandonAttempts {
        node: NodeId(1),
        entries: ids.clone(),
    });
    assert_eq!(due(&group, 0), 1);
    let stored = |id| group.reader().queue_entry(id).unwrap().unwrap();
    assert_eq!(
        (stored(ids[0]).held, stored(entries[1].id).held),
        (None, entries[1].held.clone())
    );
}

#[test]
fn a_row_that_does_not_decode_hides_no_other() {
    let mut group = Group::with_ann();
    let entries = of_message(3);
    let ids: Vec<QueueId> = entries.iter().map(|entry| entry.id).collect();
    group.done(MailboxOp::EnqueueAll(entries));
    let mut batch = Batch::default();
    batch.put(keys::queue(ids[1]), vec![2, 0, 0]);
    group.engine.write(&batch).unwrap();
    let reader = group.reader();
    assert!(matches!(reader.queue_entry(ids[1]), Err(ReadError::Corrupt(_))));
    let all = reader.queue_due(None, START.saturating_add(1000), 9).unwrap();
    assert_eq!(all.iter().map(|(_, id)| *id).collect::<Vec<_>>(), ids);
    assert_eq!(reader.queue_ids(Some(ids[0]), 9).unwrap(), ids[1..]);
    assert_eq!(reader.queue_abandoned_by(NodeId(1), None, 9).unwrap(), (vec![], None));
    let (at, _) = all[0];
    assert_eq!(reader.queue_due(Some((at, ids[0])), at, 1).unwrap(), [(at, ids[1])]);
}

#[test]
fn a_submission_is_counted_and_queued_or_neither() {
    let mut group = Group::with_ann().at_level(feature_level::SUBMIT);
    let mut submit = |number: u8, account| {
        let entries = vec![QueueEntry {
            id: QueueId([number; 16]),
            ..entry(2)
        }];
        group.ask(MailboxOp::Submit(crate::command::Submit {
            account,
            recipients: 2,
            limit: 3,
            entries,
        }))
    };
    assert_eq!(submit(1, ANN), Outcome::RecipientsCounted { wait_millis: None });
    assert!(matches!(
        submit(2, ANN),
        Outcome::RecipientsCounted { wait_millis: Some(_) }
    ));
    assert_eq!(submit(3, AccountId([99; 16])), Outcome::Refused(Refusal::NoSuchAccount));
    let queued = group.reader().queue(None, 10).unwrap();
    assert_eq!(Vec::from_iter(queued.iter().map(|entry| entry.id)), [QueueId([1; 16])]);
    assert_eq!(group.reader().submissions(ANN).unwrap().sent[0].recipients, 2);
}

#[test]
fn a_submission_from_the_tail_of_the_log_is_queued_only_if_the_trunk_queues_it() {
    type Replay = fn(&dyn KvRead, &Command) -> Applied;
    let on_island: Replay = |view, command| replay_on_island(view, Slot(3), command).unwrap().unwrap();
    let in_recovery: Replay = |view, command| apply_tail(view, MachineKind::Mailbox, Slot(3), command).unwrap();
    let submit = |number: u8| {
        MailboxOp::Submit(crate::command::Submit {
            account: ANN,
            recipients: 2,
            limit: 5,
            entries: vec![QueueEntry {
                id: QueueId([number; 16]),
                ..entry(2)
            }],
        })
    };
    let count = MailboxOp::CountRecipients {
        account: ANN,
        recipients: 2,
        limit: 5,
    };
    for replay in [on_island, in_recovery] {
        let [mut trunk, survivor] = [(); 2].map(|()| Group::with_ann().at_level(feature_level::SUBMIT));
        for op in [count.clone(), submit(1), submit(2)] {
            let command = trunk.command(Op::Mailbox(op));
            let applied = replay(&survivor.engine, &command);
            survivor.engine.write(&applied.batch).unwrap();
            assert_eq!(applied.outcome, trunk.run(&command).outcome);
        }
        assert_eq!(survivor.reader().queue_ids(None, 10).unwrap(), [QueueId([1; 16])]);
        assert!(!survivor.reader().is_sole(QueueId([1; 16])).unwrap());

        // Its client still waits, and the trunk may have queued it.
        let in_doubt = trunk.command(Op::Mailbox(submit(3)));
        let applied = apply_shared_on_island(&survivor.engine, Slot(3), &in_doubt).unwrap();
        assert_eq!(applied.outcome, Outcome::RecipientsCounted { wait_millis: None });
    }
    let mut older = Group::with_ann().at_level(feature_level::SUBMIT - 1);
    let command = older.command(Op::Mailbox(count));
    assert_eq!(replay_on_island(&older.engine, Slot(3), &command).unwrap(), None);
}
