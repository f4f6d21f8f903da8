//! File names as a desktop would save them.

/// The names under which a program might save a file of this name, in lower case and without folders.
pub(super) fn normalize(name: &str) -> impl Iterator<Item = String> {
    // Some programs end a name at NUL, and others skip it.
    let cut = name.split_once('\0').map(|(front, _)| front);
    cut.into_iter().chain([name]).filter_map(|name| {
        let last = name.rsplit(['/', '\\']).next()?;
        let visible = last.replace(is_invisible, "").to_lowercase();
        // Windows drops final dots and spaces, and `::$DATA` names a file's main stream.
        let is_dropped = |c: char| c == '.' || c.is_whitespace();
        let name = visible.trim_end_matches(is_dropped).trim_end_matches("::$data");
        let name = name.trim_end_matches(is_dropped).trim_start();
        (!name.is_empty()).then(|| shorten(name, NAME_BYTES_MAX))
    })
}

/// A short form that is safe in an SMTP reply, a header and a terminal.
pub(super) fn printable(name: &str) -> String {
    let is_unsafe = |c: char| !matches!(c, ' '..='~') || matches!(c, '"' | '\\');
    shorten(&name.replace(is_unsafe, "?"), SHOWN_BYTES_MAX)
}

/// Leaves out the middle of a long text, since the extension matters most.
pub(super) fn shorten(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let half = limit / 2 - 2;
    let front = text.get(..text.floor_char_boundary(half)).unwrap_or_default();
    let back = text
        .get(text.ceil_char_boundary(text.len() - half)..)
        .unwrap_or_default();
    format!("{front}...{back}")
}

/// Control characters, zero-width characters and direction overrides.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Bytes of a name or media type that are kept.
pub(super) const NAME_BYTES_MAX: usize = 255;
/// Bytes of a name that are shown.
const SHOWN_BYTES_MAX: usize = 60;
