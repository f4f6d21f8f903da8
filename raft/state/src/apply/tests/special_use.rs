//! `SetSpecialUse`, also beside an island.

use core_types::feature_level;

use super::records_merge::{Island, command_of};
use super::recovery::{copy_of, merge};
use super::shared::merged;
use super::*;
use crate::apply_shared_on_island;
use crate::rows::SpecialUse::{self, Junk, Sent, Trash};

fn set(number: u8, special_use: Option<SpecialUse>) -> MailboxOp {
    MailboxOp::SetSpecialUse(ANN, mailbox(number), special_use)
}

fn uses(group: &Group) -> [Option<SpecialUse>; 3] {
    [4, 5, 6].map(|number| group.reader().mailbox(mailbox(number)).unwrap().unwrap().special_use)
}

fn with_two_sent_mailboxes() -> Group {
    let mut group = recovery::group().at_level(feature_level::SET_SPECIAL_USE);
    for (name, number, special_use) in [("Sent", 4, Some(Sent)), ("Out", 5, Some(Sent)), ("Spam", 6, Some(Junk))] {
        group.ask(MailboxOp::CreateMailbox {
            account: ANN,
            name: name_of(name),
            guid: mailbox(number),
            special_use,
        });
    }
    group
}

#[test]
fn a_mailbox_takes_a_use_from_all_others() {
    let mut group = with_two_sent_mailboxes();
    for refused in [MailboxOp::SetSpecialUse(ANN, INBOX, Some(Sent)), set(9, Some(Sent))] {
        assert!(matches!(group.ask(refused), Outcome::Refused(_)));
    }
    assert_eq!(uses(&group), [Some(Sent), Some(Sent), Some(Junk)]);
    group.done(set(6, Some(Sent)));
    assert_eq!(uses(&group), [None, None, Some(Sent)]);
    group.done(set(4, Some(Junk)));
    group.done(set(6, None));
    assert_eq!(uses(&group), [Some(Junk), None, None]);
}

/// Merges an island in one op and in steps, which must agree.
fn merge_both_ways(trunk: &mut Group, island: &Island) {
    let mut stepwise = copy_of(trunk);
    let sides = island.sides(&stepwise);
    let mut plan = crate::island::Plan::new(&sides, (island.id(), 9), ANN, 10).unwrap();
    while let Some(ops) = plan.next_step(&island.sides(&stepwise)).unwrap() {
        for op in ops {
            assert!(matches!(stepwise.ask(op), Outcome::Merged(_) | Outcome::Done));
        }
    }
    merge(trunk, &island.part());
    assert_eq!(uses(&stepwise), uses(trunk));
}

#[test]
fn a_merge_takes_the_uses_that_an_island_wrote_and_no_others() {
    let cases = [
        (vec![], vec![set(6, Some(Sent))], [None, None, Some(Sent)]),
        (vec![], vec![set(6, Some(Sent)), set(6, None)], [None, None, None]),
        (
            vec![set(6, Some(Sent))],
            vec![delivery(8, mailbox(4)), delivery(9, mailbox(6))],
            [None, None, Some(Sent)],
        ),
        (
            vec![set(4, Some(Trash))],
            vec![set(6, None)],
            [Some(Trash), Some(Sent), None],
        ),
        (
            vec![set(4, Some(Trash))],
            vec![set(5, Some(Trash))],
            [None, Some(Trash), Some(Junk)],
        ),
        (
            vec![set(6, None)],
            vec![set(6, Some(Trash))],
            [Some(Sent), Some(Sent), Some(Trash)],
        ),
    ];
    for (ours, theirs, expected) in cases {
        let mut trunk = with_two_sent_mailboxes();
        let mut island = Island::of(&trunk, 3);
        ours.into_iter().for_each(|op| trunk.done(op));
        for op in theirs {
            assert!(!matches!(island.ask(op), Outcome::Refused(_)));
        }
        merge_both_ways(&mut trunk, &island);
        assert_eq!(uses(&trunk), expected);
    }
}

