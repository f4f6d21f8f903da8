//! The formats of MTA-STS (RFC 8461): the TXT record and the policy file.

use super::{Failure, FailureKind};

/// RFC 8461 3.2: one year. A longer `max_age` is cut to it.
const MAX_AGE_SECONDS_MAX: u64 = 31_557_600;
/// The size of all `mx` patterns of a policy. It bounds what is cached.
const PATTERNS_BYTES_MAX: usize = 4096;

/// A policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sts {
    pub(super) mode: Mode,
    /// In seconds.
    pub(super) max_age: u64,
    /// Host names in lower case, with or without `*.` in front.
    patterns: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Enforce,
    Testing,
    None,
}

/// The policy id in the TXT records of `_mta-sts`. There must be exactly one record of this version (RFC 8461 3.1).
pub(super) fn parse_id(texts: impl Iterator<Item = Vec<u8>>) -> Option<String> {
    let texts = texts.filter_map(|text| String::from_utf8(text).ok());
    let mut texts = texts.filter(|text| text.split(';').next().map(str::trim) == Some("v=STSv1"));
    let (Some(text), None) = (texts.next(), texts.next()) else {
        return None;
    };
    let id = text.split(';').find_map(|field| field.trim().strip_prefix("id="))?;
    // The grammar allows 32 letters and digits. Longer hashes and dates with punctuation are common.
    (matches!(id.len(), 1..=64) && id.bytes().all(|byte| byte.is_ascii_graphic())).then(|| id.to_owned())
}

impl Sts {
    /// RFC 8461 3.2: unknown fields are ignored, and of a repeated field the first counts.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let invalid = |why: &str| FailureKind::StsPolicyInvalid.because(format!("the policy {why}"));
        let values = |wanted: &'static str| {
            let lines = text.trim_start_matches('\u{feff}').lines();
            let fields = lines.filter_map(|line| line.split_once(':'));
            fields
                .filter(move |(name, _)| name.trim() == wanted)
                .map(|(_, value)| value.trim())
        };
        if values("version").next() != Some("STSv1") {
            return Err(invalid("lacks `version: STSv1`"));
        }
        let mode = match values("mode").next() {
            Some("enforce") => Mode::Enforce,
            Some("testing") => Mode::Testing,
            Some("none") => Mode::None,
            _ => return Err(invalid("has no valid mode")),
        };
        let max_age = values("max_age").next().and_then(|value| value.parse::<u64>().ok());
        let max_age = max_age.ok_or_else(|| invalid("has no valid max_age"))?;
        let patterns = values("mx").map(|pattern| pattern.trim_end_matches('.').to_ascii_lowercase());
        let patterns: Vec<String> = patterns.filter(|pattern| is_pattern(pattern)).collect();
        if patterns.is_empty() && mode != Mode::None {
            return Err(invalid("has no valid mx"));
        }
        if patterns.iter().map(|pattern| pattern.len() + 1).sum::<usize>() > PATTERNS_BYTES_MAX {
            return Err(invalid("has too many mx fields"));
        }
        Ok(Self {
            mode,
            max_age: max_age.min(MAX_AGE_SECONDS_MAX),
            patterns,
        })
    }

    /// RFC 8461 4.1: a wildcard stands for exactly one label.
    pub(super) fn lists(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        self.patterns.iter().any(|pattern| match pattern.strip_prefix("*.") {
            Some(suffix) => parent.is_some_and(|parent| parent.eq_ignore_ascii_case(suffix)),
            None => host.eq_ignore_ascii_case(pattern),
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mode = match self.mode {
            Mode::Enforce => "enforce",
            Mode::Testing => "testing",
            Mode::None => "none",
        };
        let mut lines = vec!["version: STSv1".to_owned(), format!("mode: {mode}")];
        lines.extend(self.patterns.iter().map(|pattern| format!("mx: {pattern}")));
        lines.push(format!("max_age: {}", self.max_age));
        lines
    }
}

fn is_pattern(text: &str) -> bool {
    let name = text.strip_prefix("*.").unwrap_or(text);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    !name.is_empty() && name.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_record_gives_the_id() {
        let id = |texts: &[&str]| parse_id(texts.iter().map(|text| text.as_bytes().to_vec()));
        assert_eq!(id(&["v=spf1 -all", "v=STSv1; id=2031;"]).as_deref(), Some("2031"));
        assert_eq!(id(&["v=STSv1;x=y;id=a"]).as_deref(), Some("a"));
        assert_eq!(id(&["v=STSv1; id=1", "v=STSv1; id=2"]), None);
        for text in ["v=STSv1;", "v=STSv10; id=1", "id=1; v=STSv1", "v=STSv1; id="] {
            assert_eq!(id(&[text]), None, "{text}");
        }
    }

    #[test]
    fn a_policy_is_read_as_people_write_it() {
        let text = "\u{feff}version: STSv1\r\nmode:enforce \nmode: none\n\nx: y\nmx: MX.a.example.\nmx: *.b.example\n\
                    max_age: 9999999999";
        let sts = Sts::parse(text).unwrap();
        assert_eq!((sts.mode, sts.max_age), (Mode::Enforce, MAX_AGE_SECONDS_MAX));
        assert!(sts.lists("mx.a.example") && sts.lists("one.b.example"));
        for host in ["a.example", "b.example", "one.two.b.example", "xb.example"] {
            assert!(!sts.lists(host), "{host}");
        }
        assert_eq!(Sts::parse(&sts.lines().join("\n")), Ok(sts));
    }

    #[test]
    fn an_incomplete_or_huge_policy_is_invalid() {
        let whole = ["version: STSv1", "mode: enforce", "mx: a.example", "max_age: 1"].join("\n");
        assert!(Sts::parse(&whole).is_ok());
        for line in whole.lines() {
            assert!(Sts::parse(&whole.replace(line, "")).is_err(), "{line}");
        }
        assert!(Sts::parse(&format!("{whole}{}", "\nmx: a".repeat(3000))).is_err());
        assert!(Sts::parse("version: STSv1\nmode: none\nmax_age: 0").is_ok());
    }
}
