//! A mailbox's list of keywords: dropping unused ones, and merging two full lists.

use std::ops::Range;

use core_types::Slot;
use core_types::limits::MESSAGES_PER_OP_MAX;

use super::recovery::{copy_of, merge};
use super::*;
use crate::apply::keywords::MERGED_KEYWORDS_MAX;
use crate::island::{self, IslandId};
use crate::rows::ChangeRow;

const FULL: Range<usize> = 0..KEYWORDS_PER_MAILBOX_MAX;

fn words(numbers: Range<usize>) -> Vec<Keyword> {
    numbers
        .map(|number| Keyword::parse(&format!("k{number:03}")).unwrap())
        .collect()
}

/// Gives a message these keywords and no others.
fn replace(number: u8, numbers: Range<usize>) -> MailboxOp {
    let keywords = words(numbers).into_iter().collect();
    MailboxOp::StoreFlags {
        account: ANN,
        mailbox: INBOX,
        messages: vec![message(number)],
        change: FlagChange::Replace,
        flags: Flags { system: 0, keywords },
        unchanged_since: None,
    }
}

fn inbox(group: &Group) -> crate::rows::MailboxRow {
    group.reader().mailbox(INBOX).unwrap().unwrap()
}

fn drop_keywords(numbers: Range<usize>, since: ModSeq) -> MailboxOp {
    MailboxOp::DropKeywords {
        account: ANN,
        mailbox: INBOX,
        keywords: words(numbers),
        since,
    }
}

/// Two messages without keywords, and a list that was filled at level 1.
fn full_of_unused(level: u32) -> Group {
    let mut group = Group::with_ann();
    group.deliver(1);
    group.deliver(2);
    group.ask(replace(1, FULL));
    group.ask(replace(1, 0..0));
    group.at_level(level)
}

/// Applies the ops on an island and merges it.
fn merge_island(trunk: &mut Group, number: u32, ops: Vec<MailboxOp>) {
    let (fork, mut alone) = (copy_of(trunk), copy_of(trunk));
    for op in ops {
        let command = alone.command(Op::Mailbox(op));
        let applied = apply_on_island(&alone.engine, Slot(3), &command).unwrap();
        assert!(!matches!(applied.outcome, Outcome::Refused(_)), "{applied:?}");
        alone.engine.write(&applied.batch).unwrap();
    }
    let id = IslandId {
        replica: NodeId(3),
        fork: 50,
        number,
    };
    merge(
        trunk,
        &island::account_changes(id, 9, &fork.engine, &alone.engine, ANN).unwrap(),
    );
}

/// On an island, makes room and gives message 1 these keywords. Returns those that it has after the merge.
fn replace_on_island(trunk: &mut Group, numbers: Range<usize>) -> Vec<Keyword> {
    let number = u32::try_from(numbers.start).unwrap();
    let drop = drop_keywords(0..numbers.start, inbox(trunk).highest_modseq);
    merge_island(trunk, number, vec![replace(1, 0..0), drop, replace(1, numbers)]);
    let (_, row) = trunk.reader().message_by_guid(ANN, message(1)).unwrap().unwrap();
    row.flags.keywords.into_iter().collect()
}

#[test]
fn dropping_makes_room_and_keeps_what_was_set_meanwhile() {
    let mut group = full_of_unused(3);
    let Outcome::Refused(refusal) = group.ask(replace(1, 300..301)) else {
        panic!()
    };
    assert!(refusal.may_be_keyword_limit() && !Refusal::Limit("UIDs".to_owned()).may_be_keyword_limit());
    let drop = drop_keywords(FULL, inbox(&group).highest_modseq);
    assert_eq!(Op::Mailbox(drop.clone()).level(), 3);
    group.ask(replace(2, 7..8));
    group.done(drop);
    group.ask(replace(1, 300..301));
    assert_eq!(inbox(&group).keywords, [words(7..8), words(300..301)].concat());
}

#[test]
fn dropping_is_refused_if_the_changes_since_cannot_be_checked() {
    let mut group = full_of_unused(3);
    let now = inbox(&group).highest_modseq;
    let ahead = group.ask(drop_keywords(FULL, ModSeq(now.0 + 1)));
    assert!(matches!(ahead, Outcome::Refused(Refusal::InUse(_))));
    for (count, left) in [(MESSAGES_PER_OP_MAX, 0), (MESSAGES_PER_OP_MAX + 1, FULL.end)] {
        let (mut group, mut batch) = (copy_of(&group), Batch::default());
        let vanished = store::encode(&ChangeRow::Vanished(message(9))).unwrap();
        for uid in (10..).take(count) {
            batch.put(keys::change(INBOX, ModSeq(now.0 + 1), Uid(uid)), vanished.clone());
        }
        group.engine.write(&batch).unwrap();
        group.ask(drop_keywords(FULL, now));
        assert_eq!(inbox(&group).keywords.len(), left);
    }
}

#[test]
fn from_level_3_unused_keywords_of_the_trunk_do_not_displace_the_islands() {
    let both = FULL.end..MERGED_KEYWORDS_MAX;
    assert_eq!(replace_on_island(&mut full_of_unused(2), both.clone()), []);
    let mut trunk = full_of_unused(3);
    assert_eq!(replace_on_island(&mut trunk, both.clone()), words(both));
    // Above the limit, the mailbox takes mail and known keywords.
    trunk.deliver(3);
    assert!(matches!(trunk.ask(replace(2, 0..1)), Outcome::Stored { .. }));
    assert!(matches!(
        trunk.ask(replace(2, 600..601)),
        Outcome::Refused(Refusal::Limit(_))
    ));
    assert_eq!(replace_on_island(&mut trunk, 600..601), []);
    assert_eq!(inbox(&trunk).keywords.len(), MERGED_KEYWORDS_MAX);
}
