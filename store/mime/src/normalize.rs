//! The form in which SEARCH compares a key with a text.
//!
//! Text is decomposed for compatibility, case folded in full and composed again, much like Unicode's `NFKC_Casefold`.
//! Invisible characters are dropped, a run of white space becomes one space, and the Turkish forms of I equal `i`.
//! Accents count: `u` is not found in `ü`. The result is UTF-8, at most eleven times as long as the input.

use std::iter::once;
use std::sync::LazyLock;

use memchr::memmem;
use unicode_normalization::char::{canonical_combining_class, decompose_compatible};
use unicode_normalization::{IsNormalized, UnicodeNormalization, is_nfc_quick};

/// Normalises a whole text.
#[must_use]
pub fn normalize(text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    Normalizer::default().push(text, true, &mut out);
    out
}

/// Normalises one text that comes in pieces.
#[derive(Debug, Default)]
pub struct Normalizer {
    /// The last characters, with which the next ones may combine.
    pending: String,
    after_space: bool,
}

impl Normalizer {
    /// Appends the normal form of the next piece to `out`. Its end is held back unless it is the `last`.
    pub fn push(&mut self, text: &str, last: bool, out: &mut Vec<u8>) {
        let mut joined = std::mem::take(&mut self.pending);
        let mut text = text;
        if !joined.is_empty() {
            joined.push_str(text);
            text = &joined;
        }
        if !last {
            let mut end = text.char_indices().rev().take(COMBINING_CHARS_MAX);
            if let Some((cut, _)) = end.find(|(_, char)| starts_sequence(*char)) {
                let (now, later) = text.split_at(cut);
                self.pending.push_str(later);
                text = now;
            }
        }
        self.push_single_spaced(&fold(text), out);
    }

    fn push_single_spaced(&mut self, text: &[u8], out: &mut Vec<u8>) {
        let Some(end) = text.last() else { return };
        let mut rest = if self.after_space { skip_spaces(text) } else { text };
        self.after_space = *end == b' ';
        while let Some(at) = TWO_SPACES.find(rest) {
            let (words, tail) = rest.split_at(at + 1);
            out.extend_from_slice(words);
            rest = skip_spaces(tail);
        }
        out.extend_from_slice(rest);
    }
}

/// After [`fold`], the space is the only white space.
fn skip_spaces(text: &[u8]) -> &[u8] {
    text.trim_ascii_start()
}

/// Everything but the joining of spaces. Runs of ASCII need no tables.
fn fold(text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        let ascii = encoding_rs::Encoding::ascii_valid_up_to(rest.as_bytes());
        let others = rest.bytes().skip(ascii).take_while(|byte| !byte.is_ascii()).count();
        let (run, tail) = rest.split_at(ascii + others);
        // The last ASCII character may combine with what follows it.
        let (plain, complex) = run.split_at(ascii.saturating_sub(usize::from(others > 0)));
        out.extend(plain.as_bytes().iter().map(|byte| match byte {
            b'\t'..=b'\r' => b' ',
            _ => byte.to_ascii_lowercase(),
        }));
        if complex.chars().all(is_simple_letter) {
            out.extend_from_slice(complex.to_lowercase().as_bytes());
        } else {
            fold_unicode(complex, &mut out);
        }
        rest = tail;
    }
    out
}

/// Common characters for which lower case is all there is to do: Latin-1, Cyrillic, kana, ideographs and Hangul.
fn is_simple_letter(char: char) -> bool {
    matches!(char, ' '..='~' | 'À'..='Þ' | 'à'..='ÿ' | 'Ѐ'..='џ' | 'ぁ'..='ゖ' | 'ァ'..='ヺ' | '一'..='\u{9fff}' | '가'..='힣')
}

fn fold_unicode(text: &str, out: &mut Vec<u8>) {
    let mut previous = ' ';
    let folded = text
        .chars()
        .filter(|char| !is_invisible(*char))
        .nfkd()
        // Upper case and then lower case is full case folding for every character but this one.
        .map(|char| if char == 'ẞ' { 'ß' } else { char })
        .flat_map(char::to_uppercase)
        .flat_map(char::to_lowercase)
        // The dot of `İ`.
        .filter(|char| (std::mem::replace(&mut previous, *char), *char) != ('i', '\u{307}'));
    for char in folded.nfc() {
        let char = if char.is_whitespace() { ' ' } else { char };
        out.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Whether the character never combines with the ones before it.
fn starts_sequence(char: char) -> bool {
    if char.is_ascii() {
        return true;
    }
    let mut first = None;
    decompose_compatible(char, |part| first = first.or(Some(part)));
    let first = first.unwrap_or(char);
    !is_invisible(char) && canonical_combining_class(first) == 0 && is_nfc_quick(once(first)) == IsNormalized::Yes
}

/// The soft hyphen, joiners, direction marks, variation selectors and the byte order mark.
fn is_invisible(char: char) -> bool {
    matches!(
        char,
        '\u{ad}'
            | '\u{34f}'
            | '\u{61c}'
            | '\u{180b}'..='\u{180f}'
            | '\u{200b}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{feff}'
            | '\u{e0100}'..='\u{e01ef}'
    )
}

static TWO_SPACES: LazyLock<memmem::Finder<'static>> = LazyLock::new(|| memmem::Finder::new("  "));

/// Characters that are held back. UAX #15 section 13 allows 30 combining characters in a row.
const COMBINING_CHARS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_reads_the_same_has_one_form_wherever_it_is_cut() {
        for (form, texts) in [
            (
                "grün",
                &["GRÜN", "gru\u{308}n", "GRU\u{308}N", "gr\u{ad}u\u{200d}\u{308}n"][..],
            ),
            ("strasse", &["Straße", "STRASSE", "STRAẞE", "ſtraße"]),
            ("οδοσ", &["ΟΔΟΣ", "οδος"]),
            ("diyarbakir", &["DİYARBAKIR", "Diyarbakır"]),
            ("office 12", &["O\u{fb03}ce\u{a0}１２", "ＯＦＦＩＣＥ\u{3000}12"]),
            ("ガス", &["ｶﾞｽ", "カ\u{3099}ス"]),
            ("한", &["\u{1112}\u{1161}\u{11ab}"]),
            ("ệ", &["e\u{323}\u{302}", "E\u{302}\u{323}", "Ê\u{323}"]),
            (" a b ", &["\ta\r\n\t b\r\n", "  A \u{200b} \u{2028}B \u{a0}"]),
        ] {
            for text in texts {
                assert_eq!(String::from_utf8(normalize(text)).unwrap(), form);
                let (mut normalizer, mut out) = (Normalizer::default(), Vec::new());
                for char in text.chars() {
                    normalizer.push(&char.to_string(), false, &mut out);
                }
                normalizer.push("", true, &mut out);
                assert_eq!(String::from_utf8(out).unwrap(), form, "{text} in pieces");
            }
        }
    }

    #[test]
    fn the_shortcut_for_simple_letters_changes_nothing() {
        for char in ('\0'..='\u{ffff}').filter(|char| is_simple_letter(*char)) {
            let (text, mut out) = (char.to_string(), Vec::new());
            fold_unicode(&text, &mut out);
            assert!(starts_sequence(char) && out == fold(&text), "{char}");
        }
    }

    #[test]
    fn endless_combining_marks_are_not_held_back() {
        let (mut normalizer, mut out) = (Normalizer::default(), Vec::new());
        normalizer.push("x", false, &mut out);
        for _ in 0..1000 {
            normalizer.push("\u{301}", false, &mut out);
            assert!(normalizer.pending.chars().count() <= COMBINING_CHARS_MAX);
        }
    }
}