#[test]
fn a_use_follows_a_mailbox_that_is_combined_with_another() {
    let mut trunk = with_two_sent_mailboxes();
    let mut island = Island::of(&trunk, 3);
    trunk.create("New", 7);
    island.ask(MailboxOp::CreateMailbox {
        account: ANN,
        name: name_of("New"),
        guid: mailbox(8),
        special_use: None,
    });
    assert_eq!(island.ask(set(8, Some(Junk))), Outcome::Done);
    merge_both_ways(&mut trunk, &island);
    assert_eq!(uses(&trunk), [Some(Sent), Some(Sent), None]);
    assert_eq!(
        trunk.reader().mailbox(mailbox(7)).unwrap().unwrap().special_use,
        Some(Junk)
    );
}

#[test]
fn a_second_merge_leaves_what_the_trunk_changed_since_the_first() {
    let mut trunk = with_two_sent_mailboxes();
    let mut island = Island::of(&trunk, 3);
    island.ask(set(6, Some(Trash)));
    let first = island.part();
    merge(&mut trunk, &first);
    trunk.done(set(6, Some(Junk)));
    island.ask(set(5, None));
    let mut second = island.part();
    second.rebase(&first);
    merge(&mut trunk, &second);
    assert_eq!(uses(&trunk), [Some(Sent), None, Some(Junk)]);
}

#[test]
fn an_island_can_take_back_an_op_that_both_sides_applied() {
    let (tail, own) = ([Op::Mailbox(set(6, Some(Trash)))], [Op::Mailbox(set(6, Some(Junk)))]);
    for committed in [0, 1] {
        let (trunk, _) = merged(&with_two_sent_mailboxes(), &tail, committed, &own);
        assert_eq!(uses(&trunk)[2], Some(Junk));
        let (trunk, _) = merged(&with_two_sent_mailboxes(), &tail, committed, &[]);
        assert_eq!(uses(&trunk)[2], Some(Trash));
    }
}

#[test]
fn an_op_that_both_sides_applied_does_not_undo_a_later_one() {
    for (is_applied, is_settled) in [(true, false), (true, true), (false, true)] {
        let mut trunk = with_two_sent_mailboxes();
        let (fork, alone) = (copy_of(&trunk), copy_of(&trunk));
        let shared = command_of(1, &mut trunk, set(6, Some(Sent)));
        let applied = apply_shared_on_island(&alone.engine, Slot(3), &shared).unwrap();
        alone.engine.write(&applied.batch).unwrap();
        if is_applied {
            trunk.run(&shared);
            trunk.done(set(5, Some(Sent)));
        }
        if is_settled {
            let next = command_of(1, &mut trunk, set(2, None));
            trunk.run(&next);
        }
        let reader = crate::group::Reader::new(&trunk.engine);
        assert_eq!(reader.remembers(shared.op_id).unwrap(), !is_settled);
        let id = Island::of(&fork, 3).id();
        merge(
            &mut trunk,
            &crate::island::account_changes(id, 1, &fork.engine, &alone.engine, ANN).unwrap(),
        );
        let expected = if is_applied {
            [None, Some(Sent), None]
        } else {
            [None, None, Some(Sent)]
        };
        assert_eq!(uses(&trunk), expected);
    }
}

#[test]
fn a_use_that_older_nodes_cannot_decode_needs_its_level() {
    let levels = |special_use| {
        let (name, guid) = (name_of("Later"), mailbox(4));
        let create_account = MailboxOp::CreateAccount {
            account: ANN,
            inbox: INBOX,
            mailboxes: vec![(name.clone(), guid, Some(special_use))],
            quota_bytes: None,
        };
        let create_mailbox = MailboxOp::CreateMailbox {
            account: ANN,
            name,
            guid,
            special_use: Some(special_use),
        };
        [create_account, create_mailbox].map(|op| Op::Mailbox(op).level())
    };
    assert_eq!(levels(Trash), [1, 1]);
    for special_use in [SpecialUse::Snoozed, SpecialUse::Scheduled] {
        assert_eq!(levels(special_use), [feature_level::TIMED_MAILBOXES; 2]);
    }
}
