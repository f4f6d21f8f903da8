//! The syntax of attachment rules, and the default rules.

use std::fmt;

use super::{Obstacle, magic};

/// Executables, the scripts and installers that Windows runs on a double click, and archives that are too large to
/// search for them. `*.com` is left out because many names end with a domain.
pub const DEFAULT_RULES: &[&str] = &[
    "name:*.appx",
    "name:*.bat",
    "name:*.chm",
    "name:*.cmd",
    "name:*.cpl",
    "name:*.dll",
    "name:*.exe",
    "name:*.hta",
    "name:*.jar",
    "name:*.js",
    "name:*.jse",
    "name:*.lnk",
    "name:*.msc",
    "name:*.msi",
    "name:*.msix",
    "name:*.msp",
    "name:*.pif",
    "name:*.ps1",
    "name:*.reg",
    "name:*.scf",
    "name:*.scr",
    "name:*.sct",
    "name:*.vbe",
    "name:*.vbs",
    "name:*.wsc",
    "name:*.wsf",
    "name:*.wsh",
    "name:*.xll",
    "type:application/hta",
    "content:executable",
    "content:shortcut",
    "archive:over-limit",
];

/// Checks a rule as the administrator typed it, and returns its stored form.
///
/// # Errors
/// What is wrong, with the forms that are accepted.
pub fn parse_rule(rule: &str) -> Result<String, String> {
    let parsed = Rule::parse(rule).map(|rule| rule.to_string());
    parsed.map_err(|advice| format!("{rule:?} is not an attachment rule: {advice}"))
}

pub(super) enum Rule {
    Name(String),
    Type(String),
    Content(&'static str),
    Archive(Obstacle),
}

impl Rule {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim().to_lowercase();
        if text.len() > RULE_BYTES_MAX || text.contains(char::is_control) {
            return Err(format!("use at most {RULE_BYTES_MAX} bytes and no control characters"));
        }
        let (kind, value) = match text.split_once(':') {
            Some((kind, value)) => (kind.trim(), value.trim()),
            None if text.contains('/') => ("type", text.as_str()),
            None if text.contains(['.', '*']) || is_extension(&text) => ("name", text.as_str()),
            None => ("", ""),
        };
        match kind {
            "name" if value.is_empty() || value.contains(['/', '\\']) || value.ends_with('.') => {
                Err("give a file name without a folder or a final dot, such as name:*.exe".to_owned())
            }
            "name" if value.starts_with('.') => Ok(Self::Name(format!("*{value}"))),
            "name" if is_extension(value) => Ok(Self::Name(format!("*.{value}"))),
            "name" => Ok(Self::Name(value.to_owned())),
            "type" if is_media_type(value) => Ok(Self::Type(value.to_owned())),
            "type" => Err("give a media type, such as type:application/pdf or type:video/*".to_owned()),
            "content" => {
                let known = magic::KINDS.iter().find(|kind| **kind == value);
                let known = known.ok_or_else(|| format!("content: takes one of {}", magic::KINDS.join(", ")))?;
                Ok(Self::Content(known))
            }
            "archive" => {
                let all = [Obstacle::Encrypted, Obstacle::OverLimit, Obstacle::Unreadable];
                let known = all.into_iter().find(|obstacle| word(*obstacle) == value);
                let advice = || format!("archive: takes one of {}", all.map(word).join(", "));
                known.map(Self::Archive).ok_or_else(advice)
            }
            _ => Err("write one like name:*.exe, type:video/*, content:executable or archive:encrypted".to_owned()),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(pattern) => write!(formatter, "name:{pattern}"),
            Self::Type(pattern) => write!(formatter, "type:{pattern}"),
            Self::Content(kind) => write!(formatter, "content:{kind}"),
            Self::Archive(obstacle) => write!(formatter, "archive:{}", word(*obstacle)),
        }
    }
}

/// Whether a text matches a pattern in which `*` stands for any characters.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let Some((front, suffix)) = pattern.rsplit_once('*') else {
        return pattern == text;
    };
    let (prefix, middle) = front.split_once('*').unwrap_or((front, ""));
    let rest = text.strip_suffix(suffix).and_then(|text| text.strip_prefix(prefix));
    let mut pieces = middle.split('*');
    rest.and_then(|rest| pieces.try_fold(rest, |rest, piece| Some(rest.split_once(piece)?.1)))
        .is_some()
}

fn word(obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::Encrypted => "encrypted",
        Obstacle::OverLimit => "over-limit",
        Obstacle::Unreadable => "unreadable",
    }
}

fn is_extension(text: &str) -> bool {
    (1..=5).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// RFC 6838 4.2, with wildcards.
fn is_media_type(text: &str) -> bool {
    let is_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "!#$&-^_.+*".contains(c);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    text.split_once('/')
        .is_some_and(|(main, sub)| is_name(main) && is_name(sub))
}

/// Bytes of a rule.
const RULE_BYTES_MAX: usize = 128;
