//! Makes a vCard 3.0 of a row. What no property holds goes into its notes.

use std::collections::BTreeSet;

use chrono::{Datelike, NaiveDate};
use csv::StringRecord;

use super::columns::{Column, Field};
use crate::error::excerpt;
use crate::{Component, Property};

/// The cells that hold something.
pub(super) struct Row<'a>(Vec<(&'a Column, &'a str)>);

/// How a file writes dates with slashes. Outlook follows the settings of Windows.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum DateOrder {
    DayFirst,
    MonthFirst,
    Unknown,
}

impl<'a> Row<'a> {
    pub(super) fn new(columns: &'a [Column], record: &'a StringRecord) -> Self {
        let is_padding = |char: char| char.is_whitespace() || matches!(char, '\u{200b}' | '\u{feff}');
        let cells = columns
            .iter()
            .zip(record.iter().map(|cell| cell.trim_matches(is_padding)));
        // Outlook's values for no date and no gender.
        Self(
            cells
                .filter(|(_, cell)| !matches!(*cell, "" | "0/0/00" | "0.0.00" | "Unspecified" | "Keine Angabe"))
                .collect(),
        )
    }

    pub(super) fn first(&self, field: Field) -> &'a str {
        self.all(field).next().map_or("", |(_, cell)| cell)
    }

    fn all(&self, field: Field) -> impl Iterator<Item = (&'a Column, &'a str)> {
        self.0.iter().copied().filter(move |(column, _)| column.field == field)
    }

    fn numbered(&self, field: Field, number: &str) -> &'a str {
        let found = self.all(field).find(|(column, _)| column.number == number);
        found.map_or("", |(_, cell)| cell)
    }

    /// The card, and why its birthday is only a note.
    pub(super) fn card(&self, order: DateOrder) -> (Component, Option<String>) {
        let mut card = Component::new("VCARD");
        card.push(Property::new("VERSION", "3.0"));
        card.push(Property::from_parts(
            "N",
            &[0, 1, 2, 3, 4].map(|part| self.first(Field::Name(part))),
            ';',
        ));
        let (company, department) = (self.first(Field::Company), self.first(Field::Department));
        match (company, department) {
            ("", "") => {}
            (_, "") => card.push(Property::from_text("ORG", company)),
            _ => card.push(Property::from_parts("ORG", &[company, department], ';')),
        }
        let (mut notes, mut doubt, mut seen) = (Vec::new(), None, Vec::new());
        for (column, cell) in self.0.iter().copied() {
            let is_first = !seen.contains(&column.field);
            seen.extend(is_first.then_some(column.field));
            let is_kept = match column.field {
                Field::Birthday if is_first => match birthday(&self.whole_birthday(cell), order) {
                    Ok(date) => {
                        card.push(Property::new("BDAY", date));
                        true
                    }
                    Err(why) => {
                        doubt = Some(format!(
                            "{:?} {why}, so it is in the notes: write it as 1985-03-15",
                            excerpt(cell)
                        ));
                        false
                    }
                },
                Field::BirthPart(_) => !self.first(Field::Birthday).is_empty(),
                Field::Notes => {
                    notes.insert(0, cell.to_owned());
                    true
                }
                Field::FullName | Field::Name(_) | Field::Company | Field::Department | Field::Birthday
                    if !is_first =>
                {
                    false
                }
                _ => self.add(&mut card, column, cell),
            };
            if !is_kept {
                notes.push(format!("{}: {cell}", excerpt(&column.heading)));
            }
        }
        self.add_addresses(&mut card);
        if !notes.is_empty() {
            card.push(Property::from_text("NOTE", &notes.join("\n")));
        }
        card.remove_control_characters();
        // The same person keeps the UID when other cells change. Without one, a card gets a hash of its content.
        if let Some(contact) = card.text("EMAIL").or_else(|| card.text("TEL")) {
            let identity = format!("{}\n{contact}", card.display_name()).to_lowercase();
            card.set_text(
                "UID",
                &format!("{:.32}", blake3::hash(identity.as_bytes()).to_hex().as_str()),
            );
        }
        if card.uid().is_some() {
            card.push(Property::new(super::merge::MARK, "1"));
        }
        (card, doubt)
    }

    fn whole_birthday(&self, day: &str) -> String {
        match (self.first(Field::BirthPart(0)), self.first(Field::BirthPart(1))) {
            (_, "") => day.to_owned(),
            ("", month) => format!("--{month}-{day}"),
            (year, month) => format!("{year}-{month}-{day}"),
        }
    }

    /// Returns false if the cell belongs in the notes.
    fn add(&self, card: &mut Component, column: &Column, cell: &str) -> bool {
        match column.field {
            Field::FullName => card.push(Property::from_text("FN", cell)),
            Field::Nickname => card.push(Property::from_text("NICKNAME", cell)),
            Field::JobTitle => card.push(Property::from_text("TITLE", cell)),
            Field::Url if !cell.contains('\n') => values(cell).for_each(|url| card.push(Property::new("URL", url))),
            Field::Email => {
                let shown = self.numbered(Field::EmailDisplayName, &column.number);
                let Some(cell) = [cell, shown].into_iter().find(|text| text.contains('@')) else {
                    return false;
                };
                let label = self.numbered(Field::EmailLabel, &column.number);
                for value in values(cell).flat_map(|value| value.split([';', ','])) {
                    let mut words = value.split(|char: char| char.is_whitespace() || "<>()".contains(char));
                    if let Some(address) = words.rfind(|word| word.contains('@')) {
                        let address = address.strip_prefix("mailto:").unwrap_or(address);
                        push_labelled(card, Property::from_text("EMAIL", address), label);
                    }
                }
            }
            Field::Phone => {
                let label = match column.word.as_str() {
                    "phonevalue" => self.numbered(Field::PhoneLabel, &column.number),
                    "phone" | "telephone" | "phonenumber" => "",
                    _ => &column.english,
                };
                // An apostrophe keeps a spreadsheet from reading a formula.
                for number in values(cell).map(|number| number.trim_start_matches('\'')) {
                    push_labelled(card, Property::from_text("TEL", number), label);
                }
            }
            Field::Categories => {
                // Google marks its own groups with an asterisk.
                let names = values(cell).flat_map(|names| names.split(';')).map(str::trim);
                let names: Vec<_> = names
                    .filter(|name| !name.is_empty() && !name.starts_with("* "))
                    .collect();
                if !names.is_empty() {
                    card.push(Property::from_parts("CATEGORIES", &names, ','));
                }
            }
            Field::Url | Field::Other => return false,
            _ => {}
        }
        true
    }

    fn add_addresses(&self, card: &mut Component) {
        // In Outlook's `Home Street 2` the number is a further line, and in Google's headings a further address.
        let key = |column: &'a Column| match column.field {
            Field::Address("", _) | Field::FormattedAddress("") => Some(("", column.number.as_str())),
            Field::Address(place, _) | Field::FormattedAddress(place) => Some((place, "")),
            _ => None,
        };
        let keys: BTreeSet<_> = self.0.iter().filter_map(|(column, _)| key(column)).collect();
        for (place, number) in keys {
            let text = |field| {
                let cells = self
                    .all(field)
                    .filter(|(column, _)| key(column) == Some((place, number)));
                Vec::from_iter(cells.map(|(_, cell)| cell)).join("\n")
            };
            let mut parts = [0, 1, 2, 3, 4, 5, 6].map(|part| text(Field::Address(place, part)));
            let [_, _, street, city, ..] = &mut parts;
            let formatted = text(Field::FormattedAddress(place));
            if street.is_empty() && (city.is_empty() || !formatted.contains(city.as_str())) {
                *street = formatted;
            }
            let label = match place {
                "" => self.numbered(Field::AddressLabel, number),
                _ => place,
            };
            push_labelled(card, Property::from_parts("ADR", &parts, ';'), label);
        }
    }
}

