//! The large senders that were loaded from files, and are not greylisted.
//!
//! The list is one directory record of plain text. Each line is a domain, a network, or a `/pattern/` of host names.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use admin_types::senders::SenderFile;
use admin_types::values::trim;
use core_types::limits::RECORD_INLINE_BYTES_MAX;
use directory::{Directory, LookupError, RecordError};
use ipnet::IpNet;
use parking_lot::Mutex;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, NFA, WhichCaptures};
use regex_automata::util::syntax;
use state::records::{DirectoryChange, Expected, RecordKey, Scope, Value};

use super::identity::ancestors;
use super::lists::Sender;

/// The entries of the files, normalised and sorted.
///
/// # Errors
/// A sentence that names the first bad line.
pub fn parse(files: &[SenderFile]) -> Result<Vec<String>, String> {
    let (mut entries, mut bytes, mut pattern_count) = (BTreeSet::new(), 0, 0);
    for SenderFile { name, text } in files {
        for (index, line) in text.lines().enumerate() {
            let at = |why: String| format!("{name}, line {}: {why}", index + 1);
            for entry in parse_line(line).map_err(at)? {
                if entries.contains(&entry) {
                    continue;
                }
                if let Some(pattern) = pattern_of(&entry) {
                    check_pattern(pattern).map_err(at)?;
                    pattern_count += 1;
                }
                bytes += entry.len() + 1;
                if bytes > RECORD_INLINE_BYTES_MAX || pattern_count > PATTERNS_MAX {
                    return Err(at(format!(
                        "the list has at most {RECORD_INLINE_BYTES_MAX} bytes of entries and {PATTERNS_MAX} patterns"
                    )));
                }
                entries.insert(entry);
            }
        }
    }
    if entries.is_empty() && !files.is_empty() {
        return Err("no entries were found: `everpost sender large clear` empties the list".to_owned());
    }
    Ok(entries.into_iter().collect())
}

/// The entries, from the local replica.
///
/// # Errors
/// [`LookupError`].
pub async fn list(directory: &Directory) -> Result<Vec<String>, LookupError> {
    Ok(read(directory).await?.lines().map(str::to_owned).collect())
}

/// Stores the result of [`parse`].
///
/// # Errors
/// [`RecordError`].
pub async fn replace(directory: &Directory, entries: &[String]) -> Result<(), RecordError> {
    let change = DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(KIND, ""),
        expected: Expected::Any,
        value: (!entries.is_empty()).then(|| entries.join("\n").into_bytes()),
    };
    directory.change_records(vec![change]).await.map(drop)
}

/// The list, ready for lookups.
#[derive(Default)]
pub(super) struct Matcher {
    text: String,
    domains: BTreeSet<String>,
    networks: Vec<IpNet>,
    patterns: Vec<PikeVM>,
}

/// The matcher of the list as it was last read.
#[derive(Default)]
pub(super) struct Cache(Mutex<Arc<Matcher>>);

impl Cache {
    /// `None` if the directory cannot be read.
    pub(super) async fn current(&self, directory: &Directory) -> Option<Arc<Matcher>> {
        let text = read(directory).await.ok()?;
        let mut matcher = self.0.lock();
        if matcher.text != text {
            *matcher = Arc::new(Matcher::new(text));
        }
        Some(Arc::clone(&matcher))
    }
}

impl Matcher {
    fn new(text: String) -> Self {
        let mut matcher = Self::default();
        for entry in text.lines() {
            match (pattern_of(entry), entry.parse()) {
                (Some(pattern), _) => matcher.patterns.extend(compile(pattern)),
                (None, Ok(network)) => matcher.networks.push(network),
                (None, Err(_)) => matcher.domains.extend([entry.to_owned()]),
            }
        }
        Self { text, ..matcher }
    }

    pub(super) fn has_address(&self, client: IpAddr) -> bool {
        self.networks
            .iter()
            .any(|network| network.contains(&client.to_canonical()))
    }

    pub(super) fn has_domain(&self, name: &str) -> bool {
        ancestors(name).any(|name| self.domains.contains(name))
    }

    pub(super) fn has_server(&self, name: &str) -> bool {
        self.has_domain(&name.to_ascii_lowercase()) || self.patterns.iter().any(|pattern| matches(pattern, name))
    }
}

async fn read(directory: &Directory) -> Result<String, LookupError> {
    let record = directory.record(&Scope::Cluster, &RecordKey::new(KIND, "")).await?;
    Ok(match record.map(|record| record.value) {
        Some(Value::Bytes(bytes)) => String::from_utf8(bytes).unwrap_or_default(),
        _ => String::new(),
    })
}

