//! What a sealer found when a message arrived: the payload of ARC-Authentication-Results (RFC 8601 2.2).
//!
//! Its syntax does not affect the chain (RFC 8617 3.4), so whatever is not `name=value` is skipped. Comments and quoted
//! strings repeat the sender's text, and never count as results.

use std::net::IpAddr;

use super::syntax::{parse_name, skip_cfws};
use crate::lookup::is_within;

/// The results in lower case. The first pair of each is the method and its verdict, and the others are properties.
pub(super) struct Assessment(Vec<Vec<(String, String)>>);

impl Assessment {
    pub(super) fn parse(mut rest: &[u8]) -> Self {
        let (mut results, mut pairs) = (Vec::new(), Vec::new());
        while !rest.is_empty() {
            let name = take_word(&mut rest, b";=");
            if let Some(later) = rest.strip_prefix(b"=") {
                rest = later;
                pairs.push((name, take_word(&mut rest, b";")));
            } else if let Some(later) = rest.strip_prefix(b";") {
                rest = later;
                results.extend((!pairs.is_empty()).then(|| std::mem::take(&mut pairs)));
            }
        }
        results.push(pairs);
        Self(results)
    }

    /// Whether DMARC passed for the author's domain. For a sealer that does not check DMARC, whether SPF or DKIM passed
    /// for that domain or a parent.
    pub(super) fn authenticates(&self, author: &str) -> bool {
        let domain = |value: &str| parse_name(value.rsplit('@').next().unwrap_or(value));
        if self.of("dmarc").next().is_some() {
            let is_author = |value| domain(value).is_some_and(|domain| domain == author);
            return self
                .of("dmarc")
                .all(|it| value(it, "dmarc") == Some("pass") && value(it, "header.from").is_none_or(is_author));
        }
        let identities = [("dkim", "header.d"), ("dkim", "header.i"), ("spf", "smtp.mailfrom")];
        identities.into_iter().any(|(method, property)| {
            self.of(method)
                .filter(|it| value(it, method) == Some("pass"))
                .filter_map(|it| domain(value(it, property)?))
                .any(|domain| is_within(author, &domain))
        })
    }

    /// The address of the sealer's client.
    pub(super) fn client(&self) -> Option<IpAddr> {
        let mut results = self.0.iter();
        results.find_map(|it| {
            value(it, "smtp.remote-ip")
                .or_else(|| value(it, "policy.iprev"))?
                .parse()
                .ok()
        })
    }

    /// The first verdict of a method.
    pub(super) fn verdict(&self, method: &'static str) -> Option<&str> {
        value(self.of(method).next()?, method)
    }

    fn of(&self, method: &'static str) -> impl Iterator<Item = &[(String, String)]> {
        let results = self.0.iter().map(Vec::as_slice);
        results.filter(move |pairs| pairs.first().is_some_and(|(name, _)| name == method))
    }
}

fn value<'a>(pairs: &'a [(String, String)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|pair| pair.0 == name).map(|pair| pair.1.as_str())
}

/// Takes a word with the white space and comments around it, and returns it without quotes.
fn take_word(rest: &mut &[u8], delimiters: &[u8]) -> String {
    let (mut word, mut is_quoted, mut is_escaped) = (Vec::new(), false, false);
    *rest = skip_cfws(rest);
    while let Some((&byte, later)) = rest.split_first() {
        match (std::mem::take(&mut is_escaped), byte) {
            (false, b'"') => is_quoted = !is_quoted,
            (false, b'\\') if is_quoted => is_escaped = true,
            _ if !is_quoted && (byte == b'(' || byte.is_ascii_whitespace() || delimiters.contains(&byte)) => break,
            _ => word.push(byte.to_ascii_lowercase()),
        }
        *rest = later;
    }
    *rest = skip_cfws(rest);
    String::from_utf8_lossy(&word).into_owned()
}
