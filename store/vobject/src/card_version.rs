//! Converts a vCard between 3.0 (RFC 2426) and 4.0 (RFC 6350 appendix A).
//!
//! A property that the other version lacks stays, so that a client which writes the card back loses nothing.

use crate::{Component, Property, Time};

/// A version of vCard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CardVersion {
    /// RFC 2426.
    V3,
    /// RFC 6350.
    V4,
}

impl CardVersion {
    /// The version with this number.
    #[must_use]
    pub fn parse(number: &str) -> Option<Self> {
        [Self::V3, Self::V4].into_iter().find(|it| it.number() == number.trim())
    }

    /// A stored card in this version. `None` if it has this version, or is no card.
    #[must_use]
    pub fn convert(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut card = Component::parse(bytes).ok()?;
        if card.name != "VCARD" || card.has("VERSION", self.number()) {
            return None;
        }
        card.remove("VERSION");
        card.properties.insert(0, Property::new("VERSION", self.number()));
        for property in &mut card.properties {
            match self {
                Self::V3 => downgrade(property),
                Self::V4 => upgrade(property),
            }
        }
        if card.property("FN").is_none() {
            card.push(Property::from_text("FN", &card.display_name()));
        }
        if self == Self::V3 && card.property("N").is_none() {
            card.push(Property::new("N", ";;;;"));
        }
        Some(card.to_string().into_bytes())
    }

    fn number(self) -> &'static str {
        match self {
            Self::V3 => "3.0",
            Self::V4 => "4.0",
        }
    }
}

fn downgrade(property: &mut Property) {
    let mut types = property.parameter_values("TYPE");
    if property.has_parameter("PREF", "1") {
        property.remove_parameter("PREF");
        types.push("pref".to_owned());
    }
    let value = property.value.trim().to_owned();
    match property.name.as_str() {
        "PHOTO" | "LOGO" | "SOUND" | "KEY" => {
            // Thunderbird escapes the separators of a data URI.
            let uri = property.text();
            if let Some((media_type, data)) = uri.strip_prefix("data:").and_then(|it| it.split_once(";base64,")) {
                types.extend(media_type.split(['/', ';']).nth(1).map(str::to_ascii_uppercase));
                property.remove_parameter("VALUE");
                property.set_parameter("ENCODING", "b");
                property.value = data.to_owned();
            } else if property.parameter("ENCODING").is_none() && !property.has_parameter("VALUE", "text") {
                property.set_parameter("VALUE", "uri");
            }
        }
        "TEL" => {
            property.remove_parameter("VALUE");
            property.value = value.strip_prefix("tel:").unwrap_or(&value).to_owned();
        }
        "GEO" => {
            if let Some(place) = property.text().strip_prefix("geo:") {
                property.value = Vec::from_iter(place.split([',', ';']).take(2)).join(";");
            }
        }
        "TZ" if !value.starts_with(['+', '-']) => property.set_parameter("VALUE", "text"),
        "BDAY" | "ANNIVERSARY" => {
            let in_any_year = value.strip_prefix("--").map(|day| format!("{NO_YEAR}{day}"));
            if let Some(Time::Date(date)) = Time::parse(in_any_year.as_ref().unwrap_or(&value), None) {
                property.value = date.to_string();
                property.remove_parameter("VALUE");
                if in_any_year.is_some() {
                    property.set_parameter(OMIT_YEAR, NO_YEAR);
                }
            }
        }
        "KIND" | "MEMBER" => property.name.insert_str(0, GROUP_PREFIX),
        _ => {}
    }
    set_types(property, &types);
}

fn upgrade(property: &mut Property) {
    let mut types = property.parameter_values("TYPE");
    if types.extract_if(.., |it| it.eq_ignore_ascii_case("pref")).count() > 0 {
        property.set_parameter("PREF", "1");
    }
    property.remove_parameter("CHARSET");
    match property.name.as_str() {
        name @ ("PHOTO" | "LOGO" | "SOUND" | "KEY") if property.parameter("ENCODING").is_some() => {
            let media_type = match (name, types.pop().map(|it| it.to_ascii_lowercase())) {
                (_, None) => "application/octet-stream".to_owned(),
                (_, Some(whole)) if whole.contains('/') => whole,
                ("SOUND", Some(subtype)) => format!("audio/{subtype}"),
                ("KEY", Some(subtype)) => format!("application/{subtype}"),
                (_, Some(subtype)) => format!("image/{subtype}"),
            };
            property.value.retain(|char| !char.is_ascii_whitespace());
            property.value.insert_str(0, &format!("data:{media_type};base64,"));
            property.remove_parameter("ENCODING");
            property.remove_parameter("VALUE");
        }
        "GEO" if !property.value.starts_with("geo:") => {
            property.value = format!("geo:{}", property.text().replace(';', ","));
        }
        "BDAY" | "ANNIVERSARY" => {
            if let Some(text) = property.time().map(|time| time.to_string()) {
                let day = property.parameter(OMIT_YEAR).and_then(|year| text.strip_prefix(&year));
                property.value = day.map_or_else(|| text.clone(), |day| format!("--{day}"));
                property.remove_parameter(OMIT_YEAR);
                property.remove_parameter("VALUE");
            }
        }
        name => {
            if let Some(name @ ("KIND" | "MEMBER")) = name.strip_prefix(GROUP_PREFIX) {
                property.name = name.to_owned();
            }
        }
    }
    set_types(property, &types);
}

/// Writes a list without quotes around it, which a reader of 3.0 would take for one value.
fn set_types(property: &mut Property, types: &[String]) {
    property.remove_parameter("TYPE");
    if !types.is_empty() {
        property.set_parameter_values("TYPE", types);
    }
}

/// How Apple writes groups, and dates without a year, in 3.0.
const GROUP_PREFIX: &str = "X-ADDRESSBOOKSERVER-";
const OMIT_YEAR: &str = "X-APPLE-OMIT-YEAR";
const NO_YEAR: &str = "1604";
