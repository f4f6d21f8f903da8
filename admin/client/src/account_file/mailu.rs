//! Reads the output of Mailu's `config-export`, in YAML or JSON.

use serde_json::{Map, Value};
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::{Contents, Entry, FileError, Layout, Options, object_rows, table};

/// Whether the text has Mailu's sections at its top level.
pub(super) fn is_export(text: &str) -> bool {
    let is_section = |line: &str| ["user:", "alias:"].contains(&line.trim_end());
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    text.trim_start().starts_with("{\"")
        || text.lines().next().is_some_and(|line| line.trim() == "{")
        || (lines.any(is_section) && lines.next().is_some_and(|line| line.trim_start().starts_with("- ")))
}

/// Its users and aliases. Each counts as a line.
pub(super) fn read(text: &str, options: &Options, lines_max: usize) -> Result<Contents, FileError> {
    let mut export = match text.trim_start().starts_with('{') {
        true => serde_json::from_str(text).map_err(|error| format!("it is not valid JSON: {error}"))?,
        false => parse_yaml(text)?,
    };
    let mut section = |name: &str| {
        let list = export
            .get_mut(name)
            .map_or_else(|| Value::Array(Vec::new()), Value::take);
        serde_json::from_value::<Vec<Map<String, Value>>>(list).map_err(|_| format!("its \"{name}\" is not a list"))
    };
    let (users, aliases, domains) = (section("user")?, section("alias")?, section("domain")?);
    if users.is_empty() && aliases.is_empty() {
        return Err("it is neither a list of accounts nor an export of Mailu"
            .to_owned()
            .into());
    }
    let (mut contents, mut offset) = (Contents::default(), 0);
    for objects in [users, aliases].into_iter().skip(usize::from(options.is_aliases)) {
        if objects.is_empty() {
            continue;
        }
        let rows = object_rows(&objects, lines_max)?;
        let part = table::read(&rows, &Layout::find(&rows, options), options)?;
        contents
            .lines
            .extend(part.lines.into_iter().map(|(line, entry)| (offset + line, entry)));
        if contents.columns.is_empty() {
            contents.columns = part.columns;
        }
        offset += objects.len() as u64;
    }
    let alternatives = domains
        .iter()
        .filter_map(|domain| domain.get("alternatives")?.as_array());
    for name in alternatives.flatten().filter_map(Value::as_str) {
        let text = format!("the alternative domain {name} is not imported: see `everpost domain add --alias-of`");
        contents.lines.push((offset, Entry::Note(text)));
    }
    Ok(contents)
}

/// Every scalar stays text. References are refused, because a small file could expand to any size.
fn parse_yaml(text: &str) -> Result<Value, String> {
    let mut parser = Parser::new_from_str(text);
    // The open collections, each with the key whose value comes next.
    let mut open: Vec<(Value, Option<String>)> = Vec::new();
    loop {
        let (event, mark) = parser
            .next_token()
            .map_err(|error| format!("it is not valid YAML: {error}"))?;
        let value = match event {
            Event::Alias(_) => return Err(format!("line {} has a YAML reference: export it as JSON", mark.line())),
            _ if open.len() > DEPTH_MAX => return Err(format!("line {} is nested too deeply", mark.line())),
            Event::SequenceStart(..) => {
                open.push((Value::Array(Vec::new()), None));
                continue;
            }
            Event::MappingStart(..) => {
                open.push((Value::Object(Map::new()), None));
                continue;
            }
            Event::Scalar(text, TScalarStyle::Plain, ..) if ["null", "~"].contains(&text.as_str()) => Value::Null,
            Event::Scalar(text, ..) => Value::String(text),
            Event::SequenceEnd | Event::MappingEnd => open.pop().map_or(Value::Null, |(value, _)| value),
            Event::StreamEnd => return Ok(Value::Null),
            _ => continue,
        };
        match open.last_mut() {
            Some((Value::Array(items), _)) => items.push(value),
            Some((Value::Object(fields), key)) => match key.take() {
                Some(key) => drop(fields.insert(key, value)),
                None => *key = Some(value.as_str().unwrap_or_default().to_owned()),
            },
            _ => return Ok(value),
        }
    }
}

const DEPTH_MAX: usize = 16;