/// Google puts several values into one cell.
fn values(cell: &str) -> impl Iterator<Item = &str> {
    cell.split(":::").map(str::trim).filter(|value| !value.is_empty())
}

/// Gives the property the types that a label names. Another label is kept in Apple's form.
fn push_labelled(card: &mut Component, mut property: Property, label: &str) {
    let label = label.trim_start_matches(['*', ' ']);
    let lower = label.to_lowercase();
    let mut types = Vec::new();
    for word in lower.split(|char: char| !char.is_alphabetic()) {
        types.push(match word {
            "work" | "business" | "company" => "WORK",
            "home" => "HOME",
            "mobile" | "cell" if property.is("TEL") => "CELL",
            "fax" if property.is("TEL") => "FAX",
            "pager" if property.is("TEL") => "PAGER",
            _ => continue,
        });
    }
    let is_plain = matches!(
        lower.as_str(),
        "" | "smtp" | "ex" | "other" | "other phone" | "primary phone"
    );
    if !types.is_empty() {
        let (name, value) = ("TYPE".to_owned(), types.join(","));
        property.parameters.push(crate::Parameter { name, value });
    } else if !is_plain {
        property.group = Some(format!("item{}", card.properties.len()));
        card.push(Property {
            group: property.group.clone(),
            ..Property::from_text("X-ABLABEL", &excerpt(label))
        });
    }
    card.push(property);
}

