//! The packed layout against a plain engine.

use core_types::{Entropy, KvEngine};
use platform::SeededEntropy;
use state::MemoryEngine;

use super::*;

const LIVE: [u8; 10] = [1, 0, 0, 0, 2, 0, 0, 0, 1, 0x10];

fn message(uid: u32) -> Vec<u8> {
    [&LIVE[..], &[MESSAGES], &[7; 16], &uid.to_be_bytes()].concat()
}

fn change(modseq: u64, uid: u32) -> Vec<u8> {
    [
        &LIVE[..],
        &[CHANGES],
        &[7; 16],
        &modseq.to_be_bytes(),
        &uid.to_be_bytes(),
    ]
    .concat()
}

fn structure(blob: u8) -> Vec<u8> {
    [&LIVE[..], &[STRUCTURES], &[blob; 32]].concat()
}

fn write(stored: &MemoryEngine, batch: &Batch) {
    stored.write(&Packed(stored).pack(batch).unwrap()).unwrap();
}

/// Also keys that are too short or too long for their space, as the bounds of scans are, and keys of saves.
fn random_key(entropy: &dyn Entropy) -> Vec<u8> {
    let uid = 200 + entropy.below(100) as u32;
    let mut key = match entropy.below(5) {
        0 | 1 => message(uid),
        2 | 3 => change(entropy.below(2), uid),
        _ => structure(entropy.below(20) as u8),
    };
    match entropy.below(12) {
        0 => key.push(entropy.below(2) as u8),
        1 => key.truncate(key.len() - 1),
        2 => key.truncate(entropy.below(40) as usize),
        3 => key[9] = 0x20,
        _ => {}
    }
    key
}

fn scan(view: &dyn KvRead, from: &[u8], to: &[u8], is_back: bool, most: usize) -> Vec<[Vec<u8>; 2]> {
    let mut rows = Vec::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        rows.push([key.to_vec(), value.to_vec()]);
        rows.len() < most
    };
    match is_back {
        true => view.scan_back(from, to, visit).unwrap(),
        false => view.scan(from, to, visit).unwrap(),
    }
    rows
}

#[test]
fn reads_match_a_plain_engine_also_when_a_batch_is_repeated_after_a_part() {
    for seed in 0..10 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let (plain, stored) = (MemoryEngine::default(), MemoryEngine::default());
        let packed = Packed(&stored);
        for step in 0..150 {
            let (mut batch, mut part) = (Batch::default(), Batch::default());
            for _ in 0..entropy.below(40) {
                match entropy.below(seed % 3 + 2) {
                    0 => batch.put(random_key(entropy), vec![step; entropy.below(300) as usize]),
                    _ => batch.delete(random_key(entropy)),
                }
            }
            plain.write(&batch).unwrap();
            for (key, value) in packed.pack(&batch).unwrap().into_iter().take(entropy.below(5) as usize) {
                match value {
                    Some(value) => part.put(key, value),
                    None => part.delete(key),
                }
            }
            stored.write(&part).unwrap();
            write(&stored, &batch);
            for is_back in [false, true, false, true] {
                let (from, to, most) = (random_key(entropy), random_key(entropy), 1 << entropy.below(9));
                assert_eq!(packed.get(&from).unwrap(), plain.get(&from).unwrap());
                let [found, expected] =
                    [&packed as &dyn KvRead, &plain].map(|view| scan(view, &from, &to, is_back, most));
                assert_eq!(found, expected, "seed {seed}, step {step}");
            }
        }
        let mut batch = Batch::default();
        for (key, value) in plain.entries() {
            assert_eq!(packed.get(&key).unwrap(), Some(value));
            batch.delete(key);
        }
        write(&stored, &batch);
        assert!(stored.entries().is_empty());
    }
}

#[test]
fn rows_of_a_range_share_entries_and_structures_shrink() {
    let (stored, mut batch) = (MemoryEngine::default(), Batch::default());
    for uid in 0..1024 {
        batch.put(message(uid), [1; 110]);
        batch.put(change(9, uid), [1; 5]);
    }
    batch.put(structure(1), "text/plain ".repeat(100));
    write(&stored, &batch);
    assert_eq!(stored.entries().len(), 64 + 8 + 1);
    assert!(stored.entries()[&structure(1)].len() < 50);
}

#[test]
fn entries_keep_their_bytes() {
    let (stored, mut batch) = (MemoryEngine::default(), Batch::default());
    batch.put(message(0x112), "a");
    batch.put(message(0x11F), [b'b'; 130]);
    batch.put(change(1, 0xC1), "c");
    batch.put(structure(1), "d");
    write(&stored, &batch);
    let expected = [
        (
            message(0x110),
            [&b"\x01\x12\x01a\x01\x1F\x82\x01"[..], &[b'b'; 130]].concat(),
        ),
        (change(1, 0x80), b"\x01\xC1\x01c".to_vec()),
        (structure(1), b"\0d".to_vec()),
    ];
    assert_eq!(stored.entries(), BTreeMap::from(expected));
}

#[test]
fn invalid_entries_are_corruption() {
    for key in [message(0), structure(0)] {
        for value in [&[0xFF; 20][..], &[1], &[1, 0, 9, 0], &[0xFF, 0xFF, 0xFF, 0x7F, 0]] {
            let (stored, mut batch) = (MemoryEngine::default(), Batch::default());
            batch.put(key.as_slice(), value);
            stored.write(&batch).unwrap();
            let packed = Packed(&stored);
            assert!(matches!(packed.get(&key), Err(KvError::Damaged(_))), "{value:?}");
            let scanned = packed.scan(&[], &[0xFF], &mut |_, _| true);
            assert!(matches!(scanned, Err(KvError::Damaged(_))), "{value:?}");
        }
    }
}
