//! The transfer handlers on a mail store without other nodes.

use super::*;
use crate::testing::site;

const USER: &str = "user1@example.test";
const SOURCE: MailboxNumbers = MailboxNumbers {
    uid_validity: 77,
    uid_next: 1000,
    highest_modseq: 9,
};

fn user() -> Path<String> {
    Path(USER.to_owned())
}

async fn begun(context: &Context, name: &str) -> Result<LoadTarget, AdminError> {
    let request = LoadMailbox {
        name: name.to_owned(),
        special_use: None,
        guid: Some("07".repeat(16)),
        numbers: Some(SOURCE),
    };
    Ok(begin(State(context.clone()), user(), Body(request)).await?.0)
}

fn bytes_of(uid: u32) -> Vec<u8> {
    format!("Subject: {uid}\n\nbare line feeds and a NUL \0 stay").into_bytes()
}

fn body(target: &LoadTarget, uids: &[u32]) -> Vec<u8> {
    let message = |uid: &u32| LoadMessage {
        uid: Some(*uid),
        guid: format!("{uid:032x}"),
        internal_date: 1_000,
        flags: ["\\seen", "\\Recent", "two words", "$Label1"].map(str::to_owned).into(),
        uidl: Some(if *uid == 2 {
            "no\r\nid".to_owned()
        } else {
            format!("old-{uid}")
        }),
        ..LoadMessage::default()
    };
    let batch = LoadBatch {
        target: target.clone(),
        messages: uids.iter().map(message).collect(),
    };
    let mut body = Vec::new();
    Binary::push(&mut body, Some(&serde_json::to_vec(&batch).unwrap()));
    for uid in uids {
        Binary::push(&mut body, Some(&bytes_of(*uid)));
    }
    body
}

async fn loaded(context: &Context, body: Vec<u8>) -> Result<Vec<Loaded>, AdminError> {
    Ok(load(State(context.clone()), user(), body.into()).await?.0)
}

#[tokio::test]
async fn what_is_loaded_is_read_back_and_a_repeat_adds_nothing() {
    let (_test, context, _) = site().await;
    let before = contents(State(context.clone()), user()).await.unwrap().0;
    let target = begun(&context, "inbox").await.unwrap();
    assert!(target.keeps_uids && target.mailbox.uid_validity == 77);
    assert_eq!(loaded(&context, body(&target, &[1])).await.unwrap(), [Loaded::Added(1)]);
    let uids: Vec<u32> = (1..=200).collect();
    let results = loaded(&context, body(&target, &uids)).await.unwrap();
    assert!(
        results
            .into_iter()
            .eq([Loaded::Present].into_iter().chain((2..=200).map(Loaded::Added)))
    );

    let request = ListMessages {
        mailbox: target.mailbox.guid.clone(),
        after_uid: 1,
    };
    let page = list(State(context.clone()), user(), Body(request)).await.unwrap().0;
    let (second, last) = (&page.messages[0], &page.messages[198]);
    assert_eq!(
        (last.uid, last.uidl.as_str(), last.internal_date),
        (200, "old-200", 1_000)
    );
    assert_eq!(last.flags, ["\\Seen", "$Label1"]);
    assert_eq!((&second.uidl, page.more), (&second.guid, false));

    let blobs = vec![("00".repeat(32), 5), (last.blob.clone(), last.size)];
    let bodies = read(State(context.clone()), user(), Body(ReadMessages { blobs }))
        .await
        .unwrap();
    assert_eq!(
        Binary::split(&bodies, 2).unwrap(),
        [None, Some(bytes_of(200).as_slice())]
    );
    let after = contents(State(context), user()).await.unwrap().0;
    assert_ne!(after.records_stamp, before.records_stamp);
    let changed = after
        .mailboxes
        .iter()
        .filter(|mailbox| !before.mailboxes.contains(mailbox));
    assert!(changed.map(|mailbox| mailbox.messages).eq([200]));
}

#[tokio::test]
async fn a_mailbox_with_other_mail_gives_new_uids_and_a_taken_guid_is_replaced() {
    let (test, context, _) = site().await;
    test.deliver(&test.accounts[0], b"Subject: here\r\n\r\n").await;
    let target = begun(&context, "INBOX").await.unwrap();
    assert!(!target.keeps_uids);
    assert_eq!(
        loaded(&context, body(&target, &[40])).await.unwrap(),
        [Loaded::Added(2)]
    );
    assert_eq!(begun(&context, "a/b").await.unwrap().mailbox.guid, "07".repeat(16));
    assert_ne!(begun(&context, "c").await.unwrap().mailbox.guid, "07".repeat(16));
}

#[tokio::test]
async fn bad_requests_and_an_old_cluster_are_refused() {
    let (test, context, _) = site().await;
    let target = begun(&context, "a").await.unwrap();
    let whole = body(&target, &[1]);
    let without_bytes = whole[..whole.len() - bytes_of(1).len() - 4].to_vec();
    let too_many = body(&target, &(1..=257).collect::<Vec<_>>());
    for body in [Vec::new(), whole[..whole.len() - 1].to_vec(), without_bytes, too_many] {
        assert_eq!(loaded(&context, body).await.unwrap_err().kind, Kind::Usage);
    }
    assert!(begun(&context, "a\nb").await.unwrap_err().message.contains("a\\nb"));
    test.groups.set_level(4);
    assert!(
        begun(&context, "b")
            .await
            .unwrap_err()
            .message
            .contains("cluster upgrade")
    );
    assert!(
        loaded(&context, whole)
            .await
            .unwrap_err()
            .message
            .contains("cluster upgrade")
    );
}

#[tokio::test]
async fn a_listed_thread_is_kept_by_a_load_with_the_email_id() {
    let (test, context, _) = site().await;
    let level = state::GroupOp::FeatureLevel {
        level: state::FEATURE_LEVEL,
    };
    test.store
        .propose_group_op(test.accounts[0].group, level)
        .await
        .unwrap();
    let (target, kept) = (begun(&context, "inbox").await.unwrap(), "T0000000000000009".to_owned());
    // A restored message, an imported reply to it, and a reply that was backed up in its own thread.
    let messages = [(true, Some(kept.clone())), (false, None), (true, None)];
    let message = |(number, (is_restored, thread_id)): (usize, (bool, _))| LoadMessage {
        guid: format!("{number:032x}"),
        email_id: is_restored.then(|| format!("{number:032x}")),
        thread_id,
        ..LoadMessage::default()
    };
    let batch = LoadBatch {
        target: target.clone(),
        messages: messages.into_iter().enumerate().map(message).collect(),
    };
    let mut body = Vec::new();
    Binary::push(&mut body, Some(&serde_json::to_vec(&batch).unwrap()));
    for number in 0..3 {
        let text = format!("Message-ID: <{}@x>\r\nIn-Reply-To: <{number}@x>\r\n\r\n", number + 1);
        Binary::push(&mut body, Some(text.as_bytes()));
    }
    loaded(&context, body).await.unwrap();
    let request = ListMessages {
        mailbox: target.mailbox.guid,
        after_uid: 0,
    };
    let page = list(State(context), user(), Body(request)).await.unwrap().0;
    let threads = Vec::from_iter(page.messages.into_iter().map(|message| message.thread_id));
    assert_eq!(threads, [Some(kept.clone()), Some(kept), None]);
}
