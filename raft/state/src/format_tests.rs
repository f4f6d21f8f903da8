//! Format version 1: the bytes of ops, outcomes and rows, and what logs of that version replay to.
//!
//! A line of a log in `fixtures/v1/logs` has the mode of applying, the command in hex, the digest afterwards and, as
//! JSON, the outcome and the manifest lines. The digest covers keys, rows and the texts of refusals. Replicas that
//! disagree on it close, so a log that replays differently means that two versions cannot share a cluster.
//!
//! To add a log, write lines of a mode and a command as JSON or hex, and run the test with `EVERPOST_ADD_FIXTURES=1`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use core_types::{Incarnation, KvEngine, Slot, hex};
use fixtures::Fixtures;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::island::{self, IslandAccount};
use crate::keys::Space;
use crate::rows::{self, QueueEntry};
use crate::{Command, Effect, MachineKind, MemoryEngine, Outcome, digest, store};

const FIXTURES: Fixtures = fixtures::v1!();

fn row<T: Serialize + DeserializeOwned>(name: &str) {
    FIXTURES.check_with(
        &format!("rows/{name}"),
        |row: &T| store::encode(row).unwrap(),
        |bytes| store::decode(&[], bytes),
    );
}

#[test]
fn ops_and_outcomes_keep_their_bytes() {
    FIXTURES.check::<Command>("command", store::VERSION);
    FIXTURES.check::<Outcome>("outcome", store::VERSION);
}

#[test]
fn rows_of_every_group_keep_their_bytes() {
    row::<rows::GroupMetaRow>("01-meta");
    row::<digest::Digest>("02-digest");
    row::<rows::ReplicaRow>("04-replica");
    row::<rows::OpWindowRow>("05-op-window");
    row::<rows::OpRow>("06-op");
    row::<rows::RecoveryRow>("07-recovery");
    fixtures::v9!().check::<crate::history::TermRow>("rows/08-term", store::VERSION);
}

#[test]
fn rows_of_a_mailbox_group_keep_their_bytes() {
    row::<rows::AbsencesRow>("0e-absences");
    row::<rows::AbsenceCounts>("0f-uid-jump");
    row::<rows::AccountRow>("10-account");
    row::<rows::MailboxRow>("11-mailbox");
    row::<rows::MessageRow>("14-message");
    row::<rows::ChangeRow>("15-change");
    row::<rows::GuidRow>("16-guid");
    row::<rows::RetainedRow>("17-retained");
    row::<rows::DeletedMailboxRow>("18-deleted-mailbox");
    row::<rows::Prunable>("1e-prune");
    row::<rows::SubmissionRow>("1f-submission");
    row::<island::NoteRow>("20-island-mailbox");
    row::<rows::RecoveredRow>("24-recovered");
    row::<rows::LeavingRow>("27-leaving");
    row::<rows::ArrivingRow>("28-arriving");
    row::<island::SharedFlagsRow>("2a-island-flags");
    row::<island::SharedNameRow>("2b-island-name");
    row::<island::SharedSubscriptionRow>("2c-island-subscription");
    fixtures::v7!().check::<crate::ranges::FlagRangesRow>("rows/2d-flag-ranges", store::VERSION);
    fixtures::v7!().check::<island::SpecialUseRow>("rows/2e-island-special-use", store::VERSION);
    fixtures::v9!().check::<island::JournalHistory>("rows/2f-journal-history", store::VERSION);
    fixtures::v7!().check::<rows::ForkFlagsRow>("rows/34-fork-flags", store::VERSION);
    fixtures::v7!().check::<rows::ForkAccountRow>("rows/35-fork-account", store::VERSION);
    fixtures::v7!().check::<crate::threads::JoinedRow>("rows/3b-joined-thread", store::VERSION);
    fixtures::v9!().check::<crate::resync::ResyncRow>("rows/3e-resync", store::VERSION);
}

#[test]
fn both_versions_of_the_queue_row_keep_their_bytes() {
    FIXTURES.check_with(
        "rows/1b-queue",
        |entry: &QueueEntry| entry.to_row().unwrap(),
        |bytes| QueueEntry::from_row(&[], bytes),
    );
    FIXTURES.check_with(
        "rows/1b-queue-v1",
        |old: &rows::QueueEntryV1| QueueEntry::from(old.clone()).to_row().unwrap(),
        |bytes| store::decode(&[], bytes),
    );
    for (_, fixture) in FIXTURES.lines("rows/1b-queue-v1") {
        let bytes = hex::decode(fixture.split_once(' ').unwrap().0).unwrap();
        assert_eq!(QueueEntry::from_row(&[], &bytes).unwrap().to_row().unwrap(), bytes);
    }
}

