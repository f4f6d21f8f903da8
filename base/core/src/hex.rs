//! Hexadecimal text, on `data-encoding`.

use data_encoding::HEXLOWER_PERMISSIVE;

/// Encodes bytes in lower case.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    HEXLOWER_PERMISSIVE.encode(bytes)
}

/// Decodes pairs of digits in either case. `None` for anything else.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_case_is_written_and_either_case_is_read() {
        assert_eq!(encode(&[0x0a, 0xff]), "0aff");
        assert_eq!(decode("0AfF"), Some(vec![0x0a, 0xff]));
        for malformed in ["abc", "zz", "+a", "\u{e9}"] {
            assert_eq!(decode(malformed), None, "{malformed}");
        }
    }
}
