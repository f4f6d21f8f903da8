//! What a search asks for: its values in normal form, and which events match them.

use admin_types::trace::{TraceEvent, TraceSearch};
use admin_types::values::{clean_address, parse_time, trim};
use core_types::{Address, Domain, UnixMillis};
use serde::{Deserialize, Serialize};

const NULL_SENDER: &str = "<>";
/// The length of a header line (RFC 5322 2.1.1). No key is longer.
const KEY_BYTES_MAX: usize = 998;
/// Fewer digits would match other messages.
const ID_DIGITS_MIN: usize = 8;
/// The digits that the queue entries of one message share.
const ID_DIGITS_SHARED: usize = 28;

/// A valid [`TraceSearch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// `<>`, `local@domain`, `@domain`, `local@`, or a word that may be either part.
    from: Option<String>,
    to: Option<String>,
    message_id: Option<String>,
    /// The beginning of an ID.
    id: Option<String>,
    pub(crate) since: u64,
}

impl Query {
    /// Reads the values as people type and paste them.
    ///
    /// # Errors
    /// A sentence that names the option and says what is expected.
    pub fn parse(search: &TraceSearch, now: UnixMillis) -> Result<Self, String> {
        let since = |text: &str| match parse_time(text, now.0)? {
            time if time > now.0 => Err("that is in the future; a time without an offset such as +01:00 is UTC".into()),
            time => Ok(time),
        };
        Ok(Self {
            from: option("--from", search.from.as_deref(), parse_pattern)?,
            to: option("--to", search.to.as_deref(), parse_pattern)?,
            message_id: option("--message-id", search.message_id.as_deref(), parse_message_id)?,
            id: option("--queue-id", search.queue_id.as_deref(), parse_id)?,
            since: option("--since", search.since.as_deref(), since)?.unwrap_or(0),
        })
    }

    /// Whether it names one message.
    pub(crate) const fn has_id(&self) -> bool {
        self.message_id.is_some() || self.id.is_some()
    }

    /// Queries that together find this one's mail from and to the domains.
    pub(crate) fn for_domains<'a>(&'a self, domains: impl Iterator<Item = &'a String>) -> impl Iterator<Item = Self> {
        let narrowed = |domain: &String| {
            let (from, to) = (Some(format!("@{domain}")), Some(format!("@{domain}")));
            let from = self.from.is_none().then(|| Self { from, ..self.clone() });
            from.into_iter()
                .chain(self.to.is_none().then(|| Self { to, ..self.clone() }))
        };
        // The address that it names may be in one of the domains.
        let itself = (self.from.is_some() || self.to.is_some()).then(|| self.clone());
        itself.into_iter().chain(domains.flat_map(narrowed))
    }

    /// A test of stored lines that is much cheaper than parsing them. It passes every line whose event matches.
    pub(crate) fn prefilter(&self) -> impl Fn(&str) -> bool + '_ {
        let keys = [&self.from, &self.to, &self.message_id, &self.id].into_iter().flatten();
        let words = keys.flat_map(|key| key.split(|c: char| !c.is_ascii_alphanumeric()));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        move |line| {
            let line = line.to_ascii_lowercase();
            !line.is_ascii() || words.iter().all(|word| line.contains(word))
        }
    }

    pub(crate) fn matches(&self, event: &TraceEvent) -> bool {
        let any = |key: &Option<String>, names: &[&str], fits: fn(&str, &str) -> bool| {
            let mut values = names.iter().filter_map(|name| event.field(name));
            key.as_ref().is_none_or(|key| values.any(|value| fits(key, value)))
        };
        event.time >= self.since
            && any(&self.from, &["sender", "header_from", "user"], fits_address)
            && any(&self.to, &["recipient", "account", "targets"], |pattern, list| {
                fits_address(pattern, list) || list.split(", ").any(|address| fits_address(pattern, address))
            })
            && any(&self.message_id, &["message_id"], |id, value| {
                unbracketed(value).to_lowercase() == id
            })
            && any(&self.id, &["queue_id", "id", "blob"], |id, value| value.starts_with(id))
    }
}

fn option<T>(name: &str, text: Option<&str>, parse: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    match text {
        Some(text) if text.len() > KEY_BYTES_MAX => Err(format!("{name}: it is longer than {KEY_BYTES_MAX} bytes")),
        Some(text) => parse(trim(text))
            .map(Some)
            .map_err(|why| format!("{name} {text:?}: {why}")),
        None => Ok(None),
    }
}

fn parse_pattern(text: &str) -> Result<String, String> {
    if text == NULL_SENDER {
        return Ok(text.to_owned());
    }
    let text = clean_address(unbracketed(text));
    let text = text.strip_prefix("mailto:").unwrap_or(&text);
    let domain = |text: &str| Domain::parse(text).map_or_else(|_| text.to_lowercase(), |domain| domain.to_string());
    match text.rsplit_once('@') {
        Some(("" | "*", name)) if !name.is_empty() && !name.contains('*') => Ok(format!("@{}", domain(name))),
        Some((local_part, name)) if !local_part.is_empty() && !name.contains('*') => Ok(fold(text)),
        None if text.is_empty() || text.contains(['*', ' ']) => Err(EXPECTED_ADDRESS.to_owned()),
        None if text.contains('.') => Ok(domain(text)),
        None => Ok(text.to_lowercase()),
        Some(_) => Err(EXPECTED_ADDRESS.to_owned()),
    }
}

const EXPECTED_ADDRESS: &str = "expected an address such as ann@example.org, a domain, or <> for bounces";

fn parse_message_id(text: &str) -> Result<String, String> {
    let text = text.to_lowercase();
    match unbracketed(text.trim_start_matches("message-id:")) {
        "" => Err("expected a Message-ID such as <1234@example.org>".to_owned()),
        id => Ok(id.to_owned()),
    }
}

/// Takes the ID alone, or at the end of `queued as ID` or `queue_id=ID`.
fn parse_id(text: &str) -> Result<String, String> {
    let id = text.rsplit([' ', '=']).next().unwrap_or(text).trim_end_matches(';');
    if id.len() < ID_DIGITS_MIN || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(format!(
            "expected at least {ID_DIGITS_MIN} hexadecimal digits of an ID from this cluster"
        ));
    }
    Ok(id.get(..ID_DIGITS_SHARED).unwrap_or(id).to_ascii_lowercase())
}

/// The text within angle brackets, or all of it.
fn unbracketed(text: &str) -> &str {
    let text = text.split_once('<').map_or(text, |(_, rest)| rest);
    trim(text.split_once('>').map_or(text, |(inner, _)| inner))
}

/// An address in the form that is compared. Refused ones may be malformed.
fn fold(text: &str) -> String {
    Address::parse(text).map_or_else(|_| text.to_lowercase(), |address| address.folded().to_string())
}

fn fits_address(pattern: &str, address: &str) -> bool {
    if pattern == NULL_SENDER {
        return address.is_empty();
    }
    let address = fold(address);
    let (local_part, domain) = address.rsplit_once('@').unwrap_or((&address, ""));
    match pattern.rsplit_once('@') {
        Some(("", wanted)) => domain == wanted,
        Some((wanted, "")) => local_part == wanted,
        Some(_) => address == pattern,
        None => domain == pattern || local_part == pattern,
    }
}
