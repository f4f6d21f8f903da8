//! The formats against known answers, and the encrypted file against a plain model, also across crashes.

use std::sync::Arc;

use core_types::{Disk, DiskErrorKind, Entropy, File, OpenMode, hex};
use platform::{Effect, FaultRule, FaultyDisk, SeededEntropy};

use crate::xts::{Direction, Xts};
use crate::{Error, Key, decrypt, is_sealed, open_disk};

fn key(digit: &str) -> Key {
    Key::parse(&digit.repeat(64)).unwrap()
}

fn open(disk: &FaultyDisk, key: Option<&Key>) -> Result<Arc<dyn Disk>, Error> {
    open_disk(Arc::new(disk.clone()), key, Arc::new(SeededEntropy::new(1)))
}

fn encrypted() -> (FaultyDisk, Arc<dyn Disk>) {
    let stored = FaultyDisk::new();
    let disk = open(&stored, Some(&key("1"))).unwrap();
    (stored, disk)
}

fn create(disk: &dyn Disk, path: &str, bytes: &[u8]) -> Arc<dyn File> {
    let file = disk.open(path, OpenMode::CreateNew).unwrap();
    file.write_at(0, bytes).unwrap();
    file.sync_data().unwrap();
    disk.sync_dir("").unwrap();
    file
}

fn content(disk: &dyn Disk, path: &str) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

fn decrypted(key: &Key, mut stored: &[u8]) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    let length = decrypt(key, &mut stored, &mut plain)?;
    assert_eq!(length, plain.len() as u64);
    Ok(plain)
}

fn random(entropy: &dyn Entropy, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    entropy.fill(&mut bytes);
    bytes
}

fn write_model(model: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    model.resize(model.len().max(offset + bytes.len()), 0);
    model[offset..offset + bytes.len()].copy_from_slice(bytes);
}

/// The expected blocks come from OpenSSL.
#[test]
fn a_sector_is_standard_xts() {
    let cipher = Xts::new([1; 32], [2; 32]);
    let plain: Vec<u8> = (0..512).map(|at| at as u8).collect();
    let mut sector = plain.clone();
    cipher.apply(Direction::Encrypt, 255 * 512, &mut sector);
    assert_eq!(hex::encode(&sector[..16]), "e074b7eb2eb69e2a7ee22beb5ee6fdf7");
    assert_eq!(hex::encode(&sector[496..]), "7d9f542e99418d86fc2a10411a253385");
    cipher.apply(Direction::Decrypt, 255 * 512 + 48, &mut sector[48..]);
    assert_eq!(sector[48..], plain[48..]);
}

#[test]
fn the_formats_match_their_fixtures() {
    let (key, plain, fixtures) = (key("1"), b"Subject: a fixture\r\n", fixtures::v5!());
    let (stored, disk) = encrypted();
    create(&*disk, "file", plain);
    let file = fixtures.bytes("encryption", "file", || content(&stored, "file"));
    let object = fixtures.bytes("encryption", "object", || key.seal(&SeededEntropy::new(1), plain));
    let value = fixtures.bytes("encryption", "value", || key.seal_value(b"entry", plain));
    assert_eq!(decrypted(&key, &file).unwrap(), plain);
    assert_eq!(decrypted(&key, &object).unwrap(), plain);
    assert_eq!(key.open_value(b"entry", &value).unwrap(), plain);
    assert_eq!(key.seal_value(b"entry", plain), value);
}

#[test]
fn a_file_behaves_like_a_plain_one() {
    for seed in 0..40 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let (stored, disk) = encrypted();
        stored.add_rule(FaultRule::always(Effect::ShortRead).permille(200));
        // Both handles are open before the file has a header.
        let handles = [0, 1].map(|_| disk.open("file", OpenMode::CreateOrOpen).unwrap());
        let mut model = Vec::new();
        let scale = [40, 1500][seed as usize % 2];
        for _ in 0..100 {
            let file = &handles[entropy.below(2) as usize];
            let (offset, length) = (entropy.below(scale) as usize, 1 + entropy.below(scale) as usize);
            match entropy.below(4) {
                0 => {
                    file.set_len(offset as u64).unwrap();
                    model.resize(offset, 0);
                }
                kind => {
                    let offset = if kind == 1 { model.len() } else { offset };
                    let bytes = random(entropy, length);
                    let bytes = if entropy.below(5) == 0 { vec![0; length] } else { bytes };
                    file.write_at(offset as u64, &bytes).unwrap();
                    write_model(&mut model, offset, &bytes);
                }
            }
            assert_eq!(content(&*disk, "file"), model, "seed {seed}");
            let (offset, mut buffer) = (entropy.below(scale) as usize, vec![0; length]);
            let count = file.read_at(offset as u64, &mut buffer).unwrap();
            let rest = model.get(offset..).unwrap_or_default();
            assert_eq!(buffer[..count], rest[..rest.len().min(length)], "seed {seed}");
        }
        assert_eq!(decrypted(&key("1"), &content(&stored, "file")).unwrap(), model);
    }
}

