//! The seed model: weights of English words that ship with the server. `bench/spam_seed.py` makes them.
//!
//! It is a logistic regression on the text alone, since the header fields of its corpus say nothing about today's mail.
//! It never lowers a score: anybody can read which words would.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::features::Hash;
use crate::message::Message;
use crate::table::Table;

/// How many words of a message count, as in training.
const WORDS_MAX: usize = 400;
/// With fewer known words, a text is too short or in another language.
const KNOWN_MIN: usize = 15;
/// The log odds from which a text without suspicious wording scores, in hundredths.
const MARGIN: f32 = 100.0;
/// The highest score in tenths: for a letter with suspicious wording, and for other mail. The corpus has few legitimate
/// offers and notifications, so the model takes many of them for spam.
const SUSPECT_TENTHS_MAX: f32 = 35.0;
const OTHER_TENTHS_MAX: f32 = 15.0;

/// Words with their weights in hundredths.
static WEIGHTS: LazyLock<Table<i32>> = LazyLock::new(|| {
    let lines = include_str!("../seed/weights.txt").lines();
    let parse = |line: &str| {
        let (word, weight) = line.split_once(' ')?;
        Some((Hash::of(word), weight.parse().ok()?))
    };
    Table::new(lines.filter_map(parse).collect())
});

/// The score in tenths.
pub(crate) fn score(message: &Message<'_>, words: &[Hash], is_suspect: bool) -> u8 {
    let find = |word: &Hash| Some((*word, *WEIGHTS.get(*word).next()?));
    let found: Vec<_> = words.iter().take(WORDS_MAX).filter_map(find).collect();
    let is_english = 2 * found.len() >= words.len().min(WORDS_MAX);
    let known = BTreeSet::from_iter(found);
    if known.len() < KNOWN_MIN || !is_english {
        return 0;
    }
    let log_odds = known.iter().map(|(_, weight)| weight).sum::<i32>() as f32 / (known.len() as f32).sqrt();
    let (margin, max) = if is_suspect && message.is_letter() {
        (0.0, SUSPECT_TENTHS_MAX)
    } else {
        (MARGIN, OTHER_TENTHS_MAX)
    };
    ((log_odds - margin) / 10.0).clamp(0.0, max) as u8
}
