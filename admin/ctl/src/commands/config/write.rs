//! Writes a configuration. Equal configurations give equal bytes.

use serde_json::{Map, Value as Json};

use super::model::{Config, Entry, Section, VALUE, Value};

pub(super) fn toml(config: &Config) -> String {
    let mut text = HEADER.to_owned();
    for (section, entries) in &config.sections {
        // An empty section is written too, because a missing one would not be pruned.
        if section.is_flat() || entries.is_empty() {
            text += &format!("\n[{}]\n", section.name());
        }
        for entry in entries.values() {
            if section.is_flat() {
                text += &assignment(&entry.name, entry.value(VALUE));
                continue;
            }
            text += &format!("\n[{}.{}]\n", section.name(), key(&entry.name));
            text.extend(fields(*section, entry).map(|(name, value)| assignment(name, value)));
        }
    }
    text
}

pub(super) fn json(config: &Config) -> Json {
    let of_entry = |section: Section, entry: &Entry| match section.is_flat() {
        true => json_value(entry.value(VALUE)),
        false => Json::from_iter(fields(section, entry).map(|(name, value)| (name, json_value(value)))),
    };
    let sections = config.sections.iter().map(|(section, entries)| {
        let entries = entries.values().map(|it| (it.name.clone(), of_entry(*section, it)));
        (section.name(), Json::Object(Map::from_iter(entries)))
    });
    Json::from_iter(sections)
}

/// A value as the file spells it.
pub(super) fn json_value(value: &Value) -> Json {
    match value {
        Value::Unset => Json::Null,
        Value::On => true.into(),
        Value::Count(count) => (*count).into(),
        Value::Size(bytes) => size(*bytes).into(),
        Value::Text(text) | Value::Address(text) => text.as_str().into(),
        Value::Addresses(addresses) => addresses.as_slice().into(),
    }
}

/// The keys that are set, in the order of the file.
fn fields(section: Section, entry: &Entry) -> impl Iterator<Item = (&str, &Value)> {
    let mut fields = Vec::from_iter(entry.fields.iter().map(|(name, field)| (name.as_str(), &field.value)));
    fields.sort_by_key(|(name, _)| section.fields().iter().position(|(known, _)| known == name));
    fields.into_iter().filter(|(_, value)| **value != Value::Unset)
}

fn assignment(name: &str, value: &Value) -> String {
    let name = key(name);
    match value {
        Value::Text(text) => format!("{name} = {}\n", toml::Value::from(text.as_str())),
        Value::Addresses(addresses) => {
            let items = Vec::from_iter(addresses.iter().map(|address| quoted(address)));
            let line = format!("{name} = [{}]\n", items.join(", "));
            match line.len() <= WIDTH {
                true => line,
                false => format!("{name} = [\n    {},\n]\n", items.join(",\n    ")),
            }
        }
        _ => format!("{name} = {}\n", json_value(value)),
    }
}

fn key(name: &str) -> String {
    match name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) {
        true => name.to_owned(),
        false => quoted(name),
    }
}

/// JSON's escapes are a subset of TOML's.
fn quoted(text: &str) -> String {
    Json::from(text).to_string()
}

/// The shortest exact form.
fn size(bytes: u64) -> String {
    let units = [("KiB", "kB"), ("MiB", "MB"), ("GiB", "GB"), ("TiB", "TB")];
    let units = (1..)
        .zip(units)
        .flat_map(|(power, (binary, decimal))| [(1024u64.pow(power), binary), (1000u64.pow(power), decimal)]);
    let unit = units.filter(|(size, _)| bytes > 0 && bytes.is_multiple_of(*size)).max();
    let (size, name) = unit.unwrap_or((1, "B"));
    format!("{}{name}", bytes / size)
}

const HEADER: &str =
    "# The configuration of an Everpost cluster, without secrets. Apply it with `everpost config apply`.\n";
const WIDTH: usize = 120;
