//! Writing, finding and verifying the files of snapshots.

use super::*;
use platform::{CallClass, Effect, FaultRule, FaultyDisk};

fn header(index: u64) -> Header {
    let last_log_id = Some(crate::types::log_id(1, index));
    Header {
        group: GroupId(3),
        incarnation: Incarnation(1),
        meta: SnapshotMeta {
            last_log_id,
            ..SnapshotMeta::default()
        },
    }
}

fn rows(count: u32) -> Vec<(Vec<u8>, Vec<u8>)> {
    (0..count)
        .map(|row| (row.to_be_bytes().to_vec(), vec![7; (row % 3000) as usize]))
        .collect()
}

fn write(disk: &Arc<FaultyDisk>, index: u64, count: u32) -> SnapshotFile {
    let mut writer = Writer::create(disk.clone(), header(index)).unwrap();
    writer.add(&rows(count)).unwrap();
    writer.seal().unwrap();
    let path = writer.publish().unwrap();
    verify(&**disk, &path).unwrap()
}

fn newest(disk: &FaultyDisk) -> Option<SnapshotFile> {
    let found = load_newest(disk, GroupId(3), Incarnation(1), None).unwrap();
    assert!(found.unread.is_none(), "{found:?}");
    found.newest
}

#[test]
fn a_snapshot_gives_back_its_rows_after_a_crash() {
    let disk = Arc::new(FaultyDisk::new());
    let written = write(&disk, 9, 2000);
    disk.crash_strictly();
    let loaded = newest(&disk).unwrap();
    assert_eq!(
        (loaded.length, loaded.hash, &loaded.header),
        (written.length, written.hash, &header(9))
    );
    let mut reader = RowReader::open(&loaded.path, loaded.file).unwrap();
    let mut seen = Vec::new();
    loop {
        let chunk = reader.next_rows(10_000).unwrap();
        if chunk.is_empty() {
            break;
        }
        seen.extend(chunk);
    }
    assert_eq!(seen, rows(2000));
    let other = load_newest(&*disk, GroupId(3), Incarnation(2), None).unwrap();
    assert!(other.newest.is_none() && other.unread.is_none());
}

#[test]
fn the_newest_whole_snapshot_counts_and_the_rest_goes() {
    let disk = Arc::new(FaultyDisk::new());
    write(&disk, 5, 3);
    write(&disk, 10, 3);
    write(&disk, 20, 3);
    std::mem::forget(Writer::create(disk.clone(), header(30)).unwrap());
    disk.flip_bit("snapshots/3-1-1-20.snap", 60, 2);
    let loaded = newest(&disk).unwrap();
    assert_eq!(loaded.path, "snapshots/3-1-1-10.snap");
    assert_eq!(disk.list(DIRECTORY).unwrap(), ["3-1-1-10.snap"]);
}

#[test]
fn a_large_snapshot_is_read_at_the_start_only_if_the_index_is_behind_it() {
    let disk = Arc::new(FaultyDisk::new());
    let written = write(&disk, 9, 2000);
    disk.flip_bit(&written.path, 1_000_000, 2);
    let load = |applied| load_newest(&*disk, GroupId(3), Incarnation(1), header(applied).meta.last_log_id);
    let loaded = load(9).unwrap().newest.unwrap();
    assert_eq!((loaded.length, loaded.hash), (written.length, written.hash));
    loaded.check_again();
    assert!(loaded.is_corrupt());
    assert!(load(8).unwrap().newest.is_none());
}

#[test]
fn a_snapshot_that_is_not_read_is_kept() {
    let disk = Arc::new(FaultyDisk::new());
    write(&disk, 10, 300);
    for class in [CallClass::Open, CallClass::Read] {
        disk.add_rule(FaultRule {
            path_prefix: DIRECTORY.to_owned(),
            classes: vec![class],
            times: Some(1),
            ..FaultRule::always(Effect::Eio)
        });
        let found = load_newest(&*disk, GroupId(3), Incarnation(1), None).unwrap();
        assert!(found.newest.is_none(), "{class:?}");
        assert_eq!(found.unread.unwrap().kind, DiskErrorKind::Other);
        assert_eq!(newest(&disk).unwrap().path, "snapshots/3-1-1-10.snap");
    }
    // An older one is found and kept beside it, and goes when the newer one is read again.
    write(&disk, 20, 3);
    disk.make_unreadable("snapshots/3-1-1-20.snap");
    let found = load_newest(&*disk, GroupId(3), Incarnation(1), None).unwrap();
    assert_eq!(found.newest.unwrap().path, "snapshots/3-1-1-10.snap");
    assert!(found.unread.is_some());
    assert_eq!(disk.list(DIRECTORY).unwrap(), ["3-1-1-10.snap", "3-1-1-20.snap"]);
}

#[test]
fn no_cut_or_changed_file_verifies() {
    let disk = Arc::new(FaultyDisk::new());
    let written = write(&disk, 5, 3);
    let file = disk.open(&written.path, OpenMode::Write).unwrap();
    let mut bytes = vec![0; usize::try_from(written.length).unwrap()];
    file.read_exact_at(0, &mut bytes).unwrap();
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        file.write_at(0, &changed).unwrap();
        assert!(verify(&*disk, &written.path).is_err(), "byte {at} changed");
    }
    file.write_at(0, &bytes).unwrap();
    assert!(verify(&*disk, &written.path).is_ok());
    file.set_len(written.length + 1).unwrap();
    assert!(verify(&*disk, &written.path).is_err());
    for length in 0..written.length {
        file.set_len(length).unwrap();
        assert!(verify(&*disk, &written.path).is_err(), "cut at {length}");
    }
}

#[test]
fn a_note_with_a_flipped_bit_is_none() {
    let (disk, group, life) = (FaultyDisk::new(), GroupId(3), Incarnation(1));
    assert_eq!(noted_behind(&disk, group, life).unwrap(), None);
    note_behind(&disk, group, life, 57).unwrap();
    assert_eq!(noted_behind(&disk, group, life).unwrap(), Some(Ok(57)));
    let path = behind_path(group, life);
    let length = disk.open(&path, OpenMode::Read).unwrap().len().unwrap();
    for (offset, bit) in (0..length).flat_map(|offset| (0..8).map(move |bit| (offset, bit))) {
        disk.flip_bit(&path, offset, bit);
        let noted = noted_behind(&disk, group, life).unwrap();
        assert!(matches!(noted, Some(Err(_))), "bit {bit} of octet {offset}: {noted:?}");
        disk.flip_bit(&path, offset, bit);
    }
}
