//! Edits the `[[uplink]]` tables in the text of a configuration file, and leaves all else as it is.

use std::ops::Range;
use std::path::{Path, PathBuf};

use admin_client::{Exit, Failure};
use config::{Config, Uplink};

use crate::commands;

/// A configuration file with changes that are not yet written. Its text always parses to `config`.
pub(crate) struct Draft {
    path: PathBuf,
    pub(crate) text: String,
    pub(crate) config: Config,
}

impl Draft {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        // This bounds the file's size and explains most errors.
        commands::load_config(path)?;
        let bytes = std::fs::read(path).map_err(|error| error.to_string());
        match bytes.and_then(|bytes| admin_api::values::decode_text(&bytes)) {
            Ok(text) => Self::parse(path, text),
            Err(error) => Err(Failure::new(
                Exit::Configuration,
                format!("{}: {error}", path.display()),
            )),
        }
    }

    pub(crate) fn parse(path: &Path, text: String) -> Result<Self, Failure> {
        let config = Config::parse(&text, path, commands::environment());
        let config = config.map_err(|error| Failure::new(Exit::Configuration, error.to_string()))?;
        Ok(Self {
            path: path.to_owned(),
            text,
            config,
        })
    }

    /// Replaces or removes the uplink at `index`. An index past the last uplink appends one.
    pub(super) fn set(&mut self, index: usize, uplink: Option<Uplink>) -> Result<(), Failure> {
        let (tables, mut expected) = (tables(&self.text), self.config.clone());
        let unsupported = || {
            let text = format!(
                "the uplinks are not plain [[uplink]] tables of {}: edit them by hand",
                self.path.display()
            );
            Failure::new(Exit::Configuration, text)
        };
        if tables.len() != expected.uplinks.len() {
            return Err(unsupported());
        }
        let newline = if self.text.contains("\r\n") { "\r\n" } else { "\n" };
        let new = uplink.as_ref().map(render).unwrap_or_default().replace('\n', newline);
        let mut text = self.text.clone();
        if let Some(Range { mut start, end }) = tables.get(index).cloned() {
            if uplink.is_none()
                && text
                    .get(..start)
                    .is_some_and(|before| before.ends_with(&newline.repeat(2)))
            {
                start -= newline.len();
            }
            text.replace_range(start..end, &new);
            expected.uplinks.splice(index..=index, uplink);
        } else {
            text.extend([newline, &new]);
            expected.uplinks.extend(uplink);
        }
        let changed = Self::parse(&self.path, text)?;
        if changed.config != expected {
            return Err(unsupported());
        }
        *self = changed;
        Ok(())
    }
}

pub(super) fn render(uplink: &Uplink) -> String {
    let resolvers = Vec::from_iter(uplink.dns.iter().map(ToString::to_string));
    let keys: [(&str, Option<toml::Value>); 9] = [
        ("name", Some(uplink.name.as_str().into())),
        ("listen", Some(uplink.listen.to_string().into())),
        ("device", uplink.device.as_deref().map(Into::into)),
        ("gateway", uplink.gateway.map(|gateway| gateway.to_string().into())),
        ("dns", (!resolvers.is_empty()).then(|| resolvers.into())),
        ("hostname", uplink.hostname.as_deref().map(Into::into)),
        ("advertised", uplink.advertised.as_deref().map(Into::into)),
        ("floating", uplink.floating.map(|address| address.to_string().into())),
        ("metered", uplink.metered.then(|| true.into())),
    ];
    let lines = keys
        .into_iter()
        .filter_map(|(key, value)| Some(format!("{key} = {}\n", value?)));
    format!("[[uplink]]\n{}", String::from_iter(lines))
}

/// The bytes of each table, from its heading to its last key. Later comments may belong to the next table.
fn tables(text: &str) -> Vec<Range<usize>> {
    let (mut tables, mut start, mut is_inside) = (Vec::new(), 0, false);
    for line in text.split_inclusive('\n') {
        let end = start + line.len();
        let code = line
            .split('#')
            .next()
            .unwrap_or_default()
            .replace(char::is_whitespace, "");
        if code.starts_with('[') {
            is_inside = code == "[[uplink]]";
            tables.extend(is_inside.then_some(start..end));
        } else if is_inside
            && !code.is_empty()
            && let Some(table) = tables.last_mut()
        {
            table.end = end;
        }
        start = end;
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uplinks_come_and_go_without_touching_comments() {
        let table = "\n[[ uplink ]] # old\nname = 'a'\nlisten = '10.0.0.1:1'\ndns = [\n  '10.0.0.2',\n]\n";
        let text = |table| format!("data_dir = '/x' # here\n{table}\n# Ports\n[listen]\nsmtp = 25\n");
        for newline in ["\n", "\r\n"] {
            let mut draft = Draft::parse(Path::new("c"), text(table).replace('\n', newline)).unwrap();
            let mut second = draft.config.uplinks[0].clone();
            assert!(draft.set(1, Some(second.clone())).is_err(), "its name is taken");
            second.name = "b\"#".to_owned();
            second.listen.set_port(2);
            draft.set(1, Some(second.clone())).unwrap();
            draft.set(0, None).unwrap();
            assert_eq!(draft.config.uplinks, [second]);
            draft.set(0, None).unwrap();
            assert_eq!(draft.text, text("").replace('\n', newline));
        }
    }

    #[test]
    fn inline_uplinks_are_left_to_the_administrator() {
        let text = "data_dir = '/x'\nuplink = [{ name = 'a', listen = '10.0.0.1:1' }]\n[listen]";
        let mut draft = Draft::parse(Path::new("c"), text.to_owned()).unwrap();
        assert!(draft.set(0, None).unwrap_err().message.contains("by hand"));
    }
}