#[test]
fn rows_of_the_directory_keep_their_bytes() {
    fixtures::v7!().check::<crate::directory::logins::LoginState>("rows/61-login-state", store::VERSION);
    row::<rows::ClusterRow>("40-cluster");
    row::<rows::SiteRow>("41-site");
    row::<rows::NodeRow>("42-node");
    row::<rows::GroupRow>("43-group");
    row::<rows::DomainRow>("44-domain");
    row::<rows::DirectoryAccountRow>("45-account");
    row::<rows::AliasRow>("47-alias");
    row::<rows::JoinTokenRow>("48-join-token");
    row::<rows::NodeDuty>("4a-node-duty");
    row::<rows::RemovedNodeRow>("4b-removed-node");
    row::<rows::Forwarding>("4d-forwarding");
    row::<rows::ListRow>("4e-list");
    row::<rows::RecoveredGroupRow>("50-recovered-group");
    row::<rows::FoundingRow>("51-founding");
    row::<rows::RemovedSiteRow>("52-removed-site");
    row::<rows::UplinksRow>("53-uplinks");
    row::<rows::RelocationRow>("54-relocation");
    row::<rows::SealKeyRow>("55-seal-key");
    row::<rows::ExitsRow>("56-exits");
    row::<rows::InletsRow>("57-inlets");
    row::<rows::MirrorRow>("58-mirror");
}

#[test]
fn an_island_account_keeps_its_bytes() {
    FIXTURES.check_with(
        "island-account",
        |account: &IslandAccount| account.encode().unwrap(),
        IslandAccount::decode,
    );
    fixtures::v7!().check_with(
        "island-account-with-origin",
        |(account, origin): &(IslandAccount, island::ReplicaOrigin)| {
            let mut account = account.clone();
            account.origin = Some(origin.clone());
            account.encode().unwrap()
        },
        |bytes| IslandAccount::decode(bytes).map(|account| (account.clone(), account.origin.unwrap())),
    );
    fixtures::v7!().check_with(
        "island-account-with-special-uses",
        |(account, mailbox, note): &(IslandAccount, core_types::MailboxGuid, island::SpecialUseRow)| {
            let mut account = account.clone();
            account.special_uses.insert(*mailbox, *note);
            account.encode().unwrap()
        },
        |bytes| {
            IslandAccount::decode(bytes).map(|mut account| {
                let (mailbox, note) = account.special_uses.pop_first().unwrap();
                (account, mailbox, note)
            })
        },
    );
}

#[test]
fn records_keep_their_bytes() {
    let fixtures = fixtures::v2!();
    fixtures.check::<rows::RecordHeadRow>("rows/30-record-head", store::VERSION);
    fixtures.check::<rows::RecordRow>("rows/31-record", store::VERSION);
    fixtures.check::<crate::records::RecordKey>("rows/32-record-change", store::VERSION);
    fixtures.check::<rows::RecordScopeRow>("rows/60-record-scope", store::VERSION);
    fixtures.check::<rows::DirectoryRecordRow>("rows/61-directory-record", store::VERSION);
    fixtures.check_with(
        "island-account-with-records",
        |(account, records): &(IslandAccount, island::IslandRecords)| {
            let (mut account, records) = (account.clone(), records.clone());
            account.records = Some(records);
            account.encode().unwrap()
        },
        |bytes| IslandAccount::decode(bytes).map(|account| (account.clone(), account.records.unwrap())),
    );
}

/// Applies one line of a log and returns the outcome and the manifest lines as JSON.
fn apply_line(engine: &MemoryEngine, kind: MachineKind, mode: &str, bytes: &[u8]) -> String {
    let (mode, number) = mode.split_once(':').unwrap_or((mode, "0"));
    if mode == "recover" {
        let row = store::decode(&[], bytes).unwrap();
        let batch = crate::recover(engine, kind, Incarnation(number.parse().unwrap()), &row);
        engine.write(&batch.unwrap()).unwrap();
        return "-".to_owned();
    }
    let (slot, command) = (Slot(number.parse().unwrap()), store::decode(&[], bytes).unwrap());
    let applied = match mode {
        "trunk" => crate::apply(engine, kind, &command),
        "island" => crate::apply_on_island(engine, slot, &command),
        "shared-island" => crate::apply_shared_on_island(engine, slot, &command),
        "tail" => crate::apply_tail(engine, kind, slot, &command),
        _ => panic!("unknown mode {mode}"),
    };
    let applied = applied.unwrap();
    engine.write(&applied.batch).unwrap();
    let manifest = applied.effects.iter().filter_map(|effect| match effect {
        Effect::Manifest(entry) => Some(&entry.line),
        _ => None,
    });
    serde_json::to_string(&(&applied.outcome, manifest.collect::<Vec<_>>())).unwrap()
}

