//! Message catalogues, and the choice of a language.

use std::collections::BTreeMap;

use serde::Deserialize;

/// Each language's tag and its own name. The first is the default.
pub(crate) const LANGUAGES: [(&str, &str); 3] = [("en", "English"), ("ru", "Русский"), ("mn", "Монгол")];

/// The messages of a site, by `table.name`.
pub(crate) struct Catalogue(BTreeMap<String, Message>);

#[derive(Deserialize)]
struct Message {
    en: String,
    ru: String,
    mn: String,
}

impl Catalogue {
    /// Joins TOML files and the common messages.
    pub(crate) fn new(files: &[&str]) -> Self {
        let mut messages = BTreeMap::new();
        for file in [include_str!("../messages/common.toml")].iter().chain(files) {
            let tables = toml::from_str::<BTreeMap<String, BTreeMap<String, Message>>>(file)
                .inspect_err(|error| tracing::error!(%error, "invalid message catalogue"));
            for (table, entries) in tables.unwrap_or_default() {
                for (name, message) in entries {
                    messages.insert(format!("{table}.{name}"), message);
                }
            }
        }
        Self(messages)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(crate) fn find(&self, language: &str, key: &str) -> Option<&str> {
        let message = self.0.get(key)?;
        Some(match language {
            "ru" => message.ru.as_str(),
            "mn" => message.mn.as_str(),
            _ => message.en.as_str(),
        })
    }
}

/// The language with the highest weight in `Accept-Language` (RFC 9110 12.5.4).
pub(crate) fn negotiate(accepted: &str) -> &'static str {
    let mut best = ("en", 0.0_f32);
    for range in accepted.split(',') {
        let tag = range.split(['-', ';']).next().unwrap_or_default().trim();
        let weight = range
            .split_once("q=")
            .map_or(1.0_f32, |(_, weight)| weight.trim().parse().unwrap_or(0.0));
        if let Some((language, _)) = LANGUAGES.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(tag))
            && weight > best.1
        {
            best = (language, weight);
        }
    }
    best.0
}

/// Replaces each `{name}` in one pass, so that braces in a value stay as they are.
pub(crate) fn fill(message: &str, values: &[(&str, &str)]) -> String {
    let mut pieces = message.split('{');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let found = values
            .iter()
            .find_map(|&(name, value)| Some([value, piece.strip_prefix(name)?.strip_prefix('}')?]));
        text.extend(found.unwrap_or(["{", piece]));
    }
    text
}