fn parse_line(line: &str) -> Result<Vec<String>, String> {
    let line = trim(line.split('#').next().unwrap_or_default());
    if line.len() > RECORD_INLINE_BYTES_MAX {
        return Err("it is too long: write one entry on each line".to_owned());
    }
    let is_separator = |c: char| matches!(c, ',' | ';' | '"');
    let words = line
        .split_whitespace()
        .map(|word| trim(word).trim_matches(is_separator));
    // A pattern can contain a comma, as in `\d{1,3}`.
    let words = words.flat_map(|word| word.split(move |c| is_separator(c) && !word.starts_with('/')));
    let mut words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    // The action of a Postfix access or CIDR table. Any other one is refused as a bad entry.
    if matches!(words[..], [_, action] if ["ok", "permit"].iter().any(|it| it.eq_ignore_ascii_case(action))) {
        words.pop();
    }
    words.into_iter().map(parse_entry).collect()
}

fn parse_entry(word: &str) -> Result<String, String> {
    if pattern_of(word).is_some() && word.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(word.to_owned());
    }
    // Postgrey, SQLgrey and Postfix write a network as the first octets of its addresses.
    let octets: Result<Vec<u8>, _> = word.trim_end_matches('.').split('.').map(str::parse).collect();
    let sender = match octets.as_deref() {
        Ok([a, b]) => Sender::parse(&format!("{a}.{b}.0.0/16")),
        Ok([a, b, c]) => Sender::parse(&format!("{a}.{b}.{c}.0/24")),
        _ => Sender::parse(word),
    };
    let is_domain = |name: &str| {
        let top = name.rsplit_once('.').filter(|_| !name.contains('@'));
        top.is_some_and(|(_, top)| top.starts_with(char::is_alphabetic))
    };
    match sender {
        Ok(Sender { name, .. }) if name.parse::<IpNet>().is_ok() || is_domain(&name) => Ok(name),
        Err(too_wide) if word.parse::<IpNet>().is_ok() => Err(too_wide),
        _ => {
            let start: String = word.chars().take(80).collect();
            Err(format!(
                "{start:?} is not a domain, a network or a /pattern/: correct it, or start the line with #"
            ))
        }
    }
}

fn pattern_of(entry: &str) -> Option<&str> {
    entry.strip_prefix('/')?.strip_suffix('/')
}

fn check_pattern(pattern: &str) -> Result<(), String> {
    let why = match compile(pattern) {
        None => "the pattern is malformed or too large, or uses look-around or a backreference",
        Some(compiled) if matches(&compiled, "") => "the pattern needs no character of a name to match",
        Some(_) => return Ok(()),
    };
    Err(format!("{why}: correct it, or start the line with #"))
}

fn compile(pattern: &str) -> Option<PikeVM> {
    let syntax = syntax::Config::new()
        .unicode(false)
        .utf8(false)
        .case_insensitive(true)
        .nest_limit(16);
    let config = NFA::config()
        .utf8(false)
        .which_captures(WhichCaptures::Implicit)
        .nfa_size_limit(Some(PATTERN_BYTES_MAX));
    PikeVM::new_from_nfa(Compiler::new().syntax(syntax).configure(config).build(pattern).ok()?).ok()
}

fn matches(pattern: &PikeVM, name: &str) -> bool {
    pattern.is_match(&mut pattern.create_cache(), name)
}

const KIND: &str = "large-senders";
/// Each is tried on the name of each unknown client.
const PATTERNS_MAX: usize = 500;
/// The memory of a compiled pattern, which also bounds the time of a match.
const PATTERN_BYTES_MAX: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Result<String, String> {
        let (name, text) = ("list".to_owned(), text.to_owned());
        parse(&[SenderFile { name, text }]).map(|entries| entries.join(" "))
    }

    #[test]
    fn the_forms_of_other_greylisters_are_read() {
        for (text, expected) in [
            (
                "\u{feff}# pools\r\n\r\n A.example. # slow\r\n*.a.example\n.b.example",
                "a.example b.example",
            ),
            (
                "192.0.2\n198.51.\n203.0.113.7",
                "192.0.2.0/24 198.51.0.0/16 203.0.113.7/32",
            ),
            ("2001:0db8::/48\tpermit\na.example OK", "2001:db8::/48 a.example"),
            ("\"a.example\";b.example, c.example,", "a.example b.example c.example"),
            (
                r"/^(?:mx|out)\d{1,3}\.a\.example$/ OK",
                r"/^(?:mx|out)\d{1,3}\.a\.example$/",
            ),
        ] {
            assert_eq!(entries(text).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_bad_line_is_named() {
        let lines = "a.example REJECT|ann@a.example|.com|0.0.0.0/0|192.0.256|192.0.2.1-9|/(/|/.*/|/a{9999}/|/a|<html>";
        for line in lines.split('|') {
            let error = entries(&format!("a.example\n{line}")).unwrap_err();
            assert!(error.starts_with("list, line 2: "), "{line}: {error}");
        }
        assert!(entries("# nothing").is_err());
    }

    #[test]
    fn the_list_is_bounded() {
        for (form, count) in [("/N/\n", PATTERNS_MAX), ("mxN.example\n", RECORD_INLINE_BYTES_MAX / 16)] {
            let lines = |count| String::from_iter((0..count).map(|it| form.replace('N', &format!("{it:05}"))));
            assert!(entries(&lines(count)).is_ok());
            assert!(entries(&lines(count + 1)).unwrap_err().contains("at most"));
        }
    }
}
