//! Delivery plans whose mailbox name or keywords depend on the feature level.

use std::sync::Arc;

use async_trait::async_trait;
use core_types::limits::KEYWORDS_PER_MAILBOX_MAX;
use core_types::{Flags, Keyword, MailboxName};
use mailstore::testing::TestStore;
use mailstore::{DeliveryPlan, Filing, MailStore, PlanRequest, Planner, Verdict};
use state::command::FlagChange;
use state::rows::MessageRow;

struct FileInto(Filing);

#[async_trait]
impl Planner for FileInto {
    async fn plan(&self, _: &MailStore, _: PlanRequest<'_>) -> Verdict {
        Verdict::Ready(DeliveryPlan {
            copies: vec![self.0.clone()],
            ..DeliveryPlan::default()
        })
    }
}

fn keyword(word: &str) -> Flags {
    Flags {
        system: 0,
        keywords: Keyword::parse(word).into_iter().collect(),
    }
}

/// Delivers a message, and returns the last one of the mailbox.
async fn deliver(test: &TestStore, expected_in: &MailboxName) -> MessageRow {
    let account = test.accounts.first().unwrap();
    test.deliver(account, b"Subject: x\r\n\r\nx\r\n").await;
    let mail = test.store.account(account);
    let row = mail.mailbox_by_name(expected_in).await.unwrap().unwrap();
    mail.messages(row.guid, core_types::Uid(1), 9)
        .await
        .unwrap()
        .pop()
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn below_level_3_a_copy_for_a_name_with_a_wildcard_goes_to_inbox() {
    let (test, name) = (TestStore::new(1).await, MailboxName::parse("50% off").unwrap());
    let filing = Filing {
        name: name.clone(),
        create: true,
        ..Filing::default()
    };
    test.store.set_planner(Arc::new(FileInto(filing)));
    for (level, mailbox) in [(2, MailboxName::inbox()), (3, name)] {
        test.groups.set_level(level);
        assert_eq!(deliver(&test, &mailbox).await.uid.0, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn from_level_3_unused_keywords_do_not_cost_a_copy_its_own() {
    let (test, inbox) = (TestStore::new(1).await, MailboxName::inbox());
    let messages = [deliver(&test, &inbox).await.guid];
    let mail = test.store.account(&test.accounts[0]);
    let mailbox = mail.mailbox_by_name(&inbox).await.unwrap().unwrap().guid;
    for number in 0..KEYWORDS_PER_MAILBOX_MAX {
        let flags = keyword(&format!("k{number}"));
        mail.store_flags(mailbox, &messages, FlagChange::Replace, &flags)
            .await
            .unwrap();
    }
    let filing = Filing {
        flags: keyword("new"),
        ..Filing::default()
    };
    test.store.set_planner(Arc::new(FileInto(filing)));
    for (level, expected) in [(2, Flags::default()), (3, keyword("new"))] {
        test.groups.set_level(level);
        assert_eq!(deliver(&test, &inbox).await.flags, expected);
    }
}
