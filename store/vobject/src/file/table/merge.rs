//! Completes a card that was made of a row with what the stored card has besides. A table has only some columns.

use crate::{Component, Property};

/// Marks a card that was made of a row. It is never stored.
pub(super) const MARK: &str = "X-EVERPOST-ROW";

/// Whether an imported card was made of a row, and needs [`merge_row`].
#[must_use]
pub fn is_row(card: &[u8]) -> bool {
    card.split(|byte| *byte == b'\n')
        .any(|line| line.starts_with(MARK.as_bytes()))
}

/// The card to store: the row's values, and those of the stored card that the row does not replace.
#[must_use]
pub fn merge_row(row: &[u8], stored: Option<&[u8]>) -> Vec<u8> {
    let Ok(mut new) = Component::parse(row) else {
        return row.to_vec();
    };
    new.remove(MARK);
    let Some(mut card) = stored.and_then(|bytes| Component::parse(bytes).ok()) else {
        return new.to_string().into_bytes();
    };
    let note = merge_notes(card.text("NOTE"), new.text("NOTE"));
    let is_empty = |property: &Property| property.value.chars().all(|char| char == ';');
    let given = |name: &str| {
        new.properties
            .iter()
            .filter(|it| it.is(name) && !is_empty(it))
            .collect::<Vec<_>>()
    };
    let replaced = card.properties.iter().filter(|old| {
        let is_same = |it: &&Property| it.value == old.value || label(&new, it) == label(&card, old);
        let others = given(&old.name);
        match old.name.as_str() {
            "VERSION" | "X-ABLABEL" => false,
            "EMAIL" | "TEL" | "ADR" | "URL" => others.iter().any(is_same),
            _ => !others.is_empty(),
        }
    });
    let replaced: Vec<Property> = replaced.cloned().collect();
    let is_label = |it: &Property| it.group.is_some() && replaced.iter().any(|old| old.group == it.group);
    card.properties.retain(|old| !replaced.contains(old) && !is_label(old));
    for mut property in new
        .properties
        .iter()
        .filter(|it| !it.is("VERSION") && !is_empty(it))
        .cloned()
    {
        // The stored card may have a group of the same name.
        property.group = property.group.map(|group| format!("row-{group}"));
        card.push(property);
    }
    if let Some(note) = note {
        card.set_text("NOTE", &note);
    }
    // The same row again changes nothing, whatever the order of the properties.
    let lines = |text: &str| {
        std::collections::BTreeSet::from_iter(text.lines().map(|line| line.trim_start_matches("row-").to_owned()))
    };
    let (text, stored) = (card.to_string(), stored.unwrap_or_default());
    match lines(&text) == lines(&String::from_utf8_lossy(stored)) {
        true => stored.to_vec(),
        false => text.into_bytes(),
    }
}

/// What tells an address or number from the card's others.
fn label(card: &Component, property: &Property) -> String {
    let mut custom = card
        .all("X-ABLABEL")
        .filter(|it| it.group.is_some() && it.group == property.group);
    let mut types = property.parameter_values("TYPE");
    types.retain(|name| !["INTERNET", "VOICE", "PREF"].contains(&name.to_uppercase().as_str()));
    types.sort();
    custom
        .next()
        .map_or_else(|| types.join(","), Property::text)
        .to_uppercase()
}

/// A line of the old notes goes only if the new ones have a value for its heading.
fn merge_notes(old: Option<String>, new: Option<String>) -> Option<String> {
    let (old, new) = old.zip(new)?;
    let heading = |line: &str| line.split(": ").next().unwrap_or_default().to_owned();
    let kept = old
        .lines()
        .filter(|line| !new.lines().any(|other| heading(other) == heading(line)));
    Some(Vec::from_iter(new.lines().chain(kept)).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn import(csv: &[u8], stored: Option<&str>) -> String {
        let (card, _) = super::super::to_cards(csv, 1 << 20).unwrap();
        String::from_utf8(merge_row(&card, stored.map(str::as_bytes))).unwrap()
    }

    #[test]
    fn a_second_list_replaces_only_what_it_has() {
        let full =
            b"First Name,Last Name,E-mail Address,Mobile Phone,Home Phone,Notes\nJo,Lee,jo@b.test,1,2,Likes tea\n";
        assert!(is_row(&super::super::to_cards(full, 1 << 20).unwrap().0));
        let first = import(full, None);
        assert!(!is_row(first.as_bytes()));
        assert_eq!(import(full, Some(&first)), first);
        let second = import(b"Name,Email,Mobile,Room\nJo Lee,jo@b.test,3,12\n", Some(&first));
        for line in [
            "N:Lee;Jo;;;",
            "TEL;TYPE=HOME:2",
            "TEL;TYPE=CELL:3",
            "NOTE:Room: 12\\nLikes tea",
        ] {
            assert!(second.lines().any(|other| other == line), "{line} in {second}");
        }
        assert!(
            !second.contains("CELL:1") && second.matches("EMAIL").count() == 1,
            "{second}"
        );
    }

    #[test]
    fn translated_headings_are_read() {
        let german =
            b"Vorname,Nachname,Stra\xdfe privat,Ort privat,Telefon gesch\xe4ftlich,E-Mail-Adresse,Geschlecht\n\
                       Jo,Ma\xdf,Weg 1,Ulm,7,jo@b.test,Keine Angabe\n";
        let card = import(german, None);
        for line in [
            "N:Maß;Jo;;;",
            "ADR;TYPE=HOME:;;Weg 1;Ulm;;;",
            "TEL;TYPE=WORK:7",
            "EMAIL:jo@b.test",
        ] {
            assert!(card.lines().any(|other| other == line), "{line} in {card}");
        }
        assert!(!card.contains("NOTE"), "{card}");
        let russian = b"\xc8\xec\xff,\xd4\xe0\xec\xe8\xeb\xe8\xff\n\xc8\xe2\xe0\xed,\xcb\xe8\n";
        assert!(import(russian, None).contains("N:Ли;Иван;;;"));
        let thunderbird = b"Display Name,Primary Email,Birth Year,Birth Month,Birth Day\nJo,jo@b.test,1985,3,15\n";
        assert!(import(thunderbird, None).contains("BDAY:1985-03-15"));
    }
}
