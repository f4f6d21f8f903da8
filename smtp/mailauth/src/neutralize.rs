//! Renames the Authentication-Results fields that arrive under our name (RFC 8601 5), while a message streams by.

use core_types::Domain;

use crate::lookup::is_within;

const NAME: &[u8] = b"Authentication-Results";
const PREFIX: &[u8] = b"X-Untrusted-";
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
/// How much of a field is searched for the server's name. A field that hides it for longer is renamed.
const HELD_BYTES_MAX: usize = 2048;

/// See the module. Line ends must be CRLF.
#[derive(Debug)]
pub struct Neutralizer {
    name: String,
    includes_subdomains: bool,
    /// The start of the current field.
    held: Vec<u8>,
    /// The start has been dealt with.
    is_passing: bool,
    is_in_line: bool,
    is_in_body: bool,
}

impl Neutralizer {
    /// For fields that name this server. With `includes_siblings`, also for those that name any host in the domain of
    /// `hostname`, where the other nodes are.
    #[must_use]
    pub fn new(hostname: &str, includes_siblings: bool) -> Self {
        let hostname = normalized(hostname);
        let parent = hostname.split_once('.').map(|(_, parent)| parent);
        let parent = parent.filter(|parent| includes_siblings && parent.contains('.'));
        Self {
            name: parent.unwrap_or(&hostname).to_owned(),
            includes_subdomains: includes_siblings,
            held: Vec::new(),
            is_passing: false,
            is_in_line: false,
            is_in_body: false,
        }
    }

    /// Takes the next bytes, and returns what the message shall have instead.
    #[must_use]
    pub fn push(&mut self, bytes: Vec<u8>) -> Vec<u8> {
        if self.is_in_body {
            return bytes;
        }
        let mut out = Vec::with_capacity(bytes.len());
        let mut rest = bytes.as_slice();
        while let Some(first) = rest.first() {
            if !self.is_in_line && !matches!(first, b' ' | b'\t') {
                out.append(&mut self.finish());
                (self.is_passing, self.is_in_body) = (false, *first == b'\r');
                if self.is_in_body {
                    break;
                }
            }
            let (piece, later) = rest.split_at(memchr::memchr(b'\n', rest).map_or(rest.len(), |at| at + 1));
            (self.is_in_line, rest) = (!piece.ends_with(b"\n"), later);
            if self.is_passing { &mut out } else { &mut self.held }.extend_from_slice(piece);
            if self.held.len() > HELD_BYTES_MAX {
                out.append(&mut self.finish());
                self.is_passing = true;
            }
        }
        out.extend_from_slice(rest);
        out
    }

    /// Returns what is held back. Call it at the end of the message.
    #[must_use]
    pub fn finish(&mut self) -> Vec<u8> {
        let held = std::mem::take(&mut self.held);
        let field = held.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&held);
        match field.split_at_checked(NAME.len()) {
            Some((name, rest)) if name.eq_ignore_ascii_case(NAME) && self.is_forged(rest) => [PREFIX, field].concat(),
            _ => held,
        }
    }

    /// `rest` is what follows the field's name.
    fn is_forged(&self, rest: &[u8]) -> bool {
        let value = match rest.trim_ascii_start() {
            [b':', value @ ..] => value,
            other => return other.is_empty(),
        };
        // Some mail clients decode encoded words in every field.
        let Some(server) = server_name(value).filter(|name| !name.contains("=?")) else {
            return true;
        };
        // Lenient readers differ: some ignore quotes, and some stop where a host name cannot go on.
        let is_delimiter = |it: char| it.is_whitespace() || (it.is_ascii_punctuation() && !".-_".contains(it));
        let Some(first_word) = server.split(is_delimiter).find(|word| !word.is_empty()) else {
            return !server.is_empty();
        };
        self.is_ours(first_word) || self.is_ours(&server.replace('"', ""))
    }

    fn is_ours(&self, server: &str) -> bool {
        let server = normalized(server);
        server == self.name || (self.includes_subdomains && is_within(&server, &self.name))
    }
}

/// The `authserv-id`, without escapes and the comments and quotes before it; `None` if it does not end here.
fn server_name(value: &[u8]) -> Option<String> {
    let (mut name, mut depth, mut bytes) = (Vec::new(), 0_usize, value.iter().copied());
    loop {
        match bytes.next()? {
            b'\\' if depth > 0 => drop(bytes.next()),
            b'(' if name.is_empty() => depth += 1,
            b')' if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            b'\\' => {}
            ..=b' ' | b'"' if name.is_empty() => {}
            ..=b' ' | b';' | b'(' | b'/' => return Some(String::from_utf8_lossy(&name).into_owned()),
            byte => name.push(byte),
        }
    }
}

fn normalized(name: &str) -> String {
    Domain::parse(name).map_or_else(|_| name.to_lowercase(), |domain| domain.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(includes_siblings: bool, message: &str, step: usize) -> String {
        let mut neutralizer = Neutralizer::new("MX1.example.org", includes_siblings);
        let mut out = Vec::new();
        for piece in message.as_bytes().chunks(step) {
            out.extend(neutralizer.push(piece.to_vec()));
            assert!(neutralizer.held.len() <= HELD_BYTES_MAX);
        }
        out.extend(neutralizer.finish());
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn our_name_is_found_however_it_is_written() {
        let hidden = format!(": ({}) mx1.example.org; dkim=pass", "x\r\n ".repeat(HELD_BYTES_MAX));
        for rest in [
            ": mx1.example.org; dkim=pass",
            " :MX1.Example.ORG. 1; dkim=pass",
            ":\r\n\t(a; (b\\)) c) \"mx1.ex\\ample.org\"; dkim=pass",
            ": mx1.example.org/1234(x); dkim=pass",
            ": =?utf-8?q?mx1.example.org?=; dkim=pass",
            ": mx1.example.org",
            &hidden,
        ] {
            let field = format!("authentication-RESULTS{rest}\r\n");
            for step in [1, 7, usize::MAX] {
                let found = filter(false, &format!("A: b\r\n{field}{field}\r\n{field}"), step);
                assert_eq!(
                    found,
                    format!("A: b\r\nX-Untrusted-{field}X-Untrusted-{field}\r\n{field}")
                );
                assert_eq!(filter(false, &field, step), format!("X-Untrusted-{field}"));
            }
        }
    }

    #[test]
    fn fields_of_other_servers_stay() {
        let field = |name: &str| format!("Authentication-Results: {name}; spf=pass\r\n\r\n");
        for (name, is_sibling) in [
            ("mx2.example.org", true),
            ("example.org", true),
            ("mx1.example.org.example.net", false),
            ("badexample.org", false),
            ("(mx1.example.org) example.net", false),
        ] {
            assert_eq!(filter(false, &field(name), 3), field(name));
            assert_eq!(filter(true, &field(name), 3) != field(name), is_sibling, "{name}");
        }
        let other = "Authentication-Results-Original: mx1.example.org; none\r\n";
        assert_eq!(filter(true, other, 3), other);
    }
}