#[test]
fn large_files_are_read_in_pieces() {
    for length in [256 * 1024 - 16, 256 * 1024, 512 * 1024 - 16, 512 * 1024 + 7] {
        let (stored, disk) = encrypted();
        let plain = random(&SeededEntropy::new(2), length);
        let mut rest = vec![0; length - 3];
        create(&*disk, "file", &plain).read_exact_at(3, &mut rest).unwrap();
        assert!(rest == plain[3..]);
        assert!(decrypted(&key("1"), &content(&stored, "file")).unwrap() == plain);
    }
}

/// The log tells a torn write from corruption by exactly this.
#[test]
fn a_torn_write_leaves_each_sector_old_or_new() {
    let mut torn = 0;
    for seed in 0..300 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let (stored, disk) = encrypted();
        let file = create(&*disk, "file", &[0; 8192]);
        let mut old = random(entropy, 1 + entropy.below(2000) as usize);
        file.write_at(0, &old).unwrap();
        file.sync_data().unwrap();
        let offset = old.len() - [0, old.len() / 2][seed as usize % 2];
        old.resize(8192, 0);
        let (mut new, bytes) = (old.clone(), random(entropy, 1 + entropy.below(3000) as usize));
        file.write_at(offset as u64, &bytes).unwrap();
        write_model(&mut new, offset, &bytes);
        stored.crash(seed);
        let left = content(&*disk, "file");
        assert_eq!(left.len(), 8192);
        for ((left, old), new) in left.chunks(512).zip(old.chunks(512)).zip(new.chunks(512)) {
            assert!(left == old || left == new, "seed {seed}");
        }
        torn += u32::from(left != old && left != new);
    }
    assert!(torn > 20, "only {torn} writes were torn");
}

#[test]
fn appends_keep_what_was_synced_through_crashes_and_a_full_disk() {
    for seed in 0..100 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let (stored, disk) = encrypted();
        drop(create(&*disk, "file", &[]));
        let mut synced = Vec::new();
        for round in 0..10 {
            let file = disk.open("file", OpenMode::Write).unwrap();
            let is_full = entropy.below(4) == 0;
            stored.set_capacity(is_full.then(|| stored.used_bytes() + entropy.below(900)));
            let mut end = synced.len() as u64;
            for _ in 0..3 {
                let bytes = random(entropy, 1 + entropy.below(700) as usize);
                if let Err(error) = file.write_at(end, &bytes) {
                    assert_eq!(error.kind, DiskErrorKind::Full);
                    break;
                }
                end += bytes.len() as u64;
            }
            stored.set_capacity(None);
            stored.crash(seed * 10 + round);
            let left = content(&*disk, "file");
            assert!(left.starts_with(&synced), "seed {seed}, round {round}");

            // Recover as a journal does: cut the tail off, and append.
            let file = disk.open("file", OpenMode::Write).unwrap();
            file.set_len(synced.len() as u64).unwrap();
            let bytes = random(entropy, 1 + entropy.below(40) as usize);
            file.write_at(synced.len() as u64, &bytes).unwrap();
            file.sync_data().unwrap();
            synced.extend(bytes);
            assert_eq!(content(&*disk, "file"), synced, "seed {seed}, round {round}");
        }
    }
}

#[test]
fn handles_under_two_names_write_into_the_same_block_concurrently() {
    let (_stored, disk) = encrypted();
    let first = create(&*disk, "before", &[0; 2]);
    disk.rename("before", "after").unwrap();
    let second = disk.open("after", OpenMode::Write).unwrap();
    std::thread::scope(|scope| {
        for (offset, file) in [(0, first), (1, second)] {
            scope.spawn(move || {
                for round in 0..20_000_u32 {
                    let mut read = [0];
                    file.write_at(offset, &[round as u8]).unwrap();
                    file.read_exact_at(offset, &mut read).unwrap();
                    assert_eq!(read, [round as u8]);
                }
            });
        }
    });
}

