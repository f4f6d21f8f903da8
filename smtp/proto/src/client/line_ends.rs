//! The last guard against SMTP smuggling through the client: no bare CR or LF leaves it (RFC 5321 2.3.8).
//!
//! Stored messages have none. Should one have, each becomes a space, which keeps the size that BDAT announces.

/// Replaces bare CRs and LFs, over any number of pieces.
#[derive(Debug, Default)]
pub(super) struct LineEnds {
    holds_cr: bool,
}

impl LineEnds {
    /// The next piece as it may leave. A CR at its end is held back.
    pub(super) fn push(&mut self, piece: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(piece.len() + 1);
        for &byte in piece {
            let after_cr = std::mem::replace(&mut self.holds_cr, byte == b'\r');
            if after_cr {
                out.push(if byte == b'\n' { b'\r' } else { b' ' });
            }
            match byte {
                b'\r' => {}
                b'\n' if !after_cr => out.push(b' '),
                _ => out.push(byte),
            }
        }
        out
    }

    /// What is left at the end of the message.
    pub(super) fn finish(&mut self) -> &'static [u8] {
        if std::mem::take(&mut self.holds_cr) { b" " } else { b"" }
    }
}
