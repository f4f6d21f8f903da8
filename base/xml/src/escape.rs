//! Escaping. XML output has U+FFFD for each character that XML forbids, or one value would spoil a whole document.

/// Escapes text for XML character data or for an attribute's value in double quotes.
pub fn escape(text: &str) -> String {
    escape_for(Context::Attribute, text)
}

/// Escapes XML character data only. Quotes, tabs and LF stay as they are.
pub fn escape_text(text: &str) -> String {
    escape_for(Context::Text, text)
}

/// Escapes text for HTML content or for an attribute's value in double quotes.
pub fn escape_html(text: &str) -> String {
    escape_for(Context::Html, text)
}

/// Whether a document may contain this character (XML 1.0 2.2).
pub fn is_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

#[derive(Clone, Copy)]
enum Context {
    Text,
    Attribute,
    Html,
}

fn escape_for(context: Context, mut rest: &str) -> String {
    let mut escaped = String::with_capacity(rest.len() + rest.len() / 4);
    // 0xC2 begins U+00A0, and 0xEF begins U+FFFE and U+FFFF.
    let is_special = |byte| matches!(byte, ..b' ' | b'<' | b'>' | b'&' | b'"' | 0xC2 | 0xEF);
    while let Some(length) = rest.bytes().position(is_special) {
        let (plain, special) = rest.split_at(length);
        let (character, after) = special.split_at(special.ceil_char_boundary(1));
        escaped += plain;
        escaped += match (character, context) {
            ("<", _) => "&lt;",
            (">", _) => "&gt;",
            ("&", _) => "&amp;",
            ("\"", Context::Attribute | Context::Html) => "&quot;",
            ("\u{a0}", Context::Html) => "&nbsp;",
            (_, Context::Html) => character,
            // XML 1.0 2.11 and 3.3.3: a parser reads a plain CR as LF, and in an attribute all three as a space.
            ("\r", _) => "&#13;",
            ("\n", Context::Attribute) => "&#10;",
            ("\t", Context::Attribute) => "&#9;",
            _ if character.starts_with(is_char) => character,
            _ => "\u{fffd}",
        };
        rest = after;
    }
    escaped + rest
}
