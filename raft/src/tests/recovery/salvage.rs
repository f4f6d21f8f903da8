//! Lost nodes that return after a recovery with a log that is corrupt, missing, purged or an old image.

use core_types::{AccountId, Address, BlobId, Domain, EmailId, Flags, MailboxGuid, MessageGuid};
use platform::ManualClock;
use state::command::{Delivery, DeliveryTarget, NewMessage, Receipts};
use state::records::{DirectoryChange, Expected, RecordKey, Scope};
use state::rows::{Credential, DirectoryAccountRow};
use state::{GroupOp, MailboxOp, Outcome};

use super::*;
use crate::log::GroupKey;
use crate::survivor::{GroupRouter, SALVAGED};
use consensus::Consensus;

/// An account that only the lost nodes know.
const BOB: AccountId = AccountId([0xB0; 16]);
/// An account from before, which is removed after the recovery.
const EVE: AccountId = AccountId([0xE0; 16]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    OldImage,
    CorruptLog,
    LostLog,
    LostLogAndIndex,
    LostAllButBlobs,
}

fn password() -> Credential {
    Credential::Password("hash".to_owned())
}

fn restriction() -> RecordKey {
    RecordKey::new("test", "restricted")
}

impl Site {
    async fn change_directory(&mut self, node: u64, op: Op) {
        let command = Command {
            op,
            ..self.cluster.command("", "")
        };
        let outcome = self
            .cluster
            .group(node)
            .propose(&command, TIMEOUT)
            .await
            .unwrap()
            .outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    /// Adds an account with one message.
    async fn add_account(&mut self, account: AccountId, address: &str) {
        let add = DirectoryOp::AddAccount {
            account,
            address: Address::parse(address).unwrap(),
            group: Some(MAIL),
            credential: password(),
            quota_bytes: None,
        };
        let restrict = DirectoryOp::ChangeRecords(vec![DirectoryChange {
            scope: Scope::Account(account),
            key: restriction(),
            expected: Expected::Absent,
            value: Some(vec![1]),
        }]);
        for op in [add, restrict, DirectoryOp::ActivateAccount { account }] {
            self.change_directory(1, Op::Directory(op)).await;
        }
        let create = MailboxOp::CreateAccount {
            account,
            inbox: MailboxGuid(account.0),
            mailboxes: vec![],
            quota_bytes: None,
        };
        self.done(1, Op::Mailbox(create)).await;
        let membership = self.faces[&1].membership(MAIL).unwrap();
        let delivery = Delivery {
            message: NewMessage {
                blob: BlobId([account.0[0]; 32]),
                size: 10,
                email_id: EmailId(account.0),
                internal_date: UnixMillis(1),
                structure: vec![1],
            },
            receipts: Receipts {
                incarnation: membership.incarnation,
                membership_index: membership.index,
                nodes: membership.voters,
                skipped: Vec::new(),
            },
            targets: vec![DeliveryTarget {
                account,
                guid: MessageGuid(account.0),
                mailbox: None,
                flags: Flags::default(),
            }],
            enforce_quota: false,
        };
        self.ask(1, Op::Mailbox(MailboxOp::Deliver(delivery))).await.unwrap();
    }

    /// Nodes 1 and 2 take messages 2 and 3 and the account [`BOB`] without node 3, and are lost. Node 3 recovers.
    async fn lose_two(damage: Damage) -> Self {
        let mut site = Self::start().await;
        site.crash(1).await;
        site.cluster.machines.get_mut(&1).unwrap().left = Some(Arc::default());
        site.boot(1).await;
        let found = DirectoryOp::FoundCluster {
            cluster: 1,
            ca_certificate: Vec::new(),
            ca_key: Vec::new(),
            site: SiteId(1),
            site_name: "home".to_owned(),
            mailbox_groups: MAIL.0,
        };
        let domain = Domain::parse("example.test").unwrap();
        site.change_directory(1, Op::Group(GroupOp::FeatureLevel { level: 2 }))
            .await;
        for op in [found, DirectoryOp::AddDomain { domain }] {
            site.change_directory(1, Op::Directory(op)).await;
        }
        site.add_account(EVE, "eve@example.test").await;
        site.deliver(1, 1).await.unwrap();
        site.until_following(&[1]).await;
        site.cluster.net.cut_off(3);
        tokio::time::sleep(Duration::from_secs(2)).await;
        site.add_account(BOB, "bob@example.test").await;
        for number in [2, 3] {
            site.deliver(1, number).await.unwrap();
        }
        let mut flips = Vec::new();
        for replica in site.cluster.running[&1].list() {
            replica.read_barrier(TIMEOUT).await.unwrap();
            let (group, incarnation) = (replica.group(), LIFE);
            flips.push(site.cluster.log(1).place_of(GroupKey { group, incarnation }, 4));
            if damage == Damage::LostLogAndIndex {
                replica.trigger_snapshot().await;
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        site.crash(1).await;
        site.crash(2).await;
        site.cluster.net.heal();
        let machine = site.cluster.machines.get_mut(&1).unwrap();
        match damage {
            Damage::OldImage => {}
            Damage::CorruptLog => {
                for (segment, offset) in flips {
                    machine.disk.flip_bit(&segment, offset + 50, 3);
                }
            }
            Damage::LostLog | Damage::LostLogAndIndex | Damage::LostAllButBlobs => {
                for segment in machine.disk.paths().iter().filter(|path| path.ends_with(".seg")) {
                    machine.disk.remove(segment).unwrap();
                }
                machine.left.take_if(|_| damage != Damage::LostLog);
            }
        }
        site.recover().await;
        site.done(3, Op::Mailbox(MailboxOp::RemoveAccount { account: EVE }))
            .await;
        site.change_directory(3, Op::Directory(DirectoryOp::RemoveAccount { account: EVE }))
            .await;
        site
    }

    /// Starts node 1 as a node does: repairs its replicas and merges what they had.
    async fn bring_back(&mut self, damage: Damage) {
        self.bring_back_without_merge(damage).await;
        self.hand_in(1).await;
    }

    async fn bring_back_without_merge(&mut self, damage: Damage) {
        let groups = self.cluster.boot_without_group(1);
        if damage == Damage::OldImage {
            groups.fence("an older image", 1).await.unwrap();
        }
        for (group, kind) in [(GROUP, MachineKind::Directory), (MAIL, MachineKind::Mailbox)] {
            let opened = groups.open_group(group, LIFE, kind).await;
            let Err(OpenError::NeedsRepair { reason, .. }) = opened else {
                panic!("{damage:?}: {opened:?}");
            };
            let ailing = FailedReplica {
                group,
                incarnation: LIFE,
                kind,
                reason,
            };
            groups.repair_group(&ailing, &[NodeId(3)]).await.unwrap();
        }
        let clock = Arc::new(ManualClock::new(UnixMillis(1_700_000_000_000)));
        let router = GroupRouter::new(groups, clock, &SeededEntropy::new(1));
        self.faces.insert(1, router.clone());
        self.add(&[1]).await;
        self.until_following(&[1]).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        for group in [GROUP, MAIL] {
            router.find_unlogged(group).await.unwrap();
        }
    }

    /// An account's directory entry, whether it is restricted, and how many messages it has.
    async fn account(&self, account: AccountId) -> (Option<DirectoryAccountRow>, bool, Option<u64>) {
        let groups: &(dyn Consensus + 'static) = &self.cluster.running[&3];
        let entry = groups.query(GROUP, |view| {
            let reader = state::directory::Reader::new(view);
            Ok((
                reader.account(account)?,
                reader.record(&Scope::Account(account), &restriction())?,
            ))
        });
        let (entry, record) = entry.await.unwrap();
        let mail = groups.query(MAIL, |view| state::mailbox::Reader::new(view).account(account));
        (
            entry,
            record.is_some(),
            mail.await.unwrap().map(|row| row.message_count),
        )
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_with_a_failed_log_merges_its_mail_and_accounts() {
    for damage in [
        Damage::OldImage,
        Damage::CorruptLog,
        Damage::LostLog,
        Damage::LostLogAndIndex,
    ] {
        let mut site = Site::lose_two(damage).await;
        site.bring_back(damage).await;
        assert_eq!(site.numbers(3).await, [1, 2, 3].into(), "{damage:?}");
        let (entry, is_restricted, messages) = site.account(BOB).await;
        let entry = entry.map(|row| (row.address.to_string(), row.credential, row.active));
        assert_eq!(
            entry,
            Some(("bob@example.test".to_owned(), password(), true)),
            "{damage:?}"
        );
        assert_eq!((is_restricted, messages), (true, Some(1)), "{damage:?}");
        assert_eq!(site.account(EVE).await, (None, false, None), "{damage:?}");
        // No blob is collected until those without a reference are saved.
        assert_eq!(site.faces[&1].unmerged_groups().await, 1, "{damage:?}");
        site.faces[&1].finish_salvage().await.unwrap();
        site.faces[&1].find_unlogged(MAIL).await.unwrap();
        assert_eq!(site.faces[&1].unmerged_groups().await, 0, "{damage:?}");
        assert!(site.cluster.running[&1].ended().is_empty() && site.cluster.log(1).damages().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_account_that_is_removed_stays_removed_when_another_lost_node_returns() {
    let mut site = Site::lose_two(Damage::CorruptLog).await;
    site.bring_back(Damage::CorruptLog).await;
    site.done(3, Op::Mailbox(MailboxOp::RemoveAccount { account: BOB }))
        .await;
    site.change_directory(3, Op::Directory(DirectoryOp::RemoveAccount { account: BOB }))
        .await;
    site.boot(2).await;
    site.add(&[2]).await;
    site.until_following(&[2]).await;
    assert_eq!(site.hand_in(2).await, 2);
    assert_eq!(site.account(BOB).await, (None, false, None));
}

#[tokio::test(start_paused = true)]
async fn an_adoption_that_was_interrupted_is_finished() {
    let mut site = Site::lose_two(Damage::CorruptLog).await;
    site.cluster.group(3).trigger_snapshot().await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let add = DirectoryOp::AddAccount {
        account: BOB,
        address: Address::parse("recovered-b0b0b0b0@example.test").unwrap(),
        group: Some(MAIL),
        credential: Credential::None,
        quota_bytes: None,
    };
    site.bring_back_without_merge(Damage::CorruptLog).await;
    let groups = site.cluster.running[&1].clone();
    let directory = groups.ended().into_iter().find(|key| key.group == GROUP).unwrap();
    site.faces[&1].merge_ended_replica(directory).await.unwrap();
    groups.forget(directory).await.unwrap();
    site.change_directory(1, Op::Directory(add)).await;
    site.hand_in(1).await;
    site.until_following(&[1]).await;
    let (entry, _, messages) = site.account(BOB).await;
    assert_eq!((entry.map(|row| row.active), messages), (Some(true), Some(1)));
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_with_nothing_but_blobs_keeps_them() {
    let mut site = Site::lose_two(Damage::LostAllButBlobs).await;
    site.bring_back(Damage::LostAllButBlobs).await;
    assert_eq!(site.numbers(3).await, [1].into());
    assert!(site.faces[&1].is_salvage_pending().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn without_proof_from_the_log_an_account_returns_under_a_new_address_and_without_a_password() {
    let mut site = Site::lose_two(Damage::CorruptLog).await;
    // Node 1 gets this snapshot instead of the log since the recovery.
    site.cluster.group(3).trigger_snapshot().await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    site.bring_back(Damage::CorruptLog).await;
    let (entry, _, messages) = site.account(BOB).await;
    let entry = entry.map(|row| (row.address.to_string(), row.credential, row.active));
    let address = "recovered-b0b0b0b0@example.test";
    assert_eq!(
        (entry, messages),
        (Some((address.to_owned(), Credential::None, true)), Some(1))
    );
    assert_eq!(site.account(EVE).await, (None, false, None));
    let disk = &site.cluster.machines[&1].disk;
    let note = disk.open(&format!("{SALVAGED}/account-{BOB}.txt"), core_types::OpenMode::Read);
    let mut text = vec![0; 4096];
    note.unwrap().read_at(0, &mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    assert!(
        text.contains("bob@example.test") && text.contains(&format!("account passwd {address}")),
        "{text}"
    );
}