/// Replays a log and notes the key spaces that it fills.
fn replay(path: &Path, kind: MachineKind, spaces: &mut BTreeSet<u8>) {
    let (engine, log) = (MemoryEngine::default(), fs::read_to_string(path).unwrap());
    let mut replayed = String::new();
    for (line, number) in log.lines().zip(1..) {
        let (mode, rest) = line.split_once(' ').unwrap();
        let is_json = rest.starts_with('{');
        let is_draft = (is_json || !rest.contains(' ')) && fixtures::is_adding();
        let bytes = if is_json {
            store::encode(&serde_json::from_str::<Command>(rest).unwrap()).unwrap()
        } else {
            hex::decode(rest.split(' ').next().unwrap()).unwrap()
        };
        let outcome = apply_line(&engine, kind, mode, &bytes);
        let digest = digest::stored(&engine).unwrap().map(u64::to_le_bytes);
        let found = format!(
            "{mode} {} {} {outcome}",
            hex::encode(&bytes),
            hex::encode(digest.as_flattened())
        );
        if !is_draft {
            assert_eq!(found, line, "{}:{number} replays differently", path.display());
        }
        replayed.extend([&found, "\n"]);
        spaces.extend(engine.entries().keys().map(|key| key[0]));
    }
    assert_eq!(digest::recomputed(&engine).unwrap(), digest::stored(&engine).unwrap());
    if fixtures::is_adding() && replayed != log {
        fs::write(path, replayed).unwrap();
    }
}

#[test]
fn logs_replay_to_their_digests_and_fill_every_key_space() {
    let mut spaces = BTreeSet::new();
    for (directory, kind) in [("mailbox", MachineKind::Mailbox), ("directory", MachineKind::Directory)] {
        for file in fs::read_dir(format!("{}/logs/{directory}", FIXTURES.0)).unwrap() {
            replay(&file.unwrap().path(), kind, &mut spaces);
        }
    }
    let expected = [
        Space::Meta as u8..=Space::Recovery as u8,
        Space::Account as u8..=Space::IslandSubscription as u8,
        Space::Cluster as u8..=Space::DomainHome as u8,
    ];
    assert_eq!(spaces, expected.into_iter().flatten().collect());
}

#[test]
fn logs_of_records_replay_to_their_digests() {
    let mut spaces = BTreeSet::new();
    for (log, kind) in [
        ("mailbox/records-trunk", MachineKind::Mailbox),
        ("mailbox/records-island", MachineKind::Mailbox),
        ("directory/records", MachineKind::Directory),
    ] {
        let path = format!("{}/logs/{log}.txt", fixtures::v2!().0);
        replay(Path::new(&path), kind, &mut spaces);
    }
    let expected = [
        Space::RecordHead,
        Space::Record,
        Space::RecordChange,
        Space::RecordScope,
        Space::DirectoryRecord,
    ];
    assert!(expected.iter().all(|space| spaces.contains(&(*space as u8))));
}

#[test]
fn the_log_of_level_3_replays_to_its_digests() {
    let (path, mut spaces) = (
        format!("{}/logs/mailbox/keywords.txt", fixtures::v3!().0),
        BTreeSet::new(),
    );
    replay(Path::new(&path), MachineKind::Mailbox, &mut spaces);
    assert!(spaces.contains(&(Space::IslandFlags as u8)));
}

#[test]
fn the_log_of_level_4_replays_to_its_digests() {
    let (path, mut spaces) = (
        format!("{}/logs/mailbox/append.txt", fixtures::v4!().0),
        BTreeSet::new(),
    );
    replay(Path::new(&path), MachineKind::Mailbox, &mut spaces);
    assert!(spaces.contains(&(Space::Retained as u8)) && spaces.contains(&(Space::IslandFlags as u8)));
}

#[test]
fn the_log_of_a_load_replays_to_its_digests() {
    let (path, mut spaces) = (format!("{}/logs/mailbox/load.txt", fixtures::v5!().0), BTreeSet::new());
    replay(Path::new(&path), MachineKind::Mailbox, &mut spaces);
    assert!(spaces.contains(&(Space::Load as u8)));
}

#[test]
fn the_logs_of_level_7_replay_to_their_digests() {
    let mut spaces = BTreeSet::new();
    for (log, kind) in [("mailbox", MachineKind::Mailbox), ("directory", MachineKind::Directory)] {
        let path = format!("{}/logs/{log}.txt", fixtures::v7!().0);
        replay(Path::new(&path), kind, &mut spaces);
    }
    for space in [
        Space::FlagRanges,
        Space::IslandSpecialUse,
        Space::ForkFlags,
        Space::ThreadLinks,
        Space::JoinedThread,
        Space::JoinedBlob,
        Space::UnlinkedAccount,
        Space::DirectoryRecord,
    ] {
        assert!(spaces.contains(&(space as u8)), "no row in space {:X}", space as u8);
    }
}
