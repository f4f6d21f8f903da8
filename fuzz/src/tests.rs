//! Runs the targets on their seeds, and on mutations that are the same in every run.

use std::panic::{UnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use core_types::testing::Random;

use crate::TARGETS;

#[test]
fn every_seed_keeps_the_properties() {
    for (name, target) in TARGETS {
        for seed in seeds(name) {
            showing_input(name, &seed, || target(&seed));
        }
    }
}

#[test]
fn every_seed_and_dictionary_has_a_target() {
    for path in [files("seeds"), files("dictionaries")].concat() {
        assert!(
            TARGETS.iter().any(|(name, _)| path.file_stem().unwrap() == *name),
            "{path:?}"
        );
    }
}

/// `FUZZ_ROUNDS` replaces `rounds`.
pub(crate) fn check_mutations(name: &str, rounds: usize, target: fn(&[u8]) -> bool) {
    let rounds = std::env::var("FUZZ_ROUNDS").map_or(rounds, |text| text.parse().unwrap());
    let (seeds, words) = (seeds(name), dictionary(name));
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let (mut random, mut accepted) = (Random::new(0), 0);
    for mut data in seeds.iter().cycle().take(rounds).cloned() {
        for _ in 0..=random.below(3) {
            random.mutate(&mut data, &words);
        }
        accepted += usize::from(showing_input(name, &data, || target(&data)));
    }
    // Most properties say nothing about input that is refused.
    assert!(
        (rounds / 20..rounds).contains(&accepted),
        "{name} accepted {accepted} of {rounds} inputs"
    );
}

fn showing_input<T>(name: &str, data: &[u8], run: impl FnOnce() -> T + UnwindSafe) -> T {
    catch_unwind(run).unwrap_or_else(|_| panic!("{name} fails on b\"{}\"", data.escape_ascii()))
}

fn seeds(name: &str) -> Vec<Vec<u8>> {
    files(&format!("seeds/{name}"))
        .iter()
        .map(|path| std::fs::read(path).unwrap())
        .collect()
}

/// Reads libFuzzer's format: one quoted word per line. Of its escapes, only `\xNN` is understood.
fn dictionary(name: &str) -> Vec<Vec<u8>> {
    let text = std::fs::read_to_string(format!("{ROOT}/dictionaries/{name}.dict")).unwrap_or_default();
    let word = |line: &str| {
        let mut pieces = line.trim_matches('"').split("\\x");
        let mut word = pieces.next().unwrap().as_bytes().to_vec();
        for piece in pieces {
            word.push(u8::from_str_radix(&piece[..2], 16).unwrap());
            word.extend(piece.bytes().skip(2));
        }
        word
    };
    text.lines().map(word).collect()
}

fn files(folder: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(Path::new(ROOT).join(folder)).into_iter().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