impl DateOrder {
    /// One date with a number above 12 decides for the whole file.
    pub(super) fn of(dates: impl Iterator<Item = String>) -> Self {
        let (mut day_first, mut month_first) = (false, false);
        for [first, second, _] in dates.filter_map(|date| numbers(&date)) {
            day_first |= (13..=31).contains(&first);
            month_first |= first <= 12 && second > 12;
        }
        match (day_first, month_first) {
            (true, false) => Self::DayFirst,
            (false, true) => Self::MonthFirst,
            _ => Self::Unknown,
        }
    }
}

/// The three numbers of a date, which a time may follow.
fn numbers(date: &str) -> Option<[u32; 3]> {
    let parts = date.split([' ', 'T']).next()?.split(['-', '/', '.']);
    parts
        .map(|part| part.parse().ok())
        .collect::<Option<Vec<_>>>()?
        .try_into()
        .ok()
}

fn birthday(cell: &str, order: DateOrder) -> Result<String, &'static str> {
    const INVALID: &str = "is not a date with a year of four digits";
    // Google's form for a birthday without a year.
    if let Some(rest) = cell.strip_prefix("--") {
        let date = birthday(&format!("2000-{rest}"), order)?;
        return Ok(date.replacen("2000", "-", 1));
    }
    let mut named = ["%d %B %Y", "%d-%B-%Y", "%B %d, %Y"].into_iter();
    if let Some(date) = named.find_map(|format| NaiveDate::parse_from_str(cell, format).ok()) {
        return (date.year() >= 1000).then(|| date.to_string()).ok_or(INVALID);
    }
    let (year, month, day) = match numbers(cell).ok_or(INVALID)? {
        [year @ 1000..=9999, month, day] => (year, month, day),
        [_, _, year] if !(1000..=9999).contains(&year) => return Err(INVALID),
        [day, month, year] if day > 12 || day == month || cell.contains('.') => (year, month, day),
        [month, day, year] if day > 12 || order == DateOrder::MonthFirst => (year, month, day),
        [day, month, year] if order == DateOrder::DayFirst => (year, month, day),
        _ => return Err("may begin with the day or the month"),
    };
    NaiveDate::from_ymd_opt(year.cast_signed(), month, day).ok_or(INVALID)?;
    Ok(format!("{year}-{month:02}-{day:02}"))
}
