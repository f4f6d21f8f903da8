//! The client's message of OAUTHBEARER (RFC 7628) and of its predecessor XOAUTH2.

use std::fmt;

use crate::scram::parse_saslname;

/// An OAuth 2.0 access token as the client sent it.
#[derive(PartialEq, Eq)]
pub struct Bearer {
    /// The user that the client names, unchecked; empty if it names none.
    pub name: String,
    /// The token; empty if the client only asks what is required (RFC 7628 4.3).
    pub token: String,
}

/// RFC 7628 3.1: `gs2-header kvsep *kvpair kvsep`.
pub(crate) fn parse_oauthbearer(message: &[u8]) -> Option<Bearer> {
    let (header, pairs) = str::from_utf8(message).ok()?.split_once('\x01')?;
    let (binding, identity) = header.split_once(',')?;
    if !matches!(binding, "n" | "y") {
        return None;
    }
    let name = match identity.strip_suffix(',').unwrap_or(identity) {
        "" | "a=" => String::new(),
        // The example of RFC 7628 4.4 has `user=`, and clients have followed it.
        identity => parse_saslname(identity.strip_prefix("a=").or_else(|| identity.strip_prefix("user="))?)?,
    };
    bearer(name, pairs)
}

/// `user=NAME ^A auth=Bearer TOKEN ^A ^A`.
pub(crate) fn parse_xoauth2(message: &[u8]) -> Option<Bearer> {
    let pairs = str::from_utf8(message).ok()?;
    bearer(value(pairs, "user=")?.to_owned(), pairs)
}

fn bearer(name: String, pairs: &str) -> Option<Bearer> {
    let auth = value(pairs, "auth=")?;
    let (scheme, token) = auth.split_once(' ').unwrap_or((auth, ""));
    let token = token.trim().to_owned();
    let is_valid = (auth.is_empty() || scheme.eq_ignore_ascii_case("Bearer"))
        && token.bytes().all(|octet| octet.is_ascii_graphic())
        && !name.contains(char::is_control);
    is_valid.then_some(Bearer { name, token })
}

fn value<'a>(pairs: &'a str, key: &str) -> Option<&'a str> {
    pairs.split('\x01').find_map(|pair| pair.strip_prefix(key))
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Bearer(..)")
    }
}
