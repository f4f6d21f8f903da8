//! The properties of a vCard that the form edits. One that the user has not changed is written back as it was.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vobject::{APPLE_NO_YEAR, Component, Property, card_date};

use crate::api::Problem;

#[derive(Serialize, Deserialize)]
pub(super) struct Field {
    /// The property's position in the card; `None` for a new one.
    index: Option<usize>,
    name: String,
    /// One of `TYPES`, Apple's free label, or empty.
    label: String,
    /// One text, or the parts of a structured value.
    values: Vec<String>,
}

pub(super) fn read(card: &Component) -> Vec<Field> {
    let labels: BTreeMap<_, _> = (card.all(APPLE_LABEL))
        .filter_map(|it| Some((group_of(it)?, it.text())))
        .collect();
    let field = |(index, property): (usize, &Property)| {
        let label = match group_of(property).and_then(|group| labels.get(&group)) {
            // Apple writes its own labels as `_$!<Other>!$_`.
            Some(label) => label.trim_start_matches("_$!<").trim_end_matches(">!$_"),
            None => TYPES.into_iter().find(|it| has_type(property, it)).unwrap_or_default(),
        };
        Field {
            index: Some(index),
            name: property.name.clone(),
            label: label.chars().take(LABEL_CHARS_MAX).collect(),
            values: values(property),
        }
    };
    let properties = card.properties.iter().enumerate();
    let editable = properties.filter(|(_, it)| EDITABLE.contains(&it.name.as_str()));
    editable.take(FIELDS_MAX).map(field).collect()
}

/// Makes `fields` the card's editable properties.
pub(super) fn write(card: &mut Component, fields: &[Field]) -> Result<(), Problem> {
    if fields.len() > FIELDS_MAX || fields.iter().any(|it| !EDITABLE.contains(&it.name.as_str())) {
        let names = EDITABLE.join(", ");
        return Err(Problem::invalid(format!(
            "a contact takes up to {FIELDS_MAX} of {names}"
        )));
    }
    let is_v4 = card.has("VERSION", "4.0");
    let (mut removed, mut unlabelled) = (BTreeSet::new(), BTreeSet::new());
    for old in read(card) {
        let Some(property) = old.index.and_then(|index| card.properties.get_mut(index)) else {
            continue;
        };
        let new = fields.iter().find(|it| it.index == old.index && it.name == old.name);
        let Some(new) = new.filter(|it| it.values == old.values || !is_blank(it)) else {
            removed.extend(old.index);
            unlabelled.extend(group_of(property));
            continue;
        };
        if new.values != old.values {
            set_values(property, &new.values, is_v4);
        }
        if new.label != old.label {
            set_label(property, &new.label);
            unlabelled.extend(group_of(property));
        }
    }
    let is_stale = |it: &Property| it.name == APPLE_LABEL && group_of(it).is_some_and(|it| unlabelled.contains(&it));
    card.properties = (std::mem::take(&mut card.properties).into_iter().enumerate())
        .filter_map(|(index, it)| (!removed.contains(&index) && !is_stale(&it)).then_some(it))
        .collect();
    for field in fields.iter().filter(|it| it.index.is_none() && !is_blank(it)) {
        let mut property = Property::new(&field.name, "");
        set_values(&mut property, &field.values, is_v4);
        set_label(&mut property, &field.label);
        card.push(property);
    }
    // RFC 2426 1 requires FN and N, and RFC 6350 6.2.1 requires FN.
    if card.property("FN").is_none() {
        card.push(Property::from_text("FN", &card.display_name()));
    }
    if card.property("N").is_none() && !is_v4 {
        card.push(Property::new("N", ";;;;"));
    }
    Ok(())
}

pub(super) fn values(property: &Property) -> Vec<String> {
    let text = property.text();
    match property.name.as_str() {
        "N" | "ADR" | "ORG" => property.parts(';'),
        "TEL" => vec![text.trim_start_matches("tel:").to_owned()],
        "EMAIL" => vec![text.trim_start_matches("mailto:").to_owned()],
        "BDAY" => vec![card_date(&text, property.parameter(APPLE_NO_YEAR).as_deref()).unwrap_or(text)],
        _ => vec![text],
    }
}

/// Lower for the address or number that the contact prefers (RFC 6350 5.3, RFC 2426 3.3).
pub(super) fn preference(property: &Property) -> u8 {
    let fallback = if has_type(property, "pref") { 1 } else { u8::MAX };
    property
        .parameter("PREF")
        .and_then(|it| it.parse().ok())
        .unwrap_or(fallback)
}

fn set_values(property: &mut Property, values: &[String], is_v4: bool) {
    // These describe the old value.
    for parameter in ["VALUE", "LABEL", "SORT-AS", APPLE_NO_YEAR] {
        property.remove_parameter(parameter);
    }
    let text = values.first().map_or("", |it| it.trim());
    match (property.name.as_str(), card_date(text, None)) {
        ("N" | "ADR" | "ORG", _) => set_parts(property, values),
        ("NICKNAME", _) => property.value = Property::from_parts("N", &text.split(',').collect::<Vec<_>>(), ',').value,
        ("URL", _) => property.value = text.replace(char::is_control, ""),
        // RFC 6350 4.3.1 has no hyphens between the parts.
        ("BDAY", Some(date)) if is_v4 => {
            property.value = [if date.starts_with('-') { "--" } else { "" }, &date.replace('-', "")].concat();
        }
        ("BDAY", None) => {
            property.set_text(text);
            property.set_parameter("VALUE", "text");
        }
        _ => property.set_text(text),
    }
}

/// An unchanged part keeps its spelling, in which a comma may separate values (RFC 6350 3.4).
fn set_parts(property: &mut Property, values: &[String]) {
    let mut old = property.value.split(';');
    let part = |value: &String| match old.next() {
        Some(raw) if raw == value && !raw.contains('\\') => raw.to_owned(),
        _ => Property::from_text("N", value).value,
    };
    property.value = values.iter().map(part).collect::<Vec<_>>().join(";");
}

/// Keeps the types that the form does not offer, such as `pref`.
fn set_label(property: &mut Property, label: &str) {
    let mut types = property.parameter_values("TYPE");
    types.retain(|it| !TYPES.contains(&it.to_ascii_lowercase().as_str()));
    types.extend(TYPES.contains(&label).then(|| label.to_owned()));
    property.remove_parameter("TYPE");
    for value in types {
        property
            .parameters
            .extend(Property::new("TEL", "").with("TYPE", &value).parameters);
    }
}

fn has_type(property: &Property, name: &str) -> bool {
    property
        .parameter_values("TYPE")
        .iter()
        .any(|it| it.eq_ignore_ascii_case(name))
}

fn group_of(property: &Property) -> Option<String> {
    property.group.as_deref().map(str::to_ascii_lowercase)
}

fn is_blank(field: &Field) -> bool {
    field.values.iter().all(|it| it.trim().is_empty())
}

const EDITABLE: [&str; 11] = [
    "FN", "N", "NICKNAME", "ORG", "TITLE", "EMAIL", "TEL", "ADR", "URL", "BDAY", "NOTE",
];
/// The first that a property has is its label.
const TYPES: [&str; 4] = ["fax", "cell", "work", "home"];
const APPLE_LABEL: &str = "X-ABLABEL";
const LABEL_CHARS_MAX: usize = 100;
/// Further properties are kept, but not shown.
const FIELDS_MAX: usize = 1000;
