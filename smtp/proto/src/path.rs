//! Reverse and forward paths (RFC 5321 4.1.2, RFC 6531 3.3).
//!
//! Source routes are read and ignored (RFC 5321 appendix C). Not here: which of the mailboxes exist.

use std::fmt;

use core_types::{Address, LocalPart};

/// Where a message came from, and where reports about it go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReversePath {
    /// `<>`: a report; never answered with another one.
    Null,
    /// A mailbox.
    Mailbox(Address),
}

/// Where a message goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForwardPath {
    /// `<postmaster>` without a domain (RFC 5321 4.5.1), in any case.
    Postmaster,
    /// A mailbox.
    Mailbox(Address),
}

impl fmt::Display for ReversePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => Ok(()),
            Self::Mailbox(address) => address.fmt(f),
        }
    }
}

impl fmt::Display for ForwardPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Postmaster => f.write_str("postmaster"),
            Self::Mailbox(address) => address.fmt(f),
        }
    }
}

/// Why there is no path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathError {
    /// The brackets are not where they belong.
    Brackets,
    /// The mailbox breaks the grammar.
    Mailbox,
}

/// Splits `<path> parameters` into the path, without brackets and source route, and what follows. Either bracket may be
/// missing, and a display name may stand before or within them.
pub(crate) fn split_path(text: &str) -> Result<(&str, &str), PathError> {
    // No space belongs behind the colon (RFC 5321 3.3), but many programs send one.
    let text = text.trim_ascii_start();
    // A bracket behind an address or a keyword is a parameter's: `a@b AUTH=<>`.
    let inner = match split_unquoted(text, b"<") {
        Some((name, inner)) if split_unquoted(name, b"@=").is_none() => inner,
        _ => text,
    };
    let closed = split_unquoted(inner, b">").filter(|_| inner.len() < text.len());
    let (path, rest) = match closed {
        Some((path, rest)) => match split_unquoted(path, b"<") {
            Some((_, path)) => (path, rest.strip_prefix('>').ok_or(PathError::Brackets)?),
            None => (path, rest),
        },
        None => {
            let (path, rest) = split_unquoted(inner, b" \t").unwrap_or((inner, ""));
            let path = path.strip_suffix('>').unwrap_or(path);
            if path.is_empty() {
                return Err(PathError::Brackets);
            }
            (path, rest)
        }
    };
    let path = path.trim_matches([' ', '\t']);
    if !path.starts_with('@') {
        return Ok((path, rest));
    }
    let (_, mailbox) = path.split_once(':').ok_or(PathError::Mailbox)?;
    Ok((mailbox, rest))
}

/// What stands before and behind the first of `delimiters` outside a quoted string.
fn split_unquoted<'a>(text: &'a str, delimiters: &[u8]) -> Option<(&'a str, &'a str)> {
    let (mut quoted, mut escaped) = (false, false);
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            _ if !quoted && delimiters.contains(&byte) => return text.get(..index).zip(text.get(index + 1..)),
            _ => {}
        }
    }
    None
}

/// What stands between the brackets of MAIL.
pub(crate) fn parse_reverse_path(path: &str) -> Result<ReversePath, PathError> {
    if path.is_empty() {
        return Ok(ReversePath::Null);
    }
    parse_mailbox(path).map(ReversePath::Mailbox)
}

/// What stands between the brackets of RCPT.
pub(crate) fn parse_forward_path(path: &str) -> Result<ForwardPath, PathError> {
    if path.eq_ignore_ascii_case("postmaster") {
        return Ok(ForwardPath::Postmaster);
    }
    parse_mailbox(path).map(ForwardPath::Mailbox)
}

/// Mobile carriers gave out local parts with leading, trailing or doubled dots. They are read as if they were quoted,
/// and are relayed in quotes.
fn parse_mailbox(path: &str) -> Result<Address, PathError> {
    // It stands for octets that were not UTF-8.
    if path.contains(char::REPLACEMENT_CHARACTER) {
        return Err(PathError::Mailbox);
    }
    let with_quotes = || {
        let (local_part, domain) = path.rsplit_once('@')?;
        LocalPart::parse(&local_part.replace('.', "")).ok()?;
        Address::parse(&format!("\"{local_part}\"@{domain}")).ok()
    };
    Address::parse(path).ok().or_else(with_quotes).ok_or(PathError::Mailbox)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bracket_in_quotes_does_not_end_the_path() {
        assert_eq!(split_path("<\"a>\\\"b\"@x> SIZE=1"), Ok(("\"a>\\\"b\"@x", " SIZE=1")));
    }

    #[test]
    fn a_source_route_is_ignored() {
        assert_eq!(split_path("<@a,@b:c@d>"), Ok(("c@d", "")));
        assert_eq!(split_path("<@a>"), Err(PathError::Mailbox));
    }

    #[test]
    fn the_path_is_found_however_it_is_bracketed() {
        for text in [
            "a@b",
            " a@b",
            "a@b>",
            "<a@b",
            "< a@b >",
            "<<a@b>>",
            "<Ann Lee <a@b>>",
            "\"x@y\" <a@b>",
        ] {
            assert_eq!(split_path(text), Ok(("a@b", "")), "{text:?}");
        }
        assert_eq!(split_path("a@b AUTH=<>"), Ok(("a@b", "AUTH=<>")));
        assert_eq!(split_path("<a@b>SIZE=1"), Ok(("a@b", "SIZE=1")));
        assert_eq!(split_path("\"a b\"@c\tSIZE=1"), Ok(("\"a b\"@c", "SIZE=1")));
        // None of these may pass for the null sender.
        for text in ["", " ", "<", ">", "<a@b AUTH=<>"] {
            assert_eq!(split_path(text), Err(PathError::Brackets), "{text:?}");
        }
    }

    #[test]
    fn odd_dots_are_quoted_and_nothing_else_is() {
        for local_part in ["ken..ji", "kenji.", ".kenji", "k...e.n."] {
            let quoted = format!("\"{local_part}\"@x.example");
            let address = parse_mailbox(&format!("{local_part}@x.example")).unwrap();
            assert_eq!(
                (address.to_string(), Ok(address)),
                (quoted.clone(), Address::parse(&quoted))
            );
        }
        for path in ["..@x", "a b.@x", "\"a\".@x", "a\\..b@x", "a@b.@x", "a.@x..y", "\"a>@x"] {
            assert_eq!(parse_mailbox(path), Err(PathError::Mailbox), "{path}");
        }
    }
}