#[test]
fn equal_content_is_stored_differently_and_only_the_format_is_plain() {
    let (stored, disk) = encrypted();
    for path in ["a", "b", "format"] {
        create(&*disk, path, &[b'x'; 2048]);
    }
    let both = [&content(&stored, "a")[512..2560], &content(&stored, "b")[512..2560]].concat();
    let blocks: std::collections::BTreeSet<_> = both.chunks(16).collect();
    assert_eq!(blocks.len(), 256);
    assert_eq!(content(&stored, "format"), [b'x'; 2048]);
}

#[test]
fn corruption_costs_one_block_and_the_header_has_a_spare() {
    let (stored, disk) = encrypted();
    create(&*disk, "file", &[b'x'; 64]);
    stored.flip_bit("file", 20, 0);
    stored.flip_bit("file", 512 + 17, 0);
    let intact = || -> Vec<bool> {
        content(&*disk, "file")
            .chunks(16)
            .map(|block| block == [b'x'; 16])
            .collect()
    };
    assert_eq!(intact(), [true, false, true, true]);
    stored.flip_bit("file", 256 + 20, 0);
    assert_eq!(intact(), [false; 4]);
}

#[test]
fn a_directory_opens_only_with_the_key_that_it_has() {
    let (right, wrong) = (key("1"), key("2"));
    for path in ["identity", "joining.key", "manifest/0.tsv"] {
        let (stored, disk) = encrypted();
        disk.create_dir_all("manifest").unwrap();
        create(&*disk, path, b"content");
        assert!(matches!(open(&stored, None), Err(Error::KeyMissing(id)) if id == right.id()));
        assert!(matches!(open(&stored, Some(&wrong)), Err(Error::WrongKey { .. })));
        assert_eq!(content(&*open(&stored, Some(&right)).unwrap(), path), b"content");
    }
    let plain = FaultyDisk::new();
    create(&*open(&plain, None).unwrap(), "identity", b"content");
    assert_eq!(content(&plain, "identity"), b"content");
    assert!(matches!(open(&plain, Some(&right)), Err(Error::NotEncrypted)));
}

#[test]
fn a_file_of_another_key_is_neither_read_nor_overwritten() {
    let (stored, disk) = encrypted();
    create(&*disk, "file", b"content");
    let other = open(&stored, Some(&key("2"))).unwrap();
    let file = other.open("file", OpenMode::Write).unwrap();
    assert!(file.read_at(0, &mut [0]).is_err() && file.write_at(0, b"x").is_err());
    assert_eq!(content(&*disk, "file"), b"content");
}

#[test]
fn objects_and_values_are_authenticated() {
    let (right, wrong) = (key("1"), key("2"));
    let object = right.seal(&SeededEntropy::new(1), b"content");
    assert!(is_sealed(&object) && !is_sealed(b"content"));
    assert!(matches!(wrong.open(&object), Err(Error::WrongKey { .. })));
    assert!(matches!(decrypted(&right, b"content"), Err(Error::NotEncrypted)));
    for at in 0..object.len() {
        let mut changed = object.clone();
        changed[at] ^= 1;
        assert!(right.open(&changed).is_err() && right.open(&object[..at]).is_err());
    }
    let value = right.seal_value(b"entry", b"content");
    assert_eq!(right.open_value(b"other", &value), None);
    assert_eq!(wrong.open_value(b"entry", &value), None);
    assert_ne!(right.seal_value(b"entry", b"Content")[..16], value[..16]);
}

#[test]
fn a_key_file_is_read_as_editors_save_it() {
    let key = Key::generate(&SeededEntropy::new(3));
    let digits = key.to_text().trim().to_uppercase();
    for text in [key.to_text(), format!("\u{feff}# mx1\r\n\r\n {digits} \r\n")] {
        assert_eq!(Key::parse(&text).unwrap().id(), key.id());
    }
    for text in ["", "a password", &digits[1..], &digits.repeat(2)] {
        assert!(Key::parse(text).is_none(), "{text}");
    }
    assert!(!format!("{key:?}").to_uppercase().contains(&digits));
}
