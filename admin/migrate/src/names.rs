//! Mailbox names as sources write them, as Everpost takes them, and as Dovecot stores them.

use std::collections::BTreeSet;

use core_types::MailboxName;
use core_types::mailbox::MailboxNameError;
use imap_proto::mailbox_name::{decode_utf7, encode_utf7};

/// Decodes a level in modified UTF-7, UTF-8 or, failing both, Latin-1.
pub(crate) fn decode(level: &[u8]) -> String {
    decode_utf7(level)
        .or_else(|| String::from_utf8(level.to_vec()).ok())
        .unwrap_or_else(|| level.iter().copied().map(char::from).collect())
}

/// Decodes a level of a file name, with the escapes of Dovecot's listescape plugin.
pub(crate) fn decode_stored(level: &[u8]) -> String {
    let escapes = [("\\2e", "."), ("\\2f", "/"), ("\\7e", "~"), ("\\5c", "\\")];
    escapes
        .iter()
        .fold(decode(level), |text, (escape, plain)| text.replace(*escape, plain))
}

/// The levels of a mailbox name as file names. `escapes_dots` says whether the dots of a level have a meaning there.
pub(crate) fn encode_stored(name: &str, escapes_dots: fn(&str) -> bool) -> Vec<String> {
    let encode = |level: &str| {
        let mut escaped = level.replace('\\', "\\5c");
        if escapes_dots(level) {
            escaped = escaped.replace('.', "\\2e");
        }
        if let Some(rest) = escaped.strip_prefix('~') {
            escaped = format!("\\7e{rest}");
        }
        encode_utf7(&escaped)
    };
    name.split(MailboxName::SEPARATOR).map(encode).collect()
}

/// The names in one of Dovecot's subscription files. Its first version has `separator` between levels.
pub(crate) fn parse_subscriptions(text: &str, separator: char) -> Vec<Vec<String>> {
    let is_second_version = text.lines().next() == Some("V\t2");
    let separator = if is_second_version { '\t' } else { separator };
    let names = text.lines().skip(usize::from(is_second_version));
    let levels = |name: &str| -> Vec<String> {
        name.split(separator)
            .map(|level| decode_stored(level.as_bytes()))
            .collect()
    };
    names.filter(|name| !name.is_empty()).map(levels).collect()
}

/// The name for these levels, with `_` for what a name cannot hold.
pub(crate) fn mailbox_name(levels: &[String]) -> Result<MailboxName, MailboxNameError> {
    let is_refused = |c: char| c.is_control() || matches!(c, '/' | '\u{2028}' | '\u{2029}' | '\u{feff}');
    let level = |level: &String| match level.as_str() {
        "" | "." => "_".to_owned(),
        ".." => "__".to_owned(),
        level => level.replace(is_refused, "_"),
    };
    MailboxName::parse(&levels.iter().map(level).collect::<Vec<_>>().join("/"))
}

/// Whether the levels are a mailbox name as they are.
pub(crate) fn is_exact(levels: &[String]) -> bool {
    mailbox_name(levels).is_ok_and(|name| {
        let mut pairs = name.as_str().split(MailboxName::SEPARATOR).zip(levels);
        pairs.all(|(new, old)| new.eq_ignore_ascii_case(old))
    })
}

/// The name itself, or the first of `name (2)`, `name (3)` and so on that is not taken.
pub(crate) fn unique(name: &MailboxName, taken: &mut BTreeSet<String>) -> String {
    let (mut candidate, mut number) = (name.to_string(), 1);
    while !taken.insert(candidate.clone()) {
        number += 1;
        candidate = format!("{name} ({number})");
    }
    candidate
}
