//! Bodies of MIME parts: what they contain, and their encoding in short 7-bit lines (RFC 2045 6.7, 6.8).

use super::{Filter, LINE_BYTES_MAX, UNKNOWN_CHARSET};

/// Characters of an encoded line.
const ENCODED_LINE_CHARS_MAX: usize = 76;

/// What a body contains.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) eight_bit: bool,
    pub(super) long_lines: bool,
    column: usize,
    /// The start of a UTF-8 sequence at the end of the last piece.
    incomplete: Vec<u8>,
    is_not_utf8: bool,
}

impl Contents {
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.eight_bit |= !bytes.is_ascii();
        for byte in bytes {
            self.column = if matches!(byte, b'\r' | b'\n') {
                0
            } else {
                self.column + 1
            };
            self.long_lines |= self.column > LINE_BYTES_MAX;
        }
        if self.eight_bit && !self.is_not_utf8 {
            let mut text = std::mem::take(&mut self.incomplete);
            text.extend_from_slice(bytes);
            match std::str::from_utf8(&text) {
                Ok(_) => {}
                Err(error) if error.error_len().is_none() => self.incomplete = text.split_off(error.valid_up_to()),
                Err(_) => self.is_not_utf8 = true,
            }
        }
    }

    /// The charset to declare if the part has no Content-Type; `None` for ASCII.
    pub(super) fn charset(&self) -> Option<&'static str> {
        let is_utf8 = !self.is_not_utf8 && self.incomplete.is_empty();
        self.eight_bit
            .then_some(if is_utf8 { "utf-8" } else { UNKNOWN_CHARSET })
    }
}

/// Encodes as quoted-printable, or repairs a body that claims to be so.
pub(super) struct QuotedPrintable {
    /// `=` begins an escape, and trailing white space is padding.
    is_encoded: bool,
    column: usize,
    /// White space that must be escaped if the line ends behind it.
    blank: Option<u8>,
}

impl QuotedPrintable {
    pub(super) const fn new(is_encoded: bool) -> Self {
        Self {
            is_encoded,
            column: 0,
            blank: None,
        }
    }

    fn put(&mut self, byte: u8, is_literal: bool, out: &mut Vec<u8>) {
        let width = if is_literal && byte != b'=' { 1 } else { 3 };
        let breaks = self.column + width >= ENCODED_LINE_CHARS_MAX;
        if breaks {
            out.extend_from_slice(b"=\r\n");
            self.column = 0;
        }
        // A soft line break must not create a line that looks like a delimiter.
        if is_literal && !(breaks && byte == b'-') {
            out.push(byte);
            self.column += 1;
        } else {
            push_hex(b'=', byte, out);
            self.column += 3;
        }
    }
}

impl Filter for QuotedPrintable {
    fn push(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        for &byte in bytes {
            if let Some(blank) = self.blank.take() {
                self.put(blank, byte != b'\r', out);
            }
            match byte {
                b'\r' | b'\n' => {
                    out.push(byte);
                    self.column = 0;
                }
                b' ' | b'\t' if !self.is_encoded => self.blank = Some(byte),
                b'=' => self.put(byte, self.is_encoded, out),
                _ => self.put(byte, matches!(byte, b'\t' | b' '..=b'~'), out),
            }
        }
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        if let Some(blank) = self.blank.take() {
            self.put(blank, false, out);
        }
    }
}

/// Breaks base64 into short lines, without the characters that decoders ignore.
#[derive(Default)]
pub(super) struct Base64Lines {
    column: usize,
}

impl Filter for Base64Lines {
    fn push(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        for &byte in bytes {
            if matches!(byte, b'\r' | b'\n') {
                out.push(byte);
                self.column = 0;
            } else if byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=') {
                if self.column == ENCODED_LINE_CHARS_MAX {
                    out.extend_from_slice(b"\r\n");
                    self.column = 0;
                }
                out.push(byte);
                self.column += 1;
            }
        }
    }
}

/// Appends `prefix` and two hexadecimal digits.
pub(super) fn push_hex(prefix: u8, byte: u8, out: &mut Vec<u8>) {
    let digit = |nibble: u8| if nibble < 10 { b'0' + nibble } else { b'A' + nibble - 10 };
    out.extend_from_slice(&[prefix, digit(byte >> 4), digit(byte & 15)]);
}
