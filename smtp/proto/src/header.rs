//! Counts the octets and the Received fields (RFC 5321 6.3) of a header block while it streams by.
//!
//! Eats the stored form (CRLF only). Memory: a few counters. Not here: the meaning of any field.

/// Where the scan is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum At {
    LineStart,
    Name,
    /// White space between name and colon (RFC 5322 4.5.3, obsolete).
    NameSpace,
    Rest,
    /// Behind the header block.
    Body,
}

/// The counters.
#[derive(Debug)]
pub(crate) struct HeaderScan {
    at: At,
    has_field: bool,
    /// The line starts like an mbox `From ` line, quoted or not.
    may_be_mbox: bool,
    name_bytes: usize,
    name_is_received: bool,
    /// Octets of the header block so far.
    pub(crate) bytes: usize,
    /// Received fields so far.
    pub(crate) received_count: usize,
}

const RECEIVED: &[u8] = b"received";

impl HeaderScan {
    pub(crate) const fn new() -> Self {
        Self {
            at: At::LineStart,
            has_field: false,
            may_be_mbox: false,
            name_bytes: 0,
            name_is_received: true,
            bytes: 0,
            received_count: 0,
        }
    }

    /// Scans the next octets of the message.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if self.at == At::Body {
                return;
            }
            self.bytes += 1;
            self.push_byte(byte);
        }
    }

    fn push_byte(&mut self, byte: u8) {
        match (self.at, byte) {
            (At::LineStart, b'\r') => self.at = At::Body,
            (At::LineStart, b' ' | b'\t') => self.at = At::Rest,
            // A byte order mark.
            (At::LineStart, 0xEF | 0xBB | 0xBF) if !self.has_field => {}
            (At::LineStart, _) => {
                self.may_be_mbox = matches!(byte, b'F' | b'>');
                self.at = At::Name;
                self.name_bytes = 0;
                self.name_is_received = true;
                self.push_name(byte);
            }
            (At::Name, _) => self.push_name(byte),
            (At::NameSpace, b' ' | b'\t') => {}
            (At::NameSpace, b':') => self.end_name(),
            (At::NameSpace, _) => self.no_field(),
            (At::Rest, b'\n') => self.at = At::LineStart,
            (At::Rest | At::Body, _) => {}
        }
    }

    fn push_name(&mut self, byte: u8) {
        match byte {
            b':' if self.name_bytes > 0 => self.end_name(),
            b' ' | b'\t' if self.name_bytes > 0 => self.at = At::NameSpace,
            b'!'..=b'9' | b';'..=b'~' => {
                self.name_is_received &= RECEIVED.get(self.name_bytes) == Some(&byte.to_ascii_lowercase());
                self.name_bytes += 1;
            }
            _ => self.no_field(),
        }
    }

    fn end_name(&mut self) {
        if self.name_is_received && self.name_bytes == RECEIVED.len() {
            self.received_count += 1;
        }
        self.has_field = true;
        self.at = At::Rest;
    }

    /// This line is no field. Before the first field that means there is no header, except for mbox lines: the server
    /// keeps the header open behind any number of those, so the limits must apply there.
    fn no_field(&mut self) {
        let is_in_header = self.has_field || self.may_be_mbox;
        self.at = if is_in_header { At::Rest } else { At::Body };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(text: &str) -> (usize, usize) {
        let mut header = HeaderScan::new();
        for byte in text.bytes() {
            header.push(&[byte]);
        }
        (header.bytes, header.received_count)
    }

    #[test]
    fn received_fields_are_counted_in_the_header_only() {
        assert_eq!(
            scan("Received: a\r\n received: b\r\nRECEIVED : c\r\nReceived-X: d\r\n\r\nReceived: e\r\n").1,
            2
        );
        assert_eq!(scan("A: b\r\nnothing\r\nReceived:\r\n\r\n").1, 1);
    }

    #[test]
    fn the_block_ends_at_the_empty_line() {
        assert_eq!(scan("A: b\r\n\r\nbody").0, 7);
    }

    #[test]
    fn mbox_lines_and_byte_order_marks_do_not_hide_the_header() {
        for lead in [
            "From a Mon Jan  5 03:00:00 2026\r\n",
            "\u{feff}A: b\r\n c\r\n",
            "From a\r\n>From b\r\n",
            "From a\r\n\u{feff}A: b\r\n",
            "\u{feff}A: b\r\nbadly folded\r\n",
            "\u{feff}",
        ] {
            let header = format!("{lead}Received: x\r\n");
            assert_eq!(scan(&header), (header.len(), 1), "{lead:?}");
        }
        assert_eq!(scan("hello\r\nworld\r\nReceived: x\r\n"), (6, 0));
    }
}
