//! The SHA-256 hash of a message body in a canonical form (RFC 6376 3.4.3, 3.4.4), computed while it streams by.

use mail_auth::dkim::Canonicalization;
use ring::digest::{Context, Digest, SHA256};

/// Takes a body whose line ends are CRLF. Memory: one piece of input.
#[derive(Clone)]
pub(crate) struct BodyHash {
    digest: Context,
    is_relaxed: bool,
    /// Line ends that count only if text follows.
    line_ends: u64,
    /// White space that counts only if text follows in its line.
    has_blank: bool,
    has_text: bool,
}

impl BodyHash {
    pub(crate) fn new(form: Canonicalization) -> Self {
        Self {
            digest: Context::new(&SHA256),
            is_relaxed: form == Canonicalization::Relaxed,
            line_ends: 0,
            has_blank: false,
            has_text: false,
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        let mut out = Vec::with_capacity(bytes.len());
        let mut rest = bytes;
        while let Some(end) = memchr::memchr(b'\n', rest) {
            let (line, later) = rest.split_at(end);
            self.push_line(line, &mut out);
            self.line_ends += 1;
            self.has_blank = false;
            rest = later.get(1..).unwrap_or_default();
        }
        self.push_line(rest, &mut out);
        self.digest.update(&out);
    }

    /// The hash, if the body ends here.
    pub(crate) fn finish(&self) -> Digest {
        let mut digest = self.digest.clone();
        if self.has_text || !self.is_relaxed {
            digest.update(b"\r\n");
        }
        digest.finish()
    }

    /// Takes a line or a part of one.
    fn push_line(&mut self, line: &[u8], out: &mut Vec<u8>) {
        let mut rest = line.strip_suffix(b"\r").unwrap_or(line);
        while self.is_relaxed
            && let Some(end) = memchr::memchr2(b' ', b'\t', rest)
        {
            let (word, later) = rest.split_at(end);
            self.push_text(word, out);
            self.has_blank = true;
            rest = later.get(1..).unwrap_or_default();
        }
        self.push_text(rest, out);
    }

    fn push_text(&mut self, text: &[u8], out: &mut Vec<u8>) {
        if text.is_empty() {
            return;
        }
        while self.line_ends > 0 {
            self.line_ends -= 1;
            out.extend_from_slice(b"\r\n");
            // Empty lines of earlier pieces may be millions.
            if out.len() >= FLUSH_BYTES {
                self.digest.update(out);
                out.clear();
            }
        }
        if std::mem::take(&mut self.has_blank) {
            out.push(b' ');
        }
        out.extend_from_slice(text);
        self.has_text = true;
    }
}

const FLUSH_BYTES: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_canonical_forms_do_not_depend_on_where_a_piece_ends() {
        let gap = format!("a{}b|", "|".repeat(FLUSH_BYTES));
        // `|` stands for CRLF. The first row is the example of RFC 6376 3.4.5.
        for (body, simple, relaxed) in [
            (" C |D \t E|||", " C |D \t E|", " C|D E|"),
            ("", "|", ""),
            ("||", "|", ""),
            ("a", "a|", "a|"),
            ("a| |\t|", "a| |\t|", "a|"),
            ("|a| ||  b|", "|a| ||  b|", "|a||| b|"),
            (&gap, &gap, &gap),
        ] {
            for (form, expected) in [(Canonicalization::Simple, simple), (Canonicalization::Relaxed, relaxed)] {
                let expected = ring::digest::digest(&SHA256, expected.replace('|', "\r\n").as_bytes());
                for step in [1, 2, 3, usize::MAX] {
                    let mut hash = BodyHash::new(form);
                    let body = body.replace('|', "\r\n");
                    body.as_bytes().chunks(step).for_each(|piece| hash.push(piece));
                    assert_eq!(hash.finish().as_ref(), expected.as_ref(), "{body:?} {form:?} {step}");
                }
            }
        }
    }
}
