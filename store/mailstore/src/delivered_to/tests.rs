//! One blob, and a field of its own for each recipient.

use core_types::MailboxName;
use state::records::{Expected, MergePolicy, RecordChange};

use super::*;
use crate::load::SourceMessage;
use crate::testing::TestStore;
use crate::{DeliverTo, EnvelopeFrom, ReadAhead};

const PATH: &str = "Return-Path: <a@far.test>\r\n";
const REST: &str = "Received: by mx\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
    --b\r\nContent-Type: message/rfc822\r\n\r\nSubject: inner\r\n\r\none\r\n--b\r\n\r\ntwo";
const TO: [&str; 2] = ["alias@example.test", "user2+blind@example.test"];

fn expected(address: &str, rest: &str) -> Vec<u8> {
    format!("{PATH}Delivered-To: {address}\r\n{rest}").into_bytes()
}

/// Delivers to each account under its address, and returns the new rows.
async fn deliver(test: &TestStore, rest: &str, addresses: &[&str]) -> Vec<(AccountMail, MessageRow)> {
    let message = test.ingest(format!("{PATH}{rest}").as_bytes()).await;
    let to = Vec::from_iter(test.accounts.iter().zip(addresses).map(|(account, address)| DeliverTo {
        address: Address::parse(address).unwrap(),
        accounts: vec![account.clone()],
        foreign: Vec::new(),
        notify: 0,
        original: None,
    }));
    test.store.deliver(&message, &EnvelopeFrom::default(), &to, false).await;
    let mut rows = Vec::new();
    for to in &to {
        let mail = test.store.account(&to.accounts[0]);
        rows.push((mail.clone(), last(&mail).await));
    }
    rows
}

async fn last(mail: &AccountMail) -> MessageRow {
    let mut inbox = mail.select(&MailboxName::inbox()).await.unwrap().unwrap();
    inbox.messages.pop().unwrap()
}

async fn read(mail: &AccountMail, row: &MessageRow) -> Vec<u8> {
    let bytes = mail.open(row).await.unwrap().read_all(0..u64::MAX).await.unwrap();
    assert_eq!(bytes.len() as u64, row.size);
    bytes
}

#[tokio::test]
async fn every_way_to_read_shows_the_own_field() {
    let test = TestStore::new(2).await;
    for lines in [0, 2, 1100] {
        let rest = format!("{REST}{}", format!("{}\r\n", "0123456789".repeat(97)).repeat(lines));
        let copies = deliver(&test, &rest, &TO).await;
        assert_eq!(copies[0].1.blob, copies[1].1.blob);
        for ((mail, row), address) in copies.into_iter().zip(TO) {
            let (whole, rows) = (expected(address, &rest), [row.clone(), row.clone()]);
            assert_eq!(read(&mail, &row).await, whole);
            let (mut scanner, mut ahead) = (mime::Scanner::new(), ReadAhead::new(&mail, &rows));
            scanner.feed(&whole);
            let parts = scanner.finish().parts;
            assert_eq!(mail.structure(&row).await.unwrap().parts, parts);
            assert_eq!(ahead.structure(0).await.unwrap().parts, parts);
            let opened = [mail.open(&row).await.unwrap(), ahead.open(0).await.unwrap()];
            for bytes in opened.into_iter().chain(mail.read_ahead(row.guid).await) {
                for start in (0..100).chain(980..1060).chain([whole.len() - 3, whole.len() + 1]) {
                    let piece = bytes.read_all(start as u64..start as u64 + 9).await.unwrap();
                    assert_eq!(piece, whole[start.min(whole.len())..whole.len().min(start + 9)]);
                }
            }
        }
    }
}

#[tokio::test]
async fn only_received_mail_that_lacks_the_field_gets_it() {
    let test = TestStore::new(2).await;
    let rest = format!("Delivered-To: ALIAS@example.test\r\n{REST}");
    let copies = deliver(&test, &rest, &TO).await;
    assert_eq!(
        read(&copies[0].0, &copies[0].1).await,
        expected("ALIAS@example.test", REST)
    );
    assert_eq!(read(&copies[1].0, &copies[1].1).await, expected(TO[1], &rest));
    for (level, rest) in [(7, "Subject: report\r\n\r\nReceived: by mx\r\n"), (6, REST)] {
        test.groups.set_level(level);
        let (mail, row) = deliver(&test, rest, &TO).await.remove(0);
        assert_eq!(read(&mail, &row).await, format!("{PATH}{rest}").as_bytes());
    }
}

#[tokio::test]
async fn an_account_with_too_many_addresses_gets_its_own_blob() {
    let test = TestStore::new(1).await;
    let all = (0..10_000).map(|number| format!("user1+{number}@example.test"));
    let alike = all.filter(|address| delivered_to::record_change(address).key.name.starts_with('0'));
    let mut blobs = Vec::new();
    for address in alike.take(33) {
        let (mail, row) = deliver(&test, REST, &[&address]).await.remove(0);
        assert_eq!(read(&mail, &row).await, expected(&address, REST));
        blobs.push(row.blob);
    }
    assert!(blobs[0] == blobs[31] && blobs[0] != blobs[32]);
}

#[tokio::test]
async fn a_load_and_a_survivors_undelete_keep_the_bytes() {
    for level in [6, 7] {
        let test = TestStore::new(2).await;
        let (_, row) = deliver(&test, REST, &TO[..1]).await.remove(0);
        test.groups.set_level(level);
        let mail = test.store.account(&test.accounts[1]);
        let inbox = mail.mailbox_by_name(&MailboxName::inbox()).await.unwrap().unwrap();
        let source = SourceMessage {
            uid: None,
            guid: row.guid,
            email_id: row.email_id,
            internal_date: row.internal_date,
            save_date: None,
            flags: row.flags,
            uidl: None,
            thread: crate::load::SourceThread::Own,
            delivered_to: Some(TO[0].to_owned()),
            bytes: format!("{PATH}{REST}").into(),
        };
        mail.load_messages(inbox.guid, inbox.uid_validity, &[source])
            .await
            .unwrap();
        let loaded = last(&mail).await;
        assert_eq!(read(&mail, &loaded).await, expected(TO[0], REST));
        assert_eq!((loaded.blob, loaded.email_id) == (row.blob, row.email_id), level == 7);
        test.groups.set_level(7);
        assert!(mail.copy_deleted(&loaded, inbox.guid).await.unwrap());
        assert_eq!(read(&mail, &last(&mail).await).await, expected(TO[0], REST));
    }
}

#[tokio::test]
async fn a_message_stays_readable_without_its_record() {
    let test = TestStore::new(1).await;
    let (mail, row) = deliver(&test, REST, &TO).await.remove(0);
    let key = Key::in_id(row.email_id).unwrap().record();
    let change = RecordChange::delete(key, Expected::Any, MergePolicy::IslandWins);
    mail.change_records(vec![change]).await.unwrap();
    assert_eq!(read(&mail, &row).await, expected(&" ".repeat(TO[0].len()), REST));
}
