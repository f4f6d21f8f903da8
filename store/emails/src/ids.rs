//! The text forms of ids (RFC 8474) and keywords (RFC 8621 4.1.1).

use core_types::{EmailId, Flags, Keyword, MailboxGuid};

/// An email's id, which is its EMAILID in IMAP.
#[must_use]
pub fn email_id(id: EmailId) -> String {
    format!("M{id}")
}

/// The inverse of [`email_id`].
#[must_use]
pub fn parse_email_id(text: &str) -> Option<EmailId> {
    EmailId::parse_hex(text.strip_prefix('M')?)
}

/// A mailbox's id, which is its MAILBOXID in IMAP.
#[must_use]
pub fn mailbox_id(guid: MailboxGuid) -> String {
    format!("F{guid}")
}

/// The inverse of [`mailbox_id`].
#[must_use]
pub fn parse_mailbox_id(text: &str) -> Option<MailboxGuid> {
    MailboxGuid::parse_hex(text.strip_prefix('F')?)
}

/// Flags as keywords in lower case. An IMAP keyword such as `$Seen` is left out: it would pass for the system flag.
#[must_use]
pub fn keywords(flags: &Flags) -> Vec<String> {
    let system = SYSTEM.iter().filter(|(_, bit)| flags.has(*bit)).map(|(name, _)| *name);
    let others = flags
        .keywords
        .iter()
        .map(Keyword::as_str)
        .filter(|name| system_flag(name).is_none());
    system.chain(others).map(str::to_ascii_lowercase).collect()
}

/// One keyword as flags; `None` if it is invalid.
#[must_use]
pub fn keyword_flags(keyword: &str) -> Option<Flags> {
    system_flag(keyword).map(Flags::system).or_else(|| {
        let keywords = [Keyword::parse(keyword)?].into();
        Some(Flags { system: 0, keywords })
    })
}

fn system_flag(keyword: &str) -> Option<u8> {
    SYSTEM
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(keyword))
        .map(|(_, bit)| *bit)
}

const SYSTEM: [(&str, u8); 4] = [
    ("$seen", Flags::SEEN),
    ("$flagged", Flags::FLAGGED),
    ("$answered", Flags::ANSWERED),
    ("$draft", Flags::DRAFT),
];
